//! The node reads the right table, and all of it.

use serde_json::json;

use super::{
    bad_rows::{edit, finding, has_trouble, stuck},
    shop::{SERVERS, Shop, start},
};
use crate::{
    sagas::queues::{hall, is_queued_behind, listed, waits_for_payment},
    services::{ends, shows},
};

#[tokio::test(flavor = "multi_thread")]
async fn a_row_that_is_no_utf8_is_kept_alone() {
    let Some(mut shop) = Shop::new(SERVERS[1]).await else { return };
    let (world, _service) = shop.node(&[]).await;
    let row = start("ann", "A1").to_string();
    let (before, after) = row.split_once("A1").unwrap();
    let surrogate = "CONVERT(x'EDA0BD' USING utf8mb4)";
    let text = format!("CONCAT('{before}', {surrogate}, '{after}')");
    let insertion = format!("INSERT INTO handfast_outbox (request) VALUES ({text})");
    // MySQL refuses it.
    let Ok(_) = shop.application().await.send(&[insertion]).await else { return };
    shop.insert(&[start("bob", "B2")]).await;
    waits_for_payment(&world, "bob").await;
    shop.is_drained().await;
    let kept = listed(&world, "label=outbox%3Dshop").await.remove(0);
    assert!(stuck(&world, &kept).await.1.contains("no UTF-8"));
    edit(&world, &kept, start("ann", "A1")).await;
    waits_for_payment(&world, "ann").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_row_has_the_limits_that_the_clients_know() {
    let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
    let (world, _service) = shop.node(&[]).await;
    let mut long = start("ann", "A1");
    long["input"]["note"] = json!("x".repeat(500_000));
    let call = json!({ "call": "POST /mail", "body": "x".repeat(900_000) });
    shop.insert(&[long, json!({ "deliver": "hall", "gid": "mail", "do": call })]).await;
    waits_for_payment(&world, "ann").await;
    ends(&world, "mail", "committed").await;
    let data = "\\u00e9".repeat(32_000);
    let signal = format!(r#"{{"signal": "payment", "gid": "ann", "data": ["{data}", 1.10]}}"#);
    shop.run(&shop.insertion_of_texts([signal])).await;
    let paid = shows(&world, "ann", |run| run["state"] == "committed").await;
    assert_eq!(paid["branches"][1]["output"][0], "é".repeat(32_000));
}

#[tokio::test(flavor = "multi_thread")]
async fn a_page_of_rows_that_are_set_aside_holds_up_no_other() {
    for server in SERVERS {
        let Some(mut shop) = Shop::new(server).await else { continue };
        shop.insert(&vec![json!({}); 600]).await;
        shop.run("UPDATE handfast_outbox SET written_at = '2001-01-01'").await;
        let (world, _service) = shop.node(&[]).await;
        shop.insert(&[start("ann", "A1")]).await;
        waits_for_payment(&world, "ann").await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_waiting_row_stays_first_when_the_numbers_begin_again() {
    for between in [1, 600] {
        let Some(mut shop) = Shop::new(SERVERS[0]).await else { return };
        let (world, _service) = shop.node(&[]).await;
        shop.set_readable(false).await;
        has_trouble(&world, "needs SELECT").await;
        shop.run("ALTER TABLE handfast_outbox ALTER number RESTART WITH 5000").await;
        shop.insert_aged(&start("old", "A1"), 60).await;
        shop.run("ALTER TABLE handfast_outbox ALTER number RESTART").await;
        shop.insert(&[start("new", "A1")]).await;
        let mail = json!({ "deliver": "hall", "do": "POST /mail", "delay": "30d" });
        shop.insert(&vec![mail; between]).await;
        shop.set_readable(true).await;
        is_queued_behind(&world, "new", "old").await;
        shop.is_drained().await;
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn the_node_moves_to_the_table_that_a_new_connection_finds() {
    let Some(mut old) = Shop::new(SERVERS[0]).await else { return };
    let Some(mut new) = Shop::new(SERVERS[0]).await else { return };
    let user = old.name.clone();
    new.run(&format!("GRANT {} TO {user}", new.name)).await;
    old.run(&format!("ALTER USER {user} SET search_path = {user}")).await;
    let url = old.url.split('?').next().unwrap();
    let (world, _service) = hall(&[("resources.shop.url", url), old.flags()[1]]).await;
    old.insert(&[start("ann", "A1")]).await;
    waits_for_payment(&world, "ann").await;
    old.run(&format!("ALTER USER {user} SET search_path = {}", new.name)).await;
    new.insert(&[start("bob", "B2")]).await;
    waits_for_payment(&world, "bob").await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_check_names_a_table_that_has_rows_and_no_reader() {
    for server in SERVERS {
        let Some(mut shop) = Shop::new(server).await else { continue };
        let (world, _service) = hall(&shop.flags()[..1]).await;
        assert_ne!(finding(&world).await, "outbox_unread");
        shop.insert(&[start("ann", "A1")]).await;
        assert_eq!(finding(&world).await, "outbox_unread");
    }
}
