//! The machine and its log. Each of its states has a number, and each turn is taken only once.

use std::{collections::HashMap, rc::Rc};

use foldhash::fast::FixedState;
use handfast_core::{
    machine::{Machine, Output},
    transaction::{Decision, Effect, Input, Known, Live, Reason, Saved, Transaction},
};
use indexmap::IndexMap;

use crate::{mutants::Functions, world::STEP_TRIES_MAX};

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub(super) struct Node {
    pub saved: Saved,
    pub live: Live,
    /// What a crash leaves of `saved`.
    pub durable: Saved,
}

/// What happens to a node.
#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Event {
    Input(Box<Input>),
    Flush,
    /// It dies and starts again. To die within a turn is to die before it, or after it while its
    /// calls have not arrived.
    Crash,
    /// It dies when only so many records of its turn are written, and starts again.
    Torn(Box<Input>, usize),
}

/// The number of the state after a turn, what has left, and how many records the turn has made.
type Turned = (usize, Rc<[Effect]>, usize);

/// Which promises to the runtime a state keeps, and what else is computed once for it.
#[derive(Clone, Copy)]
pub(super) struct Kept {
    /// The machine is the same after an eviction.
    pub eviction: bool,
    /// If it says that it sleeps, a start need not load it before that time.
    pub sleep: bool,
    /// Whether records wait for a sync.
    pub has_notes: bool,
}

pub(super) struct Nodes {
    machine: &'static Functions<Transaction>,
    all: IndexMap<Rc<Node>, Kept, FixedState>,
    turns: HashMap<(usize, Event), Turned, FixedState>,
}

impl Nodes {
    /// The node without a transaction has the number 0.
    pub fn new(machine: &'static Functions<Transaction>) -> Self {
        let kept = Kept { eviction: true, sleep: true, has_notes: false };
        let all = [(Rc::default(), kept)].into_iter().collect();
        Self { machine, all, turns: HashMap::default() }
    }

    pub fn get(&self, number: usize) -> Rc<Node> {
        Rc::clone(self.all.get_index(number).expect("it has this number").0)
    }

    pub fn kept(&self, number: usize) -> Kept {
        self.all[number]
    }

    pub fn turn(&mut self, number: usize, event: Event) -> Turned {
        let key = (number, event);
        if let Some(turned) = self.turns.get(&key) {
            return turned.clone();
        }
        let mut node = Node::clone(&self.get(number));
        let (effects, records) = node.turn(self.machine, key.1.clone());
        let evicted = Transaction::evict(&node.saved, &node.live);
        let is_same = node.saved != node.durable
            || evicted.is_none_or(|it| (self.machine.restore)(&node.saved, it) == node.live);
        node.simplify();
        let entry = self.all.entry(Rc::new(node));
        let turned = (entry.index(), effects.into(), records);
        let kept = entry.or_insert_with_key(|node| Kept {
            eviction: true,
            sleep: node.may_sleep(self.machine),
            has_notes: node.saved != node.durable,
        });
        kept.eviction &= is_same;
        self.turns.entry(key).or_insert(turned).clone()
    }
}

impl Node {
    /// The durable decision.
    pub fn decision(&self) -> Option<&Decision> {
        self.durable.known.as_ref()?.decision.as_ref()
    }

    /// Why it is aborted, if that is durable.
    pub fn aborted(&self) -> Option<&Reason> {
        match self.decision()? {
            Decision::Abort(reason) => Some(reason),
            Decision::Commit => None,
        }
    }

    pub fn is_finished(&self) -> bool {
        self.saved.known.as_ref().is_some_and(|known| known.finished)
    }

    /// Whether a restart only arms timers, and none before the time until which the run sleeps.
    fn may_sleep(&self, machine: &Functions<Transaction>) -> bool {
        let Some(until_ms) = self.durable.known.as_ref().and_then(Known::asleep_until) else {
            return true;
        };
        let mut out = Output::new();
        (machine.restart)(&self.durable, &mut Live::default(), &mut out);
        let (records, effects, _) = out.into_parts();
        let is_later =
            |it: &Effect| matches!(it, Effect::ArmAt { at_ms, .. } if *at_ms >= until_ms);
        records.is_empty() && effects.iter().all(is_later)
    }

    fn turn(&mut self, machine: &Functions<Transaction>, event: Event) -> (Vec<Effect>, usize) {
        let mut out = Output::new();
        match event {
            Event::Input(input) => (machine.step)(&self.saved, &mut self.live, *input, &mut out),
            Event::Flush => self.durable = self.saved.clone(),
            Event::Torn(input, written) => {
                (machine.step)(&self.saved, &mut self.live, *input, &mut out);
                let records = out.into_parts().0;
                records[..written].iter().for_each(|it| machine.apply_checked(&mut self.saved, it));
                self.durable = self.saved.clone();
                return self.turn(machine, Event::Crash);
            }
            Event::Crash => {
                (self.saved, self.live) = (self.durable.clone(), Live::default());
                (machine.restart)(&self.saved, &mut self.live, &mut out);
            }
        }
        let (records, effects, is_forced) = out.into_parts();
        records.iter().for_each(|record| machine.apply_checked(&mut self.saved, record));
        if is_forced {
            self.durable = self.saved.clone();
        }
        (effects, records.len())
    }

    /// Drops what decides nothing, so that fewer states differ.
    fn simplify(&mut self) {
        for known in [&mut self.saved.known, &mut self.durable.known].into_iter().flatten() {
            if let Some(Decision::Abort(reason)) = &mut known.decision {
                reason.refusal.message.clear();
            }
            known.branches.iter_mut().for_each(|branch| branch.is_tried = false);
        }
        for progress in &mut self.live.progress {
            progress.tries = progress.tries.min(STEP_TRIES_MAX);
            (progress.unsent, progress.spent_ms) = (0, 0);
            (progress.last_answer, progress.tried) = (None, None);
        }
        self.live.waiters.dedup();
    }
}
