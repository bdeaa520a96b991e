//! The engine of a node: a journal that is the truth, and an index that is made from it.
//!
//! | in the data directory | what it is |
//! |---|---|
//! | `*.segment` | the [`journal`](handfast_log::journal), with the [records](crate::record) |
//! | `watermark` | how far the journal was synced |
//! | `replacements` | only during a deletion: the frames that are being overwritten |
//! | `owner` | the lock of the process that uses the directory |
//! | `index/` | the [`index`](crate::index); if it is missing or damaged, it is made again |
//!
//! An append is one write and one sync of the journal, which all appends share that wait at the
//! time. The index is in memory at first, and gets to the disk later, so its size does not matter
//! to an append.

use std::{
    fs::{self, DirBuilder},
    os::unix::fs::DirBuilderExt,
    path::Path,
    sync::{Arc, Condvar, Mutex, MutexGuard, OnceLock, PoisonError, mpsc},
    thread::{self, JoinHandle},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use handfast_log::{
    LogError,
    owner::Owner,
    sqlite::{ACCEPT_LOSS, ACCEPTED_LOSS},
    watermark,
};

use crate::{
    fault::fault,
    index::Index,
    journal::{Address, Replacements, Segments},
    limits,
    query::Filter,
    store::{
        self, Check, Command, Done, From, Position, ReadError, Receipt, Refusal, Store, Stream,
        Streams, Visit,
    },
};

mod cuts;
mod decide;
mod holds;
mod matches;
mod queue;
mod read;
mod recover;
mod state;
mod terms;
mod view;
mod writer;

use cuts::Cuts;
use queue::{Message, Queue, Request};
pub use queue::{QUEUE_BYTES_MAX, QUEUE_MAX};
use recover::recover;
use view::View;
use writer::Writer;

/// The engine. Dropping it ends its threads after what was submitted.
pub struct Engine {
    shared: Arc<Shared>,
    queue: Arc<Queue>,
    writer: Option<JoinHandle<Result<(), LogError>>>,
    cutter: Option<JoinHandle<()>>,
    loss: Option<Loss>,
    // The last field, so that the directory is released after everything else has ended.
    _owner: Owner,
}

/// A loss that was accepted when the store was opened.
#[derive(Clone, Copy, Debug)]
pub struct Loss {
    /// Why it was accepted.
    pub cause: &'static str,
    /// The last position that was found.
    pub last: Position,
}

/// What all threads use.
#[derive(Debug)]
struct Shared {
    segments: Arc<Segments>,
    index: Arc<Index>,
    cuts: Cuts,
    published: Mutex<Published>,
    is_changed: Condvar,
    failure: OnceLock<Arc<LogError>>,
}

/// What readers may see: everything that is synced.
#[derive(Clone, Copy, Debug, Default)]
struct Published {
    last: Position,
    end: Address,
}

impl Engine {
    /// Opens the store in `dir`, or makes a new one.
    ///
    /// # Errors
    /// Each says what to do. [`LogError::Damaged`] leaves the events as they were.
    pub fn open(dir: &Path) -> Result<Self, LogError> {
        let made = DirBuilder::new().recursive(true).mode(0o700).create(dir);
        made.map_err(fault("create", dir))?;
        let owner = Owner::take(dir)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let segments = Arc::new(Segments::open(dir, now.as_nanos() as u64)?);
        Replacements::finish(&segments)?;
        let accepts = dir.join(ACCEPT_LOSS);
        let is_accepted = accepts.exists();
        let is_old = !segments.list().is_empty();
        let accepts_loss = is_accepted || (is_old && !dir.join(watermark::FILE).exists());
        let (journal, flusher, state) = recover(dir, &segments, accepts_loss)?;
        let shared = Arc::new(Shared {
            segments,
            index: Arc::clone(flusher.index()),
            cuts: Cuts::default(),
            published: Mutex::default(),
            is_changed: Condvar::new(),
            failure: OnceLock::new(),
        });
        let (cutter, todo) = mpsc::channel();
        let last = state.position;
        let mut writer = Writer::new(Arc::clone(&shared), journal, flusher, state, cutter);
        if accepts_loss {
            // If all may be lost, the time is above all positions that were ever used: no store
            // has had more events than there were milliseconds.
            let used = if is_accepted { now.as_millis() as u64 } else { 0 };
            writer.skip_to((last + ACCEPTED_LOSS).max(used))?;
        }
        if is_accepted {
            fs::remove_file(&accepts).map_err(fault("remove", &accepts))?;
        }
        writer.publish();
        writer.delete_prepared();
        let queue = Arc::new(Queue::new(writer));
        let (writing, cutting) = (Arc::clone(&queue), Arc::clone(&shared));
        let cause = if is_accepted { "`accept-loss` was there" } else { "`watermark` was missing" };
        Ok(Self {
            loss: accepts_loss.then_some(Loss { cause, last }),
            shared,
            queue,
            writer: Some(thread::spawn(move || writing.run())),
            cutter: Some(thread::spawn(move || {
                cuts::run(&todo, &cutting.segments, &cutting.index, &cutting.cuts);
            })),
            _owner: owner,
        })
    }

    /// The loss that this opening has accepted, if any.
    pub fn loss(&self) -> Option<Loss> {
        self.loss
    }

    /// Why the store does not write any more, if it does not. The process should end then: the next
    /// start shows what the store holds.
    pub fn failure(&self) -> Option<Arc<LogError>> {
        self.shared.failure()
    }

    /// Whether events that were cut from a stream may still be on disk.
    pub fn is_deleting(&self, stream: &str) -> bool {
        self.shared.cuts.get().iter().any(|cut| cut.stream == stream)
    }

    /// Finishes what was submitted, and leaves little work for the next opening.
    ///
    /// # Errors
    /// The next opening has more to do. Nothing that was acknowledged is lost.
    pub fn close(mut self) -> Result<(), LogError> {
        self.end()
    }

    fn end(&mut self) -> Result<(), LogError> {
        self.queue.close();
        let written = self.writer.take().map(JoinHandle::join);
        self.queue.abandon();
        self.cutter.take().map(JoinHandle::join);
        written.map_or(Ok(()), |written| written.unwrap_or(Err(LogError::Broken)))
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        // Who wants to know uses `close`.
        let _ = self.end();
    }
}

impl Shared {
    fn publish(&self, last: Position, end: Address) {
        *self.published() = Published { last, end };
        self.is_changed.notify_all();
    }

    fn published(&self) -> MutexGuard<'_, Published> {
        lock(&self.published)
    }

    fn failure(&self) -> Option<Arc<LogError>> {
        self.failure.get().map(Arc::clone)
    }

    /// Remembers the first failure.
    fn fail(&self, error: LogError) -> Arc<LogError> {
        Arc::clone(self.failure.get_or_init(|| Arc::new(error)))
    }

    /// Refuses a command because something that it depends on cannot be read.
    fn refusal(&self, error: ReadError) -> Refusal {
        match error {
            // The next start makes it again.
            ReadError::Log(error) if self.index.is_damaged() => {
                Refusal::Unwritten(self.fail(error))
            }
            ReadError::Log(error) => Refusal::Unwritten(Arc::new(error)),
            damage => Refusal::Damaged(Arc::new(damage)),
        }
    }

    /// What readers see now.
    fn view(&self) -> View<'_> {
        let Published { last, end } = *self.published();
        let cuts = self.cuts.get();
        let (segments, index) = (&self.segments, &*self.index);
        View { segments, index, last, end, unwritten: (end, &[]), cuts }
    }
}

impl Engine {
    /// Puts a command on the queue. If the caller waits for the result, it may carry out the
    /// command itself.
    fn push(&self, command: Command, at_ms: u64, waits: bool, done: Done) {
        let bytes = match limits::check(&command) {
            Ok(bytes) => bytes,
            Err(invalid) => return done(Err(Refusal::Invalid(invalid))),
        };
        let checks = match &command {
            Command::Append(append) | Command::Prepare { append, .. } => &append.checks[..],
            Command::Commit { .. } | Command::Rollback { .. } => &[],
        };
        // A query may have much to look through. The writer only looks at what is new since.
        let mut looked = Vec::new();
        for check in checks {
            if let Check::Nothing { query, after } = check {
                let view = self.shared.view();
                match view.find(query, *after) {
                    Ok(found) => looked.push((view.last, found)),
                    Err(error) => return done(Err(self.shared.refusal(error))),
                }
            }
        }
        let request = Request { command, at_ms, looked, done };
        self.queue.push(Message::Request(request), bytes, waits);
    }
}

impl Store for Engine {
    fn submit(&self, command: Command, at_ms: u64, done: Done) {
        self.push(command, at_ms, false, done);
    }

    fn carry_out(&self, command: Command, at_ms: u64) -> Result<Receipt, Refusal> {
        store::wait_for(|done| self.push(command, at_ms, true, done))
    }

    fn read_stream(
        &self,
        stream: &str,
        from: From,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Stream, ReadError> {
        self.shared.view().read_stream(stream, from, limit, visit)
    }

    fn read(
        &self,
        after: Position,
        filter: &Filter,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Position, ReadError> {
        self.shared.view().read(after, filter, limit, visit)
    }

    fn streams(&self, prefix: &str, after: &str, limit: usize) -> Result<Streams, ReadError> {
        self.shared.view().streams(prefix, after, limit)
    }

    fn position_before(&self, at_ms: u64) -> Result<Position, ReadError> {
        self.shared.view().position_before(at_ms)
    }

    fn last_position(&self) -> Position {
        self.shared.published().last
    }

    fn wait(&self, after: Position, at_most: Duration) -> Position {
        let published = self.shared.published();
        let is_behind = |published: &mut Published| published.last <= after;
        let waited = self.shared.is_changed.wait_timeout_while(published, at_most, is_behind);
        waited.unwrap_or_else(PoisonError::into_inner).0.last
    }

    fn prepared(&self) -> Result<Vec<(String, u64)>, LogError> {
        let (asker, answer) = mpsc::channel();
        self.queue.push(Message::Prepared(asker), 0, true);
        answer.recv().map_err(|_| LogError::Broken)
    }
}

/// Each change under these locks leaves the value whole.
fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
