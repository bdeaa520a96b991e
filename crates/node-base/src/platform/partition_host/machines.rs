//! Lets async code send requests to the state machines of one partition, and await their answers.
//! The machines run on a thread of their own, with their own log and clock. This wrapper matches
//! answers with callers, and tells a request that had no effect from one whose outcome is unknown.
//! Locks, idempotency keys, consumer groups and flows each run on one `Machines`.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering},
    },
    time::Duration,
};

use handfast_core::{id::RequestId, machine::Machine, share::Blocks, time::Now};
use handfast_log::{LogError, NodeLog};
use handfast_runtime::{Addressed, Armed, Callers, Effects, NotTaken, Staged, Waiting};

use super::{Driver, Partition, Recovered, clock::Clock, keep_pruned};
use crate::platform::context::Context;

/// If the log kept the machines waiting for this long, nobody could renew a lease.
const STALL: Duration = Duration::from_millis(500);

/// Machines that answer requests with an `A`. Cheap to clone.
pub struct Machines<M: Machine, A>(Arc<Shared<M, A>>);

/// An answer, or why there is none.
pub type Answered<A> = Result<A, NotAsked>;

struct Shared<M: Machine, A> {
    driver: Driver<M>,
    callers: Callers<(), Answered<A>>,
    clock: Clock,
    /// The number of machines in memory after the last turn.
    in_memory: AtomicUsize,
    context: Context,
    /// The log was closed for a hand-over, after all inputs. So a request without an answer was
    /// only waiting, and has had no effect.
    is_handed_over: AtomicBool,
}

/// Why a machine did not get a request.
#[derive(Debug, thiserror::Error)]
pub enum NotAsked {
    /// It was not taken. Nothing has happened.
    #[error(transparent)]
    NotTaken(#[from] NotTaken),
    /// It was taken, but the log failed or was closed before there was an answer.
    #[error(
        "the node is stopping, or its store is down; whether this was carried out is not known"
    )]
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
    /// Loads the machines with work left. `stamp` is the time of a record, as [`Now::stamp`].
    /// `forget_ends` makes the leases of a machine begin anew at a time, as after a restart. That
    /// is done when a cluster's store was down.
    ///
    /// # Errors
    /// The log could not be read; nothing has happened.
    pub fn open(
        mut log: Box<dyn NodeLog>,
        context: &Context,
        stamp: impl Fn(&M::Record) -> u64,
        forget_ends: fn(&mut M::Live, Now),
    ) -> Result<(Self, Recovered<M>), LogError> {
        let open = log.open_streams()?;
        Self::open_only(log, &open, context, stamp, forget_ends)
    }

    /// As [`Machines::open`], but loads only the machines that `open` names. The others restart at
    /// their next input.
    pub fn open_only(
        mut log: Box<dyn NodeLog>,
        open: &[Arc<str>],
        context: &Context,
        stamp: impl Fn(&M::Record) -> u64,
        forget_ends: fn(&mut M::Live, Now),
    ) -> Result<(Self, Recovered<M>), LogError> {
        let clock = super::lease_clock(&mut *log, &context.ownership, stamp)?;
        let timers = super::clock_of(&context.ownership);
        let mut recovered = Recovered::open_only(log, open, timers, &context.tasks)?;
        if context.ownership.has_epochs() {
            recovered.partition.on_stall(STALL, move |live| forget_ends(live, clock.now()));
        }
        log_damaged(&recovered.damaged);
        let machines = Self(Arc::new(Shared {
            driver: recovered.driver(),
            callers: Callers::default(),
            clock,
            in_memory: AtomicUsize::default(),
            context: context.clone(),
            is_handed_over: AtomicBool::default(),
        }));
        Ok((machines, recovered))
    }

    /// Starts the machines' thread. `on_effects` carries out the effects of a turn on this thread.
    /// `request` is the request that an input wants an answer to. Machines that were closed for
    /// longer than `retention` are forgotten.
    pub fn start(
        &self,
        mut recovered: Recovered<M>,
        retention: Duration,
        mut on_effects: impl FnMut(&mut Partition<M>, Effects<M>) + Send + 'static,
        request: fn(&M::Input) -> Option<RequestId>,
    ) {
        let callers = self.0.callers.clone();
        recovered.partition.on_misfit(Arc::new(move |name, why| {
            tracing::error!(name = &**name, why, "a name cannot be used until a restart");
            // Its callers would wait for ever, and callers are not kept by name.
            callers.leave_all();
        }));
        keep_pruned(&recovered.tasks, recovered.driver(), retention, |_| {});
        let (for_effects, for_refused) = (self.clone(), self.clone());
        recovered.start(
            &self.0.callers,
            move |partition, effects| {
                for_effects.0.in_memory.store(partition.machines().len(), Ordering::Relaxed);
                on_effects(partition, effects);
            },
            move |refused| {
                for refused in refused {
                    let not_asked = if refused.is_elsewhere() {
                        NotTaken::Stopped.into()
                    } else {
                        let name = &*refused.input.stream;
                        let why = refused.why;
                        tracing::error!(name, why, "the records of this name are damaged");
                        NotAsked::Damaged
                    };
                    if let Some(request) = request(&refused.input.input) {
                        for_refused.answer(request, Err(not_asked));
                    }
                }
            },
        );
    }

    /// Finishes the queued inputs, ends the waits of all callers without an answer, and closes the
    /// log.
    pub async fn stop(&self) {
        self.0.driver.stop().await;
        let Context { ownership, tasks, .. } = &self.0.context;
        let is_handed_over = ownership.is_handing_over() && tasks.failure().is_none();
        self.0.is_handed_over.store(is_handed_over, Ordering::Release);
        self.0.callers.leave_all();
    }

    /// As [`Machines::stop`], for a caller that cannot await.
    pub fn stop_blocking(&self) {
        self.0.driver.stop_blocking();
        self.0.callers.leave_all();
    }

    /// The time that the machines are told.
    pub fn now(&self) -> Now {
        self.0.clock.now()
    }

    /// Checks that fewer than `most` machines are in memory.
    ///
    /// # Errors
    /// There are too many, or the machines have stopped.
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
    ///
    /// # Errors
    /// The machine did not answer.
    pub async fn ask(
        &self,
        name: &Arc<str>,
        input: impl FnOnce(RequestId, Now) -> M::Input,
    ) -> Answered<A> {
        self.answered(self.send(name, input)?).await.ok_or(NotAsked::Unknown)?
    }

    /// Waits for an answer. `None` if there is none, also if the store is down.
    pub async fn answered(&self, waiting: Waiting<(), Answered<A>>) -> Option<Answered<A>> {
        let answer = self.0.context.ownership.unless_down(waiting).await?;
        let is_handed_over = || self.0.is_handed_over.load(Ordering::Acquire);
        answer.or_else(|| is_handed_over().then(|| Err(NotTaken::Stopped.into())))
    }

    /// As [`Machines::ask`]. If the returned future is dropped before there is an answer, this
    /// sends what `gone` returns.
    ///
    /// # Errors
    /// The machine did not answer.
    pub async fn ask_or_leave<G: FnOnce(RequestId, Now) -> M::Input>(
        &self,
        name: &Arc<str>,
        input: impl FnOnce(RequestId, Now) -> M::Input,
        gone: G,
    ) -> Answered<A> {
        let waiting = self.send(name, input)?;
        let gone = Some((waiting.request, gone));
        let mut guard = CancelGuard { machines: self, name, gone };
        let answer = self.answered(waiting).await.ok_or(NotAsked::Unknown)?;
        guard.gone = None;
        answer
    }

    /// Sends an input that gets an answer.
    ///
    /// # Errors
    /// The input was not taken.
    pub fn send(
        &self,
        name: &Arc<str>,
        input: impl FnOnce(RequestId, Now) -> M::Input,
    ) -> Result<Waiting<(), Answered<A>>, NotTaken> {
        let waiting = self.0.callers.wait(());
        let stream = Arc::clone(name);
        let input = input(waiting.request, self.now());
        self.0.driver.try_send(Addressed { stream, input, fresh: false })?;
        Ok(waiting)
    }

    /// Sends an input that must arrive, and gets no answer.
    pub fn tell(&self, name: &Arc<str>, input: M::Input) {
        let stream = Arc::clone(name);
        self.0.driver.send_internal(Addressed { stream, input, fresh: false });
    }

    /// Adds the input of a timer after `after_ms`, unless it is disarmed.
    pub fn arm(&self, after_ms: u64, name: Arc<str>, timer: M::Timer) -> Armed {
        self.0.driver.arm(after_ms, name, timer)
    }

    /// Disarms a timer, if it has not fired yet.
    pub fn disarm(&self, armed: Armed) {
        self.0.driver.disarm(armed);
    }

    /// Runs `job` on the machines' thread between two turns.
    ///
    /// # Errors
    /// The job was not taken, the machines stopped first, or the store is down.
    pub async fn visit<T: Send + 'static>(
        &self,
        job: impl FnOnce(&mut Partition<M>) -> T + Send + 'static,
    ) -> Result<T, NotTaken> {
        super::ask(&self.0.context.ownership, &self.0.driver, job).await
    }

    /// Begins to serve more blocks (hash slots), and loads those of their machines that `open`
    /// names.
    pub async fn adopt(&self, blocks: Blocks, open: Vec<Arc<str>>) -> Result<(), NotTaken> {
        let adopt = move |partition: &mut Partition<M>| {
            partition.adopt(blocks, &open).map(|(staged, damaged)| (damaged, staged))
        };
        self.0.driver.change(adopt).await.map(|damaged| log_damaged(&damaged))
    }

    /// Writes and forgets the machines of these blocks, and their timers. Returns the live states.
    pub async fn give_up(&self, blocks: Blocks) -> Result<Vec<M::Live>, NotTaken> {
        let driver = self.0.driver.clone();
        let give_up = move |partition: &mut Partition<M>| {
            let given_up = partition.give_up(blocks, driver.clock().now_ms())?;
            driver.disarm_blocks(blocks);
            Ok((given_up.live, Staged::default()))
        };
        self.0.driver.change(give_up).await
    }

    /// Answers a request, if its caller still waits.
    pub fn answer(&self, request: RequestId, answer: Answered<A>) {
        self.0.callers.answer(request, answer);
    }
}

fn log_damaged(damaged: &[LogError]) {
    for error in damaged {
        tracing::error!(%error, "a name cannot be used, since its records are damaged");
    }
}

/// Tells a machine that its caller has gone, if the request is dropped before its answer.
struct CancelGuard<'a, M: Machine, A: Send + 'static, G: FnOnce(RequestId, Now) -> M::Input> {
    machines: &'a Machines<M, A>,
    name: &'a Arc<str>,
    /// The request, and the function that makes the input to send. `None` once the answer has come.
    gone: Option<(RequestId, G)>,
}

impl<M, A, G> Drop for CancelGuard<'_, M, A, G>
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
