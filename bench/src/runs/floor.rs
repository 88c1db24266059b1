//! CPU per `SET` and `GET` of the products, beside that of a server that answers without looking at the request.

use super::{Plan, fill_keys, measure_process, note, overwrite};
use crate::figure::Figure;
use crate::table::{Table, median, ratio};
use crate::work::{Number, Work};
use anyhow::{Context, Result};

const KEYS: u64 = 1_000_000;
/// Pipelines, each with its number of requests.
const LOADS: [(usize, u64); 2] = [(1, 160_000), (16, 1_200_000)];

/// Measures and prints.
pub fn run(plan: &Plan) -> Result<Vec<Figure>> {
    let servers = plan.in_parallel(|product| {
        let server = product.start(&[])?;
        fill_keys(&server, KEYS)?;
        Ok(server)
    })?;
    let commands = [
        ("SET", overwrite(KEYS), "+OK\r\n".to_owned()),
        ("GET", Work::new("GET key:00##########", &[Number::Random(KEYS)]), format!("$64\r\n{}\r\n", "x".repeat(64))),
    ];
    let mut figures = Vec::new();
    for (command, work, reply) in commands {
        let (floor, floor_port) = crate::floor::start(work.request_bytes(), &reply)?;
        let mut targets: Vec<(u32, u16)> = servers.iter().map(|server| (server.id(), server.port)).collect();
        targets.push((floor.id(), floor_port));
        for (pipeline, requests) in LOADS {
            let case = format!("{command}, pipeline {pipeline}");
            note(&format!("floor: {case}"));
            let mut cpu = vec![Vec::new(); targets.len()];
            for round in 0..plan.rounds {
                // The floor comes next to Rekindle, with which it is compared.
                let mut order = plan.order(round);
                order.insert(if order[0] == 0 { 0 } else { order.len() }, servers.len());
                for i in order {
                    let ((id, port), work) = (targets[i], work.clone().seeded(round as u64));
                    cpu[i].push(
                        measure_process(id, port, pipeline, plan.scaled(requests), work).context(case.clone())?.1,
                    );
                }
            }
            let floor = cpu.pop().unwrap_or_default();
            figures.push(Figure { floor, ..Figure::cost(&case, "CPU µs", cpu) });
        }
    }
    print(plan, &figures);
    Ok(figures)
}

fn print(plan: &Plan, figures: &[Figure]) {
    let last = ["floor".to_owned(), format!("floor / {}", plan.products[0].name)];
    let mut table = Table::new("CPU µs per request beside the floor", &plan.columns(&["command", "pipeline"], &last));
    for figure in figures {
        let mut row: Vec<String> = figure.case.split(", pipeline ").map(str::to_owned).collect();
        row.extend(figure.rounds.iter().chain([&figure.floor]).map(|values| format!("{:.2}", median(values))));
        row.push(format!("{:.2}", ratio(&figure.floor, &figure.rounds[0])));
        table.row(row);
    }
    table.print(plan.csv);
}
