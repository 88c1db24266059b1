//! The admin port, and what Prometheus and redis_exporter make of it.

mod alerts;
mod browser;
mod exporter;
mod page;
mod picture;
mod port;
mod prometheus;
mod roles;

use crate::support::monitoring::{busy_group, exchange, get};
use std::collections::BTreeMap;

type Labels = BTreeMap<String, String>;

/// A page of metrics whose labels hold no quotes.
#[derive(Default)]
struct Page {
    types: BTreeMap<String, String>,
    samples: BTreeMap<(String, Labels), f64>,
}

impl Page {
    fn of(port: u16) -> Self {
        let (status, text) = get(port, "/metrics");
        assert_eq!(status, 200, "{text}");
        let mut page = Self::default();
        for (series, value) in text.lines().filter_map(|line| line.rsplit_once(' ')) {
            if let Some(name) = series.strip_prefix("# TYPE ") {
                page.types.insert(name.into(), value.into());
            } else if !series.starts_with('#') {
                let (name, labels) = series.split_once('{').unwrap_or((series, ""));
                let parts: Vec<_> = labels.split('"').collect();
                let labels = parts
                    .as_chunks::<2>()
                    .0
                    .iter()
                    .map(|pair| (pair[0].trim_matches([',', '=']).into(), pair[1].into()));
                assert!(page.samples.insert((name.into(), labels.collect()), value.parse().unwrap()).is_none());
            }
        }
        page
    }

    /// The sum of the series with this name.
    fn sum(&self, name: &str) -> f64 {
        let values = self.samples.iter().filter(|((found, _), _)| found == name).map(|(_, value)| *value);
        values.reduce(|a, b| a + b).unwrap_or_else(|| panic!("there is no {name}"))
    }
}
