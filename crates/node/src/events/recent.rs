//! The newest events, read and written as text once for all followers.

use std::{
    collections::VecDeque,
    ops::ControlFlow,
    sync::{
        Arc, Mutex, MutexGuard, PoisonError,
        atomic::{AtomicUsize, Ordering::Relaxed},
        mpsc::{self, RecvTimeoutError, SyncSender},
    },
    thread,
    time::Duration,
};

use axum::body::Bytes;
use handfast_events::{
    Engine, Store,
    query::Filter,
    store::{Position, Recorded},
};
use handfast_log::LogError;
use tokio::sync::{Semaphore, watch};

use super::text::Writer;
use crate::problem::Problem;

/// Most events, and about the most bytes, that are read at once for followers. Each one that does
/// not read its answer holds so much.
pub(super) const CHUNK: usize = 1_000;
pub(super) const CHUNK_BYTES: usize = 256 << 10;
/// Most followers that read the store at once. More would need memory, and gain no time.
const READERS: usize = 4;
/// Most bytes that are kept. Followers that are further behind read the store.
const KEPT_BYTES: usize = 8 << 20;
/// How often the store is asked whether it has failed, if nothing is appended.
const LOOK_EVERY: Duration = Duration::from_millis(500);

/// The newest events. They are read only while there are followers.
pub(super) struct Recent {
    kept: Mutex<Kept>,
    /// The last position that was looked at.
    last: watch::Sender<Position>,
    /// Wakes the thread that reads.
    wakes: SyncSender<()>,
    followers: AtomicUsize,
    /// The turns of followers that read the store.
    pub(super) turns: Semaphore,
}

#[derive(Default)]
struct Kept {
    batches: VecDeque<Arc<Batch>>,
    /// How often they were forgotten.
    forgotten: u64,
}

/// Consecutive events.
struct Batch {
    after: Position,
    last: Position,
    /// All of them as server-sent events.
    text: Bytes,
    events: Vec<Event>,
}

/// What filters look at.
struct Event {
    position: Position,
    /// Where its text ends.
    end: usize,
    stream: Box<str>,
    event_type: Box<str>,
    tags: Vec<Box<str>>,
}

/// Text for a follower, and the position that it has reached with it.
pub(super) struct Chunk {
    pub text: Bytes,
    pub last: Position,
}

/// Begins to read what is appended. `on_broken` is called if the store fails.
pub(super) fn start(
    store: &Arc<Engine>,
    writer: Writer,
    on_broken: impl FnOnce(&LogError) + Send + 'static,
) -> Arc<Recent> {
    // One message is enough: it says that there is something new.
    let (wakes, woken) = mpsc::sync_channel(1);
    let recent = Arc::new(Recent {
        kept: Mutex::default(),
        last: watch::Sender::new(store.last_position()),
        wakes,
        followers: AtomicUsize::new(0),
        turns: Semaphore::new(READERS),
    });
    let (reading, store) = (Arc::clone(&recent), Arc::downgrade(store));
    thread::spawn(move || {
        while woken.recv_timeout(LOOK_EVERY) != Err(RecvTimeoutError::Disconnected) {
            // It ends when the store is closed.
            let Some(store) = store.upgrade() else { return };
            if let Some(error) = store.failure() {
                return on_broken(&error);
            }
            reading.read(&store, &writer);
        }
    });
    recent
}

impl Recent {
    /// There may be new events. This does not block.
    pub(super) fn tell(&self) {
        if self.followers() > 0 {
            // If it is full, the thread will look anyway.
            let _ = self.wakes.try_send(());
        }
    }

    /// Counts a follower, until [`Recent::leave`]. From then on, the returned position changes with
    /// each event.
    pub(super) fn join(&self, store: &Engine) -> watch::Receiver<Position> {
        // The store's own lock is between this and the position, and between the position and
        // `tell`. So an event is either before this position, or is told.
        self.followers.fetch_add(1, Relaxed);
        self.move_to(store.last_position());
        self.last.subscribe()
    }

    /// The number of followers.
    pub(super) fn followers(&self) -> usize {
        self.followers.load(Relaxed)
    }

    pub(super) fn leave(&self) {
        self.followers.fetch_sub(1, Relaxed);
    }

    fn move_to(&self, position: Position) {
        self.last.send_if_modified(|last| {
            let is_new = position > *last;
            *last = position.max(*last);
            is_new
        });
    }

    /// Reads what is new.
    fn read(&self, store: &Engine, writer: &Writer) {
        while self.followers() > 0 {
            let forgotten = self.kept().forgotten;
            let after = *self.last.borrow();
            let Ok(batch) = Batch::read(store, writer, after) else {
                // Followers meet the damage when they read the store themselves.
                return self.move_to(store.last_position());
            };
            if batch.last == after {
                return;
            }
            let last = batch.last;
            let mut kept = self.kept();
            if kept.forgotten != forgotten {
                // It may have events that were deleted since it was read.
                continue;
            }
            let batches = &mut kept.batches;
            batches.push_back(Arc::new(batch));
            let mut bytes: usize = batches.iter().map(|batch| batch.text.len()).sum();
            while bytes > KEPT_BYTES {
                bytes -= batches.pop_front().map_or(bytes, |batch| batch.text.len());
            }
            drop(kept);
            self.move_to(last);
        }
    }

    /// Forgets the events, because they may read otherwise now. Followers read the store instead.
    pub(super) fn forget(&self) {
        let mut kept = self.kept();
        kept.batches.clear();
        kept.forgotten += 1;
    }

    /// The events after a position that pass the filter, if they are kept here.
    pub(super) fn after(&self, position: Position, filter: &Filter) -> Option<Chunk> {
        let batch = {
            let batches = &self.kept().batches;
            let index = batches.partition_point(|batch| batch.last <= position);
            Arc::clone(batches.get(index).filter(|batch| batch.after <= position)?)
        };
        Some(Chunk { text: batch.after(position, filter), last: batch.last })
    }

    fn kept(&self) -> MutexGuard<'_, Kept> {
        // Each change leaves it whole.
        self.kept.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl Batch {
    fn read(store: &Engine, writer: &Writer, after: Position) -> Result<Self, Problem> {
        let (mut text, mut events) = (writer.text(), Vec::new());
        let mut visit = |event: Recorded<'_>| {
            text.sent(&event);
            events.push(Event {
                position: event.position,
                end: text.bytes.len(),
                stream: event.stream.into(),
                event_type: event.event_type.into(),
                tags: event.tags.iter().map(|tag| (*tag).into()).collect(),
            });
            text.up_to(CHUNK_BYTES)
        };
        let last = store.read(after, &Filter::default(), CHUNK, &mut visit)?;
        // Without spare capacity.
        Ok(Self { after, last, text: text.end()?.into_boxed_slice().into(), events })
    }

    /// The text of the events after a position that pass the filter.
    fn after(&self, position: Position, filter: &Filter) -> Bytes {
        let first = self.events.partition_point(|event| event.position <= position);
        let begin = first.checked_sub(1).map_or(0, |before| self.events[before].end);
        if filter.prefix.is_empty() && filter.query.finds_all() {
            // All followers share the text.
            return self.text.slice(begin..);
        }
        let (mut text, mut begin) = (Vec::new(), begin);
        for event in &self.events[first..] {
            if event.stream.starts_with(&filter.prefix)
                && filter.query.finds(&event.event_type, &event.tags)
            {
                text.extend(&self.text[begin..event.end]);
            }
            begin = event.end;
        }
        text.into()
    }
}

/// Goes on, or ends a page.
pub(crate) fn flow(goes_on: bool) -> ControlFlow<()> {
    if goes_on { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
}
