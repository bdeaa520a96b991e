//! A saga of two steps and a delivery on the production machine. Its calls are queued and fail, its
//! steps pause, and an attempt may lose its lease and end at any later time. A call may also meet a
//! fault, or get a response after which it must not be repeated.

use handfast_core::{
    id::{RequestId, RunId},
    machine::{Machine, Output},
    plan::{Call, Calls, Kind, Patience, Planned, Terms, Verb},
    transaction::{
        AckWhen, Begin, Branch, Command, Effect, Index, Input, Known, Live, QueuedFor, Record,
        Saved, Timer, Transaction,
    },
    tries::TryState,
    vote::{Cause, Proof, Refusal, Reply, RetryAfter},
    work::Work,
};
use handfast_sim::{
    explore::{Model, Violation},
    mutants::Functions,
};

pub const PAUSED: &str = "a paused step is not called";
pub const LIMIT: &str = "a step keeps to its attempts";
pub const ATOMIC: &str = "all, nothing, or mixed";
pub const LATER_TRY: &str = "no undo meets a later try";
pub const RESTORED: &str = "eviction loses nothing";
pub const ONCE: &str = "only an operator repeats an accepted call";
const NO_ABORT: &str = "only an operator aborts a run that may pause";

const RUN: RunId = RunId { epoch: 1, number: 1 };
const ATTEMPTS: u32 = 2;

pub struct Outages {
    pub machine: Functions<Transaction>,
    pub pauses: bool,
    pub is_parallel: bool,
    pub budget: Budget,
}

/// The faults that may still happen.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
pub struct Budget {
    pub failures: u8,
    pub lost_leases: u8,
    pub crashes: u8,
    /// Faults, and responses that forbid a repeat.
    pub surprises: u8,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct State {
    saved: Saved,
    synced: Saved,
    live: Live,
    targets: [Target; 3],
    budget: Budget,
    is_abort_asked: bool,
    may_have_later_try: bool,
    violated: Option<&'static str>,
}

/// What happens to one branch outside the machine.
#[derive(Clone, Copy, Default, PartialEq, Eq, Hash)]
struct Target {
    call: Option<Verb>,
    /// Whether the call has been carried out, and only its response is missing.
    has_run: bool,
    /// Whether a timer or a queue will ask for the next call.
    will_wake: bool,
    has_effect: bool,
    lost_attempt: Option<LostAttempt>,
    /// The failed dos since the last restart or operator's retry.
    failures: u32,
    is_shown_as_paused: bool,
    /// The call that its service has accepted, until an operator asks for another.
    accepted: Option<Verb>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
enum LostAttempt {
    Running,
    Unreported,
}

#[derive(Clone, Copy, Debug)]
pub enum Action {
    At(Index, Event),
    Sync,
    Crash,
    Retry,
    Abort,
}

#[derive(Clone, Copy, Debug)]
pub enum Event {
    Run,
    Respond,
    Fail,
    MeetFault,
    Accept,
    Queue,
    Wake,
    StaleTimer,
    LoseLease,
    EndLate,
    ReportLate,
}

impl State {
    fn known(&self) -> &Known {
        self.saved.known.as_ref().unwrap()
    }

    fn require(&mut self, holds: bool, invariant: &'static str) {
        if !holds {
            self.violated.get_or_insert(invariant);
        }
    }

    fn sync(&mut self) {
        self.synced = self.saved.clone();
        self.may_have_later_try |= TryState::of(self.known()) == TryState::Undone;
    }

    fn call(&mut self, branch: usize, verb: Verb) {
        let target = self.targets[branch];
        self.require(verb != Verb::Do || !target.is_shown_as_paused, PAUSED);
        self.require(verb != Verb::Do || target.failures < ATTEMPTS, LIMIT);
        self.require(verb != Verb::Undo || !self.may_have_later_try, LATER_TRY);
        self.require(target.accepted != Some(verb), ONCE);
        self.require(target.call.is_none(), "a branch has one call at a time");
        self.targets[branch] = Target { call: Some(verb), will_wake: false, ..target };
    }
}

impl Target {
    fn end_call(&mut self) -> Option<Verb> {
        self.has_run = false;
        self.call.take()
    }

    fn answer(&mut self, branch: Index, reply: Reply) -> Input {
        if self.end_call() != Some(Verb::Do) {
            return Input::Acked { run: RUN, branch, ack: reply.into(), took_ms: 0 };
        }
        self.failures += u32::from(matches!(reply, Reply::Unknown(_)));
        Input::Answered { run: RUN, branch, reply, took_ms: 0 }
    }

    fn events(&self, budget: Budget) -> impl Iterator<Item = Event> {
        let is_sent = self.call.is_some() && !self.has_run;
        let has_lease = is_sent && self.call == Some(Verb::Do) && self.lost_attempt.is_none();
        let events = [
            (Event::Run, is_sent),
            (Event::Queue, is_sent),
            (Event::Respond, self.has_run),
            (Event::Fail, self.call.is_some() && budget.failures > 0),
            (Event::MeetFault, is_sent && self.call == Some(Verb::Do) && budget.surprises > 0),
            (Event::Accept, self.has_run && budget.surprises > 0),
            (Event::Wake, self.will_wake),
            (Event::StaleTimer, !self.will_wake),
            (Event::LoseLease, has_lease && budget.lost_leases > 0),
            (Event::EndLate, self.lost_attempt == Some(LostAttempt::Running)),
            (Event::ReportLate, self.lost_attempt == Some(LostAttempt::Unreported)),
        ];
        events.into_iter().filter_map(|(event, is_possible)| is_possible.then_some(event))
    }
}

impl Outages {
    fn branch(&self, at: Index) -> Branch {
        let kind = if at < 2 { Kind::Step } else { Kind::Deliver };
        let undo = (kind == Kind::Step).then(Call::default);
        let patience = Patience { attempts: Some(ATTEMPTS), ..Patience::UNTIL_DONE };
        let planned = Planned {
            kind,
            after: if at == 1 && !self.is_parallel { vec![0] } else { Vec::new() },
            persistence: patience.clone(),
            patience,
            ..Work::Calls(Calls { undo, ..Calls::default() }.into()).into()
        };
        Branch { name: at.to_string(), resource: String::new(), planned }
    }

    fn input(&self, state: &mut State, input: Input) {
        let mut out = Output::new();
        (self.machine.step)(&state.saved, &mut state.live, input, &mut out);
        self.carry_out(state, out);
    }

    fn command(&self, state: &mut State, command: Command) {
        self.input(state, Input::Command { request: RequestId(2), command, reason: String::new() });
    }

    fn carry_out(&self, state: &mut State, out: Output<Transaction>) {
        let (records, effects, is_forced) = out.into_parts();
        for record in &records {
            self.machine.apply_checked(&mut state.saved, record);
            if let Record::Paused { branch, .. } = record {
                state.targets[usize::from(*branch)].is_shown_as_paused = true;
            }
        }
        if is_forced {
            state.sync();
        }
        for effect in effects {
            match effect {
                Effect::Call { branch, verb, .. } => state.call(branch.into(), verb),
                Effect::Arm { timer: Timer::Retry(_, branch), .. } => {
                    state.targets[usize::from(branch)].will_wake = true;
                }
                _ => {}
            }
        }
        if let Some(evicted) = Transaction::evict(&state.saved, &state.live) {
            let restored = (self.machine.restore)(&state.saved, evicted);
            state.require(restored == state.live, RESTORED);
        }
    }

    fn happen(&self, state: &mut State, branch: Index, event: Event) {
        let target = &mut state.targets[usize::from(branch)];
        let input = match event {
            Event::Run => {
                target.has_run = true;
                target.has_effect = target.call != Some(Verb::Undo);
                return;
            }
            Event::Respond => target.answer(branch, Reply::Done(Proof::default())),
            Event::Fail => {
                state.budget.failures -= 1;
                target.answer(branch, Reply::Unknown(String::new()))
            }
            Event::MeetFault => {
                state.budget.surprises -= 1;
                let (code, message) = (String::new(), String::new());
                target.answer(
                    branch,
                    Reply::Refused(Refusal { code, message, cause: Cause::Request }),
                )
            }
            Event::Accept => {
                state.budget.surprises -= 1;
                target.accepted = target.call;
                let later = RetryAfter {
                    detail: String::new(),
                    after_ms: RetryAfter::NEVER,
                    may_be_done: false,
                    is_worked_on: true,
                };
                target.answer(branch, Reply::RetryAfter(later))
            }
            Event::Queue => {
                target.end_call();
                Input::Queued { run: RUN, branch, reason: QueuedFor::Target }
            }
            Event::Wake | Event::StaleTimer => {
                target.will_wake = false;
                Timer::Retry(RUN, branch).into()
            }
            Event::LoseLease => {
                state.budget.lost_leases -= 1;
                target.lost_attempt = Some(LostAttempt::Running);
                target.answer(branch, Reply::Unknown(String::new()))
            }
            Event::EndLate => {
                target.lost_attempt = Some(LostAttempt::Unreported);
                target.has_effect = true;
                return;
            }
            Event::ReportLate => {
                target.lost_attempt = None;
                let attempt = state.budget.lost_leases.to_string();
                Input::LateResult { run: RUN, branch, item: None, attempt }
            }
        };
        self.input(state, input);
        // As in the node, a queue has the calls that the machine shows as queued.
        state.targets[usize::from(branch)].will_wake |= state.live.queued(branch).is_some();
    }

    fn crash(&self, state: &mut State) {
        state.budget.crashes -= 1;
        state.saved = state.synced.clone();
        state.live = Live::default();
        for target in &mut state.targets {
            target.end_call();
            target.will_wake = false;
            target.failures = 0;
        }
        let mut out = Output::new();
        (self.machine.restart)(&state.saved, &mut state.live, &mut out);
        self.carry_out(state, out);
    }
}

impl Model for Outages {
    type State = State;
    type Action = Action;

    fn init(&self) -> Vec<State> {
        let pausing_steps = if self.pauses { vec![0, 1] } else { Vec::new() };
        let begin = Begin {
            request: RequestId(1),
            run: RUN,
            fingerprint: String::new(),
            branches: (0..3).map(|at| self.branch(at)).collect(),
            one_phase: false,
            timeout_ms: 0,
            ack: AckWhen::Decided,
            hold: false,
            in_order: false,
            protocol: None,
            terms: Some(Terms { pausing_steps, ..Terms::default() }),
        };
        let mut state = State { budget: self.budget, ..State::default() };
        self.input(&mut state, Input::Begin(begin));
        vec![state]
    }

    fn actions(&self, state: &State) -> Vec<Action> {
        let mut actions = Vec::new();
        for (branch, target) in (0..).zip(&state.targets) {
            actions.extend(target.events(state.budget).map(|event| Action::At(branch, event)));
        }
        let is_undecided = state.known().decision.is_none();
        actions.extend((state.saved != state.synced).then_some(Action::Sync));
        actions.extend((state.budget.crashes > 0).then_some(Action::Crash));
        let has_pause = (0..3).any(|at| state.known().is_paused(at));
        let needs_operator = has_pause || is_undecided && state.known().is_stuck();
        actions.extend(needs_operator.then_some(Action::Retry));
        actions.extend(is_undecided.then_some(Action::Abort));
        actions
    }

    fn next(&self, state: &State, action: &Action) -> State {
        let mut state = state.clone();
        match *action {
            Action::At(branch, event) => self.happen(&mut state, branch, event),
            Action::Sync => state.sync(),
            Action::Crash => self.crash(&mut state),
            Action::Retry => {
                for target in state.targets.iter_mut().filter(|target| target.call.is_none()) {
                    target.failures = 0;
                    target.is_shown_as_paused = false;
                    target.accepted = None;
                }
                self.command(&mut state, Command::Retry { branch: None, fresh_key: false });
            }
            Action::Abort => {
                state.is_abort_asked = true;
                self.command(&mut state, Command::Abort);
            }
        }
        state
    }

    fn check_state(&self, state: &State) -> Result<(), Violation> {
        let remains = |target: &Target| target.has_effect && target.lost_attempt.is_none();
        let name = state.known().state();
        let violated = state.violated.or(match name {
            "committed" if !state.targets.iter().all(|target| target.has_effect) => Some(ATOMIC),
            "aborted" if state.targets.iter().any(remains) => Some(ATOMIC),
            "aborting" | "aborted" if self.pauses && !state.is_abort_asked => Some(NO_ABORT),
            _ => None,
        });
        violated.map_or(Ok(()), |invariant| Err(Violation::new(invariant, name)))
    }

    fn is_settled(&self, state: &State) -> bool {
        let known = state.known();
        let needs_only_operator = known.is_stuck() && !(0..3).any(|at| known.is_pending(at));
        if known.is_mixed() { needs_only_operator } else { known.finished }
    }

    fn is_fault(&self, action: &Action) -> bool {
        use Event::{Accept, Fail, LoseLease, MeetFault, Queue, StaleTimer};
        matches!(
            action,
            Action::Crash
                | Action::Abort
                | Action::At(_, Fail | MeetFault | Accept | LoseLease | Queue | StaleTimer)
        )
    }
}
