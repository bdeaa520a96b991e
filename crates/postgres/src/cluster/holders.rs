//! Who holds which blocks: reading the map, and the newest one that a node has seen.

use std::{collections::BTreeMap, sync::Arc, time::Instant};

use handfast_core::share::{Map, Share};
use parking_lot::Mutex;
use tokio_postgres::Row;

use super::Member;
use crate::{args::blocks, database::Database};

/// A row for each living share, or one with nulls.
///
/// `stamp` is the time of the newest record. One that is more than a second ahead was written
/// under a wrong clock, and does not count.
pub(super) const MAP: &str = "SELECT m.version AS map_version, \
        greatest(m.last_epoch, (SELECT epoch_floor FROM {s}.meta)) AS last_epoch, \
        (SELECT (extract(epoch FROM clock_timestamp()) * 1000000)::bigint) AS now_us, \
        (SELECT coalesce(max(b.stamp), 0) FROM {s}.partition p, LATERAL ( \
            SELECT stamp FROM {s}.batch WHERE partition = p.id ORDER BY number DESC LIMIT 1 \
        ) AS b WHERE p.id BETWEEN 1 AND 399 \
            AND b.stamp <= extract(epoch FROM clock_timestamp()) * 1000 + 1000) AS stamp, \
        {s}.last_batch(100 + s.number) AS beat, \
        s.number, s.epoch, s.id, s.node, s.address, s.version, s.lease_ms, s.after_beat, \
        s.blocks::text, s.is_leaving \
    FROM {s}.map m LEFT JOIN {s}.share s ON NOT s.has_ended";

/// The shares of a spread store, and their nodes.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Holders {
    /// Who holds which blocks.
    pub map: Arc<Map>,
    /// The node of each share, by the share's epoch.
    pub members: BTreeMap<u32, Member>,
}

/// The newest map that a node has seen. Clones share it.
#[derive(Clone, Default)]
pub(super) struct Newest(Arc<Mutex<Option<Kept>>>);

struct Kept {
    holders: Arc<Holders>,
    since: Instant,
}

impl Newest {
    pub(super) fn get(&self) -> Option<Arc<Holders>> {
        self.0.lock().as_ref().map(|kept| Arc::clone(&kept.holders))
    }

    /// Reads the answer to a [`MAP`] that was sent at `asked`, and sets the clock by it.
    pub(super) fn read(&self, database: &Database, rows: &[Row], asked: Instant) -> Arc<Holders> {
        let holders = Arc::new(holders(rows));
        if let Some(row) = rows.first() {
            database.clock().follow(row.get("now_us"), asked);
            database.clock().observe(row.get::<_, i64>("stamp").cast_unsigned());
        }
        self.keep(&holders, asked);
        holders
    }

    /// A lower version counts only from a later question: then the higher one was lost.
    pub(super) fn keep(&self, holders: &Arc<Holders>, asked: Instant) {
        let mut kept = self.0.lock();
        let is_newer = |it: &Kept| holders.map.version > it.holders.map.version || asked > it.since;
        if kept.as_ref().is_none_or(is_newer) {
            *kept = Some(Kept { holders: Arc::clone(holders), since: Instant::now() });
        }
    }
}

/// The rows of [`MAP`] that have a share.
pub(super) fn living(rows: &[Row]) -> impl Iterator<Item = &Row> {
    rows.iter().filter(|row| row.get::<_, Option<i64>>("epoch").is_some())
}

pub(super) fn epoch(row: &Row, column: &str) -> u32 {
    u32::try_from(row.get::<_, i64>(column)).unwrap_or(u32::MAX)
}

pub(super) fn number(row: &Row) -> u8 {
    u8::try_from(row.get::<_, i16>("number")).expect("the table checks it")
}

pub(super) fn holders(rows: &[Row]) -> Holders {
    let Some(first) = rows.first() else { return Holders::default() };
    let share = |row: &Row| Share {
        number: number(row),
        epoch: epoch(row, "epoch"),
        blocks: blocks(row.get("blocks")),
        is_leaving: row.get("is_leaving"),
    };
    let mut shares: Vec<_> = living(rows).map(share).collect();
    shares.sort_by_key(|share| share.number);
    let version = first.get::<_, i64>("map_version").cast_unsigned();
    Holders {
        map: Arc::new(Map { version, last_epoch: epoch(first, "last_epoch"), shares }),
        members: living(rows).map(|row| (epoch(row, "epoch"), Member::of(row, "node"))).collect(),
    }
}
