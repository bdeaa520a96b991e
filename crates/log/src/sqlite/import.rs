//! Makes a new log from the items of an export.
//!
//! The database is written under another name, in one transaction without a journal, and renamed
//! when it is durable. While a file of that name is there, the directory cannot be opened: it would
//! get a new, empty log. Another import begins anew.

use std::{
    fs::{self, File},
    path::{Path, PathBuf},
};

use rusqlite::{Connection, params};

use super::{
    FILE,
    append::{FORMAT, INSERT_RECORDS, INSERT_STREAMS},
    fault::fault,
    labels,
    opening::{prepare_once, record_loss, set_meta},
    records::checksum,
    schema, to_sql,
};
use crate::{
    fault::fault as io_fault,
    files::private,
    log::LogError,
    owner::Owner,
    transfer::{Gap, Import, LogHead, LogItem, Order},
    watermark::{self, Mark, Watermark},
};

/// The database's name until the import is finished.
const UNFINISHED: &str = "log.db.importing";
/// Names come in any order, so their index needs more cache than a running log has.
const CACHE_KIB: i64 = 64 * 1024;

pub(super) struct Importing {
    connection: Connection,
    dir: PathBuf,
    file: PathBuf,
    order: Order,
    /// The row of the last stream.
    stream_id: i64,
    insert_stream: String,
    insert_record: String,
    // The last field, so that the directory is released after the database is closed.
    _owner: Owner,
}

/// Refuses a directory in which an import was begun and not finished.
pub(super) fn check_none_unfinished(dir: &Path) -> Result<(), LogError> {
    match dir.join(UNFINISHED).exists() {
        true => Err(unusable(dir, "an import into it was not finished", "Run the import again.")),
        false => Ok(()),
    }
}

fn unusable(dir: &Path, cause: &str, cure: &str) -> LogError {
    let location = dir.display().to_string();
    LogError::Unusable { location, cause: cause.into(), cure: cure.into() }
}

impl Importing {
    /// Begins an import into `dir`, which this process has locked.
    pub fn begin(dir: &Path, owner: Owner) -> Result<Self, LogError> {
        let file = dir.join(UNFINISHED);
        let has = |name| dir.join(name).exists();
        if has(FILE) || has("log.db-wal") || (has(watermark::FILE) && !has(UNFINISHED)) {
            return Err(unusable(dir, "it has a log already", "Import into an empty directory."));
        }
        let created = private().write(true).create(true).truncate(true).open(&file);
        created.and_then(|_| File::open(dir)?.sync_all()).map_err(io_fault("create", &file))?;
        let mut connection = connect(&file).map_err(fault("open", &file))?;
        schema::migrate(&mut connection, &file, schema::MIGRATIONS)?;
        connection.execute_batch("BEGIN").map_err(fault("write", &file))?;
        Ok(Self {
            connection,
            dir: dir.into(),
            file,
            order: Order::default(),
            stream_id: 0,
            insert_stream: format!("{INSERT_STREAMS} VALUES (?,?,?,?,?,?,?,?,?,?,?)"),
            insert_record: format!("{INSERT_RECORDS} VALUES (?,?,?,?,?,?,?)"),
            _owner: owner,
        })
    }

    fn write(&mut self, item: &LogItem) -> rusqlite::Result<()> {
        let run = |sql: &str, row: &[&dyn rusqlite::ToSql]| {
            self.connection.prepare_cached(sql)?.execute(row).map(drop)
        };
        match item {
            LogItem::Head(_) => Ok(()),
            LogItem::Age(note) => {
                let row = params![to_sql(note.open_ms), to_sql(note.position)];
                run("INSERT INTO age (open_ms, position) VALUES (?1, ?2)", row)
            }
            LogItem::Held(name) => set_meta(&self.connection, &format!("held {name}"), 1),
            LogItem::Stream(stream) => {
                self.stream_id += 1;
                let row = params![
                    self.stream_id,
                    stream.name,
                    stream.state,
                    stream.label,
                    stream.open,
                    to_sql(stream.first_position),
                    to_sql(stream.last_position),
                    to_sql(stream.last_version),
                    to_sql(stream.changed_at_ms),
                    stream.mark,
                    stream.kept,
                ];
                run(&self.insert_stream, row)?;
                let words = labels::words(&stream.label).filter(|_| !stream.open);
                let position = to_sql(stream.last_position);
                labels::add(&self.connection, words.map(|word| (word, position)).collect())
            }
            LogItem::Record(entry) => {
                let [position, version, at_ms] =
                    [entry.position, entry.version, entry.at_ms].map(to_sql);
                let (body, crc) = (&entry.body, checksum(&entry.body));
                let row = params![position, self.stream_id, version, at_ms, FORMAT, body, crc];
                run(&self.insert_record, row)
            }
        }
    }
}

impl Import<LogItem> for Importing {
    fn add(&mut self, item: LogItem) -> Result<(), LogError> {
        self.order.check(&item)?;
        self.write(&item).inspect_err(|_| self.order.fail()).map_err(fault("write", &self.file))
    }

    fn finish(self: Box<Self>, gap: Gap) -> Result<(), LogError> {
        let Self { _owner, connection, dir, file, order, .. } = *self;
        let head = order.finish(gap)?;
        commit(&connection, &head, gap).map_err(fault("write", &file))?;
        connection.close().map_err(|(_, error)| fault("close", &file)(error))?;
        File::open(&file).and_then(|file| file.sync_all()).map_err(io_fault("sync", &file))?;
        Watermark::start(&dir, Mark { position: head.last_position, epoch: head.epoch })?;
        let renamed = fs::rename(&file, dir.join(FILE));
        renamed.and_then(|()| File::open(&dir)?.sync_all()).map_err(io_fault("rename", &file))
    }
}

fn connect(file: &Path) -> rusqlite::Result<Connection> {
    let connection = Connection::open(file)?;
    prepare_once(&connection)?;
    connection.pragma_update(None, "journal_mode", "OFF")?;
    connection.pragma_update(None, "synchronous", "OFF")?;
    // Pages that are split must keep no copies of records that will be pruned.
    connection.pragma_update(None, "secure_delete", "ON")?;
    connection.pragma_update(None, "cache_size", -CACHE_KIB)?;
    Ok(connection)
}

/// Writes the head, and ends the transaction.
fn commit(connection: &Connection, head: &LogHead, gap: Gap) -> rusqlite::Result<()> {
    set_meta(connection, "cluster", head.cluster.as_str())?;
    set_meta(connection, "id", head.id.cast_signed())?;
    set_meta(connection, "secret", head.secret)?;
    set_meta(connection, "epoch", head.epoch)?;
    set_meta(connection, "last_position", to_sql(head.last_position))?;
    set_meta(connection, "open_ms", to_sql(head.open_ms))?;
    if let Some(loss) = head.accepted_loss {
        record_loss(connection, loss, gap == Gap::Lost)?;
    }
    connection.execute_batch("COMMIT")
}
