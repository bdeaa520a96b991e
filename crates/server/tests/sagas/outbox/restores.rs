//! The copies of the rows that the node has taken.

use std::{fs, path::Path};

use serde_json::{Value as Json, json};

use super::{
    bad_rows::stuck,
    outages::shows_rows,
    shop::{SERVERS, Shop, start},
};
use crate::{
    pauses::Pauses,
    requests::World,
    sagas::queues::{holders, waits_for_payment},
    services::{AMPLE, ends},
    sessions::tries::copy,
};

async fn looks(world: &World, path: &str, is_so: impl Fn(&Json) -> bool) -> Json {
    let pauses = Pauses::start();
    let mut shown = world.get(path).await.body;
    let came = async {
        while !is_so(&shown) {
            pauses.wait().await;
            shown = world.get(path).await.body;
        }
    };
    assert!(tokio::time::timeout(AMPLE, came).await.is_ok(), "{shown}");
    shown
}

async fn command(world: &World, gid: &Json, verb: &str, body: Json) {
    let told =
        world.post(&format!("/v1/transactions/{}:{verb}", gid.as_str().unwrap()), body).await;
    assert_eq!(told.status, 200, "{}", told.body);
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_of_the_lost_period_are_listed_and_held() {
    for server in SERVERS {
        let Some(mut shop) = Shop::new(server).await else { continue };
        let (world, service) = shop.node(&[]).await;
        let pay = |gid| json!({ "signal": "payment", "gid": gid });
        shop.insert(&[start("before", "A1"), pay("before")]).await;
        ends(&world, "before", "committed").await;
        shop.is_drained().await;
        let backup = tempfile::tempdir().unwrap();
        let world = world.restart_after(|data| copy(data, backup.path())).await;
        shop.insert(&[start("paid", "A2"), pay("paid"), start("open", "A3")]).await;
        ends(&world, "paid", "committed").await;
        waits_for_payment(&world, "open").await;
        shop.is_drained().await;
        let restore = |data: &Path| {
            fs::remove_dir_all(data).unwrap();
            copy(backup.path(), data);
            fs::write(data.join("accept-loss"), "").unwrap();
        };
        let world = world.restart_after(restore).await;

        shows_rows(&world, "state=stuck&label=lost_row%3Dtrue", 3).await;
        let has_all = |it: &Json| it["rows"].as_array().is_some_and(|rows| rows.len() == 3);
        let rows = looks(&world, "/v1/loss", has_all).await["rows"].take();
        let rows = rows.as_array().unwrap();
        let kept = |gid: &str| {
            let is_start = |it: &&Json| it["kept_as"].as_str().unwrap().starts_with(gid);
            &rows.iter().find(is_start).unwrap()["kept_as"]
        };
        assert_eq!(rows.iter().filter(|it| it["gid"] == "paid").count(), 2, "{rows:?}");
        assert!(stuck(&world, kept("open")).await.1.contains("A3"));

        // Neither the end of the hold, nor a restart, nor a repeat after its erasure runs one.
        assert_eq!(world.post("/v1/loss:resume", json!({ "reason": "r" })).await.status, 200);
        let world = world.restart().await;
        let input = json!({ "gid": "open", "input": { "seat": "A3", "customer": "open" } });
        assert_eq!(world.post("/v1/sagas/booking:run", input).await.code(), "ran_before_loss");
        let drop = json!({ "branch": "request", "outcome": "committed", "reason": "it is done" });
        command(&world, kept("open"), "resolve", drop).await;
        ends(&world, kept("open").as_str().unwrap(), "committed").await;
        let erased = world.post("/v1/transactions:erase", json!({ "gid": "open", "reason": "r" }));
        assert_eq!(erased.await.body["taken"], json!([kept("open")]));
        shop.insert(&[start("open", "A3"), start("new", "A4")]).await;
        waits_for_payment(&world, "new").await;
        shop.is_drained().await;
        assert_eq!(world.get("/v1/transactions/open").await.status, 404);
        assert_eq!(holders(&service).len(), 4);

        command(&world, kept("paid"), "retry", json!({})).await;
        ends(&world, "paid", "committed").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn without_the_table_of_copies_rows_are_taken_and_the_status_says_so() {
    for server in SERVERS {
        let Some(mut shop) = Shop::new(server).await else { continue };
        shop.run("DROP TABLE handfast_outbox_taken").await;
        let (world, _service) = shop.node(&[]).await;
        shop.insert(&[start("ann", "A1")]).await;
        waits_for_payment(&world, "ann").await;
        let status = world.get("/v1/overview").await.body["outboxes"][0].take();
        assert!(status["without_copies"].as_str().unwrap().contains("outbox schema"), "{status}");
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_gap_in_the_copies_is_reported() {
    for server in SERVERS {
        let Some(mut shop) = Shop::new(server).await else { continue };
        shop.run("ALTER TABLE handfast_outbox_taken RENAME TO not_yet").await;
        let (world, _service) = shop.node(&[]).await;
        shop.insert(&[start("before", "A1")]).await;
        waits_for_payment(&world, "before").await;
        let backup = tempfile::tempdir().unwrap();
        let world = world.restart_after(|data| copy(data, backup.path())).await;
        shop.insert(&[start("gap", "A2")]).await;
        waits_for_payment(&world, "gap").await;
        shop.is_drained().await;
        shop.run("ALTER TABLE not_yet RENAME TO handfast_outbox_taken").await;
        let world = world.restart().await;
        shop.insert(&[start("after", "A3")]).await;
        waits_for_payment(&world, "after").await;
        let restore = |data: &Path| {
            fs::remove_dir_all(data).unwrap();
            copy(backup.path(), data);
            fs::write(data.join("accept-loss"), "").unwrap();
        };
        let world = world.restart_after(restore).await;
        looks(&world, "/v1/loss", |it| it["incomplete"].to_string().contains("in a part of")).await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn erasing_a_run_erases_its_rows_and_their_copies() {
    for server in SERVERS {
        let Some(mut shop) = Shop::new(server).await else { continue };
        let (world, _service) = shop.node(&[]).await;
        let pay = json!({ "signal": "payment", "gid": "ann", "data": { "card": "card-of-ann" } });
        shop.insert(&[start("ann", "seat-of-ann"), start("bob", "seat-of-bob"), pay]).await;
        ends(&world, "ann", "committed").await;
        let row = shows_rows(&world, "state=committed&label=for%3Dann", 1).await.remove(0);
        shop.is_drained().await;
        assert_eq!(shop.copies_with("-of-ann").await, 1);

        let erased = world.post("/v1/transactions:erase", json!({ "gid": "ann" })).await.body;
        assert_eq!(erased["taken"], json!([row, "ann"]), "{erased}");
        assert_eq!(shop.copies_with("-of-ann").await, 0);
        assert_eq!(shop.copies_with("seat-of-bob").await, 1);
        let shown = world.get(&format!("/v1/transactions/{}", row.as_str().unwrap())).await.body;
        assert!(!shown.to_string().contains("-of-ann"), "{shown}");
    }
}
