//! The block of `session`, which is also the handler of `POST /joined`.

use std::{
    cell::{Cell, RefCell},
    collections::BTreeMap,
};

use axum::http::{HeaderMap, StatusCode};
use handfast_client::{Handfast, Open, join::Callee};
use serde_json::{Value, json};
use sqlx::{AssertSqlSafe, Executor, MySqlConnection, PgConnection, raw_sql};
use tokio::sync::Notify;

use crate::{
    Result,
    actions::Report,
    command::{Command, Join},
    database::{Pool, Pools},
    transactions::{told_of_block, transaction},
};

#[derive(Clone, Copy)]
pub enum Tx<'t> {
    Opener(&'t Open),
    Callee(&'t Callee),
}

/// Runs the same code on either side of a call.
macro_rules! on_either_side {
    ($any:expr, $tx:ident => $code:expr) => {
        match $any {
            crate::blocks::Tx::Opener($tx) => $code,
            crate::blocks::Tx::Callee($tx) => $code,
        }
    };
}
pub(crate) use on_either_side;

pub async fn session(hf: &Handfast, pools: &Pools, command: &Command) -> Result<String> {
    let (report, runs, cancel) = (RefCell::default(), Cell::new(0), Notify::new());
    let block = async |open: &Open| {
        runs.update(|runs| runs + 1);
        let mut of_this_run = Report::default();
        let ended =
            block(Tx::Opener(open), (hf, pools), command, (&mut of_this_run, &cancel)).await;
        report.replace(of_this_run);
        ended
    };
    let declared = command.joins.iter().filter(|_| command.declare).map(|join| &join.resource);
    let transaction = transaction(hf, command).sessions(declared);
    let run = async {
        match command.attempts {
            Some(attempts) => transaction.attempts(attempts).run_with_retries(block).await,
            None => transaction.run_with(block).await,
        }
    };
    let ran = tokio::select! {
        ran = run => ran?,
        () = cancel.notified() => return Ok(json!({ "cancelled": true }).to_string()),
    };
    let report = (!command.actions.is_empty()).then(|| report.take());
    told_of_block(&ran.outcome, Some(runs.get() > 0), command.attempts.map(|_| runs.get()), report)
}

pub async fn joined(
    tx: &Callee,
    (hf, pools): (&Handfast, &Pools),
    (headers, command): (&HeaderMap, &Command),
    mut report: Report,
) -> Result<(StatusCode, Value)> {
    let ended = block(Tx::Callee(tx), (hf, pools), command, (&mut report, &Notify::new())).await;
    ended.inspect_err(|error| tx.note_error(&**error))?;
    let mut body = json!(report);
    body["traceparent"] = json!(headers.get("traceparent").and_then(|value| value.to_str().ok()));
    Ok((StatusCode::from_u16(command.status.unwrap_or(200))?, body))
}

async fn block(
    tx: Tx<'_>,
    (hf, pools): (&Handfast, &Pools),
    command: &Command,
    (report, cancel): (&mut Report, &Notify),
) -> Result<()> {
    command.stop("opened").await?;
    // As in the other languages, the branches are prepared when the block ends.
    let (mut postgres, mut mysql) = (BTreeMap::new(), BTreeMap::new());
    for join in &command.joins {
        let name = join.resource.as_str();
        match pools.of(&join.database)? {
            Pool::Postgres(pool) => {
                let lock = join.sql.first().filter(|sql| sql.starts_with("LOCK"));
                let mut db = on_either_side!(tx, tx => match lock {
                    Some(lock) => tx.join_with_lock(name, name, &pool, lock).await,
                    None => tx.join(name, name, &pool).await,
                })?;
                work(command, join, &mut *db).await?;
                postgres.insert(name, db);
            }
            Pool::Mysql(pool) => {
                let mut db = on_either_side!(tx, tx => tx.join(name, name, &pool).await)?;
                work(command, join, &mut *db).await?;
                mysql.insert(name, db);
            }
        }
    }
    if let Tx::Opener(open) = tx {
        for branch in &command.branches {
            open.add(branch.clone()).await?;
        }
    }
    for action in &command.actions {
        let join = action.join.as_deref().unwrap_or_default();
        match (postgres.get_mut(join), mysql.get_mut(join)) {
            _ if action.is_start() => action.start(hf, report).await,
            (Some(db), _) => action.run::<PgConnection>(tx, db, report).await,
            (_, Some(db)) => action.run::<MySqlConnection>(tx, db, report).await,
            _ => action.run_alone(tx, report).await,
        }
    }
    command.stop("worked").await?;
    if command.cancel {
        cancel.notify_one();
        std::future::pending::<()>().await;
    }
    if command.fail {
        return Err("the block fails".into());
    }
    for db in postgres.into_values() {
        db.prepare().await?;
    }
    for db in mysql.into_values() {
        db.prepare().await?;
    }
    Ok(())
}

async fn work<C>(command: &Command, join: &Join, db: &mut C) -> Result<()>
where
    for<'c> &'c mut C: Executor<'c>,
{
    command.stop(&format!("joined:{}", join.resource)).await?;
    for sql in &join.sql {
        let done = db.execute(raw_sql(AssertSqlSafe(sql.as_str()))).await.map(drop);
        done.or_else(|error| if command.swallow { Ok(()) } else { Err(error) })?;
    }
    Ok(())
}
