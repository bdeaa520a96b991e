//! Opens a log. Nothing is written before the log is known to be complete, and to belong to this
//! cluster.

use std::{
    path::Path,
    sync::{Arc, OnceLock},
};

use handfast_core::id::Cluster;
use rusqlite::{Connection, OptionalExtension, config::DbConfig, types::FromSql};

use super::{
    ACCEPT_LOSS, BUSY_WAIT, CACHE_KIB, FILE, OPEN_FILES, Sqlite, SqliteOptions, fault::fault,
    from_sql, index::Follower, reader, recent::Recent, rest::Rest, schema, tables::Tables, to_sql,
};
use crate::{
    files::{Files, private},
    log::{LogError, Position},
    owner::Owner,
    watermark::{Mark, Watermark},
};

/// Where the log continued after a loss of its end that an operator accepted.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct AcceptedLoss {
    /// The first start after the loss. Runs of earlier starts may have continued in the lost part.
    pub epoch: u32,
    /// The last position before it.
    pub position: Position,
}

/// A log as it was before this opening.
struct Found {
    tables: Tables,
    rest: Rest,
    last: Mark,
    /// `None` if the log is new.
    cluster: Option<String>,
}

/// Reads the log in `dir`, and checks that everything up to `synced` is there. Changes nothing.
fn find(dir: &Path, file: &Path, synced: Option<Mark>) -> Result<Found, LogError> {
    let reading = |error| fault("read", file)(error);
    if synced.is_some() && !file.exists() {
        check_whole(dir, Mark::default(), synced)?;
    }
    // An empty file is a new database, and SQLite gives its other files the same permissions. If
    // this fails, the opening fails too, and says why. It must come before all connections: closing
    // a file gives up the locks that the process has on it, and a tool that finds none removes the
    // write-ahead file.
    let _ = private().write(true).create(true).truncate(false).open(file);
    let connection = connect(file).map_err(fault("open", file))?;
    // If the opening is refused before this is undone, the write-ahead file stays as it is.
    keep_wal(&connection, true).map_err(fault("open", file))?;
    let (tables, epoch, cluster) = match schema::version(&connection, file)? {
        0 => (Tables::new(connection, file.into()), 0, None),
        _ => {
            let epoch = meta(&connection, "epoch").map_err(reading)?.unwrap_or(0);
            let cluster = meta(&connection, "cluster").map_err(reading)?;
            (Tables::read(connection, file.into()).map_err(reading)?, epoch, cluster)
        }
    };
    let rest = Rest::read(dir, &tables)?;
    let last = Mark { position: rest.position, epoch };
    check_whole(dir, last, rest.synced(synced))?;
    Ok(Found { tables, rest, last, cluster })
}

/// The last position and start of the log in `dir`, which this process has locked.
pub(super) fn end_of(dir: &Path) -> Result<Mark, LogError> {
    Ok(find(dir, &dir.join(FILE), None)?.last)
}

/// Opens the log in `dir`, which this process has locked, and counts the start.
pub(super) fn open(dir: &Path, options: SqliteOptions, owner: Owner) -> Result<Sqlite, LogError> {
    let file = dir.join(FILE);
    let reading = |error| fault("read", &file)(error);
    // With this file an operator accepts any loss.
    let accepts = dir.join(ACCEPT_LOSS);
    let is_accepted = accepts.exists();
    let synced = if is_accepted { None } else { Watermark::read(dir)? };
    let Found { mut tables, rest, last, cluster } = find(dir, &file, synced)?;
    check_cluster(cluster, dir, options.cluster.as_ref(), is_accepted)?;

    configure(&tables.connection, options.pages_max).map_err(fault("open", &file))?;
    schema::migrate(&mut tables.connection, &file, schema::MIGRATIONS)?;
    rest.write(&mut tables)?;
    let is_lost = is_accepted || (synced.is_none() && last.position > 0);
    let mark = next_mark(last, is_lost, is_accepted);
    if is_lost || !rest.goes_on() {
        tables.begin_journal().map_err(fault("write", &file))?;
    }
    tables.position = mark.position;
    let begun = begin(&mut tables, mark, is_lost, options.cluster);
    let cluster = begun.map_err(fault("write", &file))?;
    let journal = rest.open_journal(dir, &tables)?;
    if is_accepted {
        let removed = std::fs::remove_file(&accepts);
        removed.map_err(|error| LogError::from_io(error, "remove", accepts))?;
    }
    // Opens the files now, for they may be gone later.
    let reads = reader::connect(&file).map_err(fault("open", &file))?;
    reads.pragma_update(None, "cache_size", -CACHE_KIB).map_err(fault("open", &file))?;
    let accepted = accepted_loss(&reads).map_err(reading)?;
    let id = meta(&reads, "id").map_err(reading)?.map_or(0, i64::cast_unsigned);
    let cluster = Cluster::new(&cluster).map_err(|bad| LogError::Damaged {
        file: file.clone(),
        what: format!("`{cluster}` cannot be a cluster's name: {bad}"),
    })?;
    keep_wal(&tables.connection, false).map_err(fault("open", &file))?;
    // From now on the journal has what is synced.
    tables.sync_each(false).map_err(fault("open", &file))?;
    let aside = connect(&file).map_err(fault("open", &file))?;
    Ok(Sqlite {
        shared: OnceLock::new(),
        reads,
        recent: Recent::default(),
        watermark: Watermark::start(dir, mark)?,
        files: Files::of(dir, &OPEN_FILES)?,
        cluster,
        id,
        mark,
        prunings: tables.prunings,
        erased_to: 0,
        follower: Follower::start(Arc::clone(journal.segments()), tables, aside),
        journal,
        accepted,
        bytes: Vec::new(),
        piece: Default::default(),
        file,
        _owner: owner,
    })
}

fn connect(file: &Path) -> rusqlite::Result<Connection> {
    let connection = Connection::open(file)?;
    prepare_once(&connection)?;
    // On macOS `fsync` leaves the data in the drive's cache. With this, commits and checkpoints use
    // `F_FULLFSYNC`, as `File::sync_data` does for the journal. Other systems ignore it.
    connection.pragma_update(None, "fullfsync", true)?;
    connection.busy_timeout(BUSY_WAIT)?;
    connection.set_prepared_statement_cache_capacity(32);
    Ok(connection)
}

/// Keeps query plans from depending on bound values. Otherwise SQLite parses a statement again
/// whenever new values are bound.
pub(super) fn prepare_once(connection: &Connection) -> rusqlite::Result<()> {
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_ENABLE_QPSG, true).map(drop)
}

/// Whether closing the connection leaves the write-ahead file as it is.
pub(super) fn keep_wal(connection: &Connection, keep: bool) -> rusqlite::Result<()> {
    connection.set_db_config(DbConfig::SQLITE_DBCONFIG_NO_CKPT_ON_CLOSE, keep).map(drop)
}

fn configure(connection: &Connection, pages_max: Option<u32>) -> rusqlite::Result<()> {
    connection.pragma_update(None, "journal_mode", "WAL")?;
    connection.pragma_update(None, "synchronous", "FULL")?;
    // Removed records hold requests and answers, which must not stay readable in free pages.
    connection.pragma_update(None, "secure_delete", "ON")?;
    // The follower does it.
    connection.pragma_update(None, "wal_autocheckpoint", 0)?;
    // A long-running reader lets the write-ahead file grow. Afterwards it is truncated to this
    // size.
    connection.pragma_update(None, "journal_size_limit", 64 << 20)?;
    connection.pragma_update(None, "cache_size", -CACHE_KIB)?;
    if let Some(pages_max) = pages_max {
        connection.pragma_update(None, "max_page_count", pages_max)?;
    }
    Ok(())
}

fn check_whole(dir: &Path, there: Mark, synced: Option<Mark>) -> Result<(), LogError> {
    match synced {
        Some(synced) if there.position < synced.position || there.epoch < synced.epoch => {
            Err(LogError::Lost {
                dir: dir.into(),
                found: there.position,
                synced: synced.position,
                found_epoch: there.epoch,
                synced_epoch: synced.epoch,
            })
        }
        _ => Ok(()),
    }
}

/// `found` is the name in the log. It is `None` if the log is new, or if the node died right after
/// it created the tables. After a loss the settings must name the cluster, because no prepared
/// branch would belong to a random name.
fn check_cluster(
    found: Option<String>,
    dir: &Path,
    given: Option<&Cluster>,
    is_accepted: bool,
) -> Result<(), LogError> {
    match (found, given) {
        (Some(found), Some(given)) if found != given.as_str() => {
            Err(LogError::OtherCluster { dir: dir.into(), found, given: given.to_string() })
        }
        (None, None) if is_accepted => Err(LogError::Nameless { dir: dir.into() }),
        _ => Ok(()),
    }
}

/// After a loss, no number that may have been used is used again. If only the watermark is missing,
/// little can be lost.
fn next_mark(there: Mark, is_lost: bool, is_accepted: bool) -> Mark {
    match (is_lost, is_accepted) {
        (false, _) => Mark { position: there.position, epoch: there.epoch.saturating_add(1) },
        (true, false) => there.after_lost_end(),
        (true, true) => there.after_any_loss(),
    }
}

/// Records an accepted loss. If it `is_new`, the open streams are held.
pub(super) fn record_loss(
    connection: &Connection,
    loss: AcceptedLoss,
    is_new: bool,
) -> rusqlite::Result<()> {
    set_meta(connection, "loss_epoch", loss.epoch)?;
    set_meta(connection, "loss_position", to_sql(loss.position))?;
    let hold = "INSERT OR IGNORE INTO meta (key, value) \
                SELECT 'held ' || name, 1 FROM stream WHERE open = 1";
    if is_new { connection.execute(hold, []).map(drop) } else { Ok(()) }
}

pub(super) fn accepted_loss(connection: &Connection) -> rusqlite::Result<Option<AcceptedLoss>> {
    let epoch = meta::<u32>(connection, "loss_epoch")?;
    let position = meta::<i64>(connection, "loss_position")?.map(from_sql);
    Ok(epoch.zip(position).map(|(epoch, position)| AcceptedLoss { epoch, position }))
}

/// Records the start in the log; returns the cluster's name.
fn begin(
    tables: &mut Tables,
    mark: Mark,
    is_lost: bool,
    cluster: Option<Cluster>,
) -> rusqlite::Result<String> {
    let begin = tables.connection.transaction()?;
    let name = match meta(&begin, "cluster")? {
        Some(name) => name,
        None => {
            let name = match cluster {
                Some(cluster) => cluster.to_string(),
                None => random_name(&begin)?,
            };
            set_meta(&begin, "cluster", &name)?;
            name
        }
    };
    // Older logs have no id and no secret; they get them now.
    let add = "INSERT OR IGNORE INTO meta (key, value)
        VALUES ('id', random()), ('secret', randomblob(32))";
    begin.execute(add, [])?;
    if is_lost {
        record_loss(&begin, AcceptedLoss { epoch: mark.epoch, position: mark.position }, true)?;
    }
    set_meta(&begin, "epoch", mark.epoch)?;
    set_meta(&begin, "last_position", to_sql(mark.position))?;
    set_meta(&begin, "journal", tables.journal.cast_signed())?;
    set_meta(&begin, "journal_from", to_sql(tables.at))?;
    begin.commit()?;
    // If a sync failed before a crash, the write-ahead file may be in the system's cache only.
    // After this checkpoint everything that was read above is on disk, or the start fails. If a
    // tool that reads is in the way, the follower does it later, and keeps the journal until then.
    tables.connection.query_row("PRAGMA wal_checkpoint(TRUNCATE)", [], |_| Ok(()))?;
    Ok(name)
}

fn random_name(connection: &Connection) -> rusqlite::Result<String> {
    let bytes: Vec<u8> = connection.query_row("SELECT randomblob(8)", [], |row| row.get(0))?;
    let digit =
        |byte: u8| char::from(b"abcdefghijklmnopqrstuvwxyz0123456789"[usize::from(byte % 36)]);
    Ok(bytes.into_iter().map(digit).collect())
}

/// Reads a row of `meta`.
pub(super) fn meta<T: FromSql>(connection: &Connection, key: &str) -> rusqlite::Result<Option<T>> {
    let sql = "SELECT value FROM meta WHERE key = ?1";
    connection.query_row(sql, [key], |row| row.get(0)).optional()
}

/// Sets a row of `meta`.
pub(super) fn set_meta(
    connection: &Connection,
    key: &str,
    value: impl rusqlite::ToSql,
) -> rusqlite::Result<()> {
    let sql = "INSERT OR REPLACE INTO meta (key, value) VALUES (?1, ?2)";
    connection.prepare_cached(sql)?.execute(rusqlite::params![key, value]).map(drop)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn connections_that_write_flush_the_cache_of_the_drive() {
        let connection = connect(Path::new(":memory:")).unwrap();
        let is_on = connection.pragma_query_value(None, "fullfsync", |row| row.get::<_, bool>(0));
        assert!(is_on.unwrap());
    }
}
