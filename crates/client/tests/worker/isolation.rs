//! The isolation level of a transaction step.

use handfast_client::{prelude::*, worker::PostgresPool};
use serde_json::{Value, json};
use sqlx::{MySqlPool, PgPool, query, query_scalar};

use super::runs::ONCE;
use crate::{
    barrier::beds::{self, server},
    decider::{name, node},
};

const ADD: &str = "UPDATE account SET v = v + 1";
const READ: &str = "SELECT v FROM account";

fn play(hf: &Handfast, declare: impl AsyncFnOnce(&mut Saga<Value>)) -> Outcome {
    tokio::runtime::Runtime::new().unwrap().block_on(async {
        let mut saga = Saga::new(&name(), 1);
        declare(&mut saga).await;
        let worker = hf.worker().saga(&saga).start().await.unwrap();
        let outcome = saga.run(hf, None, &json!({})).await.unwrap();
        worker.stop().await.unwrap();
        outcome
    })
}

#[test]
fn a_serialization_failure_is_retried_and_has_one_effect() {
    let Some((bed, hf)) = beds::sqlx_postgres("isolation").zip(node()) else { return };
    let outcome = play(&hf, async |saga| {
        let pool = PgPool::connect(&bed.url).await.unwrap();
        let other = pool.clone();
        saga.transaction("add", &pool, async move |cx, db| {
            if cx.attempt() == 1 {
                query("UPDATE account SET v = v + 10").execute(&other).await?;
            }
            query(ADD).execute(db).await?;
            Ok(cx.attempt())
        })
        .isolation(Isolation::Serializable)
        .retry(Retry { attempts: Some(10), first_ms: Some(10), ..ONCE });
    });
    assert!(outcome.output::<u32>("add").unwrap() > 1, "{outcome:?}");
    assert_eq!(bed.balance(), 11);
}

#[test]
fn a_refusal_after_a_swallowed_serialization_failure_is_retried() {
    let Some((bed, hf)) = beds::sqlx_postgres("isolation").zip(node()) else { return };
    let outcome = play(&hf, async |saga| {
        let pool = PgPool::connect(&bed.url).await.unwrap();
        let other = pool.clone();
        saga.transaction("add", &pool, async move |cx, db| {
            if cx.attempt() == 1 {
                query("UPDATE account SET v = v + 10").execute(&other).await?;
            }
            query(ADD).execute(db).await.map(drop).map_err(|_| Failure::refusal("no credit"))
        })
        .isolation(Isolation::RepeatableRead)
        .retry(Retry { attempts: Some(10), first_ms: Some(10), ..ONCE });
    });
    assert!(outcome.is_committed(), "{outcome:?}");
    assert_eq!(bed.balance(), 11);
}

#[test]
fn a_refusal_after_a_violated_constraint_stands() {
    let Some((bed, hf)) = beds::sqlx_postgres("isolation").zip(node()) else { return };
    let outcome = play(&hf, async |saga| {
        saga.transaction("add", &PgPool::connect(&bed.url).await.unwrap(), async |_, db| {
            let cleared = query("UPDATE account SET v = NULL").execute(db).await;
            cleared.map(drop).map_err(|_| Failure::refusal("no credit"))
        });
    });
    assert!(outcome.is_aborted(), "{outcome:?}");
}

#[test]
fn nothing_commits_after_a_transaction_in_mysql_has_ended() {
    let Some((bed, hf)) = beds::sqlx_mysql("isolation").zip(node()) else { return };
    let outcome = play(&hf, async |saga| {
        let pool = sqlx::mysql::MySqlPoolOptions::new().max_connections(1);
        let pool = pool.connect(&bed.url).await.unwrap();
        saga.transaction("add", &pool, async |cx, db| {
            if cx.attempt() == 1 {
                // A deadlock does the same.
                sqlx::Executor::execute(&mut *db, "ROLLBACK").await?;
            }
            Ok(query(ADD).execute(db).await.map(drop)?)
        })
        .compensation(Compensation::None)
        .retry(Retry { attempts: Some(2), first_ms: Some(10), ..ONCE });
        saga.external("show", async move |_| {
            Ok(query_scalar::<_, i64>("SELECT CAST(@@autocommit AS SIGNED)")
                .fetch_one(&pool)
                .await?)
        });
    });
    assert_eq!((outcome.output::<i64>("show").unwrap(), bed.balance()), (1, 1));
}

#[test]
fn a_level_in_mysql_lasts_for_one_step() {
    let Some((bed, hf)) = beds::sqlx_mysql("isolation").zip(node()) else { return };
    let outcome = play(&hf, async |saga| {
        let pool = sqlx::mysql::MySqlPoolOptions::new().max_connections(1);
        let pool = pool.connect(&bed.url).await.unwrap();
        let other = MySqlPool::connect(&bed.url).await.unwrap();
        for name in ["committed", "default"] {
            let other = other.clone();
            let step = saga.transaction(name, &pool, async move |_, db| {
                let before: i64 = query_scalar(READ).fetch_one(&mut *db).await?;
                query(ADD).execute(&other).await?;
                let after: i64 = query_scalar(READ).fetch_one(db).await?;
                Ok(after - before)
            });
            if name == "committed" {
                step.isolation(Isolation::ReadCommitted).compensation(Compensation::None);
            }
        }
    });
    assert_eq!(["committed", "default"].map(|step| outcome.output::<i64>(step).unwrap()), [1, 0]);
}

#[test]
fn tokio_postgres_begins_at_the_level() {
    let url = server("HANDFAST_TEST_POSTGRES", "workers", "isolation");
    let (Some(bed), Some(url), Some(hf)) = (beds::tokio_postgres("isolation"), url, node()) else {
        return;
    };
    let enter = format!("SET search_path = {}", bed.name());
    let connect = async move || {
        let (client, connection) = tokio_postgres::connect(&url, tokio_postgres::NoTls).await?;
        tokio::spawn(connection);
        client.batch_execute(&enter).await.map(|()| client)
    };
    let outcome = play(&hf, async |saga| {
        saga.transaction("show", &PostgresPool::new(connect, |client| client), async |_, db| {
            Ok(db.query_one("SHOW transaction_isolation", &[]).await?.get::<_, String>(0))
        })
        .isolation(Isolation::RepeatableRead);
    });
    assert_eq!(outcome.output::<String>("show").unwrap(), "repeatable read");
}
