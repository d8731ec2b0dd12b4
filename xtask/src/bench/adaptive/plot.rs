//! Plots the capacity, the current limit, the throughput and the refusals over time.

use std::path::Path;

use plotters::{coord::Shift, prelude::*};

use super::figures::{Phase, Run, Traffic};
use crate::bench::rig::Request;

/// Of one run.
const SIZE: (u32, u32) = (1100, 360);
const FONT: (&str, u32) = ("sans-serif", 15);

/// The name, the colour, the width and the points of a line.
type Line = (&'static str, RGBColor, u32, Vec<(f64, f64)>);

/// Writes an SVG file, with one chart for each run.
pub(super) fn draw(file: &Path, runs: &[Run]) -> anyhow::Result<()> {
    let canvas = SVGBackend::new(file, (SIZE.0, SIZE.1 * u32::try_from(runs.len())?)).into_drawing_area();
    canvas.fill(&WHITE)?;
    for (area, run) in canvas.split_evenly((runs.len(), 1)).iter().zip(runs) {
        chart(area, run)?;
    }
    Ok(canvas.present()?)
}

fn chart(area: &DrawingArea<SVGBackend<'_>, Shift>, run: &Run) -> anyhow::Result<()> {
    let span = run.span();
    // Lines are cut off below the names of the phases. The ceiling is far above them.
    let full = run.phases.iter().map(Phase::capacity_per_second).fold(1.0, f64::max);
    let (cutoff, top) = (full * 1.5, full * 1.7);
    let mut chart = ChartBuilder::on(area)
        .caption(format!("An adaptive limit in front of nginx with {}", run.name), ("sans-serif", 18))
        .margin(10)
        .x_label_area_size(34)
        .y_label_area_size(50)
        .build_cartesian_2d(0.0..span.end - span.start, 0.0..top)?;
    let mut mesh = chart.configure_mesh();
    mesh.disable_x_mesh().light_line_style(WHITE).bold_line_style(RGBColor(235, 235, 235));
    mesh.x_desc("seconds").y_desc("calls per second");
    mesh.x_label_formatter(&|at| format!("{at:.0}")).y_label_formatter(&|rate| format!("{rate:.0}")).draw()?;
    for phase in &run.phases {
        let at = phase.span.start - span.start;
        chart.draw_series(LineSeries::new([(at, 0.0), (at, top)], RGBColor(190, 190, 190)))?;
        chart.draw_series([EmptyElement::at((at, top)) + Text::new(phase.event.name(), (12, 4), FONT)])?;
    }
    for (name, colour, width, points) in lines(run) {
        let style = colour.stroke_width(width);
        let points = points.into_iter().filter(|(time, _)| (span.start..=span.end).contains(time));
        let line = LineSeries::new(points.map(|(time, value)| (time - span.start, value.min(cutoff))), style);
        chart.draw_series(line)?.label(name).legend(move |(x, y)| PathElement::new([(x, y), (x + 20, y)], style));
    }
    // The outage leaves this part of the chart empty.
    let position = SeriesLabelPosition::Coordinate(490, 50);
    Ok(chart.configure_series_labels().position(position).label_font(FONT).background_style(WHITE).draw()?)
}

fn lines(run: &Run) -> [Line; 5] {
    let step = |phase: &Phase| [phase.span.start, phase.span.end].map(|time| (time, phase.capacity_per_second()));
    let series = |requests: &[Request], figure: fn(Traffic) -> f64| {
        run.series(requests).map(|(time, traffic)| (time, figure(traffic))).collect()
    };
    [
        ("capacity", RGBColor(200, 200, 200), 5, run.phases.iter().flat_map(step).collect()),
        ("current limit", RGBColor(230, 159, 0), 1, run.limits.clone()),
        ("served", RGBColor(31, 80, 150), 2, series(&run.first, |traffic| traffic.served)),
        ("refused", RGBColor(200, 30, 30), 2, series(&run.first, |traffic| traffic.refused)),
        ("served by a second host", RGBColor(0, 158, 115), 1, series(&run.second, |traffic| traffic.served)),
    ]
}
