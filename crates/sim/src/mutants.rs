//! Mutants: the production machines with a known mistake. A check that finds none of them proves
//! nothing, so tests define many.

use std::{cell::Cell, marker::PhantomData, ptr::fn_addr_eq};

use handfast_core::{
    lock,
    machine::{Machine, Misfit, Output, Summary},
    shard, transaction,
};

/// A known mistake.
pub struct Mutant {
    /// What is wrong.
    pub name: &'static str,
    /// In transactions.
    pub transaction: Functions<transaction::Transaction>,
    /// In shards.
    pub shard: Functions<shard::Shard>,
    /// In what is around the machines.
    pub outside: Option<Outside>,
}

/// A mistake outside of the machines.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Outside {
    /// A gid that is not in memory is not looked for in the log.
    TakenForNew,
    /// A gid that is begun again gets the run id that it had before.
    RunUsedAgain,
    /// A participant commits the branches of all runs of a transaction.
    AnyRunCommits,
    /// A participant that acknowledges the abort of an unknown branch lets it prepare later.
    NoFence,
    /// A search for orphans lists the active runs before the prepared branches.
    ActiveBeforePrepared,
}

/// The type of [`Machine::step`].
pub type Step<M> =
    fn(&<M as Machine>::Saved, &mut <M as Machine>::Live, <M as Machine>::Input, &mut Output<M>);

/// The functions of [`Machine`] that a mutant can replace.
pub struct Functions<M: Machine> {
    /// Replaces [`Machine::step`].
    pub step: Step<M>,
    /// Replaces [`Machine::apply`].
    pub apply: fn(&mut M::Saved, &M::Record),
    /// Replaces [`Machine::restart`].
    pub restart: fn(&M::Saved, &mut M::Live, &mut Output<M>),
    /// Replaces [`Machine::restore`].
    pub restore: fn(&M::Saved, M::Evicted) -> M::Live,
}

impl<M: Machine> Functions<M> {
    /// Those of production.
    pub const RIGHT: Self =
        Self { step: M::step, apply: M::apply, restart: M::restart, restore: M::restore };

    /// Applies a record, for models that have no partition.
    ///
    /// # Panics
    /// If a record of the production machine does not fit. That of a mutant is applied, because
    /// the invariants must find its mistake without this help.
    pub fn apply_checked(&self, saved: &mut M::Saved, record: &M::Record) {
        if let Err(Misfit(why)) = M::check(saved, record) {
            let is_right = fn_addr_eq(self.step, Self::RIGHT.step)
                && fn_addr_eq(self.apply, Self::RIGHT.apply)
                && fn_addr_eq(self.restart, Self::RIGHT.restart);
            assert!(!is_right, "{record:?} does not fit ({why}): {saved:?}");
        }
        (self.apply)(saved, record);
    }
}

impl Mutant {
    /// Nothing is wrong.
    pub const NONE: Self = Self {
        name: "nothing",
        transaction: Functions::RIGHT,
        shard: Functions::RIGHT,
        outside: None,
    };
}

impl std::fmt::Debug for Mutant {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.name)
    }
}

thread_local! {
    static MUTANT: Cell<&'static Mutant> = const { Cell::new(&Mutant::NONE) };
}

/// Chooses what the machines of this thread do wrong from now on.
pub(crate) fn choose(mutant: Option<&'static Mutant>) {
    MUTANT.set(mutant.unwrap_or(&Mutant::NONE));
}

/// A machine with the functions of the chosen mutant.
#[derive(Clone)]
pub(crate) struct Mutable<M>(PhantomData<M>);

pub(crate) type Transaction = Mutable<transaction::Transaction>;
pub(crate) type Shard = Mutable<shard::Shard>;
pub(crate) type Lock = Mutable<lock::Lock>;

/// Finds a machine's functions in a mutant.
pub(crate) trait Replaced: Machine + Sized {
    fn of(mutant: &'static Mutant) -> &'static Functions<Self>;
}

impl Replaced for transaction::Transaction {
    fn of(mutant: &'static Mutant) -> &'static Functions<Self> {
        &mutant.transaction
    }
}

impl Replaced for lock::Lock {
    fn of(_: &'static Mutant) -> &'static Functions<Self> {
        &Functions::RIGHT
    }
}

impl Replaced for shard::Shard {
    fn of(mutant: &'static Mutant) -> &'static Functions<Self> {
        &mutant.shard
    }
}

impl<M: Replaced> Mutable<M> {
    fn pass_on(own: Output<M>, out: &mut Output<Self>) {
        let (records, effects, forced) = own.into_parts();
        for record in records {
            if forced { out.force(record) } else { out.note(record) }
        }
        effects.into_iter().for_each(|effect| out.effect(effect));
    }
}

impl<M: Replaced> Machine for Mutable<M> {
    type Saved = M::Saved;
    type Live = M::Live;
    type Evicted = M::Evicted;
    type Input = M::Input;
    type Timer = M::Timer;
    type Record = M::Record;
    type Effect = M::Effect;

    const SNAPSHOT_RECORDS_MIN: u64 = M::SNAPSHOT_RECORDS_MIN;

    fn step(saved: &M::Saved, live: &mut M::Live, input: M::Input, out: &mut Output<Self>) {
        let mut own = Output::new();
        (M::of(MUTANT.get()).step)(saved, live, input, &mut own);
        Self::pass_on(own, out);
    }

    /// The invariants must find a mutant without this help.
    fn check(saved: &M::Saved, record: &M::Record) -> Result<(), Misfit> {
        match M::check(saved, record) {
            Err(_) if MUTANT.get().name != Mutant::NONE.name => Ok(()),
            checked => checked,
        }
    }

    fn apply(saved: &mut M::Saved, record: &M::Record) {
        (M::of(MUTANT.get()).apply)(saved, record);
    }

    fn restart(saved: &M::Saved, live: &mut M::Live, out: &mut Output<Self>) {
        let mut own = Output::new();
        (M::of(MUTANT.get()).restart)(saved, live, &mut own);
        Self::pass_on(own, out);
    }

    fn is_open(saved: &M::Saved) -> bool {
        M::is_open(saved)
    }

    fn is_kept(saved: &M::Saved) -> bool {
        M::is_kept(saved)
    }

    fn is_idle(live: &M::Live) -> bool {
        M::is_idle(live)
    }

    fn evict(saved: &M::Saved, live: &M::Live) -> Option<M::Evicted> {
        M::evict(saved, live)
    }

    fn restore(saved: &M::Saved, evicted: M::Evicted) -> M::Live {
        (M::of(MUTANT.get()).restore)(saved, evicted)
    }

    fn summary(saved: &M::Saved) -> Summary {
        M::summary(saved)
    }

    fn snapshot(saved: &M::Saved) -> Option<M::Record> {
        M::snapshot(saved)
    }
}
