//! A storage at one moment.
//!
//! Nothing is stopped for a backup. Each part is cut at an instant of its own, in an order that
//! makes the parts agree: a part that refers to another one is cut before it, so whatever it refers
//! to is in the backup.
//!
//! 1. The reports of projections, the definitions of flows, then groups: no position of theirs is
//!    ahead of the events, and the runs and transactions of the events that they have handled are
//!    there.
//! 2. The runs of flows: each event that a run has seen is there, and so is each transaction that
//!    it knows to have begun. It may be given some of its events again.
//! 3. Transactions, locks and keys. A branch is prepared before its decision is written, so the
//!    events of every committed transaction are there, appended or prepared. The event store may
//!    have branches of later transactions, as every database has after a loss.
//! 4. Events.
//! 5. Schemas, retention rules and the keys of subjects: each event finds its schema and its key.
//!    A subject that is forgotten in between is forgotten in the backup, too.
//! 6. Sagas, and for a move the snapshots. These are read as they are written out.

use std::{
    collections::{BTreeMap, VecDeque},
    io, mem,
    sync::Arc,
};

use handfast_log::{Documents, LogError, transfer::Export};
use handfast_runtime::{now_ms, stop_point};
use handfast_storage::{Collection, LogName, Part, Storage, StoreName};

use crate::{Count, Header, Kind, header::KEYS, item::Item, writer::Writer};

/// The order in which the parts are cut.
const ORDER: [Part; 13] = [
    Part::Documents(Collection::State),
    Part::Documents(Collection::Flows),
    Part::Log(LogName::Groups),
    Part::Log(LogName::Flows),
    Part::Log(LogName::Transactions),
    Part::Log(LogName::Locks),
    Part::Log(LogName::Keys),
    EVENTS,
    Part::Store(StoreName::Schemas),
    Part::Store(StoreName::Retention),
    KEYS,
    Part::Documents(Collection::Sagas),
    SNAPSHOTS,
];
const EVENTS: Part = Part::Store(StoreName::Events);
const SNAPSHOTS: Part = Part::Documents(Collection::Snapshots);
/// Most names of documents in memory.
const NAMES_PAGE: usize = 1_000;

/// The next item of a part; `None` after the last one.
type Items = Box<dyn FnMut() -> Result<Option<Item>, LogError> + Send>;

/// The content of a storage at one moment, as the bytes of a backup. The node goes on while they
/// are read. Dropping it frees what the storage keeps for it.
pub struct Cut {
    header: Header,
    writer: Writer<Vec<u8>>,
    /// The parts that are not begun.
    waiting: VecDeque<(Part, Items)>,
    current: Option<Items>,
    is_over: bool,
    /// The rest of the last chunk, for [`io::Read`].
    unread: io::Cursor<Vec<u8>>,
}

impl Cut {
    /// Cuts all parts of a storage that belong to this kind of backup.
    ///
    /// # Errors
    /// A part could not be read, or this is not the storage's owner any more.
    pub fn open(storage: &dyn Storage, kind: Kind) -> Result<Self, LogError> {
        let taken_at_ms = now_ms();
        let mut parts = BTreeMap::new();
        for part in ORDER {
            let is_wanted = match kind {
                Kind::Keys => part == KEYS,
                // They are a cache, and may be millions of files.
                Kind::Backup => part != SNAPSHOTS,
                Kind::Move => true,
            };
            if is_wanted {
                parts.extend(open(storage, part)?.map(|opened| (part, opened)));
            }
        }
        storage.check()?;
        // Logs come first, because they grow while they are exported. The large parts come last.
        let mut parts = Vec::from_iter(parts);
        parts.sort_by_key(|(part, _)| [EVENTS, SNAPSHOTS].contains(part));
        let header = Header {
            id: format!("{:016x}", getrandom::u64().expect("the system has randomness")),
            kind,
            cluster: storage.cluster().as_str().into(),
            taken_at_ms,
            keys_apart: false,
            parts: parts.iter().map(|&(part, (items, _))| Count { part, items }).collect(),
        };
        let writer = Writer::begin(Vec::new(), &header).expect("a header is small");
        let waiting = parts.into_iter().map(|(part, (_, items))| (part, items)).collect();
        Ok(Self { header, writer, waiting, current: None, is_over: false, unread: <_>::default() })
    }

    /// What the backup says about itself.
    pub fn header(&self) -> &Header {
        &self.header
    }

    /// The next bytes, usually up to 256 KiB; `None` after the last ones.
    ///
    /// # Errors
    /// The storage could not be read. The next call returns the last bytes, which tell their reader
    /// why the backup is not complete.
    pub fn next_chunk(&mut self) -> io::Result<Option<Vec<u8>>> {
        while self.writer.to.is_empty() && !self.is_over {
            if let Err(error) = self.write_next() {
                (self.waiting, self.current, self.is_over) = (VecDeque::new(), None, true);
                self.writer.fail(&error.to_string())?;
                return Err(error);
            }
        }
        stop_point::reach("in_backup");
        Ok(Some(mem::take(&mut self.writer.to)).filter(|chunk| !chunk.is_empty()))
    }

    fn write_next(&mut self) -> io::Result<()> {
        let item = self.current.as_mut().map_or(Ok(None), |next| next());
        if let Some(item) = item.map_err(io::Error::other)? {
            return self.writer.item(&item);
        }
        let (part, items) = self.waiting.pop_front().unzip();
        (self.current, self.is_over) = (items, part.is_none());
        match part {
            Some(part) => self.writer.part(part),
            None => self.writer.end(),
        }
    }
}

impl io::Read for Cut {
    fn read(&mut self, to: &mut [u8]) -> io::Result<usize> {
        if self.unread.position() == self.unread.get_ref().len() as u64 {
            self.unread = io::Cursor::new(self.next_chunk()?.unwrap_or_default());
        }
        self.unread.read(to)
    }
}

/// Cuts a part, and estimates its items. `None` if the storage does not have it.
fn open(storage: &dyn Storage, part: Part) -> Result<Option<(u64, Items)>, LogError> {
    match part {
        Part::Log(name) => {
            storage.reader(name).map(|log| Ok(exported(log.export()?, Item::Log))).transpose()
        }
        Part::Store(name) => {
            storage.store(name).map(|store| Ok(exported(store.export()?, Item::Event))).transpose()
        }
        Part::Documents(collection) => {
            let documents = storage.documents(collection);
            let count = Names::of(&documents).try_fold(0, |count, name| name.map(|_| count + 1))?;
            let mut names = Names::of(&documents);
            let mut items: Items = Box::new(move || names.next_document());
            if matches!(collection, Collection::State | Collection::Flows) {
                // They are few, and their place in the order matters.
                let all = std::iter::from_fn(|| items().transpose());
                let mut all = all.collect::<Result<VecDeque<_>, _>>()?;
                items = Box::new(move || Ok(all.pop_front()));
            }
            Ok((count > 0).then_some((count, items)))
        }
    }
}

fn exported<T: 'static>(mut export: Box<dyn Export<T>>, item: fn(T) -> Item) -> (u64, Items) {
    (export.estimate(), Box::new(move || Ok(export.next()?.map(item))))
}

/// The names of a collection, read a page at a time.
struct Names {
    documents: Arc<dyn Documents>,
    page: std::vec::IntoIter<String>,
    /// The last name of the page; `None` if that page is the last one.
    after: Option<String>,
}

impl Names {
    fn of(documents: &Arc<dyn Documents>) -> Self {
        Self { documents: Arc::clone(documents), page: <_>::default(), after: Some(String::new()) }
    }

    fn next_document(&mut self) -> Result<Option<Item>, LogError> {
        while let Some(name) = self.next().transpose()? {
            // It may have been removed since it was listed.
            if let Some(content) = self.documents.get(&name)? {
                return Ok(Some(Item::Document { name, content }));
            }
        }
        Ok(None)
    }
}

impl Iterator for Names {
    type Item = Result<String, LogError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.page.len() == 0 {
            let page = match self.documents.names(&self.after.take()?, NAMES_PAGE) {
                Ok(page) => page,
                Err(error) => return Some(Err(error)),
            };
            self.after = page.get(NAMES_PAGE - 1).cloned();
            self.page = page.into_iter();
        }
        self.page.next().map(Ok)
    }
}

#[cfg(test)]
#[test]
fn every_part_is_cut() {
    let mut order = ORDER;
    order.sort();
    assert_eq!(order.to_vec(), Vec::from_iter(Part::all()));
}
