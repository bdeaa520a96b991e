//! Handles a finished branch whose participant's data contradict the recorded outcome.
//!
//! A database may lose a committed branch in a fail-over or a restore, and an operator's
//! declaration may turn out to be wrong. `Found` then opens the transaction again, as mixed. An
//! operator resolves the branch, or runs it once more with `Rerun`, from the statements in the log.
//! A SQL step or delivery, or the undo of a step, can be lost too, and is repaired by hand.

use alloc::{format, string::String, vec::Vec};

use crate::{
    id::{RequestId, RunId},
    plan::Kind,
    transaction::{
        Activity, Answer, Decision, Effect, Fate, Index, Known, Live, Progress, Record, Voted,
        finish, indices, transition::Transition, views::trace::outcome_name,
    },
    vote::Ack,
};

impl Known {
    /// Whether the work of a finished branch should be in its participant's data. `None` if the
    /// branch still needs the decision, or if it was found to contradict this and an operator has
    /// resolved that.
    pub fn ended(&self, live: &Live, branch: Index) -> Option<bool> {
        let decision = self.decision.as_ref().filter(|_| self.concerns(branch))?;
        let recorded = self.branches.get(usize::from(branch))?;
        let is_finished = self.finished || live.activity(branch) == Activity::Finished;
        match recorded.fate {
            Fate::Applied | Fate::Heuristic(_) => Some(*decision == Decision::Commit),
            Fate::Open if is_finished => Some(*decision == Decision::Commit),
            Fate::Resolved { committed, .. } if is_finished && !recorded.is_against => {
                Some(committed)
            }
            _ => None,
        }
    }

    /// Whether a branch is a step or delivery whose statements commit at once in a database.
    pub fn is_sql_call(&self, branch: Index) -> bool {
        self.calls(branch).is_some_and(|calls| calls.act.sql.is_some())
    }

    /// As [`Known::ended`], for a SQL step or delivery. `None` also while the run is undecided.
    pub fn sql_call_ended(&self, branch: Index) -> Option<bool> {
        let recorded = self.branches.get(usize::from(branch)).filter(|it| !it.is_against)?;
        let is_open = recorded.fate == Fate::Open;
        let is_applied = recorded.fate == Fate::Applied
            || (is_open && self.finished && self.is_affected(branch));
        match (self.kind(branch), self.decision.as_ref()?) {
            (Kind::Deliver, _) if is_applied => Some(true),
            (Kind::Step, Decision::Abort(_)) if is_applied => Some(false),
            (Kind::Step, Decision::Commit) if is_open && recorded.vote == Voted::Yes => Some(true),
            _ => None,
        }
    }
}

impl Transition<'_> {
    /// Records a finding that contradicts a finished branch's outcome. Other findings are ignored:
    /// a branch that still gets the decision will answer itself, and one that has ended against the
    /// decision is known.
    pub(crate) fn on_outcome_observed(
        &mut self,
        run: RunId,
        branch: Index,
        committed: bool,
        detail: String,
    ) {
        let Some(known) = self.known.filter(|known| known.run == run) else { return };
        let is_sql_call = known.is_sql_call(branch);
        let expected =
            if is_sql_call { known.sql_call_ended(branch) } else { known.ended(self.live, branch) };
        let is_new_finding = expected == Some(!committed);
        let recorded = known.branches.get(usize::from(branch)).filter(|_| is_new_finding);
        let Some(recorded) = recorded.filter(|recorded| !recorded.is_against) else { return };
        let detail = match recorded.fate {
            Fate::Resolved { committed, .. } => describe_contradiction(committed, &detail),
            _ if is_sql_call && committed => {
                format!("{detail}, but its undo is lost; undo it by hand, and resolve it")
            }
            _ if is_sql_call => format!("{detail}; run its statements by hand, and resolve it"),
            _ => detail,
        };
        self.out.effect(Effect::Alarm { run, branch, detail: detail.clone() });
        self.record_found(known, branch, committed, detail);
    }

    /// The operator's command that runs lost branches again: the one in `only`, or all.
    pub(crate) fn rerun_command(
        &mut self,
        request: RequestId,
        only: Option<Index>,
        reason: String,
    ) {
        let Some(known) = self.known else {
            return self.answer(request, Answer::NoSuchTransaction);
        };
        let is_lost = |branch: &Index| match known.branches[usize::from(*branch)].fate {
            Fate::Heuristic(_) => true,
            // A database may answer that it cannot tell how the branch ended. Other participants
            // lose nothing.
            Fate::Stuck(_) if known.is_session(*branch) => known.decision == Some(Decision::Commit),
            Fate::Stuck(_) => known.lost_work(*branch).is_some(),
            _ => false,
        };
        let is_meant = |branch: &Index| only.is_none_or(|only| only == *branch);
        let lost = indices(known).filter(is_meant).filter(is_lost);
        let (sql_calls, lost): (Vec<Index>, Vec<Index>) =
            lost.partition(|branch| known.is_sql_call(*branch));
        let refused = match &known.decision {
            _ if lost.is_empty() && !sql_calls.is_empty() => Some(
                "a SQL step or delivery cannot run again: run its statements by hand, and resolve \
                 it",
            ),
            _ if known.finished || lost.is_empty() => Some("no branch of it is lost"),
            Some(Decision::Commit) if lost.iter().any(|branch| known.is_session(*branch)) => Some(
                "a session branch cannot run again, since only its application knew its \
                 statements: do its work by hand, and resolve it",
            ),
            Some(Decision::Commit) => {
                let is_kept = lost.iter().all(|branch| known.lost_work(*branch).is_some());
                (!is_kept).then_some("the log does not hold what the branch did")
            }
            _ => Some("abort was decided: what is there all the same must be undone by hand"),
        };
        if let Some(why) = refused {
            return self.answer(request, Answer::WrongState(why));
        }
        let mut after = known.clone();
        for branch in lost {
            let record = Record::Rerun { branch, reason: reason.clone() };
            after.apply(&record);
            self.out.force(record);
            *self.progress_mut(known, branch) = Progress::default();
        }
        self.answer(request, Answer::Taken);
        self.carry_out_decision(&after);
    }

    /// Sends a lost branch's statements to its database again. `Rerun` must be recorded for it.
    pub(crate) fn send_rerun(&mut self, known: &Known, branch: Index, attempt: u32) {
        let Some(sql) = known.lost_work(branch) else { return };
        let recorded = &known.branches[usize::from(branch)];
        let run = known.run;
        let resource = recorded.resource.clone();
        let proof = recorded.proof.clone();
        let context =
            known.plan.as_ref().map(|plan| finish::call_context(known, plan, branch, attempt));
        self.out.effect(Effect::Rerun { run, branch, resource, proof, sql, context });
    }

    /// Handles the response of a branch that runs again, or that was ordered to end as an operator
    /// has declared. Returns the response unhandled if it means the same as for any other branch.
    pub(crate) fn take_ack_after_command(
        &mut self,
        known: &Known,
        branch: Index,
        ack: Ack,
    ) -> Option<Ack> {
        match (&known.branches[usize::from(branch)].fate, ack) {
            (Fate::Rerun(_), Ack::Heuristic(why) | Ack::Broken(why)) => {
                let detail = format!("it was run again, in vain: {why}");
                if !known.branches[usize::from(branch)].is_against {
                    return Some(Ack::Broken(detail));
                }
                self.record_found(known, branch, false, detail);
            }
            (Fate::Resolved { committed, .. }, Ack::Heuristic(why)) => {
                let run = known.run;
                let detail = describe_contradiction(*committed, &why);
                self.out.effect(Effect::Alarm { run, branch, detail: detail.clone() });
                self.record_found(known, branch, !committed, detail);
            }
            // It has ended as declared, or the participant cannot tell.
            (Fate::Resolved { .. }, Ack::Finished | Ack::Broken(_)) => {
                self.progress_mut(known, branch).activity = Activity::Finished;
                self.send_decision_to_all();
                self.finish_if_all_applied(known);
            }
            (_, ack) => return Some(ack),
        }
        None
    }

    /// Forces the record that makes the transaction mixed, and opens it again if it was finished.
    pub(crate) fn record_found(
        &mut self,
        known: &Known,
        branch: Index,
        committed: bool,
        detail: String,
    ) {
        *self.progress_mut(known, branch) = Progress::default();
        let record = Record::Found { branch, committed, detail };
        self.out.force(record.clone());
        self.carry_out_decision_after(known, &record);
    }
}

fn describe_contradiction(committed: bool, found: &str) -> String {
    format!("it was declared {}, but {found}", outcome_name(committed))
}
