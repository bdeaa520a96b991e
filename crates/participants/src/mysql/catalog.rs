//! What the catalog says of a table, to tell [keyed statements](crate::keyed).

use std::collections::BTreeMap;

use mysql_async::{Row, prelude::FromValue};

use super::{
    Mysql,
    connect::Server,
    sessions::{Session, Stopped},
};
use crate::keyed::{Column, Kind, Table, TableName};

/// From here on MariaDB lists a table's triggers to all who may write to it.
const LISTS_TRIGGERS: (u16, u16, u16) = (10, 11, 0);

impl Mysql {
    /// None if no statement is keyed at this table, or if that is not known.
    pub(super) async fn describe(&self, table: TableName) -> Option<Table> {
        let TableName { schema, name } = table;
        if schema.is_some_and(|schema| schema != self.sessions.address.database()) {
            return None;
        }
        self.ask(async move |session: &mut Session| describe(session, &name).await).await.ok()?
    }
}

/// Foreign keys do no harm: whoever adds a child waits for the lock on its parent, and whoever
/// removes a parent waits for those on its children.
async fn describe(session: &mut Session, name: &str) -> Result<Option<Table>, Stopped> {
    let Some(name) = literal(name) else { return Ok(None) };
    let ours = format!("table_schema = DATABASE() AND table_name = {name}");
    let look = format!(
        "SELECT 1 FROM information_schema.tables WHERE {ours} AND table_type = 'BASE TABLE' \
         AND engine = 'InnoDB' AND {}; \
         SELECT 1 FROM information_schema.triggers WHERE event_object_schema = DATABASE() \
         AND event_object_table = {name}; \
         SELECT column_name, data_type, numeric_scale, is_nullable = 'YES' \
         FROM information_schema.columns WHERE {ours}; \
         SELECT index_name, column_name, sub_part IS NULL AND index_type = 'BTREE' \
         FROM information_schema.statistics WHERE {ours} AND non_unique = 0",
        sees_triggers(session.server, &ours)
    );
    let sets = session.batch(&look).await?;
    Ok(match &sets[..] {
        [ordinary, triggers, columns, parts] if ordinary.len() == 1 && triggers.is_empty() => {
            table(columns, parts)
        }
        _ => None,
    })
}

/// A name as a string of SQL; none if it would need an escape, which modes read differently.
pub(super) fn literal(name: &str) -> Option<String> {
    (!name.contains(['\'', '\\', '\0'])).then(|| format!("'{name}'"))
}

/// The condition that our user is shown the triggers of this table.
fn sees_triggers(server: Server, ours: &str) -> String {
    if server.mariadb && server.version >= LISTS_TRIGGERS {
        return "TRUE".into();
    }
    let granted = |list: &str, place: &str| {
        format!(
            "EXISTS (SELECT 1 FROM information_schema.{list}_privileges WHERE {place} \
             AND privilege_type = 'TRIGGER' \
             AND CAST(REPLACE(grantee, '''', '') AS BINARY) = CAST(CURRENT_USER() AS BINARY))"
        )
    };
    let everywhere = if server.mariadb { "TRUE" } else { "NOT @@partial_revokes" };
    let (user, schema) =
        (granted("user", everywhere), granted("schema", "table_schema = DATABASE()"));
    format!("({user} OR {schema} OR {})", granted("table", ours))
}

fn table(columns: &[Row], parts: &[Row]) -> Option<Table> {
    let mut table = Table::default();
    for row in columns {
        let kind = match cell::<String>(row, 1)?.as_str() {
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" => Kind::Whole,
            "decimal" => Kind::Decimal(cell(row, 2)?),
            "char" | "varchar" => Kind::Text,
            "binary" | "varbinary" => Kind::Bytes,
            "uuid" => Kind::Uuid,
            _ => Kind::Other,
        };
        let name = cell::<String>(row, 0)?.to_ascii_lowercase();
        table.columns.insert(name, Column { kind, takes_null: cell(row, 3)? });
    }
    let mut keys = BTreeMap::<String, Vec<Option<String>>>::new();
    for row in parts {
        // An expression has no name.
        let column = cell::<String>(row, 1).filter(|_| cell(row, 2) == Some(true));
        keys.entry(cell(row, 0)?).or_default().push(column.map(|name| name.to_ascii_lowercase()));
    }
    table.keys = keys.into_values().filter_map(|key| key.into_iter().collect()).collect();
    Some(table)
}

/// `None` also for null.
pub(super) fn cell<T: FromValue>(row: &Row, at: usize) -> Option<T> {
    row.get_opt(at)?.ok()
}
