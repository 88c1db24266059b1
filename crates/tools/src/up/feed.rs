//! What has happened, line by line, the latest last.
//!
//! Sentinels see the same things at nearly the same time: what several of them report is one line that counts them. Details are kept,
//! and shown on request.

use super::words::Importance;
use std::time::Duration;

/// Lines that are kept.
const LINES: usize = 500;
/// The same sentence from another sentinel within this time is about the same event.
const SAME_EVENT: Duration = Duration::from_secs(3);

/// Where a line comes from.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Source {
    /// Something that this program did or saw.
    Here,
    /// How long a failover took.
    Report,
    /// The sentinels on these ports; the first of them published it at `at`.
    Sentinels { ports: Vec<u16>, at: Duration, importance: Importance },
}

/// One line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Line {
    /// Hours, minutes, seconds, milliseconds.
    clock: String,
    source: Source,
    text: String,
}

impl Line {
    /// The line as shown. Its time has milliseconds only if there is room.
    pub fn shown(&self, with_milliseconds: bool) -> String {
        let Self { clock, source, text } = self;
        let clock = if with_milliseconds { clock.as_str() } else { &clock[..8] };
        match source {
            Source::Here | Source::Report => format!("{clock} {text}"),
            Source::Sentinels { ports, .. } if ports.len() == 1 => format!("{clock} 127.0.0.1:{} {text}", ports[0]),
            Source::Sentinels { ports, .. } => {
                format!("{clock} 127.0.0.1:{} (and {} more) {text}", ports[0], ports.len() - 1)
            }
        }
    }

    /// Whether it says how long a failover took.
    pub fn is_report(&self) -> bool {
        self.source == Source::Report
    }

    fn is_detail(&self) -> bool {
        matches!(self.source, Source::Sentinels { importance: Importance::Detail, .. })
    }
}

/// All lines, and which of them have been taken.
#[derive(Debug, Default)]
pub struct Feed {
    lines: Vec<Line>,
    taken: usize,
    /// Whether the steps between the milestones of a failover are shown.
    pub shows_details: bool,
}

impl Feed {
    fn push(&mut self, source: Source, text: String) {
        if self.lines.len() == LINES {
            self.lines.remove(0);
            self.taken = self.taken.saturating_sub(1);
        }
        let clock = jiff::ZonedDateTime::now().strftime("%H:%M:%S%.3f").to_string();
        self.lines.push(Line { clock, source, text });
    }

    /// Adds a line for something that this program did or saw.
    pub fn add(&mut self, text: String) {
        self.push(Source::Here, text);
    }

    /// Adds the report of a failover. An extended report replaces the earlier one, and becomes the latest line.
    pub fn report(&mut self, text: String) {
        if let Some(last) = self.lines.iter().rposition(Line::is_report)
            && text.starts_with(&self.lines[last].text)
        {
            self.lines.remove(last);
            self.taken -= usize::from(last < self.taken);
        }
        self.push(Source::Report, text);
    }

    /// The sentinel, or the node of a cluster, on the port `by` has reported an event.
    pub fn hear(&mut self, now: Duration, by: u16, sentence: String, importance: Importance) {
        for line in self.lines.iter_mut().rev().filter(|line| line.text == sentence) {
            if let Source::Sentinels { ports, at, .. } = &mut line.source
                && now < *at + SAME_EVENT
                && !ports.contains(&by)
            {
                return ports.push(by);
            }
        }
        self.push(Source::Sentinels { ports: vec![by], at: now, importance }, sentence);
    }

    /// How many lines are shown.
    pub fn len(&self) -> usize {
        self.shown_from(0).count()
    }

    /// The lines that are shown.
    pub fn lines(&self) -> Vec<&Line> {
        self.shown_from(0).collect()
    }

    /// The lines to show that have come since the last call.
    pub fn take(&mut self) -> Vec<Line> {
        let new = self.shown_from(self.taken).cloned().collect();
        self.taken = self.lines.len();
        new
    }

    fn shown_from(&self, first: usize) -> impl Iterator<Item = &Line> {
        self.lines[first..].iter().filter(|line| self.shows_details || !line.is_detail())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_several_sentinels_report_is_one_line() {
        let mut feed = Feed::default();
        let words = "sees the primary move from 127.0.0.1:7001 to 127.0.0.1:7002";
        let hear = |feed: &mut Feed, now, by| feed.hear(now, by, words.into(), Importance::Main);
        hear(&mut feed, Duration::ZERO, 1);
        feed.add("you kill 127.0.0.1:7001".into());
        hear(&mut feed, Duration::ZERO, 2);
        hear(&mut feed, Duration::ZERO, 3);
        // A repeat from the same sentinel is a new event.
        hear(&mut feed, Duration::ZERO, 3);
        let shown: Vec<String> = feed.lines().iter().map(|line| line.shown(true)[13..].to_owned()).collect();
        assert_eq!(
            shown,
            [
                format!("127.0.0.1:1 (and 2 more) {words}"),
                "you kill 127.0.0.1:7001".to_owned(),
                format!("127.0.0.1:3 {words}"),
            ]
        );
        assert_eq!(feed.take().len(), 3);
        hear(&mut feed, SAME_EVENT, 1);
        assert_eq!(feed.take().len(), 1, "much later, it is another failover");
    }

    #[test]
    fn a_fuller_report_takes_the_place_of_the_one_before() {
        let mut feed = Feed::default();
        feed.report("1 → 2 in 1.00 s".into());
        feed.add("something".into());
        feed.report("1 → 2 in 1.00 s; 0 acknowledged writes lost".into());
        feed.report("2 → 1 in 1.00 s".into());
        let reports: Vec<_> =
            feed.lines().into_iter().filter(|line| line.is_report()).map(|line| line.text.as_str()).collect();
        assert_eq!(reports, ["1 → 2 in 1.00 s; 0 acknowledged writes lost", "2 → 1 in 1.00 s"]);
    }

    #[test]
    fn old_lines_go() {
        let mut feed = Feed::default();
        for n in 0..LINES + 10 {
            feed.add(n.to_string());
        }
        assert_eq!((feed.len(), feed.take().len()), (LINES, LINES));
        feed.add("last".into());
        assert_eq!(feed.take().len(), 1);
    }
}
