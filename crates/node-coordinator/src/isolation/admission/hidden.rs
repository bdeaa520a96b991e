//! Learns hot rows that no statement names, such as those that a database function or a trigger
//! changes. The admission queue cannot predict these rows, so their users would fill the connection
//! pool while they wait in the database.
//!
//! If many branches wait for each other in a database, the *features* (hashes of statements and
//! values) that they have in common form a *pattern*, which stands for the row. `tickets.rs` then
//! admits new transactions that match the pattern a few at a time, so that they leave connections
//! for the others. It admits a few and not one, because the guess may be too wide.

use std::{
    collections::BTreeMap,
    time::{Duration, Instant},
};

use super::{line::TicketNumber, rows::Row};

/// How many transactions that match a pattern run at once.
const AT_ONCE: u64 = 4;
/// Fewer branches that wait for each other may have values in common by chance.
const GROUP_MIN: usize = 3;
/// Most patterns. Every transaction with an unknown row is compared with each.
const PATTERNS_MAX: usize = 32;
/// A pattern prevents the waits from which it was learnt, so it is dropped after this time, and
/// learnt again if it still holds.
const LASTS: Duration = Duration::from_secs(10);

/// The patterns: features that the users of one row have in common, and when that was seen.
#[derive(Default)]
pub(super) struct HiddenRows(Vec<(Vec<u64>, Instant)>);

impl HiddenRows {
    /// Learns from pairs of a branch that waits and the one that it waits for. Returns whether
    /// there is a new pattern.
    pub(super) fn learn<B: Copy + Ord>(
        &mut self,
        waits: &[(B, B)],
        features: impl Fn(B) -> Vec<u64>,
        now: Instant,
    ) -> bool {
        self.0.retain(|(_, since)| now < *since + LASTS);
        let before = self.0.len();
        for group in groups(waits) {
            // The holder may have come to the row in another way, or have ended by now.
            let waiters = group.iter().filter(|one| waits.iter().any(|wait| wait.0 == **one));
            let all = waiters.map(|one| features(*one)).filter(|features| !features.is_empty());
            let all: Vec<_> = all.collect();
            let Some(mut common) = all.first().cloned() else { continue };
            common.retain(|feature| all.iter().all(|features| features.contains(feature)));
            let is_known = self.0.iter().any(|(known, _)| is_part(known, &common));
            let has_room = self.0.len() < PATTERNS_MAX;
            if all.len() >= GROUP_MIN && !common.is_empty() && !is_known && has_room {
                self.0.push((common, now));
            }
        }
        self.0.len() > before
    }

    /// The row that stands for the first pattern which these features match.
    pub(super) fn row(&self, features: &[u64], number: TicketNumber, now: Instant) -> Option<Row> {
        let mut patterns = self.0.iter().filter(|(_, since)| now < *since + LASTS);
        let (pattern, _) = patterns.find(|(pattern, _)| is_part(pattern, features))?;
        let id = pattern.iter().fold(number % AT_ONCE, |id, feature| id.wrapping_add(*feature));
        Some(Row { id, is_shared: false })
    }
}

fn is_part(part: &[u64], all: &[u64]) -> bool {
    part.iter().all(|feature| all.contains(feature))
}

/// The branches that are connected by waits.
fn groups<B: Copy + Ord>(waits: &[(B, B)]) -> Vec<Vec<B>> {
    let mut parents: BTreeMap<B, B> = BTreeMap::new();
    let root = |parents: &BTreeMap<B, B>, mut branch: B| {
        while let Some(&parent) = parents.get(&branch).filter(|parent| **parent != branch) {
            branch = parent;
        }
        branch
    };
    for &(waiter, holder) in waits {
        let (waiter, holder) = (root(&parents, waiter), root(&parents, holder));
        parents.extend([(holder, holder), (waiter, holder)]);
    }
    let mut groups: BTreeMap<B, Vec<B>> = BTreeMap::new();
    for &branch in parents.keys() {
        groups.entry(root(&parents, branch)).or_default().push(branch);
    }
    groups.into_values().collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_waiting_branches_have_in_common_stands_for_their_row() {
        // The features of a branch: its statement, its row, and an amount of its own.
        let features = |branch: u64| vec![1, 100 + branch / 10, 1_000 + branch];
        let waits = [(11, 10), (12, 11), (13, 11), (21, 20), (22, 20)];
        let mut hidden = HiddenRows::default();
        let now = Instant::now();
        assert!(hidden.learn(&waits, features, now));
        assert!(!hidden.learn(&waits, features, now));
        let row = |branch, number, now| hidden.row(&features(branch), number, now);
        assert!(row(19, 0, now).is_some() && row(19, 0, now) == row(18, AT_ONCE, now));
        assert_ne!(row(19, 0, now), row(19, 1, now));
        assert_eq!([row(29, 0, now), row(39, 0, now), row(19, 0, now + LASTS)], [None; 3]);
    }
}
