//! What differs between the databases.

use futures_util::future::BoxFuture;
use sqlx::{AssertSqlSafe, Executor as _, Row as _, SqlStr};

/// Rows, with all values as text.
type Rows = Vec<Vec<String>>;

/// A database that can hold projections: `sqlx::Postgres`, `sqlx::MySql` or `sqlx::Sqlite`.
pub trait Database: Dialect {}

impl<D: Dialect> Database for D {}

/// Not for users: it cannot be named outside of this crate.
pub trait Dialect: sqlx::Database {
    /// Begins a transaction that writes.
    const BEGIN: SqlStr = SqlStr::from_static("BEGIN");
    /// Ends a query that locks its rows.
    const FOR_UPDATE: &'static str = "FOR UPDATE";
    /// Ends a `CREATE TABLE`.
    const ENGINE: &'static str = "";
    /// Around names, which may be keywords such as `order`.
    const QUOTE: char = '"';
    /// Waits until no other process changes tables or views, and returns 1.
    const LOCK: &'static str = "SELECT 1";
    /// Whether that lock ends only with the connection.
    const LOCKS_SESSION: bool = false;

    /// Runs statements that have no values from outside.
    fn run(db: &mut Self::Connection, sql: String) -> BoxFuture<'_, sqlx::Result<Rows>>;

    /// Makes a view show a table. It fails if a table has the view's name.
    fn show(view: &str, table: &str) -> String;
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
    // What is read after the wait for a lock must be new.
    const BEGIN: SqlStr = SqlStr::from_static("BEGIN ISOLATION LEVEL READ COMMITTED");
    const LOCK: &'static str =
        "SELECT 1 FROM pg_advisory_xact_lock(hashtext('handfast_projection'))";

    run!();

    /// A view can only be replaced if it keeps its columns. Otherwise it is made anew, and its
    /// readers get their rights again. New readers queue behind this, so it does not wait for long.
    fn show(view: &str, table: &str) -> String {
        format!(
            "SET LOCAL lock_timeout = '2s';
             DO $$ DECLARE grants text; BEGIN
                 CREATE OR REPLACE VIEW {view} AS SELECT * FROM {table};
             EXCEPTION WHEN invalid_table_definition THEN
                 SELECT string_agg(format('GRANT SELECT ON {view} TO %s',
                         CASE grantee WHEN 0 THEN 'PUBLIC' ELSE grantee::regrole::text END), ';')
                     INTO grants FROM pg_class, aclexplode(relacl)
                     WHERE oid = '{view}'::regclass AND privilege_type = 'SELECT';
                 DROP VIEW {view};
                 CREATE VIEW {view} AS SELECT * FROM {table};
                 EXECUTE coalesce(grants, '');
             END $$"
        )
    }
}

#[cfg(feature = "projection-mysql")]
impl Dialect for sqlx::MySql {
    const ENGINE: &'static str = "ENGINE = InnoDB";
    const QUOTE: char = '`';
    // Each change of a table or view commits, so a lock of the transaction would not last. New
    // readers queue behind such a change, so it does not wait for long.
    const LOCK: &'static str = "SET SESSION lock_wait_timeout = 2; \
        SELECT GET_LOCK(CONCAT('handfast_projection ', CRC32(DATABASE())), 60)";
    const LOCKS_SESSION: bool = true;

    run!();

    fn show(view: &str, table: &str) -> String {
        format!("CREATE OR REPLACE VIEW {view} AS SELECT * FROM {table}")
    }
}

#[cfg(feature = "projection-sqlite")]
impl Dialect for sqlx::Sqlite {
    // This locks the whole database.
    const BEGIN: SqlStr = SqlStr::from_static("BEGIN IMMEDIATE");
    const FOR_UPDATE: &'static str = "";

    run!();

    fn show(view: &str, table: &str) -> String {
        format!("DROP VIEW IF EXISTS {view}; CREATE VIEW {view} AS SELECT * FROM {table}")
    }
}
