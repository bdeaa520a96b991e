//! Invariants of a transaction, wherever it is.

use handfast_core::{
    plan::Kind,
    protocol::paxos::Value,
    transaction::{Decision, Known, Voted},
};

use super::Seen;
use crate::world::{Branch, Place, Searches, State, World, commits};

/// BHG: AC2. A branch that was held open may have died since: then its commit must fail, see
/// [`finished_is_proved`]. Of a shard's branch that is aborted it is not known whether it was
/// prepared; [`agreement`] checks it.
pub fn unanimity(seen: &Seen) -> Result<(), String> {
    let Some(known) = seen.to_commit() else { return Ok(()) };
    for (branch, state) in seen.world.states_of(known.run) {
        let is_at_shard = matches!(seen.world.setup.branch(*branch).at, Place::Shard(_));
        let has_not_voted_yes = match state {
            State::Fresh => true,
            State::Aborted => !is_at_shard,
            _ => false,
        };
        let is_later = known.kind(branch.index) == Kind::Deliver;
        if has_not_voted_yes && !is_later && !has_dropped_out(seen.world, *branch) {
            return Err(format!("commit is decided, and {branch} is {state:?}"));
        }
    }
    Ok(())
}

/// GL: TCConsistent; BHG: AC1, for the branches and their coordinator. What is done by hand does
/// not count: it makes a transaction mixed, and [`finished_is_proved`] checks that it is found.
pub fn agreement(seen: &Seen) -> Result<(), String> {
    let is_aborted = |(branch, state): &&(Branch, State)| {
        state.is_aborted() && !has_dropped_out(seen.world, *branch)
    };
    if let Some(known) = seen.to_commit() {
        // A delivery comes after the decision. An aborted run of the same gid may have fenced it.
        let before = seen.world.states_of(known.run).iter();
        let mut before = before.filter(|(of, _)| known.kind(of.index) != Kind::Deliver);
        if let Some((branch, _)) = before.find(is_aborted) {
            return Err(format!("{branch} is aborted, and its coordinator commits"));
        }
    }
    for run in &seen.committed {
        if let Some((branch, _)) = seen.world.states_of(*run).iter().find(is_aborted) {
            return Err(format!("{branch} is aborted, another is {:?}", State::Committed));
        }
    }
    Ok(())
}

/// Whether a shard's branch voted read-only, and its coordinator knows. The shard forgets it, and
/// may refuse a doubled prepare that comes later, which is no part of the transaction any more.
fn has_dropped_out(world: &World, branch: Branch) -> bool {
    let known = world.known_run(branch.run);
    let known = known.and_then(|known| known.branches.get(usize::from(branch.index)));
    known.is_some_and(|known| known.vote == Voted::ReadOnly)
        && matches!(world.setup.branch(branch).at, Place::Shard(_))
}

/// Birrell and Nelson 1984, "Implementing remote procedure calls": at most once. A repeated request
/// never does its work twice.
pub fn one_run_commits(seen: &Seen) -> Result<(), String> {
    match seen.committed.len() {
        0 | 1 => Ok(()),
        count => Err(format!("{count} runs of t{} committed", seen.transaction)),
    }
}

/// BHG: AC4. What was durable once is found by every later look at the log.
pub fn decision_is_final(seen: &Seen) -> Result<(), String> {
    let Some((run, commit)) = seen.facts.decided else { return Ok(()) };
    let decided = seen.known.and_then(|known| Some((known.run, commits(known)?)));
    if decided != Some((run, commit)) {
        let transaction = seen.transaction;
        return Err(format!("t{transaction} was decided {run} {commit}, now {decided:?}"));
    }
    Ok(())
}

/// Presumed abort (R*): a participant whose inquiry was answered "abort" may act on it, also if the
/// coordinator was still waiting for votes.
pub fn inquiry_is_kept(seen: &Seen) -> Result<(), String> {
    let to_commit = seen.to_commit().map(|known| known.run);
    let is_broken = |run: &&_| to_commit == Some(**run) || seen.committed.contains(run);
    match seen.facts.abort_answered.iter().find(is_broken) {
        Some(run) => Err(format!("about {run} an inquiry was answered abort, and it commits")),
        None => Ok(()),
    }
}

/// R*, section 2: a coordinator forgets only when every branch has acknowledged. A branch that
/// ended against the decision must have been found.
pub fn finished_is_proved(seen: &Seen) -> Result<(), String> {
    let Some(known) = seen.known.filter(|known| known.finished) else { return Ok(()) };
    for (branch, recorded) in seen.world.branches_of(known.run).zip(&known.branches) {
        let state = seen.world.state(branch);
        let is_proved = match known.kind(branch.index) {
            Kind::Prepare => !recorded.vote.is_in_doubt() || is_proved(seen.world, known, state),
            Kind::Step | Kind::Deliver => is_as_decided(seen.world, known, state),
        };
        if !is_proved {
            return Err(format!("{branch} is {state:?} and its transaction finished"));
        }
    }
    Ok(())
}

/// Steps and deliveries are done if and only if it is committed, unless an operator says otherwise.
fn is_as_decided(world: &World, known: &Known, state: State) -> bool {
    let committed = known.decision == Some(Decision::Commit);
    let may_return = !world.setup.fences;
    match state {
        State::Done => committed || known.is_mixed() || may_return,
        _ => !committed || known.is_mixed(),
    }
}

fn is_proved(world: &World, known: &Known, state: State) -> bool {
    let committed = known.decision == Some(Decision::Commit);
    match state.outcome() {
        Some(outcome) => outcome == committed || known.is_mixed(),
        None if state == State::ReadOnly || state == State::Done => true,
        // It was rolled back, and a crash or a late prepare has brought it back. The search ends
        // it, or its database, which notices that the other side is gone.
        None => {
            let may_return = world.setup.budget.revivals > 0 || !world.setup.fences;
            !committed && may_return && world.setup.searches != Searches::Never
        }
    }
}

/// What callers are told is durable, never changes, and is true at the participants. With Paxos
/// commit, a majority of acceptors makes it durable; the coordinator's own record may be lost.
pub fn told_is_so(seen: &Seen) -> Result<(), String> {
    let (facts, told, known) = (seen.facts, seen.facts.told, seen.durable);
    if told == Default::default() {
        return Ok(());
    }
    let decision = known.and_then(commits);
    let is_paxos = seen.spec.has_acceptors();
    let is_chosen = facts.chosen.iter().any(|(_, chosen)| *chosen == Value::Prepared);
    let wrong = if told.committed && told.aborted {
        "told both"
    } else if told.committed && decision != Some(true) && !is_chosen {
        "told committed, and no such decision is durable"
    } else if told.aborted && is_chosen {
        "told aborted, and commit was chosen"
    } else if told.aborted && !is_paxos && decision != Some(false) {
        "told aborted, and no such decision is durable"
    } else if told.mixed && !known.is_some_and(Known::is_mixed) {
        "told mixed, and nothing durable says so"
    } else if told.aborted && !seen.committed.is_empty() {
        "told aborted, and a branch is committed"
    } else if told.applied && !known.is_some_and(|known| is_applied(seen.world, known)) {
        "told applied, and a branch is not committed"
    } else {
        return Ok(());
    };
    Err(format!("t{}: {wrong}", seen.transaction))
}

fn is_applied(world: &World, known: &Known) -> bool {
    world.branches_of(known.run).zip(&known.branches).all(|(branch, recorded)| {
        match known.kind(branch.index) {
            Kind::Prepare => {
                !recorded.vote.is_in_doubt() || world.state(branch).outcome() == Some(true)
            }
            Kind::Step | Kind::Deliver => world.state(branch) == State::Done,
        }
    })
}

/// GL, section 4: one value is chosen for each instance, and at most one is proposed in each ballot
/// (Phase2a of the module PaxosCommit). Commits, and what callers are told, rest on the choice.
pub fn one_value(seen: &Seen) -> Result<(), String> {
    let facts = seen.facts;
    if !seen.spec.has_acceptors() {
        return Ok(());
    }
    // Both sets are ordered by run and ballot, so contradictions are neighbours.
    for ((run, one), (other_run, other)) in facts.proposed.iter().zip(facts.proposed.iter().skip(1))
    {
        if run == other_run && one.ballot == other.ballot {
            return Err(format!("{run}: proposed {one} and {other}"));
        }
    }
    for ((run, _), (other, _)) in facts.chosen.iter().zip(facts.chosen.iter().skip(1)) {
        if run == other {
            return Err(format!("{run}: both values were chosen"));
        }
    }
    for run in &seen.committed {
        if !facts.chosen.contains(&(*run, Value::Prepared)) {
            return Err(format!("a branch of {run} committed, and that was not chosen"));
        }
    }
    Ok(())
}

/// X/Open 1991 (XA, section 2): the application decides when to commit, and nobody else.
pub fn held_waits(seen: &Seen) -> Result<(), String> {
    match seen.to_commit().filter(|_| seen.spec.hold) {
        Some(known) if !seen.facts.asked.contains(&known.run) => {
            Err(format!("t{} was committed and nobody asked for it", seen.transaction))
        }
        _ => Ok(()),
    }
}

/// The rules of driving: every run that was begun, or read back by this start of the node, is
/// closed once, when no more effects come of it. Otherwise a driver that relies on it would leak,
/// or let go of a run that is alive.
pub fn closed_once(seen: &Seen) -> Result<(), String> {
    let coordinator = seen.world.coordinator(seen.spec.coordinator);
    if !coordinator.is_up() {
        return Ok(());
    }
    let open = seen.known.filter(|known| !known.finished).map(|known| known.run);
    let voting = seen.live.and_then(|live| live.voting.as_ref()).map(|voting| voting.run);
    for run in &seen.facts.runs {
        let is_alive = open == Some(*run) || voting == Some(*run);
        if coordinator.active.contains(run) != is_alive {
            let what = if is_alive { "alive and closed" } else { "over and not closed" };
            return Err(format!("{run} is {what}"));
        }
    }
    Ok(())
}

/// A two-phase message, after the transactional messages of RocketMQ (half message and check back)
/// and DTM.
pub fn message_follows(seen: &Seen) -> Result<(), String> {
    let transaction = seen.transaction;
    let known = seen.durable.filter(|_| seen.spec.asks && seen.spec.aborts == 0);
    match (known.and_then(commits), seen.facts.local == Some(true)) {
        (Some(true), false) => {
            Err(format!("t{transaction} is committed here, and not at its caller's"))
        }
        (Some(false), true) => {
            Err(format!("t{transaction} is aborted here, and not at its caller's"))
        }
        _ => Ok(()),
    }
}

/// Garcia-Molina and Salem 1987, section 2: compensations run in the reverse order of the steps. A
/// service that does not refuse a late do may break this, so it is checked only with fences.
pub fn undone_in_order(seen: &Seen) -> Result<(), String> {
    let specs = &seen.spec.branches;
    let runs = seen.facts.runs.iter().filter(|_| seen.world.setup.fences);
    for states in runs.map(|run| seen.world.states_of(*run)) {
        let is_undone =
            |at: &u8| specs[usize::from(*at)].kind == Kind::Step && is_rolled_back(states, *at);
        for ((branch, state), later) in states.iter().zip(specs) {
            let is_step_done = *state == State::Done && later.kind == Kind::Step;
            if is_step_done && later.after.iter().any(is_undone) {
                return Err(format!("{branch} is done, and one before it is undone"));
            }
        }
    }
    Ok(())
}

fn is_rolled_back(states: &[(Branch, State)], at: u8) -> bool {
    states[usize::from(at)].1 == State::RolledBack
}
