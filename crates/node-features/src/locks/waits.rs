//! Detects deadlocks among locks, with a wait-for graph. The state machine of a lock sees only that
//! lock, so `service.rs` reports every wait here, and refuses the request that is chosen as the
//! victim.
//!
//! An owner is assumed to do one thing at a time, so owners are in a deadlock if each waits for a
//! lock that the next one holds. An owner that waits for itself is no deadlock, because several
//! tasks may share its name.

use std::{
    collections::{BTreeSet, HashSet},
    ops::Bound,
    sync::Arc,
};

use handfast_core::lock::{Lease, Mode, Wanted};

/// An owner: its name, and whether it is a transaction.
type Owner = (Box<str>, bool);

/// A request that waits: owner, lock, and name of the request.
type Entry = (Owner, Arc<str>, Box<str>);

/// All requests that wait.
#[derive(Default)]
pub(super) struct Waits(BTreeSet<Entry>);

/// A deadlock, and the request that must give way.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Cycle {
    pub(super) lock: Arc<str>,
    pub(super) waiter: Box<str>,
    /// A description of the cycle, for the log and the error.
    pub(super) text: String,
}

/// One step of the search: this owner waits for this lock.
struct Step {
    owner: Owner,
    lock: Arc<str>,
    request: Box<str>,
    /// The token under which it holds the lock that the step before waits for.
    token: u64,
    before: Option<usize>,
}

impl Waits {
    /// Adds a request that waits. Returns the deadlocks that it closes. In each, the owner that got
    /// its lock last gives way.
    pub(super) fn add<'a>(
        &mut self,
        lock: &Arc<str>,
        wanted: &Wanted,
        leases: impl Fn(&str) -> Option<&'a Vec<Lease>>,
    ) -> Vec<Cycle> {
        let entry = (owner(wanted), Arc::clone(lock), wanted.request.clone());
        self.0.insert(entry.clone());
        let mut cycles = Vec::new();
        while self.0.contains(&entry)
            && let Some((victim, text)) = self.cycle(&entry, &leases)
        {
            self.0.remove(&victim);
            let (_, lock, waiter) = victim;
            cycles.push(Cycle { lock, waiter, text });
        }
        cycles
    }

    /// Removes a request that no longer waits.
    pub(super) fn remove(&mut self, lock: &Arc<str>, wanted: &Wanted) {
        self.0.remove(&(owner(wanted), Arc::clone(lock), wanted.request.clone()));
    }

    /// The locks that somebody waits for.
    pub(super) fn locks(&self) -> BTreeSet<Arc<str>> {
        self.0.iter().map(|(_, lock, _)| Arc::clone(lock)).collect()
    }

    fn cycle<'a>(
        &self,
        (first, lock, request): &Entry,
        leases: impl Fn(&str) -> Option<&'a Vec<Lease>>,
    ) -> Option<(Entry, String)> {
        let owner = first.clone();
        let lock = Arc::clone(lock);
        let request = request.clone();
        let mut steps = vec![Step { owner, lock, request, token: 0, before: None }];
        let mut seen = HashSet::new();
        let mut at = 0;
        while let Some(step) = steps.get(at) {
            let mut next = Vec::new();
            let leases = leases(&step.lock).into_iter().flatten();
            for lease in leases.filter(|lease| blocks(lease)) {
                let holder = self::owner(&lease.wanted);
                if holder == step.owner {
                    continue;
                }
                if holder == *first {
                    steps[0].token = lease.token;
                    return Some(victim(&steps, at));
                }
                if seen.insert(holder.clone()) {
                    next.extend(self.of(&holder).map(|(owner, lock, request)| Step {
                        owner: owner.clone(),
                        lock: Arc::clone(lock),
                        request: request.clone(),
                        token: lease.token,
                        before: Some(at),
                    }));
                }
            }
            steps.extend(next);
            at += 1;
        }
        None
    }

    fn of(&self, owner: &Owner) -> impl Iterator<Item = &Entry> {
        let from = (owner.clone(), "".into(), "".into());
        let all = self.0.range((Bound::Included(from), Bound::Unbounded));
        all.take_while(move |(other, ..)| other == owner)
    }
}

/// Whether all who wait for the lock wait for this lease. One that was lost ends by itself, and
/// with permits another holder may be the first to give some back.
fn blocks(lease: &Lease) -> bool {
    !lease.lost && !matches!(lease.wanted.mode, Mode::Permits { .. })
}

/// The request that gives way, and a text about the cycle that ends with step `last`.
fn victim(steps: &[Step], last: usize) -> (Entry, String) {
    let mut cycle = vec![&steps[last]];
    while let Some(before) = cycle[cycle.len() - 1].before {
        cycle.push(&steps[before]);
    }
    cycle.reverse();
    let each = cycle.iter().map(|Step { owner: (name, is_transaction), lock, .. }| {
        let kind = if *is_transaction { "transaction " } else { "" };
        format!("{kind}{name} waits for {lock}")
    });
    let text = each.collect::<Vec<_>>().join(", which the next one holds; ");
    let text = format!("{text}, which the first one holds");
    let youngest = cycle.into_iter().max_by_key(|step| step.token);
    let Step { owner, lock, request, .. } = youngest.unwrap_or(&steps[last]);
    ((owner.clone(), Arc::clone(lock), request.clone()), text)
}

fn owner(wanted: &Wanted) -> Owner {
    (wanted.owner.clone(), wanted.ttl_ms.is_none())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn wanted(owner: &str) -> Wanted {
        let (owner, request) = (owner.into(), format!("{owner}'s").into());
        Wanted { request, owner, mode: Mode::Exclusive, ttl_ms: Some(1_000), delay_ms: 0 }
    }

    fn held(by: &[(&str, u64)]) -> Vec<Lease> {
        let lease = |(owner, token): &(&str, u64)| Lease {
            token: *token,
            wanted: wanted(owner),
            lost: false,
        };
        by.iter().map(lease).collect()
    }

    #[test]
    fn the_youngest_of_a_cycle_gives_way() {
        let locks = [("a", held(&[("x", 1)])), ("b", held(&[("y", 3)])), ("c", held(&[("z", 2)]))];
        let leases = |lock: &str| locks.iter().find(|(name, _)| *name == lock).map(|(_, l)| l);
        let mut waits = Waits::default();
        assert_eq!(waits.add(&"b".into(), &wanted("x"), leases), []);
        assert_eq!(waits.add(&"c".into(), &wanted("y"), leases), []);
        let cycles = waits.add(&"a".into(), &wanted("z"), leases);
        let [cycle] = &cycles[..] else { panic!("{cycles:?}") };
        assert_eq!((&*cycle.lock, &*cycle.waiter), ("c", "y's"));
        assert!(cycle.text.starts_with("z waits for a, which the next one holds; x waits for b"));
        assert_eq!(waits.locks().len(), 2, "the others still wait");
    }

    #[test]
    fn who_waits_for_itself_or_for_one_that_works_is_in_no_cycle() {
        let locks = [("a", held(&[("x", 1)])), ("b", held(&[("y", 2)]))];
        let leases = |lock: &str| locks.iter().find(|(name, _)| *name == lock).map(|(_, l)| l);
        let mut waits = Waits::default();
        assert_eq!(waits.add(&"a".into(), &wanted("x"), leases), []);
        assert_eq!(waits.add(&"a".into(), &wanted("y"), leases), []);
        waits.remove(&"a".into(), &wanted("y"));
        assert_eq!(waits.add(&"b".into(), &wanted("x"), leases), [], "y does not wait any more");
    }

    #[test]
    fn every_cycle_that_one_wait_closes_is_broken() {
        let locks = [("a", held(&[("x", 1)])), ("b", held(&[("y", 2), ("z", 3)]))];
        let leases = |lock: &str| locks.iter().find(|(name, _)| *name == lock).map(|(_, l)| l);
        let mut waits = Waits::default();
        assert_eq!(waits.add(&"a".into(), &wanted("y"), leases), []);
        assert_eq!(waits.add(&"a".into(), &wanted("z"), leases), []);
        let cycles = waits.add(&"b".into(), &wanted("x"), leases);
        assert_eq!(cycles.len(), 2, "{cycles:?}");
    }
}
