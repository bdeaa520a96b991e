//! Reads the machines that are not in memory, in as few round trips as possible.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use handfast_core::machine::{Machine, Output};
use handfast_log::{Entry, Log, LogError, log::FirstPages};

use super::{Addressed, Partition, Staged, cache::ReplayCache, slot::Slot};

/// Most records of a long stream that a replay holds in memory at once.
const PAGE: usize = 1_000;
/// Most records of each stream when many are read at once. Few streams are longer.
pub(super) const FIRST_PAGE: usize = 64;

/// The machines that were read because they were not in memory, and the damaged ones among them.
struct Absent<M: Machine> {
    found: BTreeMap<Arc<str>, Box<Slot<M>>>,
    damaged: BTreeMap<Arc<str>, String>,
}

impl<M: Machine, L: Log> Partition<M, L> {
    /// Lets the driver defer a request by one turn if its stream must be read over a network. The
    /// read then shares the round trip of the turn's append, and delays no other input. Requests
    /// for other streams may overtake it, so their order must not matter. No job does that could
    /// see its stream.
    pub fn allow_deferred_requests(&mut self) {
        self.may_defer = true;
    }

    /// Keeps the machines with long streams that left memory last, up to so many bytes of records.
    /// Otherwise each input for a machine that is closed or evicted replays its whole stream.
    pub fn cache_replays(&mut self, bytes_max: u64) {
        self.cache = ReplayCache::new(bytes_max);
    }

    /// The streams whose requests are better taken in the next turn.
    pub(crate) fn streams_to_defer(&self, requests: &[Addressed<M>]) -> BTreeSet<Arc<str>> {
        let is_slow = |request: &&Addressed<M>| {
            self.may_defer
                && self.log.needs_round_trip(&request.stream)
                && self.blocks.holds(&request.stream)
                && self.must_read(request)
        };
        requests.iter().filter(is_slow).map(|request| Arc::clone(&request.stream)).collect()
    }

    /// Tells the log which of these streams will be read next.
    pub(crate) fn read_ahead<'a>(&mut self, streams: impl Iterator<Item = &'a Arc<str>>) {
        let absent = streams.filter(|it| self.blocks.holds(it) && !self.machines.contains_key(*it));
        let absent = absent.cloned().collect();
        self.log.read_ahead(absent);
    }

    /// Reads those of these streams that no round trip has brought since they were announced.
    pub(crate) fn finish_reading_ahead(
        &mut self,
        streams: &BTreeSet<Arc<str>>,
    ) -> Result<(), LogError> {
        let is_unread = |it: &&Arc<str>| self.log.needs_round_trip(it) && self.blocks.holds(it);
        let unread: Vec<_> = streams.iter().filter(is_unread).cloned().collect();
        if unread.is_empty() { Ok(()) } else { self.first_pages(&unread).map(drop) }
    }

    /// Whether the machine of an input must be read from the log before its step.
    pub(super) fn must_read(&self, Addressed { stream, fresh, .. }: &Addressed<M>) -> bool {
        let is_new = *fresh && !self.evicted.contains_key(stream);
        !is_new && !self.machines.contains_key(stream) && !self.stopped.contains_key(stream)
    }

    /// Brings machines into memory: restores those that were evicted, and restarts the others.
    /// Returns the damaged streams, each with what is wrong.
    pub(super) fn wake(
        &mut self,
        streams: Vec<Arc<str>>,
        staged: &mut Staged<M>,
    ) -> Result<BTreeMap<Arc<str>, String>, LogError> {
        let Absent { found, damaged } = self.read_absent(streams)?;
        for (stream, mut slot) in found {
            let (stream, mut out) = match self.evicted.remove_entry(&stream) {
                Some((stream, evicted)) => {
                    slot.live = M::restore(&slot.saved, evicted);
                    (stream, None)
                }
                None => (stream, Some(Output::new())),
            };
            if let Some(out) = &mut out {
                M::restart(&slot.saved, &mut slot.live, out);
            }
            if let Some(on_wake) = self.on_wake.as_ref().filter(|_| M::is_open(&slot.saved)) {
                on_wake(&stream, &slot.saved, &slot.live);
            }
            self.machines.insert(Arc::clone(&stream), slot);
            if let Some(out) = out {
                self.take(stream, out, staged)?;
            }
        }
        Ok(damaged)
    }

    fn read_absent(&mut self, mut streams: Vec<Arc<str>>) -> Result<Absent<M>, LogError> {
        let (mut found, mut damaged) = (BTreeMap::new(), BTreeMap::new());
        streams.sort_unstable();
        streams.dedup();
        streams.retain(|stream| {
            self.cache.take(stream).map(|slot| found.insert(Arc::clone(stream), slot)).is_none()
        });
        if streams.is_empty() {
            return Ok(Absent { found, damaged });
        }
        for (stream, page) in streams.iter().zip(self.first_pages(&streams)?) {
            match page.and_then(|page| self.replay(stream, page, FIRST_PAGE)) {
                Ok(None) if self.evicted.contains_key(stream) => {
                    damaged.insert(Arc::clone(stream), "its records are gone".into());
                }
                Ok(None) => {}
                Ok(Some(slot)) => drop(found.insert(Arc::clone(stream), slot)),
                Err(error @ LogError::DamagedStream { .. }) => {
                    damaged.insert(Arc::clone(stream), error.to_string());
                }
                Err(error) => return Err(error),
            }
        }
        Ok(Absent { found, damaged })
    }

    pub(super) fn first_pages(&mut self, streams: &[Arc<str>]) -> Result<FirstPages, LogError> {
        let pages = self.log.first_pages(streams, FIRST_PAGE)?;
        // A stream without a page would be taken for a new one.
        assert_eq!(pages.len(), streams.len(), "the log returns one page for each stream");
        Ok(pages)
    }

    /// Replays a stream; `None` if there is none.
    pub(super) fn read(&mut self, stream: &str) -> Result<Option<Box<Slot<M>>>, LogError> {
        let page = self.log.page(stream, None, PAGE)?;
        self.replay(stream, page, PAGE)
    }

    /// As [`Partition::read`], if the first page was read with this limit.
    pub(super) fn replay(
        &mut self,
        stream: &str,
        mut page: Vec<Entry>,
        mut limit: usize,
    ) -> Result<Option<Box<Slot<M>>>, LogError> {
        if page.is_empty() {
            return Ok(None);
        }
        let mut slot = Box::<Slot<M>>::default();
        loop {
            page.iter().try_for_each(|entry| slot.fold(stream, entry))?;
            if page.len() < limit {
                return Ok(Some(slot));
            }
            (page, limit) = (self.log.page(stream, page.last(), PAGE)?, PAGE);
        }
    }
}
