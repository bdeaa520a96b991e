//! BHG, chapter 2: there is a serial order of the committed transactions in which each reads at the
//! shards what it has read. Only values are compared, so this assumes nothing about locks.
//!
//! All writes are additions. So the values after a set of transactions do not depend on their
//! order, and the search for an order visits each set once.

use handfast_core::id::RunId;

use crate::{
    sorted::SortedSet,
    world::{Place, State, World},
};

type Key<'a> = (Place, &'a str);

/// A committed transaction.
struct Committed<'a> {
    transaction: usize,
    /// What the transactions before it must have added to a key, by what it has read.
    needs: Vec<(Key<'a>, i64)>,
    adds: Vec<(Key<'a>, i64)>,
}

pub fn check(world: &World) -> Result<(), String> {
    if world.facts.iter().all(|facts| facts.reads.is_empty()) {
        return Ok(());
    }
    let all: Vec<_> = (0..world.facts.len()).filter_map(|at| committed(world, at)).collect();
    if can_go_on(&all, 0, &mut SortedSet::new()) {
        return Ok(());
    }
    let names: Vec<_> = all.iter().map(|one| format!("t{}", one.transaction)).collect();
    Err(format!("no order of {} explains what they have read", names.join(", ")))
}

/// The run with a durable commit, or with a branch that has committed without its coordinator.
fn committed_run(world: &World, transaction: usize) -> Option<RunId> {
    let facts = &world.facts[transaction];
    let is_committed = |run: &RunId| {
        facts.decided == Some((*run, true))
            || world.states_of(*run).iter().any(|(_, state)| *state == State::Committed)
    };
    facts.runs.iter().copied().find(is_committed)
}

fn committed(world: &World, transaction: usize) -> Option<Committed<'_>> {
    let run = committed_run(world, transaction)?;
    let mut adds = Vec::new();
    for spec in &world.setup.spec(run).branches {
        adds.extend(spec.adds.iter().map(|(key, by)| ((spec.at, key.as_str()), *by)));
    }
    let mut needs = Vec::new();
    let reads = world.facts[transaction].reads.iter().filter(|(branch, _)| branch.run == run);
    for (branch, values) in reads {
        let spec = world.setup.branch(*branch);
        let gets = spec.adds.iter().enumerate().filter(|(_, (_, by))| *by == 0);
        for ((at, (key, _)), value) in gets.zip(values) {
            // A `get` sees the operations before it in its own branch.
            let own = spec.adds[..at].iter().filter(|(other, _)| other == key);
            let own: i64 = own.map(|(_, by)| by).sum();
            needs.push(((spec.at, key.as_str()), value - own - world.setup.loaded));
        }
    }
    Some(Committed { transaction, needs, adds })
}

/// Whether all others can follow the transactions in `done`, which has a bit for each.
fn can_go_on(all: &[Committed<'_>], done: u32, visited: &mut SortedSet<u32>) -> bool {
    let is_done = |at: usize| done >> at & 1 == 1;
    let added = |key: Key<'_>| {
        let adds = (0..all.len()).filter(|at| is_done(*at)).flat_map(|at| &all[at].adds);
        adds.filter(|(other, _)| *other == key).map(|(_, by)| by).sum::<i64>()
    };
    let fits = |at: &usize| all[*at].needs.iter().all(|(key, sum)| added(*key) == *sum);
    let mut next = (0..all.len()).filter(|at| !is_done(*at)).filter(fits).map(|at| done | 1 << at);
    (0..all.len()).all(is_done)
        || next.any(|done| visited.insert(done) && can_go_on(all, done, visited))
}
