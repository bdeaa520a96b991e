//! After an outage, the node reads the table's past before it acts.

use futures_util::future::join_all;
use serde_json::{Value as Json, json};

use super::{
    bad_rows::{edit, has_trouble, stuck},
    shop::{SERVERS, Shop, start},
};
use crate::{
    pauses::Pauses,
    requests::World,
    sagas::{
        apply,
        queues::{booking, holders, is_queued_behind, listed, waits_for_payment},
        slots::limited,
    },
    services::{AMPLE, ends, shows},
};

/// A booking that must be paid within a minute.
fn timed() -> Json {
    let mut saga = booking();
    saga["version"] = json!(2);
    saga["branches"][1]["within"] = json!("1m");
    saga
}

fn payment(gid: &str, charge: u32) -> Json {
    json!({ "signal": "payment", "gid": gid, "data": { "charge": charge } })
}

fn mails(count: usize) -> Vec<Json> {
    vec![json!({ "deliver": "hall", "do": "POST /mail", "delay": "30d" }); count]
}

async fn advance(world: &World, seconds: u64) {
    let moved = world.post("/v1/clock:advance", json!({ "by_ms": seconds * 1_000 })).await;
    assert_eq!(moved.status, 200, "{}", moved.body);
}

async fn begin_outage(shop: &mut Shop, world: &World) {
    shop.set_readable(false).await;
    has_trouble(world, "needs SELECT").await;
}

/// The newest kept row that names this gid.
async fn row_for(world: &World, gid: &str) -> Json {
    listed(world, &format!("label=for%3D{gid}")).await.remove(0)
}

#[tokio::test(flavor = "multi_thread")]
async fn a_payment_counts_by_its_rows_time_and_a_late_one_waits_for_an_operator() {
    let on_server = async |(server, backlog)| {
        let Some(mut shop) = Shop::new(server).await else { return };
        let (world, _service) = shop.node(&[]).await;
        assert_eq!(apply(&world, &timed()).await.status, 200);
        let gids = ["paid", "late", "unpaid"];
        shop.insert(&gids.map(|gid| start(gid, gid))).await;
        for gid in gids {
            waits_for_payment(&world, gid).await;
        }
        begin_outage(&mut shop, &world).await;
        advance(&world, 200).await;
        shop.insert(&mails(backlog)).await;
        shop.insert_aged(&payment("paid", 1), 190).await;
        shop.insert_aged(&payment("late", 2), 10).await;
        shop.set_readable(true).await;

        ends(&world, "paid", "committed").await;
        ends(&world, "late", "aborted").await;
        ends(&world, "unpaid", "aborted").await;
        shop.is_drained().await;
        let (_, answer) = stuck(&world, &row_for(&world, "late").await).await;
        assert!(answer.contains("has not used the signal `payment`"), "{answer}");
        shows_rows(&world, "state=stuck", 1).await;
    };
    join_all([(SERVERS[0], 1), (SERVERS[0], 600), (SERVERS[1], 600)].map(on_server)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn times_in_the_input_count_from_the_rows_and_a_late_payment_is_undone() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, service) = shop.node(&[]).await;
    let mut saga = booking();
    saga["version"] = json!(2);
    saga["branches"][1] = json!({ "name": "paid", "kind": "wait", "signal": "payment",
        "until": "{{input.by}}", "id": "data.charge", "resource": "hall",
        "undo": "POST /refund/{{paid.charge}}" });
    // Its step must not end before the payments have reached the run.
    saga["branches"][0] = json!({ "name": "hold", "kind": "wait", "signal": "go" });
    assert_eq!(apply(&world, &saga).await.status, 200);
    let by = (chrono::Utc::now() - chrono::TimeDelta::minutes(30)).to_rfc3339();
    for (gid, charge, age_s) in [("paid", 1, 3_000), ("late", 2, 60)] {
        let mut row = start(gid, gid);
        row["input"]["by"] = json!(by);
        shop.insert_aged(&row, 3_600).await;
        shop.insert_aged(&payment(gid, charge), age_s).await;
        shop.insert(&[json!({ "signal": "go", "gid": gid })]).await;
    }
    ends(&world, "paid", "committed").await;
    ends(&world, "late", "aborted").await;
    let refund = shows_rows(&world, "label=signal%3Dpayment", 1).await.remove(0);
    ends(&world, refund.as_str().unwrap(), "committed").await;
    assert!(service.calls().contains(&"do POST /refund/2".into()), "{:?}", service.calls());

    shop.insert(&[json!({ "cancel": "paid", "reason": "changed my mind" })]).await;
    shows(&world, "paid", |run| {
        let mut lines = run["timeline"].as_array().into_iter().flatten();
        lines.any(|it| it["what"] == "cancellation too late")
    })
    .await;
    assert!(listed(&world, "state=stuck").await.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_timeout_waits_for_an_unreadable_table_only_for_five_minutes() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, _service) = shop.node(&[]).await;
    assert_eq!(apply(&world, &timed()).await.status, 200);
    shop.insert(&[start("ann", "A1")]).await;
    waits_for_payment(&world, "ann").await;
    begin_outage(&mut shop, &world).await;
    advance(&world, 200).await;
    assert_eq!(world.get("/v1/transactions/ann").await.body["state"], "running");
    advance(&world, 200).await;
    ends(&world, "ann", "aborted").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_signal_passes_the_rows_that_wait_at_a_full_node() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, _service) = shop.node(&[("waiting_max", "1")]).await;
    shop.insert(&[start("ann", "A1")]).await;
    waits_for_payment(&world, "ann").await;
    let starts = (0..600).map(|number| start(&format!("g{number}"), "B2"));
    shop.insert(&Vec::from_iter(starts.chain([payment("ann", 1)]))).await;
    ends(&world, "ann", "committed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_second_payment_waits_for_an_operator_unless_its_wait_drops_it() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, _service) = shop.node(&[]).await;
    shop.insert(&[start("ann", "A1"), payment("ann", 1), payment("ann", 1), payment("ann", 2)])
        .await;
    shop.is_drained().await;
    let second = shows_rows(&world, "state=stuck", 1).await.remove(0);
    assert!(stuck(&world, &second).await.1.contains("an earlier one counts"));

    let mut saga = timed();
    saga["branches"][1]["unused"] = json!("drop");
    assert_eq!(apply(&world, &saga).await.status, 200);
    let cancel = json!({ "cancel": "cat" });
    shop.insert(&[start("bob", "B2"), payment("bob", 1), payment("bob", 2)]).await;
    shop.insert(&[start("cat", "C3"), cancel, payment("cat", 1)]).await;
    for dropped in shows_rows(&world, "label=result%3Ddropped", 2).await {
        ends(&world, dropped.as_str().unwrap(), "committed").await;
    }
    saga["version"] = json!(3);
    saga["branches"][0]["unused"] = json!("drop");
    assert!(apply(&world, &saga).await.body.to_string().contains("only waits have `unused`"));
}

/// Waits until a list has so many transactions.
/// A list learns that a transaction is stuck a moment after the transaction shows it.
pub(super) async fn shows_rows(world: &World, query: &str, count: usize) -> Vec<Json> {
    let pauses = Pauses::start();
    let looks = async {
        loop {
            match listed(world, query).await {
                gids if gids.len() == count => return gids,
                _ => pauses.wait().await,
            }
        }
    };
    tokio::time::timeout(AMPLE, looks).await.expect(query)
}

#[tokio::test(flavor = "multi_thread")]
async fn an_order_that_the_table_has_cancelled_calls_nothing() {
    let on_server = async |(server, between)| {
        let Some(mut shop) = Shop::new(server).await else { return };
        let (world, service) = shop.node(&[]).await;
        begin_outage(&mut shop, &world).await;
        let reminder =
            json!({ "deliver": "hall", "gid": "due", "do": "POST /remind", "delay": "1s" });
        shop.insert_aged(&reminder, 60).await;
        shop.insert(&[start("ann", "A1"), payment("ann", 1), start("bob", "A1")]).await;
        shop.insert(&mails(between)).await;
        let cancel = json!({ "cancel": "ann", "reason": "é".repeat(2_000) });
        shop.insert(&[cancel, json!({ "cancel": "due" })]).await;
        shop.set_readable(true).await;

        ends(&world, "ann", "aborted").await;
        waits_for_payment(&world, "bob").await;
        shows(&world, "due", |it| it["branches"][0]["skipped"] == "cancelled").await;
        shop.is_drained().await;
        assert_eq!(holders(&service), ["bob"]);
        assert_eq!(listed(&world, "label=result%3Dtoo_late").await, [""; 0]);
        let unused = shows_rows(&world, "state=stuck", 1).await.remove(0);
        assert!(stuck(&world, &unused).await.1.contains("has not used the signal `payment`"));
    };
    join_all([(SERVERS[0], 1), (SERVERS[0], 600), (SERVERS[1], 600)].map(on_server)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_mended_start_gets_the_cancellation_that_has_waited_for_it() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, service) = shop.node(&[]).await;
    let without_seat = json!({ "start": "booking", "gid": "ann", "labels": { "row": "start" } });
    shop.insert(&[without_seat, json!({ "cancel": "ann" })]).await;
    shop.is_drained().await;
    let kept = listed(&world, "label=row%3Dstart").await.remove(0);
    stuck(&world, &kept).await;
    edit(&world, &kept, start("ann", "A1")).await;
    ends(&world, "ann", "aborted").await;
    assert_eq!(holders(&service), [""; 0]);
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_wait_for_their_run_are_not_overtaken_also_after_a_restart() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (mut world, service) = shop.node(&[]).await;
    for (cancelled, paid, restarts) in [("ann", "bob", false), ("cat", "dan", true)] {
        shop.insert(&[json!({ "cancel": cancelled }), payment(paid, 1)]).await;
        shop.is_drained().await;
        if restarts {
            world = world.restart().await;
        }
        let starts = [cancelled, paid].map(|gid| start(gid, gid));
        shop.insert(&[&starts[..], &[payment(cancelled, 1), payment(paid, 2)]].concat()).await;
        ends(&world, cancelled, "aborted").await;
        let run = shows(&world, paid, |run| run["state"] == "committed").await;
        assert_eq!(run["branches"][1]["output"]["charge"], 1);
    }
    assert_eq!(holders(&service), ["bob", "dan"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_start_after_the_cancellation_of_its_gid_is_shown() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, service) = shop.node(&[]).await;
    shop.insert(&[start("ann", "A1")]).await;
    waits_for_payment(&world, "ann").await;
    // A compensation that fails must not hold up the table.
    service.answer(|heard| (if heard.call == "POST /free" { 503 } else { 200 }, Json::Null));
    shop.insert(&[json!({ "cancel": "ann" }), start("ann", "A1")]).await;
    shop.is_drained().await;
    let kept = shows_rows(&world, "state=stuck&prefix=outbox-row-", 1).await.remove(0);
    assert!(stuck(&world, &kept).await.1.contains("an earlier row has cancelled"));
    edit(&world, &kept, start("ann-2", "B2")).await;
    waits_for_payment(&world, "ann-2").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn starts_that_wait_for_their_saga_keep_their_order() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, service) = shop.node(&[]).await;
    let row = |gid| {
        let mut row = start(gid, "A1");
        row["start"] = json!("limited");
        row
    };
    let gids = ["f", "b", "e", "a", "d", "c"];
    let bad = json!({ "start": "limited", "gid": "bad", "delay": "soon" });
    shop.insert(&[row(gids[0]), bad]).await;
    shop.insert(&Vec::from_iter(gids[1..5].iter().map(|gid| row(gid)))).await;
    shop.is_drained().await;
    assert_eq!(listed(&world, "label=awaits%3Dlimited").await.len(), 6);
    assert_eq!(apply(&world, &limited(1, 1)).await.status, 200);
    shop.insert(&[row(gids[5])]).await;
    is_queued_behind(&world, "c", "f").await;
    for gid in gids {
        waits_for_payment(&world, gid).await;
        shop.insert(&[payment(gid, 1)]).await;
    }
    assert_eq!(holders(&service), gids);
    let kept = shows_rows(&world, "state=stuck", 1).await.remove(0);
    assert!(stuck(&world, &kept).await.1.contains("`delay`"));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_an_operator_has_dropped_is_a_repeat_after_a_restore() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, service) = shop.node(&[]).await;
    let mut row = start("ann", "A1");
    row["version"] = json!(2);
    let insertion = |age| {
        format!(
            "INSERT INTO handfast_outbox (id, written_at, request) \
             VALUES ('00000000-0000-0000-0000-000000000001', now() - interval '{age} s', '{row}')"
        )
    };
    shop.run(&insertion(0)).await;
    shop.is_drained().await;
    let kept = row_for(&world, "ann").await;
    let dropped = json!({ "branch": "request", "outcome": "committed", "reason": "not wanted" });
    let path = format!("/v1/transactions/{}:resolve?anyway=true", kept.as_str().unwrap());
    let pauses = Pauses::start();
    // A try may be under way.
    while !world.post(&path, dropped.clone()).await.status.is_success() {
        pauses.wait().await;
    }
    assert_eq!(apply(&world, &timed()).await.status, 200);
    shop.run(&insertion(60)).await;
    shop.insert(&[start("bob", "A1")]).await;
    waits_for_payment(&world, "bob").await;
    shop.is_drained().await;
    assert_eq!(holders(&service), ["bob"]);
}
