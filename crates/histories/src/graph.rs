//! The dependencies between transactions, and their cycles.

use std::collections::{BTreeMap, VecDeque};

use crate::{Anomaly, Found, Key};

/// Why one transaction comes before another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub enum Dependency {
    /// The other wrote over its write.
    Write,
    /// The other read its write.
    Read,
    /// It read an item without the other's write.
    MissedItem,
    /// It read by a predicate, without the other's write.
    MissedMatch,
}

/// Each kind of cycle: a dependency that it has, and the last kind that its others may be.
const CYCLES: [(Anomaly, Dependency, Dependency); 6] = [
    (Anomaly::G0, Dependency::Write, Dependency::Write),
    (Anomaly::G1c, Dependency::Read, Dependency::Read),
    (Anomaly::GSingle, Dependency::MissedItem, Dependency::Read),
    (Anomaly::GSingle, Dependency::MissedMatch, Dependency::Read),
    (Anomaly::G2Item, Dependency::MissedItem, Dependency::MissedItem),
    (Anomaly::G2, Dependency::MissedMatch, Dependency::MissedMatch),
];

/// For each transaction: those that come after it, why, and at which key.
pub struct Graph(Vec<BTreeMap<(usize, Dependency), Key>>);

impl Graph {
    pub fn new(transactions: usize) -> Self {
        Self(vec![BTreeMap::new(); transactions])
    }

    pub fn add(&mut self, from: usize, to: usize, why: Dependency, key: Key) {
        self.0[from].insert((to, why), key);
    }

    /// One cycle of each kind that it has.
    pub fn cycles<'a>(mut self, name: impl Fn(usize) -> &'a str) -> Found {
        self.trim();
        let mut found = Found::new();
        for (anomaly, has, up_to) in CYCLES {
            let Some(cycle) = (0..self.0.len()).find_map(|start| self.cycle(start, has, up_to))
            else {
                continue;
            };
            let steps = cycle.iter().map(|&(from, to, why)| {
                let letters = ["ww", "wr", "rw", "rw"][why as usize];
                format!("{} {letters} {} at {:?}", name(from), name(to), self.0[from][&(to, why)])
            });
            found.insert(anomaly, steps.collect::<Vec<_>>().join("; "));
        }
        found
    }

    /// Takes out the transactions that no cycle leads to: all, if the history is serializable.
    fn trim(&mut self) {
        let mut before = vec![0_usize; self.0.len()];
        self.0.iter().flat_map(BTreeMap::keys).for_each(|(to, _)| before[*to] += 1);
        let mut free: Vec<_> = (0..before.len()).filter(|index| before[*index] == 0).collect();
        while let Some(index) = free.pop() {
            for (to, _) in std::mem::take(&mut self.0[index]).into_keys() {
                before[to] -= 1;
                free.extend((before[to] == 0).then_some(to));
            }
        }
    }

    /// The shortest cycle that returns to `start` by `has`.
    fn cycle(
        &self,
        start: usize,
        has: Dependency,
        up_to: Dependency,
    ) -> Option<Vec<(usize, usize, Dependency)>> {
        let mut reached = vec![None; self.0.len()];
        let mut queue = VecDeque::from([start]);
        while let Some(mut at) = queue.pop_front() {
            if self.0[at].contains_key(&(start, has)) {
                let mut cycle = vec![(at, start, has)];
                while let Some((from, why)) = reached[at] {
                    cycle.insert(0, (from, at, why));
                    at = from;
                }
                return Some(cycle);
            }
            for &(to, why) in self.0[at].keys() {
                if why <= up_to && to != start && reached[to].is_none() {
                    reached[to] = Some((at, why));
                    queue.push_back(to);
                }
            }
        }
        None
    }
}
