//! Runs that need the same lock, and a model of the driver that keeps their line. The lock has a
//! log of its own, so a grant outlasts a crash. A run's index is its place.

use std::{collections::BTreeSet, rc::Rc};

use handfast_core::transaction::{Command, Input};
use handfast_sim::explore::{Model, Violation};

use super::{
    plans::{self, Plan},
    run::Run,
};

pub const NOT_EARLY: &str = "nothing is called before `LeftQueue` is durable";
pub const UNDER_LOCK: &str = "only the holder of the lock works";
pub const IN_ORDER: &str = "runs begin in the order of their places";
pub const KEEPS_PLACE: &str = "a queued run is decided by an abort, and by nothing else";
pub const FITS: &str = "every record passes its check";

pub struct QueuedRuns {
    pub plans: &'static [Plan],
    /// How many commands may change a run. Commands that change nothing are not counted.
    pub commands: u8,
    /// How many crashes and moves there may be.
    pub restarts: u8,
    pub mistake: Option<Mistake>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Mistake {
    LazyLeftQueue,
    RestartBegins,
    RestartAssumesCall,
    LockKept,
    LineNotRestored,
    LaterRunAsks,
    TwoJobs,
    ReleasedAtDecision,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct State {
    runs: Vec<Rc<Run>>,
    /// The places of the queued runs, in the driver's memory.
    line: BTreeSet<usize>,
    lock_holder: Option<usize>,
    /// The grant that the line's task has, until it sends `LeaveQueue`.
    grant: Option<Grant>,
    commands: u8,
    restarts: u8,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
struct Grant {
    place: usize,
    has_moved: bool,
    /// Only with [`Mistake::TwoJobs`].
    is_handed_over: bool,
}

#[derive(Clone, Debug)]
pub enum Action {
    Start,
    /// A crash leaves only the first record of the start.
    StartAndCrash,
    GrantLock(usize),
    HandOver,
    LeaveQueue,
    ReleaseLock,
    Respond(usize, Box<Input>),
    /// The signal for a wait that has begun.
    Signal(usize),
    Command(usize, Box<Command>),
    Sync(usize),
    Move(usize),
    Crash,
}

impl State {
    fn run_mut(&mut self, place: usize) -> &mut Run {
        Rc::make_mut(&mut self.runs[place])
    }
}

impl QueuedRuns {
    fn has(&self, mistake: Mistake) -> bool {
        self.mistake == Some(mistake)
    }

    fn may_release(&self, state: &State) -> bool {
        let is_with_task = state.grant.is_some_and(|grant| !grant.is_handed_over);
        let Some(holder) = state.lock_holder.filter(|_| !is_with_task) else { return false };
        let known = state.runs[holder].stored();
        match self.mistake {
            Some(Mistake::LockKept) if known.is_queued() => false,
            Some(Mistake::ReleasedAtDecision) if known.decision.is_some() => true,
            _ => !known.needs_locks(),
        }
    }

    fn start(&self, state: &mut State, is_cut: bool) {
        let place = state.runs.len();
        let begin = self.plans[place].begin(place.try_into().unwrap());
        state.runs.push(Run::start(begin, is_cut).into());
        state.line.insert(place);
    }

    fn crash(&self, state: &mut State) {
        state.restarts += 1;
        state.grant = None;
        state.line.clear();
        for place in 0..state.runs.len() {
            state.run_mut(place).restart(self.mistake);
            if state.runs[place].is_listed_as_queued() && !self.has(Mistake::LineNotRestored) {
                state.line.insert(place);
            }
        }
    }

    /// A run that was aborted or has moved since the grant does not get the lock.
    fn leave_queue(&self, state: &mut State) {
        let Grant { place, has_moved, .. } = state.grant.take().unwrap();
        if has_moved || !state.runs[place].known().is_queued() {
            state.lock_holder = None;
        } else {
            state.run_mut(place).leave_queue(self.mistake);
        }
    }
}

impl Model for QueuedRuns {
    type State = State;
    type Action = Action;

    fn init(&self) -> Vec<State> {
        vec![State::default()]
    }

    fn actions(&self, state: &State) -> Vec<Action> {
        let mut actions = Vec::new();
        let may_restart = state.restarts < self.restarts;
        if state.runs.len() < self.plans.len() {
            actions.push(Action::Start);
            actions.extend(may_restart.then_some(Action::StartAndCrash));
        }
        match state.grant {
            Some(grant) if self.has(Mistake::TwoJobs) && !grant.is_handed_over => {
                actions.push(Action::HandOver);
            }
            Some(_) => actions.push(Action::LeaveQueue),
            None if state.lock_holder.is_none() => {
                let asking = if self.has(Mistake::LaterRunAsks) { usize::MAX } else { 1 };
                actions.extend(state.line.iter().copied().take(asking).map(Action::GrantLock));
            }
            None => {}
        }
        actions.extend(self.may_release(state).then_some(Action::ReleaseLock));
        actions.extend(may_restart.then_some(Action::Crash));
        for (place, run) in state.runs.iter().enumerate() {
            let known = run.known();
            actions.extend(run.pending.iter().map(|it| Action::Respond(place, it.clone().into())));
            actions.extend(known.waiting().next().map(|_| Action::Signal(place)));
            actions.extend(run.behind.is_some().then_some(Action::Sync(place)));
            actions.extend((may_restart && !known.finished).then_some(Action::Move(place)));
            if state.commands < self.commands && !known.finished {
                let commands = match run.has_begun {
                    true => vec![Command::Abort],
                    false => plans::commands(known.branches.len()),
                };
                actions.extend(commands.into_iter().map(|it| Action::Command(place, it.into())));
            }
        }
        actions
    }

    fn next(&self, before: &State, action: &Action) -> State {
        let mut state = before.clone();
        match *action {
            Action::Start => self.start(&mut state, false),
            Action::StartAndCrash => {
                self.start(&mut state, true);
                self.crash(&mut state);
            }
            Action::GrantLock(place) => {
                state.lock_holder = Some(place);
                state.grant = Some(Grant { place, has_moved: false, is_handed_over: false });
            }
            Action::HandOver => state.grant.as_mut().unwrap().is_handed_over = true,
            Action::LeaveQueue => self.leave_queue(&mut state),
            Action::ReleaseLock => state.lock_holder = None,
            Action::Respond(place, ref input) => {
                let run = state.run_mut(place);
                let input = run.pending.take(&**input).unwrap();
                run.input(input);
            }
            Action::Signal(place) => state.run_mut(place).command(plans::signal()),
            Action::Command(place, ref command) => {
                state.run_mut(place).command((**command).clone());
                state.commands += u8::from(state.runs[place] != before.runs[place]);
            }
            Action::Sync(place) => state.run_mut(place).behind = None,
            Action::Move(place) => {
                state.restarts += 1;
                state.run_mut(place).restart(self.mistake);
                if let Some(grant) = state.grant.as_mut().filter(|grant| grant.place == place) {
                    grant.has_moved = true;
                }
            }
            Action::Crash => self.crash(&mut state),
        }
        state.line.retain(|place| state.runs[*place].known().is_queued());
        state
    }

    fn check(&self, before: &State, action: &Action, after: &State) -> Result<(), Violation> {
        for (place, (old, new)) in before.runs.iter().zip(&after.runs).enumerate() {
            let is_waiting = |run: &Rc<Run>| !run.has_begun && run.known().decision.is_none();
            let is_abort =
                matches!(action, Action::Command(to, it) if *to == place && it.is_abort());
            if is_waiting(old) && !new.has_begun && is_waiting(new) == is_abort {
                return Err(Violation::new(KEEPS_PLACE, format!("run {place}")));
            }
            if new.has_begun && after.runs[..place].iter().any(is_waiting) {
                return Err(Violation::new(IN_ORDER, format!("run {place}")));
            }
        }
        Ok(())
    }

    fn check_state(&self, state: &State) -> Result<(), Violation> {
        for (place, run) in state.runs.iter().enumerate() {
            // After a crash, a run repeats the calls whose results were not synced.
            let may_call = run.has_begun && !run.stored().finished;
            let lacks_lock = may_call && state.lock_holder != Some(place);
            if let Some(invariant) = run.violated.or(lacks_lock.then_some(UNDER_LOCK)) {
                return Err(Violation::new(invariant, format!("run {place}")));
            }
        }
        Ok(())
    }

    fn is_settled(&self, state: &State) -> bool {
        state.runs.len() == self.plans.len()
            && state.runs.iter().all(|run| run.stored().finished)
            && state.lock_holder.is_none()
    }

    fn is_fault(&self, action: &Action) -> bool {
        use Action::{Command, Crash, Move, StartAndCrash};
        matches!(action, StartAndCrash | Command(..) | Move(_) | Crash)
    }
}
