//! Lets a node start with a backlog: more runs with pending calls than may fit into memory.
//!
//! The records of these runs are read once, to restore the order of their deliveries, and are
//! dropped again. The runs then restart a few at a time when the node is ready, as the runs that
//! wait for a signal do. Runs that may hold locks, or whose restart decides something, are still
//! loaded at once. `Runs::open` calls this.

use std::sync::Arc;

use handfast_core::{
    id::RunId,
    machine::{Machine as _, Output, Queued},
    transaction::{Decision, Fate, Index, Known, Live, Record, Saved, Transaction},
};
use handfast_log::{Entry, LogError, NodeLog, Position};

use super::{Loss, RunTable, sleep::OpenStream};
use crate::telemetry::Troubles;

/// With at most this many runs that have work to do, a start loads them all.
const LOADED_MAX: usize = 4_096;
/// The runs that changed last are loaded in any case, since most are not part of the backlog.
const NEWEST_LOADED: usize = 1_024;
/// How many streams are read in one round trip.
const READ_AT_ONCE: usize = 256;
/// How many records of each stream that round trip reads.
const FIRST_PAGE: usize = 64;

/// An ordered delivery, after the position of the record with which it entered its queue.
pub(crate) type OrderedDelivery = (Position, Arc<str>, RunId, Queued);

#[derive(Default)]
pub(super) struct Backlog {
    /// The runs to load later, the oldest first.
    pub(super) gids: Vec<Arc<str>>,
    /// The ordered deliveries of all runs that were read, also of the runs that are loaded at once.
    pub(super) deliveries: Vec<OrderedDelivery>,
}

impl Backlog {
    /// Moves the runs that can restart later from `streams` to the sleepers of `table`.
    pub(super) fn take_from(
        streams: &mut Vec<OpenStream>,
        log: &mut dyn NodeLog,
        table: &RunTable,
        loss: &Loss,
        troubles: &Troubles,
    ) -> Result<Self, LogError> {
        let mut backlog = Self::default();
        if streams.len() <= LOADED_MAX {
            return Ok(backlog);
        }
        let newest_from = streams[streams.len() - NEWEST_LOADED].last_position;
        let mut asleep = Vec::new();
        for chunk in std::mem::take(streams).chunks(READ_AT_ONCE) {
            for (stream, entries) in chunk.iter().zip(read(log, chunk)?) {
                let gid = &stream.gid;
                let saved = replay(&entries).unwrap_or_default();
                let Some(known) = &saved.known else {
                    // Loading it reports the damage.
                    streams.push(stream.clone());
                    continue;
                };
                backlog.add_deliveries(gid, known, &entries);
                let may_wait = stream.last_position < newest_from && !loss.holds(gid, known.run);
                let Some(live) = restart_if_not_urgent(&saved).filter(|_| may_wait) else {
                    streams.push(stream.clone());
                    continue;
                };
                let since_ms = progress_at_ms(stream, &entries);
                if known.branches.iter().any(|branch| matches!(branch.fate, Fate::Stuck(_))) {
                    troubles.note(gid, &saved, &live, true);
                    troubles.date(gid, since_ms);
                }
                asleep.push((known.run, Arc::clone(gid), Some(since_ms)));
                backlog.gids.push(Arc::clone(gid));
            }
        }
        table.insert_asleep(asleep.into_iter());
        Ok(backlog)
    }

    fn add_deliveries(&mut self, gid: &Arc<str>, known: &Known, entries: &[Entry]) {
        let Some(plan) = &known.plan else { return };
        let queued = known.queued().into_iter().flatten();
        for delivery in queued.filter(|delivery| known.waits(delivery.branch).is_none()) {
            let is_delayed = plan.rules(delivery.branch).is_some_and(|rules| rules.time.is_some());
            if let Some(position) = entry_of(entries, is_delayed.then_some(delivery.branch)) {
                self.deliveries.push((position, Arc::clone(gid), known.run, delivery));
            }
        }
    }
}

/// Reads all records of each stream. A damaged stream yields no records.
fn read(log: &mut dyn NodeLog, streams: &[OpenStream]) -> Result<Vec<Vec<Entry>>, LogError> {
    let gids = Vec::from_iter(streams.iter().map(|stream| Arc::clone(&stream.gid)));
    let pages = log.first_pages(&gids, FIRST_PAGE)?;
    assert_eq!(pages.len(), gids.len(), "the log returns one page for each stream");
    let whole = gids.iter().zip(pages).map(|(gid, page)| {
        match page.and_then(|page| if page.len() < FIRST_PAGE { Ok(page) } else { log.read(gid) }) {
            Err(LogError::DamagedStream { .. }) => Ok(Vec::new()),
            entries => entries,
        }
    });
    whole.collect()
}

/// Rebuilds the saved state from its records; `None` if a record is damaged.
fn replay(entries: &[Entry]) -> Option<Saved> {
    let mut saved = Saved::default();
    for entry in entries {
        let record: Record = serde_json::from_str(&entry.body).ok()?;
        Transaction::check(&saved, &record).ok()?;
        Transaction::apply(&mut saved, &record);
    }
    Some(saved)
}

/// The live state after a trial restart. `None` if the restart decides something, or the run may
/// hold something in a database.
fn restart_if_not_urgent(saved: &Saved) -> Option<Live> {
    let known = saved.known.as_ref()?;
    let is_serializable = known.plan.as_ref()?.terms.serializable;
    let mut live = Live::default();
    let mut output = Output::new();
    Transaction::restart(saved, &mut live, &mut output);
    let (records, ..) = output.into_parts();
    let may_hold_locks = is_serializable && known.decision.is_none();
    (records.is_empty() && !may_hold_locks && known.may_sleep(&live)).then_some(live)
}

/// The position at which a delayed delivery became due, or else that of the decision to commit.
pub(crate) fn entry_of(entries: &[Entry], delayed: Option<Index>) -> Option<Position> {
    let is_it = |entry: &&Entry| match serde_json::from_str(&entry.body) {
        Ok(Record::Decided { decision: Decision::Commit, .. }) => delayed.is_none(),
        Ok(Record::Reached { branch }) => delayed == Some(branch),
        _ => false,
    };
    // The search begins at the end, because the first record has the payloads.
    Some(entries.iter().rfind(is_it).or_else(|| last_progress(entries))?.position)
}

/// The last record that is no failure. A failure changes neither a run's place in a queue, nor the
/// time since which it waits.
fn last_progress(entries: &[Entry]) -> Option<&Entry> {
    let is_failure = |body: &str| matches!(serde_json::from_str(body), Ok(Record::Failed { .. }));
    entries.iter().rfind(|entry| !is_failure(&entry.body))
}

/// When each of these streams made its last progress, in ms since 1970.
pub(super) fn read_progress_times(
    log: &mut dyn NodeLog,
    streams: &[OpenStream],
) -> Result<Vec<u64>, LogError> {
    let mut times = Vec::new();
    for chunk in streams.chunks(READ_AT_ONCE) {
        for (stream, entries) in chunk.iter().zip(read(log, chunk)?) {
            times.push(progress_at_ms(stream, &entries));
        }
    }
    Ok(times)
}

fn progress_at_ms(stream: &OpenStream, entries: &[Entry]) -> u64 {
    let last = if stream.has_failed { last_progress(entries) } else { None };
    last.map_or(stream.changed_at_ms, |entry| entry.at_ms)
}
