//! Requests in the outbox table.

use std::time::Duration;

use handfast_client::{
    Handfast, Message,
    outbox::{Run, WithCommit},
    worker::Saga,
};
use serde::Deserialize;
use serde_json::{Value, json};

use crate::{
    Result,
    command::Command,
    database::{Pools, either},
    sagas::Order,
    transactions::told,
};

#[derive(Deserialize)]
#[serde(tag = "do", rename_all = "lowercase")]
pub enum OutboxRequest {
    Start { gid: String, input: Order },
    Signal { gid: String, name: String, data: Value },
    Cancel { gid: String, reason: String },
    Deliver { gid: String, resource: String, r#type: String, data: Value },
}

pub async fn run(
    hf: &Handfast,
    pools: &Pools,
    command: &Command,
    saga: &Saga<Order>,
) -> Result<String> {
    let last_run = either!(pools.of(&command.database)?, pool => {
        let mut tx = pool.begin().await?;
        let last_run = write(hf.with_commit(&mut tx), saga, &command.requests).await?;
        if command.fail { tx.rollback().await? } else { tx.commit().await? }
        last_run
    });
    let Some(run) = last_run.filter(|_| command.wait_ms > 0) else {
        return Ok(json!({ "done": true }).to_string());
    };
    command.stop("ended").await?;
    told(&run.wait(Duration::from_millis(command.wait_ms)).await?)
}

/// Returns the run of the last start.
async fn write(
    mut outbox: WithCommit<'_>,
    saga: &Saga<Order>,
    requests: &[OutboxRequest],
) -> Result<Option<Run>> {
    let mut last_run = None;
    for request in requests {
        match request {
            OutboxRequest::Start { gid, input } => {
                last_run = Some(outbox.start_saga(saga, gid.as_str(), input).await?);
            }
            OutboxRequest::Signal { gid, name, data } => outbox.signal(gid, name, data).await?,
            OutboxRequest::Cancel { gid, reason } => outbox.cancel(gid, reason).await?,
            OutboxRequest::Deliver { gid, resource, r#type, data } => {
                outbox.message(resource, Message::new(r#type, data.clone())).gid(gid).await?;
            }
        }
    }
    Ok(last_run)
}
