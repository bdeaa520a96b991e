//! Machines of one kind, with a log and a clock of their own. Locks, idempotency keys and
//! consumer groups run on it.

mod clock;

use std::{
    path::Path,
    sync::{
        Arc, OnceLock, Weak,
        atomic::{AtomicUsize, Ordering},
    },
    time::{Duration, Instant},
};

use handfast_core::{
    id::{Cluster, RequestId},
    machine::Machine,
    time::Now,
};
use handfast_log::{LogError, Sqlite, SqliteOptions};
use handfast_runtime::{Addressed, Armed, Callers, Driver, Effects, NotTaken, Staged, Waiting};

use self::clock::Clock;
use crate::{
    Partition,
    pruning::{self, Unpruned},
};

/// How often old machines are pruned.
const PRUNE_EVERY: Duration = Duration::from_secs(60);

/// Machines that answer requests with an `A`. Cheap to clone.
pub(crate) struct Machines<M: Machine, A>(Arc<Shared<M, A>>);

/// An answer, or why there is none.
pub(crate) type Answered<A> = Result<A, NotAsked>;

struct Shared<M: Machine, A> {
    driver: OnceLock<Driver<M, Sqlite>>,
    callers: Callers<(), Answered<A>>,
    clock: Clock,
    /// The number of machines in memory after the last turn.
    in_memory: AtomicUsize,
}

/// The partition, and what must be done first.
pub(crate) type Recovered<M> = (Partition<M>, Staged<M>);

/// Why a machine did not get a request.
#[derive(Debug, thiserror::Error)]
pub(crate) enum NotAsked {
    /// It was not taken. Nothing has happened.
    #[error(transparent)]
    NotTaken(#[from] NotTaken),
    /// It was taken, but the log failed or was closed before there was an answer.
    #[error("the node is stopping; whether this was carried out is not known")]
    Unknown,
    /// The machine's records are damaged.
    #[error("its records are damaged")]
    Damaged,
}

impl<M: Machine, A> Clone for Machines<M, A> {
    fn clone(&self) -> Self {
        Self(Arc::clone(&self.0))
    }
}

impl<M: Machine, A: Send + 'static> Machines<M, A> {
    /// Opens the log in `dir`, and loads the machines with work left. `stamp` is the time of a
    /// record, as [`Now::stamp`].
    ///
    /// # Errors
    /// The log could not be opened; nothing has happened.
    pub fn open(
        dir: &Path,
        cluster: &Cluster,
        stamp: impl Fn(&M::Record) -> u64,
    ) -> Result<(Self, Recovered<M>), LogError> {
        let options = SqliteOptions { cluster: Some(cluster.clone()), ..SqliteOptions::default() };
        let mut log = Sqlite::open(dir, options)?;
        let clock = Clock::after(&mut log, stamp)?;
        let (partition, staged, damaged) = Partition::open_undamaged(log)?;
        for error in damaged {
            tracing::error!(%error, "a name cannot be used, since its records are damaged");
        }
        let machines = Self(Arc::new(Shared {
            driver: OnceLock::new(),
            callers: Callers::default(),
            clock,
            in_memory: AtomicUsize::default(),
        }));
        Ok((machines, (partition, staged)))
    }

    /// Starts the machines' thread. `on_effects` carries out the effects of a turn on this thread.
    /// `request` is the request that an input wants an answer to. Machines that were closed for
    /// longer than `retention` are forgotten. Must run inside tokio.
    pub fn start(
        &self,
        recovered: Recovered<M>,
        retention: Duration,
        mut on_effects: impl FnMut(&mut Partition<M>, Effects<M>) + Send + 'static,
        request: fn(&M::Input) -> Option<RequestId>,
        on_broken: impl FnOnce(LogError) + Send + 'static,
    ) {
        let (for_effects, for_refused, for_broken) = (self.clone(), self.clone(), self.clone());
        let driver = Driver::start(
            recovered,
            move |partition, effects| {
                for_effects.0.in_memory.store(partition.machines().len(), Ordering::Relaxed);
                on_effects(partition, effects);
            },
            move |refused| {
                for refused in refused {
                    let (name, why) = (&*refused.input.stream, refused.why);
                    tracing::error!(name, why, "the records of this name are damaged");
                    if let Some(request) = request(&refused.input.input) {
                        for_refused.answer(request, Err(NotAsked::Damaged));
                    }
                }
            },
            move |error| {
                for_broken.0.callers.leave_all();
                on_broken(error);
            },
        );
        drop(self.0.driver.set(driver));
        tokio::spawn(prune(Arc::downgrade(&self.0), retention));
    }

    /// Finishes what was asked for, ends the waits of all who have no answer, and closes the log.
    pub async fn stop(&self) {
        self.driver().stop().await;
        self.0.callers.leave_all();
    }

    /// Blocks until the driver is stored, which happens just after its thread has started.
    fn driver(&self) -> &Driver<M, Sqlite> {
        self.0.driver.wait()
    }

    pub fn now(&self) -> Now {
        self.0.clock.now()
    }

    /// Checks that fewer machines than this are in memory.
    pub async fn check_room(&self, most: usize) -> Result<(), NotTaken> {
        // After turns without effects there may be fewer.
        if self.0.in_memory.load(Ordering::Relaxed) >= most
            && self.visit(|partition| partition.machines().len()).await? >= most
        {
            return Err(NotTaken::Full);
        }
        Ok(())
    }

    /// Sends an input, and waits for the answer.
    pub async fn ask(
        &self,
        name: &Arc<str>,
        input: impl FnOnce(RequestId, Now) -> M::Input,
    ) -> Answered<A> {
        self.send(name, input)?.await.ok_or(NotAsked::Unknown)?
    }

    /// As [`Machines::ask`]. If the returned future is dropped before there is an answer, this
    /// sends what `gone` returns.
    pub async fn ask_or_leave<G: FnOnce(RequestId, Now) -> M::Input>(
        &self,
        name: &Arc<str>,
        input: impl FnOnce(RequestId, Now) -> M::Input,
        gone: G,
    ) -> Answered<A> {
        let waiting = self.send(name, input)?;
        let gone = Some((waiting.request, gone));
        let mut leaving = Leaving { machines: self, name, gone };
        let answer = waiting.await;
        leaving.gone = None;
        answer.ok_or(NotAsked::Unknown)?
    }

    /// Sends an input that gets an answer.
    pub fn send(
        &self,
        name: &Arc<str>,
        input: impl FnOnce(RequestId, Now) -> M::Input,
    ) -> Result<Waiting<(), Answered<A>>, NotTaken> {
        let waiting = self.0.callers.wait(());
        let (stream, input) = (Arc::clone(name), input(waiting.request, self.now()));
        self.driver().try_send(Addressed { stream, input, fresh: false })?;
        Ok(waiting)
    }

    /// Sends an input that must arrive, and gets no answer.
    pub fn tell(&self, name: &Arc<str>, input: M::Input) {
        let stream = Arc::clone(name);
        self.driver().send_internal(Addressed { stream, input, fresh: false });
    }

    /// Adds the input of a timer after `after_ms`, unless it is disarmed.
    pub fn arm(&self, after_ms: u64, name: Arc<str>, timer: M::Timer) -> Armed {
        self.driver().arm(after_ms, name, timer)
    }

    /// Disarms a timer, if it has not fired yet.
    pub fn disarm(&self, armed: Armed) {
        self.driver().disarm(armed);
    }

    /// Runs `job` on the machines' thread between two turns.
    pub async fn visit<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Partition<M>) -> T + Send + 'static,
    ) -> Result<T, NotTaken> {
        self.driver().ask(job).await
    }

    /// Answers a request, if its caller still waits.
    pub fn answer(&self, request: RequestId, answer: Answered<A>) {
        self.0.callers.answer(request, answer);
    }
}

/// A request that waits for its answer.
struct Leaving<'a, M: Machine, A: Send + 'static, G: FnOnce(RequestId, Now) -> M::Input> {
    machines: &'a Machines<M, A>,
    name: &'a Arc<str>,
    /// What to send if it is dropped.
    gone: Option<(RequestId, G)>,
}

impl<M, A, G> Drop for Leaving<'_, M, A, G>
where
    M: Machine,
    A: Send + 'static,
    G: FnOnce(RequestId, Now) -> M::Input,
{
    fn drop(&mut self) {
        if let Some((request, gone)) = self.gone.take() {
            self.machines.tell(self.name, gone(request, self.machines.now()));
        }
    }
}

/// Forgets machines that were closed for longer than `retention`.
async fn prune<M: Machine, A>(machines: Weak<Shared<M, A>>, retention: Duration) {
    let mut last = Instant::now();
    loop {
        tokio::time::sleep(PRUNE_EVERY).await;
        let Some(shared) = machines.upgrade() else { return };
        let passed = last.elapsed();
        last += passed;
        match pruning::prune(shared.driver.wait(), passed, retention).await {
            Ok(_) => {}
            Err(Unpruned::Log(error)) => tracing::error!(%error, "old records were not pruned"),
            Err(Unpruned::NotTaken(_)) => return,
        }
    }
}
