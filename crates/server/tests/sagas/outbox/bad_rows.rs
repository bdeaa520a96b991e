//! Rows that cannot be run, and tables that cannot be drained.

use axum::{body::Body, http::Request};
use handfast_client::wire::outbox::REQUEST_BYTES_MAX;
use serde_json::{Value as Json, json};

use super::shop::{SERVERS, Shop, start};
use crate::{
    pauses::Pauses,
    requests::World,
    sagas::{
        apply,
        queues::{booking, hall, listed, pay, waits_for_payment},
        slots::{TOKEN, TOKEN_DIGEST},
    },
    services::{AMPLE, ends, shows},
};

/// Waits until the overview names this trouble of the table, and returns the table's status.
pub(super) async fn has_trouble(world: &World, words: &str) -> Json {
    let pauses = Pauses::start();
    let mut status = Json::Null;
    let looks = async {
        while !status["trouble"].as_str().is_some_and(|trouble| trouble.contains(words)) {
            pauses.wait().await;
            status = world.get("/v1/overview").await.body["outboxes"][0].take();
        }
    };
    assert!(tokio::time::timeout(AMPLE, looks).await.is_ok(), "{words}: {status}");
    status
}

/// Waits until a kept row is stuck, and returns its gid and its last answer.
pub(super) async fn stuck(world: &World, gid: &Json) -> (String, String) {
    let gid = gid.as_str().unwrap();
    let kept = shows(world, gid, |kept| kept["stuck"] == true).await;
    (gid.into(), kept["branches"].as_array().unwrap().last().unwrap().to_string())
}

pub(super) async fn edit(world: &World, kept: &Json, request: Json) {
    let call = json!({ "call": "OUTBOX /shop", "body": request });
    let branch = json!({ "name": "request", "resource": "sagas", "kind": "deliver", "do": call });
    let path = format!("/v1/transactions/{}:edit", kept.as_str().unwrap());
    let edited = world.post(&path, json!({ "branch": branch, "reason": "a typo" })).await;
    assert!(edited.status.is_success(), "{}", edited.body);
}

pub(super) async fn finding(world: &World) -> Json {
    let mut checked = world.post("/v1/resources/shop:check", "").await.body;
    checked["findings"].as_array_mut().unwrap().pop().unwrap()["code"].take()
}

#[tokio::test(flavor = "multi_thread")]
async fn a_bad_row_is_a_stuck_transaction_with_its_cause_and_can_be_mended() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, _service) = shop.node(&[]).await;
    let huge = format!(r#"{{"start": "booking", "nonsense": "{}"}}"#, "{{".repeat(500_000));
    let bad = [
        ("", "no JSON object"),
        (r#"{"start": "booking""#, "EOF"),
        (r#"{"start": "booking", "cancel": "a"}"#, "exactly one of"),
        (r#"{"start": "booking", "gid": "a b"}"#, "gid"),
        (
            r#"{"start": "booking", "input": {"seat": "A1", "customer": "c"}, "delay": "soon"}"#,
            "`delay`",
        ),
        (r#"{"deliver": "nowhere", "do": "POST /"}"#, "nowhere"),
        (r#"{"deliver": "shop", "do": {"sql": [["SELECT 1"]]}}"#, "outbox_token"),
        (r#"{"deliver": "sagas", "do": "OUTBOX /shop"}"#, "only starts sagas"),
        (r#"{"deliver": "hall", "do": {"call": "POST /", "body": {"a": 1, "a": 2}}}"#, "twice"),
        (&huge, "unknown field `nonsense`"),
    ];
    for (text, cause) in bad {
        shop.run(&shop.insertion_of_texts([text.into()])).await;
        shop.is_drained().await;
        let (_, answer) = stuck(&world, &listed(&world, "label=outbox%3Dshop").await[0]).await;
        assert!(answer.contains(cause), "{cause}: {answer}");
    }

    let without_seat = json!({ "start": "booking", "gid": "ann", "labels": { "mail": "a@b" } });
    shop.insert(&[without_seat, start("bob", "B2")]).await;
    waits_for_payment(&world, "bob").await;
    shop.is_drained().await;
    let (kept, answer) = stuck(&world, &listed(&world, "label=mail%3Da@b").await[0]).await;
    assert!(answer.contains("input.seat"), "{answer}");
    let call = json!({ "call": "OUTBOX /shop", "body": start("ann", "A1") });
    let branch = json!({ "name": "request", "resource": "sagas", "kind": "deliver", "do": call });
    let forged = world.post("/v1/transactions", json!({ "branches": [branch] })).await;
    assert_eq!(forged.code(), "wrong_work");
    let edit = json!({ "branch": branch, "reason": "the seat was missing" });
    let edited = world.post(&format!("/v1/transactions/{kept}:edit"), edit).await;
    assert!(edited.status.is_success(), "{}", edited.body);
    waits_for_payment(&world, "ann").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_stuck_signal_holds_up_no_cancellation_and_can_be_mended() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, _service) = shop.node(&[]).await;
    shop.insert(&[start("ann", "A1"), start("bob", "B2")]).await;
    waits_for_payment(&world, "bob").await;
    let signal = |name, gid| json!({ "signal": name, "gid": gid });
    shop.insert(&[signal("pament", "ann"), signal("pament", "bob"), json!({ "cancel": "bob" })])
        .await;
    ends(&world, "bob", "aborted").await;
    shop.is_drained().await;
    let kept = listed(&world, "label=for%3Dann").await.remove(0);
    for name in ["paymant", "payment"] {
        stuck(&world, &kept).await;
        edit(&world, &kept, signal(name, "ann")).await;
    }
    for gid in [kept.as_str().unwrap(), "ann"] {
        ends(&world, gid, "committed").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_goes_on_when_its_saga_or_its_run_is_there() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, _service) = shop.node(&[]).await;
    shop.insert(&["ann", "bob"].map(|gid| json!({ "signal": "payment", "gid": gid }))).await;
    shop.is_drained().await;
    let mut unknown = start("bob", "B2");
    unknown["start"] = json!("bokking");
    unknown["labels"] = json!({ "row": "start" });
    shop.insert(&[unknown, start("ann", "A1")]).await;
    ends(&world, "ann", "committed").await;
    shop.is_drained().await;
    assert!(
        stuck(&world, &listed(&world, "label=row%3Dstart").await[0]).await.1.contains("bokking")
    );
    let mut saga = booking();
    saga["name"] = json!("bokking");
    assert_eq!(apply(&world, &saga).await.status, 200);
    let skip_pause = async || world.post("/v1/clock:advance", json!({ "by_ms": 40_000 })).await;
    skip_pause().await;
    shows(&world, "bob", |run| run["branches"][0]["state"] == "done").await;
    skip_pause().await;
    ends(&world, "bob", "committed").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_that_are_too_long_or_too_old_stay_in_the_table_and_are_shown() {
    let on_server = async |server| {
        let Some(mut shop) = Shop::new(server).await else { return };
        let long = format!("{}{}", start("long", "L1"), " ".repeat(REQUEST_BYTES_MAX));
        shop.run(&shop.insertion_of_texts([long, start("old", "O1").to_string()])).await;
        shop.run("UPDATE handfast_outbox SET written_at = '2001-01-01' WHERE number = 2").await;
        let (world, _service) = shop.node(&[]).await;
        shop.insert(&[start("ann", "A1")]).await;
        waits_for_payment(&world, "ann").await;
        has_trouble(&world, "1 of its rows have more than 1048576 bytes").await;
        let status =
            has_trouble(&world, "too old for `retention_ms`, the first with the number 2").await;
        assert!(status["oldest_row_age_ms"].as_u64().unwrap() > 700_000_000_000);
        let metrics = world.get("/metrics").await.body;
        assert!(metrics.as_str().unwrap().contains("handfast_outbox_blocked{resource=\"shop\"} 1"));
        shop.has_left(2).await;
        shop.run("UPDATE handfast_outbox SET written_at = now(), request = left(request, 99)")
            .await;
        for gid in ["long", "old"] {
            waits_for_payment(&world, gid).await;
        }
    };
    futures_util::future::join_all(SERVERS.map(on_server)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_full_node_leaves_rows_in_the_table() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, _service) = shop.node(&[("waiting_max", "1")]).await;
    shop.insert(&[start("ann", "A1")]).await;
    waits_for_payment(&world, "ann").await;
    shop.insert(&[start("bob", "B2")]).await;
    assert!(has_trouble(&world, "`waiting_max`").await["oldest_row_age_ms"].is_u64());
    assert_eq!(shop.rows().await, 1);
    pay(&world, "ann").await;
    waits_for_payment(&world, "bob").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_names_a_missing_table_a_missing_right_and_another_owner() {
    let on_server = async |server| {
        let Some(mut shop) = Shop::new(server).await else { return };
        shop.run("INSERT INTO handfast_outbox_owner VALUES (1, 'other')").await;
        let (world, _service) = shop.node(&[]).await;
        shop.insert(&[start("ann", "A1")]).await;
        has_trouble(&world, "belongs to the cluster `other`").await;
        let overview = world.get("/v1/overview").await.body;
        assert_eq!(overview["verdict"], "act");
        let concerns = overview["concerns"].as_array().unwrap();
        assert!(concerns.iter().any(|it| it["is_outbox"] == true), "{overview}");
        assert_eq!(finding(&world).await, "outbox_of_other_cluster");
        assert_eq!(shop.rows().await, 1);
        shop.run("DELETE FROM handfast_outbox_owner").await;
        waits_for_payment(&world, "ann").await;
        assert_eq!(finding(&world).await, "outbox");
        if shop.is_postgres() {
            shop.run("GRANT INSERT ON handfast_outbox TO PUBLIC").await;
            assert_eq!(finding(&world).await, "outbox_open");
        }
        let host = if shop.is_postgres() { "" } else { "@'127.0.0.1'" };
        shop.run(&format!("REVOKE DELETE ON handfast_outbox FROM {}{host}", shop.name)).await;
        assert_eq!(finding(&world).await, "permission");
        shop.run("DROP TABLE handfast_outbox").await;
        has_trouble(&world, "`handfast outbox schema`").await;
        assert_eq!(finding(&world).await, "outbox_missing");
    };
    futures_util::future::join_all(SERVERS.map(on_server)).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_have_the_scope_of_the_tables_token() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let digest = "0".repeat(64);
    let (world, _service) = hall(&[]).await;
    let url = world.config.resources.iter().find(|it| it.name == "hall").unwrap().url.clone();
    let flags = [
        ("resources.hall.url", url.expose()),
        ("resources.shop.outbox_token", "shop"),
        ("auth.tokens.operator.role", "operate"),
        ("auth.tokens.operator.sha256", TOKEN_DIGEST),
        ("auth.tokens.shop.role", "write"),
        ("auth.tokens.shop.sha256", &digest),
        ("auth.tokens.shop.prefixes", "shop-"),
        ("auth.tokens.shop.sagas", "booking"),
    ];
    let without_token = [&shop.flags()[..], &flags[..1], &flags[2..]].concat();
    let world = world.restart_as(&without_token).await;
    let overview = Request::get("/v1/overview").header("authorization", format!("Bearer {TOKEN}"));
    let trouble = world.send(overview.body(Body::empty()).unwrap()).await.body["outboxes"].take();
    assert!(trouble.to_string().contains("`resources.shop.outbox_token`"), "{trouble}");
    let world = world.restart_as(&[&shop.flags()[..], &flags].concat()).await;
    let mut unnamed = start("", "A1");
    unnamed.as_object_mut().unwrap().remove("gid");
    let mail = json!({ "deliver": "hall", "do": "POST /mail" });
    shop.insert(&[unnamed, start("foreign", "B2"), mail]).await;
    shop.is_drained().await;
    let list = Request::get("/v1/transactions").header("authorization", format!("Bearer {TOKEN}"));
    let all = world.send(list.body(Body::empty()).unwrap()).await.body["transactions"].take();
    let gids = Vec::from_iter(all.as_array().unwrap().iter().map(|it| it["gid"].as_str().unwrap()));
    let kept = gids.iter().filter(|gid| gid.starts_with("shop-row-")).count();
    assert_eq!((gids.len(), kept), (3, 2), "{gids:?}");
    assert!(gids.iter().all(|gid| gid.starts_with("shop-")));
}
