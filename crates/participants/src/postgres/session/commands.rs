//! The node's own commands that go with every branch.

use std::time::Duration;

use futures_util::future::try_join_all;
use tokio_postgres::Client;

use crate::postgres::{
    connect::Connection,
    errors::Fault,
    marker::{self, Table},
    pipeline::{Pipeline, texts},
    pool::Shared,
    text::LIMIT_BLOCK,
};

/// Releases the locks of the session, and sets what holds on every connection of ours outside of
/// blocks.
///
/// `default_transaction_read_only` is a fence: statements of a branch are sent together with its
/// BEGIN, and if that one fails, those behind it would otherwise commit one by one.
///
/// Outside of blocks no statement is bounded by the server: a COMMIT PREPARED that ran out of time
/// while it waited for a synchronous standby would count as done. And a commit of ours always waits
/// for the disk, and for the standbys where there are any.
pub(super) fn settle(lock_timeout: Duration) -> String {
    // 0 would mean without end, and the server takes no more than 31 bits.
    let lock_timeout_ms = lock_timeout.as_millis().clamp(1, i32::MAX as u128);
    format!(
        "SELECT pg_advisory_unlock_all(), \
         set_config('default_transaction_read_only', 'on', false), \
         set_config('statement_timeout', '0', false), \
         set_config('lock_timeout', '{lock_timeout_ms}', false), \
         CASE WHEN current_setting('synchronous_commit') IN ('off', 'local') \
         THEN set_config('synchronous_commit', 'on', false) END"
    )
}

/// Prepares the statements that go with every branch: to plan them costs as much as to run them.
/// Answers whether they are prepared. They are not if somebody has locked the marker table, or if a
/// pooler has kept those of the session's last user.
pub(super) async fn prepare_ours(
    client: &Client,
    shared: &Shared,
    table: &Table,
) -> Result<bool, Fault> {
    let Ok(table) = table else { return Ok(false) };
    let (settle, mark) =
        (settle(shared.lock_timeout), marker::insert_row(table, "VALUES ($1, $2)"));
    // The server's log and views show the whole text in which a statement was prepared.
    let each = [
        format!("PREPARE handfast_settle AS {settle}"),
        format!("SET LOCAL lock_timeout = 1; PREPARE handfast_mark AS {mark}"),
        format!("PREPARE handfast_limit AS {LIMIT_BLOCK}"),
    ];
    match try_join_all(each.iter().map(|text| client.batch_execute(text)))
        .await
        .map_err(Fault::from)
    {
        Err(why @ Fault::Broken(_)) => Err(why),
        prepared => Ok(prepared.is_ok()),
    }
}

/// Prepares the `BEGIN` of pipelines, and returns whether they work. A proxy may not let a
/// pipeline use what `PREPARE` has made.
pub(super) async fn set_up_pipelines(Connection { client, pipelines, .. }: &Connection) -> bool {
    let mut trial = Pipeline::new();
    pipelines.has_stream()
        && trial.parse("handfast_begin", "BEGIN READ WRITE").is_some()
        && trial.execute("handfast_limit", texts(&["handfast", "0"])).is_some()
        && pipelines.run(client, trial).await.error.is_none()
}
