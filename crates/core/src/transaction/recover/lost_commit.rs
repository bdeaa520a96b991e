//! Records the commit of a plan again after the log has lost its end, and with it the decision.
//!
//! No branch that prepares commits before the decision. So one that is found committed proves that
//! all steps were done or skipped, and that all other branches had voted yes. This is the only way
//! in which a commit can replace a recorded abort.

use alloc::string::String;

use crate::{
    machine::Output,
    plan::Kind,
    transaction::{
        Answer, Case, CaseBranch, Decision, Fate, Index, ItemEnd, Known, KnownBranch, Live, Record,
        Saved, Transaction, Voted, indices, transition::Transition,
    },
    vote::Proof,
};

impl Known {
    /// Whether branches can still be added. If that is the state at a loss of the log's end, the
    /// run may have branches that the log lacks, so the machine must not decide it.
    pub fn takes_branches(&self) -> bool {
        let was_open = self.plan.as_ref().is_some_and(|plan| plan.terms.open);
        was_open && !self.sealed && self.decision.is_none()
    }

    /// Why [`Transaction::recover_commit`] cannot commit this run, if it cannot.
    pub fn why_commit_is_not_recovered(&self) -> Option<&'static str> {
        let open = self.plan.as_ref().filter(|_| !self.finished);
        let Some(plan) = open.filter(|_| self.decision != Some(Decision::Commit)) else {
            return Some("it has no plan that is still to be committed");
        };
        let may_commit = |branch: &KnownBranch| {
            !branch.is_against
                && matches!(
                    branch.fate,
                    Fate::Open | Fate::Stuck(_) | Fate::Resolved { committed: true, .. }
                )
        };
        let has_undone_item = |at| self.items(at).is_some_and(|it| it.has(ItemEnd::Applied));
        if !self.branches.iter().all(may_commit) || indices(self).any(has_undone_item) {
            return Some("another branch is recorded as undone, or has ended against the abort");
        }
        let may_be_refused = |at| self.rules(at).is_some_and(|it| it.continues_on_refusal);
        if indices(self).any(|at| plan.reserves(at) && may_be_refused(at) && self.may_vote(at)) {
            return Some("a reservation has a fallback, so it may have been refused");
        }
        let may_be_skipped =
            |at| plan.reserves(at) && self.is_not_yet_reached(at) && self.may_vote(at);
        indices(self)
            .any(may_be_skipped)
            .then_some("a reservation has a condition, so it may never have been made")
    }

    /// Whether a record of this decision changes the state: the first decision does, and so does a
    /// recovered commit.
    pub(crate) fn accepts_decision(&self, decision: &Decision) -> bool {
        self.decision.is_none()
            || *decision == Decision::Commit && self.why_commit_is_not_recovered().is_none()
    }

    /// Whether a branch votes, and is not known to have been skipped or to have only read.
    fn may_vote(&self, branch: Index) -> bool {
        self.kind(branch) != Kind::Deliver
            && self.branches[usize::from(branch)].vote != Voted::ReadOnly
    }
}

impl Transaction {
    /// A step that records the commit again, and sends it to the branches. `committed` are those
    /// that were found committed, and `reason` says how. Outputs that were not recorded are
    /// missing, as after an operator's declaration.
    ///
    /// It replaces an abort. So the caller must know that the abort was recorded after the loss,
    /// and that no participant and no caller was told of it.
    pub fn recover_commit(
        saved: &Saved,
        live: &mut Live,
        (committed, reason): (&[Index], &str),
        out: &mut Output<Self>,
    ) {
        let known = saved.known.as_ref().filter(|it| it.why_commit_is_not_recovered().is_none());
        let Some(known) = known else { return };
        let before = out.records().len();
        for branch in indices(known).filter(|at| known.may_vote(*at)) {
            if known.is_not_yet_reached(branch) {
                out.force(Record::Reached { branch });
            }
            let is_done = known.kind(branch) == Kind::Step || committed.contains(&branch);
            if is_done && known.branches[usize::from(branch)].vote != Voted::Yes {
                let output = Proof::default();
                let declared = Some(String::from(reason));
                out.force(Record::Done { branch, output, declared, tried: None });
            }
        }
        out.force(Record::Decided { decision: Decision::Commit, case: Some(all_voted_yes(known)) });
        let decided = known.after_records(&out.records()[before..]);
        Transition { known: Some(known), live, out }.save_failures(before);
        let Live { waiters, adders, .. } = core::mem::take(live);
        live.waiters = waiters;
        let mut transition = Transition { known: Some(known), live, out };
        for (request, _) in adders {
            transition.answer(request, Answer::Stuck);
        }
        transition.carry_out_decision(&decided);
    }
}

/// The votes that a commit implies, for the record `Decided`.
fn all_voted_yes(known: &Known) -> Case {
    let branches = (0..).zip(&known.branches).map(|(at, branch)| CaseBranch {
        name: branch.name.clone(),
        resource: branch.resource.clone(),
        vote: if known.may_vote(at) { Voted::Yes } else { Voted::ReadOnly },
        proof: Proof::default(),
        sql: None,
        tried: None,
    });
    Case { run: known.run, fingerprint: known.fingerprint.clone(), branches: branches.collect() }
}
