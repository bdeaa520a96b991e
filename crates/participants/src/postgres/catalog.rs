//! What the catalog says of a table, to tell [keyed statements](crate::keyed).

use std::collections::BTreeMap;

use futures_util::future::try_join;
use tokio_postgres::types::Type;

use super::{Postgres, errors::Fault, session::Session};
use crate::keyed::{Column, Kind, Table, TableName};

/// The columns; none if a statement there may run anything else. That is so with triggers, rules,
/// policies, partitions and cascades, and with users' functions, operators and types other than
/// enums. What is built in has no entry in `pg_depend`.
const COLUMNS: &str = "SELECT a.attname::text, y.typname::text, y.typtype = 'b', NOT a.attnotnull \
    FROM pg_class c JOIN pg_attribute a ON a.attrelid = c.oid JOIN pg_type y ON y.oid = a.atttypid \
    WHERE c.oid = to_regclass($1) AND a.attnum > 0 AND c.relkind = 'r' \
    AND NOT (c.relhassubclass OR c.relhasrules OR c.relrowsecurity) \
    AND NOT EXISTS (SELECT FROM pg_trigger WHERE tgrelid = c.oid AND NOT tgisinternal) \
    AND NOT EXISTS (SELECT FROM pg_constraint WHERE (conrelid = c.oid AND contype = 'x') \
        OR (confrelid = c.oid AND NOT (confupdtype IN ('a', 'r') AND confdeltype IN ('a', 'r')))) \
    AND NOT EXISTS (SELECT FROM pg_attribute b JOIN pg_type z ON z.oid = b.atttypid \
        WHERE b.attrelid = c.oid AND z.typtype <> 'e' \
        AND z.typnamespace <> 'pg_catalog'::regnamespace) \
    AND NOT EXISTS (SELECT FROM pg_depend part JOIN pg_depend used USING (classid, objid) \
        WHERE part.refclassid = 'pg_class'::regclass AND part.refobjid = c.oid \
        AND part.classid IN ('pg_attrdef'::regclass, 'pg_constraint'::regclass, \
            'pg_class'::regclass) \
        AND used.refclassid IN ('pg_proc'::regclass, 'pg_operator'::regclass)) \
    AND NOT EXISTS (SELECT FROM pg_depend WHERE classid = 'pg_class'::regclass AND objid = c.oid \
        AND refclassid IN ('pg_proc'::regclass, 'pg_operator'::regclass))";

/// The columns of unique indexes, and whether each is compared there as `=` compares it.
const KEYS: &str = "SELECT i.indexrelid, a.attname::text, \
    coalesce(o.opcdefault AND i.indcollation[n] = a.attcollation, false) \
    FROM pg_index i CROSS JOIN generate_series(0, i.indnkeyatts - 1) AS n \
    LEFT JOIN pg_attribute a ON a.attrelid = i.indrelid AND a.attnum = i.indkey[n] \
    LEFT JOIN pg_opclass o ON o.oid = i.indclass[n] \
    WHERE i.indrelid = to_regclass($1) AND i.indisunique AND i.indisvalid AND i.indimmediate \
    AND i.indpred IS NULL";

impl Postgres {
    /// None if no statement is keyed at this table, or if that is not known.
    pub(super) async fn describe(&self, name: TableName) -> Option<Table> {
        let name = quoted(&name);
        self.ask(async move |session: &Session| session.describe(&name).await).await.ok()?
    }
}

/// The name as SQL. A name of the grammar holds no double quote.
pub(super) fn quoted(name: &TableName) -> String {
    let schema = name.schema.as_ref().map(|schema| format!("\"{schema}\"."));
    format!("{}\"{}\"", schema.unwrap_or_default(), name.name)
}

impl Session {
    /// None if a statement at the table of this quoted name may run anything else.
    pub(super) async fn describe(&self, name: &str) -> Result<Option<Table>, Fault> {
        let ask = async |text| self.client().query_typed(text, &[(&name, Type::TEXT)]).await;
        let (columns, parts) = try_join(ask(COLUMNS), ask(KEYS)).await?;
        let mut table = Table::default();
        for row in columns {
            let is_built_in: bool = row.try_get(2)?;
            let kind = if is_built_in { Kind::of_postgres(row.try_get(1)?) } else { Kind::Other };
            table.columns.insert(row.try_get(0)?, Column { kind, takes_null: row.try_get(3)? });
        }
        let mut keys = BTreeMap::<u32, Vec<Option<String>>>::new();
        for row in parts {
            let (column, is_plain): (Option<String>, bool) = (row.try_get(1)?, row.try_get(2)?);
            keys.entry(row.try_get(0)?).or_default().push(column.filter(|_| is_plain));
        }
        table.keys = keys.into_values().filter_map(|key| key.into_iter().collect()).collect();
        Ok((!table.columns.is_empty()).then_some(table))
    }
}
