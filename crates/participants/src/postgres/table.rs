//! The rows of a table as JSON.

use std::pin::pin;

use futures_util::TryStreamExt as _;
use tokio::sync::mpsc::Sender;

use super::connect::Connector;
use crate::{Settings, refusal::with_causes, table::quoted};

/// The same row must always give the same text, and the query may run for hours.
const SETTINGS: &str = "SET timezone = 'UTC'; SET bytea_output = hex; SET statement_timeout = 0";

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
    read.await.map_err(|error: tokio_postgres::Error| with_causes(&error))
}
