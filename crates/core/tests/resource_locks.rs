//! Locks on whole resources.

use std::{cell::Cell, cmp::Ordering, collections::BTreeSet};

use handfast_core::resource_locks::{
    Mode::{self, Exclusive, Shared},
    ResourceLocks, Woken,
};

type Locks = ResourceLocks<u32, char>;

fn granted(woken: Woken<u32>) -> Vec<u32> {
    assert!(woken.deadlocked.is_empty());
    woken.granted
}

#[test]
fn nobody_passes_an_older_waiter_with_which_it_conflicts() {
    let mut locks = Locks::default();
    assert_eq!(granted(locks.request(&1, [('a', Shared)])), [1]);
    assert_eq!(granted(locks.request(&2, [('a', Shared)])), [2]);
    assert!(granted(locks.request(&3, [('a', Exclusive), ('b', Shared)])).is_empty());
    assert!(granted(locks.request(&4, [('a', Shared)])).is_empty());
    assert_eq!(granted(locks.request(&5, [('b', Shared)])), [5]);
    assert!(granted(locks.request(&6, [('a', Shared)])).is_empty());
    assert_eq!(locks.holds(&3, &'b'), None);
    assert_eq!(locks.waits_for(&3).collect::<Vec<_>>(), [(&'a', &1)]);
    assert_eq!(locks.counts(&'a'), (2, 3));
    assert!(granted(locks.leave(&1)).is_empty());
    assert_eq!(granted(locks.leave(&2)), [3]);
    assert_eq!(granted(locks.release(&3, &'a')), [4, 6]);
}

#[test]
fn the_youngest_of_a_cycle_loses_its_request_and_keeps_its_locks() {
    let mut locks = Locks::default();
    assert_eq!(granted(locks.request(&1, [('a', Exclusive)])), [1]);
    assert!(granted(locks.request(&2, [('a', Exclusive), ('c', Exclusive)])).is_empty());
    assert_eq!(granted(locks.request(&3, [('b', Exclusive)])), [3]);
    assert!(granted(locks.request(&3, [('c', Exclusive)])).is_empty());
    let woken = locks.request(&1, [('b', Exclusive)]);
    assert_eq!(woken, Woken { granted: vec![], deadlocked: vec![3] });
    assert_eq!(granted(locks.leave(&3)), [1]);
    assert_eq!(granted(locks.leave(&1)), [2]);
}

#[test]
fn a_request_waits_for_all_restored_holders() {
    let mut locks = Locks::default();
    locks.restore(&1, 'a');
    locks.restore(&2, 'a');
    assert_eq!(granted(locks.request(&2, [('a', Exclusive)])), [2]);
    assert!(granted(locks.request(&3, [('a', Shared)])).is_empty());
    assert!(granted(locks.leave(&2)).is_empty());
    assert_eq!(granted(locks.leave(&1)), [3]);
}

/// No two holders conflict, nobody waits for nobody, and every wait ends when the others leave.
#[test]
fn random_requests_are_safe_and_all_end() {
    for seed in 1..=300_u64 {
        let mut state = seed.wrapping_mul(0x9e37_79b9_7f4a_7c15);
        let mut below = |count: u64| {
            state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
            (state >> 33) % count
        };
        let mut locks = Locks::default();
        for _ in 0..60 {
            let owner = u32::try_from(below(6)).unwrap();
            let wanted = ['a', 'b', 'c'].map(|at| (at, [Shared, Exclusive].get(below(4) as usize)));
            let wanted = wanted.into_iter().filter_map(|(at, mode)| Some((at, *mode?)));
            let woken = match below(6) {
                0 => locks.leave(&owner),
                1 => locks.withdraw(&owner),
                _ => locks.request(&owner, wanted),
            };
            assert!(woken.granted.iter().all(|one| !locks.is_waiting(one)), "seed {seed}");
            check(locks.clone(), seed);
        }
    }
}

fn check(mut locks: Locks, seed: u64) {
    for at in ['a', 'b', 'c'] {
        let held: Vec<Mode> = (0..6).filter_map(|owner| locks.holds(&owner, &at)).collect();
        assert!(held.len() < 2 || !held.contains(&Exclusive), "seed {seed}: {locks:?}");
    }
    for owner in 0..6 {
        let is_blocked = locks.waits_for(&owner).next().is_some();
        assert_eq!(locks.is_waiting(&owner), is_blocked, "seed {seed}: {locks:?}");
    }
    for owner in (0..6).cycle().take(36) {
        if !locks.is_waiting(&owner) {
            drop(locks.leave(&owner));
        }
    }
    assert_eq!(locks, Locks::default(), "seed {seed}");
}

thread_local!(static LOOKS: Cell<usize> = const { Cell::new(0) });

/// A resource that counts how often it is looked for.
#[derive(Clone, PartialEq, Eq)]
struct Counted(char);

impl Ord for Counted {
    fn cmp(&self, other: &Self) -> Ordering {
        LOOKS.set(LOOKS.get() + 1);
        self.0.cmp(&other.0)
    }
}

impl PartialOrd for Counted {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

#[test]
fn each_of_thousands_of_waiters_costs_the_same() {
    for exclusive_every in [1, 7, 4_000] {
        let mut locks = ResourceLocks::default();
        LOOKS.set(0);
        let mut ready = BTreeSet::<u32>::new();
        for owner in 0..4_000 {
            let mode = if owner % exclusive_every == 0 { Exclusive } else { Shared };
            let woken = locks.request(&owner, [(Counted('a'), Shared), (Counted('b'), mode)]);
            ready.extend(woken.granted);
        }
        while let Some(owner) = ready.pop_first() {
            ready.extend(locks.leave(&owner).granted);
        }
        assert!(locks.is_empty());
        assert!(LOOKS.get() < 4_000 * 100, "{}", LOOKS.get());
    }
}
