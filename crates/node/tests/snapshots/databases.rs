//! Snapshots and cuts of PostgreSQL and MariaDB or MySQL.

use std::{sync::Arc, time::Duration};

use handfast_node::{Config, Node};
use handfast_storage::{Memory, Storage as _};
use handfast_wire as wire;
use serde_json::{Value, json};

use super::{begin, read, soon};
use crate::cluster::databases::Databases;

/// `checking` is PostgreSQL, and `savings` is the other database.
async fn world() -> Option<(Node, Databases)> {
    let storage = Arc::new(Memory::new().open());
    let databases = Databases::new(storage.cluster()).await?;
    databases.rename("account", "balance").await;
    let urls = ["checking", "savings"].iter().zip(&databases.urls);
    let flags: Vec<_> =
        urls.map(|(name, (_, url))| (format!("resources.{name}.url"), url.clone())).collect();
    let config = Config::load(None, std::iter::empty(), &flags).unwrap();
    Some((Node::open(&config, storage).await.unwrap(), databases))
}

fn audit() -> Value {
    json!({"isolation": "snapshot", "branches": [
      {"name": "a", "resource": "checking",
        "sql": [["SELECT sum(balance) FROM account", [], {"returns": true}]]},
      {"name": "b", "resource": "savings",
        "sql": [["SELECT sum(balance) FROM account", [], {"returns": true}]]}]})
}

async fn transfer(node: &Node, id: u8, ack: &str) {
    let branch = |name, by| {
        let sql = format!("UPDATE account SET balance = balance + {by} WHERE id = {id}");
        json!({ "name": name, "resource": name, "sql": [[sql]] })
    };
    let branches = [branch("checking", -1), branch("savings", 1)];
    let wanted = json!({ "ack": ack, "timeout_ms": 30_000, "branches": branches });
    assert_eq!(begin(node, wanted).await.unwrap().outcome, wire::Outcome::Committed);
}

#[tokio::test]
async fn every_audit_beside_transfers_is_right() {
    let Some((node, databases)) = world().await else { return };
    let work = async |id| {
        for answered in 1..=15 {
            transfer(&node, id, if answered == 15 { "applied" } else { "decided" }).await;
            let sums = read(node.clone(), audit()).await;
            assert!(sums[0] == -sums[1] && sums[1] >= answered, "{sums:?} after {answered}");
        }
    };
    tokio::join!(work(1), work(2), work(3));
    for resource in ["checking", "savings"] {
        let sql = [["UPDATE account SET balance = 0"]];
        let write = json!({ "name": "w", "resource": resource, "sql": sql });
        let answer = begin(&node, json!({ "isolation": "snapshot", "branches": [write] })).await;
        assert_eq!(answer.unwrap().state, wire::State::Aborted);
    }
    assert_eq!(read(node.clone(), audit()).await, [-45, 45]);
    node.close(Duration::ZERO).await;
    databases.remove().await;
}

#[tokio::test]
async fn an_application_joins_a_cut_until_it_is_released() {
    let Some((node, databases)) = world().await else { return };
    let take = async |resources: &[&str], keep_ms, timeout_ms| {
        let resources = resources.iter().map(|name| (*name).into()).collect();
        let wanted = wire::TakeCut { resources, keep_ms, timeout_ms: Some(timeout_ms) };
        node.transactions().take_cut(wanted).await.map_err(|problem| problem.wire().code.clone())
    };
    for (resources, code) in [
        (&["checking", "savings"][..], "bad_isolation"),
        (&["checkin"], "unknown_resource"),
        (&[], "wrong_shape"),
    ] {
        assert_eq!(take(resources, None, 30_000).await.unwrap_err(), code);
    }
    transfer(&node, 1, "decided").await;
    let cut = take(&["checking", "events"], Some(600_000), 30_000).await.unwrap();
    assert_eq!(cut.resources["events"].position, Some(0));
    transfer(&node, 1, "applied").await;

    let connect = tokio_postgres::connect(&databases.urls[0].1, tokio_postgres::NoTls);
    let (own, driver) = connect.await.unwrap();
    tokio::spawn(driver);
    let join = cut.resources["checking"].begin.join(";");
    own.batch_execute(&join).await.unwrap();
    let sum = own.query_one("SELECT sum(balance) FROM account", &[]).await.unwrap();
    assert_eq!(sum.get::<_, i64>(0), -1);

    // The second place is free again when its cut expires.
    take(&["checking"], Some(1), 30_000).await.unwrap();
    take(&["checking"], Some(600_000), 30_000).await.unwrap();
    assert_eq!(take(&["checking"], None, 1).await.unwrap_err(), "busy");
    node.transactions().release_cut(&cut.id).await.unwrap();
    soon(async { while own.batch_execute(&format!("ROLLBACK; {join}")).await.is_ok() {} }).await;
    drop(own);
    node.close(Duration::ZERO).await;
    databases.remove().await;
}
