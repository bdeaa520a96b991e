//! The steps of each run, as the service sees them.

use std::{collections::HashMap, time::Instant};

use crate::Result;

/// Checks that each run calls each of its two steps once, and that no key exceeds its limit.
///
/// A run counts for its key from its first step until its second. It has its slot for longer, so a
/// correct node never exceeds the limit here.
pub struct Ledger {
    /// How many steps have arrived, by the number of the run.
    steps: Vec<u8>,
    /// By the key, which is the number of the run modulo the number of keys.
    running: Vec<u64>,
    concurrency: u64,
    finished: u64,
    first_fault: Option<String>,
    /// The times of the first and the last call.
    calls: Option<[Instant; 2]>,
    /// When the runs whose latency is measured were started, until their first steps arrive.
    pub started_at: HashMap<u64, Instant>,
    /// The times from those starts to the first steps.
    pub latencies_ms: Vec<f64>,
}

impl Ledger {
    /// For runs that are spread over so many keys, each with this limit.
    pub fn with_limit(keys: u64, concurrency: u64) -> Self {
        Self {
            steps: Vec::new(),
            running: vec![0; keys as usize],
            concurrency,
            finished: 0,
            first_fault: None,
            calls: None,
            started_at: HashMap::new(),
            latencies_ms: Vec::new(),
        }
    }

    /// For runs without a queue.
    pub fn unlimited() -> Self {
        Self::with_limit(1, u64::MAX)
    }

    /// Notes a call of the run with this number.
    pub fn note(&mut self, number: u64, path: &str) {
        let now = Instant::now();
        self.calls.get_or_insert([now; 2])[1] = now;
        if let Some(started) = self.started_at.remove(&number) {
            self.latencies_ms.push((now - started).as_secs_f64() * 1e3);
        }
        if let Err(fault) = self.count(number as usize, path) {
            self.first_fault.get_or_insert_with(|| format!("run {number}: {fault}"));
        }
    }

    fn count(&mut self, number: usize, path: &str) -> Result<()> {
        self.steps.resize(self.steps.len().max(number + 1), 0);
        let key = number % self.running.len();
        match (path, self.steps[number]) {
            ("/one", 0) => self.running[key] += 1,
            ("/two", 1) => {
                self.running[key] -= 1;
                self.finished += 1;
            }
            (_, steps) => return Err(format!("{path} was called after {steps} steps").into()),
        }
        self.steps[number] += 1;
        if self.running[key] > self.concurrency {
            return Err(format!("more than {} runs of its key have begun", self.concurrency).into());
        }
        Ok(())
    }

    /// The number of runs whose second step has arrived, or the first fault.
    pub fn finished(&self) -> Result<u64> {
        self.first_fault.clone().map_or(Ok(self.finished), |fault| Err(fault.into()))
    }

    /// Finished runs a second, from the first call to the last.
    pub fn rate(&self) -> f64 {
        self.calls.map_or(f64::NAN, |[first, _]| self.rate_since(first))
    }

    /// Finished runs a second, from `start` to the last call.
    pub fn rate_since(&self, start: Instant) -> f64 {
        self.calls.map_or(f64::NAN, |[_, last]| self.finished as f64 / (last - start).as_secs_f64())
    }
}
