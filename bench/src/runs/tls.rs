//! CPU time per request over encrypted connections, with certificates made for the run.
//!
//! The load comes from `rekindle benchmark`, which speaks TLS; the products' own costs are read from `/proc` as everywhere.

use super::{Plan, note};
use crate::figure::Figure;
use crate::process::Folder;
use crate::server::Server;
use crate::table::Table;
use anyhow::{Context, Result, ensure};
use std::net::TcpListener;
use std::path::Path;
use std::process::{Command, Stdio};

/// Commands, pipelines and how many requests.
const CASES: [(&str, usize, u64); 4] =
    [("set", 1, 160_000), ("get", 1, 160_000), ("set", 16, 1_000_000), ("get", 16, 1_000_000)];

/// Measures and prints.
pub fn run(plan: &Plan) -> Result<Vec<Figure>> {
    let folder = Folder::new()?;
    let (certificate, key) = (folder.path().join("crt"), folder.path().join("key"));
    let mut openssl = Command::new("openssl");
    openssl.args(["req", "-x509", "-newkey", "rsa:2048", "-nodes", "-days", "1", "-subj", "/CN=bench", "-out"]);
    let made = openssl.arg(&certificate).arg("-keyout").arg(&key).stderr(Stdio::null()).status();
    ensure!(made.context("starting openssl")?.success(), "openssl made no certificate");
    let paths = [&certificate, &key].map(|path| path.display().to_string());
    let mut all = vec![vec![Vec::new(); plan.products.len()]; CASES.len()];
    for round in 0..plan.rounds {
        note(&format!("tls, round {} of {}", round + 1, plan.rounds));
        let mut servers = Vec::new();
        for product in &plan.products {
            let port = TcpListener::bind(("127.0.0.1", 0))?.local_addr()?.port();
            let [certificate, key] = &paths;
            let options = ["--tls-port", &port.to_string(), "--tls-auth-clients", "no", "--tls-cert-file", certificate];
            let more = ["--tls-key-file", key, "--tls-ca-cert-file", certificate];
            servers.push((product.start(&[&options[..], &more].concat())?, port));
        }
        for (case, values) in CASES.iter().zip(&mut all) {
            for i in plan.order(round) {
                let (server, port) = &servers[i];
                let &(command, pipeline, full) = case;
                let cpu = |requests| load(plan, server, *port, &certificate, (command, pipeline, requests));
                // A run with hardly any requests tells what the handshakes cost.
                let (few, many) = (50 * pipeline as u64, plan.scaled(full));
                let handshakes = cpu(few)?;
                values[i].push((cpu(few + many)? - handshakes) * 1e6 / many as f64);
            }
        }
    }
    let mut ratios = plan.ratio_names();
    ratios.push("spread".to_owned());
    let mut table = Table::new(
        "CPU of the server over TLS, µs per request (50 connections)",
        &plan.columns(&["command", "pipeline"], &ratios),
    );
    for ((command, pipeline, _), values) in CASES.iter().zip(&all) {
        let mut row = vec![command.to_uppercase(), pipeline.to_string()];
        row.extend(plan.cells(values, 2));
        table.row(row);
    }
    table.print(plan.csv);
    let figures = CASES.iter().zip(all).map(|((command, pipeline, _), values)| {
        Figure::cost(&format!("{}, pipeline {pipeline}", command.to_uppercase()), "CPU µs", values)
    });
    Ok(figures.collect())
}

/// CPU seconds of the server for one run.
fn load(
    plan: &Plan,
    server: &Server,
    port: u16,
    trusted: &Path,
    (command, pipeline, requests): (&str, usize, u64),
) -> Result<f64> {
    let before = server.cpu()?;
    let numbers = [port.to_string(), requests.to_string(), pipeline.to_string()];
    let output = Command::new(&plan.products[0].path)
        .args(["benchmark", "--tls", "--cacert"])
        .arg(trusted)
        .args([
            "-p",
            &numbers[0],
            "-n",
            &numbers[1],
            "-P",
            &numbers[2],
            "-t",
            command,
            "-d",
            "64",
            "-r",
            "1000000",
            "-q",
            "--threads",
            "1",
        ])
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(server.cpu()? - before)
}
