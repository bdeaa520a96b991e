//! The engine of a node: a journal that is the truth, and an index that is made from it.
//!
//! | in the data directory | what it is |
//! |---|---|
//! | `*.segment` | the [`journal`](handfast_log::journal), with the [records](crate::record) |
//! | `watermark` | how far the journal was synced |
//! | `replacements` | only during a deletion: the frames that are being overwritten |
//! | `slack` | a cache: how much space each segment would give back if it were packed |
//! | `importing` | only until an import has finished; the store does not open |
//! | `owner` | the lock of the process that uses the directory |
//! | `index/` | the [`index`](crate::index); if it is missing or damaged, it is made again |
//!
//! An append is one write and one sync of the journal, which all appends share that wait at the
//! time. The index is in memory at first, and gets to the disk later, so its size does not matter
//! to an append.

use std::{
    fs,
    panic::{self, AssertUnwindSafe},
    path::{Path, PathBuf},
    sync::{Arc, OnceLock, mpsc},
    thread::{self, JoinHandle},
    time::{Duration, SystemTime, UNIX_EPOCH},
};

use handfast_log::{
    LogError,
    owner::Owner,
    sqlite::{ACCEPT_LOSS, ACCEPTED_LOSS},
    watermark::{self, Witness},
};
use parking_lot::{Condvar, Mutex, MutexGuard};

use crate::{
    fault::fault,
    index::Index,
    journal::{Address, Reclaimer, Replacements, Segments},
    limits,
    query::Filter,
    record,
    store::{
        self, Check, Command, Done, From, Position, ReadError, Receipt, Refusal, Store, Stream,
        Streams, Visit,
    },
};

mod budget;
mod cuts;
pub(crate) mod decide;
mod export;
mod holds;
mod import;
mod kept;
mod matches;
mod queue;
mod read;
mod recover;
mod state;
mod terms;
mod view;
mod writer;

pub use budget::Budget;
use cuts::Cuts;
use decide::Looked;
pub(crate) use export::export;
use kept::Exports;
use queue::{Message, Queue, Request};
pub use queue::{QUEUE_BYTES_MAX, QUEUE_MAX};
use recover::{open_segments, own, recover};
use state::State;
use view::{Search, View};
use writer::Writer;

/// The engine. Dropping it ends its threads after what was submitted.
pub struct Engine {
    shared: Arc<Shared>,
    queue: Arc<Queue>,
    /// `None` after the end, as is the next.
    running: Mutex<Option<Running>>,
    reclaimer: Mutex<Option<Reclaimer>>,
    loss: Option<Loss>,
}

/// What an engine gives up when it ends.
struct Running {
    writer: JoinHandle<Result<(), LogError>>,
    cutter: JoinHandle<()>,
    owner: Owner,
}

/// A loss that was accepted when the store was opened.
#[derive(Clone, Copy, Debug)]
pub struct Loss {
    /// Why it was accepted.
    pub cause: &'static str,
    /// The last position that was found.
    pub last: Position,
}

/// What [`Engine::search`] has found out about a command.
#[derive(Debug)]
pub struct Searched {
    /// About how many bytes the command has.
    pub(crate) bytes: usize,
    /// For each check with a query; `None` if their search was given up.
    pub(crate) looked: Option<Vec<Looked>>,
}

impl Searched {
    /// Whether the budget was enough. If not, the command is refused unless it was done before.
    pub fn is_complete(&self) -> bool {
        self.looked.is_some()
    }
}

/// What all threads use.
#[derive(Debug)]
struct Shared {
    dir: PathBuf,
    segments: Arc<Segments>,
    index: Arc<Index>,
    cuts: Cuts,
    exports: Exports,
    published: Mutex<Published>,
    /// Where the clock was set back, and to which time.
    clock_resets: Mutex<Vec<(Position, u64)>>,
    is_changed: Condvar,
    failure: OnceLock<Arc<LogError>>,
}

/// What readers may see: everything that is synced.
#[derive(Clone, Copy, Debug, Default)]
struct Published {
    last: Position,
    at_ms: u64,
    end: Address,
    /// Whether the engine has ended. The files may have another owner then.
    is_shut_down: bool,
}

impl Engine {
    /// Opens the store in `dir`, or makes a new one.
    ///
    /// # Errors
    /// Each says what to do. [`LogError::Damaged`] leaves the events as they were.
    pub fn open(dir: &Path) -> Result<Self, LogError> {
        Self::open_with(dir, None)
    }

    /// As [`Engine::open`], with a witness that is told of each sync.
    ///
    /// # Errors
    /// As for [`Engine::open`].
    pub fn open_with(dir: &Path, witness: Option<Witness>) -> Result<Self, LogError> {
        let owner = own(dir)?;
        import::check_finished(dir)?;
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let segments = open_segments(dir)?;
        Replacements::finish(&segments)?;
        let accepts = dir.join(ACCEPT_LOSS);
        let is_accepted = accepts.exists();
        let is_old = !segments.list().is_empty();
        let accepts_loss = is_accepted || (is_old && !dir.join(watermark::FILE).exists());
        let (mut journal, flusher, state) = recover(dir, &segments, accepts_loss)?;
        if let Some(witness) = witness {
            journal.add_witness(witness);
        }
        let shared = Arc::new(Shared {
            dir: dir.into(),
            segments,
            index: Arc::clone(flusher.index()),
            cuts: Cuts::default(),
            exports: Exports::default(),
            published: Mutex::default(),
            clock_resets: Mutex::default(),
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
        let queue = Arc::new(Queue::new(Arc::clone(&shared), writer));
        let (writing, cutting) = (Arc::clone(&queue), Arc::clone(&shared));
        let cause = if is_accepted { "`accept-loss` was there" } else { "`watermark` was missing" };
        let writer = thread::spawn(move || writing.run());
        let cutter = thread::spawn(move || {
            cutting.guard("the eraser of an event store", || cuts::run(&todo, &cutting));
        });
        let reclaimer = Reclaimer::new(Arc::clone(&shared.segments), record::is_deleted);
        Ok(Self {
            loss: accepts_loss.then_some(Loss { cause, last }),
            reclaimer: Mutex::new(Some(reclaimer)),
            running: Mutex::new(Some(Running { writer, cutter, owner })),
            shared,
            queue,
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

    /// The time of the last event. No later one gets an earlier time.
    pub fn last_time_ms(&self) -> u64 {
        self.shared.published().at_ms
    }

    /// As [`Store::read`] for the events between two positions, the newest first. Returns the
    /// position down to which it has looked, before which to go on. That is `before` itself only at
    /// the end.
    ///
    /// # Errors
    /// As for [`Store::read`].
    pub fn read_backwards(
        &self,
        (after, before): (Position, Position),
        filter: &Filter,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Position, ReadError> {
        self.shared.view()?.read_backwards((after, before), filter, limit, visit)
    }

    /// As [`NodeStore::has_position`](crate::NodeStore::has_position).
    pub(crate) fn has_position(&self, position: Position) -> Result<bool, ReadError> {
        Ok(self.shared.view()?.first_from(position)?.is_some_and(|(found, _)| found == position))
    }

    /// Gives back some of the disk space of deleted events: it reads or rewrites one file, while
    /// appends and reads go on. Returns false if there is nothing to do for now.
    ///
    /// # Errors
    /// The file stays as it was.
    pub fn reclaim(&self) -> Result<bool, LogError> {
        let end = self.shared.published().end;
        // The segment with the end is written, even if it is full.
        let step = |reclaimer: &mut Reclaimer| reclaimer.step(end.saturating_sub(1));
        self.reclaimer.lock().as_mut().map_or(Ok(false), step)
    }

    /// Finishes what was submitted, and leaves little work for the next opening.
    ///
    /// # Errors
    /// The next opening has more to do. Nothing that was acknowledged is lost.
    pub fn close(self) -> Result<(), LogError> {
        self.end()
    }

    /// As [`NodeStore::shut_down`](crate::NodeStore::shut_down).
    pub(crate) fn end(&self) -> Result<(), LogError> {
        // Held to the end, so that a second caller returns only when the directory is free.
        let mut running = self.running.lock();
        let Some(Running { writer, cutter, owner }) = running.take() else { return Ok(()) };
        self.queue.close();
        let written = writer.join().unwrap_or(Err(LogError::Broken));
        drop(cutter.join());
        drop(self.reclaimer.lock().take());
        self.shared.published().is_shut_down = true;
        self.shared.is_changed.notify_all();
        drop(owner);
        written
    }

    /// The directory.
    pub(crate) fn dir(&self) -> &Path {
        &self.shared.dir
    }
}

impl Drop for Engine {
    fn drop(&mut self) {
        // Who wants to know uses `close`.
        let _ = self.end();
    }
}

impl Shared {
    fn publish(&self, state: &State, end: Address) {
        self.clock_resets.lock().clone_from(&state.clock_resets);
        let (last, at_ms) = (state.position, state.at_ms);
        *self.published() = Published { last, at_ms, end, is_shut_down: false };
        self.is_changed.notify_all();
    }

    fn published(&self) -> MutexGuard<'_, Published> {
        self.published.lock()
    }

    fn failure(&self) -> Option<Arc<LogError>> {
        self.failure.get().map(Arc::clone).or_else(|| self.index.panic())
    }

    /// Runs `work`. A panic in it is the store's failure, after which nothing is written.
    fn guard<T>(&self, place: &'static str, work: impl FnOnce() -> T) -> Option<T> {
        let done = panic::catch_unwind(AssertUnwindSafe(work));
        done.map_err(|panic| self.fail(LogError::panicked(place, &*panic))).ok()
    }

    /// Why the writer has not answered a question.
    fn unanswered(&self) -> LogError {
        if self.failure().is_some() { LogError::Broken } else { self.shut_down_error() }
    }

    /// The answer to everything after the end.
    fn shut_down_error(&self) -> LogError {
        let location = format!("the event store in {}", self.dir.display());
        LogError::Unavailable { location, cause: "it was shut down".into() }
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
    fn view(&self) -> Result<View<'_>, ReadError> {
        let Published { last, end, is_shut_down, .. } = *self.published();
        if is_shut_down {
            return Err(self.shut_down_error().into());
        }
        let cuts = self.cuts.get();
        let (segments, index) = (&self.segments, &*self.index);
        Ok(View { segments, index, last, end, unwritten: (end, &[]), cuts })
    }
}

impl Engine {
    /// Checks a command against the limits, and searches for the queries of its checks. The writer
    /// then only looks at what is new since.
    ///
    /// # Errors
    /// The command is refused.
    pub fn search(&self, command: &Command, mut budget: Budget) -> Result<Searched, Refusal> {
        let bytes = limits::check(command).map_err(Refusal::Invalid)?;
        let mut looked = Vec::new();
        for check in command.checks() {
            let Check::Nothing { query, after } = check else { continue };
            let view = self.shared.view().map_err(|why| self.shared.refusal(why))?;
            match view.find(query, *after, &mut budget).map_err(|why| self.shared.refusal(why))? {
                Search::Ended(found) => looked.push((view.last, found)),
                Search::Unfinished => return Ok(Searched { bytes, looked: None }),
            }
        }
        Ok(Searched { bytes, looked: Some(looked) })
    }

    /// As [`Store::submit`], with the result of [`Engine::search`] for this command.
    pub fn submit_searched(&self, command: Command, searched: Searched, at_ms: u64, done: Done) {
        let request = Request { command, at_ms, looked: searched.looked, done };
        self.queue.push(Message::Request(request), searched.bytes, false);
    }

    /// As [`Store::carry_out`], with the result of [`Engine::search`] for this command.
    ///
    /// # Errors
    /// As [`Refusal`] says.
    pub fn carry_out_searched(
        &self,
        command: Command,
        searched: Searched,
        at_ms: u64,
    ) -> Result<Receipt, Refusal> {
        store::wait_for(|done| {
            let request = Request { command, at_ms, looked: searched.looked, done };
            self.queue.push(Message::Request(request), searched.bytes, true);
        })
    }
}

impl Store for Engine {
    fn submit(&self, command: Command, at_ms: u64, done: Done) {
        match self.search(&command, Budget::FULL) {
            Ok(searched) => self.submit_searched(command, searched, at_ms, done),
            Err(refusal) => done(Err(refusal)),
        }
    }

    fn carry_out(&self, command: Command, at_ms: u64) -> Result<Receipt, Refusal> {
        let searched = self.search(&command, Budget::FULL)?;
        self.carry_out_searched(command, searched, at_ms)
    }

    fn read_stream(
        &self,
        stream: &str,
        from: From,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Stream, ReadError> {
        self.shared.view()?.read_stream(stream, from, limit, visit)
    }

    fn read(
        &self,
        after: Position,
        filter: &Filter,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Position, ReadError> {
        self.shared.view()?.read(after, filter, limit, visit)
    }

    fn streams(&self, prefix: &str, after: &str, limit: usize) -> Result<Streams, ReadError> {
        self.shared.view()?.streams(prefix, after, limit)
    }

    fn position_before(&self, at_ms: u64) -> Result<Position, ReadError> {
        let view = self.shared.view()?;
        // All events before a reset count as no newer than it.
        let is_earlier = |reset: &&(Position, u64)| reset.0 <= view.last && reset.1 < at_ms;
        let reset = self.shared.clock_resets.lock().iter().rfind(is_earlier).copied();
        view.position_before(at_ms, reset.map_or(0, |(position, _)| position))
    }

    fn last_position(&self) -> Position {
        self.shared.published().last
    }

    fn wait(&self, after: Position, at_most: Duration) -> Position {
        let mut published = self.shared.published();
        let is_behind = |now: &mut Published| now.last <= after && !now.is_shut_down;
        self.shared.is_changed.wait_while_for(&mut published, is_behind, at_most);
        published.last
    }

    fn prepared(&self) -> Result<Vec<(String, u64)>, LogError> {
        let (asker, answer) = mpsc::channel();
        self.queue.push(Message::Prepared(asker), 0, true);
        answer.recv().map_err(|_| self.shared.unanswered())
    }
}
