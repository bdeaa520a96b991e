//! A model of the task in `node/src/choreography/outboxes`, on the production [`ReadFloor`],
//! [`WriterWatch`] and [`waves`]. Each method is one statement at the database.

use std::collections::BTreeSet;

use handfast_core::outbox::{ReadFloor, WriterWatch, waves};

use super::{
    database::{Database, Row},
    mistake::Mistake,
    world::Outbox,
};

/// What the node has in memory for one connection.
#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Drain {
    pub floor: ReadFloor,
    watch: WriterWatch<usize>,
    /// The settled number for the next or current page, if the node has asked for it.
    pub settled: Option<i64>,
    pub page: Option<Vec<PageRow>>,
    /// Only with [`Mistake::WritersListedEarly`].
    earlier_writers: Option<BTreeSet<usize>>,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub struct PageRow {
    pub row: Row,
    /// Whether the node knows it to be stored; `None` before the attempt.
    pub is_stored: Option<bool>,
}

impl Drain {
    pub fn list_writers(&mut self, world: &Outbox, database: &Database) {
        let mut writers = Some(database.open_rows().map(|row| row.id).collect());
        if world.has(Mistake::WritersListedEarly) {
            std::mem::swap(&mut writers, &mut self.earlier_writers);
        }
        let settled = writers.map(|writers| self.watch.settled(self.floor.highest_seen, writers));
        self.settled = Some(settled.unwrap_or(0));
    }

    pub fn read(&mut self, world: &Outbox, database: &mut Database) {
        let mut visible = database.rows.clone();
        visible.extend(database.open_rows().filter(|_| world.has(Mistake::DirtyRead)));
        visible.retain(|row| row.number > self.floor.floor);
        let rows = visible.into_iter().take(world.page_rows);
        let page = self.page.insert(rows.map(|row| PageRow { row, is_stored: None }).collect());
        if world.has(Mistake::DeleteFirst) {
            database.rows.retain(|row| page.iter().all(|it| it.row != *row));
        }
    }

    /// The positions in the page of the rows that are on their way to the log, in any order.
    pub fn rows_to_store(&self, world: &Outbox) -> Vec<usize> {
        let page = self.page.as_deref().unwrap_or_default();
        let lanes = |at: usize| match world.mistake {
            Some(Mistake::OneWave) => &[],
            _ => world.lanes[page[at].row.id],
        };
        let mut blocked = BTreeSet::<char>::new();
        for wave in waves((0..page.len()).map(lanes), |_| false) {
            let is_free = |at: &usize| !lanes(*at).iter().any(|lane| blocked.contains(lane));
            let untried = wave.iter().copied().filter(|at| page[*at].is_stored.is_none());
            let free = Vec::from_iter(untried.filter(is_free));
            if !free.is_empty() {
                return free;
            }
            let blocks = |at: &usize| match world.mistake {
                Some(Mistake::LaneNotBlocked) => false,
                Some(Mistake::BlockedRowBlocksNothing) => page[*at].is_stored == Some(false),
                _ => page[*at].is_stored != Some(true),
            };
            blocked.extend(wave.into_iter().filter(blocks).flat_map(lanes));
        }
        Vec::new()
    }

    /// Deletes the stored rows of the page, and raises the floor.
    pub fn end_page(&mut self, world: &Outbox, database: &mut Database) {
        let page = self.page.take().unwrap();
        let (stored, left): (Vec<&PageRow>, Vec<_>) = page
            .iter()
            .partition(|it| it.is_stored == Some(true) || world.has(Mistake::LeftRowDeleted));
        database.rows.retain(|row| {
            let has_id = stored.iter().any(|it| it.row.id == row.id);
            let has_number = stored.iter().any(|it| it.row.number == row.number);
            !(has_number && (has_id || world.has(Mistake::DeleteByNumber)))
        });
        if world.has(Mistake::SettledAfterRead) {
            self.list_writers(world, database);
        }
        let last_row = page.last().map(|it| it.row.number);
        let mut settled = self.settled.take().unwrap_or(0);
        if world.has(Mistake::FloorAtHighest) {
            settled = last_row.unwrap_or(0);
        }
        let is_full = page.len() == world.page_rows && !world.has(Mistake::FloorPassesFullPage);
        let after_page = last_row.filter(|_| is_full).map(|number| number + 1);
        let first_left = left.first().filter(|_| !world.has(Mistake::FloorPassesLeftRow));
        self.floor.note_read(settled, last_row, first_left.map(|it| it.row.number).or(after_page));
    }

    /// Begins again if a row is below the floor.
    pub fn survey(&mut self, database: &Database) {
        let first = database.rows.first().filter(|row| row.number <= self.floor.highest_seen);
        if first.is_some_and(|row| row.number <= self.floor.floor) {
            *self = Self::default();
        }
    }

    pub fn reconnect(&mut self, world: &Outbox) {
        let floor = if world.has(Mistake::NoReset) { self.floor } else { ReadFloor::default() };
        *self = Self { floor, ..Self::default() };
    }
}
