//! The histograms of the metrics at one moment.
//!
//! Their library shows them only as text. Reading that spares each transaction a second count.

use std::collections::BTreeMap;

use handfast_wire::Latency;
use serde::{Deserialize, Serialize};

/// The counts since the start of the node.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Reading {
    pub committed: u64,
    pub aborted: u64,
    /// The times until a decision.
    pub decided: Buckets,
    /// The times of calls, by resource.
    pub calls: BTreeMap<String, Buckets>,
}

/// For each limit in microseconds, how many took at most that long.
#[derive(Clone, Default, Serialize, Deserialize)]
pub(super) struct Buckets(BTreeMap<u64, u64>);

impl Reading {
    pub fn of(text: &str) -> Self {
        let mut reading = Self::default();
        for line in text.lines() {
            reading.add(line);
        }
        reading
    }

    /// What was added after `before`.
    pub fn since(&self, before: &Self) -> Self {
        let none = Buckets::default();
        let calls = |(name, calls): (&String, &Buckets)| {
            (name.clone(), calls.since(before.calls.get(name).unwrap_or(&none)))
        };
        Self {
            committed: self.committed.saturating_sub(before.committed),
            aborted: self.aborted.saturating_sub(before.aborted),
            decided: self.decided.since(&before.decided),
            calls: self.calls.iter().map(calls).collect(),
        }
    }

    /// Adds the counts of another reading.
    pub fn join(&mut self, more: &Self) {
        self.committed += more.committed;
        self.aborted += more.aborted;
        self.decided.join(&more.decided);
        for (name, calls) in &more.calls {
            self.calls.entry(name.clone()).or_default().join(calls);
        }
    }

    fn add(&mut self, line: &str) -> Option<()> {
        let (name, rest) = line.split_once('{')?;
        let (labels, count) = rest.rsplit_once("} ")?;
        let label = |name: &str| {
            let value = labels.split(',').find_map(|label| label.strip_prefix(name))?;
            value.strip_prefix("=\"")?.strip_suffix('"')
        };
        let count: u64 = count.parse().ok()?;
        // Infinity becomes the largest number.
        let limit = (label("le")?.parse::<f64>().ok()? * 1e6).round() as u64;
        let buckets = match (name, label("until")) {
            ("handfast_call_seconds_bucket", _) => {
                self.calls.entry(label("resource")?.into()).or_default()
            }
            ("handfast_transaction_seconds_bucket", Some("decided")) => &mut self.decided,
            ("handfast_transaction_seconds_bucket", _) if limit == u64::MAX => {
                match label("outcome")? {
                    "committed" => self.committed = count,
                    _ => self.aborted = count,
                }
                return None;
            }
            _ => return None,
        };
        *buckets.0.entry(limit).or_default() += count;
        None
    }
}

impl Buckets {
    /// What was added after `before`.
    pub fn since(&self, before: &Self) -> Self {
        let added = |(limit, count): (&u64, &u64)| {
            (*limit, count.saturating_sub(before.0.get(limit).copied().unwrap_or(0)))
        };
        Self(self.0.iter().map(added).collect())
    }

    fn join(&mut self, more: &Self) {
        for (limit, count) in &more.0 {
            *self.0.entry(*limit).or_default() += count;
        }
    }

    pub fn count(&self) -> u64 {
        self.0.values().next_back().copied().unwrap_or(0)
    }

    pub fn latency(&self) -> Option<Latency> {
        Some(Latency { p50_ms: self.quantile_ms(0.5)?, p99_ms: self.quantile_ms(0.99)? })
    }

    /// Assumes that the times in a bucket are spread evenly, as Prometheus does.
    fn quantile_ms(&self, part: f64) -> Option<f64> {
        let rank = Some(self.count() as f64 * part).filter(|rank| *rank > 0.0)?;
        let (mut from, mut below) = (0.0, 0.0);
        for (limit, count) in self.0.iter().filter(|(limit, _)| **limit < u64::MAX) {
            let (limit, count) = (*limit as f64, *count as f64);
            if count >= rank {
                from += (limit - from) * (rank - below) / (count - below);
                break;
            }
            (from, below) = (limit, count);
        }
        Some((from / 10.0).round() / 100.0)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn calls(counts: [u64; 3]) -> Buckets {
        let line = |(limit, count)| {
            format!("handfast_call_seconds_bucket{{le=\"{limit}\",resource=\"a\"}} {count}\n")
        };
        let text: String = ["0.001", "0.002", "+Inf"].into_iter().zip(counts).map(line).collect();
        Reading::of(&text).calls.remove("a").unwrap()
    }

    #[test]
    fn only_what_was_added_counts() {
        let (before, now) = (calls([500, 500, 500]), calls([500, 600, 600]));
        assert_eq!(now.since(&before).count(), 100);
        assert_eq!(now.since(&before).latency(), Some(Latency { p50_ms: 1.5, p99_ms: 1.99 }));
        assert_eq!(now.since(&now).latency(), None);
        assert_eq!(calls([0, 0, 4]).latency(), Some(Latency { p50_ms: 2.0, p99_ms: 2.0 }));
    }
}
