//! The last hour, in samples.

use std::{
    collections::VecDeque,
    time::{Duration, Instant},
};

use handfast_wire as wire;

use super::reading::{Buckets, Reading};

pub(super) const SAMPLE_EVERY: Duration = Duration::from_secs(10);
const SAMPLES_MAX: usize = 360;

pub(super) struct History {
    samples: VecDeque<wire::Sample>,
    /// The readings of the last two samples. Rates are counted from the older one, so that they
    /// never rest on a moment.
    older: (Instant, Reading),
    last: (Instant, Reading),
}

impl History {
    pub fn new() -> Self {
        let start = (Instant::now(), Reading::default());
        Self { samples: VecDeque::new(), older: start.clone(), last: start }
    }

    pub fn add(&mut self, at_ms: u64, now: Reading, (open, stuck): (u64, u64)) {
        let before = &self.last.1;
        let sample = wire::Sample {
            // Callers ask for what is after a sample, so the clock must not seem to go back.
            at_ms: self.samples.back().map_or(at_ms, |last| at_ms.max(last.at_ms + 1)),
            committed: now.committed.saturating_sub(before.committed),
            aborted: now.aborted.saturating_sub(before.aborted),
            open,
            stuck,
            latency: now.decided.since(&before.decided).latency(),
        };
        if self.samples.len() == SAMPLES_MAX {
            self.samples.pop_front();
        }
        self.samples.push_back(sample);
        self.older = std::mem::replace(&mut self.last, (Instant::now(), now));
    }

    pub fn after(&self, after_ms: u64) -> Vec<wire::Sample> {
        let first = self.samples.partition_point(|sample| sample.at_ms <= after_ms);
        self.samples.range(first..).cloned().collect()
    }

    /// How many transactions were committed and aborted from the first sample until now.
    pub fn applied(&self, now: &Reading) -> (u64, u64) {
        let last = &self.last.1;
        let newest = (
            now.committed.saturating_sub(last.committed),
            now.aborted.saturating_sub(last.aborted),
        );
        self.samples.iter().fold(newest, |sum, one| (sum.0 + one.committed, sum.1 + one.aborted))
    }

    pub fn load(&self, resource: wire::Resource, now: &Reading) -> wire::ResourceLoad {
        let (none, (since, before)) = (Buckets::default(), &self.older);
        let [now, before] = [now, before].map(|it| it.calls.get(&resource.name).unwrap_or(&none));
        let calls = now.since(before);
        let rate = calls.count() as f64 / since.elapsed().as_secs_f64().max(1.0);
        let calls_per_second = (rate * 100.0).round() / 100.0;
        wire::ResourceLoad { resource, calls_per_second, latency: calls.latency() }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_hour_is_kept_and_a_poll_gets_only_what_is_new() {
        let (mut history, reading) =
            (History::new(), |committed| Reading { committed, ..Reading::default() });
        for number in 1..=400 {
            history.add(number * 10_000, reading(number * 2), (0, 0));
        }
        assert_eq!((history.after(0).len(), history.after(0)[0].at_ms), (360, 410_000));
        assert_eq!(history.applied(&reading(805)), (725, 0));
        history.add(5, reading(807), (3, 1));
        let [new] = history.after(4_000_000).try_into().unwrap();
        assert_eq!((new.at_ms, new.committed, new.open, new.stuck), (4_000_001, 7, 3, 1));
    }
}
