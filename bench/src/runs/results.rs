//! One table for a measurement whose rows have different units.

use super::{Plan, note};
use crate::figure::{Better, Figure};
use crate::table::{Table, median, spread};

/// The figures, which grow by one value in each round.
#[derive(Debug)]
pub struct Results {
    products: usize,
    figures: Vec<Figure>,
    /// The cases that a product has refused, each with the position of that product.
    refused: Vec<(String, usize)>,
}

impl Results {
    /// No figures yet.
    pub fn new(plan: &Plan) -> Results {
        Results { products: plan.products.len(), figures: Vec::new(), refused: Vec::new() }
    }

    /// Adds a value of the product at this position.
    pub fn add(&mut self, case: &str, unit: &str, better: Better, product: usize, value: f64) {
        self.figure(case, unit, better).rounds[product].push(value);
    }

    /// Adds the median of each product's values in `turns` as the value of one round.
    pub fn add_medians(&mut self, turns: &Results) {
        for figure in &turns.figures {
            for (product, values) in figure.rounds.iter().enumerate() {
                if !values.is_empty() {
                    self.add(&figure.case, &figure.unit, figure.better, product, median(values));
                }
            }
        }
    }

    /// Records that the product at this position has answered a case with an error, so that it has no values in these units.
    pub fn refuse(&mut self, plan: &Plan, case: &str, units: &[(&str, Better)], product: usize, error: &str) {
        note(&format!("{} refuses the {case}: {error}", plan.products[product].name));
        for (unit, better) in units {
            self.figure(case, unit, *better);
        }
        self.refused.push((case.to_owned(), product));
    }

    fn figure(&mut self, case: &str, unit: &str, better: Better) -> &mut Figure {
        let known = self.figures.iter().position(|figure| figure.case == case && figure.unit == unit);
        let at = known.unwrap_or_else(|| {
            self.figures.push(Figure { better, ..Figure::cost(case, unit, vec![Vec::new(); self.products]) });
            self.figures.len() - 1
        });
        &mut self.figures[at]
    }

    /// Prints the table, and returns its figures.
    pub fn print(self, plan: &Plan, title: &str) -> Vec<Figure> {
        let mut columns = plan.columns(&["case", "figure"], &[]);
        columns.push("spread");
        let mut table = Table::new(title, &columns);
        for figure in &self.figures {
            let cell = |(product, values): (usize, &Vec<f64>)| match median(values) {
                _ if self.refused.contains(&(figure.case.clone(), product)) => "refused".to_owned(),
                value if value.is_nan() => "-".to_owned(),
                value => format!("{value:.*}", if value.abs() < 100.0 { 3 } else { 0 }),
            };
            let worst = figure.rounds.iter().map(|values| spread(values)).fold(0.0, f64::max);
            let names = [&figure.case, &figure.unit].map(|name| name.replace(',', if plan.csv { ";" } else { "," }));
            let cells = names.into_iter().chain(figure.rounds.iter().enumerate().map(cell));
            table.row(cells.chain([format!("{:.0} %", worst * 100.0)]).collect());
        }
        table.print(plan.csv);
        self.figures
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_turns_of_a_round_become_one_value_of_each_product_that_ran() {
        let empty = || Results { products: 3, figures: Vec::new(), refused: Vec::new() };
        let mut turns = empty();
        for (product, value) in [(0, 90.0), (2, 7.0), (0, 1.0), (0, 2.0)] {
            turns.add("SET", "ms", Better::Less, product, value);
        }

        let mut results = empty();
        results.add_medians(&turns);
        assert_eq!(results.figures[0].rounds, [vec![2.0], vec![], vec![7.0]]);
    }
}
