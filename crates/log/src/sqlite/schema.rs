//! The tables, and the migrations of older logs.

use std::path::Path;

use rusqlite::{Connection, TransactionBehavior};

use super::fault::fault;
use crate::log::LogError;

/// Marks a SQLite file as a log of Handfast: "Hfst".
pub const APPLICATION_ID: i32 = 0x4866_7374;

/// The migrations from each format version to the next; the first one creates the tables. A
/// released migration is never changed: later versions add another.
pub const MIGRATIONS: &[&str] = &[
    "
    -- One row each: cluster, epoch (starts of the node), last_position (of what was pruned).
    CREATE TABLE meta (key TEXT PRIMARY KEY, value NOT NULL) WITHOUT ROWID;

    -- One row for each machine: what lists show, and where its records are.
    CREATE TABLE stream (
        id INTEGER PRIMARY KEY,
        name TEXT NOT NULL UNIQUE,
        state TEXT NOT NULL,
        label TEXT NOT NULL,
        open INTEGER NOT NULL,
        -- Of the last snapshot, or of the first record.
        first_position INTEGER NOT NULL,
        last_position INTEGER NOT NULL,
        last_version INTEGER NOT NULL,
        changed_at_ms INTEGER NOT NULL
    );
    -- By id alone: a change of a stream that stays open does not touch it.
    CREATE INDEX stream_open ON stream (open) WHERE open = 1;

    -- The records, in the one order of the log.
    CREATE TABLE record (
        position INTEGER PRIMARY KEY,
        stream INTEGER NOT NULL,
        version INTEGER NOT NULL,
        at_ms INTEGER NOT NULL,
        -- The format version that wrote it.
        format INTEGER NOT NULL,
        body TEXT NOT NULL
    );
    -- And by position, which every index holds.
    CREATE INDEX record_stream ON record (stream);
",
    "
    -- CRC-32 of the body; none in records of the first version.
    ALTER TABLE record ADD COLUMN crc INTEGER;
",
    "
    -- The label's first word if it starts with `!`: it never changes, and finds the stream.
    ALTER TABLE stream ADD COLUMN mark TEXT;
    UPDATE stream SET mark = substr(label, 1, instr(label || ' ', ' ') - 1) WHERE label LIKE '!%';
    CREATE INDEX stream_mark ON stream (mark) WHERE mark IS NOT NULL;
",
    "
    -- Which position the log had reached when it had been open for so long, in all its openings:
    -- what is kept for a time is kept by this, and not by a clock.
    CREATE TABLE age (open_ms INTEGER PRIMARY KEY, position INTEGER NOT NULL);
    -- Whether it is never pruned, though it need not be loaded at the start.
    ALTER TABLE stream ADD COLUMN kept INTEGER NOT NULL DEFAULT 0;
",
    "
    -- The journal has what is not here yet. `meta` says which journal it is (journal), where its
    -- first batch is that is not here (journal_from), and how often streams were pruned (prunings).
",
    "
    -- A parameter of a statement in a record may be a list.
",
    "
    -- A branch in a plan may be a session, which its application prepares.
",
    "
    -- A branch in a plan may wait, have conditions, or call statements.
",
    "
    -- A plan may be serializable, a branch may scan keys or read events, a group may stop loops.
",
    "
    -- A call may have rules for its responses, an edit may repair conditions, and a commit may
    -- follow an abort after a restore.
",
    "
    -- The directory may have leases, whose prepared branches are no orphans.
",
    "
    -- A step may pause, and a late result may repeat its undo.
",
    "
    -- A plan may have labels, and a run may have failures and a restart.
    -- The words of the labels of each stream that is not open, at its last position.
    CREATE TABLE stream_label (
        word TEXT NOT NULL,
        position INTEGER NOT NULL,
        PRIMARY KEY (word, position)
    ) WITHOUT ROWID;
",
    "
    -- A run may be queued, have a later deadline, or be cancelled after its abort.
",
    "
    -- A wait may have an undo, and a run may be cancelled after its commit.
",
];

/// Migrates the database at `file` through `migrations`, all of them or none; returns whether it
/// was empty before.
///
/// # Errors
/// The database is newer than the last migration, not a log of Handfast, or cannot be written. It
/// is unchanged.
pub fn migrate(
    connection: &mut Connection,
    file: &Path,
    migrations: &[&str],
) -> Result<bool, LogError> {
    let known = u32::try_from(migrations.len()).expect("versions are few");
    let migrated = |error| fault("bring forward", file)(error);
    let found = version(connection, file)?;
    if found > known {
        return Err(LogError::Newer { file: file.into(), found, known });
    }
    if found < known {
        let step = connection
            .transaction_with_behavior(TransactionBehavior::Immediate)
            .map_err(migrated)?;
        for migration in &migrations[found as usize..] {
            step.execute_batch(migration).map_err(migrated)?;
        }
        step.pragma_update(None, "application_id", APPLICATION_ID).map_err(migrated)?;
        step.pragma_update(None, "user_version", known).map_err(migrated)?;
        step.commit().map_err(migrated)?;
    }
    Ok(found == 0)
}

/// The format version of the database; 0 if it is empty.
///
/// # Errors
/// It is not a log of Handfast, or not readable.
pub fn version(connection: &Connection, file: &Path) -> Result<u32, LogError> {
    let number = |sql: &str| {
        connection.query_row(sql, [], |row| row.get::<_, i64>(0)).map_err(fault("read", file))
    };
    let tables = number("SELECT count(*) FROM sqlite_schema")?;
    let version = number("PRAGMA user_version")?;
    let ours = number("PRAGMA application_id")? == i64::from(APPLICATION_ID);
    match u32::try_from(version) {
        Ok(0) if tables == 0 && !ours => Ok(0),
        Ok(version) if version > 0 && ours => Ok(version),
        _ => Err(LogError::Damaged {
            file: file.into(),
            what: "it is a SQLite database, but not a log of Handfast".into(),
        }),
    }
}
