//! Keyed statements: those whose row locks cover all that they read.
//!
//! Such a statement inserts given values, or finds exactly one row by a unique key. So it depends
//! on no row that it has not locked, and on the absence of none. `grammar` reads the text, an
//! adapter describes the table, and this module judges both. A wrong no costs only speed, and a
//! wrong yes breaks serializability: whatever is not known to be keyed is not.
//!
//! That holds for a statement that succeeds. One that is refused may have locked nothing: see
//! [`Participant::recheck`](crate::Participant::recheck).

mod grammar;
#[cfg(test)]
mod tests;
mod words;

use std::{collections::HashMap, sync::Arc, time::Duration};

use handfast_core::work::{Param, Sql, Statement};
use parking_lot::Mutex;
use tokio::time::{Instant, timeout};

pub(crate) use self::grammar::TableName;
use self::grammar::{Shape, Value, Verb};

/// How long a table's description is trusted.
const KNOWN_FOR: Duration = Duration::from_secs(3);
/// Most time to read one.
const LOOK_TIMEOUT: Duration = Duration::from_secs(5);
/// Most descriptions that are kept.
const TABLES_MAX: usize = 1024;
/// A whole number of so many digits is exact as a floating-point number.
const EXACT_DIGITS_MAX: usize = 15;

/// Whose SQL it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Dialect {
    Postgres,
    Mysql,
}

/// An ordinary table, at which a statement runs nothing but itself.
#[derive(Default)]
pub(crate) struct Table {
    pub(crate) columns: HashMap<String, Column>,
    /// The columns of each index that is unique at all times, for all rows, and by whole values.
    pub(crate) keys: Vec<Vec<String>>,
}

#[derive(Clone, Copy)]
pub(crate) struct Column {
    pub(crate) kind: Kind,
    pub(crate) takes_null: bool,
}

/// Types whose values are compared with each other without loss.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Kind {
    Whole,
    /// With so many digits behind the point.
    Decimal(usize),
    Text,
    Bytes,
    Uuid,
    Other,
}

impl Kind {
    /// Of a type of PostgreSQL, by any of its names.
    pub(crate) fn of_postgres(name: &str) -> Self {
        match name {
            "int2" | "int4" | "int8" | "smallint" | "int" | "integer" | "bigint" => Self::Whole,
            "text" | "varchar" => Self::Text,
            "bytea" => Self::Bytes,
            "uuid" => Self::Uuid,
            _ => Self::Other,
        }
    }
}

/// A description with its time. There is none of a table at which no statement is keyed.
type Known = (Instant, Option<Arc<Table>>);

/// The tables of one database that were asked about lately.
#[derive(Default)]
pub(crate) struct Tables {
    known: Mutex<HashMap<TableName, Known>>,
    /// Held while the catalog is read, so that a burst of transactions asks once.
    looking: tokio::sync::Mutex<()>,
}

impl Tables {
    /// Whether all statements are keyed. `describe` reads the catalog.
    pub(crate) async fn are_keyed<F: Future<Output = Option<Table>>>(
        &self,
        dialect: Dialect,
        shapes: Option<Vec<(Shape, Vec<Param>)>>,
        describe: impl Fn(TableName) -> F,
    ) -> bool {
        let Some(shapes) = shapes else { return false };
        for (shape, params) in shapes {
            let table = self.table(&shape.table, &describe).await;
            if !table.is_some_and(|table| table.covers(dialect, &shape, &params)) {
                return false;
            }
        }
        true
    }

    async fn table<F: Future<Output = Option<Table>>>(
        &self,
        name: &TableName,
        describe: impl Fn(TableName) -> F,
    ) -> Option<Arc<Table>> {
        if let Some((_, table)) = self.fresh(name) {
            return table;
        }
        let look = async {
            let _turn = self.looking.lock().await;
            if let Some((_, table)) = self.fresh(name) {
                return table;
            }
            let (asked, table) = (Instant::now(), describe(name.clone()).await.map(Arc::new));
            let mut known = self.known.lock();
            if known.len() >= TABLES_MAX {
                known.clear();
            }
            known.insert(name.clone(), (asked, table.clone()));
            table
        };
        timeout(LOOK_TIMEOUT, look).await.ok().flatten()
    }

    fn fresh(&self, name: &TableName) -> Option<Known> {
        self.known.lock().get(name).filter(|(asked, _)| asked.elapsed() < KNOWN_FOR).cloned()
    }
}

/// Each statement with its parameters, if all may be keyed as far as they tell themselves. Those of
/// a session branch are not known.
pub(crate) fn shapes(dialect: Dialect, sql: &Sql) -> Option<Vec<(Shape, Vec<Param>)>> {
    let shape = |statement: &Statement| {
        let shape = grammar::read(dialect, &statement.text)?;
        let finds_its_row = shape.verb == Verb::Insert || statement.rows == Some(1);
        finds_its_row.then(|| (shape, statement.params.clone()))
    };
    sql.statements.iter().map(shape).collect::<Option<Vec<_>>>().filter(|all| !all.is_empty())
}

/// The table of a statement for PostgreSQL that has the grammar of keyed ones, and all that it
/// names as columns.
pub(crate) fn postgres_names(text: &str) -> Option<(TableName, Vec<String>)> {
    grammar::read(Dialect::Postgres, text).map(|shape| (shape.table, shape.names))
}

impl Table {
    fn covers(&self, dialect: Dialect, shape: &Shape, params: &[Param]) -> bool {
        // Another name may be a function: PostgreSQL reads `t.f` as `f(t)`.
        if !shape.names.iter().all(|name| self.columns.contains_key(name)) {
            return false;
        }
        let is_given = |name: &String| {
            let Some(column) = self.columns.get(name) else { return false };
            let mut values = shape.equal.iter().filter(|(other, _)| other == name);
            values.any(|(_, value)| finds_one(dialect, column.kind, value, params))
        };
        let has_key = || self.keys.iter().any(|key| !key.is_empty() && key.iter().all(is_given));
        match shape.verb {
            Verb::Insert => true,
            Verb::Update if dialect == Dialect::Mysql => has_key() && self.changes(shape, params),
            Verb::Update | Verb::Delete | Verb::Lock => has_key(),
        }
    }

    /// Whether an update cannot leave its row as it is. InnoDB recovers a prepared branch with the
    /// locks of changed rows only.
    fn changes(&self, shape: &Shape, params: &[Param]) -> bool {
        shape.added.iter().any(|(name, value)| {
            let decimals_max = match self.columns.get(name) {
                Some(Column { kind: Kind::Whole, takes_null: false }) => 0,
                Some(Column { kind: Kind::Decimal(decimals), takes_null: false }) => *decimals,
                _ => return false,
            };
            let shows = |number: &str| {
                let digits = number.strip_prefix('-').unwrap_or(number);
                let (whole, decimals) = digits.split_once('.').unwrap_or((digits, ""));
                let all = || whole.bytes().chain(decimals.bytes());
                all().all(|digit| digit.is_ascii_digit())
                    && all().any(|digit| digit != b'0')
                    && decimals.trim_end_matches('0').len() <= decimals_max
            };
            match value {
                Value::Number(number) => shows(number),
                Value::Param(at) => match params.get(*at) {
                    Some(Param::Int(number)) => *number != 0,
                    Some(Param::Text(number)) => shows(number),
                    _ => false,
                },
                Value::Text | Value::Cast(_) => false,
            }
        })
    }
}

/// Whether a column is compared with a value as its index compares. If the server converts the
/// column instead, several rows may be equal to the value: in MySQL `'1'` and `'01'` to 1.
fn finds_one(dialect: Dialect, kind: Kind, value: &Value, params: &[Param]) -> bool {
    let is_small = |number: &str| {
        (1..=EXACT_DIGITS_MAX).contains(&number.len())
            && number.bytes().all(|digit| digit.is_ascii_digit())
    };
    match (dialect, value) {
        (_, Value::Number(number)) => kind == Kind::Whole && is_small(number),
        (_, Value::Cast(cast)) => *cast == kind && kind != Kind::Other,
        // They take the type of the column.
        (Dialect::Postgres, Value::Param(_) | Value::Text) => true,
        (Dialect::Mysql, Value::Text) => matches!(kind, Kind::Text | Kind::Bytes | Kind::Uuid),
        (Dialect::Mysql, Value::Param(at)) => match (kind, params.get(*at)) {
            (Kind::Whole, Some(Param::Int(_)))
            | (Kind::Text | Kind::Bytes | Kind::Uuid, Some(Param::Text(_)))
            | (Kind::Bytes, Some(Param::Bytes(_))) => true,
            (Kind::Whole, Some(Param::Text(number))) => is_small(number),
            _ => false,
        },
    }
}
