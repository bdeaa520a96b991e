//! Caches the newest events as JSON for followers, the clients that stay connected for new events.
//!
//! Without the cache, each follower would read and serialize every new event itself. The thread in
//! `watcher.rs` fills it, and `follow.rs` takes pages from it. It is cleared when stored events
//! would read differently: after a deletion, a new schema, or the erasure of a person's data.

use std::{
    collections::VecDeque,
    ops::Range,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
        mpsc::{self, Receiver, SyncSender},
    },
};

use handfast_events::{
    NodeStore,
    query::Filter,
    store::{Position, Recorded},
};
use handfast_node_base::{platform::scope::Scope, problem::Problem};
use parking_lot::Mutex;
use tokio::sync::{Semaphore, watch};

use super::{
    page::{Page, SerializedEvents},
    text::Writer,
};
use crate::events::scope::forgotten;

/// Most events, and about the most bytes, that are read at once for followers. Each follower that
/// does not read its response holds this much memory.
pub(crate) const CHUNK: usize = 1_000;
pub(crate) const CHUNK_BYTES: usize = 256 << 10;
/// Most followers that read the store at once. More would need memory, and gain no time.
const READERS: usize = 4;
/// Most bytes that are kept. Followers that are further behind read the store.
const KEPT_BYTES: usize = 8 << 20;

/// The newest events. They are read only while there are followers.
pub(crate) struct Recent {
    kept: Mutex<CachedBatches>,
    /// The last position that was looked at.
    last: watch::Sender<Position>,
    /// Wakes the thread that reads.
    wakes: SyncSender<()>,
    is_closed: AtomicBool,
    followers: AtomicUsize,
    /// Limits how many followers read the store at once.
    pub(crate) read_permits: Semaphore,
}

#[derive(Default)]
struct CachedBatches {
    batches: VecDeque<Arc<Batch>>,
    /// How often the cache was cleared. A batch that was read before a clearing must not be added.
    forgotten: u64,
}

/// Consecutive events.
struct Batch {
    after: Position,
    last: Position,
    written: Arc<SerializedEvents>,
    names: Vec<FilterFields>,
}

/// What filters look at in an event.
struct FilterFields {
    stream: Box<str>,
    event_type: Box<str>,
    tags: Vec<Box<str>>,
    /// For an event `SubjectForgotten`, the subject.
    subject: Option<String>,
}

impl Recent {
    /// Returns also the wake-ups of the thread that must call [`Recent::read`].
    pub(crate) fn new(last: Position) -> (Arc<Self>, Receiver<()>) {
        // One message is enough: it says that there is something new.
        let (wakes, woken) = mpsc::sync_channel(1);
        let recent = Arc::new(Self {
            kept: Mutex::default(),
            last: watch::Sender::new(last),
            wakes,
            is_closed: AtomicBool::new(false),
            followers: AtomicUsize::new(0),
            read_permits: Semaphore::new(READERS),
        });
        (recent, woken)
    }

    /// Wakes the thread that reads. This does not block.
    pub(crate) fn wake(&self) {
        // If the channel is full, a wake-up is pending already.
        let _ = self.wakes.try_send(());
    }

    /// Ends the thread that reads.
    pub(crate) fn close(&self) {
        self.is_closed.store(true, Relaxed);
        self.wake();
    }

    pub(crate) fn is_closed(&self) -> bool {
        self.is_closed.load(Relaxed)
    }

    /// Wakes the thread because there may be new events, if there are followers. This does not
    /// block.
    pub(crate) fn tell(&self) {
        if self.followers() > 0 {
            self.wake();
        }
    }

    /// Counts a follower, until [`Recent::leave`]. From then on, the returned position changes with
    /// each event.
    pub(crate) fn join(&self, store: &dyn NodeStore) -> watch::Receiver<Position> {
        // The store's own lock is between this and the position, and between the position and
        // `tell`. So an event is either before this position, or is told.
        self.followers.fetch_add(1, Relaxed);
        self.move_to(store.last_position());
        self.last.subscribe()
    }

    /// The number of followers.
    pub(crate) fn followers(&self) -> usize {
        self.followers.load(Relaxed)
    }

    pub(crate) fn leave(&self) {
        self.followers.fetch_sub(1, Relaxed);
    }

    fn move_to(&self, position: Position) {
        self.last.send_if_modified(|last| {
            let is_new = position > *last;
            *last = position.max(*last);
            is_new
        });
    }

    /// Reads new events into the cache, while there are followers.
    pub(crate) fn read(&self, store: &dyn NodeStore, writer: &Writer) {
        while self.followers() > 0 && !self.is_closed() {
            let forgotten = self.kept.lock().forgotten;
            let after = *self.last.borrow();
            let Ok(batch) = Batch::read(store, writer, after) else {
                // Followers meet the damage when they read the store themselves.
                return self.move_to(store.last_position());
            };
            if batch.last == after {
                return;
            }
            let last = batch.last;
            let mut kept = self.kept.lock();
            if kept.forgotten != forgotten {
                // It may have events that were deleted since it was read.
                continue;
            }
            let batches = &mut kept.batches;
            batches.push_back(Arc::new(batch));
            let mut bytes: usize = batches.iter().map(|batch| batch.written.bytes()).sum();
            while bytes > KEPT_BYTES {
                bytes -= batches.pop_front().map_or(bytes, |batch| batch.written.bytes());
            }
            drop(kept);
            self.move_to(last);
        }
    }

    /// Forgets the events, because they may read otherwise now. Followers read the store instead.
    pub(crate) fn forget(&self) {
        let mut kept = self.kept.lock();
        kept.batches.clear();
        kept.forgotten += 1;
    }

    /// The events after a position that pass the filter, if they are kept here.
    pub(crate) fn after(&self, position: Position, wanted: (&Filter, &Scope)) -> Option<Page> {
        let batch = {
            let batches = &self.kept.lock().batches;
            let index = batches.partition_point(|batch| batch.last <= position);
            Arc::clone(batches.get(index).filter(|batch| batch.after <= position)?)
        };
        let runs = batch.after(position, wanted);
        Some(Page { events: Arc::clone(&batch.written), runs, position: batch.last })
    }
}

impl Batch {
    fn read(store: &dyn NodeStore, writer: &Writer, after: Position) -> Result<Self, Problem> {
        let mut text = writer.text();
        let mut ends = Vec::new();
        let mut names = Vec::new();
        let mut visit = |event: Recorded<'_>| {
            text.event(&event);
            ends.push((event.position, text.bytes.len()));
            names.push(FilterFields {
                stream: event.stream.into(),
                event_type: event.event_type.into(),
                tags: event.tags.iter().map(|tag| (*tag).into()).collect(),
                subject: forgotten(&event),
            });
            text.up_to(CHUNK_BYTES)
        };
        let last = store.read(after, &Filter::default(), CHUNK, &mut visit)?;
        Ok(Self { after, last, written: Arc::new(SerializedEvents::new(text.end()?, ends)), names })
    }

    /// The indexes of the events after a position that pass the filter.
    fn after(&self, position: Position, (filter, scope): (&Filter, &Scope)) -> Vec<Range<usize>> {
        let rest = self.written.positions().partition_point(|at| *at <= position)..self.names.len();
        if filter.prefix.is_empty() && filter.query.finds_all() && scope.prefixes().is_none() {
            return Vec::from_iter(Some(rest).filter(|rest| !rest.is_empty()));
        }
        let mut runs = Vec::<Range<usize>>::new();
        for index in rest {
            let FilterFields { stream, event_type, tags, subject } = &self.names[index];
            let is_seen =
                scope.has_name(stream) || subject.as_ref().is_some_and(|it| scope.has_name(it));
            if is_seen && stream.starts_with(&filter.prefix) && filter.query.finds(event_type, tags)
            {
                match runs.last_mut() {
                    Some(run) if run.end == index => run.end += 1,
                    _ => runs.push(index..index + 1),
                }
            }
        }
        runs
    }
}
