//! The table of servers with their small charts, which `up` and `top` show.
//!
//! ```text
//!    address         role     ops/s              lag ms            keys  memory
//!  ▸ 127.0.0.1:6379  primary  ▁▂▅▇▇▇▇▇  1003                         100    1.2M
//!    127.0.0.1:6380  replica  ▁▂▅▇▇▇▇▇  1003     ▁▁▁▂▁▁▁▁   0.2      100    1.2M
//! ```

use ratatui::buffer::Buffer;
use ratatui::layout::{Constraint, Layout, Rect};
use ratatui::style::{Color, Modifier, Style};
use ratatui::widgets::{Paragraph, Sparkline, Widget};
use std::collections::VecDeque;

/// From this width on, all columns fit.
pub const WIDE: u16 = 80;
/// Samples that are kept for each chart.
const SAMPLES: usize = 120;

/// Adds a sample; the oldest ones go.
pub fn push(samples: &mut VecDeque<u64>, sample: u64) {
    if samples.len() == SAMPLES {
        samples.pop_front();
    }
    samples.push_back(sample);
}

/// One server.
#[derive(Default)]
pub struct Row<'a> {
    pub is_chosen: bool,
    pub address: String,
    /// Its role, or what ails it.
    pub word: &'a str,
    pub color: Color,
    pub ops: Option<&'a VecDeque<u64>>,
    /// The samples, and the present lag as text.
    pub lag: Option<(&'a VecDeque<u64>, String)>,
    pub keys: String,
    pub memory: String,
    pub memory_samples: Option<&'a VecDeque<u64>>,
}

/// A line of titles, and a line for each row that fits.
pub struct Table<'a> {
    pub address_width: u16,
    pub lag_title: &'a str,
    pub rows: Vec<Row<'a>>,
}

impl Table<'_> {
    /// The columns: mark, address, role, ops as a chart and a number, lag as a chart and a number, keys, memory as a number and a chart.
    fn columns(&self, area: Rect) -> [Rect; 10] {
        let wide = area.width >= WIDE;
        let extra = |width: u16| if wide { width } else { 0 };
        let has_third = wide && self.rows.iter().any(|row| row.memory_samples.is_some());
        let room = area.width.saturating_sub(self.address_width + if wide { 45 } else { 30 });
        let chart = (room / (2 + u16::from(has_third))).clamp(4, 30);
        let widths =
            [2, self.address_width, 8, chart, 8, chart, 9, extra(9), extra(9), if has_third { chart } else { 0 }];
        Layout::horizontal(widths.map(Constraint::Length)).areas(area)
    }

    pub fn draw(&self, area: Rect, buffer: &mut Buffer) {
        let columns = self.columns(area);
        let cell = |line: u16, column: usize| Rect { y: area.y + line, height: 1, ..columns[column] };
        let right = |text: &str, column: usize| format!("{text:>width$}", width = usize::from(columns[column].width));
        let (keys, memory) = (right("keys", 7), right("memory", 8));
        for (column, title) in
            [(1, "address"), (2, "role"), (3, "ops/s"), (5, self.lag_title), (7, &keys), (8, &memory)]
        {
            Paragraph::new(title).style(Style::new().add_modifier(Modifier::DIM)).render(cell(0, column), buffer);
        }
        for (line, row) in (1..area.height).zip(&self.rows) {
            let style = Style::new().fg(row.color);
            let style = if row.is_chosen { style.add_modifier(Modifier::BOLD) } else { style };
            let ops = row.ops.and_then(VecDeque::back).map_or(String::new(), |ops| right(&format!("{ops} "), 4));
            let lag = row.lag.as_ref().map_or(String::new(), |(_, text)| right(&format!("{text} "), 6));
            let (keys, memory, mark) =
                (right(&row.keys, 7), right(&row.memory, 8), if row.is_chosen { "▸" } else { "" });
            for (column, text) in
                [(0, mark), (1, &row.address), (2, row.word), (4, &ops), (6, &lag), (7, &keys), (8, &memory)]
            {
                Paragraph::new(text).style(style).render(cell(line, column), buffer);
            }
            let after_number = Rect { x: columns[9].x + 1, ..cell(line, 9) };
            let lags = row.lag.as_ref().map(|(samples, _)| *samples);
            for (samples, area) in [(row.ops, cell(line, 3)), (lags, cell(line, 5)), (row.memory_samples, after_number)]
            {
                if let Some(samples) = samples {
                    chart(samples, area, buffer);
                }
            }
        }
    }
}

/// The latest samples as a line of bars.
fn chart(samples: &VecDeque<u64>, area: Rect, buffer: &mut Buffer) {
    let area = Rect { width: area.width.saturating_sub(1), ..area };
    // The widget multiplies each sample by eight, and a sample may be any number that another machine has sent.
    let latest = samples.iter().skip(samples.len().saturating_sub(usize::from(area.width)));
    let samples: Vec<u64> = latest.map(|sample| (*sample).min(u64::MAX / 8)).collect();
    Sparkline::default().data(&samples).style(Style::new().fg(Color::Blue)).render(area, buffer);
}
