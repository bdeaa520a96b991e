//! The whole log of a node in memory. It outlives its owners, as a disk does.

use std::{collections::BTreeMap, ops::Range, sync::Arc, time::Duration};

use handfast_core::id::Cluster;
use parking_lot::{Mutex, MutexGuard};

use super::content::Content;
use crate::{
    log::{Batch, Entry, Log, LogError, Position},
    node_log::{LogReader, NodeLog},
    sqlite::{AcceptedLoss, ListQuery, Page},
    transfer::{Export, Gap, Import, LogHead, LogItem, Order},
};

/// How errors name it.
const LOCATION: &str = "the log in memory";

/// Where a [`MemoryLog`] keeps its content, until the last clone is dropped. Clones share it.
#[derive(Clone, Debug)]
pub struct MemoryDisk(Arc<Mutex<Disk>>);

#[derive(Debug)]
struct Disk {
    head: LogHead,
    content: Content,
    /// Whether it was neither opened nor imported into.
    is_new: bool,
}

/// An open log on a [`MemoryDisk`]. Once the disk is opened again, every call that can fail, its
/// reader's too, fails with [`LogError::Deposed`].
#[derive(Debug)]
pub struct MemoryLog {
    opening: Opening,
    /// As it was at the opening, but for the last position.
    head: LogHead,
}

/// One owner's access to the disk.
#[derive(Clone, Debug)]
struct Opening {
    disk: MemoryDisk,
    epoch: u32,
}

impl MemoryDisk {
    /// An empty log of this cluster, with a random id and secret.
    ///
    /// # Panics
    /// If the system has no random numbers.
    pub fn new(cluster: Cluster) -> Self {
        let mut secret = [0; 32];
        let id = getrandom::fill(&mut secret).and_then(|()| getrandom::u64());
        let id = id.expect("the system has random numbers");
        let (epoch, last_position, open_ms, accepted_loss) = (0, 0, 0, None);
        let head = LogHead { cluster, id, secret, epoch, last_position, open_ms, accepted_loss };
        Self(Arc::new(Mutex::new(Disk { head, content: Content::default(), is_new: true })))
    }

    /// Opens the log, and deposes its last owner.
    pub fn open(&self) -> MemoryLog {
        let mut disk = self.0.lock();
        disk.is_new = false;
        disk.head.epoch += 1;
        let head = disk.head.clone();
        MemoryLog { opening: Opening { disk: self.clone(), epoch: head.epoch }, head }
    }

    /// Begins to fill the disk from an export, whose cluster it then belongs to. Nothing changes
    /// before [`Import::finish`], which fails if the disk was opened or filled before.
    pub fn import(&self) -> Box<dyn Import<LogItem>> {
        let (order, content) = Default::default();
        Box::new(Importing { disk: self.clone(), order, content })
    }
}

impl Opening {
    fn lock(&self) -> Result<MutexGuard<'_, Disk>, LogError> {
        let disk = Some(self.disk.0.lock()).filter(|disk| disk.head.epoch == self.epoch);
        disk.ok_or_else(|| LogError::Deposed { location: LOCATION.into() })
    }
}

impl Log for MemoryLog {
    fn epoch(&self) -> u32 {
        self.head.epoch
    }

    fn append(&mut self, batch: &Batch, now_ms: u64) -> Result<Range<Position>, LogError> {
        let Disk { head, content, .. } = &mut *self.opening.lock()?;
        let first = head.last_position + 1;
        for change in batch.changes() {
            content.change(change, &mut head.last_position, now_ms);
        }
        self.head.last_position = head.last_position;
        Ok(first..head.last_position + 1)
    }

    fn page(
        &mut self,
        stream: &str,
        after: Option<&Entry>,
        limit: usize,
    ) -> Result<Vec<Entry>, LogError> {
        let after = after.map_or(0, |entry| entry.position);
        Ok(self.opening.lock()?.content.page(stream, after, limit))
    }

    fn tail(&mut self, after: Position, limit: usize) -> Result<Vec<(Arc<str>, Entry)>, LogError> {
        Ok(self.opening.lock()?.content.tail(after, limit))
    }

    fn open_streams(&mut self) -> Result<Vec<Arc<str>>, LogError> {
        Ok(self.opening.lock()?.content.open_streams())
    }

    fn last_position(&self) -> Position {
        self.head.last_position
    }

    fn prune(&mut self, last: Position, limit: usize) -> Result<usize, LogError> {
        Ok(self.opening.lock()?.content.prune(last, limit))
    }

    fn check(&mut self) -> Result<(), LogError> {
        self.opening.lock().map(drop)
    }

    fn confirm(&mut self) -> Result<(), LogError> {
        self.check()
    }

    fn close(self) -> Result<(), LogError> {
        Ok(())
    }
}

impl NodeLog for MemoryLog {
    fn cluster(&self) -> &Cluster {
        &self.head.cluster
    }

    fn id(&self) -> u64 {
        self.head.id
    }

    fn secret(&self) -> Result<[u8; 32], LogError> {
        Ok(self.opening.lock()?.head.secret)
    }

    fn open_before(&self) -> Result<Duration, LogError> {
        self.opening.lock().map(|_| Duration::from_millis(self.head.open_ms))
    }

    fn aged(&mut self, passed: Duration, kept: Duration) -> Result<Position, LogError> {
        let Disk { head, content, .. } = &mut *self.opening.lock()?;
        Ok(content.aged(head, passed, kept))
    }

    fn accepted_loss(&self) -> Option<AcceptedLoss> {
        self.head.accepted_loss
    }

    fn held(&self) -> Result<Vec<String>, LogError> {
        Ok(self.opening.lock()?.content.held.iter().cloned().collect())
    }

    fn release(&mut self, stream: &str) -> Result<(), LogError> {
        self.opening.lock()?.content.held.remove(stream);
        Ok(())
    }

    fn reader(&self) -> Arc<dyn LogReader> {
        Arc::new(self.opening.clone())
    }

    fn close_boxed(self: Box<Self>) -> Result<(), LogError> {
        self.close()
    }
}

impl LogReader for Opening {
    fn list(&self, query: &ListQuery) -> Result<Page, LogError> {
        Ok(self.lock()?.content.list(query))
    }

    fn count_open(&self, starts: &str) -> Result<BTreeMap<String, u64>, LogError> {
        Ok(self.lock()?.content.count_open(starts))
    }

    fn marked(&self, mark: &str) -> Result<Option<String>, LogError> {
        Ok(self.lock()?.content.marked(mark))
    }

    fn stream(&self, name: &str) -> Result<Vec<Entry>, LogError> {
        Ok(self.lock()?.content.page(name, 0, usize::MAX))
    }

    fn export(&self) -> Result<Box<dyn Export<LogItem>>, LogError> {
        let disk = self.lock()?;
        let (count, items) = disk.content.export();
        let items = [LogItem::Head(disk.head.clone())].into_iter().chain(items);
        Ok(Box::new(Exporting { estimate: 1 + count as u64, items }))
    }
}

struct Exporting<I> {
    estimate: u64,
    items: I,
}

impl<I: Iterator<Item = LogItem> + Send> Export<LogItem> for Exporting<I> {
    fn estimate(&self) -> u64 {
        self.estimate
    }

    fn next(&mut self) -> Result<Option<LogItem>, LogError> {
        Ok(self.items.next())
    }
}

struct Importing {
    disk: MemoryDisk,
    order: Order,
    content: Content,
}

impl Import<LogItem> for Importing {
    fn add(&mut self, item: LogItem) -> Result<(), LogError> {
        self.order.check(&item)?;
        self.content.import(item).inspect_err(|_| self.order.fail())
    }

    fn finish(self: Box<Self>, gap: Gap) -> Result<(), LogError> {
        let Self { disk, order, mut content } = *self;
        let head = order.finish(gap)?;
        if gap == Gap::Lost {
            content.hold_open_streams();
        }
        let mut disk = disk.0.lock();
        if !disk.is_new {
            return Err(LogError::Unusable {
                location: LOCATION.into(),
                cause: "it was opened or filled before".into(),
                cure: "Import into a new one.".into(),
            });
        }
        *disk = Disk { head, content, is_new: false };
        Ok(())
    }
}
