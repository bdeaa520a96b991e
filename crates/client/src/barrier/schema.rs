//! The table of the barrier.

pub use handfast_wire::fence::Dialect;

use super::sql;

/// The statements that create the barrier's table. Run them once, with the right to create tables.
/// If the table exists, they do nothing.
pub fn schema(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Postgres => include_str!("schema/postgres.sql"),
        Dialect::Mysql => include_str!("schema/mysql.sql"),
        Dialect::Sqlite => include_str!("schema/sqlite.sql"),
    }
}

/// The statement of [`prune`](super::prune), for other drivers. Its parameters are a time in
/// milliseconds since 1970, and the maximum number of rows.
pub fn prune_statement(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Postgres => sql::POSTGRES.prune,
        Dialect::Mysql => sql::MYSQL.prune,
        Dialect::Sqlite => sql::SQLITE.prune,
    }
}
