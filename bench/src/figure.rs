//! What a measurement found, as data: one figure with the value of each product in each round.

use serde::{Deserialize, Serialize};

/// Which direction of a figure is the good one.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum Better {
    /// A cost.
    Less,
    /// A rate.
    More,
}

/// One row of results.
#[derive(Debug, Clone, PartialEq, Serialize, Deserialize)]
pub struct Figure {
    /// The case that was measured.
    pub case: String,
    /// The quantity, with its unit.
    pub unit: String,
    /// The good direction.
    pub better: Better,
    /// The values of the rounds for each product, Rekindle first. A product that lacks the feature has none.
    pub rounds: Vec<Vec<f64>>,
    /// The values of the rounds for the server that only answers, where that was measured too.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub floor: Vec<f64>,
}

impl Figure {
    /// A figure of which less is better.
    pub fn cost(case: &str, unit: &str, rounds: impl IntoIterator<Item = Vec<f64>>) -> Figure {
        let rounds = rounds.into_iter().collect();
        Figure { case: case.to_owned(), unit: unit.to_owned(), better: Better::Less, rounds, floor: Vec::new() }
    }

    /// A figure of which more is better.
    pub fn rate(case: &str, unit: &str, rounds: impl IntoIterator<Item = Vec<f64>>) -> Figure {
        Figure { better: Better::More, ..Figure::cost(case, unit, rounds) }
    }
}
