//! Reads a whole table of a database, for an import.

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
