//! Runs a handler for the events of a group.

mod handler;
mod outage;

use std::{
    collections::BTreeMap,
    fmt::Display,
    mem,
    pin::pin,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::Relaxed},
    },
    time::Duration,
};

use futures_util::{
    FutureExt as _, StreamExt as _,
    future::{Fuse, FusedFuture as _, join},
    stream::FuturesUnordered,
};
use parking_lot::Mutex;
use tokio::{
    sync::{
        Semaphore,
        mpsc::{UnboundedReceiver, UnboundedSender, unbounded_channel},
    },
    time::{Instant, sleep},
};

use self::outage::Probe;
use super::Group;
use crate::{
    Error,
    connection::backoff::{Backoff, jitter},
    lock::{clock, new_owner},
    shutdown::{shutdown_signal, warn_if_spawned},
    transactions::transaction::ms,
    wire::{EventFailed, EventsDone, GroupSettings, TakeEvents, TakenEvent, TakenEvents, Upcast},
};

/// How long one request waits for events. Some proxies cut requests after a minute or sooner.
const WAIT: Duration = Duration::from_secs(20);
/// The wait after an error that may pass.
const PAUSE: Duration = Duration::from_secs(1);
/// The longest time between two looks at the clock, which goes on while the machine is suspended.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// A worker of a consumer group.
#[must_use = "it does nothing until it runs"]
pub struct Worker {
    group: Group,
    name: String,
    batch: usize,
    parallel: usize,
    lease: Duration,
    upcast: Upcast,
    /// The settings with which it creates its group, if it does.
    settings: Option<GroupSettings>,
    is_node_away: AtomicBool,
    /// Tells whether the service that the handler needs is up.
    probe: Option<Probe>,
}

crate::debug::by_name!(Worker, group, name);

/// What became of an event.
enum Report {
    Done(u64),
    Failed(u64, String),
}

/// What all events that a worker has share. Its futures own it: with references, the compiler could
/// not prove that they can be sent to another thread.
struct Run<F> {
    worker: Worker,
    handler: F,
    /// A place for each event that can be handled at the same time.
    places: Arc<Semaphore>,
    /// The name of the request for events that has no answer yet.
    asking: Mutex<Option<String>>,
    /// Whether no handler may begin any more.
    is_ending: AtomicBool,
}

impl Worker {
    pub(super) fn new(group: Group, name: String) -> Self {
        let name = if name.is_empty() { new_owner() } else { name };
        Self {
            group: Group { link: group.link.with_retries(), ..group },
            name,
            batch: 100,
            parallel: 16,
            lease: Duration::from_secs(30),
            upcast: Upcast::Latest,
            settings: None,
            is_node_away: AtomicBool::new(false),
            probe: None,
        }
    }

    /// Most events that it takes at once: 1 to 1000, default 100.
    pub fn batch(mut self, events: usize) -> Self {
        self.batch = events;
        self
    }

    /// Most events that it handles at the same time, each with another key. Default 16.
    pub fn parallel(mut self, events: usize) -> Self {
        self.parallel = events.max(1);
        self
    }

    /// How soon other workers get its events if it is gone. Default 30 s. While it runs, it renews
    /// its leases, so a handler may take longer.
    pub fn lease(mut self, lease: Duration) -> Self {
        self.lease = lease;
        self
    }

    /// The versions of schemas that the handler is written for. Default: the latest.
    pub fn upcast(mut self, upcast: Upcast) -> Self {
        self.upcast = upcast;
        self
    }

    /// [Creates](Group::create) the group before it takes events. Unlike that call, it waits for a
    /// node that is down.
    pub fn create_group(mut self, settings: &GroupSettings) -> Self {
        self.settings = Some(settings.clone());
        self
    }

    /// Handles events until the process gets SIGINT or SIGTERM. It then finishes those that it has
    /// begun, and gives the others back. These signals no longer end the process, so end it when
    /// this returns.
    ///
    /// # Errors
    /// As for [`run_until`](Self::run_until).
    pub async fn run<E: Display>(
        self,
        handler: impl AsyncFn(TakenEvent) -> Result<(), E>,
    ) -> Result<(), Error> {
        warn_if_spawned();
        self.run_until(shutdown_signal(), handler).await
    }

    /// Handles events until `end` is done. It then finishes those that it has begun, and gives the
    /// others back.
    ///
    /// Events with different keys are handled side by side, those with the same key one after the
    /// other. If `handler` fails or panics, that is logged, and the event is tried again as the
    /// group's settings say. While the node cannot be reached, this goes on, and tries again.
    ///
    /// `Display` gives the causes of only some errors, such as `anyhow::Error`.
    /// [`consume_until`](Self::consume_until) reports those of all.
    ///
    /// The same event may come more than once: if this process or its connection dies before the
    /// node knows that it was handled. If a lease is lost, the work on its events is cut off: the
    /// futures of `handler` are dropped.
    ///
    /// # Errors
    /// The node refuses the worker: there is no such group, it has other settings, or the token is
    /// wrong. Or it is a node in this process, and has ended.
    pub async fn run_until<E: Display>(
        self,
        end: impl Future<Output = ()>,
        handler: impl AsyncFn(TakenEvent) -> Result<(), E>,
    ) -> Result<(), Error> {
        let mut end = pin!(end.fuse());
        if let Some(settings) = &self.settings {
            tokio::select! {
                biased;
                () = &mut end => return Ok(()),
                created = self.create_when_reachable(settings) => created?,
            }
        }
        let run = Arc::new(Run {
            places: Arc::new(Semaphore::new(self.parallel)),
            worker: self,
            handler,
            asking: Mutex::default(),
            is_ending: AtomicBool::new(false),
        });
        let mut taking = pin!(Fuse::terminated());
        let mut leases = FuturesUnordered::new();
        let mut result = loop {
            if taking.is_terminated() {
                taking.set(Arc::clone(&run).take().fuse());
            }
            tokio::select! {
                biased;
                () = &mut end => break Ok(()),
                Some(ended) = leases.next(), if !leases.is_empty() => {
                    if let Err(error) = ended {
                        break Err(error);
                    }
                }
                taken = &mut taking => match taken {
                    Ok((sent, taken)) => leases.push(Arc::clone(&run).handle(taken, sent)),
                    Err(error) => break Err(error),
                },
            }
        };
        run.is_ending.store(true, Relaxed);
        taking.set(Fuse::terminated());
        let rest = async {
            while let Some(ended) = leases.next().await {
                result = result.and(ended);
            }
            result
        };
        join(rest, run.give_back()).await.0
    }

    async fn create_when_reachable(&self, settings: &GroupSettings) -> Result<(), Error> {
        let mut backoff = Backoff::polling();
        loop {
            match self.group.create(settings).await {
                Err(error) if self.group.link.is_node_away(&error) => self.note_away(&error),
                created => return created.map(drop),
            }
            backoff.wait().await;
        }
    }

    fn note_away(&self, why: &Error) {
        if !self.is_node_away.swap(true, Relaxed) {
            tracing::warn!(group = self.group.name, %why, "the consumer waits for the node");
        }
    }

    /// Takes events. Without `wait`, it makes one attempt.
    async fn ask(&self, request: String, wait: Duration) -> Result<TakenEvents, Error> {
        let take = TakeEvents {
            upcast: self.upcast.clone(),
            worker: self.name.clone(),
            limit: Some(self.batch),
            wait_ms: Some(ms(wait)),
            lease_ms: Some(ms(self.lease)),
            request: Some(request),
        };
        self.group.take(&take).await
    }
}

impl<E: Display, F: AsyncFn(TakenEvent) -> Result<(), E>> Run<F> {
    /// Takes events, once a handler has nothing to do. Returns also when they were asked for.
    async fn take(self: Arc<Self>) -> Result<(Instant, TakenEvents), Error> {
        // Those that wait for a place come first.
        drop(Arc::clone(&self.places).acquire_owned().await);
        loop {
            let new = || uuid::Uuid::now_v7().to_string();
            let request = self.asking.lock().get_or_insert_with(new).clone();
            let sent = clock::now();
            match self.worker.ask(request, WAIT).await {
                Ok(mut taken) => {
                    self.worker.is_node_away.store(false, Relaxed);
                    let sent = self.freshen(&mut taken, sent).await;
                    self.asking.lock().take();
                    if !taken.events.is_empty() {
                        return Ok((sent, taken));
                    }
                }
                Err(error) if self.worker.group.link.is_closed(&error) => return Err(error),
                // The same request gets events whose answer was lost.
                Err(error) if may_pass(&error) => {
                    self.worker.note_away(&error);
                    Backoff::steady(PAUSE).wait().await;
                }
                Err(error) => return Err(error),
            }
        }
    }

    /// A lease is counted from its request, so after a long wait little or nothing of it seems
    /// left. This renews such a lease, and returns the time to count from.
    async fn freshen(&self, taken: &mut TakenEvents, sent: Instant) -> Instant {
        let now = clock::now();
        let is_old = now >= sent + Duration::from_millis(taken.lease_ms) / 3;
        let Some(lease) = taken.lease.as_ref().filter(|_| is_old) else { return sent };
        let Ok(renewed) = self.worker.group.renew(lease).await else { return sent };
        taken.lease_ms = renewed.lease_ms;
        now
    }

    /// Gives back what the last request gets, if nobody waits for its answer any more.
    async fn give_back(&self) {
        let Some(request) = self.asking.lock().take() else { return };
        let taken = self.worker.ask(request, Duration::ZERO).await;
        if let Ok(TakenEvents { lease: Some(lease), .. }) = taken {
            self.release(lease).await;
        }
    }

    async fn release(&self, lease: String) {
        let done = EventsDone { lease, positions: Some(Vec::new()), release: true };
        // If this fails, others get the events when the lease is over.
        let _ = self.worker.group.done(&done).await;
    }

    /// Handles the events of a lease that was asked for at `sent`.
    async fn handle(self: Arc<Self>, taken: TakenEvents, sent: Instant) -> Result<(), Error> {
        let TakenEvents { lease: Some(lease), lease_ms, events } = taken else { return Ok(()) };
        let mut by_key = BTreeMap::<String, Vec<TakenEvent>>::new();
        for event in events {
            by_key.entry(event.key.clone()).or_default().push(event);
        }
        let mut by_key: Vec<_> = by_key.into_values().collect();
        by_key.sort_by_key(|events| events.first().map(|first| first.event.position));
        let (reports, reported) = unbounded_channel();
        let mut keys = FuturesUnordered::new();
        for events in by_key {
            keys.push(Arc::clone(&self).handle_key(events, reports.clone()));
        }
        // The last one ends when all handlers have ended.
        drop(reports);
        let work = async {
            let all = async {
                let mut is_all = true;
                while let Some(has_all) = keys.next().await {
                    is_all &= has_all;
                }
                is_all
            };
            let (is_all, reported) = join(all, self.report(&lease, reported)).await;
            reported.map(|()| is_all)
        };
        tokio::select! {
            biased;
            ended = self.keep(&lease, Duration::from_millis(lease_ms), sent) => ended,
            is_all = work => {
                if !is_all? {
                    self.release(lease.clone()).await;
                }
                Ok(())
            }
        }
    }

    /// Handles events with the same key. Returns false if it has left some because the worker ends.
    async fn handle_key(
        self: Arc<Self>,
        events: Vec<TakenEvent>,
        reports: UnboundedSender<Report>,
    ) -> bool {
        for event in events {
            let Ok(_place) = Arc::clone(&self.places).acquire_owned().await else { return false };
            if self.is_ending.load(Relaxed) {
                return false;
            }
            let position = event.event.position;
            let Some(result) = Arc::clone(&self).handle_event(event).await else { return false };
            let failed = result.is_err();
            // Nobody listens after an error that ends the worker.
            let _ = reports.send(match result {
                Ok(()) => Report::Done(position),
                Err(reason) => Report::Failed(position, reason),
            });
            if failed {
                // The node gives the next ones to a worker after this one.
                break;
            }
        }
        true
    }

    /// Tells the node what became of events. What is reported during a request shares the next one.
    async fn report(
        &self,
        lease: &str,
        mut reports: UnboundedReceiver<Report>,
    ) -> Result<(), Error> {
        let (mut next, mut done) = (Vec::new(), Vec::new());
        while reports.recv_many(&mut next, usize::MAX).await > 0 {
            for report in mem::take(&mut next) {
                match report {
                    Report::Done(position) => done.push(position),
                    Report::Failed(position, reason) => {
                        // Those before it come first.
                        self.acknowledge(lease, mem::take(&mut done)).await?;
                        let failed = EventFailed { lease: lease.into(), position, reason };
                        until_told(|| self.worker.group.failed(&failed)).await?;
                    }
                }
            }
            self.acknowledge(lease, mem::take(&mut done)).await?;
        }
        Ok(())
    }

    async fn acknowledge(&self, lease: &str, positions: Vec<u64>) -> Result<(), Error> {
        if positions.is_empty() {
            return Ok(());
        }
        let done = EventsDone { lease: lease.into(), positions: Some(positions), release: false };
        until_told(|| self.worker.group.done(&done)).await
    }

    /// Renews a lease, and returns when it is lost.
    async fn keep(&self, lease: &str, lasts: Duration, sent: Instant) -> Result<(), Error> {
        let end =
            |sent, lasts: Duration| clock::after(sent, lasts - clock::margin(lasts).min(lasts));
        let (mut until, mut next) = (end(sent, lasts), sent + lasts / 3);
        loop {
            let now = clock::now();
            if now >= until {
                return Ok(());
            }
            if now < next {
                sleep((next.min(until) - now).min(LOOK_EVERY)).await;
                continue;
            }
            let renewed = self.worker.group.renew(lease);
            match tokio::time::timeout(until - now, renewed).await {
                Ok(Ok(renewed)) => {
                    let lasts = Duration::from_millis(renewed.lease_ms);
                    (until, next) = (end(now, lasts), now + lasts / 3);
                }
                Ok(Err(error)) if may_pass(&error) => next = clock::now() + jitter(lasts / 10),
                // Or all its events are handled, and the answer to that is on its way.
                Ok(Err(error)) if is_lost(&error) => return Ok(()),
                Ok(Err(error)) => return Err(error),
                Err(_) => return Ok(()),
            }
        }
    }
}

/// Sends a command until the node has it. It does not matter if the lease is lost.
async fn until_told<T, F>(tell: impl Fn() -> F) -> Result<(), Error>
where
    F: Future<Output = Result<T, Error>>,
{
    let mut backoff = Backoff::steady(PAUSE);
    while let Some(error) = tell().await.err().filter(|error| !is_lost(error)) {
        if !may_pass(&error) {
            return Err(error);
        }
        backoff.wait().await;
    }
    Ok(())
}

fn is_lost(error: &Error) -> bool {
    error.problem().is_some_and(|problem| problem.code == "events_lease_lost")
}

/// Whether the error has to do with the node or the way to it, and not with the request.
fn may_pass(error: &Error) -> bool {
    match error {
        Error::Unreachable { .. }
        | Error::NoAnswer { .. }
        | Error::Busy(_)
        | Error::NotHandfast { .. }
        | Error::Broken(_) => true,
        _ => error.problem().is_some_and(|problem| problem.retryable),
    }
}
