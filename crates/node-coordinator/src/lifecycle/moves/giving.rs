//! Gives up blocks (hash slots) of a spread cluster, each as soon as its transactions allow it. The
//! next holder restarts them from the log, which would abort or forget a transaction that is still
//! collecting votes. So a block waits for such transactions and for its running calls, and a
//! transaction that takes too long is aborted. `Coordinator::drain` is called repeatedly until all
//! blocks have left.

use std::{
    collections::HashMap,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_core::{
    machine::{Machine as _, Output},
    plan::Kind,
    share::{Blocks, block},
    transaction::{
        Activity, Decision, Index, Input, Live, Record, Saved, Timer, Transaction, Voting,
    },
    vote::Vote,
};
use handfast_log::LogError;
use handfast_node_base::{
    platform::{
        cluster::{
            held_blocks::{HeldBlocks, Phase},
            node_calls::Members,
        },
        partition_host::Partition,
    },
    problem::codes,
};
use handfast_runtime::{NotTaken, Staged};

use super::tables;
use crate::{lifecycle::Lifecycle, model::refusal};

/// How long a recorded run may take to abort. After that, its next holder aborts it.
const ABORTS_WITHIN: Duration = Duration::from_secs(1);
/// How long a block waits for sagas that go from step to step. Its new requests wait meanwhile.
const STEPS_WITHIN: Duration = Duration::from_secs(2);

impl Lifecycle {
    /// Checks the draining blocks once, and drops the idle ones. Returns the dropped blocks: their
    /// records are written, and nothing is left in memory. A run that a move would abort may take
    /// `grace` to finish.
    pub(crate) async fn drain(
        self: &Arc<Self>,
        members: &Members,
        blocks: Blocks,
        grace: Duration,
    ) -> Result<Blocks, NotTaken> {
        let lifecycle = Arc::clone(self);
        let holding = Arc::clone(&members.holding);
        let look = move |partition: &mut _| {
            let seen_before: Blocks =
                lifecycle.moves.lock().draining_since.keys().copied().collect();
            // These inputs keep their blocks here until the next look.
            lifecycle.runs.save_failures(blocks.without(seen_before));
            let needed = lifecycle.needed_blocks(partition, blocks, grace);
            // In this order: a call sends its answer before it is over.
            let idle = lifecycle.execution.make_quiet(blocks.without(needed));
            let idle = idle.without(lifecycle.runs.driver().blocks_with_inputs());
            if !idle.is_empty() {
                lifecycle.drop_blocks(partition, idle, &holding)?;
            }
            Ok((idle, Staged::default()))
        };
        self.runs.driver().change(look).await
    }

    /// The blocks with a transaction that only this node can finish. Aborts the transactions that
    /// take too long.
    fn needed_blocks(
        &self,
        partition: &Partition<Transaction>,
        among: Blocks,
        grace: Duration,
    ) -> Blocks {
        let before = std::mem::take(&mut self.moves.lock().needed_since);
        let patient = self.draining_for_less_than(among, STEPS_WITHIN.min(grace));
        let mut since = HashMap::new();
        let mut needed = Vec::new();
        for (gid, saved, live) in partition.machines().filter(|(gid, ..)| among.holds(gid)) {
            if !ends_with_move(saved, live) {
                needed.extend((patient.holds(gid) && is_at_first_try(live)).then(|| block(gid)));
                continue;
            }
            let first_seen = before.get(gid).copied().unwrap_or_else(Instant::now);
            since.insert(Arc::clone(gid), first_seen);
            let waited = first_seen.elapsed();
            if let Some(voting) = live.voting.as_ref().filter(|_| waited >= grace) {
                self.runs.send(gid, abort(voting, live));
            }
            if saved.known.is_none() || waited < grace + ABORTS_WITHIN {
                needed.push(block(gid));
            }
        }
        self.moves.lock().needed_since = since;
        needed.into_iter().collect()
    }

    /// Notes which blocks are draining, and returns those that began less than `time` ago.
    fn draining_for_less_than(&self, draining: Blocks, time: Duration) -> Blocks {
        let since = &mut self.moves.lock().draining_since;
        since.retain(|block, _| draining.contains(*block));
        let is_recent = |it: &u8| since.entry(*it).or_insert_with(Instant::now).elapsed() < time;
        draining.iter().filter(is_recent).collect()
    }

    fn drop_blocks(
        &self,
        partition: &mut Partition<Transaction>,
        blocks: Blocks,
        holding: &HeldBlocks,
    ) -> Result<(), LogError> {
        let given_up = partition.give_up(blocks, self.runs.now_ms())?;
        // Before a caller wakes, so that it can tell why its wait has ended.
        holding.set(blocks, Phase::Away);
        self.execution.drop_calls(blocks);
        self.moves.lock().draining_since.retain(|block, _| !blocks.contains(*block));
        self.runs.driver().disarm_blocks(blocks);
        let runs = self.runs.table().remove_blocks(blocks);
        tables::dropped(self, blocks, &runs);
        // The callers are all that is wanted of an evicted machine, and they need no records.
        let restore = |evicted| Transaction::restore(&Saved::default(), evicted);
        for live in given_up.live.into_iter().chain(given_up.evicted.into_iter().map(restore)) {
            let adders = live.adders.iter().map(|(request, _)| *request);
            for request in live.waiters.iter().map(|(request, _)| *request).chain(adders) {
                self.runs.callers().leave(request);
            }
        }
        Ok(())
    }
}

/// Whether the next holder would not know of this run, abort it, or have to ask others about it.
fn ends_with_move(saved: &Saved, live: &Live) -> bool {
    let Some(known) = &saved.known else { return live.voting.is_some() };
    let prepares = || (0..).take(known.branches.len()).any(|at| known.kind(at) == Kind::Prepare);
    let is_aborted = || {
        let mut out = Output::new();
        Transaction::restart(saved, &mut Live::default(), &mut out);
        let aborts =
            |it: &Record| matches!(it, Record::Decided { decision: Decision::Abort(_), .. });
        out.into_parts().0.iter().any(aborts)
    };
    known.is_left_to_protocol() || live.voting.is_some() && prepares() && is_aborted()
}

/// Whether a step is called for the first time. The next holder could not tell whether that call
/// has left, and so would take a plain 409 for "in progress" instead of a refusal.
fn is_at_first_try(live: &Live) -> bool {
    let mut calling = live.progress.iter().filter(|it| it.activity == Activity::Doing);
    live.voting.is_some() && calling.any(|it| it.tries + it.unsent == 0 && !it.is_worked_on)
}

/// The input that aborts a run whose grace time is over.
fn abort(voting: &Voting, live: &Live) -> Input {
    let is_asked = |at: &Index| {
        let is_begun = live.progress.get(usize::from(*at)).is_some_and(|one| one.is_begun);
        let is_awaited = voting.kind(*at) == Kind::Prepare && voting.vote(*at).is_none();
        is_awaited && (is_begun || voting.is_at_once())
    };
    let Some(branch) = (0..).take(voting.branches.len()).find(is_asked) else {
        return Input::Fired(Timer::Votes(voting.first_run()));
    };
    let why = "it had not voted when its transaction had to move to another node";
    let vote = Vote::Lost(refusal(codes::NODE_RESTARTED.name, why));
    Input::Voted { run: voting.run, branch, vote, tried: None }
}
