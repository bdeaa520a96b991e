//! The node's handling of restarts, repeated starts and signals. Anything may happen between two
//! stages of a request.

use handfast_core::{
    transaction::{Command, Decision},
    tries::{TryState, TryVerdict, judge},
    vote::Proof,
};

use super::{
    run::SIGNAL,
    world::{Mistake, NEWEST, Restarts, State, TRIES},
};

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub enum Purpose {
    Restart,
    Start,
    Signal,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
enum Stage {
    /// Sends `Command::Restart` to the try.
    Record,
    /// Begins the try, unless it exists.
    Begin,
    /// Takes the try's outcome, or gives it the signal, unless it has a next try.
    Visit,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Request {
    pub purpose: Purpose,
    stage: Stage,
    /// The try that the stage concerns, from 0.
    at: usize,
    /// The newest try when a customer sent the request. No older one may answer it.
    newest: usize,
}

impl Request {
    fn then(self, stage: Stage, at: usize) -> Option<Self> {
        Some(Self { stage, at, ..self })
    }
}

/// Each function returns the rest of its request, or `None` when that is answered.
impl Restarts {
    pub fn check_restart(&self, state: &mut State, at: usize) -> Option<Request> {
        let request = Request { purpose: Purpose::Restart, stage: Stage::Record, at, newest: 0 };
        let run = state.tries[at].as_ref()?;
        if run.known().next_try().is_some() {
            if self.makes(Mistake::NextFreeNumber) {
                let free = (at..TRIES).find(|other| state.begun[*other] == 0)?;
                return request.then(Stage::Begin, free);
            }
            return request.then(Stage::Begin, at + 1);
        }
        let may_restart = match self.makes(Mistake::UndosNotAwaited) {
            true => matches!(run.known().decision, Some(Decision::Abort(_))),
            false => run.known().check_restart(&run.live).is_ok(),
        };
        let others = state.runs().filter(|(other, _)| *other != at);
        let others: Vec<_> = others.map(|(at, run)| (at, TryState::of(run.stored()))).collect();
        if !may_restart || judge(at + 1, &others) != TryVerdict::Run {
            return None;
        }
        if self.makes(Mistake::BeginBeforeRecord) {
            self.begin(state, at + 1);
        }
        Some(request)
    }

    /// A customer knows only the gid of the first try.
    pub fn look_up(&self, state: &State, purpose: Purpose) -> Option<Request> {
        let last = state.runs().last();
        let newest = last.map_or(0, |(at, run)| at + usize::from(run.known().next_try().is_some()));
        let request = Request { purpose, stage: Stage::Visit, at: 0, newest };
        match last {
            Some((at, _))
                if state.tries[0].is_none() && !self.makes(Mistake::LaterTriesIgnored) =>
            {
                request.then(Stage::Visit, at)
            }
            _ if purpose == Purpose::Start => request.then(Stage::Begin, 0),
            _ => Some(request),
        }
    }

    pub fn advance(&self, state: &mut State, request: Request) -> Option<Request> {
        let Request { purpose, stage, at, .. } = request;
        match stage {
            Stage::Record => {
                let is_recorded = state.run_mut(at).record_restart(self.mistake);
                request.then(Stage::Begin, at + 1).filter(|_| is_recorded)
            }
            Stage::Begin => {
                if at == 0 || !state.has_old_restart[at - 1] || self.makes(Mistake::AgeIgnored) {
                    self.begin(state, at);
                }
                request.then(Stage::Visit, at).filter(|_| purpose == Purpose::Start)
            }
            Stage::Visit => self.visit(state, request),
        }
    }

    /// If the try is missing, the customer is told that the result is not known.
    fn visit(&self, state: &mut State, request: Request) -> Option<Request> {
        let Request { purpose, at, newest, .. } = request;
        let is_restarted = state.tries[at].as_ref()?.known().next_try().is_some();
        if is_restarted && !self.makes(Mistake::NextTryIgnored) {
            let stage = if purpose == Purpose::Start { Stage::Begin } else { Stage::Visit };
            return request.then(stage, at + 1);
        }
        state.require(at >= newest, NEWEST);
        if purpose == Purpose::Signal {
            let signal = Command::Signal { name: SIGNAL.into(), data: Proof::default(), now_ms: 0 };
            state.run_mut(at).command(signal);
        }
        None
    }
}
