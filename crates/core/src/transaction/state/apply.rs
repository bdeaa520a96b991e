//! Applies records to the saved state.
//!
//! The same code runs right after a step and at replay, so recovery cannot reach another state than
//! the one that was lost. It reads nothing but the state and the record, and requests no effect.

use alloc::{sync::Arc, vec::Vec};

use crate::{
    plan::Plan,
    protocol::paxos::Change,
    rules::Rules,
    transaction::{
        Branch, Case, Decision, Fate, Index, Known, KnownBranch, PauseChange, Record, Saved, Voted,
        indices,
    },
    vote::Proof,
    work::Work,
};

impl Saved {
    /// See [`crate::machine::Machine::apply`]. The record must have passed
    /// [`crate::machine::Machine::check`].
    pub fn apply(&mut self, record: &Record) {
        match (&mut self.known, record) {
            (known @ None, Record::Delegated(case)) => *known = Some(Known::new(case, None)),
            (known @ None, Record::Decided { decision, case: Some(case) }) => {
                *known = Some(Known::new(case, Some(decision.clone())));
            }
            (known @ None, Record::Begun { case, protocol, plan }) => {
                *known = Some(Known::begun(case, protocol.as_ref(), plan.as_ref()));
            }
            (known @ None, Record::PreCommitted { case, protocol }) => {
                *known = Some(Known::begun(case, Some(protocol), None));
            }
            (known @ None, Record::Erased { left, .. }) => *known = Some(left.known()),
            (Some(known), record) => known.apply(record),
            (None, _) => {}
        }
    }
}

impl Known {
    /// A copy of the state with these records applied.
    pub(crate) fn after_records(&self, records: &[Record]) -> Self {
        let mut after = self.clone();
        records.iter().for_each(|record| after.apply(record));
        after
    }

    /// Applies a record to the waits, items and pauses that it affects, and then to the run.
    pub(crate) fn apply(&mut self, record: &Record) {
        if self.has_rules() {
            self.end_wait_periods(record);
            self.apply_to_items(record);
        }
        if self.plan.is_some() {
            self.apply_to_pauses(record);
        }
        self.apply_to_run(record);
    }

    fn apply_to_run(&mut self, record: &Record) {
        match record {
            Record::Decided { decision, case } if self.accepts_decision(decision) => {
                self.apply_decision(decision, case.as_ref());
            }
            Record::Added(branch) => self.apply_added(branch, None),
            Record::AddedWith { branch, rules } => self.apply_added(branch, Some(rules)),
            Record::Sealed => self.sealed = true,
            Record::Done { branch, output, .. } => {
                if let Some(recorded) = self.branches.get_mut(usize::from(*branch)) {
                    recorded.vote = Voted::Yes;
                    recorded.proof = output.clone();
                    recorded.fate = Fate::Open;
                }
            }
            Record::AskStuck { detail } => self.ask_stuck = Some(detail.clone()),
            Record::Applied { branch, .. } => self.set_outcome(*branch, Fate::Applied, false),
            Record::Edited { branch, work, uses, .. } => {
                self.apply_edit(*branch, work, uses.as_ref())
            }
            Record::Heuristic { branch, detail } => {
                self.set_outcome(*branch, Fate::Heuristic(detail.clone()), true);
            }
            Record::Found { branch, detail, .. } => {
                self.reopen();
                self.set_outcome(*branch, Fate::Heuristic(detail.clone()), true);
            }
            Record::Rerun { branch, reason } => {
                self.set_fate(*branch, Fate::Rerun(reason.clone()));
            }
            Record::Stuck { branch, detail, pause: None | Some(PauseChange::Begins(_)) } => {
                self.set_fate(*branch, Fate::Stuck(detail.clone()));
                self.leave_order_when_stuck(*branch);
            }
            Record::Resolved { branch, committed, open, reason } => {
                let committed = *committed;
                let open = *open;
                let reason = reason.clone();
                self.set_fate(*branch, Fate::Resolved { committed, open, reason });
            }
            Record::LateResult { branch, attempt } => self.apply_late_result(*branch, attempt),
            Record::Failed { failure } => self.apply_failure(failure),
            Record::Restarted { next, .. } => {
                self.failures_and_restart_mut().next_try = Some((**next).clone())
            }
            Record::Cancelled { .. } => self.failures_and_restart_mut().is_cancelled = true,
            Record::Erased { left, .. } => *self = left.known(),
            Record::Extended { by_ms, .. } => self.apply_extension(*by_ms),
            Record::LeftQueue { at_ms } => self.apply_left_queue(*at_ms),
            Record::Finished => self.finished = true,
            Record::Claimed { ballot } => self.claimed = self.claimed.max(*ballot),
            Record::Promised { ballot } => self.acceptor.apply(Change::Promised(*ballot)),
            Record::Accepted { proposal } => self.acceptor.apply(Change::Accepted(*proposal)),
            Record::Reached { .. }
            | Record::Skipped { .. }
            | Record::Waiting { .. }
            | Record::TimedOut { .. }
            | Record::Signalled { .. }
            | Record::Replied { .. }
            | Record::Returned { .. }
            | Record::Refused { .. }
            | Record::Rescheduled { .. }
            | Record::Responded { .. } => self.apply_to_history(record),
            Record::Begun { .. }
            | Record::PreCommitted { .. }
            | Record::Decided { .. }
            | Record::Listed { .. }
            | Record::ItemEnded { .. }
            | Record::Paused { .. }
            | Record::Resumed { .. }
            | Record::Stuck { pause: Some(PauseChange::Ends), .. }
            | Record::AskedBack
            | Record::Queued
            | Record::Delegated(_) => {}
        }
    }

    fn apply_decision(&mut self, decision: &Decision, case: Option<&Case>) {
        self.decision = Some(decision.clone());
        self.forget_refused_job(decision);
        // The records before the decision do not contain the votes.
        if let Some(case) = case.filter(|case| case.run == self.run) {
            self.apply_votes(case);
        }
    }

    /// Copies the votes from the decision. A step keeps its output, which only its record `Done`
    /// holds.
    fn apply_votes(&mut self, case: &Case) {
        if self.plan.is_none() {
            self.branches = case.branches.iter().map(KnownBranch::from).collect();
            return;
        }
        for (recorded, voted) in self.branches.iter_mut().zip(&case.branches) {
            recorded.vote = voted.vote;
            recorded.is_tried = voted.tried.is_some();
            recorded.fate = Fate::Open;
            if !voted.proof.0.is_empty() {
                recorded.proof = voted.proof.clone();
            }
        }
    }

    fn apply_added(&mut self, branch: &Branch, rules: Option<&Rules>) {
        let Some(plan) = &mut self.plan else { return };
        let Branch { name, resource, planned } = branch.clone();
        let plan = Arc::make_mut(plan);
        let at = Index::try_from(plan.branches.len()).ok();
        plan.terms.rules.extend(at.zip(rules.cloned()));
        plan.branches.push(planned);
        self.branches.push(KnownBranch::new(name, resource, Voted::Unknown, Proof::default()));
    }

    /// Replaces the calls of a branch, and its rules if the edit carries any. A new key ends the
    /// polling of the old job.
    fn apply_edit(&mut self, branch: Index, work: &Work, uses: Option<&Vec<Index>>) {
        let key = self.calls(branch).map(|calls| calls.act.key);
        if matches!(work, Work::Calls(calls) if Some(calls.act.key) != key) {
            self.stop_polling(branch);
        }
        let Some(plan) = &mut self.plan else { return };
        let Plan { branches, terms, .. } = Arc::make_mut(plan);
        if let Some(planned) = branches.get_mut(usize::from(branch)) {
            planned.work = work.clone();
            if let Work::Calls(calls) = &mut planned.work
                && let Some((_, rules)) = terms.rules.iter_mut().find(|(at, _)| *at == branch)
                && let Some(repaired) = calls.take_rules(rules)
            {
                *rules = repaired;
            }
            if let Some(uses) = uses {
                planned.uses = uses.clone();
            }
            self.set_fate(branch, Fate::Open);
        }
    }

    /// Opens a finished transaction again. `Finished` was recorded for all branches at once, so
    /// each branch gets its own outcome here.
    fn reopen(&mut self) {
        if !core::mem::take(&mut self.finished) {
            return;
        }
        for branch in indices(self) {
            let needed_decision = self.concerns(branch);
            match &mut self.branches[usize::from(branch)].fate {
                fate @ Fate::Open if needed_decision => *fate = Fate::Applied,
                Fate::Resolved { open, .. } => *open = false,
                _ => {}
            }
        }
    }

    fn set_outcome(&mut self, branch: Index, fate: Fate, is_against: bool) {
        if let Some(recorded) = self.branches.get_mut(usize::from(branch)) {
            recorded.fate = fate;
            recorded.is_against = is_against;
        }
    }

    fn set_fate(&mut self, branch: Index, fate: Fate) {
        if let Some(branch) = self.branches.get_mut(usize::from(branch)) {
            branch.fate = fate;
        }
    }
}
