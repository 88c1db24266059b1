//! INFO: chooses sections of the table of metrics, and prints them as Redis does.

use crate::metrics::row::{Item, Reader, Snapshot, Value};
use crate::metrics::{Listed, Process, Section, Source, sections};
use crate::services::Services;
use base::text::{as_field, as_line};
use engine::engine::Engine;
use engine::error::Result;
use resp::Args;
use std::cell::OnceCell;
use std::fmt::Write;

/// INFO [section …].
pub fn info(services: &mut Services, e: &mut Engine, a: &Args) -> Result {
    // The offsets include the writes before this command in its batch.
    services.membership.catch_up(e);
    let has = |word: &str| a.iter_from(1).any(|arg| arg.eq_ignore_ascii_case(word.as_bytes()));
    let all = has("all") || has("everything");
    let default = all || a.len() == 1 || has("default");
    let is_wanted = |section: &&Section| match section.listed {
        Listed::Always => default || has(section.title),
        Listed::WithTls => (default || has(section.title)) && !services.encryption.certificates().is_empty(),
        Listed::InAll => all || has(section.title),
        Listed::ByTitle => has(section.title),
        Listed::Never => false,
    };
    let source = Source { services, e, process: &Process::on_demand(), census: &OnceCell::new() };
    let mut snapshot = Snapshot::new(Reader::Info, 0);
    for section in sections(services).iter().filter(is_wanted) {
        snapshot.section(section.title);
        (section.read)(source, &mut snapshot);
    }
    e.out.verbatim("txt", render(&snapshot).as_bytes());
    Ok(())
}

/// A value within a record. Text may come from clients and must not add a field.
fn in_record(value: &Value, separators: &str, text: &mut String) -> std::fmt::Result {
    if let Value::Text(value) = value {
        return text.write_str(&as_field(value, |c| separators.contains(c)));
    }
    write!(text, "{value}")
}

fn render(snapshot: &Snapshot) -> String {
    let mut text = String::new();
    let mut left_in_record = 0;
    for item in snapshot.items() {
        let _ = match item {
            Item::Section(title) if text.is_empty() => write!(text, "# {title}\r\n"),
            Item::Section(title) => write!(text, "\r\n# {title}\r\n"),
            Item::Record { prefix, id, rows } => {
                left_in_record = *rows;
                text.push_str(prefix);
                in_record(id, ":#", &mut text).and_then(|()| text.write_char(':'))
            }
            Item::Row(metric, Value::Text(value)) if left_in_record == 0 => {
                write!(text, "{}:{}\r\n", metric.field, as_line(value))
            }
            Item::Row(metric, value) if left_in_record == 0 => write!(text, "{}:{value}\r\n", metric.field),
            Item::Row(metric, value) => {
                left_in_record -= 1;
                let equals = if metric.field.is_empty() { "" } else { "=" };
                let _ = write!(text, "{}{equals}", metric.field).and_then(|()| in_record(value, ",=", &mut text));
                text.write_str(if left_in_record == 0 { "\r\n" } else { "," })
            }
        };
    }
    text
}
