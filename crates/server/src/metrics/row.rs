//! A metric as a row of the table, and the snapshot that collects the rows' values.
//!
//! The event loop only copies numbers into a [`Snapshot`]. The renderer formats them, looks up labels and computes
//! percentiles.

use engine::stats::Timings;
use std::borrow::Cow;
use std::fmt;
use std::sync::Arc;

/// The static description of a metric.
#[derive(Debug)]
pub struct Metric {
    /// The metric's name in `INFO`. `INFO` leaves out a name that starts with `_`; labels can still refer to it.
    pub field: &'static str,
    /// How Prometheus sees it, if at all.
    pub series: Option<Series>,
}

impl Metric {
    /// Whether INFO prints it.
    pub fn is_in_info(&self) -> bool {
        !self.field.starts_with('_')
    }
}

/// Pairs of a label and the field that supplies its value. The field belongs to the same record, or else to a section.
pub type Labels = &'static [(&'static str, &'static str)];
/// In [`Labels`]: the id of the record, such as `get` of `cmdstat_get`.
pub const RECORD_ID: &str = "_id";
/// In [`Labels`]: the whole name of the record, such as `db0`.
pub const RECORD_NAME: &str = "_name";

/// A metric for Prometheus.
#[derive(Debug)]
pub struct Series {
    /// `redis_…` as redis_exporter has it, or `rekindle_…`.
    pub name: &'static str,
    /// Its type.
    pub shape: Shape,
    /// Converts the unit of `INFO` to the unit in the series' name.
    pub divisor: f64,
    /// Its labels.
    pub labels: Labels,
    /// The `HELP` text: one sentence.
    pub help: &'static str,
}

/// The metric types of Prometheus.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A number that rises and falls.
    Gauge,
    /// A number that only rises, until a restart or `CONFIG RESETSTAT`.
    Counter,
    /// Buckets of durations.
    Histogram,
    /// Percentiles of durations.
    Summary,
}

/// The value of a metric.
#[derive(Debug)]
pub enum Value {
    /// A whole number.
    Int(i64),
    /// A number, and the decimals that it is shown with.
    Fixed(f64, usize),
    /// A number that is shown with `%`.
    Percent(f64),
    /// Bytes that are shown with a unit.
    Human(u64),
    /// 1 or 0, and the words that INFO prints for them.
    Status(bool, &'static [&'static str; 2]),
    /// INFO says -1, and Prometheus gets no sample.
    Unknown,
    /// Text, which Prometheus can take only as a label.
    Text(Cow<'static, str>),
    /// Durations in seconds, with the same buckets on every server.
    Seconds(Arc<Timings>),
    /// Durations in microseconds, with the buckets of `LATENCY HISTOGRAM`.
    Microseconds(Arc<Timings>),
    /// These percentiles of durations, in microseconds.
    Percentiles(Arc<Timings>, Arc<[f64]>),
}

macro_rules! from_integers {
    ($($integer:ty),*) => {$(
        impl From<$integer> for Value {
            fn from(n: $integer) -> Self {
                Self::Int(i128::try_from(n).ok().and_then(|n| n.try_into().ok()).unwrap_or(i64::MAX))
            }
        }
    )*};
}
from_integers!(bool, u8, u16, i32, u32, i64, u64, usize);

impl From<&'static str> for Value {
    fn from(text: &'static str) -> Self {
        Self::Text(text.into())
    }
}

impl From<String> for Value {
    fn from(text: String) -> Self {
        Self::Text(text.into())
    }
}

impl From<&Timings> for Value {
    fn from(timings: &Timings) -> Self {
        Self::Seconds(Arc::new(timings.clone()))
    }
}

impl<T: Into<Value>> From<Option<T>> for Value {
    fn from(value: Option<T>) -> Self {
        value.map_or(Self::Unknown, Into::into)
    }
}

/// The value as INFO prints it.
impl fmt::Display for Value {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Int(n) => n.fmt(f),
            Self::Fixed(x, decimals) => write!(f, "{x:.decimals$}"),
            Self::Percent(x) => write!(f, "{x:.2}%"),
            Self::Human(bytes) => match bytes {
                0..1024 => write!(f, "{bytes}B"),
                1024..1_048_576 => write!(f, "{:.2}K", *bytes as f64 / 1024.0),
                1_048_576..1_073_741_824 => write!(f, "{:.2}M", *bytes as f64 / 1_048_576.0),
                _ => write!(f, "{:.2}G", *bytes as f64 / 1_073_741_824.0),
            },
            Self::Status(is_good, [good, bad]) => f.write_str(if *is_good { good } else { bad }),
            Self::Unknown => f.write_str("-1"),
            Self::Text(text) => f.write_str(text),
            Self::Seconds(timings) | Self::Microseconds(timings) => timings.histogram.count().fmt(f),
            Self::Percentiles(timings, percents) => percents.iter().enumerate().try_for_each(|(i, percent)| {
                let micros = timings.histogram.percentile_ns(*percent) as f64 / 1000.0;
                write!(f, "{}p{percent}={micros:.3}", if i > 0 { "," } else { "" })
            }),
        }
    }
}

/// The consumer of a snapshot.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reader {
    /// The command INFO.
    Info,
    /// `/metrics`.
    Prometheus,
}

/// An element of a snapshot.
#[derive(Debug)]
pub enum Item {
    /// A section of INFO begins, with this title.
    Section(&'static str),
    /// A metric and its value.
    Row(&'static Metric, Value),
    /// The next `rows` items describe one replica, command or the like. INFO prints `{prefix}{id}:field=value,…`.
    Record { prefix: &'static str, id: Value, rows: usize },
}

/// The values of the table at one time.
#[derive(Debug)]
pub struct Snapshot {
    reader: Reader,
    items: Vec<Item>,
}

impl Snapshot {
    /// An empty snapshot with room for `capacity` items.
    pub fn new(reader: Reader, capacity: usize) -> Self {
        // Touching the memory makes this thread take the page faults, rather than the thread that fills the snapshot.
        let mut items: Vec<_> = std::hint::black_box((0..capacity).map(|_| Item::Section("")).collect());
        items.clear();
        Self { reader, items }
    }

    /// Whether the snapshot includes the metrics that INFO leaves out.
    pub fn is_for_prometheus(&self) -> bool {
        self.reader == Reader::Prometheus
    }

    /// What has been collected, in order.
    pub fn items(&self) -> &[Item] {
        &self.items
    }

    /// Begins a section.
    pub fn section(&mut self, title: &'static str) {
        self.items.push(Item::Section(title));
    }

    /// Adds a row; see [`rows`].
    #[inline(never)]
    pub fn row(&mut self, metric: &'static Metric, value: impl Into<Value>) {
        self.items.push(Item::Row(metric, value.into()));
    }

    /// Adds a record with the rows that `fill` adds, if it adds any.
    pub fn record(&mut self, prefix: &'static str, id: impl Into<Value>, fill: impl FnOnce(&mut Self)) {
        let at = self.items.len();
        fill(self);
        let rows = self.items.len() - at;
        if rows > 0 {
            self.items.insert(at, Item::Record { prefix, id: id.into(), rows });
        }
    }
}

/// Rows of the table. The second line is optional, and so are its divisor and labels.
///
/// ```text
/// "name in INFO" => how it is read,
///     Shape "name for Prometheus" / divisor by LABELS: "Help.";
/// ```
macro_rules! rows {
    ($out:ident, $($field:literal => $value:expr
        $(, $shape:ident $name:literal $(/ $divisor:literal)? $(by $labels:ident)?: $help:literal)?;)*) => {$({
        use $crate::metrics::row;
        const METRIC: &row::Metric = &row::Metric {
            field: $field,
            series: rows!(@first $(Some(row::Series {
                name: $name,
                shape: row::Shape::$shape,
                divisor: rows!(@first $($divisor,)? 1.0),
                labels: rows!(@first $($labels,)? &[]),
                help: $help,
            }),)? None),
        };
        if METRIC.is_in_info() || $out.is_for_prometheus() {
            $out.row(METRIC, $value);
        }
    })*};
    (@first $first:expr $(, $default:expr)?) => { $first };
}
pub(super) use rows;
