//! [`Events`], the handle of a node's event store: opening, closing, metrics, and the path of every
//! write.
//!
//! The calls of the storage engine block. The helpers here run them outside the async threads,
//! limit how many pages are read at once, and wake waiting readers after an append. The other files
//! of this folder add the API's requests to the same type.

use std::{
    any::Any,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
};

use handfast_core::id::Cluster;
use handfast_events::{
    Engine, NodeStore,
    store::{Append, Command, Position, Receipt, Refusal},
};
use handfast_log::LogError;
use handfast_node_base::{
    platform::{
        cluster::ownership::Ownership, context::Context, partition_host::NotAsked, scope::Scope,
        tasks::Tasks,
    },
    problem::{Problem, codes},
};
use handfast_runtime::{now_ms, stop_point};
use handfast_storage::{Collection, Directory, Part, StoreName};
use handfast_wire::Upcast;
use parking_lot::Mutex;
use prometheus_client::{
    metrics::{counter::Counter, gauge::Gauge},
    registry::{Registry, Unit},
};
use tokio::{
    runtime::{Handle, RuntimeFlavor},
    sync::{Notify, Semaphore, mpsc, oneshot, watch},
    task::block_in_place,
};

use super::{
    reading::{gaps::Gaps, recent::Recent, text::Writer, watcher::Watcher},
    schemas,
    snapshots::Snapshots,
    subjects::{self, Subjects},
    upkeep::{clock, maintenance, retention::Retention},
};

/// Most pages that are read at once. Only a page that is complete counts in the memory budget.
const PAGES_MAX: usize = 16;
/// Most deleted streams that wait for the erasure of their copies. Further deletions wait too.
const DELETIONS_MAX: usize = 100_000;

/// The event store of a node. Cheap to clone.
#[derive(Clone)]
pub struct Events(Arc<Shared>, Scope);

struct Shared {
    /// `None` after the stop.
    watcher: Mutex<Option<Watcher>>,
    context: Context,
    /// Whether [`Events::stop`] closes the storage and the tasks, because there is no node.
    owns_context: bool,
    store: Arc<dyn NodeStore>,
    gaps: Gaps,
    is_closed: AtomicBool,
    /// How many commands are under way.
    running: AtomicUsize,
    done: Arc<Completion>,
    /// Writes events as JSON for readers that want the latest versions.
    writer: Writer,
    snapshots: Snapshots,
    retention: Retention,
    pages: Arc<Semaphore>,
    slow_searches: Arc<Semaphore>,
    /// Whether followers must end.
    ending: watch::Sender<bool>,
    /// Gets the name of each stream that a request deletes or cuts.
    deletions: Mutex<Option<mpsc::Sender<String>>>,
}

/// The caches, waiters and counters that are updated when a command ends. It is no part of
/// [`Shared`], because the store's own thread uses it, and must never be the last one that uses the
/// store.
struct Completion {
    recent: Arc<Recent>,
    /// Notified after each append.
    appended: Notify,
    appends: Counter,
    events: Counter,
    conflicts: Counter,
}

impl Completion {
    /// `deletes` tells whether the command may have deleted events.
    fn tell(&self, deletes: bool, result: &Result<Receipt, Refusal>) {
        stop_point::reach("after_event_sync");
        match result {
            Ok(_) if deletes => self.recent.forget(),
            Ok(Receipt { versions, is_repeated: false, .. }) if !versions.is_empty() => {
                self.recent.tell();
                self.appended.notify_waiters();
                self.appends.inc();
                self.events.inc_by(versions.len() as u64);
            }
            // A reset of the clock has used a position.
            Ok(Receipt { first: 1.., is_repeated: false, .. }) => {
                self.recent.tell();
                self.appended.notify_waiters();
            }
            Err(Refusal::Conflict(_)) => drop(self.conflicts.inc()),
            // The store may have failed.
            Err(Refusal::Unknown(_) | Refusal::Unwritten(_)) => self.recent.wake(),
            _ => {}
        }
    }
}

/// The event store is closed.
#[derive(Clone, Copy, Debug, thiserror::Error)]
#[error("the event store is being closed")]
pub struct Closed;

impl From<Closed> for Problem {
    fn from(closed: Closed) -> Self {
        Self::new(&codes::STOPPING, closed.to_string())
    }
}

impl Events {
    /// Opens the event stores of a node. Blocks.
    ///
    /// # Errors
    /// One of them could not be read; nothing has happened.
    pub fn open(context: &Context) -> Result<Self, LogError> {
        Self::open_with(context, false)
    }

    /// Opens the event stores of a data directory, without the rest of a node. `on_broken` is
    /// called if one fails. They must then be stopped, since it is not known what they hold.
    ///
    /// # Errors
    /// The store could not be opened; nothing has happened.
    pub fn start(
        data_dir: &Path,
        on_broken: impl FnOnce(LogError) + Send + 'static,
    ) -> Result<Self, LogError> {
        let mut parts = StoreName::ALL.map(Part::Store).to_vec();
        parts.extend([Collection::Snapshots, Collection::State].map(Part::Documents));
        // Only logs store the name.
        let cluster = Cluster::new("events").expect("it is a name");
        let storage = Directory::open_parts(data_dir, cluster, &parts).map_err(|why| why.error)?;
        let storage = Arc::new(storage);
        let tasks = Tasks::new(on_broken);
        Self::open_with(&Context { storage, tasks, ownership: Ownership::sole() }, true)
    }

    fn open_with(context: &Context, owns_context: bool) -> Result<Self, LogError> {
        let storage = &context.storage;
        let store = storage.make_store(StoreName::Events)?;
        let registry = Arc::new(schemas::Registry::open(storage)?);
        let subjects = Arc::new(Subjects::new(storage));
        let snapshots = Snapshots::new(&**storage, Arc::clone(&subjects));
        let retention = Retention::open(storage)?;
        let writer = Writer { registry, subjects, upcast: Upcast::Latest };
        let (recent, woken) = Recent::new(store.last_position());
        let watcher =
            Watcher::start(context, Arc::clone(&store), writer.clone(), (recent.clone(), woken))?;
        let (appends, events, conflicts) = <(Counter, Counter, Counter)>::default();
        let shared = Shared {
            watcher: Mutex::new(Some(watcher)),
            context: context.clone(),
            owns_context,
            gaps: Gaps::of(&*store),
            store,
            is_closed: AtomicBool::new(false),
            running: AtomicUsize::new(0),
            done: Arc::new(Completion {
                recent,
                appended: Notify::new(),
                appends,
                events,
                conflicts,
            }),
            writer,
            snapshots,
            retention,
            pages: Arc::new(Semaphore::new(PAGES_MAX)),
            slow_searches: Arc::new(Semaphore::new(1)),
            ending: watch::Sender::new(false),
            deletions: Mutex::default(),
        };
        Ok(Self(Arc::new(shared), Scope::ALL))
    }

    /// The names of the streams that requests delete or cut from now on.
    pub fn report_deletions(&self) -> mpsc::Receiver<String> {
        let (sender, names) = mpsc::channel(DELETIONS_MAX);
        *self.0.deletions.lock() = Some(sender);
        names
    }

    pub(super) async fn report_deletion(&self, stream: &str) {
        let sender = self.0.deletions.lock().clone();
        if let Some(sender) = sender {
            // Nobody receives it while the node stops.
            let _ = sender.send(stream.into()).await;
        }
    }

    /// The same store for a token: requests outside its scope are refused, and reads show nothing
    /// outside it.
    pub fn within(&self, scope: &Scope) -> Self {
        Self(Arc::clone(&self.0), scope.clone())
    }

    pub(super) fn scope(&self) -> &Scope {
        &self.1
    }

    /// Announces the subjects that were forgotten just before a crash, and begins to delete expired
    /// events that none of the `groups` needs.
    pub fn begin_maintenance(&self, groups: &super::Groups) {
        self.tasks().spawn(subjects::recover(self.clone()));
        self.tasks().spawn(maintenance::maintain(self.clone(), groups.clone()));
    }

    /// The engine, for reading. Its calls may block. This is for a data directory only; with any
    /// storage, use [`Storage::store`](handfast_storage::Storage::store).
    ///
    /// # Errors
    /// It is closed, or the storage has another engine.
    pub fn store(&self) -> Result<Arc<Engine>, Closed> {
        self.open_store()?;
        let store: Arc<dyn Any + Send + Sync> = self.0.store.clone();
        store.downcast().map_err(|_| Closed)
    }

    /// The store, unless it is closed.
    pub(super) fn open_store(&self) -> Result<&dyn NodeStore, Closed> {
        if self.0.is_closed.load(Relaxed) { Err(Closed) } else { Ok(&*self.0.store) }
    }

    /// The ranges of positions that the store has lost.
    pub fn gaps(&self) -> &Gaps {
        &self.0.gaps
    }

    /// Checks that the node may act, and may answer from memory.
    pub(super) fn check_active(&self) -> impl Future<Output = Result<(), Problem>> {
        self.ownership().check_confirmed()
    }

    pub(super) fn ownership(&self) -> &Ownership {
        &self.0.context.ownership
    }

    /// As [`Events::blocking`], for a request that writes. It does not wait for a store that is
    /// down.
    pub(super) async fn write<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self, &dyn NodeStore) -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let done = self.ownership().unless_down(self.blocking(work)).await;
        Ok(done.ok_or(NotAsked::Unknown)??)
    }

    pub(super) fn tasks(&self) -> &Tasks {
        &self.0.context.tasks
    }

    /// Runs work on a thread that may block, unless the store is closed.
    pub(super) async fn blocking<T: Send + 'static>(
        &self,
        work: impl FnOnce(&Self, &dyn NodeStore) -> T + Send + 'static,
    ) -> Result<T, Closed> {
        self.open_store()?;
        let events = self.clone();
        self.tasks().blocking(move || work(&events, &*events.0.store)).await.ok_or(Closed)
    }

    /// As [`Events::blocking`], for work that needs only the store.
    pub(super) fn with_store<T: Send + 'static>(
        &self,
        work: impl FnOnce(&dyn NodeStore) -> T + Send + 'static,
    ) -> impl Future<Output = Result<T, Closed>> {
        self.blocking(move |_, store| work(store))
    }

    /// As [`Events::with_store`], for a read that may need some megabytes.
    pub(super) async fn read_page<T: Send + 'static>(
        &self,
        read: impl FnOnce(&dyn NodeStore) -> T + Send + 'static,
    ) -> Result<T, Closed> {
        let turn = Arc::clone(&self.0.pages).acquire_owned().await;
        // The permit is returned when the page is taken or dropped.
        self.with_store(move |store| (read(store), turn)).await.map(|(page, _)| page)
    }

    /// Carries out a command. Its result is durable on return. If the returned future is dropped,
    /// the command may be carried out all the same.
    ///
    /// # Errors
    /// As [`Refusal`] says.
    pub async fn carry_out(&self, command: Command) -> Result<Receipt, Refusal> {
        let store = self.open_store()?;
        // A caller that blocks could not leave while a cluster's store is down.
        let may_block = Handle::current().runtime_flavor() == RuntimeFlavor::MultiThread
            && !self.ownership().has_epochs();
        let is_idle = self.0.running.load(Relaxed) == 0;
        let (command, searched) = self.search(store, command, may_block && is_idle).await?;
        stop_point::reach("before_event_write");
        let deletes = deletes(&command);
        let running = RunningCommand::begin(&self.0.running);
        // If no other command runs, this thread writes and syncs itself, which saves two wake-ups
        // of threads. Concurrent commands share the syncs of the store's thread.
        if running.is_alone && may_block {
            let result = block_in_place(|| store.carry_out_searched(command, searched, now_ms()));
            self.0.done.tell(deletes, &result);
            return result;
        }
        let (answer, result) = oneshot::channel();
        let done = Arc::clone(&self.0.done);
        let tell = move |result| {
            done.tell(deletes, &result);
            // The caller may have gone.
            drop(answer.send(result));
        };
        store.submit_searched(command, searched, now_ms(), Box::new(tell));
        let unknown = match self.ownership().unless_down(result).await {
            Some(Ok(result)) => return result,
            Some(Err(_)) => LogError::Broken,
            None => {
                let location = self.0.context.storage.location();
                LogError::Unavailable { location, cause: "it does not answer".into() }
            }
        };
        Err(Refusal::Unknown(Arc::new(unknown)))
    }

    /// Waits until there is an event at this position.
    ///
    /// # Errors
    /// The store is being closed.
    pub(super) async fn reached(&self, position: Position) -> Result<(), Closed> {
        let mut ending = self.ending();
        loop {
            let appended = self.0.done.appended.notified();
            if self.open_store()?.last_position() >= position {
                return Ok(());
            }
            tokio::select! {
                () = appended => {}
                _ = ending.wait_for(|ending| *ending) => return Err(Closed),
            }
        }
    }

    pub(super) fn schemas(&self) -> &schemas::Registry {
        &self.0.writer.registry
    }

    pub(super) fn subjects(&self) -> &Subjects {
        &self.0.writer.subjects
    }

    pub(super) fn snapshots(&self) -> &Snapshots {
        &self.0.snapshots
    }

    pub(super) fn retention(&self) -> &Retention {
        &self.0.retention
    }

    pub(super) fn slow_searches(&self) -> Arc<Semaphore> {
        Arc::clone(&self.0.slow_searches)
    }

    /// Writes events for a reader that wants these versions, which must exist.
    pub(super) fn writer(&self, upcast: Upcast) -> Result<Writer, Problem> {
        self.schemas().now().check_upcast(&upcast)?;
        Ok(Writer { upcast, ..self.0.writer.clone() })
    }

    /// Clears the followers' cache, because stored events read differently from now on: a schema is
    /// new, or a subject is forgotten.
    pub(super) fn refresh(&self) {
        self.recent().forget();
    }

    pub(super) fn recent(&self) -> &Arc<Recent> {
        &self.0.done.recent
    }

    /// Becomes true when followers must end.
    pub(super) fn ending(&self) -> watch::Receiver<bool> {
        self.0.ending.subscribe()
    }

    /// Ends the answers to all followers. They can go on where they were after the next start.
    pub fn end_followers(&self) {
        self.0.ending.send_replace(true);
    }

    /// Ends followers and maintenance, and refuses new commands. The storage finishes what was
    /// submitted when it is closed; after [`Events::start`], this call closes it.
    pub async fn stop(&self) {
        self.end_followers();
        self.0.is_closed.store(true, Relaxed);
        let Some(watcher) = self.0.watcher.lock().take() else { return };
        let storage = self.0.owns_context.then(|| Arc::clone(&self.0.context.storage));
        let close = move || {
            drop(watcher);
            storage.map_or(Ok(()), |storage| storage.close())
        };
        if let Some(Err(error)) = self.tasks().blocking(close).await {
            tracing::warn!(%error, "the next start has to read more of the event store");
        }
        if self.0.owns_context {
            self.tasks().close().await;
        }
    }

    /// Adds the metrics.
    pub async fn register(&self, metrics: &mut Registry) {
        let Completion { recent, appends, events, conflicts, .. } = &*self.0.done;
        for (name, help, counter) in [
            ("event_appends", "Appends to the event store", appends),
            ("events", "Events that were appended", events),
            ("event_conflicts", "Appends refused because a check failed", conflicts),
        ] {
            metrics.register(name, help, counter.clone());
        }
        let gauge = |value: u64| -> Gauge {
            let gauge = Gauge::default();
            gauge.set(i64::try_from(value).unwrap_or(i64::MAX));
            gauge
        };
        let followers = gauge(recent.followers() as u64);
        metrics.register("event_followers", "Callers that follow events", followers);
        let read =
            self.with_store(|store| (store.last_position(), clock::ahead_ms(store), store.bytes()));
        if let Ok((last, ahead_ms, bytes)) = read.await {
            let help = "How far the times of new events are ahead of the machine's clock";
            let ahead = gauge(ahead_ms / 1_000);
            metrics.register_with_unit("event_clock_ahead", help, Unit::Seconds, ahead);
            metrics.register("event_last_position", "Position of the last event", gauge(last));
            let help = "Size of the event store on disk";
            metrics.register_with_unit("event_store", help, Unit::Bytes, gauge(bytes));
        }
    }
}

/// A command that is under way.
struct RunningCommand<'a> {
    count: &'a AtomicUsize,
    is_alone: bool,
}

impl<'a> RunningCommand<'a> {
    fn begin(count: &'a AtomicUsize) -> Self {
        Self { count, is_alone: count.fetch_add(1, Relaxed) == 0 }
    }
}

impl Drop for RunningCommand<'_> {
    fn drop(&mut self) {
        self.count.fetch_sub(1, Relaxed);
    }
}

/// Whether the command may delete events.
fn deletes(command: &Command) -> bool {
    matches!(command, Command::Append(Append { changes, .. }) if !changes.is_empty())
}
