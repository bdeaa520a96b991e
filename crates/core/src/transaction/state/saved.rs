//! The saved state of a transaction, which is the result of its records, and the questions that the
//! phases ask of it.

use alloc::{boxed::Box, format, string::String, sync::Arc, vec::Vec};

use crate::{
    id::RunId,
    plan::{Calls, Kind, Plan},
    protocol::{
        Protocol,
        paxos::{Acceptor, Ballot},
    },
    transaction::{
        BranchHistory, Case, CaseBranch, Decision, Index, Items, Voted,
        state::failures::FailuresAndRestart,
    },
    vote::Proof,
    work::{Sql, Work},
};

/// The saved state. `None` until something is recorded.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Saved {
    /// The state from the records.
    pub known: Option<Known>,
}

/// The saved state of a transaction that has records: all that is still known after a crash.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Known {
    /// The id of the run.
    pub run: RunId,
    /// The fingerprint of the request.
    pub fingerprint: String,
    /// The decision. `None` while it is delegated to the only writing branch, while the commit
    /// protocol decides, or while the plan is carried out.
    pub decision: Option<Decision>,
    /// All branches, in the caller's order.
    pub branches: Vec<KnownBranch>,
    /// Nothing is left to do.
    pub finished: bool,
    /// The commit protocol that was sent to the members.
    pub protocol: Option<Protocol>,
    /// The plan; `None` if all branches are plain ones that prepare.
    pub plan: Option<Arc<Plan>>,
    /// The question whether the caller's local transaction committed waits for an operator, because
    /// of this answer.
    pub ask_stuck: Option<String>,
    /// Whether branches can no longer be added. Those that prepare may have begun to do so.
    pub sealed: bool,
    /// Paxos: the promises of this node as acceptor 0.
    pub acceptor: Acceptor,
    /// Paxos: the highest ballot that this node used as leader.
    pub claimed: Ballot,
    /// Shared, because many steps copy the whole state.
    pub(crate) failures_and_restart: Option<Arc<FailuresAndRestart>>,
    /// Whether it was queued, and has begun since.
    pub(crate) has_left_queue: bool,
}

/// A branch, as known from the log.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct KnownBranch {
    /// Its name.
    pub name: String,
    /// Its resource.
    pub resource: String,
    /// Its vote. For a step: whether it is done.
    pub vote: Voted,
    /// The participant's proof, which is sent back to it with the decision. For a step or
    /// reservation: its output.
    pub proof: Proof,
    /// Its statements at its database, if it is to commit and there is no plan.
    pub sql: Option<Arc<Sql>>,
    /// Whether it is proved to have ended otherwise than was decided, and has not run again since.
    pub is_against: bool,
    /// Whether it is not done, but a call of it was tried, which may not have arrived. Only shown
    /// to users; no state machine reads it.
    pub is_tried: bool,
    /// How it ended, as far as is known.
    pub fate: Fate,
    /// What is recorded because of its rules, and its output if that is not its proof; `None` for a
    /// plain branch.
    pub course: Option<Box<BranchHistory>>,
}

/// How a branch ended, as far as the log shows.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Fate {
    /// Not known. Branches that prepare stay in this state when they succeed, because that is
    /// recorded for all of them at once.
    Open,
    /// A step is undone, or a delivery has arrived.
    Applied,
    /// Only an operator can resolve what its participant answers.
    Stuck(String),
    /// Finished against the decision.
    Heuristic(String),
    /// Declared finished by an operator, who saw it committed (or rolled back).
    Resolved {
        /// Whether the operator saw it committed.
        committed: bool,
        /// Whether it could still end by itself then. If so, it is ordered to end as declared.
        open: bool,
        /// The reason, and who gave the command.
        reason: String,
    },
    /// Its participant has lost it, and an operator runs it again. The reason, and who gave the
    /// command.
    Rerun(String),
}

impl KnownBranch {
    pub(crate) fn new(name: String, resource: String, vote: Voted, proof: Proof) -> Self {
        let sql = None;
        let fate = Fate::Open;
        let course = None;
        Self { name, resource, vote, proof, sql, is_against: false, is_tried: false, fate, course }
    }
}

impl From<&CaseBranch> for KnownBranch {
    fn from(branch: &CaseBranch) -> Self {
        let name = branch.name.clone();
        let resource = branch.resource.clone();
        let known = Self::new(name, resource, branch.vote, branch.proof.clone());
        Self { sql: branch.sql.clone(), ..known }
    }
}

impl Known {
    /// The state of a run whose first record holds these branches.
    pub(crate) fn new(case: &Case, decision: Option<Decision>) -> Self {
        Self {
            run: case.run,
            fingerprint: case.fingerprint.clone(),
            decision,
            branches: case.branches.iter().map(KnownBranch::from).collect(),
            finished: false,
            protocol: None,
            plan: None,
            ask_stuck: None,
            sealed: false,
            acceptor: Acceptor::default(),
            claimed: Ballot::default(),
            failures_and_restart: None,
            has_left_queue: false,
        }
    }

    /// The state of an undecided run that a plan or a commit protocol carries on.
    pub(crate) fn begun(
        case: &Case,
        protocol: Option<&Protocol>,
        plan: Option<&Arc<Plan>>,
    ) -> Self {
        let mut known =
            Self { protocol: protocol.cloned(), plan: plan.cloned(), ..Self::new(case, None) };
        if let Some(signal) = plan.and_then(|plan| plan.terms.unused_signal.as_ref()) {
            known.change_history(0, |history, _| history.signal = Some(signal.value.clone()));
        }
        known
    }

    /// The first word of the label, by which a run is found; see
    /// [`Summary::mark`](crate::machine::Summary::mark).
    pub fn mark(run: RunId) -> String {
        format!("!{run}")
    }

    /// Whether a commit protocol decides, and not this node alone.
    pub fn is_left_to_protocol(&self) -> bool {
        self.decision.is_none() && self.protocol.is_some()
    }

    /// Whether it has begun and is not decided. Its branches must not get a decision yet.
    pub fn is_undecided(&self) -> bool {
        self.decision.is_none() && (self.protocol.is_some() || self.plan.is_some())
    }

    /// The saga it is a run of, with its version.
    pub fn saga(&self) -> Option<&str> {
        self.plan.as_ref()?.terms.saga.as_deref()
    }

    /// What a branch does before and after the decision.
    pub fn kind(&self, branch: Index) -> Kind {
        self.plan.as_ref().map_or(Kind::Prepare, |plan| plan.kind(branch))
    }

    /// Whether a branch belongs to a service, which is called, and not to a database, a shard or
    /// the event store.
    pub fn is_called(&self, branch: Index) -> bool {
        self.calls(branch).is_some()
    }

    /// Whether a branch has to do anything after the decision. One that has ended against it must
    /// be resolved, even if it had nothing to undo.
    pub fn concerns(&self, branch: Index) -> bool {
        self.is_affected(branch) && self.items(branch).is_none_or(Items::has_unfinished)
            || self.branches.get(usize::from(branch)).is_some_and(|recorded| recorded.is_against)
    }

    /// As [`Known::concerns`], also if none of its items has anything left to do.
    pub(crate) fn is_affected(&self, branch: Index) -> bool {
        let aborts = matches!(self.decision, Some(Decision::Abort(_)));
        let Some(recorded) = self.branches.get(usize::from(branch)) else { return false };
        match self.kind(branch) {
            Kind::Prepare => recorded.vote.is_in_doubt(),
            Kind::Step if self.is_wait(branch) => !self.unused_signals(branch).is_empty(),
            Kind::Step => {
                let has_undo = self.plan.as_ref().is_some_and(|plan| plan.has_undo(branch));
                aborts && has_undo && recorded.vote.is_in_doubt()
            }
            Kind::Deliver => {
                self.decision.is_some()
                    && aborts == self.is_on_abort(branch)
                    && self.skipped(branch).is_none()
            }
        }
    }

    /// Whether a branch can still be undone with these new calls, if it could be before. A step
    /// that lost its undo would stay done for ever.
    pub(crate) fn keeps_undo(&self, branch: Index, calls: &Calls) -> bool {
        let Some(plan) = &self.plan else { return false };
        calls.undo.is_some() || !plan.has_undo(branch)
    }

    /// The calls of a branch, if it belongs to a service.
    pub(crate) fn calls(&self, branch: Index) -> Option<&Calls> {
        match &self.plan.as_ref()?.branches.get(usize::from(branch))?.work {
            Work::Calls(calls) => Some(calls),
            Work::Sql(_) | Work::Keys(_) | Work::Events(_) => None,
        }
    }

    /// The branches whose outputs this branch's calls use; `None` if there is no plan.
    pub(crate) fn uses(&self, branch: Index) -> Option<&Vec<Index>> {
        let planned = self.plan.as_ref()?.branches.get(usize::from(branch))?;
        Some(&planned.uses)
    }

    /// Whether a branch's calls may use the output of another branch, which must come before it.
    /// They may also use its own output, once it is done.
    pub(crate) fn may_use(&self, branch: Index, used: Index) -> bool {
        let Some(plan) = &self.plan else { return false };
        let Some(planned) = plan.branches.get(usize::from(branch)) else { return false };
        // A delivery always comes after what is done before the decision, so `after` does not list
        // that.
        let is_before = match (planned.kind, plan.kind(used)) {
            (Kind::Deliver, Kind::Prepare | Kind::Step) => true,
            _ => planned.after.binary_search(&used).is_ok(),
        };
        usize::from(used) < self.branches.len() && (is_before || used == branch)
    }

    /// Whether a branch still needs the decision. It does not after it was found or declared
    /// finished.
    pub fn is_pending(&self, branch: Index) -> bool {
        let fate = self.branches.get(usize::from(branch)).map(|recorded| &recorded.fate);
        let needs_decision = |fate: &Fate| match fate {
            Fate::Open | Fate::Stuck(_) | Fate::Rerun(_) => true,
            Fate::Resolved { open, .. } => *open,
            Fate::Applied | Fate::Heuristic(_) => false,
        };
        fate.is_some_and(needs_decision) && self.concerns(branch)
    }

    /// Whether a branch must commit, by the decision or by an operator's declaration.
    pub(crate) fn must_commit(&self, branch: Index) -> bool {
        match self.branches.get(usize::from(branch)).map(|recorded| &recorded.fate) {
            Some(Fate::Resolved { committed, .. }) => *committed,
            _ => !matches!(self.decision, Some(Decision::Abort(_))),
        }
    }

    /// The statements of a branch that its database may have lost. Such a branch waits for an
    /// operator. `None` for a session branch: only its application knew them.
    pub fn lost_work(&self, branch: Index) -> Option<Arc<Sql>> {
        let recorded =
            self.branches.get(usize::from(branch)).filter(|_| !self.is_session(branch))?;
        let planned = || match &self.plan.as_ref()?.branches.get(usize::from(branch))?.work {
            Work::Sql(sql) => Some(Arc::new(sql.clone())),
            Work::Keys(_) | Work::Calls(_) | Work::Events(_) => None,
        };
        let is_lost = matches!(recorded.fate, Fate::Heuristic(_) | Fate::Stuck(_) | Fate::Rerun(_));
        let commits = self.decision == Some(Decision::Commit);
        recorded.sql.clone().or_else(planned).filter(|_| is_lost && commits)
    }

    /// Whether a branch is known to have ended otherwise than was decided.
    pub fn is_mixed(&self) -> bool {
        (0..).take(self.branches.len()).any(|at| self.has_ended_against(at))
    }

    pub(crate) fn has_ended_against(&self, branch: Index) -> bool {
        let commit = self.decision == Some(Decision::Commit);
        let KnownBranch { fate, is_against, .. } = &self.branches[usize::from(branch)];
        let is_declared = matches!(fate, Fate::Resolved { committed, .. } if *committed != commit);
        // Whether an abort was announced says nothing about what has happened.
        *is_against || is_declared && !self.is_on_abort(branch)
    }

    /// Whether it waits for an operator.
    pub fn is_stuck(&self) -> bool {
        self.stuck_at().next().is_some()
    }

    /// Whether a branch of it is stuck.
    pub(crate) fn has_stuck_branch(&self) -> bool {
        self.branches.iter().any(|branch| matches!(branch.fate, Fate::Stuck(_)))
    }

    /// The resources that need an operator: those of branches that are stuck or ended against the
    /// decision, and the service that gives no usable answer to the question whether the caller
    /// committed.
    pub fn stuck_at(&self) -> impl Iterator<Item = &str> {
        let needs = |fate: &Fate| matches!(fate, Fate::Stuck(_) | Fate::Heuristic(_));
        let branches = self.branches.iter().filter(move |branch| needs(&branch.fate));
        let plan = self.plan.as_ref().filter(|_| self.ask_stuck.is_some());
        let asked = plan.filter(|_| self.decision.is_none()).and_then(|p| p.terms.ask.as_ref());
        let resources = branches.map(|branch| branch.resource.as_str());
        let resources = resources.chain(asked.map(|ask| ask.resource.as_str()));
        resources.filter(|_| !self.finished)
    }

    /// The state's name: what it waits for, or how it ended.
    pub fn state(&self) -> &'static str {
        match &self.decision {
            None if self.plan.is_some() => "running",
            None => "deciding",
            Some(_) if self.is_mixed() => "mixed",
            Some(Decision::Commit) if self.finished => "committed",
            Some(Decision::Commit) => "committing",
            Some(Decision::Abort(_)) if self.finished => "aborted",
            Some(Decision::Abort(_)) => "aborting",
        }
    }
}
