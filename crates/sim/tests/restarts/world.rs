//! The tries of one order, and a service whose undo removes the order's charge, whichever try has
//! made it. Operators and the customer repeat their requests any number of times.

use std::{collections::BTreeSet, rc::Rc};

use handfast_core::{
    id::RunId,
    plan::Verb,
    transaction::{Answer, Command, Decision, Input, QueuedFor, Receipt, Timer},
    vote::{Ack, Proof, Reply},
};
use handfast_sim::explore::{Model, Violation};

use super::{
    requests::{Purpose, Request},
    run::{CHARGE, NOTICE, Run},
};

pub const ONE_COMMIT: &str = "an order commits at most once";
pub const CHARGED: &str = "a committed order has its charge";
pub const NOT_ANNOUNCED: &str = "no abort is announced after a restart";
pub const NEWEST: &str = "a start or signal gets the newest try";
pub const OWN_REPLY: &str = "a reply counts only for its own try";

pub const TRIES: usize = 3;

pub struct Restarts {
    pub operators: usize,
    /// What the customer sends. With signals, the saga waits for one.
    pub customer: Option<Purpose>,
    /// How many late replies the service may send.
    pub replies: u8,
    /// How many finished tries the log may forget.
    pub forgotten: u8,
    pub mistake: Option<Mistake>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mistake {
    UndosNotAwaited,
    LazyRecord,
    BeginBeforeRecord,
    NextFreeNumber,
    DeliveriesKept,
    OldKeys,
    AgeIgnored,
    NextTryIgnored,
    LaterTriesIgnored,
    ReplyFollows,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct State {
    pub tries: [Option<Rc<Run>>; TRIES],
    /// How many runs each gid has had.
    pub begun: [u8; TRIES],
    /// Whether a try's `Restarted` is older than half the retention.
    pub has_old_restart: [bool; TRIES],
    /// Sorted, because it does not matter which operator has sent a request.
    requests: Vec<Request>,
    is_charged: bool,
    /// The idempotency keys that the service answers without charging again.
    used_keys: BTreeSet<RunId>,
    forgotten_commits: usize,
    forgotten: u8,
    replies: u8,
    has_crashed: bool,
    violated: Option<&'static str>,
}

#[derive(Clone, Copy, Debug)]
pub enum Action {
    At(usize, Event),
    Send(Purpose),
    Advance(usize),
    Crash,
}

#[derive(Clone, Copy, Debug)]
pub enum Event {
    Succeed,
    /// The charge is made and its response is lost, which aborts the try.
    TimeOut,
    QueueNotice,
    WakeNotice,
    Sync,
    Restart,
    ReplyLate,
    Forget,
}

fn has_committed(run: &Run) -> bool {
    run.known().decision == Some(Decision::Commit)
}

impl State {
    pub fn runs(&self) -> impl Iterator<Item = (usize, &Run)> {
        self.tries.iter().enumerate().filter_map(|(at, run)| Some((at, run.as_deref()?)))
    }

    pub fn run_mut(&mut self, at: usize) -> &mut Run {
        Rc::make_mut(self.tries[at].as_mut().unwrap())
    }

    pub fn require(&mut self, holds: bool, invariant: &'static str) {
        if !holds {
            self.violated.get_or_insert(invariant);
        }
    }

    fn commits(&self) -> usize {
        self.forgotten_commits + self.runs().filter(|(_, run)| has_committed(run)).count()
    }

    fn open_requests(&self, purpose: Purpose) -> usize {
        self.requests.iter().filter(|request| request.purpose == purpose).count()
    }

    /// Carries out the call of a try. A do gets this reply, and other calls succeed.
    fn serve(&mut self, at: usize, run: RunId, reply: Reply) -> Input {
        let branch = match self.run_mut(at).call.take() {
            Some(Verb::Do) => {
                self.is_charged |= self.used_keys.insert(run);
                return Input::Answered { run, branch: CHARGE, reply, took_ms: 0 };
            }
            Some(Verb::Undo) => {
                self.is_charged = false;
                CHARGE
            }
            _ => {
                let is_newest = self.runs().all(|(other, _)| other <= at);
                self.require(is_newest, NOT_ANNOUNCED);
                NOTICE
            }
        };
        Input::Acked { run, branch, ack: Ack::Finished, took_ms: 0 }
    }

    fn forget(&mut self, at: usize) {
        let run = self.tries[at].take().unwrap();
        self.forgotten += 1;
        self.forgotten_commits += usize::from(has_committed(&run));
        self.has_old_restart[at] = false;
        // The restarts that have led to this try are older than its last change.
        for (is_old, earlier) in self.has_old_restart.iter_mut().zip(&self.tries).take(at) {
            *is_old = earlier.is_some();
        }
    }
}

impl Restarts {
    pub fn makes(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    /// Begins a try, unless it exists.
    pub fn begin(&self, state: &mut State, at: usize) {
        if state.tries[at].is_none() {
            state.begun[at] += 1;
            let number = if self.makes(Mistake::OldKeys) { 0 } else { at as u64 };
            let id = RunId { epoch: state.begun[at].into(), number };
            state.tries[at] = Some(Run::begin(id, self.customer == Some(Purpose::Signal)).into());
        }
    }

    fn events(&self, state: &State, at: usize, run: &Run) -> impl Iterator<Item = Event> {
        let is_aborted = matches!(run.known().decision, Some(Decision::Abort(_)));
        let has_operator = state.open_requests(Purpose::Restart) < self.operators;
        let may_forget = state.forgotten < self.forgotten && state.requests.is_empty();
        let events = [
            (Event::Succeed, run.call.is_some()),
            (Event::TimeOut, run.call == Some(Verb::Do)),
            (Event::QueueNotice, run.call == Some(Verb::Deliver)),
            (Event::WakeNotice, run.live.queued(NOTICE).is_some()),
            (Event::Sync, run.behind.is_some()),
            (Event::Restart, has_operator && at + 1 < TRIES),
            (Event::ReplyLate, is_aborted && state.replies < self.replies),
            (Event::Forget, may_forget && run.known().finished && run.behind.is_none()),
        ];
        events.into_iter().filter_map(|(event, is_possible)| is_possible.then_some(event))
    }

    fn happen(&self, state: &mut State, at: usize, event: Event) {
        let run = state.tries[at].as_ref().unwrap().known().run;
        let input = match event {
            Event::Succeed => state.serve(at, run, Reply::Done(Proof::default())),
            Event::TimeOut => state.serve(at, run, Reply::Unknown(String::new())),
            Event::QueueNotice => {
                state.run_mut(at).call = None;
                Input::Queued { run, branch: NOTICE, reason: QueuedFor::Target }
            }
            Event::WakeNotice => Timer::Retry(run, NOTICE).into(),
            Event::Sync => {
                state.run_mut(at).behind = None;
                return;
            }
            Event::Restart => {
                let request = self.check_restart(state, at);
                return state.requests.extend(request);
            }
            Event::ReplyLate => return self.reply_late(state, at),
            Event::Forget => return state.forget(at),
        };
        state.run_mut(at).input(input);
    }

    fn reply_late(&self, state: &mut State, sender: usize) {
        state.replies += 1;
        let newest = state.runs().last().filter(|_| self.makes(Mistake::ReplyFollows));
        let receiver = newest.map_or(sender, |(at, _)| at);
        let result = Ok(Proof::default());
        let reply = Command::Reply { branch: CHARGE.to_string(), undo: false, result, now_ms: 0 };
        let answer = state.run_mut(receiver).command(reply);
        let counts = matches!(answer, Some(Answer::Receipt { status: Receipt::Taken, .. }));
        state.require(!counts || receiver == sender, OWN_REPLY);
    }
}

impl Model for Restarts {
    type State = State;
    type Action = Action;

    fn init(&self) -> Vec<State> {
        let mut state = State::default();
        self.begin(&mut state, 0);
        vec![state]
    }

    fn actions(&self, state: &State) -> Vec<Action> {
        let mut actions: Vec<_> = (0..state.requests.len()).map(Action::Advance).collect();
        for (at, run) in state.runs() {
            actions.extend(self.events(state, at, run).map(|event| Action::At(at, event)));
        }
        // Once the log has no trace of a committed order, its gid would be a new order.
        let is_same_order = state.forgotten_commits == 0 || state.runs().next().is_some();
        let customer = self.customer.filter(|it| is_same_order && state.open_requests(*it) == 0);
        actions.extend(customer.map(Action::Send));
        actions.extend((!state.has_crashed).then_some(Action::Crash));
        actions
    }

    fn next(&self, state: &State, action: &Action) -> State {
        let mut state = state.clone();
        match *action {
            Action::At(at, event) => self.happen(&mut state, at, event),
            Action::Send(purpose) => {
                let request = self.look_up(&state, purpose);
                state.requests.extend(request);
            }
            Action::Advance(place) => {
                let request = state.requests.remove(place);
                let rest = self.advance(&mut state, request);
                state.requests.extend(rest);
            }
            Action::Crash => {
                state.has_crashed = true;
                state.requests.clear();
                state.tries.iter_mut().flatten().for_each(|run| Rc::make_mut(run).crash());
            }
        }
        state.requests.sort_unstable();
        state
    }

    fn check_state(&self, state: &State) -> Result<(), Violation> {
        let violated = state.violated.or(match state.commits() {
            0 => None,
            1 => (!state.is_charged).then_some(CHARGED),
            _ => Some(ONE_COMMIT),
        });
        violated.map_or(Ok(()), |invariant| Err(Violation::new(invariant, "")))
    }

    /// A forgotten try may end the chain of restarts.
    fn is_settled(&self, state: &State) -> bool {
        let is_over = state.runs().all(|(_, run)| run.known().finished);
        state.forgotten > 0 || is_over && (state.commits() == 1 || state.begun[TRIES - 1] > 0)
    }

    fn is_fault(&self, action: &Action) -> bool {
        matches!(action, Action::Crash | Action::At(_, Event::TimeOut | Event::Forget))
    }
}
