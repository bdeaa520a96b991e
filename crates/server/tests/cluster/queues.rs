//! Queued runs while the nodes of a cluster come and go.

use axum::http::Method;
use serde_json::{Value as Json, json};

use super::nodes::{Member, Store};
use crate::{
    sagas::{
        outbox::shop::{SERVERS, Shop, start},
        queues::{booking, holders, order},
        slots::limited,
    },
    service::Service,
    sessions::application::Connection,
};

async fn apply_booking(node: &Member) {
    let stored = node.send(Method::PUT, "/v1/sagas/booking", &[], booking()).await;
    assert_eq!(stored.status, 200, "{stored:?}");
}

async fn book(node: &Member, gid: &str) {
    assert_eq!(node.post("/v1/transactions", order("booking", gid, "A1")).await.status, 200);
}

async fn shows(node: &Member, gid: &str, is_so: impl Fn(&Json) -> bool) {
    node.shows(&format!("/v1/transactions/{gid}"), |answer| is_so(&answer.body)).await;
}

async fn pay(node: &Member, gid: &str) {
    shows(node, gid, |run| run["waiting"][0]["signal"] == "payment").await;
    let path = format!("/v1/transactions/{gid}:signal");
    assert_eq!(node.post(&path, json!({ "name": "payment" })).await.status, 200);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_order_holds_across_shares_moves_and_a_change_of_the_owner() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(|_| (200, Json::Null)).await;
    let flags = [("resources.hall.url", &*service.url)];
    store.spread(&flags).await;
    let owner = store.node("a", &flags).await;
    let staying = store.node("b", &flags).await;
    apply_booking(&owner).await;
    let gids = Vec::from_iter((0..24).rev().map(|number| format!("r{number}")));
    for gid in &gids {
        book(&staying, gid).await;
    }
    shows(&staying, "r0", |run| run["queued"]["behind"] == "r23").await;
    let (before, rest) = gids.split_at(8);
    let (between, after) = rest.split_at(8);
    for gid in before {
        pay(&staying, gid).await;
    }
    let joined = store.node("c", &flags).await;
    for gid in between {
        pay(&staying, gid).await;
    }
    owner.stop().await;
    for gid in after {
        pay(&staying, gid).await;
    }
    shows(&staying, "r0", |run| run["state"] == "committed").await;
    assert_eq!(holders(&service), gids);
    joined.stop().await;
    staying.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn rows_and_slots_keep_their_order_across_shares_moves_and_a_change_of_the_owner() {
    let Some((store, shop)) = Store::new().zip(Shop::new(SERVERS[0]).await) else { return };
    let service = Service::start(|_| (200, Json::Null)).await;
    let flags = [&shop.flags()[..], &[("resources.hall.url", &*service.url)]].concat();
    store.spread(&flags).await;
    let owner = store.node("a", &flags).await;
    let staying = store.node("b", &flags).await;
    assert_eq!(owner.send(Method::PUT, "/v1/sagas/limited", &[], limited(1, 3)).await.status, 200);
    let gids = Vec::from_iter((0..24).rev().map(|number| format!("r{number}")));
    let row = |gid: &String| {
        let mut row = start(gid, "A1");
        row["start"] = json!("limited");
        row
    };
    let rows = Vec::from_iter(gids.iter().map(row));
    let mut application = shop.application().await;
    application.send(&[shop.insertion_of_texts(rows.iter().map(Json::to_string))]).await.unwrap();
    let mut owner = Some(owner);
    let mut joined = None;
    for (paid, gid) in gids.iter().enumerate() {
        let begun = &gids[..gids.len().min(paid + 3)];
        shows(&staying, &begun[begun.len() - 1], |run| run["waiting"][0].is_object()).await;
        match paid {
            8 => joined = Some(store.node("c", &flags).await),
            16 => owner.take().unwrap().stop().await,
            _ => {}
        }
        assert!(holders(&service).iter().all(|holder| begun.contains(holder)), "at {gid}");
        let signal = json!({ "signal": "payment", "gid": gid });
        application.send(&[shop.insertion(&signal)]).await.unwrap();
    }
    shows(&staying, "r0", |run| run["state"] == "committed").await;
    shop.is_drained().await;
    joined.unwrap().stop().await;
    staying.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn nothing_is_queued_beside_a_node_that_could_not_read_it() {
    let Some(store) = Store::new() else { return };
    let service = Service::start(|_| (200, Json::Null)).await;
    let flags = [("resources.hall.url", &*service.url)];
    store.node("new", &flags).await.stop().await;
    let mut database = Connection::to(&store.url).await;
    let nodes = format!("{}.node", store.schema);
    let add = format!(
        "INSERT INTO {nodes} (name, address, version, format_max, seen_at) \
         VALUES ('old', 'http://{}', '0.5.0', 3, now() + interval '1 hour')",
        crate::requests::nowhere()
    );
    // A store that this program has made would refuse the row.
    let admit = format!("DROP FUNCTION {}.refuse_unmigrated_node CASCADE", store.schema);
    database.send(&[admit, add]).await.unwrap();
    let node = store.node("new", &flags).await;
    apply_booking(&node).await;
    book(&node, "ann").await;
    shows(&node, "ann", |run| run["locks"] == json!(["seat/A1"])).await;
    book(&node, "bob").await;
    let is_refused = |save: &Json| save["branches"][0]["last_answer"].to_string().contains("ann");
    shows(&node, "save-bob", is_refused).await;
    assert_eq!(node.get("/v1/transactions/bob").await.status, 404);

    database.send(&[format!("DELETE FROM {nodes} WHERE name = 'old'")]).await.unwrap();
    shows(&node, "bob", |run| run["queued"]["behind"] == "ann").await;
    node.stop().await;
}
