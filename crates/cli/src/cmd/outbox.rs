//! `handfast outbox`, and what `handfast status` says of outbox tables.

use handfast_client::wire::outbox::{MYSQL_SCHEMA, OutboxStatus, POSTGRES_SCHEMA};

use super::{client, tx};
use crate::{
    args::{Outbox, OutboxCommand, OutboxDatabase},
    exit::{Exit, Failure},
    output::{Output, clean, span, table},
};

pub async fn run(args: Outbox, output: &Output) -> Result<Exit, Failure> {
    let database = match args.command {
        OutboxCommand::Schema { database } => database,
        OutboxCommand::Rm { node, gid, reason, confirm } => {
            return tx::drop_row(&client(&node)?, &gid, reason, confirm, output).await;
        }
    };
    let schema = match database {
        OutboxDatabase::Postgres => POSTGRES_SCHEMA,
        OutboxDatabase::Mysql => MYSQL_SCHEMA,
    };
    output.data(&schema, |schema| (*schema).into());
    Ok(Exit::Ok)
}

/// Empty if the node drains no table. The cause of a blocked one is among the lines above.
pub fn lines(outboxes: &[OutboxStatus]) -> String {
    let row = |outbox: &OutboxStatus| {
        let state = if outbox.trouble.is_some() { "BLOCKED" } else { "draining" };
        let no_age = if outbox.trouble.is_some() { "unknown" } else { "none" };
        let age = outbox.oldest_row_age_ms.map_or_else(|| no_age.into(), span);
        vec![clean(&outbox.resource), state.into(), age]
    };
    let without_copies = |outbox: &OutboxStatus| {
        let why = clean(outbox.without_copies.as_ref()?);
        let resource = clean(&outbox.resource);
        Some(format!("A restore of the node would lose the rows of {resource}: {why}\n"))
    };
    let notes: String = outboxes.iter().filter_map(without_copies).collect();
    match &Vec::from_iter(outboxes.iter().map(row))[..] {
        [] => String::new(),
        rows => table(&["OUTBOX", "STATE", "OLDEST ROW"], rows) + &notes + "\n",
    }
}
