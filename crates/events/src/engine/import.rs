//! Fills a new store with the items of an export.
//!
//! It writes journal and index as appends would, but decides nothing, and syncs rarely. So the
//! first opening has nothing to catch up on.

use std::{
    fs::{self, File},
    io,
    path::{Path, PathBuf},
};

use handfast_log::{
    LogError,
    files::private,
    owner::Owner,
    transfer::{Gap, Import},
    watermark,
};

use super::{
    Engine,
    recover::{INDEX, open_segments, own, recover},
    state::State,
};
use crate::{
    fault::fault,
    index::Flusher,
    journal::{Address, Group, Journal},
    record,
    store::{Receipt, Stream},
    transfer::{EventItem, Order},
};

/// While this file is there, the store is not complete.
const IMPORTING: &str = "importing";

impl Engine {
    /// Makes a store in `dir` from the items of an export. It can be opened after
    /// [`Import::finish`]. What an import has left that did not finish is replaced.
    ///
    /// # Errors
    /// The directory has a store already, is in use, or cannot be written.
    pub fn import(dir: &Path) -> Result<Box<dyn Import<EventItem>>, LogError> {
        let owner = own(dir)?;
        let (marker, old) = (dir.join(IMPORTING), open_segments(dir)?);
        let has_store = !old.list().is_empty() || dir.join(watermark::FILE).exists();
        if has_store && !marker.exists() {
            let cure = "Give a directory without one.";
            return Err(unusable(dir, "it has an event store already", cure));
        }
        let marked = private().write(true).create(true).truncate(true).open(&marker);
        marked.and_then(|_| sync(dir)).map_err(fault("create", &marker))?;
        old.clear()?;
        let removed =
            [fs::remove_file(dir.join(watermark::FILE)), fs::remove_dir_all(dir.join(INDEX))];
        let mut errors = removed.into_iter().filter_map(Result::err);
        if let Some(error) = errors.find(|error| error.kind() != io::ErrorKind::NotFound) {
            return Err(fault("empty", dir)(error));
        }
        let (journal, flusher, state) = recover(dir, &open_segments(dir)?, false)?;
        Ok(Box::new(Importer {
            dir: dir.into(),
            journal,
            flusher: Some(flusher.for_import()),
            state,
            order: Order::default(),
            group: Group::default(),
            addresses: Vec::new(),
            _owner: owner,
        }))
    }
}

/// Refuses a directory with a part of a store.
pub fn check_finished(dir: &Path) -> Result<(), LogError> {
    match dir.join(IMPORTING).exists() {
        true => Err(unusable(dir, "its events were restored only in part", "Restore it again.")),
        false => Ok(()),
    }
}

struct Importer {
    dir: PathBuf,
    journal: Journal,
    /// `None` after an error: an item is missing then, so the import must never finish.
    flusher: Option<Flusher>,
    state: State,
    order: Order,
    group: Group,
    addresses: Vec<Address>,
    // The last field, so that the directory is released after everything else has ended.
    _owner: Owner,
}

impl Import<EventItem> for Importer {
    fn add(&mut self, item: EventItem) -> Result<(), LogError> {
        let added = self.order.check(&item).and_then(|()| self.write(item));
        added.inspect_err(|_| self.give_up())
    }

    fn finish(mut self: Box<Self>, gap: Gap) -> Result<(), LogError> {
        if let Some(skipped) = self.order.finish(gap)? {
            self.write(skipped)?;
        }
        self.journal.sync(0)?;
        let flusher = self.flusher.take().ok_or(LogError::Broken)?;
        flusher.close(Some(self.state.checkpoint(&[])))?;
        // Without the watermark, damage at the end would be taken for a write that was torn.
        let watermark = self.dir.join(watermark::FILE);
        sync(&watermark).map_err(fault("sync", &watermark))?;
        let marker = self.dir.join(IMPORTING);
        let parent = self.dir.join("..");
        let finished = sync(&self.dir).and_then(|()| fs::remove_file(&marker));
        finished.and(sync(&self.dir)).and(sync(&parent)).map_err(fault("remove", &marker))
    }
}

impl Importer {
    fn write(&mut self, item: EventItem) -> Result<(), LogError> {
        let flusher = self.flusher.as_mut().ok_or(LogError::Broken)?;
        self.group.clear();
        add_records(item, &mut self.group);
        if self.group.length() == 0 {
            return Ok(());
        }
        self.journal.push(&self.group, &mut self.addresses)?;
        self.state.apply_written(&self.group, &self.addresses, flusher.index());
        // The checkpoint is ahead of the sync, but nobody opens the store before the last one.
        flusher.keep_up(|| self.state.checkpoint(&[]))
    }

    /// Ends the threads of the index.
    fn give_up(&mut self) {
        drop(self.flusher.take().map(|flusher| flusher.close(None)));
    }
}

impl Drop for Importer {
    fn drop(&mut self) {
        self.give_up();
    }
}

fn add_records(item: EventItem, group: &mut Group) {
    match item {
        EventItem::Head { .. } => {}
        EventItem::Event { position, version, at_ms, event } => {
            group.add(|to| record::event(&event, position, version, at_ms, to));
        }
        EventItem::Deleted { position, version, at_ms, id } => {
            let id = id.as_ref().map(|id| (id.hash, &*id.content));
            group.add(|to| record::remains((position, version, at_ms), id, to));
        }
        EventItem::Skipped { position, at_ms } => {
            group.add(|to| record::skipped(position, 0, at_ms, to));
        }
        EventItem::Stream { name, first, is_closed } => {
            // It begins where it began, for there is nothing to erase.
            let stream = Stream { first, is_closed, last: 0 };
            group.add(|to| record::stream(&name, first, stream, to));
        }
        EventItem::Fence { lock, token } => group.add(|to| record::fence(&lock, token, to)),
        EventItem::Prepared { branch, at_ms, append } => {
            group.add(|to| record::prepared(&branch, at_ms, &append, to));
            for event in &append.events {
                group.add(|to| record::event(event, 0, 0, 0, to));
            }
        }
        EventItem::Committed { branch, first, versions } => {
            let receipt = Receipt { first, versions, is_repeated: true };
            group.add(|to| record::ended(&branch, Some(&receipt), to));
        }
        EventItem::RolledBack { branch } => group.add(|to| record::ended(&branch, None, to)),
    }
}

fn sync(path: &Path) -> io::Result<()> {
    File::open(path)?.sync_all()
}

fn unusable(dir: &Path, cause: &str, cure: &str) -> LogError {
    let location = dir.display().to_string();
    LogError::Unusable { location, cause: cause.into(), cure: cure.into() }
}
