//! Branches with the fencing token of a lock, at databases, shards and services.
//! `HANDFAST_TEST_POSTGRES` and `HANDFAST_TEST_MYSQL` say where databases are.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

use axum::{body::Body, http::Request};
use handfast_client::{
    barrier::Dialect,
    fence::{TOKEN_MAX, schema},
};
use mysql_async::prelude::Queryable;
use serde_json::{Value as Json, json};

use crate::{
    requests::{Answer, World},
    service::{Heard, Service},
    services::{ends, shows},
    transactions::Bank,
};

/// Tokens are of this size: microseconds since 1970.
const NOW: u64 = 1_766_452_345_123_456;

/// A database of this test's own, with one account.
struct Database {
    url: String,
    dialect: Dialect,
}

impl Database {
    /// None if there is no such server.
    async fn new(variable: &str, dialect: Dialect) -> Option<Self> {
        static DATABASES: AtomicU64 = AtomicU64::new(0);
        let url = handfast_testkit::server_url(variable)?.replacen("mariadb://", "mysql://", 1);
        let number = DATABASES.fetch_add(1, Relaxed);
        let name = format!("hf_fences_{}_{number}", std::process::id());
        let server = Self { url, dialect };
        server.run(&format!("CREATE DATABASE {name}")).await;
        let (address, _) = server.url.rsplit_once('/').unwrap();
        let database = Self { url: format!("{address}/{name}"), dialect };
        database.run("CREATE TABLE account (id INT PRIMARY KEY, v INT NOT NULL)").await;
        database.run("INSERT INTO account VALUES (1, 0)").await;
        Some(database)
    }

    /// Runs a statement past the node; the first value of its last row, if it returns any.
    async fn run(&self, text: &str) -> Option<i32> {
        if self.dialect == Dialect::Postgres {
            let connected = tokio_postgres::connect(&self.url, tokio_postgres::NoTls).await;
            let (client, driver) = connected.unwrap();
            tokio::spawn(driver);
            return client.query(text, &[]).await.unwrap().last().map(|row| row.get(0));
        }
        let mut conn = mysql_async::Conn::from_url(&self.url).await.unwrap();
        let rows: Vec<i32> = conn.query(text).await.unwrap();
        rows.last().copied()
    }

    async fn holds(&self) -> i32 {
        self.run("SELECT v FROM account").await.unwrap()
    }
}

/// A branch that sets the account of `bank`.
fn set(value: i32, token: Option<u64>) -> Json {
    let text = format!("UPDATE account SET v = {value}");
    let mut branch = json!({ "name": "set", "resource": "bank", "sql": [[text, [], {"rows": 1}]] });
    if let Some(token) = token {
        branch["fence"] = json!({ "lock": "account", "token": token });
    }
    branch
}

async fn guards_a_database(variable: &str, dialect: Dialect) {
    let Some(database) = Database::new(variable, dialect).await else { return };
    let world = World::new(&[("resources.bank.url", &database.url)]);
    let run = async |gid: &str, branches: Json| {
        let body = json!({ "gid": gid, "ack": "applied", "branches": branches });
        world.post("/v1/transactions", body).await
    };
    let missing = run("missing", json!([set(1, Some(NOW))])).await;
    let detail = missing.body["detail"].as_str().unwrap();
    assert_eq!(missing.code(), "sql_syntax", "{detail}");
    assert!(detail.contains("`handfast lock guard` prints"), "{detail}");
    database.run(schema(dialect)).await;

    // A second branch, so that the first one is prepared and not held.
    let read = |name: &str| {
        let read = ["SELECT v FROM account WHERE id = 2"];
        json!({ "name": name, "resource": "bank", "sql": [read], "fence": { "lock": name,
            "token": 7 } })
    };
    for (gid, branches) in [
        ("first", json!([set(2, Some(NOW))])),
        ("again", json!([set(3, Some(NOW)), read("other")])),
    ] {
        let done = run(gid, branches).await;
        assert_eq!(done.status.as_u16(), 200, "{gid}: {}", done.body);
    }
    let mut newer = set(4, Some(NOW + 1));
    newer["sql"].as_array_mut().unwrap().push(json!(["SELECT v FROM account", [],
        { "returns": true }]));
    let done = run("newer", json!([newer])).await;
    assert_eq!(done.body["results"]["set"], json!([{ "columns": ["v"], "rows": [[4]] }]));

    for (gid, branches) in
        [("stale", json!([set(9, Some(NOW))])), ("both", json!([read("other"), set(9, Some(NOW))]))]
    {
        let stale = run(gid, branches).await;
        assert_eq!((stale.status.as_u16(), stale.code()), (409, "fenced_off"), "{}", stale.body);
        assert_eq!(
            (&stale.body["branch"], &stale.body["retryable"]),
            (&json!("set"), &json!(false))
        );
        assert_eq!(database.holds().await, 4);
    }
    // The second branch waits for the first one, which waits for the decision.
    if dialect == Dialect::Postgres {
        let mut twice = set(9, Some(NOW + 1));
        twice["name"] = json!("twice");
        let both = run("twice", json!([set(9, Some(NOW + 1)), twice])).await;
        assert_eq!(both.code(), "own_deadlock", "{}", both.body);
    }
    // Another token makes it another request.
    assert_eq!(run("first", json!([set(2, Some(NOW + 2))])).await.code(), "other_content");
    assert_eq!(run("first", json!([set(2, None)])).await.code(), "other_content");
    // Without the token, an earlier holder overwrites what a later one has written.
    assert_eq!(run("bare", json!([set(9, None)])).await.status.as_u16(), 200);
    assert_eq!(database.holds().await, 9);
}

#[tokio::test]
async fn an_older_token_is_refused_by_postgres() {
    guards_a_database("HANDFAST_TEST_POSTGRES", Dialect::Postgres).await;
}

#[tokio::test]
async fn an_older_token_is_refused_by_mariadb() {
    guards_a_database("HANDFAST_TEST_MYSQL", Dialect::Mysql).await;
}

/// The database loses a committed branch, and a later holder works before it is run again.
#[tokio::test]
async fn a_lost_branch_is_not_run_again_over_a_later_holders_work() {
    let database = Database::new("HANDFAST_TEST_POSTGRES", Dialect::Postgres).await;
    let Some(database) = database else { return };
    database.run(schema(Dialect::Postgres)).await;
    let world = World::new(&[("resources.bank.url", &database.url)]);
    for gid in ["early", "late"] {
        let body = json!({ "gid": gid, "ack": "applied", "branches": [set(5, Some(NOW))] });
        assert_eq!(world.post("/v1/transactions", body).await.status.as_u16(), 200);
        database.run(&format!("DELETE FROM handfast_marker WHERE gid = '{gid}'")).await;
        database.run("UPDATE account SET v = 0").await;
        let compared = world.post("/v1/resources/bank:reconcile", "").await;
        assert_eq!(compared.body["found"][0]["gid"], gid, "{}", compared.body);
        let is_late = gid == "late";
        if is_late {
            let later = json!({ "ack": "applied", "branches": [set(7, Some(NOW + 1))] });
            assert_eq!(world.post("/v1/transactions", later).await.status.as_u16(), 200);
        }
        let rerun = format!("/v1/transactions/{gid}:rerun");
        world.post(&rerun, json!({ "reason": "lost" })).await;
        if is_late {
            let shown = shows(&world, gid, |shown| {
                let answer = shown["branches"][0]["last_answer"].as_str();
                answer.is_some_and(|answer| answer.contains("fenced_off"))
            });
            assert_eq!(shown.await["state"], "mixed");
            assert_eq!(database.holds().await, 7);
        } else {
            ends(&world, gid, "committed").await;
            assert_eq!(database.holds().await, 5);
        }
    }
}

#[tokio::test]
async fn an_older_token_is_refused_by_a_shard() {
    let bank = Bank::start().await;
    let world = World::new(&[("resources.left.url", &bank.url)]);
    let put = async |token: u64, value: i64| {
        let ops = json!([{ "op": "put", "key": "k", "value": value }, { "op": "get", "key": "k" }]);
        let branch = json!({ "name": "b", "resource": "left", "keys": ops,
            "fence": { "lock": "orders/42", "token": token } });
        world.post("/v1/transactions", json!({ "branches": [branch] })).await
    };
    for (token, value) in [(NOW, 1), (NOW, 2), (NOW + 1, 3)] {
        let done = put(token, value).await;
        assert_eq!(done.status.as_u16(), 200, "{}", done.body);
        assert_eq!(done.body["results"]["b"][0]["rows"], json!([["k", value]]), "{}", done.body);
    }
    let stale = put(NOW, 4).await;
    assert_eq!((stale.status.as_u16(), stale.code()), (409, "fenced_off"), "{}", stale.body);
    bank.stop().await;
}

/// What was done under the lock is undone, confirmed and cancelled by whoever holds it later.
#[tokio::test]
async fn a_service_gets_the_fence_with_what_it_may_refuse() {
    let service = Service::start(|heard| match heard.call.as_str() {
        "POST /full" => (409, json!({ "code": "fenced_off" })),
        _ => (200, Json::Null),
    });
    let service = service.await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let fence = json!({ "lock": "{{café}}", "token": NOW });
    let step = |name: &str| {
        json!({ "name": name, "resource": "svc", "kind": "step", "fence": fence,
            "do": format!("POST /{name}"), "undo": format!("DELETE /{name}") })
    };
    let seat = json!({ "name": "seat", "resource": "svc", "fence": fence, "try": "POST /seat",
        "confirm": "PUT /seat", "cancel": "DELETE /seat" });
    let tell = json!({ "name": "tell", "resource": "svc", "kind": "deliver", "fence": fence,
        "message": { "type": "done" } });
    // As in a saga, whose runs have different tokens.
    let by_hand = json!({ "call": "POST /hand",
        "headers": { "Handfast-Fence": r#""l";token="{{input.token}}""# } });
    let by_hand = json!({ "name": "hand", "resource": "svc", "kind": "step", "do": by_hand });
    let done = json!({ "gid": "done", "ack": "applied", "input": { "token": NOW },
        "branches": [step("a"), by_hand, seat, tell] });
    let done = world.post("/v1/transactions", done).await;
    assert_eq!(done.status.as_u16(), 200, "{}", done.body);
    let undone = json!({ "gid": "undone", "branches": [step("b"), step("full")] });
    let undone = world.post("/v1/transactions", undone).await;
    assert_eq!(undone.code(), "service_refused");
    assert_eq!(undone.body["transaction"]["reason"]["body"]["code"], "fenced_off");
    ends(&world, "undone", "aborted").await;
    let calls = |heard: Heard| (heard.call, heard.fence);
    let mut heard: Vec<_> = service.heard().into_iter().map(calls).collect();
    heard.sort();
    let fenced = format!("%\"%7b%7bcaf%c3%a9}}}}\";token=\"{NOW}\"");
    let fenced = |call: &str| (call.to_owned(), fenced.clone());
    let bare = |call: &str| (call.to_owned(), String::new());
    assert_eq!(
        heard,
        [
            bare("DELETE /b"),
            fenced("POST /"),
            fenced("POST /a"),
            fenced("POST /b"),
            fenced("POST /full"),
            ("POST /hand".into(), format!("\"l\";token=\"{NOW}\"")),
            fenced("POST /seat"),
            bare("PUT /seat"),
        ]
    );
}

#[tokio::test]
async fn a_step_has_its_fence_after_a_restart() {
    let service = Service::start(|_| (503, Json::Null)).await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let step = json!({ "name": "a", "resource": "svc", "kind": "step", "do": "POST /a",
        "fence": { "lock": "l", "token": NOW }, "retry": { "first_ms": 20, "attempts": 1000 } });
    let body = json!({ "gid": "s", "wait": "none", "branches": [step] });
    assert_eq!(world.post("/v1/transactions", body).await.status.as_u16(), 202);
    service.hears(1).await;
    let world = world.restart().await;
    service.answer(|_| (200, Json::Null));
    ends(&world, "s", "committed").await;
    let heard = service.heard();
    assert!(heard.len() > 1 && heard.iter().all(|one| one.fence == heard[0].fence), "{heard:#?}");
    assert_eq!(heard[0].fence, format!("\"l\";token=\"{NOW}\""));
}

/// Whoever mends the path of a call must not lose its fence.
#[tokio::test]
async fn an_edit_keeps_the_fence() {
    let service = Service::start(|heard| match heard.call.as_str() {
        "POST /wrong" => (404, Json::Null),
        _ => (200, Json::Null),
    });
    let service = service.await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let mut step = json!({ "name": "a", "resource": "svc", "kind": "step", "do": "POST /wrong",
        "fence": { "lock": "l", "token": NOW } });
    let body = json!({ "gid": "s", "wait": "none", "branches": [step] });
    assert_eq!(world.post("/v1/transactions", body).await.status.as_u16(), 202);
    shows(&world, "s", |shown| shown["stuck"] == true).await;
    step["do"] = json!("POST /right");
    step.as_object_mut().unwrap().remove("fence");
    let edit = json!({ "branch": step, "reason": "a wrong path" });
    assert_eq!(world.post("/v1/transactions/s:edit", edit).await.status.as_u16(), 200);
    ends(&world, "s", "committed").await;
    let heard = service.heard().pop().unwrap();
    assert_eq!((&*heard.call, heard.fence), ("POST /right", format!("\"l\";token=\"{NOW}\"")));
}

#[tokio::test]
async fn a_fence_that_cannot_be_one_is_refused() {
    let world = World::new(&[]);
    let with = async |fence: Json| -> Answer {
        let mut branch = set(1, None);
        branch["fence"] = fence;
        world.post("/v1/transactions", json!({ "branches": [branch] })).await
    };
    for (fence, named) in [
        (json!({ "lock": "", "token": 7 }), "`fence.lock`"),
        (json!({ "lock": "a\nb", "token": 7 }), "`fence.lock`"),
        (json!({ "lock": "x".repeat(257), "token": 7 }), "`fence.lock`"),
        (json!({ "lock": "l", "token": 0 }), "`fence.token`"),
        (json!({ "lock": "l", "token": TOKEN_MAX + 1 }), "`fence.token`"),
    ] {
        let refused = with(fence).await;
        assert_eq!((refused.status.as_u16(), refused.code()), (422, "wrong_shape"));
        assert!(refused.body["detail"].as_str().unwrap().contains(named), "{}", refused.body);
    }
    let mut branch = set(1, Some(NOW));
    branch["resource"] = json!("bank");
    let saga = json!({ "name": "s", "version": 1, "branches": [branch] }).to_string();
    let apply = Request::put("/v1/sagas/s").header("content-type", "application/json");
    let refused = world.send(apply.body(Body::from(saga)).unwrap()).await;
    assert_eq!((refused.status.as_u16(), refused.code()), (422, "wrong_work"), "{}", refused.body);
}
