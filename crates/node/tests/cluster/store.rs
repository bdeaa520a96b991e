//! A storage in memory whose logs can be made to wait, as those in a database do.

use std::{ops::Range, sync::Arc, time::Duration};

use handfast_core::id::Cluster;
use handfast_events::NodeStore;
use handfast_log::{
    Batch, Documents, Entry, Log, LogError, LogReader, NodeLog, Position, log::FirstPages,
    sqlite::AcceptedLoss,
};
use handfast_storage::{Collection, Epochs, InMemory, LogName, Memory, Storage, StoreName};
use parking_lot::{Condvar, Mutex};

pub struct Store {
    opened: InMemory,
    pub way: Arc<Way>,
}

/// The way from one node to its store.
#[derive(Default)]
pub struct Way {
    state: Mutex<State>,
    changed: Condvar,
}

#[derive(Clone, Copy, Default)]
pub struct State {
    /// The logs wait.
    pub blocks: bool,
    /// The node is told that the store is down.
    pub is_down: bool,
    /// It looks like a data directory.
    pub hides_epochs: bool,
    /// How far this owner has come, and how far those before it came in this store.
    pub progress: u64,
    /// How many streams were read one by one.
    pub single_reads: usize,
    pub is_interrupted: bool,
}

struct Slow<T>(T, Arc<Way>);

impl Store {
    pub fn open(memory: &Memory, state: State) -> Arc<Self> {
        let way = Way { state: Mutex::new(state), changed: Condvar::new() };
        Arc::new(Self { opened: memory.open(), way: Arc::new(way) })
    }
}

impl Way {
    pub fn change(&self, change: impl FnOnce(&mut State)) {
        change(&mut self.state.lock());
        self.changed.notify_all();
    }

    pub fn set_down(&self, is_down: bool) {
        self.change(|state| (state.blocks, state.is_down) = (is_down, is_down));
    }

    pub fn state(&self) -> State {
        *self.state.lock()
    }

    fn pass(&self) -> Result<(), LogError> {
        let mut state = self.state.lock();
        let waits = |state: &mut State| state.blocks && !state.is_interrupted;
        self.changed.wait_while_for(&mut state, waits, 2 * super::LONG);
        if state.blocks { Err(down()) } else { Ok(()) }
    }
}

fn down() -> LogError {
    LogError::Unavailable { location: "the store".into(), cause: "it is down".into() }
}

impl Storage for Store {
    fn location(&self) -> String {
        self.opened.location()
    }

    fn cluster(&self) -> &Cluster {
        self.opened.cluster()
    }

    fn take_log(&self, name: LogName) -> Result<Box<dyn NodeLog>, LogError> {
        Ok(Box::new(Slow(self.opened.take_log(name)?, Arc::clone(&self.way))))
    }

    fn reader(&self, name: LogName) -> Option<Arc<dyn LogReader>> {
        self.opened.reader(name)
    }

    fn store(&self, name: StoreName) -> Option<Arc<dyn NodeStore>> {
        self.opened.store(name)
    }

    fn make_store(&self, name: StoreName) -> Result<Arc<dyn NodeStore>, LogError> {
        self.opened.make_store(name)
    }

    fn documents(&self, collection: Collection) -> Arc<dyn Documents> {
        self.opened.documents(collection)
    }

    fn check(&self) -> Result<(), LogError> {
        self.availability().and_then(|()| self.opened.check())
    }

    fn availability(&self) -> Result<(), LogError> {
        if self.way.state().is_down { Err(down()) } else { Ok(()) }
    }

    fn epochs(&self) -> Option<Arc<dyn Epochs>> {
        let epochs = self.opened.epochs().filter(|_| !self.way.state().hides_epochs)?;
        Some(Arc::new(Slow(epochs, Arc::clone(&self.way))))
    }

    fn interrupt(&self) {
        self.way.change(|state| state.is_interrupted = true);
    }

    fn close(&self) -> Result<(), LogError> {
        self.opened.close()
    }
}

impl Epochs for Slow<Arc<dyn Epochs>> {
    fn current(&self) -> (u32, u64) {
        self.0.current()
    }

    fn knows(&self, number: u32, id: u64) -> Result<bool, LogError> {
        self.0.knows(number, id)
    }

    fn progress(&self) -> u64 {
        self.1.state().progress
    }

    fn has_reached(&self, _: u32, progress: u64) -> Result<bool, LogError> {
        Ok(progress <= self.progress())
    }
}

impl Log for Slow<Box<dyn NodeLog>> {
    fn epoch(&self) -> u32 {
        self.0.epoch()
    }

    fn append(&mut self, batch: &Batch, now_ms: u64) -> Result<Range<Position>, LogError> {
        self.1.pass().and_then(|()| self.0.append(batch, now_ms))
    }

    fn page(
        &mut self,
        name: &str,
        after: Option<&Entry>,
        limit: usize,
    ) -> Result<Vec<Entry>, LogError> {
        self.1.change(|state| state.single_reads += 1);
        self.0.page(name, after, limit)
    }

    fn first_pages(&mut self, streams: &[Arc<str>], limit: usize) -> Result<FirstPages, LogError> {
        self.0.first_pages(streams, limit)
    }

    fn tail(&mut self, after: Position, limit: usize) -> Result<Vec<(Arc<str>, Entry)>, LogError> {
        self.0.tail(after, limit)
    }

    fn open_streams(&mut self) -> Result<Vec<Arc<str>>, LogError> {
        self.0.open_streams()
    }

    fn last_position(&self) -> Position {
        self.0.last_position()
    }

    fn prune(&mut self, last: Position, limit: usize) -> Result<usize, LogError> {
        self.0.prune(last, limit)
    }

    fn check(&mut self) -> Result<(), LogError> {
        self.1.pass().and_then(|()| self.0.check())
    }

    fn confirm(&mut self) -> Result<(), LogError> {
        self.1.pass().and_then(|()| self.0.confirm())
    }

    fn close(self) -> Result<(), LogError> {
        self.0.close()
    }
}

impl NodeLog for Slow<Box<dyn NodeLog>> {
    fn cluster(&self) -> &Cluster {
        self.0.cluster()
    }

    fn id(&self) -> u64 {
        self.0.id()
    }

    fn secret(&self) -> Result<[u8; 32], LogError> {
        self.0.secret()
    }

    fn open_before(&self) -> Result<Duration, LogError> {
        self.0.open_before()
    }

    fn aged(&mut self, passed: Duration, kept: Duration) -> Result<Position, LogError> {
        self.0.aged(passed, kept)
    }

    fn accepted_loss(&self) -> Option<AcceptedLoss> {
        self.0.accepted_loss()
    }

    fn held(&self) -> Result<Vec<String>, LogError> {
        self.0.held()
    }

    fn release(&mut self, stream: &str) -> Result<(), LogError> {
        self.0.release(stream)
    }

    fn reader(&self) -> Arc<dyn LogReader> {
        self.0.reader()
    }

    fn close_boxed(self: Box<Self>) -> Result<(), LogError> {
        self.0.close_boxed()
    }
}
