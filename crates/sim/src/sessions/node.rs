//! The node: one transaction, its log, its timers, and the driver that makes its calls.

use handfast_core::{
    id::{RequestId, RunId},
    machine::{Machine, Output},
    plan::{self, Calls, Kind, Patience, Planned, Terms, Verb},
    transaction::{
        AckWhen, Activity, Answer, Begin, Branch, Decision, Effect, Index, Input, Known, Live,
        Saved, Timer, Transaction,
    },
    vote::{Ack, Reply, Vote},
    work::{self, Sql, Statement},
};

use super::{
    Action, Check, Content, Ending, Event, Message, Part, State,
    database::{Call, Work, refusal},
    invariants,
};
use crate::{explore::Violation, mutants::Functions, sorted::SortedSet, world::commits};

const RUN: RunId = RunId { epoch: 1, number: 1 };
/// The request of a command. That of an addition is the branch's index.
const COMMAND: RequestId = RequestId(u64::MAX);

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub saved: Saved,
    pub live: Live,
    /// What a crash leaves of `saved`.
    pub durable: Saved,
    pub timers: SortedSet<Timer>,
}

/// The result of a turn, beside the node's new state.
#[derive(Default)]
pub(super) struct Turned {
    effects: Vec<Effect>,
    /// Whether the node has died while the transaction was open.
    has_died_open: bool,
    /// The situation of an abort in this turn. The node's state keeps no reason.
    abort: Option<String>,
}

impl Node {
    /// A node with an open transaction that has no branch yet.
    pub fn opened() -> Self {
        let begin = Begin {
            request: COMMAND,
            run: RUN,
            fingerprint: String::new(),
            branches: Vec::new(),
            one_phase: false,
            timeout_ms: 1,
            ack: AckWhen::Decided,
            hold: false,
            in_order: false,
            protocol: None,
            terms: Some(Terms { open: true, deadline_ms: Some(1), ..Terms::default() }),
        };
        let (mut node, mut out) = (Self::default(), Output::new());
        Transaction::step(&node.saved, &mut node.live, Input::Begin(begin), &mut out);
        node.take(&Functions::RIGHT, out);
        node
    }

    pub fn commits(&self) -> Option<bool> {
        self.saved.known.as_ref().and_then(commits)
    }

    pub fn is_finished(&self) -> bool {
        self.saved.known.as_ref().is_some_and(|known| known.finished)
    }

    /// Whether the driver waits for a branch's answer.
    pub fn awaits(&self, branch: Index) -> bool {
        self.live.activity(branch).is_called() || self.awaits_vote(branch)
    }

    fn awaits_vote(&self, branch: Index) -> bool {
        let is_begun = self.live.progress.get(usize::from(branch)).is_some_and(|one| one.is_begun);
        let voting = self.live.voting.as_ref().filter(|_| is_begun);
        voting.is_some_and(|it| it.kind(branch) == Kind::Prepare && it.vote(branch).is_none())
    }

    /// What the driver says if a branch is silent.
    fn silence(&self, branch: Index) -> Content {
        match self.live.activity(branch) {
            Activity::Doing => Content::Reply(Reply::Unknown(String::new())),
            Activity::Applying => Content::Ack(Ack::Unknown(String::new())),
            _ => Content::Vote(Vote::Lost(refusal("lost"))),
        }
    }

    /// Applies and syncs the records, and arms the timers. Returns the effects.
    fn take(&mut self, machine: &Functions<Transaction>, out: Output<Transaction>) -> Vec<Effect> {
        let (records, effects, is_forced) = out.into_parts();
        records.iter().for_each(|record| machine.apply_checked(&mut self.saved, record));
        if is_forced {
            self.durable = self.saved.clone();
        }
        for effect in &effects {
            if let Effect::Arm { timer, .. } | Effect::ArmAt { timer, .. } = effect {
                self.timers.insert(*timer);
            }
        }
        effects
    }

    /// Drops what decides nothing, so that fewer states differ.
    fn simplify(&mut self) {
        for known in [&mut self.saved.known, &mut self.durable.known].into_iter().flatten() {
            if let Some(Decision::Abort(reason)) = &mut known.decision {
                (reason.branch, reason.refusal) = (None, refusal(""));
            }
            known.branches.iter_mut().for_each(|branch| branch.is_tried = false);
        }
        for progress in &mut self.live.progress {
            (progress.tries, progress.unsent, progress.spent_ms) = (0, 0, 0);
            (progress.last_answer, progress.tried) = (None, None);
        }
        // A repeated request is answered like the first.
        self.live.waiters.dedup();
        self.live.adders.sort_unstable();
        self.live.adders.dedup();
        let (is_decided, is_finished) = (self.commits().is_some(), self.is_finished());
        self.timers.retain(|timer| match timer {
            Timer::Retry(..) => !is_finished,
            _ => !is_decided,
        });
    }
}

impl Check {
    /// An action in which the node takes part.
    pub(super) fn turn(&self, state: &mut State, action: &Action) {
        match action {
            Action::Turn(Event::Answer(message), _) => _ = state.network.remove(message),
            Action::Turn(Event::GiveUp(at), _) => {
                state.left.delays -= u16::from(state.is_under_way(*at));
            }
            _ => {}
        }
        let turn = |node: &mut Node, action: &Action| self.turn_of_node(node, action);
        let turned = self.turns.take(&mut state.node, action.clone(), turn);
        if matches!(action, Action::Crash | Action::Turn(_, Ending::Dies)) {
            state.left.crashes -= 1;
            // Answers die with the connections. Calls may still arrive.
            state.network.retain(Message::is_call);
        }
        if turned.has_died_open {
            if state.node.commits() == Some(false) {
                state.broken = Some(Violation::new(invariants::SURVIVES, "it is aborted"));
            }
            let is_prepared = state.databases.iter().any(|one| one.work == Work::Prepared);
            self.reach_if(is_prepared, "a prepared session outlives a restart");
        }
        self.release(state, &turned);
    }

    /// The part of an action that depends only on the node.
    fn turn_of_node(&self, node: &mut Node, action: &Action) -> Turned {
        let (machine, mut turned) = (self.case.machine, Turned::default());
        if *action == Action::Sync {
            node.durable = node.saved.clone();
            return turned;
        }
        if let Action::Turn(event, _) = action {
            let (input, mut out) = (self.input(node, event), Output::new());
            (machine.step)(&node.saved, &mut node.live, input, &mut out);
            turned.effects = node.take(machine, out);
        }
        if matches!(action, Action::Crash | Action::Turn(_, Ending::Dies)) {
            let (durable, mut out) = (std::mem::take(&mut node.durable), Output::new());
            let is_open = |known: &Known| !known.sealed && known.decision.is_none();
            turned.has_died_open = durable.known.as_ref().is_some_and(is_open);
            *node = Node { saved: durable.clone(), durable, ..Node::default() };
            if Transaction::is_open(&node.saved) {
                (machine.restart)(&node.saved, &mut node.live, &mut out);
            }
            turned.effects = node.take(machine, out);
        }
        if let Some(Known { decision: Some(Decision::Abort(reason)), .. }) = &node.saved.known
            && !reason.refusal.code.is_empty()
        {
            turned.abort = Some(format!("aborted: {}", reason.refusal.code));
        }
        node.simplify();
        turned
    }

    fn input(&self, node: &mut Node, event: &Event) -> Input {
        match event {
            Event::Add(at) => {
                Input::Add { request: RequestId((*at).into()), branch: self.branch(*at) }
            }
            Event::Command(command) => {
                Input::Command { request: COMMAND, command: command.clone(), reason: String::new() }
            }
            Event::Answer(message) => answer(message.clone()),
            Event::GiveUp(at) => answer(Message(*at, node.silence(*at))),
            Event::Deadlock(at) => {
                answer(Message(*at, Content::Vote(Vote::Lost(refusal("deadlock")))))
            }
            Event::Fire(timer) => {
                node.timers.remove(timer);
                Input::Fired(*timer)
            }
        }
    }

    fn release(&self, state: &mut State, turned: &Turned) {
        for effect in &turned.effects {
            let (branch, call) = match effect {
                Effect::Prepare { branch, .. } => (branch, Call::Prepare),
                Effect::Commit { branch, .. } => (branch, Call::Commit),
                Effect::Abort { branch, .. } => (branch, Call::Abort),
                Effect::Call { branch, verb: Verb::Do, .. } => (branch, Call::Do),
                Effect::Call { branch, .. } => (branch, Call::Undo),
                Effect::Reply { request, answer } => {
                    hear(state, *request, answer);
                    continue;
                }
                _ => continue,
            };
            state.network.insert(Message(*branch, Content::Call(call)));
        }
        if let Some(situation) = &turned.abort {
            self.reach_if(true, situation);
        }
        self.reach_if(state.added > 0 && state.node.commits() == Some(true), "committed");
    }

    fn branch(&self, at: Index) -> Branch {
        let parts = &self.case.branches;
        let (kind, work) = match parts[usize::from(at)] {
            Part::Session => (Kind::Prepare, work::Work::session()),
            Part::Sql => {
                let sql = Sql { statements: vec![Statement::default()], ..Sql::default() };
                (Kind::Prepare, work::Work::Sql(sql))
            }
            Part::Step => {
                let calls = Calls { undo: Some(plan::Call::default()), ..Calls::default() };
                (Kind::Step, work::Work::Calls(calls.into()))
            }
        };
        let planned = Planned {
            kind,
            after: (0..at).filter(|before| parts[usize::from(*before)] == Part::Step).collect(),
            patience: Patience { attempts: Some(1), within_ms: None, ..Patience::STEP },
            persistence: Patience { attempts: None, ..Patience::UNTIL_DONE },
            ..work.into()
        };
        Branch { name: at.to_string(), resource: at.to_string(), planned }
    }
}

/// The application gets an answer.
fn hear(state: &mut State, request: RequestId, answer: &Answer) {
    match answer {
        Answer::Added | Answer::Done(_) => {
            state.added += u8::from(request.0 == u64::from(state.added));
        }
        Answer::Committed => _ = state.told.get_or_insert(true),
        Answer::Aborted(_) => _ = state.told.get_or_insert(false),
        _ => {}
    }
}

fn answer(Message(branch, content): Message) -> Input {
    match content {
        Content::Vote(vote) => Input::Voted { run: RUN, branch, vote, tried: None },
        Content::Reply(reply) => Input::Answered { run: RUN, branch, reply, took_ms: 0 },
        Content::Ack(ack) => Input::Acked { run: RUN, branch, ack, took_ms: 0 },
        Content::Call(_) => unreachable!("calls go to databases"),
    }
}
