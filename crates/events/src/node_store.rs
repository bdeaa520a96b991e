//! What a node needs of an event store besides [`Store`].
//!
//! This is a trait of its own so that engines written against [`Store`] alone keep compiling.

use std::{any::Any, fs, path::Path, sync::Arc};

use handfast_log::{LogError, transfer::Export};

use crate::{
    engine::{self, Budget, Engine, Loss, Searched},
    query::Filter,
    store::{Command, Done, Position, ReadError, Receipt, Refusal, Store, Visit},
    transfer::EventItem,
};

/// An event store that a node can run on.
///
/// [`Store::last_position`], `last_time_ms`, `loss`, `failure` and `is_deleting` do not block, so
/// async code may call them. [`node_conformance`](crate::conformance::node_conformance) has the
/// checks.
pub trait NodeStore: Store + Any {
    /// Checks a command against the limits, and searches for the queries of its checks, so that
    /// the writer only has to look at what is new since. It reads only if there are such queries.
    ///
    /// # Errors
    /// The command is refused.
    fn search(&self, command: &Command, budget: Budget) -> Result<Searched, Refusal>;

    /// As [`Store::submit`], with the result of [`NodeStore::search`] for this command. It does
    /// not block.
    fn submit_searched(&self, command: Command, searched: Searched, at_ms: u64, done: Done);

    /// As [`Store::carry_out`], with the result of [`NodeStore::search`] for this command.
    ///
    /// # Errors
    /// As [`Refusal`] says.
    fn carry_out_searched(
        &self,
        command: Command,
        searched: Searched,
        at_ms: u64,
    ) -> Result<Receipt, Refusal>;

    /// As [`Store::read`] for the events between two positions, the newest first. Returns the
    /// position down to which it has looked, before which to go on. That is `before` itself only at
    /// the end.
    ///
    /// # Errors
    /// As for [`Store::read`].
    fn read_backwards(
        &self,
        between: (Position, Position),
        filter: &Filter,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Position, ReadError>;

    /// Whether the store has given out this position, also if its event is deleted. It has not
    /// if it has skipped the position after a loss. An engine that cannot tell says yes.
    ///
    /// # Errors
    /// As for [`Store::read`].
    fn has_position(&self, position: Position) -> Result<bool, ReadError> {
        Ok(position <= self.last_position())
    }

    /// The time of the last event. No later one gets an earlier time.
    fn last_time_ms(&self) -> u64;

    /// The loss that this opening has accepted, if any.
    fn loss(&self) -> Option<Loss>;

    /// Why the store does not write any more, if it does not. The node must end then: the next
    /// opening shows what the store holds.
    fn failure(&self) -> Option<Arc<LogError>>;

    /// Whether events that were cut from a stream are not erased yet.
    fn is_deleting(&self, stream: &str) -> bool;

    /// Gives back some of the space of deleted events, while appends and reads go on. Returns
    /// false if there is nothing to do for now.
    ///
    /// # Errors
    /// Nothing is lost.
    fn reclaim(&self) -> Result<bool, LogError>;

    /// About how much space the store takes, in bytes. Blocks.
    fn bytes(&self) -> u64;

    /// The whole store as it is at this call. Commands go on while it is read. What they cut
    /// is erased from the store without waiting for the export, which still has it.
    ///
    /// # Errors
    /// The store has failed.
    fn export(self: Arc<Self>) -> Result<Box<dyn Export<EventItem>>, LogError>;

    /// Finishes what was submitted, ends the store's threads, and gives up its ownership. Later
    /// commands are refused, and [`Store::wait`] returns at once. Later reads are correct or
    /// fail. Blocks; may be repeated.
    ///
    /// # Errors
    /// The next opening has more to do. Nothing that was acknowledged is lost.
    fn shut_down(&self) -> Result<(), LogError>;
}

impl NodeStore for Engine {
    fn search(&self, command: &Command, budget: Budget) -> Result<Searched, Refusal> {
        self.search(command, budget)
    }

    fn submit_searched(&self, command: Command, searched: Searched, at_ms: u64, done: Done) {
        self.submit_searched(command, searched, at_ms, done);
    }

    fn carry_out_searched(
        &self,
        command: Command,
        searched: Searched,
        at_ms: u64,
    ) -> Result<Receipt, Refusal> {
        self.carry_out_searched(command, searched, at_ms)
    }

    fn read_backwards(
        &self,
        between: (Position, Position),
        filter: &Filter,
        limit: usize,
        visit: &mut Visit<'_>,
    ) -> Result<Position, ReadError> {
        self.read_backwards(between, filter, limit, visit)
    }

    fn has_position(&self, position: Position) -> Result<bool, ReadError> {
        self.has_position(position)
    }

    fn last_time_ms(&self) -> u64 {
        self.last_time_ms()
    }

    fn loss(&self) -> Option<Loss> {
        self.loss()
    }

    fn failure(&self) -> Option<Arc<LogError>> {
        self.failure()
    }

    fn is_deleting(&self, stream: &str) -> bool {
        self.is_deleting(stream)
    }

    fn reclaim(&self) -> Result<bool, LogError> {
        self.reclaim()
    }

    fn bytes(&self) -> u64 {
        size(self.dir())
    }

    fn export(self: Arc<Self>) -> Result<Box<dyn Export<EventItem>>, LogError> {
        engine::export(self)
    }

    fn shut_down(&self) -> Result<(), LogError> {
        self.end()
    }
}

/// The size of the files in a directory, and in those below it. What cannot be read does not count:
/// it may just have been removed.
fn size(dir: &Path) -> u64 {
    let size_of = |entry: fs::DirEntry| {
        let file = entry.metadata().ok()?;
        Some(if file.is_dir() { size(&entry.path()) } else { file.len() })
    };
    fs::read_dir(dir).into_iter().flatten().flatten().filter_map(size_of).sum()
}
