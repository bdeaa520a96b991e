//! The rows of a table as JSON, and statements outside of any branch.

use std::pin::pin;

use futures_util::TryStreamExt as _;
use tokio::sync::mpsc::Sender;
use tokio_postgres::{error::SqlState, types::Type};

use super::connect::{Connection, Connector};
use crate::{Settings, refusal::with_causes, table::quoted};

/// The same row must always give the same text, with all digits, and the query may run for hours.
/// With `row_security` off, a query fails if a policy could hide rows from it.
const SETTINGS: &str = "SET timezone = 'UTC'; SET bytea_output = hex; SET extra_float_digits = 3; \
                        SET statement_timeout = 0; SET row_security = off; \
                        SELECT set_config(name, '0', false) FROM pg_settings \
                        WHERE name = 'transaction_timeout'";

pub(crate) async fn read(
    settings: &Settings,
    table: &str,
    to: &Sender<String>,
) -> Result<(), String> {
    let connection = Connector::new(settings)?.connect().await;
    let connection = connection.map_err(|fault| fault.message().to_string())?;
    let read = async {
        connection.client.batch_execute(SETTINGS).await?;
        let query = format!("SELECT row_to_json(r.*)::text FROM {} r", quoted(table, "\""));
        let mut rows = pin!(connection.client.query_raw(&query, [0_i32; 0]).await?);
        while let Some(row) = rows.try_next().await?
            && to.send(row.try_get(0)?).await.is_ok()
        {}
        Ok(())
    };
    read.await.map_err(|error: tokio_postgres::Error| match error.code() {
        Some(&SqlState::INSUFFICIENT_PRIVILEGE) => format!(
            "{}; an import must see all rows and columns: use a role with SELECT on the table, and \
             with BYPASSRLS if it has row-level security",
            with_causes(&error)
        ),
        _ => with_causes(&error),
    })
}

/// A connection outside of any branch.
pub(crate) struct Plain(Connection);

impl Plain {
    pub(crate) async fn open(settings: &Settings) -> Result<Self, String> {
        let connection = Connector::new(settings)?.connect().await;
        connection.map(Self).map_err(|fault| fault.message().to_string())
    }

    pub(crate) async fn integer(&self, query: &str) -> Result<i64, String> {
        let row = self.0.client.query_typed_one(query, &[]).await;
        row.and_then(|row| row.try_get(0)).map_err(|error| with_causes(&error))
    }

    pub(crate) async fn execute(&self, statement: &str, (a, b): (i64, i64)) -> Result<u64, String> {
        let done =
            self.0.client.execute_typed(statement, &[(&a, Type::INT8), (&b, Type::INT8)]).await;
        done.map_err(|error| with_causes(&error))
    }
}
