//! Loads the open machines of a log.

use std::{collections::BTreeMap, sync::Arc};

use handfast_core::{
    machine::{Machine, Output},
    share::Blocks,
};
use handfast_log::{Log, LogError};

use super::{Partition, Staged, cache::ReplayCache, reading::FIRST_PAGE, slot::Slot};

/// How many streams an opening reads at once.
const OPEN_AT_ONCE: usize = 256;

impl<M: Machine, L: Log> Partition<M, L> {
    /// Loads the open machines: replays their streams and restarts each of them. The first commit
    /// releases the effects that they request.
    ///
    /// # Errors
    /// A stream could not be read, or is damaged; nothing was changed.
    pub fn open(log: L) -> Result<(Self, Staged<M>), LogError> {
        let (partition, staged, mut damaged) = Self::open_undamaged(log)?;
        damaged.pop().map_or(Ok((partition, staged)), Err)
    }

    /// Like [`Partition::open`], but a damaged stream affects only its own machine. Returns the
    /// errors of the damaged streams. Inputs for their machines are refused, see
    /// [`Partition::stage`].
    ///
    /// # Errors
    /// The log could not be read; nothing was changed.
    pub fn open_undamaged(mut log: L) -> Result<(Self, Staged<M>, Vec<LogError>), LogError> {
        let open = log.open_streams()?;
        Self::open_only(log, &open)
    }

    /// Like [`Partition::open_undamaged`], but loads only these streams. The other open machines
    /// sleep: see [`Partition::on_evict`].
    ///
    /// # Errors
    /// The log could not be read; nothing was changed.
    pub fn open_only(
        log: L,
        open: &[Arc<str>],
    ) -> Result<(Self, Staged<M>, Vec<LogError>), LogError> {
        let mut partition = Self {
            log,
            blocks: Blocks::ALL,
            machines: BTreeMap::new(),
            evicted: BTreeMap::new(),
            cache: ReplayCache::new(0),
            stopped: BTreeMap::new(),
            unwritten: Vec::new(),
            unwritten_records: 0,
            forced: false,
            touched: Vec::new(),
            broken: false,
            may_defer: false,
            needs_no_sync: None,
            on_stall: None,
            on_change: Vec::new(),
            on_evict: None,
            on_wake: None,
            on_misfit: None,
        };
        let (staged, damaged) = partition.load(open)?;
        Ok((partition, staged, damaged))
    }

    /// Replays streams that are not in memory, and restarts their machines.
    pub(super) fn load(
        &mut self,
        open: &[Arc<str>],
    ) -> Result<(Staged<M>, Vec<LogError>), LogError> {
        let (mut staged, mut damaged) = (Staged::default(), Vec::new());
        for streams in open.chunks(OPEN_AT_ONCE) {
            for (stream, page) in streams.iter().zip(self.first_pages(streams)?) {
                match page.and_then(|page| self.replay(stream, page, FIRST_PAGE)) {
                    Ok(Some(slot)) => {
                        self.restart(Arc::clone(stream), slot, &mut staged)?;
                        damaged.extend(self.check_not_stopped(stream).err());
                    }
                    Ok(None) => {}
                    Err(error @ LogError::DamagedStream { .. }) => damaged.push(error),
                    Err(error) => return Err(error),
                }
            }
        }
        Ok((staged, damaged))
    }

    /// Restarts a machine after its replay.
    fn restart(
        &mut self,
        stream: Arc<str>,
        slot: Box<Slot<M>>,
        staged: &mut Staged<M>,
    ) -> Result<(), LogError> {
        self.cache.take(&stream);
        let slot = self.machines.entry(Arc::clone(&stream)).or_insert(slot);
        let mut out = Output::new();
        M::restart(&slot.saved, &mut slot.live, &mut out);
        self.take_or_stop(stream, out, staged).map(drop)
    }
}
