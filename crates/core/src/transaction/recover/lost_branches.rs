//! Branches that turn out to have ended otherwise after they were finished or declared finished.
//! Lost branches can run again.

use alloc::{format, string::String, vec::Vec};

use crate::{
    id::{RequestId, RunId},
    transaction::{
        Activity, Answer, Decision, Effect, Fate, Index, Known, Live, Progress, Record, finish,
        indices, transition::Step, views::trace::end,
    },
    vote::Ack,
};

impl Known {
    /// Whether the work of a finished branch should be in its participant's data. `None` if the
    /// branch still needs the decision, or if it was found to contradict this and an operator has
    /// resolved that.
    pub fn ended(&self, live: &Live, branch: Index) -> Option<bool> {
        let decision = self.decision.as_ref().filter(|_| self.concerns(branch))?;
        let told = self.branches.get(usize::from(branch))?;
        let is_finished = self.finished || live.activity(branch) == Activity::Finished;
        match told.fate {
            Fate::Applied | Fate::Heuristic(_) => Some(*decision == Decision::Commit),
            Fate::Open if is_finished => Some(*decision == Decision::Commit),
            Fate::Resolved { committed, .. } if is_finished && !told.is_against => Some(committed),
            _ => None,
        }
    }
}

impl Step<'_> {
    /// Handles what the participant's data show. This is news only for a finished branch: one that
    /// still gets the decision will answer itself, and one that is proved to be against the
    /// decision is known.
    pub(crate) fn seen(&mut self, run: RunId, branch: Index, committed: bool, detail: String) {
        let Some(known) = self.known.filter(|known| known.run == run) else { return };
        let is_news = known.ended(self.live, branch) == Some(!committed);
        let told = known.branches.get(usize::from(branch)).filter(|_| is_news);
        let Some(told) = told.filter(|told| !told.is_against) else { return };
        let detail = match told.fate {
            Fate::Resolved { committed, .. } => declared(committed, &detail),
            _ => detail,
        };
        self.out.effect(Effect::Alarm { run, branch, detail: detail.clone() });
        self.found(known, branch, committed, detail);
    }

    /// Runs lost branches again: the named one, or all.
    pub(crate) fn rerun(&mut self, request: RequestId, only: Option<Index>, reason: String) {
        let Some(known) = self.known else {
            return self.reply(request, Answer::NoSuchTransaction);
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
        let lost: Vec<_> = indices(known).filter(is_meant).filter(is_lost).collect();
        let refused = match &known.decision {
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
            return self.reply(request, Answer::WrongState(why));
        }
        let mut after = known.clone();
        for branch in lost {
            let record = Record::Rerun { branch, reason: reason.clone() };
            after.apply(&record);
            self.out.force(record);
            *self.progress(known, branch) = Progress::default();
        }
        self.reply(request, Answer::Taken);
        self.announce(&after);
    }

    /// `branch` must be one that is to run again.
    pub(crate) fn run_again(&mut self, known: &Known, branch: Index, attempt: u32) {
        let Some(sql) = known.lost_work(branch) else { return };
        let told = &known.branches[usize::from(branch)];
        let (run, resource, proof) = (known.run, told.resource.clone(), told.proof.clone());
        let context = known.plan.as_ref().map(|plan| finish::context(known, plan, branch, attempt));
        self.out.effect(Effect::Rerun { run, branch, resource, proof, sql, context });
    }

    /// Handles the answer of a branch that runs again, or that was ordered to end as an operator
    /// has declared. Returns the answer if it means the same as for any other branch.
    pub(crate) fn acked_later(&mut self, known: &Known, branch: Index, ack: Ack) -> Option<Ack> {
        match (&known.branches[usize::from(branch)].fate, ack) {
            (Fate::Rerun(_), Ack::Heuristic(why) | Ack::Broken(why)) => {
                let detail = format!("it was run again, in vain: {why}");
                if !known.branches[usize::from(branch)].is_against {
                    return Some(Ack::Broken(detail));
                }
                self.found(known, branch, false, detail);
            }
            (Fate::Resolved { committed, .. }, Ack::Heuristic(why)) => {
                let (run, detail) = (known.run, declared(*committed, &why));
                self.out.effect(Effect::Alarm { run, branch, detail: detail.clone() });
                self.found(known, branch, !committed, detail);
            }
            // It has ended as declared, or the participant cannot tell.
            (Fate::Resolved { .. }, Ack::Finished | Ack::Broken(_)) => {
                self.progress(known, branch).activity = Activity::Finished;
                self.tell_all();
                self.finish_if_all_told(known);
            }
            (_, ack) => return Some(ack),
        }
        None
    }

    pub(crate) fn found(&mut self, known: &Known, branch: Index, committed: bool, detail: String) {
        *self.progress(known, branch) = Progress::default();
        let record = Record::Found { branch, committed, detail };
        self.out.force(record.clone());
        self.announce_after(known, &record);
    }
}

fn declared(committed: bool, found: &str) -> String {
    format!("it was declared {}, but {found}", end(committed))
}
