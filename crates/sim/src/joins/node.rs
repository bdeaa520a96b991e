//! The node: one transaction, its log, its timers, and the calls of its branches.

use handfast_core::{
    id::{RequestId, RunId},
    machine::{Machine, Output},
    plan::{Calls, Joiner, Kind, Planned, Terms},
    transaction::{
        AckWhen, Answer, Begin, Branch, Decision, Effect, Index, Input, Known, Live, Saved, Timer,
        Transaction,
    },
    vote::{Ack, Cause, Proof, Refusal, Vote},
    work,
};

use super::{
    Action, Check, Part, Party, State,
    books::{BranchKey, Work},
};
use crate::{sorted::SortedSet, world::commits};

pub(super) const TICKET_HASH: &str = "ticket";
pub(super) const REQUEST: RequestId = RequestId(1);

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub saved: Saved,
    pub live: Live,
    /// What a crash leaves of `saved`.
    pub durable: Saved,
    /// The number of restores.
    pub epoch: u32,
    /// Whether the transaction waits for the operator after a restore.
    pub is_held: bool,
    pub calls: SortedSet<(Index, Call)>,
    timers: SortedSet<Timer>,
}

/// A call of a branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Call {
    /// Checks that a session is prepared.
    Vote,
    /// Commits a session.
    Commit,
    /// Rolls a session back, and bars its prepare.
    Abort,
    /// Sends a delivery.
    Deliver,
}

impl Node {
    /// A held transaction has no timers, and makes no call but that of a recorded commit.
    pub fn actions(&self) -> impl Iterator<Item = Action> {
        let calls = self.calls.iter().filter(|(_, call)| !self.is_held || *call == Call::Commit);
        let timers = self.timers.iter().filter(|_| !self.is_held).copied().map(Action::Fire);
        calls.map(|(index, call)| Action::Call(*index, *call)).chain(timers)
    }

    /// The outcome that it shows: true for a commit.
    pub fn outcome(&self) -> Option<bool> {
        self.saved.known.as_ref().filter(|_| !self.is_held).and_then(commits)
    }

    pub fn is_at_rest(&self) -> bool {
        !self.is_held && !Transaction::is_open(&self.saved)
    }

    /// The id that a party's branch gets if it is added now.
    pub fn next_branch(&self, party: Party) -> BranchKey {
        let known = self.saved.known.as_ref();
        let (epoch, count) = known.map_or((0, 0), |it| (it.run.epoch, it.branches.len()));
        BranchKey { epoch, index: Index::try_from(count).expect("few branches"), party }
    }

    /// The branches in the log.
    pub fn branches(&self) -> impl Iterator<Item = BranchKey> {
        self.saved.known.iter().flat_map(|known| {
            (0..).zip(&known.branches).map(|(index, branch)| {
                let party = branch.resource.parse().expect("a resource has its party's number");
                BranchKey { epoch: known.run.epoch, index, party }
            })
        })
    }

    /// Drops what decides nothing, so that fewer states differ.
    fn simplify(&mut self) {
        for known in [&mut self.saved.known, &mut self.durable.known].into_iter().flatten() {
            if let Some(Decision::Abort(reason)) = &mut known.decision {
                (reason.branch, reason.refusal) = (None, refusal(""));
            }
            known.branches.iter_mut().for_each(|branch| branch.is_tried = false);
        }
        self.live.progress.iter_mut().for_each(|progress| progress.tried = None);
        // An answer that does not come at once is lost, and the caller asks again.
        self.live.waiters.clear();
        if self.saved.known.as_ref().is_some_and(|known| known.decision.is_some()) {
            self.timers.clear();
            self.calls.retain(|(_, call)| *call != Call::Vote);
        }
    }
}

impl Check {
    pub(super) fn open(&self, state: &mut State) {
        let ticket_hash = TICKET_HASH.into();
        let begin = Begin {
            request: REQUEST,
            run: RunId { epoch: state.node.epoch, number: 1 },
            fingerprint: String::new(),
            branches: Vec::new(),
            one_phase: false,
            timeout_ms: 1,
            ack: AckWhen::Decided,
            hold: false,
            in_order: false,
            protocol: None,
            terms: Some(Terms {
                open: true,
                deadline_ms: Some(1),
                ticket_hash,
                ..Terms::default()
            }),
        };
        self.step(state, Input::Begin(begin));
    }

    /// Adds a branch. If it is a session, its party begins it.
    pub(super) fn add(
        &self,
        state: &mut State,
        (key, name): (BranchKey, String),
        joiner: Option<Joiner>,
    ) -> Option<Answer> {
        if state.node.is_held {
            return None;
        }
        let (kind, work, begun) = match self.part(key.party) {
            Part::Session => (Kind::Prepare, work::Work::session(), Work::Open),
            Part::Delivery => {
                (Kind::Deliver, work::Work::Calls(Calls::default().into()), Work::Promised)
            }
        };
        let planned = Planned { kind, joined_by: joiner.map(Box::new), ..work.into() };
        let branch = Branch { name, resource: key.party.to_string(), planned };
        let answer = self.step(state, Input::Add { request: REQUEST, branch });
        if answer == Some(Answer::Added) {
            state.books.0.insert(key, begun);
        }
        answer
    }

    pub(super) fn call_branch(&self, state: &mut State, branch: Index, call: Call) {
        state.node.calls.remove(&(branch, call));
        let key = state.node.branches().nth(branch.into()).expect("the log has the branch");
        let (run, books) = (RunId { epoch: key.epoch, number: 1 }, &mut state.books);
        let is_finished = match call {
            Call::Vote => {
                let vote = match books.0.get(&key) {
                    Some(Work::Prepared) => Vote::Yes(Proof::default()),
                    _ => Vote::No(refusal("not_prepared")),
                };
                self.step(state, Input::Voted { run, branch, vote, tried: None });
                return;
            }
            Call::Commit | Call::Deliver => books.commit(key),
            Call::Abort => {
                books.roll_back(key);
                !books.0.contains_key(&key)
            }
        };
        let ack = if is_finished { Ack::Finished } else { Ack::Heuristic(String::new()) };
        self.step(state, Input::Acked { run, branch, ack, took_ms: 0 });
    }

    pub(super) fn fire(&self, state: &mut State, timer: Timer) {
        state.node.timers.remove(&timer);
        self.step(state, Input::Fired(timer));
    }

    /// Starts the node from what is durable.
    pub(super) fn restart(&self, state: &mut State) {
        let Node { durable, epoch, is_held, .. } = std::mem::take(&mut state.node);
        state.node = Node { saved: durable.clone(), durable, epoch, is_held, ..Node::default() };
        let (node, mut out) = (&mut state.node, Output::new());
        if Transaction::is_open(&node.saved) {
            (self.case.machine.restart)(&node.saved, &mut node.live, &mut out);
        }
        self.take(node, out);
    }

    /// Gives the machine an input. Returns the answer, if it comes at once and is not held back.
    pub(super) fn step(&self, state: &mut State, input: Input) -> Option<Answer> {
        let (node, mut out) = (&mut state.node, Output::new());
        (self.case.machine.step)(&node.saved, &mut node.live, input, &mut out);
        self.take(node, out).filter(|_| !node.is_held)
    }

    /// Applies and syncs the records, and notes the effects. Returns the answer among them.
    pub(super) fn take(&self, node: &mut Node, out: Output<Transaction>) -> Option<Answer> {
        let (records, effects, is_forced) = out.into_parts();
        records.iter().for_each(|record| self.case.machine.apply_checked(&mut node.saved, record));
        if is_forced {
            node.durable = node.saved.clone();
        }
        let mut reply = None;
        for effect in effects {
            match effect {
                Effect::Prepare { branch, .. } => _ = node.calls.insert((branch, Call::Vote)),
                Effect::Commit { branch, .. } => _ = node.calls.insert((branch, Call::Commit)),
                Effect::Abort { branch, .. } => _ = node.calls.insert((branch, Call::Abort)),
                Effect::Call { branch, .. } => _ = node.calls.insert((branch, Call::Deliver)),
                Effect::Arm { timer, .. } | Effect::ArmAt { timer, .. } => {
                    node.timers.insert(timer);
                }
                Effect::Reply { answer, .. } => reply = Some(answer),
                _ => {}
            }
        }
        match node.saved.known.as_ref().and_then(|known| known.decision.as_ref()) {
            Some(Decision::Abort(reason)) if !reason.refusal.code.is_empty() => {
                self.reach_if(true, &format!("aborted: {}", reason.refusal.code));
            }
            decision => self.reach_if(decision == Some(&Decision::Commit), "committed"),
        }
        node.simplify();
        reply
    }
}

impl State {
    /// The prepared branches of a run that has ended in the log.
    pub(super) fn orphans(&self) -> impl Iterator<Item = BranchKey> {
        let ended = self.node.saved.known.as_ref().filter(|known| known.finished);
        let epoch = ended.map(|known: &Known| known.run.epoch);
        self.books.with(Work::Prepared).filter(move |branch| Some(branch.epoch) == epoch)
    }
}

fn refusal(code: &str) -> Refusal {
    Refusal { code: code.into(), message: String::new(), cause: Cause::Passing }
}
