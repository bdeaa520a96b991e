//! Snapshot reads and cuts.

use std::time::Duration;

use handfast_client::{Cut, Handfast, Outcome, Transaction};
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, query_scalar};

use crate::{
    Result,
    command::Command,
    database::{Pool, Pools},
};

pub async fn snapshot(hf: &Handfast, command: &Command) -> Result<Value> {
    let read = command.branches.iter().cloned().fold(hf.new_transaction(), Transaction::with);
    Ok(match read.snapshot().run().await? {
        Outcome::Committed(read) => json!({ "results": read.results }),
        other => json!({ "outcome": format!("{other:?}") }),
    })
}

pub async fn cut(hf: &Handfast, pools: &Pools, command: &Command) -> Result<Value> {
    let resources = command.joins.iter().map(|join| join.resource.as_str());
    let cut = hf.snapshot(resources.chain(["events"]), Duration::from_secs(60)).await?;
    let read = read(&cut, pools, command).await;
    cut.release().await?;
    read
}

async fn read(cut: &Cut, pools: &Pools, command: &Command) -> Result<Value> {
    command.stop("taken").await?;
    let mut values = Vec::<i64>::new();
    for join in &command.joins {
        let Pool::Postgres(pool) = pools.of(&join.database)? else {
            return Err("only PostgreSQL shares a snapshot".into());
        };
        let mut db = cut.join(&join.resource, &pool).await?;
        for sql in &join.sql {
            values.push(query_scalar(AssertSqlSafe(sql.as_str())).fetch_one(&mut *db).await?);
        }
    }
    if command.fail {
        return Err("the block fails".into());
    }
    Ok(json!({ "values": values, "position": cut.at("events").and_then(|at| at.position) }))
}
