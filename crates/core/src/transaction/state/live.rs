//! The live state of a transaction.

use alloc::{boxed::Box, collections::BTreeSet, format, string::String, sync::Arc, vec::Vec};

use crate::{
    id::{RequestId, RunId},
    limits::REASON_BYTES_MAX,
    plan::{CallContext, Kind, Plan, Planned},
    protocol::{Algorithm, Protocol, member_poll::MemberPoll, paxos::Leader},
    transaction::{
        AckWhen, Again, Begin, Branch, Case, CaseBranch, Decision, Failure, Index, ItemCalls,
        Known, QueuedFor, Reason, Tried, Voted,
    },
    vote::{Proof, Vote},
    work::Work,
};

/// Longest text about the branches that a timeout waited for.
const WAITED_BYTES_MAX: usize = REASON_BYTES_MAX - 64;

/// State that a crash loses.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Live {
    /// The run that waits for votes, until it is decided.
    pub voting: Option<Voting>,
    /// The state of the commit protocol.
    pub lead: Option<Lead>,
    /// Callers that wait for an answer.
    pub waiters: Vec<(RequestId, AckWhen)>,
    /// Callers that added a step, and wait for its output.
    pub adders: Vec<(RequestId, Index)>,
    /// The progress of each branch. Empty until branches are started in order, or the decision is
    /// applied.
    pub progress: Vec<Progress>,
    /// How often the caller's service was asked whether its local transaction committed.
    pub asks: u32,
    /// The last answer to that question that did not settle it.
    pub ask_answer: Option<String>,
    /// The failures that are newer than their calls' last records, as they will be recorded. Read
    /// them with [`Known::failures`].
    pub unwritten_failures: Vec<Failure>,
}

impl Live {
    /// The current activity of a branch.
    pub fn activity(&self, branch: Index) -> Activity {
        self.progress.get(usize::from(branch)).map_or(Activity::Idle, |one| one.activity)
    }
}

/// How a run with a commit protocol is being decided.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Lead {
    /// As a leader of Paxos commit. In ballot 0 the leader also collects the votes.
    Paxos {
        /// Ballot and answers.
        leader: Leader,
        /// Whether the timer `Lead` is running.
        is_timed: bool,
        /// Why it wants to abort, if it does. The chosen value may be commit all the same.
        reason: Option<Reason>,
    },
    /// Three-phase: all voted yes, and these members are precommitted.
    PreCommit(BTreeSet<Index>),
    /// The members are asked for the outcome: with three-phase commit after a restart, since they
    /// decide then; with Paxos commit when most acceptors have forgotten the run.
    MemberPoll(MemberPoll),
}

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
    pub again: Option<Again>,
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

    fn is_yes(&self) -> bool {
        matches!(self.vote, Some(Vote::Yes(_) | Vote::ReadOnly))
    }
}

impl Voting {
    pub(crate) fn new(begin: &Begin) -> Self {
        let protocol = begin.protocol.clone().filter(Protocol::outlives_coordinator);
        let plan = begin.terms.as_ref().map(|terms| {
            let branches = begin.branches.iter().map(|branch| branch.planned.clone());
            let (terms, branches) = (terms.clone(), branches.collect());
            Arc::new(Plan { terms, branches, calls_after_sync: true })
        });
        let alone = begin.branches.len() == 1 && begin.one_phase && !begin.hold;
        Self {
            run: begin.run,
            fingerprint: begin.fingerprint.clone(),
            // Members that take over do not wait for the caller's `:commit`.
            hold: begin.hold && protocol.is_none(),
            one_phase: alone && protocol.is_none() && plan.is_none(),
            again: Again::new(begin, protocol.as_ref()),
            protocol,
            open: plan.as_ref().is_some_and(|plan| plan.terms.open),
            plan,
            branches: begin.branches.iter().map(Voter::of).collect(),
        }
    }

    /// A run with a plan after a restart. Steps that are recorded as done have voted yes.
    pub(crate) fn resumed(known: &Known, plan: &Arc<Plan>) -> Self {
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
    pub(crate) fn waits_for_word(&self, branch: Index) -> bool {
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
            (Some(one), None) => self.may_have_begun_early(planned, *one),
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
    pub(crate) fn late(&self, progress: &[Progress]) -> impl Iterator<Item = Index> {
        let is_asked =
            |at: usize| self.is_at_once() || progress.get(at).is_some_and(|one| one.is_begun);
        (0..)
            .zip(&self.branches)
            .filter(move |(at, voter)| voter.vote.is_none() && is_asked(usize::from(*at)))
            .map(|(at, _)| at)
    }

    /// The text about these branches: their resources and last answers.
    pub(crate) fn waited_for(&self, late: &[Index], progress: &[Progress]) -> String {
        let each_max = WAITED_BYTES_MAX / late.len().max(1);
        let one = |at: &Index| {
            let Voter { name, resource, .. } = &self.branches[usize::from(*at)];
            let answer = progress.get(usize::from(*at)).and_then(|one| one.last_answer.as_deref());
            let answer = answer.unwrap_or("no answer yet");
            format!("{name} at {resource}: {}", &answer[..answer.floor_char_boundary(each_max)])
        };
        let each: Vec<_> = late.iter().map(one).collect();
        let mut text = format!("it waited for {}", each.join(", and for "));
        text.truncate(text.floor_char_boundary(WAITED_BYTES_MAX));
        text
    }

    /// The data that a branch's call may use now.
    pub(crate) fn context(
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
        let may_be = |at: usize| {
            let is_or_may_be = |one: &Progress| one.activity.is_called() || one.may_be_done;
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
                None if may_be(at) => (Voted::Unknown, Proof::default()),
                None => (Voted::No, Proof::default()),
            };
            let is_told = is_step && vote == Voted::Yes;
            let tried = progress.get(at).filter(|_| !is_told).and_then(|one| one.tried);
            let (name, resource) = (name.clone(), resource.clone());
            CaseBranch { name, resource, vote, proof, sql: None, tried }
        });
        Case { run: self.run, fingerprint: self.fingerprint.clone(), branches: branches.collect() }
    }

    /// The same for a commit, with the statements of branches that databases may lose.
    pub(crate) fn case_to_commit(self, progress: &[Progress]) -> Case {
        let mut case = self.case(progress);
        let works = self.again.into_iter().flat_map(Again::into_works);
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

/// Progress of one branch: of its prepare, do or try, and then of applying the decision.
#[derive(Clone, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Progress {
    /// The current activity.
    pub activity: Activity,
    /// Whether it was started since the node started.
    pub is_begun: bool,
    /// Whether its do, try or prepare may take effect, whatever is answered from now on. For a
    /// delayed delivery that is begun: whether a call may have arrived.
    pub may_be_done: bool,
    /// Whether a do or try was sent, or may have been, and has no final answer. It may still
    /// arrive, unless one is known to be done.
    pub may_be_late: bool,
    /// Whether the service answered that it works on the do or try, and has given no final answer
    /// since.
    pub is_worked_on: bool,
    /// Whether the driver was asked to check its rules, and has not answered.
    pub is_checked: bool,
    /// Whether an operator has changed the rules for the responses to its do or try.
    pub has_new_rules: bool,
    /// Why it is `Waiting` without a timer; see [`Live::queued`].
    pub queued: Option<QueuedFor>,
    /// Whether an attempt of its do has ended after the current undo began.
    pub repeats_undo: bool,
    /// Failed calls that may have arrived, since the node started.
    pub tries: u32,
    /// Failed calls that do not count as tries, since then: they did not arrive, or the service did
    /// not take them. They only cost time.
    pub unsent: u32,
    /// Time of calls and waits, in ms, since the node started.
    pub spent_ms: u64,
    /// Its last answer that was not success.
    pub last_answer: Option<Box<str>>,
    /// Tries that were answered, and how long the last one took; not reset with `tries`.
    pub tried: Option<Tried>,
    /// The calls of its items. Its own tries and time are those of the item that fails worst.
    pub items: Option<Box<ItemCalls>>,
}

/// The current activity of a branch. A prepare is not one: the vote shows when it is over.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Activity {
    /// Nothing.
    #[default]
    Idle,
    /// Its do or try was called, and has not answered.
    Doing,
    /// The decision, or an order to roll back, was sent to it, and it has not answered.
    Applying,
    /// It is not called before its timer fires or an operator asks for a retry. The runtime may
    /// fire the timer early, when the resource answers again.
    Waiting,
    /// It answered that it has applied the decision, or rolled back.
    Finished,
}

impl Activity {
    /// Whether an answer is awaited.
    pub fn is_called(self) -> bool {
        matches!(self, Self::Doing | Self::Applying)
    }
}

impl Progress {
    /// All failed calls, whether they count as tries or not.
    pub fn calls(&self) -> u32 {
        self.tries.saturating_add(self.unsent)
    }

    /// Starts counting tries and time again.
    pub(crate) fn reset_tries(&mut self) {
        (self.tries, self.unsent, self.spent_ms) = (0, 0, 0);
    }

    /// Ends a wait. Any other activity continues.
    pub(crate) fn end_wait(&mut self) {
        self.queued = None;
        if self.activity == Activity::Waiting {
            self.activity = Activity::Idle;
        }
    }
}
