//! What callers and operators are told when the store is cut off, full, old, locked, or has a wrong
//! clock.

use futures_util::future::join_all;
use handfast_testkit::{Flow, Relay};
use serde_json::{Value as Json, json};
use tokio::time::{sleep, timeout};
use tokio_postgres::{Client, NoTls};

use super::{
    nodes::{AMPLE, Answer, Member, Store},
    pair::is_even,
};
use crate::{deadlocks::Database, service::Service, sessions::application::POSTGRES, steps::step};

const BEGIN: &str = "/v1/transactions";

/// Runs statements, and returns their session; `{s}` stands for the schema.
async fn sql(store: &Store, statements: &str) -> Client {
    let (client, connection) = tokio_postgres::connect(&store.url, NoTls).await.unwrap();
    tokio::spawn(connection);
    client.batch_execute(&statements.replace("{s}", &store.schema)).await.unwrap();
    client
}

fn has(text: &Json, words: &str) -> bool {
    text.as_str().is_some_and(|text| text.contains(words))
}

/// Requests for which callers take 202 to mean that the transaction exists.
fn beginnings() -> Vec<Json> {
    let waits = json!([{ "name": "w", "kind": "wait", "signal": "go" }]);
    let kinds = [
        json!({ "open": true, "deadline_ms": 600_000 }),
        json!({ "open": true, "deadline_ms": 600_000, "wait": "none" }),
        json!({ "branches": waits }),
        json!({ "branches": waits, "wait": "none" }),
    ];
    let named = |(number, kind): (usize, &Json)| {
        let mut body = kind.clone();
        body["gid"] = format!("t-{number}").into();
        body
    };
    kinds.iter().cycle().take(24).enumerate().map(named).collect()
}

async fn loses_its_store_while_it_begins(is_spread: bool) {
    let Some(store) = Store::new() else { return };
    let (service, line) = (Service::start(|_| (503, Json::Null)).await, Relay::to(&store.url));
    let url = line.url.clone();
    let flags = [("store.takeover_after_ms", "2000"), ("resources.svc.url", &*service.url)];
    if is_spread {
        store.spread(&flags).await;
    }
    let a = store.node("a", &[flags[0], flags[1], ("store.url", &url)]).await;
    let b = store.node("b", &flags).await;
    a.shows("/v1/cluster", |status| !is_spread || is_even(&status.body, 2)).await;
    let mut slow = step("book");
    slow["retry"] = json!({ "attempts": 1000 });
    let saga = a.post(BEGIN, json!({ "gid": "saga", "branches": [slow] }));
    let bodies = beginnings();
    let cut_off = async {
        service.hears(1).await;
        line.set(Flow::Paused);
        let begun = join_all(bodies.iter().map(|body| a.post(BEGIN, body.clone())));
        let retried = a.post("/v1/transactions/saga:retry", json!({}));
        let (begun, retried, ()) = tokio::join!(begun, retried, async {
            let has_all =
                |status: &Json| !is_spread || status["nodes"][1]["share"]["blocks"] == 256;
            b.shows("/v1/cluster", |it| it.body["role"] == "owner" && has_all(&it.body)).await;
            line.set(Flow::Open);
        });
        service.answer(crate::steps::well);
        (begun, retried)
    };
    let (saga, (begun, retried)) = tokio::join!(saga, cut_off);
    assert!([200, 202].contains(&saga.status), "it is recorded: {saga:?}");
    assert!(retried.status != 200 || retried.body["branches"][0].is_object(), "{retried:?}");
    for (body, answer) in bodies.iter().zip(&begun) {
        let gid = body["gid"].as_str().unwrap();
        if answer.status == 202 {
            let shown = b.shows(&format!("{BEGIN}/{gid}"), |it| it.status != 503).await;
            assert_eq!(shown.status, 200, "{answer:?}");
        } else {
            assert!(answer.said() == (500, "unknown") || answer.status == 503, "{answer:?}");
            assert!(answer.body["transaction"].is_null(), "clients would take it for open");
        }
    }
    tokio::join!(a.stop(), b.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn an_owner_that_loses_its_store_accepts_only_what_is_recorded() {
    loses_its_store_while_it_begins(false).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_share_that_loses_its_store_accepts_only_what_is_recorded() {
    loses_its_store_while_it_begins(true).await;
}

/// Takes the place of PostgreSQL's function, for sessions that have its schema first in their path.
const SHIFTED_CLOCK: &str = "CREATE SCHEMA {s}_clock; \
    CREATE TABLE {s}_clock.shift AS SELECT interval '0' AS by; \
    CREATE FUNCTION {s}_clock.clock_timestamp() RETURNS timestamptz LANGUAGE sql \
        AS 'SELECT pg_catalog.clock_timestamp() + by FROM {s}_clock.shift'";

/// Waits until the node's clock is before, or after, this time.
async fn until_clock_is(node: &Member, is_before: bool, time: &str) {
    let body = json!({ "branches": [{ "name": "w", "kind": "wait", "until": time }] });
    let wanted = if is_before { 202 } else { 422 };
    let asking = async {
        while node.post(BEGIN, body.clone()).await.status != wanted {
            sleep(std::time::Duration::from_millis(20)).await;
        }
    };
    timeout(AMPLE, asking).await.expect("it follows the store's clock");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_spread_cluster_does_not_keep_a_wrong_time_of_its_store() {
    let Some(store) = Store::new() else { return };
    let session = sql(&store, SHIFTED_CLOCK).await;
    let time = session.query_one("SELECT to_json(now() + interval '1 hour') #>> '{}'", &[]).await;
    let in_an_hour: String = time.unwrap().get(0);
    let shift =
        async |by: &str| sql(&store, &format!("UPDATE {{s}}_clock.shift SET by = '{by}'")).await;
    let url = format!("{}?options=-csearch_path%3D{}_clock,pg_catalog", store.url, store.schema);
    let flags = [("store.url", &*url)];
    store.spread(&flags).await;
    let a = store.node("a", &flags).await;
    let begin_key = json!({ "fingerprint": { "body": "sha256:1" } });
    let run = a.post("/v1/keys/pay/k:begin", begin_key.clone()).await.body;
    let response = json!({ "owner": run["owner"], "response": { "status": 201 } });
    let path = format!("/v1/keys/{}/k:complete", run["scope"].as_str().unwrap());
    let completed = a.post(&path, response).await;
    assert!(completed.status < 300, "{completed:?}");

    shift("2 days").await;
    until_clock_is(&a, false, &in_an_hour).await;
    // Records with the wrong time.
    assert_eq!(a.post(BEGIN, json!({ "open": true })).await.status, 202);
    shift("0").await;
    until_clock_is(&a, true, &in_an_hour).await;
    a.stop().await;

    shift("2 days").await;
    let b = store.node("b", &flags).await;
    assert_eq!(b.post(BEGIN, json!({ "open": true })).await.status, 202);
    let epoch = |status: &Answer| status.body["nodes"][0]["share"]["epoch"].as_u64();
    let first = epoch(&b.shows("/v1/cluster", |status| epoch(status).is_some()).await);
    shift("0").await;
    b.shows("/v1/cluster", |status| epoch(status) > first && is_even(&status.body, 1)).await;
    until_clock_is(&b, true, &in_an_hour).await;
    assert_eq!(b.post("/v1/keys/pay/k:begin", begin_key).await.body["state"], "done");
    b.stop().await;
    sql(&store, "DROP SCHEMA {s}_clock CASCADE").await;
}

/// The function of a trigger that says what PostgreSQL says when it cannot extend a file.
const NO_SPACE: &str = "CREATE FUNCTION {s}.fail() RETURNS trigger LANGUAGE plpgsql AS $$ \
    BEGIN RAISE 'could not extend file: No space left on device' USING ERRCODE = '53100'; END $$";

#[tokio::test(flavor = "multi_thread")]
async fn every_node_shows_a_disk_that_has_room_for_heartbeats_only() {
    let Some(store) = Store::new() else { return };
    let a = store.node("a", &[("store.takeover_after_ms", "1000")]).await;
    let b = store.node("b", &[]).await;
    let trigger = "CREATE TRIGGER fail BEFORE INSERT ON {s}.record EXECUTE FUNCTION {s}.fail()";
    sql(&store, &format!("{NO_SPACE}; {trigger}")).await;
    let is_full = |status: &Answer| {
        status.body["store"]["is_up"] == false
            && has(&status.body["store"]["error"], "disk is full")
    };
    tokio::join!(a.post("/v1/locks/l:acquire", json!({})), async {
        tokio::join!(a.shows("/v1/cluster", is_full), b.shows("/v1/cluster", is_full));
        sql(
            &store,
            "CREATE OR REPLACE FUNCTION {s}.fail() RETURNS trigger LANGUAGE plpgsql \
                     AS 'BEGIN RETURN NULL; END'",
        )
        .await;
    });
    b.shows("/v1/cluster", |status| status.body["store"]["is_up"] == true).await;
    b.stop().await;
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_store_that_lacks_the_newest_epoch_is_named_as_the_cause() {
    let (Some(newer), Some(older)) = (Store::new(), Store::new()) else { return };
    let Some(database) = Database::new(POSTGRES.0, POSTGRES.1).await else { return };
    let cluster = format!("c{}", &older.schema[older.schema.len() - 8..]);
    let soon = ("store.takeover_after_ms", "1000");
    let flags = [("resources.d.url", &*database.url), ("cluster", &cluster), soon];
    newer.node("a", &flags[..2]).await.stop().await;
    older.spread(&flags).await;
    let a = older.start("a", &flags).await;
    let is_named = |answer: &Answer| {
        answer.said() == (503, "not_alone") && has(&answer.body["detail"], "an older state")
    };
    a.shows("/readyz", is_named).await;
    a.shows("/v1/transactions/t", is_named).await;
    a.shows("/v1/cluster", |status| has(&status.body["store"]["error"], "an older state")).await;
    a.stop().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn spreading_names_the_session_whose_lock_is_in_its_way() {
    let Some(store) = Store::new() else { return };
    let a = store.node("a", &[]).await;
    let as_a_dump = "SET application_name = pg_dump; BEGIN; LOCK {s}.meta IN ACCESS SHARE MODE";
    let dump = sql(&store, as_a_dump).await;
    let refused = a.post("/v1/cluster:spread", Json::Null).await;
    assert_eq!(refused.said(), (409, "not_spread"));
    assert!(has(&refused.body["detail"], "(pg_dump)"), "{refused:?}");
    assert_eq!(a.get("/v1/cluster").await.body["epoch"], 1, "the owner has stayed");
    dump.batch_execute("COMMIT").await.unwrap();
    assert_eq!(a.post("/v1/cluster:spread", Json::Null).await.status, 200);
    a.stop().await;
}
