//! Functions that get outputs as arguments, and functions with their own error type.

use anyhow::Context as _;
use handfast_client::prelude::*;
use serde_json::{Value, json};
use sqlx::{SqliteConnection, sqlite::SqlitePoolOptions};
use tokio::sync::mpsc::unbounded_channel;

use super::runs::ONCE;
use crate::decider::{name, node};

#[test]
fn both_ways_to_need_an_output_give_one_definition() {
    let mut first = Saga::<Value>::new("order", 1);
    let price = first.external("quote", async |_| Ok(3_u8)).output();
    let mut second = first.clone();
    first.needs(price).external("charge", async |_, price| Ok(price));
    second.external("charge", async move |cx| cx.output(price)).needs(price);
    assert_eq!(first.definition().unwrap(), second.definition().unwrap());

    let mut other = Saga::<Value>::new("other", 1);
    other.needs(price).external("charge", async |_, price| Ok(price));
    assert!(other.definition().unwrap_err().to_string().contains("which is no earlier step"));
}

#[tokio::test]
async fn outputs_arrive_as_arguments_and_anyhow_can_fail_and_refuse() {
    async fn quote(_: Context<Value>, db: &mut SqliteConnection) -> anyhow::Result<i64> {
        Ok(sqlx::query_scalar("SELECT 30").fetch_one(db).await?)
    }
    async fn charge(cx: Context<Value>, (price, gift): (i64, Option<u8>)) -> anyhow::Result<()> {
        anyhow::ensure!(cx.attempt() > 1, "the provider is down");
        Err(Refusal::new(json!([price, gift]))).context("failed to charge")
    }
    let Some(hf) = node() else { return };
    let pool = SqlitePoolOptions::new().max_connections(1).connect(":memory:").await.unwrap();
    let (mut saga, (undos, mut undone)) = (Saga::<Value>::new(&name(), 1), unbounded_channel());
    let (refunds, mails) = (undos.clone(), undos.clone());
    let price = saga
        .errors::<anyhow::Error>()
        .transaction("quote", &pool, quote)
        .try_undo(async move |_, _, price| anyhow::Ok(undos.send(("quote", price))?))
        .output();
    let gift = saga
        .external("gift", async |_| Ok(1_u8))
        .compensation(Compensation::Easy)
        .only_if("has(input.gift)")
        .output();
    saga.needs((price, gift.optional()))
        .errors::<anyhow::Error>()
        .external("charge", charge)
        .try_undo(async move |_, _| anyhow::Ok(refunds.send(("charge", 0))?))
        .retry(Retry { attempts: Some(2), first_ms: Some(10), ..ONCE });
    saga.needs(price.optional()).after_abort_in("tell", &pool, async move |_, _, price| {
        Ok(mails.send(("tell", price.unwrap_or_default()))?)
    });

    let worker = hf.worker().saga(&saga).start().await.unwrap();
    let outcome = saga.run(&hf, None, &json!({})).await.unwrap();
    let Outcome::Aborted(abort) = outcome else { panic!("{outcome:?}") };
    assert_eq!(abort.body, Some(json!([30, null])));
    worker.stop().await.unwrap();
    for call in [("charge", 0), ("quote", 30), ("tell", 30)] {
        assert_eq!(undone.try_recv(), Ok(call));
    }
}
