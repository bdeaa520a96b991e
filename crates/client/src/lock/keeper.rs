//! Renews the leases of one client, and notices when one is lost.
//!
//! One task serves all leases. It sleeps until the first of them is due.

use std::{collections::BTreeMap, mem, sync::Arc, time::Duration};

use parking_lot::Mutex;
use tokio::{
    runtime::Handle,
    sync::{Notify, Semaphore},
    task::JoinHandle,
    time::Instant,
};

use super::{
    clock,
    system::{Granted, LockSystem, NotHeld, Wanted},
};

/// Timers stand still while the machine is suspended. So the task sleeps for this long at most, to
/// notice soon after that which leases are lost.
const SLEEP_MAX: Duration = Duration::from_secs(1);
/// Most requests that renew leases at the same time, and most that release leases.
const REQUESTS_MAX: usize = 32;
/// Shortest time between two attempts to renew a lease.
const RETRY_LEAST: Duration = Duration::from_millis(20);

/// The leases of one client at one system.
pub(super) struct Keeper {
    pub system: Box<dyn LockSystem>,
    created: Instant,
    queue: Mutex<Queue>,
    /// Wakes the task up, since something is due earlier than it knows.
    sooner: Notify,
    renewals: Semaphore,
    releases: Semaphore,
}

/// The leases, by the time at which they are due: for a renewal, or because they end.
#[derive(Default)]
struct Queue {
    leases: BTreeMap<(Instant, u64), Arc<Held>>,
    /// The number of the last lease.
    last: u64,
    /// When the task wakes up. `None` if it does not run.
    wakes_at: Option<Instant>,
    /// Where the task ran last.
    runtime: Option<Handle>,
}

/// A lease, shared by its holder and the keeper.
pub(super) struct Held {
    pub wanted: Wanted,
    /// Zero if the system has no fencing tokens.
    pub token: u64,
    lease: String,
    /// Distinguishes leases that are due at the same time.
    number: u64,
    state: Mutex<State>,
    /// Notified when the lease is lost, and when the keeper's task has ended with its runtime.
    pub changed: Notify,
}

struct State {
    /// The end of the time for which the system has promised the lease, less the margin.
    until: Instant,
    due: Instant,
    /// Why the last attempt to renew it failed.
    trouble: Option<Arc<str>>,
    /// Why it is lost. Once this is set, it stays.
    lost: Option<Arc<str>>,
    /// Whether its release was requested. Then only the answer to that tells whether it was held
    /// until then.
    released: bool,
}

impl Held {
    /// Why the lease is lost. `None` if it is held.
    pub fn lost(&self) -> Option<Arc<str>> {
        self.state.lock().lost().cloned()
    }
}

impl State {
    fn lost(&mut self) -> Option<&Arc<str>> {
        if self.lost.is_none() && self.until <= clock::now() {
            self.lost = Some(match self.trouble.take() {
                Some(trouble) => format!("it could not be renewed in time: {trouble}").into(),
                None => "it was not renewed in time".into(),
            });
        }
        self.lost.as_ref()
    }
}

impl Keeper {
    pub fn new(system: impl LockSystem) -> Self {
        Self {
            system: Box::new(system),
            created: clock::now(),
            queue: Mutex::default(),
            sooner: Notify::new(),
            renewals: Semaphore::new(REQUESTS_MAX),
            releases: Semaphore::new(REQUESTS_MAX),
        }
    }

    /// Keeps a lease that was granted to a request. `sent` is a time before that was sent.
    pub fn keep(self: &Arc<Self>, wanted: Wanted, granted: Granted, sent: Instant) -> Arc<Held> {
        let Granted { lease, token, lasts } = granted;
        let until = end(sent, lasts, wanted.ttl);
        let due = self.renewal(until);
        let state = Mutex::new(State { until, due, trouble: None, lost: None, released: false });
        let mut queue = self.queue.lock();
        queue.last += 1;
        let (number, changed) = (queue.last, Notify::new());
        let token = token.unwrap_or(0);
        let held = Arc::new(Held { wanted, token, lease, number, state, changed });
        self.insert(&mut queue, due, Arc::clone(&held));
        drop(queue);
        self.start();
        held
    }

    /// Starts the task, unless it runs or there is nothing to do.
    pub fn start(self: &Arc<Self>) {
        let mut queue = self.queue.lock();
        if queue.wakes_at.is_some() || queue.leases.is_empty() {
            return;
        }
        let Ok(runtime) = Handle::try_current() else { return };
        queue.wakes_at = Some(clock::now());
        queue.runtime = Some(runtime.clone());
        drop(queue);
        runtime.spawn(Task { keeper: Arc::clone(self), is_done: false }.run());
    }

    /// Releases a lease in the background. `None` if that was done before, or the lease is lost. A
    /// lost lease is not released, since nobody would wait for its delay then.
    pub fn release(self: &Arc<Self>, held: &Arc<Held>) -> Option<JoinHandle<Result<(), NotHeld>>> {
        let mut queue = self.queue.lock();
        let mut state = held.state.lock();
        queue.leases.remove(&(state.due, held.number))?;
        state.released = true;
        drop(state);
        let runtime = Handle::try_current().ok().or_else(|| queue.runtime.clone());
        drop(queue);
        let runtime = runtime.filter(|_| held.lost().is_none())?;
        let (keeper, held) = (Arc::clone(self), Arc::clone(held));
        Some(runtime.spawn(async move {
            let _place = keeper.releases.acquire().await;
            keeper.system.release(&held.wanted, &held.lease).await
        }))
    }

    /// Tells the holders of lost leases. Returns the leases to renew, and when something is due
    /// again.
    fn take_due(&self) -> (Vec<Arc<Held>>, Option<Instant>) {
        let (mut queue, now) = (self.queue.lock(), clock::now());
        let mut to_renew = Vec::new();
        while let Some(first) = queue.leases.first_entry()
            && first.key().0 <= now
        {
            let held = first.remove();
            let mut state = held.state.lock();
            if state.lost().is_some() {
                held.changed.notify_waiters();
                continue;
            }
            // While the renewal is not answered, only the end of the lease is due.
            state.due = state.until;
            queue.leases.insert((state.due, held.number), Arc::clone(&held));
            drop(state);
            to_renew.push(held);
        }
        let next = queue.leases.first_key_value().map(|((due, _), _)| *due);
        queue.wakes_at = next.map(|next| next.min(now + SLEEP_MAX));
        (to_renew, queue.wakes_at)
    }

    async fn renew(self: Arc<Self>, mut batch: Vec<Arc<Held>>) {
        let _place = self.renewals.acquire().await;
        batch.retain(|held| held.lost().is_none());
        let sent = clock::now();
        let ends = batch.iter().map(|held| held.state.lock().until).min();
        // So there is time for further attempts.
        let patience = ends.unwrap_or(sent).duration_since(sent) / 2;
        let leases: Vec<_> = batch.iter().map(|held| (&held.wanted, &*held.lease)).collect();
        let renewal = tokio::time::timeout(patience, self.system.renew_all(&leases));
        let trouble = match renewal.await {
            Ok(Ok(results)) => {
                for (held, result) in batch.iter().zip(results) {
                    self.renewed(held, result, sent);
                }
                return;
            }
            Ok(Err(e)) => e.to_string(),
            Err(_) => format!("no answer within {} ms", patience.as_millis()),
        };
        let trouble = trouble.into();
        batch.iter().for_each(|held| self.try_again(held, &trouble));
    }

    /// Takes the answer to a renewal. It changes nothing if the lease was released in the meantime,
    /// or lost, because its holder may know that already.
    fn renewed(&self, held: &Arc<Held>, result: Result<Duration, NotHeld>, sent: Instant) {
        let mut state = held.state.lock();
        let due = match result {
            _ if state.released || state.lost().is_some() => return,
            Ok(lasts) => {
                state.until = end(sent, lasts, held.wanted.ttl).max(state.until);
                state.trouble = None;
                self.renewal(state.until)
            }
            Err(NotHeld::Ended(why)) => {
                state.lost = Some(why.into());
                // At once.
                self.created
            }
            Err(NotHeld::Failed(e)) => {
                drop(state);
                return self.try_again(held, &e.to_string().into());
            }
        };
        drop(state);
        self.put(held, due);
    }

    /// Renews a lease again a little later.
    fn try_again(&self, held: &Arc<Held>, trouble: &Arc<str>) {
        let mut state = held.state.lock();
        state.trouble = Some(Arc::clone(trouble));
        let (now, until) = (clock::now(), state.until);
        drop(state);
        let pause = (until.duration_since(now) / 8).max(RETRY_LEAST);
        self.put(held, until.min(now + pause));
    }

    /// When to renew a lease: after about a third of its time. This is rounded down, so that leases
    /// of about the same age are renewed together.
    fn renewal(&self, until: Instant) -> Instant {
        let now = clock::now();
        let left = until.duration_since(now);
        let at = now + left / 3;
        let step = 1 << (left.as_nanos() / 16).max(1).ilog2();
        let beyond = at.duration_since(self.created).as_nanos() % step;
        at - Duration::from_nanos(beyond.try_into().unwrap_or(0))
    }

    /// Moves a lease in the queue, unless it was released.
    fn put(&self, held: &Arc<Held>, due: Instant) {
        let mut queue = self.queue.lock();
        let was_due = mem::replace(&mut held.state.lock().due, due);
        if let Some(held) = queue.leases.remove(&(was_due, held.number)) {
            self.insert(&mut queue, due, held);
        }
    }

    fn insert(&self, queue: &mut Queue, due: Instant, held: Arc<Held>) {
        queue.leases.insert((due, held.number), held);
        if queue.wakes_at.is_some_and(|wakes_at| due < wakes_at) {
            self.sooner.notify_one();
        }
    }
}

/// Until when a holder may believe in a lease that lasts so long after `sent`.
fn end(sent: Instant, lasts: Duration, ttl: Duration) -> Instant {
    // A request may have waited for much longer than the TTL, but that was measured here.
    clock::after(sent, lasts) - clock::margin(lasts.min(ttl))
}

/// The task that serves all leases. It ends when there are none.
struct Task {
    keeper: Arc<Keeper>,
    is_done: bool,
}

impl Task {
    async fn run(mut self) {
        let keeper = Arc::clone(&self.keeper);
        loop {
            let (due, wakes_at) = keeper.take_due();
            for batch in due.chunks(keeper.system.renewed_at_once().max(1)) {
                tokio::spawn(Arc::clone(&keeper).renew(batch.into()));
            }
            let Some(wakes_at) = wakes_at else { break };
            tokio::select! {
                () = tokio::time::sleep(wakes_at.duration_since(clock::now())) => {}
                () = keeper.sooner.notified() => {}
            }
        }
        self.is_done = true;
    }
}

impl Drop for Task {
    /// If the task's runtime has ended, holders that wait in other runtimes start it again.
    fn drop(&mut self) {
        if !self.is_done {
            let mut queue = self.keeper.queue.lock();
            queue.wakes_at = None;
            queue.leases.values().for_each(|held| held.changed.notify_waiters());
        }
    }
}
