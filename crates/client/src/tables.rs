//! The statement that creates the table of read models, for the command line's `handfast tables`.
//! It is here because the command line has none of the features of `projection`.

use crate::{barrier::Dialect, sql_file::part};

/// Creates the table with the positions of read models, unless it exists.
pub fn of_projections(dialect: Dialect) -> &'static str {
    match dialect {
        Dialect::Postgres => const { part(include_str!("projection/postgres.sql"), "schema") },
        Dialect::Mysql => const { part(include_str!("projection/mysql.sql"), "schema") },
        Dialect::Sqlite => const { part(include_str!("projection/sqlite.sql"), "schema") },
    }
}
