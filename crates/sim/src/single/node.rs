//! The node: one machine, its log, and its timers.

use std::{convert::Infallible, hash::Hash};

use handfast_core::{
    machine::{Machine, Output},
    time::{Now, Timer},
};

use crate::{mutants::Functions, sorted::SortedSet};

/// A machine that is told the time with its inputs.
pub trait Timed:
    Machine<
        Timer = Timer,
        Evicted = Infallible,
        Saved: Hash,
        Live: Hash,
        Input: From<Timer> + Hash,
        Effect: Hash,
    >
{
    /// What a node does itself about an effect; `None` if the effect is for the outside.
    fn inside(effect: &Self::Effect) -> Option<Inside>;

    /// The latest time that the machine was told.
    fn now(live: &mut Self::Live) -> &mut Now;

    /// The input that tells the time after a start.
    fn time(now: Now) -> Self::Input;
}

/// What a node does itself.
pub enum Inside {
    /// It arms a timer.
    Arm(Timer),
    /// It disarms all timers.
    Disarm,
    /// It tells the machine the time.
    TellTime,
}

/// What happens to a node whose machine has the input `I`.
#[derive(PartialEq, Eq, Hash)]
pub(super) enum Event<I> {
    Input(I),
    Fire(Timer),
    /// It is told the time, after a start.
    Time(Now),
    /// Time has passed.
    Pass(Now),
    Crash,
}

impl<I: Clone + From<Timer>> Event<I> {
    /// The input of the turn that it causes, if it causes one.
    pub fn input<M: Timed<Input = I>>(&self) -> Option<I> {
        match self {
            Self::Input(input) => Some(input.clone()),
            Self::Fire(timer) => Some((*timer).into()),
            Self::Time(now) => Some(M::time(*now)),
            Self::Pass(_) | Self::Crash => None,
        }
    }
}

/// The records of a turn, and its effects for the outside.
pub(super) type Turned<M> = (Vec<<M as Machine>::Record>, Vec<<M as Machine>::Effect>);

/// A machine as a partition runs it, with the saved state `S` and the live state `L`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Node<S, L> {
    /// The saved state.
    pub saved: S,
    /// The live state.
    pub live: L,
    /// What a crash leaves of `saved`.
    pub durable: S,
    /// The timers that are armed.
    pub timers: SortedSet<Timer>,
    /// Whether it waits to be told the time.
    pub asks_time: bool,
}

impl<S: Clone + Default + Eq, L: Clone + Default + Eq> Node<S, L> {
    /// Takes an input, and syncs. Returns the records, and the effects for the outside.
    pub fn turn<M: Timed<Saved = S, Live = L>>(
        &mut self,
        machine: &Functions<M>,
        input: M::Input,
    ) -> (Vec<M::Record>, Vec<M::Effect>) {
        let mut out = Output::new();
        (machine.step)(&self.saved, &mut self.live, input, &mut out);
        self.take(machine, out)
    }

    pub(super) fn change<M: Timed<Saved = S, Live = L>>(
        &mut self,
        machine: &Functions<M>,
        event: &Event<M::Input>,
    ) -> Turned<M> {
        match event {
            Event::Input(_) => {}
            Event::Fire(timer) => _ = self.timers.remove(timer),
            Event::Time(_) => self.asks_time = false,
            Event::Pass(now) => self.pass::<M>(*now),
            Event::Crash => self.crash(machine),
        }
        event.input::<M>().map(|input| self.turn(machine, input)).unwrap_or_default()
    }

    /// Loses what was not synced, and starts again.
    fn crash<M: Timed<Saved = S, Live = L>>(&mut self, machine: &Functions<M>) {
        let durable = std::mem::take(&mut self.durable);
        *self = Self { saved: durable.clone(), durable, ..Self::default() };
        if M::is_open(&self.saved) {
            let mut out = Output::new();
            (machine.restart)(&self.saved, &mut self.live, &mut out);
            self.take(machine, out);
        }
    }

    /// The timer that fires next, if it is due.
    pub(super) fn due(&self, now: Now) -> Option<Timer> {
        self.timers.first().copied().filter(|timer| timer.0 <= now.ms)
    }

    /// Whether something would be late if time passed.
    pub(super) fn is_busy(&self, now: Now) -> bool {
        self.asks_time || self.due(now).is_some()
    }

    /// Time has passed: lazy records are synced by now. The machine knows the time, as if an input
    /// that changes nothing had told it. So fewer states differ.
    fn pass<M: Timed<Saved = S, Live = L>>(&mut self, now: Now) {
        self.durable.clone_from(&self.saved);
        self.retire::<M>();
        if self.live != L::default() {
            *M::now(&mut self.live) = now;
        }
    }

    fn take<M: Timed<Saved = S, Live = L>>(
        &mut self,
        machine: &Functions<M>,
        out: Output<M>,
    ) -> (Vec<M::Record>, Vec<M::Effect>) {
        let (records, mut effects, is_forced) = out.into_parts();
        for record in &records {
            machine.apply_checked(&mut self.saved, record);
        }
        if is_forced {
            self.durable = self.saved.clone();
        }
        effects.retain(|effect| {
            match M::inside(effect) {
                None => return true,
                Some(Inside::Arm(timer)) => drop(self.timers.insert(timer)),
                Some(Inside::Disarm) => self.timers.clear(),
                Some(Inside::TellTime) => self.asks_time = true,
            }
            false
        });
        self.retire::<M>();
        (records, effects)
    }

    /// A partition drops such a machine from memory.
    fn retire<M: Timed<Saved = S, Live = L>>(&mut self) {
        if !M::is_open(&self.saved) && M::is_idle(&self.live) && self.durable == self.saved {
            self.live = L::default();
        }
    }
}
