//! The rows of a table as JSON, and statements outside of any branch.

use handfast_core::work::Param;
use mysql_async::{Column, Conn, Row, consts::ColumnType, prelude::Queryable as _};
use serde_json::{Value, from_str};
use tokio::sync::mpsc::Sender;

use super::{connect::Address, values};
use crate::{Settings, table};

/// The same row must always give the same text, and the reader may wait for its node. A server's
/// `sql_select_limit` would end the rows early, without an error. MariaDB and MySQL each read only
/// their own comment, which lifts their limit on a query's time.
const SETTINGS: &str = "SET time_zone = '+00:00', net_write_timeout = 600, \
                        sql_select_limit = 18446744073709551615 \
                        /*M! , max_statement_time = 0 */ /*!80000 , max_execution_time = 0 */";

pub(crate) async fn read(
    settings: &Settings,
    name: &str,
    to: &Sender<String>,
) -> Result<(), String> {
    let said = |error: mysql_async::Error| error.to_string();
    let mut conn = Address::new(settings)?.connect().await.map_err(|refusal| refusal.message)?;
    conn.query_drop(SETTINGS).await.map_err(said)?;
    let name = table::quoted(name, "`");
    // It fails for a user who may read only some columns. The list below would lack the others.
    conn.query_drop(format!("SELECT * FROM {name} LIMIT 0")).await.map_err(said)?;
    // `*` leaves out INVISIBLE columns.
    let columns: Vec<Row> = conn.query(format!("SHOW COLUMNS FROM {name}")).await.map_err(said)?;
    let quoted = |column: &Row| {
        let name = column.get_opt::<String, _>(0)?.ok()?;
        Some(format!("`{}`", name.replace('`', "``")))
    };
    let columns: Option<Vec<_>> = columns.iter().map(quoted).collect();
    let columns = columns.ok_or("the name of a column is not UTF-8")?;
    let query = format!("SELECT {} FROM {name}", columns.join(", "));
    let mut rows = conn.exec_iter(query, ()).await.map_err(said)?;
    while let Some(row) = rows.next().await.map_err(said)? {
        let columns = row.columns();
        let (values, _) = values::returned(row).map_err(|refusal| refusal.message)?;
        let field = |(column, value): (&Column, _)| (column.name_str().into(), json(column, value));
        let row = table::object(columns.iter().zip(values).map(field));
        if to.send(row).await.is_err() {
            break;
        }
    }
    Ok(())
}

/// A connection on which each statement commits by itself. With READ COMMITTED, a `DELETE` locks no
/// gaps, so it does not block the inserts of others.
pub(crate) async fn connect(settings: &Settings) -> Result<Conn, String> {
    let mut conn = Address::new(settings)?.connect().await.map_err(|refusal| refusal.message)?;
    for setting in ["SET autocommit = 1", "SET SESSION TRANSACTION ISOLATION LEVEL READ COMMITTED"]
    {
        conn.query_drop(setting).await.map_err(|error| error.to_string())?;
    }
    Ok(conn)
}

fn json(column: &Column, value: Param) -> String {
    let kind = column.column_type();
    let is_json = kind.is_numeric_type() || kind == ColumnType::MYSQL_TYPE_JSON;
    let value = match value {
        // Decimals keep all their digits.
        Param::Text(text) if is_json && from_str::<Value>(&text).is_ok() => return text,
        Param::Text(text) | Param::Output(text) => text.into(),
        // No column is read as a list.
        Param::Null | Param::List(_) => Value::Null,
        Param::Bool(truth) => truth.into(),
        Param::Int(number) => number.into(),
        Param::Real(number) => f64::from(number).into(),
        Param::Bytes(bytes) => table::bytes(&bytes),
    };
    value.to_string()
}
