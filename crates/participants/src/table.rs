//! Uses a table outside of any branch: for an import, or to prune it.

use mysql_async::prelude::Queryable as _;
use serde_json::Value;
use tokio::sync::mpsc::Sender;

use crate::{Settings, mysql, postgres};

/// Sends each row of a table or view as a JSON object, until nobody receives any more. It is one
/// query, so all rows are from the same moment.
///
/// # Errors
/// Why not all rows were read, without secrets.
pub async fn read(settings: &Settings, table: &str, rows: &Sender<String>) -> Result<(), String> {
    match settings.url.split("://").next().unwrap_or_default() {
        "postgres" | "postgresql" => postgres::table::read(settings, table, rows).await,
        "mysql" | "mariadb" => mysql::table::read(settings, table, rows).await,
        _ => Err("only PostgreSQL, MariaDB, MySQL and SQLite have tables".into()),
    }
}

/// A connection on which each statement commits by itself. Errors have no secrets.
pub struct Connection(Open);

enum Open {
    Postgres(postgres::table::Plain),
    Mysql(mysql_async::Conn),
}

impl Connection {
    /// Connects to a database.
    ///
    /// # Errors
    /// Why there is no connection.
    pub async fn open(settings: &Settings) -> Result<Self, String> {
        Ok(Self(match settings.url.split("://").next().unwrap_or_default() {
            "postgres" | "postgresql" => {
                Open::Postgres(postgres::table::Plain::open(settings).await?)
            }
            "mysql" | "mariadb" => Open::Mysql(mysql::table::connect(settings).await?),
            _ => return Err("only PostgreSQL, MariaDB, MySQL and SQLite have tables".into()),
        }))
    }

    /// Whether the database is PostgreSQL, and not MySQL or MariaDB.
    pub fn is_postgres(&self) -> bool {
        matches!(self.0, Open::Postgres(_))
    }

    /// Runs a query that returns one integer.
    ///
    /// # Errors
    /// The error of the database.
    pub async fn integer(&mut self, query: &str) -> Result<i64, String> {
        match &mut self.0 {
            Open::Postgres(plain) => plain.integer(query).await,
            Open::Mysql(conn) => {
                let row = conn
                    .query_first::<mysql_async::Row, _>(query)
                    .await
                    .map_err(|error| error.to_string())?;
                row.and_then(|row| row.get_opt(0)?.ok())
                    .ok_or_else(|| "the query returned no integer".into())
            }
        }
    }

    /// Runs a statement with two parameters, and returns the number of changed rows.
    ///
    /// # Errors
    /// The error of the database. If the connection broke, the statement may have committed.
    pub async fn execute(&mut self, statement: &str, params: (i64, i64)) -> Result<u64, String> {
        match &mut self.0 {
            Open::Postgres(plain) => plain.execute(statement, params).await,
            Open::Mysql(conn) => {
                conn.exec_drop(statement, params).await.map_err(|error| error.to_string())?;
                Ok(conn.affected_rows())
            }
        }
    }
}

/// `table` or `schema.table`, with each name in quotes.
pub fn quoted(table: &str, quote: &str) -> String {
    let quoted = |name: &str| format!("{quote}{}{quote}", name.replace(quote, &quote.repeat(2)));
    table.split('.').map(quoted).collect::<Vec<_>>().join(".")
}

/// A row as JSON, from the name of each column and its value as JSON.
pub fn object(columns: impl IntoIterator<Item = (String, String)>) -> String {
    let fields = columns.into_iter().map(|(name, json)| format!("{}:{json}", Value::from(name)));
    format!("{{{}}}", fields.collect::<Vec<_>>().join(","))
}

/// Bytes as PostgreSQL writes them in JSON: `"\\x00ff"`.
pub fn bytes(bytes: &[u8]) -> Value {
    bytes.iter().fold("\\x".to_owned(), |text, byte| text + &format!("{byte:02x}")).into()
}
