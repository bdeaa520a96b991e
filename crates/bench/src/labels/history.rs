//! A long history of finished runs, made of copies of one real run.

use std::{path::Path, time::SystemTime};

use handfast_core::machine::Summary;
use handfast_log::{Batch, Change, ListQuery, Log as _, LogReader as _, Sqlite, SqliteOptions};

use crate::{Result, saga::stored::customer};

/// The gid and the customer of the real run.
pub const ORIGINAL: &str = "original-run";
/// The runs of one customer. They are spread over the whole history.
pub const RUNS_PER_CUSTOMER: usize = 5;
/// The runs of one append, which have the same time.
const BATCH_RUNS: usize = 100;
const DURATION_MS: u64 = 86_400_000;

/// The day in which the copies have finished.
pub struct History {
    began_ms: u64,
}

impl History {
    /// Writes so many copies of the only run in the data directory `from` into the new one `to`.
    pub fn write(from: &Path, to: &Path, runs: usize) -> Result<Self> {
        let mut source = Sqlite::open(from, SqliteOptions::default())?;
        let records = source.read(ORIGINAL)?;
        let mut page = source.readers().list(&ListQuery { limit: 1, ..ListQuery::default() })?;
        let line = page.lines.pop().filter(|line| !line.open).ok_or("the run has not finished")?;
        let (mark, words) = line.label.split_once(' ').ok_or("the run has no labels")?;
        let now_ms = SystemTime::UNIX_EPOCH.elapsed()?.as_millis() as u64;
        let history = Self { began_ms: now_ms - DURATION_MS };
        let mut log = Sqlite::open(to, SqliteOptions::default())?;
        for first in (0..runs).step_by(BATCH_RUNS) {
            let mut batch = Batch::default();
            for run in first..runs.min(first + BATCH_RUNS) {
                let customer = customer((run % runs.div_ceil(RUNS_PER_CUSTOMER)) as u64);
                let copy = |text: &str| text.replace(ORIGINAL, &customer);
                let label = format!("{mark}-{run:09} {}", copy(words));
                batch.push(Change {
                    stream: format!("a-{run:09}").into(),
                    records: records.iter().map(|record| copy(&record.body)).collect(),
                    snapshot: false,
                    open: false,
                    kept: false,
                    summary: Summary { state: "committed", label },
                });
            }
            log.append(&batch, history.time_ms(first as f64 / runs as f64))?;
        }
        log.close()?;
        Ok(history)
    }

    /// The time at which this fraction of the runs had finished.
    pub fn time_ms(&self, fraction: f64) -> u64 {
        self.began_ms + (fraction * DURATION_MS as f64) as u64
    }
}
