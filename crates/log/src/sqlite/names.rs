//! Which names of streams the database may have.
//!
//! Nearly every request names a new stream, and asking the database costs more than the rest of its
//! step. A filter in memory tells for 99 of 100 new names that they are new. It is made in the
//! background after each start, and again when it is full. Meanwhile the database is asked.

use parking_lot::Mutex;
use rusqlite::Connection;

use super::from_sql;
use crate::filter::Filter;

/// A filter has room for at least this many more names: 320 KiB.
const ROOM_MIN: u64 = 256 << 10;
/// How many names are read at once. The thread has other work between two pages.
const PAGE: u32 = 10_000;

/// The filter of names, for all threads.
#[derive(Debug, Default)]
pub(super) struct Names(Mutex<State>);

#[derive(Debug, Default)]
struct State {
    filter: Filter,
    /// While it is made: it has the names of the database before this one, in their order.
    next: Option<String>,
    /// Whether it has every name of the database.
    is_complete: bool,
    /// How many more names it has room for.
    room: u64,
}

impl Names {
    /// False only if the database has no stream of this name.
    pub fn may_have(&self, name: &str) -> bool {
        let state = self.0.lock();
        !state.is_complete || state.filter.may_have(name.as_bytes())
    }

    /// Adds a name. It must be added before the transaction commits that inserts it.
    pub fn add(&self, name: &[u8]) {
        let mut state = self.0.lock();
        state.filter.add(name);
        state.room = state.room.saturating_sub(1);
    }

    /// Does the next part of making the filter, if that is needed. Returns whether more is left.
    ///
    /// `alone` returns a guard during which no transaction writes: one that is under way would have
    /// its names in the old filter only. If the names cannot be read, the filter lets all names
    /// pass, and whoever asks the database gets the error.
    pub fn make<G>(&self, connection: &Connection, alone: impl FnOnce() -> G) -> bool {
        if self.0.lock().room == 0 {
            let empty = State::for_names_in(connection);
            let _alone = alone();
            *self.0.lock() = empty;
        }
        let Some(first) = self.0.lock().next.take() else { return false };
        let Ok(next) = self.add_page(connection, &first) else { return false };
        let mut state = self.0.lock();
        (state.is_complete, state.next) = (next.is_none(), next);
        !state.is_complete
    }

    /// Adds a page of the database's names. Returns the first one of the next page.
    fn add_page(&self, connection: &Connection, first: &str) -> rusqlite::Result<Option<String>> {
        let page = "SELECT name FROM stream WHERE name >= ?1 ORDER BY name";
        let mut page = connection.prepare_cached(page)?;
        let mut names = page.query([first])?;
        for _ in 0..PAGE {
            let Some(row) = names.next()? else { return Ok(None) };
            self.add(row.get_ref(0)?.as_bytes()?);
        }
        names.next()?.map(|row| row.get(0)).transpose()
    }
}

impl State {
    /// An empty filter with room for the names of the database, and half as many more.
    fn for_names_in(connection: &Connection) -> Self {
        let count = connection.query_row("SELECT count(*) FROM stream", [], |row| row.get(0));
        let count = count.map_or(0, from_sql);
        let room = count + ROOM_MIN.max(count / 2);
        let filter = Filter::new(room);
        // With too many names it has no bits, and is never complete.
        let next = (!filter.0.is_empty()).then(String::new);
        Self { filter, next, is_complete: false, room }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// With names for two pages and a half.
    fn database() -> Connection {
        let connection = Connection::open_in_memory().unwrap();
        let fill = "CREATE TABLE stream (name TEXT UNIQUE);
            WITH RECURSIVE n(i) AS (SELECT 1 UNION ALL SELECT i + 1 FROM n WHERE i < 25000)
            INSERT INTO stream SELECT i FROM n";
        connection.execute_batch(fill).unwrap();
        connection
    }

    #[test]
    fn a_name_is_new_only_when_all_names_are_read() {
        let (names, connection) = (Names::default(), database());
        let commits = || connection.execute_batch("INSERT INTO stream VALUES ('before')").unwrap();
        assert!(names.may_have("new"));
        while names.make(&connection, commits) {
            assert!(names.may_have("new"));
            names.add(b"0 during");
        }
        assert!((1..=25_000).all(|number| names.may_have(&number.to_string())));
        assert!(names.may_have("before") && names.may_have("0 during") && !names.may_have("new"));
    }

    #[test]
    fn all_names_pass_if_some_cannot_be_read() {
        let (names, connection) = (Names::default(), database());
        assert!(names.make(&connection, || ()));
        connection.execute_batch("DROP TABLE stream").unwrap();
        assert!(!names.make(&connection, || ()) && !names.make(&connection, || ()));
        assert!(names.may_have("9999") && names.may_have("new"));
    }
}
