//! Renders a snapshot in the text format of Prometheus (0.0.4) or in OpenMetrics 1.0.
//!
//! Why no library: redis_exporter has counters without `_total`, summaries, and buckets that differ from sample to sample.
//! `prometheus-client` writes only OpenMetrics and has no summaries.

use super::row::{Item, RECORD_ID, RECORD_NAME, Series, Shape, Snapshot, Value};
use engine::stats::Timings;
use std::collections::{BTreeMap, HashSet};
use std::fmt::{Display, Write};

/// An exposition format.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// The text format, in which the names are exactly those of redis_exporter.
    Text,
    /// OpenMetrics, in which every counter ends in `_total`.
    OpenMetrics,
}

impl Format {
    /// The value of the header `Content-Type`.
    pub fn content_type(self) -> &'static str {
        match self {
            Self::Text => "text/plain; version=0.0.4; charset=utf-8",
            Self::OpenMetrics => "application/openmetrics-text; version=1.0.0; charset=utf-8",
        }
    }
}

/// Returns the page for `/metrics`.
pub fn render(snapshot: &Snapshot, format: Format) -> String {
    let (mut plain, mut records) = (Vec::new(), Vec::new());
    let mut items = snapshot.items().iter();
    while let Some(item) = items.next() {
        match item {
            Item::Section(_) => {}
            Item::Row(..) => plain.push(item),
            Item::Record { prefix, id, rows } => records.push((*prefix, id, items.by_ref().take(*rows).collect())),
        }
    }
    records.push(("", &Value::Unknown, plain.clone()));
    let mut families = BTreeMap::new();
    for (prefix, id, rows) in &records {
        let field = |name: &str| match name {
            RECORD_ID => id.to_string(),
            RECORD_NAME => format!("{prefix}{id}"),
            _ => value_of(rows, name).or_else(|| value_of(&plain, name)).map(Value::to_string).unwrap_or_default(),
        };
        for row in rows {
            let Item::Row(metric, value) = row else { continue };
            let Some(series) = &metric.series else { continue };
            let labels = series.labels.iter().map(|(label, name)| format!("{label}=\"{}\"", escape(&field(name))));
            let family = families.entry(series.name).or_insert_with(|| Family::new(series, format));
            family.add(&labels.collect::<Vec<_>>().join(","), value, series.divisor);
        }
    }
    let mut page: String =
        families.into_values().map(|family| family.text + &family.totals.unwrap_or_default().concat()).collect();
    if format == Format::OpenMetrics {
        page.push_str("# EOF\n");
    }
    page
}

fn value_of<'a>(rows: &[&'a Item], field: &str) -> Option<&'a Value> {
    rows.iter().find_map(|row| match row {
        Item::Row(metric, value) => (metric.field == field).then_some(value),
        Item::Section(_) | Item::Record { .. } => None,
    })
}

/// The formats have no escape for control characters other than the line feed, and parsers stop at some.
fn escape(text: &str) -> String {
    text.replace('\\', "\\\\").replace('"', "\\\"").replace('\n', "\\n").replace(char::is_control, "\u{fffd}")
}

/// The samples of one name, which must be contiguous.
struct Family {
    name: String,
    text: String,
    /// The `_sum` lines and the `_count` lines, if they must be separate families.
    totals: Option<[String; 2]>,
    /// Label sets written so far. Two replicas can announce one address, and parsers reject a duplicate series.
    seen: HashSet<String>,
}

impl Family {
    fn new(series: &Series, format: Format) -> Self {
        let (family, suffix) = if format == Format::OpenMetrics && series.shape == Shape::Counter {
            (series.name.strip_suffix("_total").unwrap_or(series.name), "_total")
        } else {
            (series.name, "")
        };
        let shape = match series.shape {
            Shape::Gauge => "gauge",
            Shape::Counter => "counter",
            Shape::Histogram => "histogram",
            Shape::Summary => "summary",
        };
        // redis_exporter labels quantiles with percents, which dashboards select but an OpenMetrics summary must not have.
        let is_untyped = format == Format::OpenMetrics && series.shape == Shape::Summary;
        let shape = if is_untyped { "unknown" } else { shape };
        let text = format!("# HELP {family} {}\n# TYPE {family} {shape}\n", series.help);
        Self {
            name: format!("{family}{suffix}"),
            text,
            totals: is_untyped.then(Default::default),
            seen: HashSet::new(),
        }
    }

    fn add(&mut self, labels: &str, value: &Value, divisor: f64) {
        if !self.seen.insert(labels.to_owned()) {
            return;
        }
        match value {
            Value::Int(n) => self.sample("", [labels, ""], *n as f64 / divisor),
            Value::Human(bytes) => self.sample("", [labels, ""], bytes),
            Value::Percent(x) => self.sample("", [labels, ""], x),
            Value::Fixed(f64::INFINITY, _) => self.sample("", [labels, ""], "+Inf"),
            Value::Fixed(..) => self.sample("", [labels, ""], value),
            Value::Status(is_good, _) => self.sample("", [labels, ""], u8::from(*is_good)),
            Value::Unknown | Value::Text(_) => {}
            Value::Seconds(timings) => {
                let buckets = timings.histogram.cumulative().step_by(2).map(|(ns, count)| (ns as f64 / 1e9, count));
                self.buckets(labels, buckets, timings);
                self.totals(labels, timings.nanos as f64 / 1e9, timings);
            }
            Value::Microseconds(timings) => {
                self.buckets(labels, timings.histogram.rising_us().map(|(us, count)| (us as f64, count)), timings);
                self.totals(labels, timings.nanos / 1000, timings);
            }
            Value::Percentiles(timings, percents) => {
                for (_, percent) in percents.iter().enumerate().filter(|(i, p)| !percents[..*i].contains(p)) {
                    let micros = timings.histogram.percentile_ns(*percent) as f64 / 1000.0;
                    self.sample("", [labels, &format!("quantile=\"{percent}\"")], micros);
                }
                self.totals(labels, timings.nanos / 1000, timings);
            }
        }
    }

    fn buckets(&mut self, labels: &str, buckets: impl Iterator<Item = (f64, u64)>, timings: &Timings) {
        for (bound, count) in buckets {
            self.sample("_bucket", [labels, &format!("le=\"{}\"", bound_text(bound))], count);
        }
        self.sample("_bucket", [labels, "le=\"+Inf\""], timings.histogram.count());
    }

    fn totals(&mut self, labels: &str, sum: impl Display, timings: &Timings) {
        if let Some([sums, counts]) = &mut self.totals {
            let _ = writeln!(sums, "{}_sum{{{labels}}} {sum}", self.name);
            let _ = writeln!(counts, "{}_count{{{labels}}} {}", self.name, timings.histogram.count());
            return;
        }
        self.sample("_sum", [labels, ""], sum);
        self.sample("_count", [labels, ""], timings.histogram.count());
    }

    fn sample(&mut self, suffix: &str, labels: [&str; 2], value: impl Display) {
        let Self { name, text, .. } = self;
        let _ = match labels {
            ["", ""] => writeln!(text, "{name}{suffix} {value}"),
            [only, ""] | ["", only] => writeln!(text, "{name}{suffix}{{{only}}} {value}"),
            [first, second] => writeln!(text, "{name}{suffix}{{{first},{second}}} {value}"),
        };
    }
}

/// A bound between 1e-9 and 1e9 as Go prints it: Prometheus compares labels as text.
fn bound_text(bound: f64) -> String {
    match bound {
        1e6.. => format!("{bound:e}").replace('e', "e+0"),
        ..1e-4 => format!("{bound:e}").replace("e-", "e-0"),
        _ => bound.to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::super::row::{Labels, Reader, rows};
    use super::*;

    const PEER: Labels = &[("peer", "name"), ("role", "role")];

    fn example() -> Snapshot {
        let mut out = Snapshot::new(Reader::Prometheus, 0);
        for (i, name) in ["a\"\\\n\0", "b", "b"].into_iter().enumerate() {
            out.record("peer", i, |out| {
                rows!(out, "name" => name; "ms" => 1500 + i, Counter "waited" / 1e3 by PEER: "Time.";);
            });
        }
        rows!(out, "role" => "master"; "age" => Value::Unknown, Gauge "age": "Age.";);
        out
    }

    #[test]
    fn labels_are_escaped_and_no_series_comes_twice() {
        let expected = "# HELP age Age.\n# TYPE age gauge\n# HELP waited Time.\n# TYPE waited counter\n\
            waited{peer=\"a\\\"\\\\\\n\u{fffd}\",role=\"master\"} 1.5\nwaited{peer=\"b\",role=\"master\"} 1.501\n";
        assert_eq!(render(&example(), Format::Text), expected);
        assert_eq!(render(&example(), Format::OpenMetrics), expected.replace("waited{", "waited_total{") + "# EOF\n");
    }

    #[test]
    fn a_bucket_counts_the_durations_below_its_bound() {
        let (mut timings, mut out) = (Timings::default(), Snapshot::new(Reader::Prometheus, 0));
        [1000, 4095, 4097, 1_000_000_000_000].into_iter().for_each(|nanos| timings.add(nanos));
        rows!(out, "_" => &timings, Histogram "t": "Time.";);
        let page = render(&out, Format::Text);
        assert!(page.contains("t_bucket{le=\"1.024e-06\"} 1\nt_bucket{le=\"4.096e-06\"} 2\n"), "{page}");
        assert!(page.ends_with("\"} 3\nt_bucket{le=\"+Inf\"} 4\nt_sum 1000.000009192\nt_count 4\n"), "{page}");
        assert_eq!([524_288.0, 1_048_576.0].map(bound_text), ["524288", "1.048576e+06"]);
    }
}
