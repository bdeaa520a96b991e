//! The live state of a run that is not decided: its branches, and their votes so far.
//!
//! It says whose turn has come, which branches a timeout waited for, and which votes the decision
//! must record.

use alloc::{format, string::String, sync::Arc, vec::Vec};

use crate::{
    id::RunId,
    limits::REASON_BYTES_MAX,
    plan::{CallContext, Kind, Plan, Planned},
    protocol::{Algorithm, Protocol},
    transaction::{
        Begin, Branch, Case, CaseBranch, ConflictRetry, Decision, Index, Known, Progress, Voted,
    },
    vote::{Proof, Vote},
    work::Work,
};

/// Longest text about the branches that a timeout waited for.
const WAITED_BYTES_MAX: usize = REASON_BYTES_MAX - 64;

/// A run that waits for votes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Voting {
    /// Its id.
    pub run: RunId,
    /// The fingerprint of the request.
    pub fingerprint: String,
    /// Whether it waits for the caller's `:commit` after the votes.
    pub hold: bool,
    /// Whether its only branch keeps its work open instead of preparing.
    pub one_phase: bool,
    /// The commit protocol, unless this node's log alone decides.
    pub protocol: Option<Protocol>,
    /// The plan; `None` if all branches are plain ones that prepare.
    pub plan: Option<Arc<Plan>>,
    /// Whether branches may be added. No branch prepares before that ends.
    pub open: bool,
    /// The state that is needed to run it again, if that is allowed.
    pub again: Option<ConflictRetry>,
    /// The branches, and their votes so far.
    pub branches: Vec<Voter>,
}

/// A branch that votes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Voter {
    /// Its name.
    pub name: String,
    /// Its resource.
    pub resource: String,
    /// Its vote. A delivery does not vote: it counts as read-only.
    pub vote: Option<Vote>,
}

impl Voter {
    pub(crate) fn of(branch: &Branch) -> Self {
        let vote = (branch.planned.kind == Kind::Deliver).then_some(Vote::ReadOnly);
        Self { name: branch.name.clone(), resource: branch.resource.clone(), vote }
    }

    /// Whether its vote allows a commit.
    fn is_yes(&self) -> bool {
        matches!(self.vote, Some(Vote::Yes(_) | Vote::ReadOnly))
    }
}

impl Voting {
    /// The run that a request begins, before any vote.
    pub(crate) fn new(begin: &Begin) -> Self {
        let protocol = begin.protocol.clone().filter(Protocol::outlives_coordinator);
        let plan = begin.terms.as_ref().map(|terms| {
            let branches = begin.branches.iter().map(|branch| branch.planned.clone());
            let terms = terms.clone();
            let branches = branches.collect();
            Arc::new(Plan { terms, branches, calls_after_sync: true })
        });
        let alone = begin.branches.len() == 1 && begin.one_phase && !begin.hold;
        Self {
            run: begin.run,
            fingerprint: begin.fingerprint.clone(),
            // Members that take over do not wait for the caller's `:commit`.
            hold: begin.hold && protocol.is_none(),
            one_phase: alone && protocol.is_none() && plan.is_none(),
            again: ConflictRetry::new(begin, protocol.as_ref()),
            protocol,
            open: plan.as_ref().is_some_and(|plan| plan.terms.open),
            plan,
            branches: begin.branches.iter().map(Voter::of).collect(),
        }
    }

    /// A run with a plan after a restart. Steps that are recorded as done have voted yes.
    pub(crate) fn from_records(known: &Known, plan: &Arc<Plan>) -> Self {
        let vote = |branch: Index, vote: Voted, proof: &Proof| match (plan.kind(branch), vote) {
            (Kind::Deliver, _) => Some(Vote::ReadOnly),
            (Kind::Step, Voted::Yes) => Some(Vote::Yes(proof.clone())),
            _ if known.skipped(branch).is_some() => Some(Vote::ReadOnly),
            _ => None,
        };
        let branches = (0..).zip(&known.branches).map(|(at, branch)| {
            let vote = vote(at, branch.vote, &branch.proof);
            Voter { name: branch.name.clone(), resource: branch.resource.clone(), vote }
        });
        Self {
            run: known.run,
            fingerprint: known.fingerprint.clone(),
            hold: plan.terms.hold && !(known.sealed && plan.has_rules()),
            one_phase: false,
            again: None,
            protocol: None,
            open: plan.terms.open && !known.sealed,
            plan: Some(Arc::clone(plan)),
            branches: branches.collect(),
        }
    }

    /// Whether acceptors decide.
    pub fn is_paxos(&self) -> bool {
        self.protocol.as_ref().is_some_and(|protocol| protocol.algorithm == Algorithm::Paxos)
    }

    /// Whether all branches voted, and none voted no.
    pub fn is_unanimous(&self) -> bool {
        self.branches.iter().all(Voter::is_yes)
    }

    /// Whether everything that can be done before the caller's `:commit` is done, and the run waits
    /// for it.
    pub fn is_held(&self) -> bool {
        let is_done =
            |(at, voter): (Index, &Voter)| voter.is_yes() || self.kind(at) == Kind::Prepare;
        match self.open {
            true => (0..).zip(&self.branches).all(is_done),
            false => self.hold && self.is_unanimous(),
        }
    }

    /// Whether branches could be added at the beginning, even if none can be added now.
    pub(crate) fn was_open(&self) -> bool {
        self.plan.as_ref().is_some_and(|plan| plan.terms.open)
    }

    /// What a branch does before and after the decision.
    pub fn kind(&self, branch: Index) -> Kind {
        self.plan.as_ref().map_or(Kind::Prepare, |plan| plan.kind(branch))
    }

    /// A branch's vote so far; `None` also if there is no such branch.
    pub fn vote(&self, branch: Index) -> Option<&Vote> {
        self.branches.get(usize::from(branch))?.vote.as_ref()
    }

    /// Whether a branch can start: all branches before it are done or prepared.
    pub(crate) fn is_turn_of(&self, branch: Index, planned: &Planned) -> bool {
        let is_due = match planned.kind {
            Kind::Prepare => !self.open,
            Kind::Step => true,
            Kind::Deliver => false,
        };
        let is_before_done =
            |before: &Index| matches!(self.vote(*before), Some(Vote::Yes(_) | Vote::ReadOnly));
        is_due && self.vote(branch).is_none() && planned.after.iter().all(is_before_done)
    }

    /// Whether a step can start only after the caller's `:commit`, because it comes after a branch
    /// that prepares.
    pub(crate) fn waits_for_commit_command(&self, branch: Index) -> bool {
        let plan = self.plan.as_ref().filter(|_| self.open);
        let planned = plan.and_then(|plan| plan.branches.get(usize::from(branch)));
        let prepares = |before: &Index| self.kind(*before) == Kind::Prepare;
        planned.is_some_and(|planned| planned.after.iter().any(prepares))
    }

    /// After a restart: whether a branch may have started before it. Votes are not logged, so any
    /// branch after one that prepares may have started.
    pub(crate) fn may_have_begun(&self, branch: Index, planned: &Planned) -> bool {
        let prepares = |at: Index| self.kind(at) == Kind::Prepare;
        let before = &planned.after;
        let waits = self.open && (prepares(branch) || before.iter().any(|at| prepares(*at)));
        let is_over = |at: &Index| prepares(*at) || self.vote(*at).is_some();
        let mut missing = before.iter().filter(|at| !is_over(at));
        let is_due = match (missing.next(), missing.next()) {
            (None, _) => true,
            (Some(only), None) => self.may_have_begun_early(planned, *only),
            _ => false,
        };
        !waits && self.vote(branch).is_none() && is_due
    }

    /// Whether an older node may have called a step while the result of `before` was synced, see
    /// [`Plan::calls_after_sync`]. It did so only if the step used no output, could be undone
    /// without knowing whether it was called, and had no branch that prepares between the two.
    fn may_have_begun_early(&self, planned: &Planned, before: Index) -> bool {
        let plan = self.plan.as_ref().filter(|plan| !plan.calls_after_sync);
        let (Some(plan), Work::Calls(calls)) = (plan, &planned.work) else { return false };
        let can_be_undone = calls.undo.is_some() && !calls.absent_is_undone;
        let is_between = |at: &Index| {
            plan.kind(*at) == Kind::Prepare
                && plan.branches[usize::from(*at)].after.contains(&before)
        };
        planned.kind == Kind::Step
            && planned.uses.is_empty()
            && can_be_undone
            && !planned.after.iter().any(is_between)
    }

    /// Branches that were started and have not answered.
    pub(crate) fn unanswered_branches(&self, progress: &[Progress]) -> impl Iterator<Item = Index> {
        let is_asked =
            |at: usize| self.is_at_once() || progress.get(at).is_some_and(|entry| entry.is_begun);
        (0..)
            .zip(&self.branches)
            .filter(move |(at, voter)| voter.vote.is_none() && is_asked(usize::from(*at)))
            .map(|(at, _)| at)
    }

    /// The part of a timeout's message that names these branches, with their resources and last
    /// responses.
    pub(crate) fn describe_unanswered(&self, late: &[Index], progress: &[Progress]) -> String {
        let each_max = WAITED_BYTES_MAX / late.len().max(1);
        let describe = |at: &Index| {
            let Voter { name, resource, .. } = &self.branches[usize::from(*at)];
            let answer =
                progress.get(usize::from(*at)).and_then(|entry| entry.last_answer.as_deref());
            let answer = answer.unwrap_or("no answer yet");
            format!("{name} at {resource}: {}", &answer[..answer.floor_char_boundary(each_max)])
        };
        let each: Vec<_> = late.iter().map(describe).collect();
        let mut text = format!("it waited for {}", each.join(", and for "));
        text.truncate(text.floor_char_boundary(WAITED_BYTES_MAX));
        text
    }

    /// The data that a branch's call may use now.
    pub(crate) fn call_context(
        &self,
        known: Option<&Known>,
        plan: &Arc<Plan>,
        branch: Index,
        attempt: u32,
    ) -> CallContext {
        let uses = &plan.branches[usize::from(branch)].uses;
        let output = |used: &Index| {
            let proof = match self.vote(*used) {
                Some(Vote::Yes(proof)) => Some(proof),
                _ => None,
            };
            Some((*used, known?.output_or(*used, proof)?.clone()))
        };
        let outputs = uses.iter().filter_map(output).collect();
        CallContext {
            plan: Arc::clone(plan),
            outputs,
            attempt,
            is_early: false,
            is_repeated: false,
        }
    }

    /// The branch data for a decision taken now. A branch that has not voted may still prepare, or
    /// may be done, unless it was never started.
    pub(crate) fn case(&self, progress: &[Progress]) -> Case {
        let may_have_effect = |at: usize| {
            let is_or_may_be = |entry: &Progress| entry.activity.is_called() || entry.may_be_done;
            self.is_at_once() || progress.get(at).is_some_and(is_or_may_be)
        };
        let branches = self.branches.iter().enumerate().map(|(at, voter)| {
            let Voter { name, resource, vote } = voter;
            let is_step = self.plan.is_some() && self.kind(at as Index) == Kind::Step;
            let (vote, proof) = match vote {
                // The output of a step is recorded already.
                Some(Vote::Yes(_)) if is_step => (Voted::Yes, Proof::default()),
                Some(Vote::Yes(proof)) => (Voted::Yes, proof.clone()),
                // Its application may still prepare it.
                None | Some(Vote::No(_)) if self.is_session(at as Index) => {
                    (Voted::Unknown, Proof::default())
                }
                Some(Vote::ReadOnly) => (Voted::ReadOnly, Proof::default()),
                Some(Vote::No(_)) => (Voted::No, Proof::default()),
                Some(Vote::Lost(_)) => (Voted::Unknown, Proof::default()),
                None if may_have_effect(at) => (Voted::Unknown, Proof::default()),
                None => (Voted::No, Proof::default()),
            };
            let is_recorded = is_step && vote == Voted::Yes;
            let tried = progress.get(at).filter(|_| !is_recorded).and_then(|entry| entry.tried);
            let name = name.clone();
            let resource = resource.clone();
            CaseBranch { name, resource, vote, proof, sql: None, tried }
        });
        Case { run: self.run, fingerprint: self.fingerprint.clone(), branches: branches.collect() }
    }

    /// As [`Voting::case`], with the SQL of the branches, so that they can run again if a database
    /// loses them.
    pub(crate) fn case_to_commit(self, progress: &[Progress]) -> Case {
        let mut case = self.case(progress);
        let works = self.again.into_iter().flat_map(ConflictRetry::into_works);
        for (branch, work) in case.branches.iter_mut().zip(works) {
            if let (Voted::Yes, Work::Sql(sql)) = (branch.vote, work) {
                branch.sql = Some(Arc::new(sql));
            }
        }
        case
    }

    /// Branch data for `Decided`; `None` if the records of the steps contain it already.
    pub(crate) fn case_of(self, decision: &Decision, progress: &[Progress]) -> Option<Case> {
        let Some(plan) = &self.plan else {
            return Some(match decision {
                Decision::Commit => self.case_to_commit(progress),
                Decision::Abort(_) => self.case(progress),
            });
        };
        let prepares = plan.branches.iter().any(|planned| planned.kind == Kind::Prepare);
        (prepares || *decision != Decision::Commit).then(|| self.case(progress))
    }
}
