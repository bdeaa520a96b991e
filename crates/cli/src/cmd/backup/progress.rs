//! The progress of a backup or a restore: a bar on a terminal, otherwise a line now and then.

use std::{
    cell::Cell,
    time::{Duration, Instant},
};

use handfast_backup::Progress;
use indicatif::{HumanBytes, ProgressBar, ProgressStyle};

use crate::output::Output;

/// The time between two lines if there is no terminal.
const LINE_EVERY: Duration = Duration::from_secs(10);

/// Dropping it removes the bar.
pub struct Bar<'a> {
    output: &'a Output,
    bar: ProgressBar,
    said: Cell<Instant>,
}

impl<'a> Bar<'a> {
    pub fn new(output: &'a Output) -> Self {
        let style = ProgressStyle::with_template("{bar:30} {percent:>3}%  {msg}  {elapsed}");
        let bar = ProgressBar::no_length().with_style(style.expect("the template is right"));
        Self { output, bar, said: Cell::new(Instant::now()) }
    }

    pub fn show(&self, Progress { part, items, estimate, bytes }: Progress) {
        let text = format!("{part}, {}", HumanBytes(bytes));
        if !self.bar.is_hidden() {
            self.bar.set_length(estimate);
            self.bar.set_position(items);
            self.bar.set_message(text);
        } else if self.said.get().elapsed() >= LINE_EVERY {
            self.said.set(Instant::now());
            self.output.talk(&format!("{items} of about {estimate} items; {text}"));
        }
    }
}

impl Drop for Bar<'_> {
    fn drop(&mut self) {
        self.bar.finish_and_clear();
    }
}
