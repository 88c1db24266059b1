//! The cells of the page: a product's median and range, and how Rekindle compares with the best peer.

use crate::figure::{Better, Figure};
use crate::table::median;

/// Medians that differ by less than this factor count as level, because no figure repeats better than that.
pub const LEVEL: f64 = 1.03;

/// How Rekindle compares with the peer that has the best median.
#[derive(Debug, Clone, Copy, PartialEq)]
pub struct Comparison {
    /// The index of that peer among the products.
    pub peer: usize,
    /// Who is ahead.
    pub verdict: Verdict,
    /// The larger median divided by the smaller one, if both are positive.
    pub factor: Option<f64>,
    /// Whether the ranges of the two products' rounds overlap.
    pub overlap: bool,
}

/// Where Rekindle stands.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Verdict {
    /// Ahead of all peers.
    Better,
    /// Within [`LEVEL`] of the best peer.
    Level,
    /// Behind a peer.
    Worse,
}

/// The smallest and the largest value.
pub fn range(values: &[f64]) -> (f64, f64) {
    values.iter().fold((f64::INFINITY, f64::NEG_INFINITY), |(least, most), &v| (least.min(v), most.max(v)))
}

impl Comparison {
    /// `None` unless Rekindle and a peer have the figure.
    pub fn of(figure: &Figure) -> Option<Comparison> {
        let ours = figure.rounds.first().filter(|values| !values.is_empty())?;
        let cost = |values: &[f64]| if figure.better == Better::Less { median(values) } else { -median(values) };
        let peers = figure.rounds.iter().enumerate().skip(1).filter(|(_, values)| !values.is_empty());
        let (peer, theirs) = peers.min_by(|a, b| cost(a.1).total_cmp(&cost(b.1)))?;
        let (low, high) = range(&[median(ours), median(theirs)]);
        let factor = (low > 0.0).then(|| high / low);
        let verdict = if low == high || factor.is_some_and(|factor| factor < LEVEL) {
            Verdict::Level
        } else if cost(ours) < cost(theirs) {
            Verdict::Better
        } else {
            Verdict::Worse
        };
        let (a, b) = (range(ours), range(theirs));
        Some(Comparison { peer, verdict, factor, overlap: a.0 <= b.1 && b.0 <= a.1 })
    }

    /// In words, for a cell.
    pub fn text(&self) -> String {
        let factor =
            self.factor.map_or(String::new(), |f| format!("{f:.*}× ", if f < 2.0 { 2 } else { usize::from(f < 10.0) }));
        let caveat = if self.overlap { ", ranges overlap" } else { "" };
        match self.verdict {
            Verdict::Better => format!("{factor}better{caveat}"),
            Verdict::Level => "level".to_owned(),
            Verdict::Worse => format!("**▼ {factor}worse**{caveat}"),
        }
    }
}

/// A number with about three significant digits, and commas between thousands.
pub fn number(value: f64) -> String {
    match value.abs() {
        0.0 => "0".to_owned(),
        size if size < 0.1 => format!("{value:.3}"),
        size if size < 9.995 => format!("{value:.2}"),
        size if size < 99.95 => format!("{value:.1}"),
        size => {
            let mut digits = format!("{size:.0}");
            for at in (1..digits.len()).rev().skip(2).step_by(3) {
                digits.insert(at, ',');
            }
            if value < 0.0 { format!("-{digits}") } else { digits }
        }
    }
}

/// The median, or a dash without values. Counts get no decimals.
pub fn middle(figure: &Figure, values: &[f64]) -> String {
    if values.is_empty() { "–".to_owned() } else { shown(figure, median(values)) }
}

/// The median, and the range of the rounds if they differ.
pub fn with_range(figure: &Figure, values: &[f64]) -> String {
    let (least, most) = range(values);
    let middle = middle(figure, values);
    if least < most { format!("{middle} ({}–{})", shown(figure, least), shown(figure, most)) } else { middle }
}

fn shown(figure: &Figure, value: f64) -> String {
    let counts = figure.rounds.iter().flatten().all(|v| v.fract() == 0.0);
    if counts && value.abs() < 100.0 { value.to_string() } else { number(value) }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn cost(rounds: &[&[f64]]) -> Figure {
        Figure::cost("case", "unit", rounds.iter().map(|values| values.to_vec()))
    }

    fn text(figure: &Figure) -> String {
        Comparison::of(figure).unwrap().text()
    }

    #[test]
    fn the_best_peer_decides() {
        assert_eq!(text(&cost(&[&[1.0], &[8.0], &[2.5]])), "2.5× better");
        assert_eq!(text(&cost(&[&[3.0], &[8.0], &[2.0]])), "**▼ 1.50× worse**");
        assert_eq!(text(&cost(&[&[1.02], &[1.0]])), "level");
        assert_eq!(text(&Figure::rate("", "", [vec![3.0], vec![1.0], vec![6.0]])), "**▼ 2.0× worse**");
    }

    #[test]
    fn overlapping_rounds_are_marked() {
        assert_eq!(text(&cost(&[&[1.0, 1.5, 2.0], &[0.9, 1.0, 1.1]])), "**▼ 1.50× worse**, ranges overlap");
    }

    #[test]
    fn zero_has_no_factor_and_a_missing_product_does_not_count() {
        assert_eq!(text(&cost(&[&[0.0], &[], &[500.0]])), "better");
        assert_eq!(text(&cost(&[&[0.0], &[0.0]])), "level");
        assert_eq!(text(&cost(&[&[1.0], &[0.0]])), "**▼ worse**");
        assert_eq!(Comparison::of(&cost(&[&[1.0], &[]])), None);
    }

    #[test]
    fn numbers_and_ranges() {
        let all = [0.0, 0.0304, 0.524, 12.34, 99.99, 1234.5678, -1_234_567.0].map(number);
        assert_eq!(all, ["0", "0.030", "0.52", "12.3", "100", "1,235", "-1,234,567"]);
        let figure = cost(&[&[0.6, 0.5, 0.9]]);
        assert_eq!(with_range(&figure, &figure.rounds[0]), "0.60 (0.50–0.90)");
        assert_eq!(with_range(&cost(&[&[6.0]]), &[6.0]), "6");
        assert_eq!(with_range(&figure, &[]), "–");
    }
}
