//! An order reserves an item by SQL, is reviewed if it is dear, waits for its payment, and asks for
//! a review a week later.

use serde_json::{Value, json};

use super::{Site, at_each, plain_postgres, same};
use crate::kill::{Result, node::Way, store::sql};

const TABLE: &str = "CREATE TABLE item (id int PRIMARY KEY, free int, price numeric(8, 2))";
/// Longer than any story takes.
const MARGIN_MS: i64 = 600_000;

#[tokio::test(flavor = "multi_thread")]
async fn an_order_is_paid_once_wherever_its_node_dies() {
    let Some(stock) = plain_postgres() else { return };
    sql(&stock.url, TABLE).await.unwrap();
    let story = async |site: &mut Site| is_paid(site, &stock.url).await;
    let stops = [
        "before_sync:*",
        "after_sync:*",
        "before_do.0",
        "after_do.0",
        "before_deliver.3",
        "after_deliver.3",
    ];
    let resources = [("stock", &*stock.url)];
    at_each((&Way::Restart, &resources), &stops, &story).await;
    let stops = ["after_do.0", "after_deliver.3"];
    at_each((&Way::TakeOver(stock.url.clone()), &resources), &stops, &story).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn an_unpaid_order_is_given_back_once_wherever_its_node_dies() {
    let Some(stock) = plain_postgres() else { return };
    sql(&stock.url, TABLE).await.unwrap();
    let story = async |site: &mut Site| is_not_paid(site, &stock.url).await;
    let stops = ["before_sync:*", "after_sync:*", "before_undo.0", "after_undo.0"];
    let resources = [("stock", &*stock.url)];
    at_each((&Way::Restart, &resources), &stops, &story).await;
    at_each((&Way::TakeOver(stock.url.clone()), &resources), &["after_undo.0"], &story).await;
}

async fn is_paid(site: &mut Site, stock: &str) -> Result<()> {
    begin(site, stock, "1000.01").await?;
    site.waiting("order", "review").await?;
    let payment = json!({ "name": "payment", "data": { "card": 7 } });
    site.tell("order:signal", &payment, "kept").await?;
    site.tell("order:signal", &json!({ "name": "approved" }), "taken").await?;
    let week = site.waiting("order", "survey").await?;
    site.advance(&week, -MARGIN_MS).await?;
    same("the survey waits", site.waiting("order", "survey").await?, week.clone())?;
    same("calls before their time", site.service.calls("order"), [])?;
    let view = site.outlast(&week, "order", "committed").await?;
    same("the payment", &view["branches"][2]["output"], &payment["data"])?;
    site.tell("order:signal", &payment, "repeated").await?;
    // A delivery may be repeated, with the same key and content.
    let mut calls = site.service.calls("order");
    calls.dedup();
    same("different surveys", calls.len(), 1)?;
    same("free items", free(site, stock).await?, ["4"])
}

async fn is_not_paid(site: &mut Site, stock: &str) -> Result<()> {
    begin(site, stock, "1000.00").await?;
    let payment = site.waiting("order", "paid").await?;
    site.tell_too_late("order:signal", &json!({ "name": "approved" })).await?;
    site.advance(&payment, -MARGIN_MS).await?;
    same("the payment is awaited", site.waiting("order", "paid").await?, payment.clone())?;
    same("free items while it waits", free(site, stock).await?, ["4"])?;
    let view = site.outlast(&payment, "order", "aborted").await?;
    same("the reason", &view["reason"]["code"], &json!("wait_timeout"))?;
    same("the review", &view["branches"][1]["skipped"], &json!("if"))?;
    site.tell_too_late("order:signal", &json!({ "name": "payment" })).await?;
    same("calls", site.service.calls("order"), [])?;
    same("free items", free(site, stock).await?, ["5"])
}

/// Stores the saga, and runs it for an item of which there are five.
async fn begin(site: &mut Site, stock: &str, price: &str) -> Result<()> {
    sql(stock, &format!("INSERT INTO item VALUES ({}, 5, {price})", site.number)).await?;
    let (status, answer) = site.ask("PUT", "sagas/order", &saga()).await?;
    same(&format!("the saga is stored, {answer}"), status, 200)?;
    let run = json!({ "gid": "order", "input": { "item": site.number } });
    site.post("sagas/order:run", &run, 202).await.map(drop)
}

async fn free(site: &Site, stock: &str) -> Result<Vec<String>> {
    sql(stock, &format!("SELECT free FROM item WHERE id = {}", site.number)).await
}

fn saga() -> Value {
    let take = "UPDATE item SET free = free - 1 WHERE id = $1 AND free > 0 RETURNING price";
    let give_back = "UPDATE item SET free = free + 1 WHERE id = $1";
    json!({ "name": "order", "version": 1, "branches": [
        {
            "name": "reserve", "resource": "stock", "kind": "step",
            "do": { "sql": [[take, ["{{input.item}}"], { "rows": 1 }]] },
            "undo": { "sql": [[give_back, ["{{input.item}}"]]] },
        },
        {
            "name": "review", "kind": "wait", "if": "reserve.price > 1000",
            "signal": "approved", "within_ms": 259_200_000,
        },
        { "name": "paid", "kind": "wait", "signal": "payment", "within_ms": 1_800_000 },
        {
            "name": "survey", "resource": "mailer", "kind": "deliver", "delay_ms": 604_800_000,
            "message": { "type": "AskForReview", "data": { "item": "{{input.item}}" } },
        },
    ] })
}
