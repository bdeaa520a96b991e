//! Marker tables: what those of all databases have in common.
//!
//! A branch inserts a row, its **mark**, in its own local transaction. So the mark is there exactly
//! if all that the branch did is there, on whatever server answers. That a mark is missing proves a
//! rollback only where the data cannot be older than the branch. For that, a proof may name a
//! **witness**: a mark that was committed shortly before the branch began. A server that was
//! restored from a backup has lost the witness too.
//!
//! Nor does a missing mark prove anything if it may be in another table: after a change of the
//! table's name an empty one is made, and the old one may be used again later. So a proof names the
//! table, and each cluster inserts a **birth** row at its first use of a table. That row stays for
//! good: of branches that began before it, a missing mark tells nothing.
//!
//! One more row tells which **start** of the node has worked here last. A node whose log is lost,
//! or is an old copy, finds a start there that its log does not know: its cluster has decided more
//! than it can tell.

use std::{
    fmt,
    sync::atomic::{AtomicU32, Ordering::Relaxed},
    time::{Duration, Instant},
};

use handfast_core::id::Cluster;
use parking_lot::Mutex;

use crate::Epoch;

/// How long a mark is kept, in hours.
pub(crate) const KEPT_HOURS: i64 = 24;
/// How long after a branch began its missing mark can prove anything, in hours. Less than marks are
/// kept, by more than a change between summer and winter time.
pub(crate) const PROVES_HOURS: i64 = 22;
const _: () = assert!(PROVES_HOURS + 1 < KEPT_HOURS);

/// How old the witness of a held branch may be. After a crash during its commit nothing but the
/// mark tells how it ended, so no backup must have been taken between the witness and the branch.
pub(crate) const WITNESS_LASTS: Duration = Duration::from_secs(10);

/// Most time that one removal of old marks goes on.
pub(crate) const PRUNE_TIMEOUT: Duration = Duration::from_secs(1);

/// Whether a text can be the name of a marker table without being quoted with care.
pub(crate) fn is_table_name(name: &str, length_max: usize) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '_' || c == '$';
    (1..=length_max).contains(&name.len()) && name.chars().all(plain)
}

/// The name of a cluster's birth row. It does not begin as marks do, so it is never removed as one.
pub(crate) fn birth(cluster: &Cluster) -> String {
    format!("born_{cluster}")
}

/// Says when old marks are to be removed: each time that the server has answered for a while, and
/// so not soon after it was away. A caller who waits to hear that a branch is committed must have
/// asked before its mark goes; calls that wait for their turn come every few seconds.
pub(crate) struct Pruning {
    every: Duration,
    /// Since when the server answers, or since the last removal.
    since: Mutex<Option<Instant>>,
}

impl Pruning {
    /// `call_timeout`: most time of one call of the second phase.
    pub(crate) fn new(call_timeout: Duration) -> Self {
        Self { every: 3 * call_timeout, since: Mutex::default() }
    }

    /// Notes whether the server answered. Answers whether old marks are to be removed now.
    pub(crate) fn is_due(&self, answered: bool) -> bool {
        let mut since = self.since.lock();
        if !answered {
            *since = None;
            return false;
        }
        let is_due = since.get_or_insert_with(Instant::now).elapsed() >= self.every;
        if is_due {
            *since = Some(Instant::now());
        }
        is_due
    }
}

/// One start of the node, and what its log knows of others.
#[derive(Clone, Copy, Debug, Default)]
pub struct Start {
    /// Each start has a higher number than those before it in the same log.
    pub number: u32,
    /// Which log: a new one counts from 1 again.
    pub log: u64,
    /// Starts of lost logs have lower numbers than this, if an operator has accepted the loss.
    pub after_loss: u32,
}

impl Start {
    /// The number of the newest of these epochs, if it is later than this start. An old owner's
    /// late write can lower the row of the start, but never that of the epoch.
    pub(crate) fn before(&self, epochs: &[Epoch]) -> Option<u32> {
        epochs.iter().map(|epoch| epoch.number).max().filter(|newest| *newest > self.number)
    }

    /// Reads what another start has written to the table: its number, unless our log knows it.
    pub(crate) fn unknown(&self, text: &str) -> Option<u32> {
        let (number, log) = text.split_once('_')?;
        let (number, log) = (number.parse().ok()?, u64::from_str_radix(log, 16).ok()?);
        let is_known = match log == self.log {
            true => number <= self.number,
            false => number < self.after_loss,
        };
        (!is_known).then_some(number)
    }
}

/// As it stands in the marker table: at most 27 letters, digits and `_`.
impl fmt::Display for Start {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}_{:016x}", self.number, self.log)
    }
}

/// This start, and the later ones that its log knows because they work beside it.
pub(crate) struct Starts {
    pub(crate) own: Start,
    /// 0 while this node works alone.
    last: AtomicU32,
}

impl Starts {
    pub(crate) fn new(own: Start) -> Self {
        Self { own, last: AtomicU32::new(0) }
    }

    /// See [`crate::Sharing::know_epochs`].
    pub(crate) fn know(&self, last: u32) {
        self.last.fetch_max(last.max(1), Relaxed);
    }

    pub(crate) fn is_alone(&self) -> bool {
        self.last.load(Relaxed) == 0
    }

    /// The newest start that is known.
    pub(crate) fn last(&self) -> Start {
        Start { number: self.own.number.max(self.last.load(Relaxed)), ..self.own }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_starts_of_lost_logs_are_unknown() {
        let start = |number, log, after_loss| Start { number, log, after_loss };
        let seen = start(5, 7, 0).to_string();
        for (start, unknown) in [
            (start(5, 7, 0), None),
            (start(9, 7, 0), None),
            (start(4, 7, 0), Some(5)),
            // Another log, however often it was started.
            (start(1, 8, 0), Some(5)),
            (start(9, 8, 0), Some(5)),
            (start(9, 8, 5), Some(5)),
            (start(9, 8, 6), None),
        ] {
            assert_eq!(start.unknown(&seen), unknown, "{start:?}");
        }
        assert_eq!(start(1, 8, 0).unknown("something else"), None);
    }
}
