//! `handfast barrier prune`.

use std::{path::Path, time::Duration};

use handfast_client::barrier::{Dialect, PRUNE_MAX, prune_statement};
use handfast_participants::table::Connection;
use rusqlite::OpenFlags;
use serde::Serialize;

use crate::{
    args::Prune,
    cmd::{confirm, stream::table::settings},
    exit::{Exit, Failure},
    output::{Output, now_ms, utc},
};

/// Rows must outlive stuck transactions, and those can wait for an operator for days.
const SAFE_AGE: Duration = Duration::from_secs(14 * 86_400);
/// A service that waits for SQLite's one write lock polls for it, and needs a gap between batches.
const SQLITE_PAUSE: Duration = Duration::from_millis(20);

#[derive(Serialize)]
struct Pruned<'a> {
    rows: u64,
    /// Their last call was before this time.
    before_ms: u64,
    #[serde(skip_serializing_if = "str::is_empty")]
    reason: &'a str,
}

pub async fn run(args: Prune, output: &Output) -> Result<Exit, Failure> {
    if args.older_than < SAFE_AGE && !args.anyway {
        let why = "--older-than is less than 14d. Once its row is deleted, a late do runs again, \
                   and an undo reports success though it undoes nothing";
        let cure = "--older-than 30d; or --anyway, if no transaction can be stuck for so long";
        return Err(Failure::new(Exit::Usage, why).cure(cure));
    }
    let mut table = Table::open(&args.database, args.config.as_deref()).await?;
    let failed = |why| Failure::new(Exit::No, format!("failed to read handfast_barrier: {why}"));
    // The earlier of two clocks, so that one clock that is ahead deletes nothing too early.
    let now_ms = now_ms().min(table.now_ms().await.map_err(failed)?);
    let before_ms = now_ms.saturating_sub(args.older_than.as_millis().try_into().unwrap_or(now_ms));
    let (reason, which) = (&*args.destroy.reason, format!("last used before {}", utc(before_ms)));
    let plan = async {
        let count = format!("SELECT count(*) FROM handfast_barrier WHERE seen_ms < {before_ms}");
        let rows = table.integer(&count).await.map_err(failed)?;
        Ok((Pruned { rows, before_ms, reason }, format!("delete {rows} rows {which}")))
    };
    if !confirm::proceeds(args.destroy.confirm, plan, output).await? {
        return Ok(Exit::Ok);
    }
    let (mut rows, mut batch) = (0, PRUNE_MAX);
    while batch == PRUNE_MAX {
        batch = table.prune(before_ms).await.map_err(|why| {
            let what = format!("failed to prune, after at least {rows} rows: {why}");
            Failure::new(Exit::No, what).cure("it is safe to repeat the command")
        })?;
        rows += batch;
    }
    output.data(&Pruned { rows, before_ms, reason }, |_| match reason {
        "" => format!("deleted {rows} rows {which}"),
        _ => format!("deleted {rows} rows {which}: {reason}"),
    });
    Ok(Exit::Ok)
}

/// The barrier's table. Each statement commits by itself.
enum Table {
    Server(Box<Connection>),
    Sqlite(rusqlite::Connection),
}

impl Table {
    async fn open(database: &str, config: Option<&Path>) -> Result<Self, Failure> {
        // No message repeats `database`, because it may have a password.
        let wrong = |why: String| Failure::new(Exit::Usage, why);
        let failed = |why| Failure::new(Exit::No, format!("failed to open the database: {why}"));
        let database = database.trim_start_matches("sqlite://").trim_start_matches("sqlite:");
        if config.is_some() || database.contains("://") {
            let found = settings(database, config).map_err(wrong)?;
            let found = found.ok_or_else(|| wrong("--config has no such resource".into()))?;
            return Ok(Self::Server(Connection::open(&found).await.map_err(failed)?.into()));
        }
        if !Path::new(database).is_file() {
            let why = "DATABASE is neither an address nor a file; a resource needs --config";
            return Err(wrong(why.into()));
        }
        let db = rusqlite::Connection::open_with_flags(database, OpenFlags::SQLITE_OPEN_READ_WRITE);
        db.map(Self::Sqlite).map_err(|error| failed(error.to_string()))
    }

    fn dialect(&self) -> Dialect {
        match self {
            Self::Server(connection) if connection.is_postgres() => Dialect::Postgres,
            Self::Server(_) => Dialect::Mysql,
            Self::Sqlite(_) => Dialect::Sqlite,
        }
    }

    async fn now_ms(&mut self) -> Result<u64, String> {
        self.integer(match self.dialect() {
            Dialect::Postgres => "SELECT (1000 * extract(epoch FROM now()))::bigint",
            Dialect::Mysql => "SELECT 1000 * unix_timestamp()",
            Dialect::Sqlite => "SELECT 1000 * unixepoch()",
        })
        .await
    }

    async fn integer(&mut self, query: &str) -> Result<u64, String> {
        let integer: i64 = match self {
            Self::Server(connection) => connection.integer(query).await?,
            Self::Sqlite(db) => {
                db.query_row(query, [], |row| row.get(0)).map_err(|e| e.to_string())?
            }
        };
        Ok(integer.try_into().unwrap_or(0))
    }

    /// Deletes one batch, and returns its size.
    async fn prune(&mut self, before_ms: u64) -> Result<u64, String> {
        let statement = prune_statement(self.dialect());
        let params = (before_ms.try_into().unwrap_or(0), PRUNE_MAX as i64);
        match self {
            Self::Server(connection) => connection.execute(statement, params).await,
            Self::Sqlite(db) => {
                let rows = db.execute(statement, params).map_err(|error| error.to_string())?;
                tokio::time::sleep(SQLITE_PAUSE).await;
                Ok(rows as u64)
            }
        }
    }
}
