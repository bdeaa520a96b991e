//! `handfast barrier prune`. It first renews the old rows of the node's open runs, so that deleting
//! by age spares them, and they stay for a whole period after their run's end.

use std::{path::Path, time::Duration};

use handfast_client::barrier::{BLANKED_BASE_MS, Dialect, PRUNE_MAX, prune_statement};
use handfast_core::id::BranchId;
use handfast_participants::table::Connection;
use rusqlite::OpenFlags;
use serde::Serialize;

use super::open_runs::{OR_ANYWAY, OpenRuns};
use crate::{
    args::{Node, Prune},
    cmd::{confirm, stream::table::settings},
    exit::{Exit, Failure},
    output::{Output, now_ms, utc},
};

/// A node that is restored from a backup relies on rows for so long.
const SAFE_AGE: Duration = Duration::from_secs(14 * 86_400);
/// A service that waits for SQLite's one write lock polls for it, and needs a gap between batches.
const SQLITE_PAUSE: Duration = Duration::from_millis(20);
const GIDS_PER_STATEMENT: usize = 1_000;

#[derive(Serialize)]
struct Pruned<'a> {
    rows: u64,
    /// The old rows that stay, because their runs are unfinished, mixed or held.
    kept: u64,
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
    // The earlier of two clocks, so that one clock that is ahead deletes nothing too early.
    let now_ms = now_ms().min(table.now_ms().await.map_err(not_read)?);
    let before_ms = now_ms.saturating_sub(args.older_than.as_millis().try_into().unwrap_or(now_ms));
    let (reason, which) = (&*args.destroy.reason, format!("last used before {}", utc(before_ms)));
    let is_old = old_rows_condition(before_ms);
    let old = table.count(&is_old).await.map_err(not_read)?;
    let is_needed = match args.anyway {
        true => Vec::new(),
        false => needed_rows_conditions(&args.node, &mut table, &is_old, old).await?,
    };
    let plan = async {
        let mut kept = 0;
        for condition in &is_needed {
            kept += table.count(condition).await.map_err(not_read)?;
        }
        let rows = old.saturating_sub(kept);
        let action = format!("delete {rows} rows {which}{}", besides(kept));
        Ok((Pruned { rows, kept, before_ms, reason }, action))
    };
    if !confirm::proceeds(args.destroy.confirm, plan, output).await? {
        return Ok(Exit::Ok);
    }
    let failed = |rows: u64, why: String| {
        let what = format!("failed to prune, after at least {rows} rows: {why}");
        Failure::new(Exit::No, what).cure("it is safe to repeat the command")
    };
    let mut kept = 0;
    for condition in &is_needed {
        kept += table.renew(condition, now_ms).await.map_err(|why| failed(0, why))?;
    }
    let mut rows = 0;
    for base_ms in [0, BLANKED_BASE_MS] {
        let mut batch = PRUNE_MAX;
        while batch == PRUNE_MAX {
            batch = table.prune(base_ms, before_ms).await.map_err(|why| failed(rows, why))?;
            rows += batch;
        }
    }
    let done = format!("deleted {rows} rows {which}{}", besides(kept));
    output.data(&Pruned { rows, kept, before_ms, reason }, |_| match reason {
        "" => done.clone(),
        _ => format!("{done}: {reason}"),
    });
    Ok(Exit::Ok)
}

fn besides(kept: u64) -> String {
    if kept == 0 { String::new() } else { format!(", but not {kept} that runs still need") }
}

fn not_read(why: String) -> Failure {
    Failure::new(Exit::No, format!("failed to read handfast_barrier: {why}"))
}

/// A blanked row ages from its blanking.
fn old_rows_condition(before_ms: u64) -> String {
    let blanked_before_ms = BLANKED_BASE_MS.saturating_add_unsigned(before_ms);
    let is_blanked = format!("seen_ms >= {BLANKED_BASE_MS} AND seen_ms < {blanked_before_ms}");
    format!("(seen_ms < {before_ms} OR ({is_blanked}))")
}

/// Conditions that together select those of the `old` rows which the node's runs still need.
async fn needed_rows_conditions(
    node: &Node,
    table: &mut Table,
    is_old: &str,
    old: u64,
) -> Result<Vec<String>, Failure> {
    let runs = OpenRuns::ask(node).await?;
    if old == 0 {
        return Ok(Vec::new());
    }
    // Another node, such as a developer's own, would call every run ended.
    let start_of = |text: &str| format!("substr(branch, 1, {})", text.len());
    let any = BranchId::PREFIX;
    let own = format!("{any}{}_", runs.cluster);
    let is_foreign =
        format!("{is_old} AND {} = '{any}' AND {} <> '{own}'", start_of(any), start_of(&own));
    let foreign = table.count(&is_foreign).await.map_err(not_read)?;
    if foreign > 0 {
        let why = format!("{foreign} old rows are not of this node's cluster `{}`", runs.cluster);
        let cure = format!("name the node that calls this service with --server; {OR_ANYWAY}");
        return Err(Failure::new(Exit::No, why).cure(cure));
    }
    let condition = |gids: &[String]| format!("{is_old} AND gid IN ('{}')", gids.join("', '"));
    Ok(runs.gids().await?.chunks(GIDS_PER_STATEMENT).map(condition).collect())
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

    async fn count(&mut self, condition: &str) -> Result<u64, String> {
        self.integer(&format!("SELECT count(*) FROM handfast_barrier WHERE {condition}")).await
    }

    /// Lets rows age from now on, and returns their number. A blanked row stays blanked.
    async fn renew(&mut self, condition: &str, now_ms: u64) -> Result<u64, String> {
        let (first, second) = match self.dialect() {
            Dialect::Postgres => ("$1", "$2"),
            Dialect::Mysql | Dialect::Sqlite => ("?", "?"),
        };
        let statement = format!(
            "UPDATE handfast_barrier SET seen_ms = \
             CASE WHEN seen_ms < {BLANKED_BASE_MS} THEN {first} ELSE {second} END WHERE {condition}"
        );
        let now_ms = i64::try_from(now_ms).unwrap_or(0);
        self.execute(&statement, (now_ms, BLANKED_BASE_MS + now_ms)).await
    }

    /// Deletes one batch of the rows whose `seen_ms` counts from `base_ms`, and returns its size.
    async fn prune(&mut self, base_ms: i64, before_ms: u64) -> Result<u64, String> {
        let bounded = format!("WHERE seen_ms >= {base_ms} AND seen_ms <");
        let statement = prune_statement(self.dialect());
        // Without the lower bound, the statement for blanked rows would delete all others.
        let (start, end) = statement.split_once("WHERE seen_ms <").ok_or("it has no condition")?;
        let params = (base_ms.saturating_add_unsigned(before_ms), PRUNE_MAX as i64);
        self.execute(&format!("{start}{bounded}{end}"), params).await
    }

    /// Returns the number of changed rows.
    async fn execute(&mut self, statement: &str, params: (i64, i64)) -> Result<u64, String> {
        match self {
            Self::Server(connection) => connection.execute(statement, params).await,
            Self::Sqlite(db) => {
                let rows = db.execute(statement, params).map_err(|error| error.to_string())?;
                if rows > 0 {
                    tokio::time::sleep(SQLITE_PAUSE).await;
                }
                Ok(rows as u64)
            }
        }
    }
}
