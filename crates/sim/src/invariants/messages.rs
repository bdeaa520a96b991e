//! Invariants of messages: what a message rests on is durable before it leaves.

use handfast_core::{
    id::RunId,
    plan::Kind,
    protocol::{self, Algorithm, Content, Protocol},
    shard::End,
    transaction::{Fate, Voted},
    vote::Vote,
};

use super::Seen;
use crate::world::{Call, Message, Place, SHARD, State, World, commits};

/// R*, section 2: the commit record is forced before anyone is told. So a commit is under way, or
/// done, only if a crash would leave its record.
///
/// Three-phase commit (BHG, section 7.5; Skeen 1981): the same holds for the round before it. The
/// coordinator's `PreCommitted` is durable before it tells the members, a member's is durable
/// before it answers, and a decision to commit is durable before its leader tells it.
///
/// Paxos commit keeps its decision elsewhere, see `one_value`.
pub const WRITE_AHEAD: &str = "a commit leaves only after its record is durable";

/// [`WRITE_AHEAD`], for the branches.
pub fn committed_after_its_record(seen: &Seen) -> Result<(), String> {
    for run in seen.committed.iter().filter(|run| !may_commit(seen.world, **run)) {
        let mut states = seen.world.states_of(*run).iter();
        if let Some((branch, _)) = states.find(|(_, state)| *state == State::Committed) {
            return Err(format!("{branch} is committed, and no record of it is durable"));
        }
    }
    Ok(())
}

/// [`WRITE_AHEAD`], for a message.
pub fn sent_after_its_record(world: &World, message: &Message) -> Result<(), String> {
    let is_recorded = match message {
        // A commit in one phase decides. If it comes late, it was decided already.
        Message::Call(branch, Call::Commit { one_phase: true }) => {
            world.durable_run(branch.run).is_some()
        }
        Message::Call(branch, Call::Commit { .. } | Call::Orphan { committed: true }) => {
            may_commit(world, branch.run)
        }
        Message::Peer(from, _, message) if message.protocol.algorithm == Algorithm::ThreePhase => {
            may_send(world, *from, message)
        }
        _ => true,
    };
    match is_recorded {
        true => Ok(()),
        false => Err(format!("{message} is under way, and no record of it is durable")),
    }
}

/// Whether a decision to commit is durable, or that others decide. With three-phase commit the
/// latter is recorded when all have voted yes.
fn may_commit(world: &World, run: RunId) -> bool {
    world.setup.spec(run).decide == Some(Algorithm::Paxos)
        || world.durable_run(run).is_some_and(|known| commits(known) != Some(false))
}

/// Three-phase commit. An order to precommit may come late, when the members have aborted without
/// their coordinator.
fn may_send(
    world: &World,
    from: Place,
    protocol::Message { protocol, content }: &protocol::Message,
) -> bool {
    match content {
        Content::PreCommit { .. } => world.durable_run(protocol.run).is_some(),
        Content::PreCommitted { .. } => is_committable(world, from, protocol),
        Content::Decided { commit: true, .. } => has_committed(world, from, protocol),
        _ => true,
    }
}

/// Whether a crash would leave a member precommitted, or ended.
fn is_committable(world: &World, at: Place, protocol: &Protocol) -> bool {
    let Place::Shard(number) = at else { return false };
    let Some(saved) = world.shard(number).durable(SHARD) else { return false };
    protocol.indices().map(|index| protocol.branch(index)).any(|branch| {
        let prepared = saved.prepared.get(&branch);
        prepared.is_some_and(|of| of.precommitted) || saved.finished.end(&branch).is_some()
    })
}

fn has_committed(world: &World, at: Place, protocol: &Protocol) -> bool {
    let Place::Shard(number) = at else {
        return world.durable_run(protocol.run).and_then(commits) == Some(true);
    };
    let Some(saved) = world.shard(number).durable(SHARD) else { return false };
    let mut branches = protocol.indices().map(|index| protocol.branch(index));
    branches.any(|branch| saved.finished.end(&branch) == Some(End::Committed))
}

/// Garcia-Molina and Salem 1987, and the write-ahead rule (GR, chapter 9). A plan is durable before
/// the first call leaves, and the result of a step before the call of any step after it.
pub fn results_are_kept(world: &World, message: &Message) -> Result<(), String> {
    let Message::Call(branch, Call::Do | Call::Undo | Call::Take) = message else { return Ok(()) };
    let Some(known) = world.durable_run(branch.run) else {
        return Err(format!("{message} is under way, and no plan of it is durable"));
    };
    // Votes are not recorded: a branch that prepared is aborted after a crash.
    let is_done = |before: &u8| {
        let recorded = &known.branches[usize::from(*before)];
        recorded.vote == Voted::Yes || known.kind(*before) == Kind::Prepare
    };
    let mut before = world.setup.branch(*branch).after.iter();
    if matches!(message, Message::Call(_, Call::Do))
        && known.decision.is_none()
        && !before.all(is_done)
    {
        return Err(format!("{message} is under way, and it is not durable that those before are"));
    }
    Ok(())
}

/// Richardson 2018, section 3.3.7: an outbox is read only after its commit, so the receiver of a
/// message finds the work. An operator answers for a branch that was not ended by its coordinator.
pub fn delivered_after_commits(world: &World, message: &Message) -> Result<(), String> {
    let Message::Call(delivery, Call::Take) = message else { return Ok(()) };
    let Some(known) = world.durable_run(delivery.run) else { return Ok(()) };
    for (branch, recorded) in world.branches_of(known.run).zip(&known.branches) {
        let has_written = known.kind(branch.index) == Kind::Prepare && recorded.vote == Voted::Yes;
        let is_left_to_operator =
            matches!(recorded.fate, Fate::Resolved { .. } | Fate::Heuristic(_));
        let state = world.state(branch);
        if has_written && !is_left_to_operator && state.outcome() != Some(true) {
            return Err(format!("{message} is under way, and {branch} is {state:?}"));
        }
    }
    Ok(())
}

/// After Citus' transaction recovery: a search ends only branches of runs that nobody votes on, and
/// as the log says.
pub fn orphans_are_dead(world: &World, message: &Message) -> Result<(), String> {
    let Message::Call(branch, Call::Orphan { committed }) = *message else { return Ok(()) };
    let is_to_commit = world.known_run(branch.run).and_then(commits) == Some(true);
    if world.is_voting(branch.run) {
        return Err(format!("{message}, and it is voted on"));
    }
    if is_to_commit != committed {
        return Err(format!("{message}, and it was decided otherwise"));
    }
    Ok(())
}

/// R*, section 2: prepared is forced before the vote leaves. So while a yes is under way, a crash
/// of the shard would leave the branch prepared, or ended.
pub fn vote_is_kept(world: &World, message: &Message) -> Result<(), String> {
    let Message::Vote(branch, Vote::Yes(_)) = *message else { return Ok(()) };
    let Place::Shard(number) = world.setup.branch(branch).at else { return Ok(()) };
    let id = world.setup.id(branch);
    let is_kept = world
        .shard(number)
        .durable(SHARD)
        .is_some_and(|saved| saved.prepared.contains_key(&id) || saved.finished.end(&id).is_some());
    match is_kept {
        true => Ok(()),
        false => Err(format!("{message} is under way, and a crash would forget it")),
    }
}
