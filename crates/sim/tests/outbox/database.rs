//! An outbox table and its writers. Each writer inserts one row, whose id is the writer's index.

use std::collections::BTreeSet;

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct Row {
    pub number: i64,
    pub id: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub enum Writer {
    /// Its row has this number, and is not visible yet.
    Open(i64),
    Committed,
    RolledBack,
    /// A restore has undone its commit, so its row may take effect or not.
    Lost,
}

#[derive(Clone, Default, PartialEq, Eq, Hash)]
pub struct Database {
    /// The committed rows that are not deleted.
    pub rows: BTreeSet<Row>,
    /// Those that have begun.
    pub writers: Vec<Writer>,
    last_number: i64,
}

impl Database {
    pub fn insert(&mut self) {
        self.last_number += 1;
        self.writers.push(Writer::Open(self.last_number));
    }

    pub fn commit(&mut self, id: usize) {
        let row = self.open_rows().find(|row| row.id == id).unwrap();
        self.rows.insert(row);
        self.writers[id] = Writer::Committed;
    }

    /// The rows that can still commit.
    pub fn open_rows(&self) -> impl Iterator<Item = Row> {
        self.writers.iter().enumerate().filter_map(|(id, writer)| match *writer {
            Writer::Open(number) => Some(Row { number, id }),
            _ => None,
        })
    }

    /// Brings deleted rows back, and gives out the later numbers again.
    pub fn restore(&mut self, backup: &Self) {
        self.rows.clone_from(&backup.rows);
        self.last_number = backup.last_number;
        for (id, writer) in self.writers.iter_mut().enumerate() {
            *writer = match *writer {
                Writer::Open(_) => Writer::RolledBack,
                Writer::Committed if backup.writers.get(id) != Some(writer) => Writer::Lost,
                ended => ended,
            };
        }
    }
}
