//! Runs a *partition*, which is a set of state machines with their log and their own thread. This
//! module loads the unfinished machines from the log, starts the thread, and reports a failure of
//! the log to the node. Loading and starting are separate steps, so that a feature can first build
//! the code that carries out the machines' effects. The coordinator, a shard and the [`Machines`]
//! of the other features all start here.

mod clock;
mod machines;
mod problems;
mod pruning;

use std::sync::Arc;

use handfast_core::{machine::Machine, share::Blocks};
use handfast_log::{Log as _, LogError, NodeLog};
use handfast_runtime::{Callers, Clock, Effects, NotTaken, Refused, Staged, Starter};

pub use self::{
    machines::{Answered, Machines, NotAsked},
    pruning::keep_pruned,
};
use crate::platform::{
    cluster::ownership::{ClusterRole, Ownership},
    tasks::Tasks,
};

/// The machines of one kind, and their log.
pub type Partition<M> = handfast_runtime::Partition<M, Box<dyn NodeLog>>;

/// Sends inputs to a [`Partition`].
pub type Driver<M> = handfast_runtime::Driver<M, Box<dyn NodeLog>>;

/// A partition that is loaded, but has no thread yet.
pub struct Recovered<M: Machine> {
    /// The machines with work left.
    pub partition: Partition<M>,
    /// An error for each machine that was not loaded, because its records are damaged.
    pub damaged: Vec<LogError>,
    /// The records and effects from restarting the machines, which the thread commits first.
    staged: Staged<M>,
    driver: Driver<M>,
    starter: Starter<M, Box<dyn NodeLog>>,
    tasks: Tasks,
}

impl<M: Machine> Recovered<M> {
    /// Loads the machines with work left.
    ///
    /// # Errors
    /// The log could not be read; nothing has happened.
    pub fn open(mut log: Box<dyn NodeLog>, tasks: &Tasks) -> Result<Self, LogError> {
        let open = log.open_streams()?;
        Self::open_only(log, &open, Clock::default(), tasks)
    }

    /// Loads only the unfinished machines that `open` names. The others stay in the log until they
    /// get an input.
    pub fn open_only(
        log: Box<dyn NodeLog>,
        open: &[Arc<str>],
        clock: Clock,
        tasks: &Tasks,
    ) -> Result<Self, LogError> {
        let (partition, staged, damaged) = Partition::open_only(log, open)?;
        let (driver, starter) = Driver::with_clock(clock);
        Ok(Self { partition, damaged, staged, driver, starter, tasks: tasks.clone() })
    }

    /// In a spread cluster, makes the partition serve no block (hash slot) until it adopts some.
    /// Does nothing elsewhere.
    pub fn begin_without_blocks(&mut self, of: &Ownership) -> Result<(), LogError> {
        let Some(members) = of.members() else { return Ok(()) };
        self.partition.give_up(Blocks::ALL, members.spread.now_ms()).map(drop)
    }

    /// The partition's driver. Inputs wait in it until the start.
    pub fn driver(&self) -> Driver<M> {
        self.driver.clone()
    }

    /// Starts the thread, which [`Driver::stop`] ends. `on_effects` carries out the effects of a
    /// turn, and `on_refused` gets the inputs for damaged machines; both run on that thread.
    ///
    /// If the log fails or the thread panics, the tasks get the failure, and the `callers` get no
    /// answer: the outcome of their requests is not known.
    pub fn start<Q: Copy + Send + 'static, A: Send + 'static>(
        self,
        callers: &Callers<Q, A>,
        on_effects: impl FnMut(&mut Partition<M>, Effects<M>) + Send + 'static,
        on_refused: impl FnMut(Vec<Refused<M>>) + Send + 'static,
    ) {
        let callers = callers.clone();
        let tasks = self.tasks;
        let on_broken = move |error| {
            callers.leave_all();
            tasks.fail(error);
        };
        self.starter.start((self.partition, self.staged), on_effects, on_refused, on_broken);
    }
}

/// The time of day for a partition. The nodes of a storage that is spread all follow its clock.
pub fn clock_of(ownership: &Ownership) -> Clock {
    let spread = ownership.members().map(|members| Arc::clone(&members.spread));
    spread.map_or_else(Clock::default, |spread| Clock::reading(move || spread.now_ms()))
}

/// The clock for the leases of a log. A share follows the store's clock, since its blocks move
/// between nodes.
fn lease_clock<R: serde::de::DeserializeOwned>(
    log: &mut dyn NodeLog,
    ownership: &Ownership,
    stamp: impl Fn(&R) -> u64,
) -> Result<clock::Clock, LogError> {
    match ownership.role() {
        ClusterRole::Share(members) => clock::Clock::of_share(log, &*members.spread),
        ClusterRole::Single | ClusterRole::Owner(_) => clock::Clock::after(log, stamp),
    }
}

/// As [`Driver::ask`], for a job that only reads. It does not wait for a store that is down: the
/// partition then counts as full.
pub async fn ask<M: Machine, T: Send + 'static>(
    ownership: &Ownership,
    driver: &Driver<M>,
    job: impl FnOnce(&mut Partition<M>) -> T + Send + 'static,
) -> Result<T, NotTaken> {
    while_available(ownership, driver.ask(job)).await
}

/// Waits for a job that only reads, unless the store is down.
pub async fn while_available<T>(
    ownership: &Ownership,
    job: impl Future<Output = Result<T, NotTaken>>,
) -> Result<T, NotTaken> {
    ownership.check_available().map_err(|_| NotTaken::Full)?;
    ownership.unless_down(job).await.ok_or(NotTaken::Full)?
}
