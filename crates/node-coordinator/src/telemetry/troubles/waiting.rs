//! Counts the runs that are queued, or only wait for a signal, a time or a reply, grouped by
//! their saga and waiting branches. Such runs leave memory, so metrics and the operators' views
//! could not count them otherwise. `troubles.rs` reports each change.
//!
//! Millions of runs may wait for a year. So each costs 16 bytes in a hash table, and all counts are
//! updated as runs come and go: no query walks over the runs.

use std::{collections::HashMap, sync::Arc};

use foldhash::fast::RandomState;
use handfast_core::{
    id::RunId,
    transaction::{Known, WaitsFor},
};
use parking_lot::Mutex;

/// Most gids that are kept as examples of a place.
const EXAMPLES: usize = 5;
/// What can be waited for, in the order of [`WaitingSagaBranches::kinds`].
const KINDS: [WaitsFor; 3] = [WaitsFor::Signal, WaitsFor::Time, WaitsFor::Reply];

/// Bounded by the number of open runs.
#[derive(Default)]
pub struct WaitCounts(Mutex<Table>);

#[derive(Default)]
struct Table {
    /// The number of each run's group.
    runs: HashMap<Key, u32, RandomState>,
    numbers: HashMap<WaitingSagaBranches, u32, RandomState>,
    groups: HashMap<u32, WaitingRuns, RandomState>,
    last_number: u32,
}

/// A run's id without padding.
type Key = [u32; 3];

/// The place at which runs wait: a saga, and its waiting branches.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct WaitingSagaBranches {
    /// The saga, with its version.
    pub saga: Option<String>,
    /// A bit for each branch that waits.
    pub branches: u64,
    kinds: [bool; 3],
}

/// The runs that wait at one place.
#[derive(Clone, Debug)]
pub struct WaitingRuns {
    /// The saga and the branches at which they wait.
    pub place: WaitingSagaBranches,
    /// How many runs wait there.
    pub count: u64,
    /// Some of the runs. One that leaves is replaced by the next that comes.
    pub gids: Vec<Arc<str>>,
}

impl WaitingSagaBranches {
    fn of(known: &Known) -> Self {
        let mut branches = 0;
        let mut kinds = [false; 3];
        for (at, wait) in known.waiting() {
            branches |= 1 << at;
            kinds = std::array::from_fn(|kind| kinds[kind] || KINDS[kind] == wait.what);
        }
        Self { saga: known.saga().map(String::from), branches, kinds }
    }
}

impl WaitCounts {
    /// Notes a run that may have changed. Returns whether it only waits.
    pub(super) fn note(&self, gid: &Arc<str>, known: &Known) -> bool {
        if !known.has_rules() && known.queue_terms().is_none() {
            return false;
        }
        let place = known.only_waits().then(|| WaitingSagaBranches::of(known));
        let waits = place.is_some();
        self.0.lock().set(gid, known.run, place);
        waits
    }

    pub(super) fn forget(&self, gid: &Arc<str>, run: RunId) {
        self.0.lock().set(gid, run, None);
    }

    pub(crate) fn count(&self) -> u64 {
        self.0.lock().runs.len() as u64
    }

    /// How many runs wait for each kind. One that waits for two kinds counts for both.
    pub(crate) fn by_kind(&self) -> [(&'static str, u64); 3] {
        let table = self.0.lock();
        std::array::from_fn(|kind| {
            let groups = table.groups.values().filter(|group| group.place.kinds[kind]);
            (KINDS[kind].name(), groups.map(|group| group.count).sum())
        })
    }

    pub fn groups(&self) -> Vec<WaitingRuns> {
        self.0.lock().groups.values().cloned().collect()
    }
}

impl Table {
    fn set(&mut self, gid: &Arc<str>, run: RunId, place: Option<WaitingSagaBranches>) {
        let key = [run.epoch, (run.number >> 32) as u32, run.number as u32];
        let before = match place {
            Some(place) => {
                let number = self.join(gid, place);
                self.runs.insert(key, number).map(|before| (before, before != number))
            }
            None => self.runs.remove(&key).map(|before| (before, true)),
        };
        if let Some((number, has_left)) = before {
            self.leave(number, has_left.then_some(&**gid));
        }
        if self.runs.capacity() > 8 * self.runs.len() + 1_024 {
            self.runs.shrink_to_fit();
        }
    }

    fn join(&mut self, gid: &Arc<str>, place: WaitingSagaBranches) -> u32 {
        let number = self.numbers.get(&place).copied().unwrap_or_else(|| {
            while self.groups.contains_key(&self.last_number) {
                self.last_number = self.last_number.wrapping_add(1);
            }
            self.numbers.insert(place.clone(), self.last_number);
            self.last_number
        });
        let group =
            self.groups.entry(number).or_insert(WaitingRuns { place, count: 0, gids: vec![] });
        group.count += 1;
        if group.gids.len() < EXAMPLES && !group.gids.contains(gid) {
            group.gids.push(Arc::clone(gid));
        }
        number
    }

    /// Takes a run off a group's count, and `gid` off its examples.
    fn leave(&mut self, number: u32, gid: Option<&str>) {
        let Some(group) = self.groups.get_mut(&number) else { return };
        group.count -= 1;
        group.gids.retain(|example| Some(&**example) != gid);
        if group.count == 0 {
            self.numbers.remove(&group.place);
            self.groups.remove(&number);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_counts_once_where_it_was_last_seen() {
        let waiting = WaitCounts::default();
        let set = |number: u64, kind: Option<usize>| {
            let kinds = std::array::from_fn(|one| Some(one) == kind);
            let place =
                kind.map(|kind| WaitingSagaBranches { saga: None, branches: 1 << kind, kinds });
            waiting.0.lock().set(&number.to_string().into(), RunId { epoch: 1, number }, place);
            waiting.by_kind().map(|(_, count)| count)
        };
        assert_eq!(set(1, Some(0)), [1, 0, 0]);
        assert_eq!(set(1, Some(0)), [1, 0, 0]);
        assert_eq!(waiting.groups()[0].gids, ["1".into()]);
        assert_eq!(set(1 + (1 << 32), Some(0)), [2, 0, 0]);
        assert_eq!(set(1, Some(2)), [1, 0, 1]);
        assert!(waiting.groups().iter().all(|group| group.gids.len() == 1));
        assert_eq!(set(7, None), [1, 0, 1]);
        assert_eq!(set(1, None), [1, 0, 0]);
        assert_eq!(set(1 + (1 << 32), None), [0, 0, 0]);
        assert_eq!((waiting.count(), waiting.0.lock().numbers.len()), (0, 0));
    }
}
