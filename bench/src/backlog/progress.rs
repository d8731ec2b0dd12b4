//! Progress of a phase: a bar on a terminal, otherwise a line for each tenth.

use indicatif::{ProgressBar, ProgressFinish, ProgressStyle};

#[derive(Clone)]
pub(super) struct Progress {
    bar: ProgressBar,
    items: u64,
}

impl Progress {
    pub(super) fn new(label: String, items: u64) -> Self {
        let style = ProgressStyle::with_template("{bar:30} {msg}, {pos} of {len} items, {eta} left")
            .unwrap_or_else(|_| ProgressStyle::default_bar());
        let bar = ProgressBar::new(items).with_style(style).with_message(label).with_finish(ProgressFinish::AndClear);
        Self { bar, items }
    }

    pub(super) fn advance(&self, items: u64) {
        let Self { bar, items: total } = self;
        let before = bar.position();
        bar.inc(items);
        let done = before + items;
        if bar.is_hidden() && done * 10 / total > before * 10 / total {
            eprintln!("{}, {done} of {total} items after {} s", bar.message(), bar.elapsed().as_secs());
        }
    }
}
