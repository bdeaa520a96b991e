//! The progress of a long command: a line that changes on a terminal, otherwise a new line now and
//! then.

use std::{
    io::IsTerminal as _,
    ops::ControlFlow,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering},
    },
    time::{Duration, Instant},
};

use indicatif::{ProgressBar, ProgressStyle};

use crate::output::Output;

/// The time between two lines if there is no terminal.
const LINE_EVERY: Duration = Duration::from_secs(10);

pub struct Ticker<'a> {
    output: &'a Output,
    bar: Option<ProgressBar>,
    begun: Instant,
    said: Instant,
    end: Option<Duration>,
    /// Set when a signal asks the command to stop.
    stopped: Arc<AtomicBool>,
    broke_off: bool,
}

impl<'a> Ticker<'a> {
    /// Starts the clock.
    pub fn new(output: &'a Output) -> Self {
        let bar = std::io::stderr().is_terminal().then(|| {
            let style = ProgressStyle::with_template("{spinner} {msg}  {elapsed}");
            ProgressBar::new_spinner().with_style(style.expect("the template is right"))
        });
        let now = Instant::now();
        let stopped = Arc::default();
        Self { output, bar, begun: now, said: now, end: None, stopped, broke_off: false }
    }

    /// For a check or a simulation. It stops after this time, if given, or after SIGINT or
    /// SIGTERM, and then reports what it has seen.
    #[cfg(feature = "demos")]
    pub fn of_walk(
        output: &'a Output,
        end: Option<Duration>,
    ) -> Result<Self, crate::exit::Failure> {
        let (signal, stopped) = (super::stop_signal()?, Arc::<AtomicBool>::default());
        let told = Arc::clone(&stopped);
        tokio::spawn(async move {
            signal.await;
            told.store(true, Ordering::Relaxed);
        });
        Ok(Self { end, stopped, ..Self::new(output) })
    }

    /// Shows the progress, if it is time to. Breaks when the time is over or a signal came.
    pub fn tick(&mut self, how_far: impl FnOnce() -> String) -> ControlFlow<()> {
        match &self.bar {
            Some(bar) => {
                bar.set_message(how_far());
                bar.tick();
            }
            None if self.said.elapsed() >= LINE_EVERY => {
                self.said = Instant::now();
                self.output.talk(&how_far());
            }
            None => {}
        }
        let is_over = self.end.is_some_and(|end| self.begun.elapsed() >= end);
        if is_over || self.is_stopped() {
            self.broke_off = true;
            return ControlFlow::Break(());
        }
        ControlFlow::Continue(())
    }

    /// Whether a signal has asked the command to stop.
    pub fn is_stopped(&self) -> bool {
        self.stopped.load(Ordering::Relaxed)
    }

    /// Whether [`tick`](Self::tick) has stopped the command.
    #[cfg(feature = "demos")]
    pub fn broke_off(&self) -> bool {
        self.broke_off
    }

    /// Removes the line, and returns how many seconds have passed.
    pub fn finish(self) -> f64 {
        if let Some(bar) = &self.bar {
            bar.finish_and_clear();
        }
        self.begun.elapsed().as_secs_f64()
    }
}
