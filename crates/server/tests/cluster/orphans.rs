//! What the nodes of a spread cluster leave to each other at real databases, and what they take.

use std::{cell::Cell, time::Duration};

use futures_util::future::join_all;
use handfast_core::share::block;
use handfast_testkit::{Flow, Relay};
use serde_json::{Value as Json, json};
use tokio::time::{sleep, timeout};

use super::{
    nodes::{AMPLE, Answer, Member, Store},
    pair::is_even,
};
use crate::{
    deadlocks::Database,
    sessions::application::{Connection, MYSQL, POSTGRES, Server},
};

async fn database((variable, number): Server) -> Option<Database> {
    Database::new(variable, number).await
}

/// Begins a transaction without a record, in a block of the second of two nodes. Its branch at `d0`
/// is prepared. That at `d1` has changed row 2, and waits for row 1, which the returned connection
/// has locked. Also returns the gid, and the path of an inquiry.
async fn half_prepared(at: &Member, [d0, d1]: &[Database; 2]) -> (Connection, String, String) {
    let mut other = Connection::to(&d1.url).await;
    let lock = format!("UPDATE {} SET n = n WHERE id = 1", d1.table);
    other.send(&["BEGIN".into(), lock]).await.unwrap();
    let mut late = d1.add("late", "d1", 2, 1);
    late["sql"].as_array_mut().unwrap().push(d1.add("", "", 1, 1)["sql"][0].clone());
    let names = std::iter::repeat_with(|| uuid::Uuid::now_v7().to_string());
    let gid = names.into_iter().find(|gid| block(gid) >= 128).unwrap();
    let body = json!({ "gid": gid, "timeout_ms": 60_000, "wait": "none",
        "branches": [d0.add("early", "d0", 1, 1), late] });
    assert_eq!(at.post("/v1/transactions", body).await.status, 202);
    let is_prepared = |shown: &Answer| shown.body["branches"][0]["state"] == "prepared";
    let shown = at.shows(&format!("/v1/transactions/{gid}"), is_prepared).await;
    let inquiry = format!("/v1/inquiries/{}", shown.body["branches"][0]["id"].as_str().unwrap());
    (other, gid, inquiry)
}

/// Returns when the owner has listed the prepared branches of `d0` often enough for a whole search.
async fn is_searched(at: &Member) {
    let scanned = |answer: &Answer| {
        let mut all = answer.body.as_array()?.iter();
        all.find(|one| one["name"] == "d0")?["scanned_at_ms"].as_u64()
    };
    let mut last = None;
    for _ in 0..5 {
        last = scanned(&at.shows("/v1/resources", |answer| scanned(answer) > last).await);
    }
}

async fn orphans_of_a_share(servers: [Server; 2]) {
    let Some(store) = Store::new() else { return };
    let (Some(d0), Some(d1)) = (database(servers[0]).await, database(servers[1]).await) else {
        return;
    };
    let common = [
        ("recovery_interval_ms", "100"),
        ("store.takeover_after_ms", "6000"),
        ("resources.d0.lock_timeout_ms", "60000"),
        ("resources.d1.lock_timeout_ms", "60000"),
        ("resources.d1.statement_timeout_ms", "60000"),
    ];
    let with = |store, d0, d1| {
        let urls = [("store.url", store), ("resources.d0.url", d0), ("resources.d1.url", d1)];
        [&common[..], &urls].concat()
    };
    let relays = [&store.url, &d0.url, &d1.url].map(|url| Relay::to(url));
    store.spread(&[]).await;
    let a = store.node("a", &with(&*store.url, &*d0.url, &*d1.url)).await;
    a.shows("/v1/cluster", |answer| is_even(&answer.body, 1)).await;
    let b = store.node("b", &with(&relays[0].url, &relays[1].url, &relays[2].url)).await;
    a.shows("/v1/cluster", |answer| is_even(&answer.body, 2)).await;
    let databases = [d0, d1];

    // While the share lives, later owners leave its branches and its sessions alone.
    let (mut other, gid, inquiry) = half_prepared(&a, &databases).await;
    for _ in 0..2 {
        assert_eq!(a.post("/v1/cluster:handover", Json::Null).await.status, 200);
    }
    is_searched(&a).await;
    assert_eq!(a.get(&inquiry).await.body["decision"], "pending");
    other.send(&["ROLLBACK".into()]).await.unwrap();
    let path = format!("/v1/transactions/{gid}");
    let ended = a.shows(&path, |shown| shown.body["outcome"] != "unknown").await.body;
    assert_eq!(ended["outcome"], "committed", "{ended}");
    a.shows(&path, |shown| shown.body["state"] == "committed").await;
    assert_eq!(a.get(&inquiry).await.body["decision"], "commit");

    // Once it has been silent for a lease, its rows are free, though it keeps its connections.
    let (other, _, inquiry) = half_prepared(&a, &databases).await;
    relays.iter().for_each(|relay| relay.set(Flow::Paused));
    for (database, row) in databases.iter().zip([1, 2]) {
        let add = format!("UPDATE {} SET n = n + 10 WHERE id = {row}", database.table);
        timeout(AMPLE / 2, database.run(&add)).await.expect("the row becomes free");
    }
    assert_eq!(a.get(&inquiry).await.body["decision"], "abort");
    other.close().await;
    relays.iter().for_each(|relay| relay.set(Flow::Open));
    a.shows("/v1/cluster", |answer| is_even(&answer.body, 2)).await;
    assert_eq!([databases[0].holds().await, databases[1].holds().await], [11, 1]);
    tokio::join!(a.stop(), b.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_branch_in_postgres_is_rolled_back_only_when_its_share_has_ended() {
    orphans_of_a_share([POSTGRES, MYSQL]).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_branch_in_mariadb_is_rolled_back_only_when_its_share_has_ended() {
    orphans_of_a_share([MYSQL, POSTGRES]).await;
}

/// Makes a user. Returns its address, and the statement that counts its connections.
async fn own_user(database: &Database) -> (String, String) {
    let (user, (scheme, rest)) = (&database.table, database.url.split_once("://").unwrap());
    let url = format!("{scheme}://{user}:secret@{}", rest.split_once('@').unwrap().1);
    if scheme.starts_with("postgres") {
        database.run(&format!("CREATE USER {user} SUPERUSER PASSWORD 'secret'")).await;
        return (
            url,
            format!("SELECT count(*)::int FROM pg_stat_activity WHERE usename = '{user}'"),
        );
    }
    database.run(&format!("CREATE USER '{user}'@'127.0.0.1' IDENTIFIED BY 'secret'")).await;
    database.run(&format!("GRANT ALL ON test.* TO '{user}'@'127.0.0.1'")).await;
    database.run(&format!("GRANT PROCESS ON *.* TO '{user}'@'127.0.0.1'")).await;
    (url, format!("SELECT COUNT(*) FROM information_schema.processlist WHERE user = '{user}'"))
}

/// The most connections that are seen while more transactions come than can run at once.
async fn peak(at: &Member, database: &Database, count: &str) -> i32 {
    let nap = if database.url.starts_with("postgres") { "pg_sleep" } else { "SLEEP" };
    let sql = [[format!("SELECT 1 FROM (SELECT {nap}(0.2)) AS nap")]];
    let body = json!({ "timeout_ms": 60_000,
        "branches": [{ "name": "nap", "resource": "d", "sql": sql }] });
    let (is_over, mut peak) = (Cell::new(false), 0);
    let load = async {
        let answers = join_all((0..36).map(|_| at.post("/v1/transactions", body.clone()))).await;
        assert!(answers.iter().all(|answer| answer.status == 200), "{answers:?}");
        is_over.set(true);
    };
    tokio::join!(load, async {
        while !is_over.get() {
            peak = peak.max(database.run(count).await.unwrap());
            sleep(Duration::from_millis(20)).await;
        }
    });
    peak
}

async fn connections_of_a_cluster(server: Server) {
    let (Some(store), Some(database)) = (Store::new(), database(server).await) else { return };
    let (url, count) = own_user(&database).await;
    let flags = [("resources.d.url", &*url), ("resources.d.connections_max", "12")];
    store.spread(&flags).await;
    let a = store.node("a", &flags).await;
    let alone = peak(&a, &database, &count).await;
    assert!(alone > 9, "one node uses all that may work, and the owner has one: {alone}");
    let (b, c) = (store.node("b", &flags).await, store.node("c", &flags).await);
    a.shows("/v1/cluster", |answer| is_even(&answer.body, 3)).await;
    let together = peak(&a, &database, &count).await;
    assert!((10..=12 + 4).contains(&together), "{together}");

    // MariaDB keeps a connection for each branch. One node has room for nine.
    let insert = |id| {
        let sql = [[format!("INSERT INTO {} VALUES ({id}, 0)", database.table)]];
        json!({ "name": format!("b{id}"), "resource": "d", "sql": sql })
    };
    let wide = json!({ "branches": Vec::from_iter((10..19).map(insert)) });
    let done = a.post("/v1/transactions", wide).await;
    assert_eq!(done.status, 200, "{done:?}");

    let warns = async || {
        let checked = a.post("/v1/resources/d:check", Json::Null).await;
        checked.body.to_string().contains("connections_few")
    };
    assert!(!warns().await);
    let d = store.node("d", &flags).await;
    a.shows("/v1/cluster", |answer| is_even(&answer.body, 4)).await;
    assert!(warns().await);
    tokio::join!(a.stop(), b.stop(), c.stop(), d.stop());
}

#[tokio::test(flavor = "multi_thread")]
async fn connections_max_is_for_all_nodes_together() {
    connections_of_a_cluster(POSTGRES).await;
    connections_of_a_cluster(MYSQL).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_share_is_fenced_by_the_claim_of_another_store() {
    let (Some(first), Some(second)) = (Store::new(), Store::new()) else { return };
    let Some(database) = database(POSTGRES).await else { return };
    let cluster = format!("c{}", &second.schema[second.schema.len() - 8..]);
    let flags = [("resources.d.url", &*database.url), ("cluster", &cluster)];
    let original = first.node("a", &flags).await;
    // Its owner does not have the resource, so only the share can notice.
    second.spread(&flags[1..]).await;
    let owner = second.node("a", &flags[1..]).await;
    let share = second.start("b", &flags).await;
    share.shows("/readyz", |answer| answer.said() == (503, "not_alone")).await;
    let body = json!({ "branches": [database.add("add", "d", 1, 1)] });
    assert_eq!(original.post("/v1/transactions", body).await.status, 200);
    tokio::join!(original.stop(), owner.stop(), share.stop());
}
