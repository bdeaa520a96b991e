//! The tables and functions of a store: their text, their creation, and the check of their format.

use std::time::Duration;

use handfast_core::id::Cluster;
use handfast_log::LogError;
use tokio_postgres::Row;

use crate::{
    args::{arg, random},
    database::Database,
    link::Wait,
    trouble::Trouble,
};

/// The newest format of a store that this program reads and writes.
pub const FORMAT: u32 = 2;
/// The first format in which nodes share transactions and keys.
pub(crate) const SPREAD: u32 = 2;
/// The format of a store that a node or an administrator makes.
pub(crate) const FORMAT_OF_NEW: u32 = 1;

/// What a node announces as its newest format. For a store of format 1 or 2, 3 stands for
/// [`LogLayout::Labels`], and 4 for [`LogLayout::Generations`] and queued runs. 5 stands for
/// the records of log format 15.
pub(crate) const ANNOUNCED_FORMAT: i32 = 5;
pub(crate) const QUEUES_FORMAT: i32 = 4;

const LABELS: &str = include_str!("schema/labels.sql");
const REMOVALS: &str = include_str!("schema/removals.sql");
const FINISHED: &str = concat!(
    include_str!("schema/finished.sql"),
    "\n",
    include_str!("schema/changes.sql"),
    "\n",
    include_str!("schema/reads.sql"),
    "\n",
    include_str!("schema/label_lists.sql"),
);
const MIGRATION_TRIGGERS: &str = include_str!("schema/migration_triggers.sql");
const GRANTS: &str = include_str!("schema/spread_end.sql");

/// Adds the triggers that refuse nodes from before session leases, where they are missing.
pub(crate) const VERSION_TRIGGERS: &str = include_str!("schema/versions.sql");

/// The statements of format 1, in order. `{s}` stands for the schema.
const FILES: &[&str] = &[
    include_str!("schema/tables.sql"),
    include_str!("schema/fence.sql"),
    include_str!("schema/nodes.sql"),
    include_str!("schema/log.sql"),
    include_str!("schema/import.sql"),
    include_str!("schema/events.sql"),
    include_str!("schema/event_writes.sql"),
    REMOVALS,
    FINISHED,
    LABELS,
    MIGRATION_TRIGGERS,
    VERSION_TRIGGERS,
];

/// The statements that make format 2 of format 1, in one transaction.
pub(crate) const SPREAD_FILES: &[&str] = &[
    include_str!("schema/spread_begin.sql"),
    include_str!("schema/shares.sql"),
    include_str!("schema/shared_logs.sql"),
    include_str!("schema/shared_records.sql"),
    REMOVALS,
    GRANTS,
    MIGRATION_TRIGGERS,
    VERSION_TRIGGERS,
];

/// The statements that add to an older store what a new one has, in one transaction.
pub(crate) const MIGRATION_FILES: &[&str] = &[
    include_str!("schema/migration_begin.sql"),
    REMOVALS,
    FINISHED,
    LABELS,
    MIGRATION_TRIGGERS,
    GRANTS,
];

/// The tables and functions that a store has for its logs. A migration only ever raises it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum LogLayout {
    /// As up to 0.4.0.
    Plain,
    /// As in 0.5.0, with `stream_label` and packs.
    Labels,
    /// With `finished`, too.
    Generations,
    /// With the function `existing`, too.
    NameSearch,
}

impl LogLayout {
    /// An expression that tells the layout in its statement's snapshot.
    pub(crate) const SQL: &str = "(SELECT count(*) FROM pg_catalog.pg_class WHERE relname IN \
        ('stream_label', 'finished') AND relnamespace = '{s}'::regnamespace) + \
        (SELECT count(*) FROM pg_catalog.pg_proc WHERE proname = 'existing' \
        AND pronamespace = '{s}'::regnamespace)";

    /// Asks for the layout with `query`, which runs a statement without arguments.
    pub(crate) fn ask<E>(query: impl FnOnce(&str) -> Result<Vec<Row>, E>) -> Result<Self, E> {
        let rows = query(&format!("SELECT {}", Self::SQL))?;
        Ok(rows.first().map_or(Self::Plain, |row| Self::of(row, 0)))
    }

    /// Reads the value of [`LogLayout::SQL`].
    pub(crate) fn of(row: &Row, column: usize) -> Self {
        match row.get::<_, i64>(column) {
            0 => Self::Plain,
            1 => Self::Labels,
            2 => Self::Generations,
            _ => Self::NameSearch,
        }
    }
}

/// Lets the running transaction last as long as its work does, whatever the server or the role
/// has set. Only PostgreSQL 17 and later have `transaction_timeout`. It takes a snapshot.
pub(crate) const NO_TIME_LIMITS: &str = "SET LOCAL statement_timeout = 0;\n\
    DO $$ BEGIN PERFORM set_config(name, '0', true) FROM pg_settings \
    WHERE name = 'transaction_timeout'; END $$;";

const CREATE_WITHIN: Duration = Duration::from_secs(30);

/// The statements that make an empty store in this schema, for an administrator. Run them in one
/// transaction.
pub fn schema_sql(schema: &str) -> String {
    statements(FORMAT_OF_NEW).replace("{s}", &quoted(schema))
}

/// The transaction that does what [`Store::spread`](crate::Store::spread) does, for an
/// administrator. Nodes may be running: their owner is deposed, as by a take-over.
pub fn spread_sql(schema: &str) -> String {
    let script = format!("BEGIN;\n{NO_TIME_LIMITS}\n\n{}", SPREAD_FILES.join("\n"));
    script.replace("{s}", &quoted(schema)) + "\nCOMMIT;\n"
}

/// The transaction that migrates a store of 0.5.0 or earlier, for an administrator. Nodes may be
/// running, but none of those versions. It may be repeated.
pub fn migration_sql(schema: &str) -> String {
    format!("BEGIN;\n\n{}\nCOMMIT;\n", MIGRATION_FILES.join("\n")).replace("{s}", &quoted(schema))
}

/// SQL with the value of `argument`, which also declares [`ANNOUNCED_FORMAT`] to the triggers of a
/// migrated store. As an argument, it is certain to run before the function that begins an epoch.
pub(crate) fn declaring_format(argument: &str) -> String {
    format!(
        "CASE WHEN set_config('handfast.format_max', '{ANNOUNCED_FORMAT}', true) <> '' \
         THEN {argument} END"
    )
}

/// The statements that make an empty store of this format.
fn statements(format: u32) -> String {
    [FILES, if format >= SPREAD { SPREAD_FILES } else { &[] }].concat().join("\n")
}

/// The name as an identifier that is safe also inside the body of a function.
pub(crate) fn quoted(name: &str) -> String {
    if check_name(name).is_ok() {
        return format!("\"{name}\"");
    }
    let escaped: String = name.chars().map(|it| format!("\\+{:06X}", u32::from(it))).collect();
    format!("U&\"{escaped}\"")
}

pub(crate) fn check_name(name: &str) -> Result<(), String> {
    let is_plain = |byte: u8| byte.is_ascii_lowercase() || byte.is_ascii_digit() || byte == b'_';
    if (1..=63).contains(&name.len()) && name.bytes().all(is_plain) && !name.starts_with("pg_") {
        return Ok(());
    }
    Err("`store.schema` must have 1 to 63 lower-case ASCII letters, digits and `_`, and must not \
         begin with `pg_`"
        .into())
}

/// The refusal of a store that has lost data.
pub(crate) fn lost(what: &str, schema: &str) -> Trouble {
    Trouble::Final {
        cause: format!("it has lost acknowledged commits: {what}. Decisions may be missing"),
        cure: format!(
            "Stop all nodes, and bring back the server that has them. Only if they are gone for \
             good: run `SELECT {schema}.accept_loss()` there, and do as \"A lost log\" in \
             docs/how-to/recover.md says."
        ),
    }
}

/// The row of `meta`.
pub(crate) struct Meta {
    pub cluster: Cluster,
    /// Distinguishes this store from all others. Copies have the same.
    pub id: u64,
    /// `live`, `importing`, `moved` or `lost`.
    pub state: String,
    /// What belongs to the state.
    pub detail: Option<Vec<u8>>,
}

/// Makes the store if it is not there, and checks its durability, its format and its cluster. The
/// caller judges its state.
pub(crate) fn prepare(database: &Database) -> Result<Meta, LogError> {
    prepare_as(database, FORMAT_OF_NEW)
}

/// As [`prepare`], with the format of a store that it makes.
pub(crate) fn prepare_as(database: &Database, new: u32) -> Result<Meta, LogError> {
    let settings = database.settings();
    if !exists(database)? {
        // The lock makes the slower of two nodes fail only when the faster one has committed.
        let sql =
            format!("SELECT pg_advisory_xact_lock(7521414230330205044);\n{}", statements(new));
        let made = database.link().script(&sql, Wait::up_to(CREATE_WITHIN));
        if let Err(trouble) = made
            && !exists(database)?
        {
            return Err(database.error(trouble));
        }
    }
    format(database)?;
    let made_up = format!("c{:07x}", random() >> 36);
    let name = settings.cluster.as_ref().map_or(made_up.as_str(), Cluster::as_str);
    let args = [arg(&settings.accept_unreplicated), arg(&name)];
    database.query("SELECT {s}.initialize($1, $2)", &args)?;
    database.raise_layout(LogLayout::ask(|sql| database.query(sql, &[]))?);
    let meta = read_meta(database)?;
    match &settings.cluster {
        // A restore may not have written the name yet, and the caller refuses this state.
        _ if meta.state == "importing" => Ok(meta),
        Some(given) if *given != meta.cluster => Err(database.error(Trouble::refused(
            format!("it belongs to cluster `{}`, the settings say `{given}`", meta.cluster),
            "Correct `cluster`, or give this cluster a database or a `store.schema` of its own.",
        ))),
        _ => Ok(meta),
    }
}

/// Whether the schema has a store.
pub(crate) fn exists(database: &Database) -> Result<bool, LogError> {
    let sql = "SELECT FROM pg_catalog.pg_tables WHERE schemaname = $1 AND tablename = 'meta'";
    Ok(!database.query(sql, &[arg(&database.settings().schema)])?.is_empty())
}

/// The store's format, if this program knows it. Reads only the column that every format has.
pub(crate) fn format(database: &Database) -> Result<u32, LogError> {
    let rows = database.query("SELECT format FROM {s}.meta", &[])?;
    match rows.first().and_then(|row| row.try_get::<_, i32>(0).ok()) {
        Some(found @ 1..) if found.unsigned_abs() <= FORMAT => Ok(found.unsigned_abs()),
        Some(found @ 1..) => Err(database.error(newer(found))),
        _ => Err(database.error(not_a_store())),
    }
}

/// The refusal of a format above [`FORMAT`].
pub(crate) fn newer(found: i32) -> Trouble {
    Trouble::refused(
        format!("it has format {found}, this program knows formats up to {FORMAT}"),
        "Start the newer program again; this one has changed nothing.",
    )
}

pub(crate) fn not_a_store() -> Trouble {
    Trouble::refused("its table `meta` is not that of a store", "Choose another `store.schema`.")
}

pub(crate) fn read_meta(database: &Database) -> Result<Meta, LogError> {
    let rows = database.query("SELECT cluster, id, state, detail FROM {s}.meta", &[])?;
    let meta = rows.first().and_then(|row| {
        Some(Meta {
            cluster: Cluster::new(row.try_get::<_, &str>(0).ok()?).ok()?,
            id: row.try_get::<_, i64>(1).ok()?.cast_unsigned(),
            state: row.try_get(2).ok()?,
            detail: row.try_get(3).ok()?,
        })
    });
    meta.ok_or_else(|| database.error(not_a_store()))
}
