//! Runs a transaction again after a conflict with other transactions.
//!
//! A deadlock, a lock timeout and a serialization failure say nothing about the transaction itself:
//! in another run it may commit. While nothing is recorded, and only branches that prepare were
//! called, nobody needs to learn of the failed run.
//!
//! * The failed run is rolled back ("taken back") at each branch that may be prepared. The next run
//!   begins when all branches have proved that. If a branch cannot prove it, the transaction is
//!   aborted.
//! * The next run has an id of its own, since no branch does its work twice under one name. A late
//!   message about a run that was rolled back gets the presumed answer: aborted.
//! * Its branches prepare one after the other, in the order of their resources' names. Transactions
//!   that do so do not wait for each other in a circle (Havender 1968). The runtime may order the
//!   first run in the same way, at resources with recent conflicts.
//! * Callers are answered once, when a run is decided. The time limit of the first run covers all
//!   runs.
//!
//! Some runs are never repeated: those with a plan, since steps may be done; those with a commit
//! protocol, since members may decide them; and those with a delegated decision. All of these are
//! recorded.

use alloc::{format, string::String, sync::Arc, vec, vec::Vec};

use crate::{
    id::RunId,
    protocol::Protocol,
    retry,
    transaction::{
        Activity, Begin, Decision, Effect, Index, Live, Progress, Reason, Voting,
        transition::Transition,
    },
    vote::Ack,
    work::Work,
};

/// The codes of refusals after which a transaction runs again.
const CONFLICT_CODES: [&str; 3] = ["deadlock", "lock_timeout", "serialization"];

/// The state that is needed to run a transaction again.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct ConflictRetry {
    /// The first run. The timer `Votes` refers to it.
    pub first: RunId,
    /// The work of each branch.
    works: Arc<Vec<Work>>,
    /// The time limit of all runs together, in ms.
    timeout_ms: u64,
    /// Whether its branches prepare one after the other.
    in_order: bool,
    /// The conflict for which the last run was rolled back.
    last_conflict: Option<Reason>,
    /// Whether the run is being taken back.
    is_taken_back: bool,
}

impl ConflictRetry {
    /// `None` if the transaction must not run again.
    pub(crate) fn new(begin: &Begin, protocol: Option<&Protocol>) -> Option<Self> {
        let works = begin.branches.iter().map(|branch| branch.planned.work.clone());
        (protocol.is_none() && begin.terms.is_none()).then(|| Self {
            first: begin.run,
            works: Arc::new(works.collect()),
            timeout_ms: begin.timeout_ms,
            in_order: begin.in_order,
            last_conflict: None,
            is_taken_back: false,
        })
    }

    pub(crate) fn into_works(self) -> Vec<Work> {
        Arc::unwrap_or_clone(self.works)
    }
}

impl Voting {
    /// The run that the timer `Votes` was armed for.
    pub fn first_run(&self) -> RunId {
        self.again.as_ref().map_or(self.run, |again| again.first)
    }

    /// The resource and the work of each branch; nothing if it has a commit protocol.
    pub fn works(&self) -> impl Iterator<Item = (&str, &Work)> + Clone {
        let planned = self.plan.iter().flat_map(|plan| &plan.branches).map(|entry| &entry.work);
        let plain = self.again.iter().flat_map(|again| again.works.iter());
        self.branches.iter().map(|voter| &*voter.resource).zip(planned.chain(plain))
    }

    /// Whether the run is being rolled back, to run again. Its votes no longer count.
    pub fn is_taken_back(&self) -> bool {
        self.again.as_ref().is_some_and(|again| again.is_taken_back)
    }

    /// Whether all branches were asked at once.
    pub fn is_at_once(&self) -> bool {
        self.plan.is_none() && self.again.as_ref().is_none_or(|again| !again.in_order)
    }

    /// The last conflict, if the next run has not begun to prepare. A timeout then reports that
    /// conflict.
    pub(crate) fn conflict_between_runs(&self, progress: &[Progress]) -> Option<&Reason> {
        let again = self.again.as_ref()?;
        let waits = progress.iter().any(|entry| entry.activity == Activity::Waiting);
        again.last_conflict.as_ref().filter(|_| again.is_taken_back || waits)
    }

    /// The part of a timeout's message about the earlier runs.
    pub(crate) fn describe_earlier_runs(&self) -> String {
        let refused = self.again.as_ref().and_then(|again| again.last_conflict.as_ref());
        refused.map_or_else(String::new, |reason| {
            let runs = self.run.number - self.first_run().number + 1;
            format!(" in {runs} runs, after `{}`", reason.refusal.code)
        })
    }

    /// The branches in the order of their resources' names, which is the same for all transactions.
    fn prepare_order(&self) -> Vec<Index> {
        let mut order: Vec<_> = (0..).take(self.branches.len()).collect();
        order.sort_by_key(|at| &self.branches[usize::from(*at)].resource);
        order
    }
}

impl Transition<'_> {
    /// Starts the first run of a transaction whose branches prepare one after the other.
    pub(crate) fn start_ordered_prepares(&mut self, voting: Voting) {
        self.live.progress = vec![Progress::default(); voting.branches.len()];
        self.live.voting = Some(voting);
        self.prepare_next_in_order();
    }

    /// Begins to roll the run back, if a conflict has refused it and it can run again. Returns
    /// whether it did.
    pub(crate) fn try_roll_back_for_retry(&mut self, reason: &Reason) -> bool {
        let Live { voting: Some(voting), progress, .. } = &mut *self.live else { return false };
        let run = voting.run;
        let is_conflict = CONFLICT_CODES.contains(&reason.refusal.code.as_str());
        let again = voting.again.as_mut().filter(|_| is_conflict && run.again().is_some());
        let Some(again) = again else { return false };
        again.last_conflict = Some(reason.clone());
        again.is_taken_back = true;
        let case = voting.case(progress);
        *progress = vec![Progress::default(); case.branches.len()];
        for (branch, recorded) in (0..).zip(case.branches) {
            if recorded.vote.is_in_doubt() {
                progress[usize::from(branch)].activity = Activity::Applying;
                let resource = recorded.resource;
                let proof = recorded.proof;
                self.out.effect(Effect::Abort { run, branch, resource, proof });
            }
        }
        self.start_next_run_if_rolled_back();
        true
    }

    /// Handles a branch's response to the rollback before a retry. Returns false if the run is not
    /// being rolled back, so that the response is to a decision.
    pub(crate) fn take_rollback_ack(&mut self, run: RunId, branch: Index, ack: &Ack) -> bool {
        let Live { voting, progress, .. } = &mut *self.live;
        let voting = voting.as_ref().filter(|voting| voting.run == run && voting.is_taken_back());
        let Some(again) = voting.and_then(|voting| voting.again.as_ref()) else { return false };
        let entry = progress.get_mut(usize::from(branch));
        let Some(entry) = entry.filter(|entry| entry.activity == Activity::Applying) else {
            return true;
        };
        let is_rolled_back = *ack == Ack::Finished;
        entry.activity = if is_rolled_back { Activity::Finished } else { Activity::Idle };
        match again.last_conflict.clone().filter(|_| !is_rolled_back) {
            Some(reason) => self.decide(Decision::Abort(reason)),
            None => self.start_next_run_if_rolled_back(),
        }
        true
    }

    /// Begins the next run when all branches of the last one are rolled back: the first time at
    /// once, then after growing waits.
    fn start_next_run_if_rolled_back(&mut self) {
        let Live { voting: Some(voting), progress, .. } = &mut *self.live else { return };
        if progress.iter().any(|entry| entry.activity.is_called()) {
            return;
        }
        let run = voting.run;
        let Some(next) = run.again() else { return };
        voting.run = next;
        voting.branches.iter_mut().for_each(|voter| voter.vote = None);
        progress.fill(Progress::default());
        let first = voting.prepare_order()[0];
        let Some(again) = &mut voting.again else { return };
        again.in_order = true;
        again.is_taken_back = false;
        let before = u32::try_from(run.number - again.first.number).unwrap_or(u32::MAX);
        self.out.effect(Effect::Again { run, next });
        match before {
            0 => self.prepare_next_in_order(),
            _ => self.schedule_retry(next, first, retry::backoff_ms(before)),
        }
    }

    /// Starts the next branch of a run whose branches prepare one after the other.
    pub(crate) fn prepare_next_in_order(&mut self) {
        let Live { voting: Some(voting), progress, .. } = &mut *self.live else { return };
        let Some(again) = &voting.again else { return };
        if voting.is_at_once() || again.is_taken_back {
            return;
        }
        let next = voting.prepare_order().into_iter().find(|at| voting.vote(*at).is_none());
        let Some(branch) = next else { return };
        let entry = &mut progress[usize::from(branch)];
        if entry.is_begun {
            return;
        }
        entry.is_begun = true;
        entry.may_be_done = true;
        entry.end_wait();
        self.out.effect(Effect::Prepare {
            run: voting.run,
            branch,
            resource: voting.branches[usize::from(branch)].resource.clone(),
            work: again.works[usize::from(branch)].clone(),
            one_phase: voting.one_phase,
            within_ms: again.timeout_ms,
            protocol: None,
            context: None,
        });
    }
}
