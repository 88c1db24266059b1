//! Bar charts as SVG: a group of bars for each case, a bar for each product, and a line for the range of its rounds.

use super::compare::{range, with_range};
use crate::figure::Figure;
use crate::table::median;
use anyhow::Result;
use plotters::coord::Shift;
use plotters::prelude::*;
use plotters::style::text_anchor::{HPos, Pos, VPos};

/// From Okabe and Ito's palette, whose colours stay distinct with colour blindness.
const COLOURS: [RGBColor; 4] =
    [RGBColor(213, 94, 0), RGBColor(86, 180, 233), RGBColor(170, 170, 170), RGBColor(0, 158, 115)];
const INK: RGBColor = RGBColor(31, 35, 40);
// Sizes in pixels.
const WIDTH: u32 = 800;
const LABELS: i32 = 270;
const BAR: i32 = 14;
const GAP: i32 = 10;
const HEADING: i32 = 34;

/// A title, and figures that share a scale.
pub type Panel<'a> = (&'a str, Vec<&'a Figure>);

/// Draws the panels one below the other.
pub fn draw(products: &[String], panels: &[Panel]) -> Result<String> {
    let height = |panel: &Panel| HEADING + panel.1.len() as i32 * (products.len() as i32 * BAR + GAP);
    let mut svg = String::new();
    let size = (WIDTH, (HEADING + panels.iter().map(height).sum::<i32>() + GAP) as u32);
    let root = SVGBackend::with_string(&mut svg, size).into_drawing_area();
    // A background of its own keeps the text legible on a dark page.
    root.fill(&WHITE)?;
    for (i, product) in products.iter().enumerate() {
        let x = LABELS + i as i32 * 150;
        root.draw(&Rectangle::new([(x, 14), (x + 12, 26)], colour(i).filled()))?;
        root.draw_text(product, &font(16, HPos::Left), (x + 18, 20))?;
    }
    let mut rest = root.split_vertically(HEADING).1;
    for panel in panels {
        let (area, below) = rest.split_vertically(height(panel));
        draw_panel(&area, panel, products.len() as i32)?;
        rest = below;
    }
    root.present()?;
    drop((root, rest));
    Ok(svg)
}

fn draw_panel(area: &DrawingArea<SVGBackend, Shift>, (title, figures): &Panel, products: i32) -> Result<()> {
    area.draw_text(title, &font(18, HPos::Left), (14, HEADING / 2))?;
    let (group, most) =
        (products * BAR + GAP, figures.iter().map(|f| range(&f.rounds.concat()).1).fold(1e-9, f64::max));
    // The scale begins at zero, and leaves room for the numbers behind the longest bar.
    let (scale, rows) = (0.0..most * 1.5, figures.len() as i32 * group..0);
    let chart = ChartBuilder::on(area).margin_top(HEADING).margin_left(LABELS).build_cartesian_2d(scale, rows)?;
    let plot = chart.plotting_area();
    for (row, figure) in (0..).zip(figures) {
        let top = row * group;
        area.draw_text(&figure.case, &font(16, HPos::Right), (LABELS - 10, HEADING + top + products * BAR / 2))?;
        for (i, values) in figure.rounds.iter().enumerate() {
            let (y, mut end) = (top + i as i32 * BAR, 0.0);
            if !values.is_empty() {
                let (least, most) = range(values);
                end = most.max(0.0);
                plot.draw(&Rectangle::new([(0.0, y), (median(values).max(0.0), y + BAR - 2)], colour(i).filled()))?;
                plot.draw(&PathElement::new([(least.max(0.0), y + BAR / 2 - 1), (end, y + BAR / 2 - 1)], INK))?;
            }
            let label = Text::new(with_range(figure, values), (6, -1), font(14, HPos::Left));
            plot.draw(&(EmptyElement::at((end, y + BAR / 2)) + label))?;
        }
    }
    Ok(())
}

fn colour(product: usize) -> RGBColor {
    COLOURS[product % COLOURS.len()]
}

fn font(size: u32, side: HPos) -> TextStyle<'static> {
    ("sans-serif", size).into_font().color(&INK).pos(Pos::new(side, VPos::Center))
}
