//! Snapshots and serializable transactions hold across nodes, also while blocks and the owner move.

use std::cell::Cell;

use futures_util::future::join_all;
use serde_json::{Value as Json, json};

use super::{
    nodes::{Member, Store},
    pair::is_even,
};
use crate::{
    deadlocks::Database,
    sessions::application::{OTHER_POSTGRES, POSTGRES},
};

/// Four callers repeat each of `kinds` of work while a node joins, the owner hands over, and a node
/// stops.
async fn while_moving(
    kinds: usize,
    work: impl AsyncFn(&Member, &[Database; 2], usize),
) -> Option<[Database; 2]> {
    let store = Store::new()?;
    let d0 = Database::new(POSTGRES.0, POSTGRES.1).await?;
    let databases = [d0, Database::new(OTHER_POSTGRES.0, OTHER_POSTGRES.1).await?];
    let flags = [("resources.d0.url", &*databases[0].url), ("resources.d1.url", &databases[1].url)];
    store.spread(&flags).await;
    let (a, b) = (store.node("a", &flags).await, store.node("b", &flags).await);
    a.shows("/v1/cluster", |answer| is_even(&answer.body, 2)).await;
    let has_moved = Cell::new(false);
    let callers = (0..4 * kinds).map(async |caller| {
        let mut rounds = 0;
        while rounds < 5 || !has_moved.get() {
            work([&a, &b][caller / kinds % 2], &databases, caller % kinds).await;
            rounds += 1;
        }
    });
    tokio::join!(join_all(callers), async {
        let c = store.node("c", &flags).await;
        a.shows("/v1/cluster", |answer| is_even(&answer.body, 3)).await;
        assert_eq!(a.post("/v1/cluster:handover", Json::Null).await.status, 200);
        c.stop().await;
        has_moved.set(true);
    });
    tokio::join!(a.stop(), b.stop());
    Some(databases)
}

async fn committed(at: &Member, mut body: Json) -> Json {
    body["timeout_ms"] = json!(60_000);
    let answer = at.post("/v1/transactions", body).await.body;
    assert_eq!(answer["outcome"], "committed", "{answer}");
    answer
}

#[tokio::test(flavor = "multi_thread")]
async fn serializable_transactions_of_all_nodes_take_turns() {
    let count = Cell::new(2);
    // Two that ran side by side would insert the same id.
    let insert = async |at: &Member, databases: &[Database; 2], _| {
        let branches = [0, 1].map(|number| {
            let (name, table) = (format!("d{number}"), &databases[number].table);
            let sql = format!("INSERT INTO {table} SELECT count(*) + 1, 0 FROM {table}");
            json!({ "name": name, "resource": name, "sql": [[sql]] })
        });
        let body = json!({ "isolation": "serializable", "ack": "applied", "branches": branches });
        committed(at, body).await;
        count.set(count.get() + 1);
    };
    for database in while_moving(1, insert).await.into_iter().flatten() {
        let last = database.run(&format!("SELECT max(id) FROM {}", database.table)).await;
        assert_eq!(last, Some(count.get()));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn keyed_statements_see_the_acknowledged_commits_of_all_nodes() {
    let last_id = Cell::new(2);
    let work = async |at: &Member, databases: &[Database; 2], _| {
        let id = last_id.replace(last_id.get() + 1) + 1;
        let keyed = |statement: &str| {
            let branches = [0, 1].map(|number| {
                let (name, table) = (format!("d{number}"), &databases[number].table);
                let sql = json!([statement.replace("account", table), [id], { "rows": 1 }]);
                json!({ "name": name, "resource": name, "sql": [sql] })
            });
            json!({ "isolation": "serializable", "timeout_ms": 60_000, "branches": branches })
        };
        let take = keyed("UPDATE account SET n = n - 1 WHERE id = $1 AND n >= 1");
        committed(at, keyed("INSERT INTO account VALUES ($1, 1)")).await;
        committed(at, take.clone()).await;
        assert_eq!(at.post("/v1/transactions", take).await.body["code"], "rows_mismatch");
    };
    while_moving(1, work).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn a_snapshot_has_each_transfer_of_any_node_whole_or_not_at_all() {
    let applied = Cell::new(0);
    let work = async |at: &Member, [d0, d1]: &[Database; 2], kind| {
        if kind == 0 {
            let branches = [d0.add("from", "d0", 1, -1), d1.add("to", "d1", 1, 1)];
            committed(at, json!({ "branches": branches })).await;
            return applied.set(applied.get() + 1);
        }
        let branches = [("d0", d0), ("d1", d1)].map(|(name, Database { table, .. })| {
            let sql = json!([format!("SELECT n FROM {table} WHERE id = 1"), [], {"returns": true}]);
            json!({ "name": name, "resource": name, "sql": [sql] })
        });
        let before = applied.get();
        let read = committed(at, json!({ "isolation": "snapshot", "branches": branches })).await;
        let [left, right] =
            ["d0", "d1"].map(|name| read["results"][name][0]["rows"][0][0].as_i64());
        assert!(left.map(|left| -left) == right && right >= Some(before), "{before}: {read}");
    };
    while_moving(2, work).await;
}
