//! Requests that an application inserts into its outbox table, on real servers.

mod bad_rows;
mod outages;
mod restores;
pub mod shop;
mod tables;

use serde_json::{Value as Json, json};

use self::shop::{SERVERS, Shop, start};
use super::{
    apply,
    queues::{holders, is_queued_behind, listed, waits_for_payment},
    slots::limited,
};
use crate::services::{ends, shows};

#[tokio::test(flavor = "multi_thread")]
async fn committed_rows_take_effect_and_an_open_transaction_holds_up_nothing() {
    for server in SERVERS {
        let Some(mut shop) = Shop::new(server).await else { continue };
        let (world, service) = shop.node(&[]).await;
        let mut slow = shop.application().await;
        let mut undone = shop.application().await;
        slow.send(&["BEGIN".into(), shop.insertion(&start("slow", "S1"))]).await.unwrap();
        undone.send(&["BEGIN".into(), shop.insertion(&start("undone", "U1"))]).await.unwrap();
        // Enough rows for the node to try to raise its floor past the open ones.
        let mail = json!({ "deliver": "hall", "do": "POST /mail" });
        shop.insert(&vec![mail; 600]).await;
        shop.insert(&[start("ann", "A1")]).await;
        waits_for_payment(&world, "ann").await;
        shop.is_drained().await;
        undone.send(&["ROLLBACK".into()]).await.unwrap();
        slow.send(&["COMMIT".into()]).await.unwrap();
        waits_for_payment(&world, "slow").await;

        let signal = json!({ "signal": "payment", "gid": "ann", "data": { "note": "{{gid}} é" } });
        shop.insert(&[signal, json!({ "cancel": "slow", "reason": "a mistake" })]).await;
        let paid = shows(&world, "ann", |run| run["state"] == "committed").await;
        assert_eq!(paid["branches"][1]["output"]["note"], "{{gid}} é", "{paid}");
        let cancelled = shows(&world, "slow", |run| run["state"] == "aborted").await;
        assert!(cancelled["reason"]["message"].as_str().unwrap().contains("a mistake"));
        assert_eq!(holders(&service), ["ann", "slow"]);
        service.hears(604).await;
        assert_eq!(service.calls().iter().filter(|it| it.ends_with("/mail")).count(), 600);

        shop.insert(&[json!({ "cancel": "ann" })]).await;
        shop.is_drained().await;
        for gid in listed(&world, "label=outbox%3Dshop").await {
            ends(&world, gid.as_str().unwrap(), "committed").await;
        }
        assert_eq!(listed(&world, "label=result%3Dtoo_late").await.len(), 1);
        let status = world.get("/v1/overview").await.body["outboxes"][0].take();
        assert_eq!((&status["resource"], &status["trouble"]), (&json!("shop"), &Json::Null));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_from_an_outage_keep_their_order_and_a_restore_repeats_nothing() {
    for server in SERVERS {
        let Some(mut shop) = Shop::new(server).await else { continue };
        let (world, service) = shop.node(&[]).await;
        assert_eq!(apply(&world, &limited(1, 1)).await.status, 200);
        let gids = ["h", "b", "g", "a", "e", "c", "f", "d"];
        let mut rows = Vec::from_iter(gids.map(|gid| start(gid, "A1")));
        // A bad row gives up its place, and the rows behind it keep theirs.
        let mut bad = start("bad", "A1");
        bad["delay"] = json!("soon");
        rows.insert(3, bad);
        for gid in ["z", "y", "x"] {
            let mut row = start(gid, "B2");
            row["start"] = json!("limited");
            rows.push(row);
        }
        let letter = |number| {
            let call = format!("POST /letter/{number}");
            json!({ "deliver": "hall", "order_key": "k", "do": call })
        };
        rows.extend((0..8).map(letter));
        let mut writer = shop.application().await;
        let backup = "CREATE TABLE backup AS SELECT * FROM handfast_outbox";
        let inserted = Vec::from_iter(rows.iter().map(|row| shop.insertion(row)));
        let write = async {
            writer.send(&inserted).await.unwrap();
            writer.send(&[backup.into()]).await.unwrap();
        };
        let runtime = tokio::runtime::Handle::current();
        let world =
            world.restart_with(|| tokio::task::block_in_place(|| runtime.block_on(write))).await;
        is_queued_behind(&world, "d", "h").await;
        is_queued_behind(&world, "x", "z").await;
        shop.is_drained().await;

        // The restored rows get numbers that the node has seen before, and so does a new one.
        shop.restart_numbers().await;
        shop.run(
            "INSERT INTO handfast_outbox (id, written_at, request) \
                  SELECT id, written_at, request FROM backup ORDER BY number",
        )
        .await;
        for gid in gids.iter().chain(&["z", "y", "x"]) {
            waits_for_payment(&world, gid).await;
            shop.insert(&[json!({ "signal": "payment", "gid": gid })]).await;
        }
        ends(&world, "x", "committed").await;
        shop.is_drained().await;
        let (by_key, by_lock): (Vec<_>, Vec<_>) =
            holders(&service).into_iter().partition(|it| **it > *"w");
        assert_eq!(by_lock, gids);
        assert_eq!(by_key, ["z", "y", "x"]);
        let calls = service.heard().into_iter().map(|it| it.call);
        let letters = Vec::from_iter(calls.filter(|call| call.contains("/letter/")));
        assert_eq!(letters, Vec::from_iter((0..8).map(|it| format!("POST /letter/{it}"))));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_below_the_floor_are_found_after_the_numbers_begin_again() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, _service) = shop.node(&[]).await;
    shop.insert(&vec![json!({ "deliver": "hall", "do": "POST /mail" }); 1_100]).await;
    shop.is_drained().await;
    shop.restart_numbers().await;
    shop.insert(&[start("ann", "A1")]).await;
    waits_for_payment(&world, "ann").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_in_a_row_is_a_template_and_a_delay_counts_from_its_insertion() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, service) = shop.node(&[]).await;
    let text = "{{input.x}} }} {{ \\ ' \" \u{0} 😀";
    let call = json!({ "call": "POST /mail", "headers": { "x-tenant": "{{gid}}" },
        "body": { "text": text } });
    let message = json!({ "type": "a{{b}}", "subject": "{{gid}}", "data": [text] });
    let mut long = start("long", "L1");
    long["input"]["note"] = json!("x".repeat(20_000));
    shop.insert(&[
        json!({ "deliver": "hall", "gid": "call", "do": call, "until": "2001-01-01T00:00:00Z" }),
        json!({ "deliver": "hall", "gid": "message", "message": message }),
        long,
    ])
    .await;
    for gid in ["call", "message"] {
        ends(&world, gid, "committed").await;
    }
    let heard = |gid| service.heard().into_iter().find(|it| it.gid == gid).unwrap();
    assert_eq!(heard("call").body["text"], text);
    assert_eq!(heard("call").tenant, "{{gid}}");
    let event = heard("message").body;
    assert_eq!([&event["type"], &event["subject"], &event["data"][0]], ["a{{b}}", "{{gid}}", text]);
    waits_for_payment(&world, "long").await;

    for (gid, delay) in [("due", "1h"), ("later", "3h")] {
        let mut row = start(gid, gid);
        row["delay"] = json!(delay);
        shop.run(&format!(
            "INSERT INTO handfast_outbox (written_at, request) \
             VALUES (now() - interval '2 hours', '{row}')"
        ))
        .await;
    }
    waits_for_payment(&world, "due").await;
    let queued = shows(&world, "later", |run| run["queued"].is_object()).await["queued"].take();
    let left_ms =
        queued["delayed_until_ms"].as_u64().unwrap() - queued["since_ms"].as_u64().unwrap();
    assert!((3_000_000..=3_600_000).contains(&left_ms), "{left_ms}");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_cancellation_reaches_a_delayed_delivery_and_the_newest_try_of_a_run() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, service) = shop.node(&[]).await;
    let reminder =
        json!({ "deliver": "hall", "gid": "reminder", "do": "POST /remind", "delay": "1h" });
    shop.insert(&[reminder, json!({ "cancel": "reminder" }), start("ann", "A1")]).await;
    shows(&world, "reminder", |it| it["branches"][0]["skipped"] == "cancelled").await;
    waits_for_payment(&world, "ann").await;
    shop.insert(&[json!({ "cancel": "ann" })]).await;
    ends(&world, "ann", "aborted").await;
    let restart = json!({ "reason": "cancelled by mistake" });
    let restarted = world.post("/v1/transactions/ann:restart", restart).await.body;
    let next_try = restarted["restarted_as"].as_str().unwrap_or_else(|| panic!("{restarted}"));
    waits_for_payment(&world, next_try).await;
    shop.insert(&[json!({ "cancel": "ann" })]).await;
    ends(&world, next_try, "aborted").await;
    assert!(service.calls().iter().all(|call| !call.ends_with("/remind")));
}
