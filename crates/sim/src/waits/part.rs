//! The branches of a case, and the request that the machine gets for them.

use handfast_core::{
    id::{RequestId, RunId},
    plan::{Call, Calls, Kind, Patience, Planned, Poll, Terms},
    rules::{ForEach, Rules, Time},
    transaction::{AckWhen, Begin, Branch, Index},
    work::{Sql, Statement, Work},
};

use super::{Case, TICK_MS};
use crate::world::STEP_TRIES_MAX;

pub(super) const RUN: RunId = RunId { epoch: 1, number: 1 };
/// The request that begins the run.
pub(super) const CALLER: RequestId = RequestId(0);

/// A branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Part {
    /// What it does.
    pub does: Does,
    /// Whether it has a condition, which may hold, skip it, or fail.
    pub has_condition: bool,
    /// Whether it is the point of no return.
    pub no_return: bool,
    /// Whether it runs beside the branch before it, and not after it.
    pub is_beside: bool,
    /// Its list, if it is called for each item.
    pub list: Option<List>,
    /// Whether the run goes on if its service refuses it.
    pub continues_on_refusal: bool,
    /// Whether it runs only if the branch before it is refused.
    pub is_fallback: bool,
    /// Whether it is a delivery that is made after an abort.
    pub on_abort: bool,
    /// Whether the two senders of its signal use different names.
    pub has_two_signals: bool,
    /// Whether it waits for the same signals as the last wait before it.
    pub shares_signals: bool,
}

/// The items of a branch.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct List {
    /// How many there are.
    pub count: u8,
    /// How many may be called at once.
    pub at_once: u8,
}

/// What a branch does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Does {
    /// A step that is answered at once.
    Step,
    /// A step whose service accepts its calls, and replies later.
    Later,
    /// A step whose service accepts its do, and is then polled until a rule matches.
    Polled,
    /// The same at a service that begins another job for a repeated do.
    Jobs,
    /// A step whose undo needs its output, with `without_output: continue`.
    NeedsOutput,
    /// SQL that prepares, and has an output.
    Prepare,
    /// A reservation at a service.
    Reserve,
    /// Waits for a step of the clock.
    Sleep,
    /// Waits until a fixed time, which may have passed when its turn comes.
    Until,
    /// Waits for a signal.
    Signal(Timeout),
    /// A delivery.
    Deliver,
    /// A delivery that leaves after a step of the clock.
    Delayed,
}

/// What happens if a signal does not come.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Timeout {
    /// The run waits for ever.
    Never,
    /// It aborts.
    Aborts,
    /// It goes on.
    Continues,
}

impl Part {
    /// A branch without a condition, after all before it.
    pub const fn of(does: Does) -> Self {
        Self {
            does,
            has_condition: false,
            no_return: false,
            is_beside: false,
            list: None,
            continues_on_refusal: false,
            is_fallback: false,
            on_abort: false,
            has_two_signals: false,
            shares_signals: false,
        }
    }

    pub(super) fn kind(&self) -> Kind {
        match self.does {
            Does::Prepare | Does::Reserve => Kind::Prepare,
            Does::Deliver | Does::Delayed => Kind::Deliver,
            _ => Kind::Step,
        }
    }

    pub(super) fn is_polled(&self) -> bool {
        matches!(self.does, Does::Polled | Does::Jobs)
    }

    pub(super) fn is_wait(&self) -> bool {
        matches!(self.does, Does::Sleep | Does::Until | Does::Signal(_))
    }

    /// Whether its time is a fixed one, which may have passed when its turn comes. A signal's
    /// timeout is such a time if the wait has a condition.
    pub(super) fn has_until(&self) -> bool {
        let times_out = matches!(self.does, Does::Signal(_)) && self.is_timed();
        self.does == Does::Until || times_out && self.has_condition
    }

    pub(super) fn is_timed(&self) -> bool {
        self.does == Does::Delayed || self.is_wait() && self.does != Does::Signal(Timeout::Never)
    }

    /// `names` are those of the two senders' signals.
    fn rules(&self, names: [String; 2]) -> Rules {
        let time = match self.has_until() {
            true => Some(Time::Until(String::new())),
            false => self.is_timed().then_some(Time::AfterMs(TICK_MS)),
        };
        Rules {
            only_if: (self.has_condition || self.is_fallback).then(String::new),
            wait: self.is_wait(),
            signal: matches!(self.does, Does::Signal(_)).then(|| names[0].clone()),
            signals: if self.has_two_signals { names.into() } else { Vec::new() },
            time,
            continues: self.does == Does::Signal(Timeout::Continues),
            reply_within_ms: (self.does == Does::Later).then_some(TICK_MS),
            no_return: self.no_return,
            continues_on_refusal: self.continues_on_refusal,
            on_abort: self.on_abort,
            for_each: self.list.map(|list| ForEach::new(String::new(), list.at_once.into())),
            ..Rules::default()
        }
    }

    fn work(&self) -> Work {
        if self.does == Does::Prepare {
            return Work::Sql(Sql { statements: vec![Statement::default()], ..Sql::default() });
        }
        let has_undo = self.kind() != Kind::Deliver && !self.is_wait() && !self.no_return;
        let calls = Calls {
            undo: has_undo.then(Call::default),
            poll: self.is_polled().then(|| Poll::new(Call::default(), 1, u64::MAX).into()),
            continues_without_output: self.does == Does::NeedsOutput,
            ..Calls::default()
        };
        Work::Calls(calls.into())
    }
}

impl Case {
    /// The waits that have the same signals as this one, in their order.
    pub(super) fn waits_with(&self, at: Index) -> Vec<Index> {
        let waits = (0..).zip(&self.branches).filter(|(_, it)| matches!(it.does, Does::Signal(_)));
        let waits: Vec<(Index, _)> = waits.collect();
        let mut groups = waits.chunk_by(|_, (_, next)| next.shares_signals);
        let group = groups.find(|group| group.iter().any(|(other, _)| *other == at));
        group.map_or(vec![at], |group| group.iter().map(|(at, _)| *at).collect())
    }

    /// The name of the signal that the sender with this number sends to a wait.
    pub(super) fn signal_name(&self, at: Index, number: u8) -> String {
        match (self.waits_with(at)[0], self.branches[usize::from(at)].has_two_signals) {
            (first, true) => format!("{first}-{number}"),
            (first, false) => first.to_string(),
        }
    }

    /// The branches that must be over before one begins. Deliveries come last in a case.
    pub(super) fn before(&self, at: Index) -> impl Iterator<Item = Index> {
        let first = (0..=at).rev().find(|at| !self.branches[usize::from(*at)].is_beside);
        let is_delivery = self.branches[usize::from(at)].kind() == Kind::Deliver;
        let is_voter = |at: Index| self.branches[usize::from(at)].kind() != Kind::Deliver;
        (0..at).filter(move |other| Some(*other) < first || is_delivery && is_voter(*other))
    }

    /// Each branch uses the outputs of all before it, so that its calls show them.
    fn branch(&self, at: Index, part: &Part) -> Branch {
        let is_delivery = |at: &Index| self.branches[usize::from(*at)].kind() == Kind::Deliver;
        let few = |all| Patience { attempts: Some(STEP_TRIES_MAX), within_ms: None, ..all };
        let own = (part.does == Does::NeedsOutput).then_some(at);
        let planned = Planned {
            kind: part.kind(),
            after: self.before(at).filter(|other| is_delivery(other) == is_delivery(&at)).collect(),
            overtakes_commits: false,
            uses: self.before(at).filter(|other| !is_delivery(other)).chain(own).collect(),
            patience: few(Patience::STEP),
            persistence: few(Patience::UNTIL_DONE),
            work: part.work(),
            joined_by: None,
        };
        let resource = if part.is_wait() { String::new() } else { at.to_string() };
        Branch { name: at.to_string(), resource, planned }
    }

    pub(super) fn request(&self) -> Begin {
        let parts = || (0..).zip(&self.branches);
        let rules =
            parts().map(|(at, part)| (at, part.rules([1, 2].map(|it| self.signal_name(at, it)))));
        let terms = Terms {
            timeout_ms: 1,
            deadline_ms: self.deadline.then_some(TICK_MS),
            rules: rules.filter(|(_, rules)| *rules != Rules::default()).collect(),
            ..Terms::default()
        };
        Begin {
            request: CALLER,
            run: RUN,
            fingerprint: String::new(),
            branches: parts().map(|(at, part)| self.branch(at, part)).collect(),
            one_phase: false,
            timeout_ms: terms.timeout_ms,
            ack: AckWhen::Decided,
            hold: false,
            in_order: false,
            protocol: None,
            terms: Some(terms),
        }
    }
}
