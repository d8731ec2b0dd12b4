//! Plots the throughput while nodes are added.

use std::path::Path;

use plotters::prelude::*;

const SIZE: (u32, u32) = (1100, 380);

/// The throughput over one period, and the number of nodes at that time.
#[derive(Clone, Copy, Debug)]
pub(super) struct Sample {
    pub(super) nodes: usize,
    pub(super) rate: f64,
}

/// Writes an SVG file. `spaces` is the number of busy spaces, and `period` the length of a sample, in seconds.
pub(super) fn draw(file: &Path, spaces: usize, samples: &[Sample], period: f64) -> anyhow::Result<()> {
    if let Some(folder) = file.parent() {
        std::fs::create_dir_all(folder)?;
    }
    let at = |number: usize| number as f64 * period;
    let (end, top) = (at(samples.len()), samples.iter().map(|sample| sample.rate).fold(1.0, f64::max) * 1.15);
    let canvas = SVGBackend::new(file, SIZE).into_drawing_area();
    canvas.fill(&WHITE)?;
    let mut chart = ChartBuilder::on(&canvas)
        .caption(format!("Calls per second in {spaces} busy spaces while nodes are added"), ("sans-serif", 18))
        .margin(10)
        .x_label_area_size(34)
        .y_label_area_size(64)
        .build_cartesian_2d(0.0..end, 0.0..top)?;
    let mut mesh = chart.configure_mesh();
    mesh.light_line_style(WHITE).x_desc("seconds").y_desc("calls per second");
    mesh.x_label_formatter(&|at| format!("{at:.0}")).y_label_formatter(&|rate| format!("{rate:.0}")).draw()?;
    for (number, sample) in samples.iter().enumerate() {
        if number == 0 || samples[number - 1].nodes != sample.nodes {
            let line = [(at(number), 0.0), (at(number), top)];
            chart.draw_series(LineSeries::new(line, RGBColor(200, 80, 0).stroke_width(1)))?;
            let label = Text::new(format!("{} nodes", sample.nodes), (at(number + 1), top * 0.96), ("sans-serif", 15));
            chart.draw_series([label])?;
        }
    }
    let line = samples.iter().enumerate().map(|(number, sample)| (at(number) + period / 2.0, sample.rate));
    chart.draw_series(LineSeries::new(line, RGBColor(31, 80, 150).stroke_width(2)))?;
    canvas.present()?;
    Ok(())
}
