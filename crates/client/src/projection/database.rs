//! What differs between the databases.

use futures_util::future::BoxFuture;
use sqlx::{AssertSqlSafe, Executor as _, Row as _, SqlStr};

use crate::sql_file::part;

/// Rows, with all values as text.
type Rows = Vec<Vec<String>>;

/// A database that can hold projections: `sqlx::Postgres`, `sqlx::MySql` or `sqlx::Sqlite`.
pub trait Database: Dialect {}

impl<D: Dialect> Database for D {}

/// Not for users: it cannot be named outside of this crate.
pub trait Dialect: sqlx::Database {
    /// The file of its statements.
    const FILE: &'static str;
    /// Begins a transaction that writes.
    const BEGIN: SqlStr = SqlStr::from_static(part(Self::FILE, "begin"));
    /// Whether the lock of the statement `alone` ends only with the connection.
    const LOCKS_SESSION: bool = false;

    /// Returns a row if the table of positions exists, and else none or an error. Creating the
    /// table needs more rights, even if it exists.
    const FIND_TABLE: &'static str = "SELECT 'found' FROM (SELECT 1) AS one \
        LEFT JOIN handfast_projection ON 1 = 0";

    /// Runs statements that have no values from outside.
    fn run(db: &mut Self::Connection, sql: String) -> BoxFuture<'_, sqlx::Result<Rows>>;
}

/// A generic function would have more trait bounds than code.
macro_rules! run {
    () => {
        fn run(db: &mut Self::Connection, sql: String) -> BoxFuture<'_, sqlx::Result<Rows>> {
            Box::pin(async move {
                let rows = db.fetch_all(sqlx::raw_sql(AssertSqlSafe(sql))).await?;
                let texts = |row: &Self::Row| {
                    (0..row.len()).map(|column| row.try_get_unchecked(column)).collect()
                };
                rows.iter().map(texts).collect()
            })
        }
    };
}

#[cfg(feature = "projection-postgres")]
impl Dialect for sqlx::Postgres {
    const FILE: &'static str = include_str!("postgres.sql");
    // A table of a later schema in the search path counts only if the first cannot get its own.
    const FIND_TABLE: &'static str = "SELECT 'found' FROM pg_class c \
        JOIN pg_namespace n ON n.oid = c.relnamespace \
        WHERE c.oid = to_regclass('handfast_projection') \
        AND (n.nspname = current_schema() OR NOT has_schema_privilege(current_schema(), 'CREATE'))";

    run!();
}

#[cfg(feature = "projection-mysql")]
impl Dialect for sqlx::MySql {
    const FILE: &'static str = include_str!("mysql.sql");
    const LOCKS_SESSION: bool = true;

    run!();
}

#[cfg(feature = "projection-sqlite")]
impl Dialect for sqlx::Sqlite {
    const FILE: &'static str = include_str!("sqlite.sql");

    run!();
}
