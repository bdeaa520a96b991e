//! The node dies while it drains an outbox table.

use handfast_client::wire::outbox::POSTGRES_SCHEMA;
use serde_json::json;

use super::{Site, same};
use crate::kill::{Result, node::Way};

async fn dies_at(stop: &str, server: &str) -> Result<()> {
    let name = format!("outbox_{}_{}", std::process::id(), stop.replace(':', "_"));
    let (client, driver) = tokio_postgres::connect(server, tokio_postgres::NoTls).await.unwrap();
    tokio::spawn(driver);
    let setup = format!("CREATE SCHEMA {name}; SET search_path = {name}; {POSTGRES_SCHEMA}");
    client.batch_execute(&setup).await.unwrap();
    let mut site = Site::new(&Way::Restart, &[("shop", &format!("{server}?schema={name}"))]).await;
    site.set_for_next_start("resources.shop.outbox=true");
    site.start(Some(stop)).await?;
    let saga = json!({ "name": "order", "version": 1, "branches": [
        { "name": "paid", "kind": "wait", "signal": "payment" },
        { "name": "ship", "resource": "mailer", "kind": "step", "do": "POST /ship" },
    ] });
    same("the saga", site.ask("PUT", "sagas/order", &saga).await?.0, 200)?;
    let rows = [
        json!({ "start": "order", "gid": "paid" }),
        json!({ "start": "order", "gid": "cancelled" }),
        json!({ "deliver": "mailer", "gid": "mail", "do": "POST /mail" }),
        json!({ "signal": "payment", "gid": "paid" }),
        json!({ "cancel": "cancelled" }),
    ];
    let values = rows.map(|row| format!("('{row}')")).join(", ");
    let insertion = format!("INSERT INTO handfast_outbox (request) VALUES {values}");
    client.batch_execute(&insertion).await.unwrap();
    site.comes_to("cancelled", "aborted").await?;
    while client.query_opt("SELECT FROM handfast_outbox LIMIT 1", &[]).await.unwrap().is_some() {
        site.comes_to("mail", "committed").await?;
    }
    for (gid, path) in [("paid", "/ship"), ("mail", "/mail")] {
        site.comes_to(gid, "committed").await?;
        let mut calls = site.service.paths(gid);
        // A call that was under way at the crash is repeated, with its key.
        calls.dedup();
        same("the calls", calls, [path])?;
    }
    let all = site.ask("GET", "transactions", &json!(null)).await?.1;
    same("the transactions", all["transactions"].as_array().map(Vec::len), Some(5))?;
    same("whether the node has died", site.has_died(), true)
}

#[tokio::test(flavor = "multi_thread")]
async fn each_row_takes_effect_once() {
    let Some(server) = handfast_testkit::server_url("HANDFAST_TEST_POSTGRES") else { return };
    for stop in [
        "request_taken:2",
        "request_taken:5",
        "start_stored:1",
        "outbox_rows_stored",
        "outbox_rows_deleted",
    ] {
        dies_at(stop, &server).await.unwrap_or_else(|why| panic!("{stop}: {why}"));
    }
}
