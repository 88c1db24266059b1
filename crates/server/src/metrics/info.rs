//! Prints a snapshot as the text of INFO.

use super::row::{Item, Snapshot, Value};
use base::text::{as_field, as_line};
use std::fmt::Write;

/// A value within a record. Text may come from clients and must not add a field.
fn in_record(value: &Value, separators: &str, text: &mut String) -> std::fmt::Result {
    if let Value::Text(value) = value {
        return text.write_str(&as_field(value, |c| separators.contains(c)));
    }
    write!(text, "{value}")
}

/// The text, as Redis lays it out.
pub fn render(snapshot: &Snapshot) -> String {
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
