//! The store over tables: opening, closing, and the contracts.

use std::{
    sync::{Arc, OnceLock, mpsc},
    thread::{self, JoinHandle},
    time::Duration,
};

use handfast_log::{LogError, transfer::Export};
use parking_lot::{Condvar, Mutex};

use super::{
    Keys, Start, Tables,
    batch::State,
    read::{Cuts, Published, Shared, unusable},
    recent::Recent,
    rows::Branch,
    transfer::{TableExport, damaged_branch},
    writer::{self, Queue, Request},
};
use crate::{
    NodeStore,
    engine::{Budget, Loss, Searched, decide::Search},
    query::Filter,
    store::{
        self, Command, Done, From, Position, ReadError, Receipt, Refusal, Store, Stream, Streams,
        Visit,
    },
    transfer::EventItem,
};

/// How many prepared branches an opening loads at once. Each can have megabytes.
const BRANCHES_AT_ONCE: usize = 16;

/// An event store in [`Tables`]. Dropping it ends its thread after what was submitted.
pub struct TableStore {
    shared: Arc<Shared>,
    queue: Arc<Queue>,
    writer: Mutex<Option<JoinHandle<Result<(), LogError>>>>,
}

impl TableStore {
    /// Opens the store in tables of which the caller has become the owner.
    ///
    /// # Errors
    /// The tables cannot be read, or hold an import that has not finished.
    pub fn open(tables: impl Tables) -> Result<Self, LogError> {
        let state = recover(&tables)?;
        let (head, cuts) = (state.head.clone(), Arc::clone(&state.cuts));
        let location = tables.location();
        let shared = Arc::new(Shared {
            tables: Box::new(tables),
            published: Mutex::new(Published { head, cuts, ..Published::default() }),
            is_changed: Condvar::new(),
            writing: Mutex::new(()),
            failure: OnceLock::new(),
        });
        let queue = Arc::new(Queue::default());
        let (writing, waiting) = (Arc::clone(&shared), Arc::clone(&queue));
        let writer = thread::Builder::new().name("event-tables".into()).spawn(move || {
            writer::run(&writing, &waiting, state);
            writing.published.lock().is_shut_down = true;
            writing.is_changed.notify_all();
            writing.tables.close()
        });
        let writer = writer.map_err(|cause| LogError::Io {
            doing: "start the writer of",
            file: location.into(),
            cause: cause.into(),
        })?;
        Ok(Self { shared, queue, writer: Mutex::new(Some(writer)) })
    }

    /// The same error once more, as far as one can be copied.
    fn copy(&self, error: &LogError) -> LogError {
        match error {
            LogError::Deposed { location } => LogError::Deposed { location: location.clone() },
            LogError::Unavailable { location, cause } => {
                LogError::Unavailable { location: location.clone(), cause: cause.clone() }
            }
            other => {
                let location = self.shared.tables.location();
                LogError::Unavailable { location, cause: other.to_string() }
            }
        }
    }
}

/// Reads what the writer keeps in memory.
fn recover(tables: &dyn Tables) -> Result<State, LogError> {
    let Start { head, prepared, erasing } = tables.start()?;
    let head = head.unwrap_or_default();
    if head.is_importing {
        let cure = "Empty the event store, and import again.";
        return Err(unusable(tables, "an import of events has not finished", cure));
    }
    let mut cuts = Cuts::default();
    erasing.iter().for_each(|row| cuts.set(row));
    let recent = Recent::new(head.position);
    let mut state = State { head, cuts: Arc::new(cuts), recent, ..State::default() };
    for names in prepared.chunks(BRANCHES_AT_ONCE) {
        let rows = tables.load(&Keys { branches: names.to_vec(), ..Keys::default() })?.branches;
        for name in names {
            let row = rows.iter().find(|row| row.name == *name);
            let Some((row, Some(Branch::Prepared(at_ms, append)))) =
                row.map(|row| (row, row.read()))
            else {
                return Err(damaged_branch(tables, name));
            };
            state.hold(row, at_ms, append);
        }
    }
    Ok(state)
}

impl Drop for TableStore {
    fn drop(&mut self) {
        // Who wants to know uses `shut_down`.
        let _ = self.shut_down();
    }
}

impl Store for TableStore {
    fn submit(&self, command: Command, at_ms: u64, done: Done) {
        match self.search(&command, Budget::FULL) {
            Ok(searched) => self.submit_searched(command, searched, at_ms, done),
            Err(refusal) => done(Err(refusal)),
        }
    }

    fn read_stream(
        &self,
        stream: &str,
        from: From,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Stream, ReadError> {
        Ok(self.shared.read_stream(stream, from, limit, visit)?)
    }

    fn read(
        &self,
        after: Position,
        filter: &Filter,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Position, ReadError> {
        let last = self.last_position();
        if after >= last {
            return Ok(after);
        }
        Ok(self.shared.read((after + 1..=last, false), filter, limit, visit)?)
    }

    fn streams(&self, prefix: &str, after: &str, limit: usize) -> Result<Streams, ReadError> {
        Ok(self.shared.streams(prefix, after, limit)?)
    }

    fn position_before(&self, at_ms: u64) -> Result<Position, ReadError> {
        Ok(self.shared.position_before(at_ms)?)
    }

    fn last_position(&self) -> Position {
        self.shared.published.lock().head.position
    }

    fn wait(&self, after: Position, at_most: Duration) -> Position {
        let mut published = self.shared.published.lock();
        let is_behind = |now: &mut Published| now.head.position <= after && !now.is_shut_down;
        self.shared.is_changed.wait_while_for(&mut published, is_behind, at_most);
        published.head.position
    }

    fn prepared(&self) -> Result<Vec<(String, u64)>, LogError> {
        let (asker, answer) = mpsc::channel();
        self.queue.ask_prepared(asker);
        answer.recv().map_err(|_| LogError::Broken)?.map_err(|error| self.copy(&error))
    }
}

impl NodeStore for TableStore {
    fn search(&self, command: &Command, mut budget: Budget) -> Result<Searched, Refusal> {
        Searched::new(command, |query, after| {
            let (last, cuts) = self.shared.view();
            let search = match Search::obvious(query, after, last) {
                Some(search) => Ok(search),
                None => self.shared.find(query, after + 1..=last, &cuts, &mut budget),
            };
            Ok((last, search.map_err(|error| Refusal::Unwritten(Arc::new(error)))?))
        })
    }

    fn submit_searched(&self, command: Command, searched: Searched, at_ms: u64, done: Done) {
        let (bytes, looked) = searched.into_parts();
        self.queue.push(Request { command, at_ms, looked, done }, bytes);
    }

    fn carry_out_searched(
        &self,
        command: Command,
        searched: Searched,
        at_ms: u64,
    ) -> Result<Receipt, Refusal> {
        store::wait_for(|done| self.submit_searched(command, searched, at_ms, done))
    }

    fn read_backwards(
        &self,
        (after, before): (Position, Position),
        filter: &Filter,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Position, ReadError> {
        let (low, end) = (after.saturating_add(1), before.min(self.last_position() + 1));
        if end <= low {
            return Ok(before.min(low));
        }
        Ok(self.shared.read((low..=end - 1, true), filter, limit, visit)?)
    }

    fn has_position(&self, position: Position) -> Result<bool, ReadError> {
        let row = self.shared.ask(|tables| tables.last_before(u64::MAX, position..=position))?;
        Ok(row.is_some() && position <= self.last_position())
    }

    fn last_time_ms(&self) -> u64 {
        self.shared.published.lock().head.at_ms
    }

    /// Tables are never opened with a loss. An import accepts one before.
    fn loss(&self) -> Option<Loss> {
        None
    }

    fn failure(&self) -> Option<Arc<LogError>> {
        self.shared.failure()
    }

    fn is_deleting(&self, stream: &str) -> bool {
        self.shared.published.lock().cuts.0.contains_key(stream)
    }

    /// The writer erases by itself, and the tables reuse the space.
    fn reclaim(&self) -> Result<bool, LogError> {
        Ok(false)
    }

    fn bytes(&self) -> u64 {
        self.shared.tables.bytes()
    }

    fn export(self: Arc<Self>) -> Result<Box<dyn Export<EventItem>>, LogError> {
        let _writing = self.shared.writing.lock();
        if let Some(error) = self.failure() {
            return Err(self.copy(&error));
        }
        Ok(Box::new(TableExport::new(&self.shared)?))
    }

    fn shut_down(&self) -> Result<(), LogError> {
        self.queue.close();
        // Held while waiting, so that a second caller waits too.
        let mut writer = self.writer.lock();
        // A callback can drop the store on the writer's own thread, which then ends by itself.
        let other = writer.take_if(|writer| writer.thread().id() != thread::current().id());
        other.map_or(Ok(()), |writer| writer.join().unwrap_or(Err(LogError::Broken)))
    }
}
