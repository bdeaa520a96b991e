//! Sessions that want the rows of others. No timeout ends these waits within a test's time.

use serde_json::{Value as Json, json};

use super::application::{MYSQL, OTHER_POSTGRES, POSTGRES, Server, Site};
use crate::services::{ends, shows};

async fn patient(servers: [Server; 2]) -> Option<Site> {
    let timeouts = [
        ("resources.d0.lock_timeout_ms", "60000"),
        ("resources.d0.statement_timeout_ms", "60000"),
        ("resources.d1.lock_timeout_ms", "60000"),
        ("resources.d1.statement_timeout_ms", "60000"),
    ];
    Site::new(&servers, &timeouts).await
}

/// Starts an ordinary transaction, and returns when its first branch waits for a lock of `holder`.
async fn waits_for(site: &Site, holder: &str, branches: Json) {
    let body =
        json!({ "gid": "plain", "wait": "none", "timeout_ms": 60_000, "branches": branches });
    assert_eq!(site.world.post("/v1/transactions", body).await.status, 202);
    let lock = format!("`{holder}`, whose lock it waits for");
    shows(&site.world, "plain", |shown| shown["branches"][0]["waits_for"] == *lock).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn of_two_applications_in_opposite_order_the_later_gives_way() {
    for (other, restarts) in [(OTHER_POSTGRES, true), (MYSQL, false)] {
        let Some(mut site) = patient([POSTGRES, other]).await else { return };
        site.open("early").await;
        site.open("late").await;
        let (held, _lost) = (site.work("early", 0).await, site.work("late", 1).await);
        let mut early = site.begin("early", "s1", 1).await;
        let mut late = site.begin("late", "s0", 0).await;
        if restarts {
            site.world = site.world.restart().await;
        }
        let (won, lost) = tokio::join!(early.add(1), late.add(1));
        // After a restart, the node does not know which began first.
        let loser = if won.is_err() && restarts { "early" } else { "late" };
        let aborted = shows(&site.world, loser, |shown| shown["state"] == "aborted").await;
        let reason = &aborted["reason"];
        assert_eq!((&reason["code"], &reason["retryable"]), (&json!("deadlock"), &json!(true)));
        assert_ne!(won.is_ok(), lost.is_ok(), "{won:?} {lost:?}");
        if restarts {
            continue;
        }
        held.prepare().await;
        early.prepare().await;
        assert_eq!(site.tell("early", "commit").await.status, 200);
        ends(&site.world, "early", "committed").await;
        assert_eq!(site.rows().await, [1, 1]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn an_ordinary_transaction_gives_way_to_a_session_and_runs_again() {
    let Some(site) = patient([POSTGRES, OTHER_POSTGRES]).await else { return };
    let [one, other] = [&site.databases[0], &site.databases[1]];
    site.open("app").await;
    let first = site.work("app", 0).await;
    waits_for(&site, "app", json!([one.add("a", "d0", 1, 10), other.add("b", "d1", 1, 10)])).await;
    shows(&site.world, "plain", |shown| shown["branches"][1]["state"] == "prepared").await;
    site.work("app", 1).await.prepare().await;
    first.prepare().await;
    assert_eq!(site.tell("app", "commit").await.status, 200);
    ends(&site.world, "plain", "committed").await;
    assert_eq!(site.rows().await, [11, 11]);
}

#[tokio::test(flavor = "multi_thread")]
async fn its_sql_does_not_queue_behind_a_transaction_that_waits_for_its_session() {
    let Some(site) = patient([POSTGRES, MYSQL]).await else { return };
    let one = &site.databases[0];
    site.open("app").await;
    site.work("app", 0).await.prepare().await;
    // It has its turn for both rows, and has locked neither.
    let mut both = one.add("both", "d0", 1, 10);
    let second = one.add("", "", 2, 10)["sql"][0].clone();
    both["sql"].as_array_mut().unwrap().push(second);
    waits_for(&site, "app", json!([both])).await;
    assert_eq!(site.add("app", one.add("sql", "d0", 2, 1)).await.status, 200);
    let answer = site.tell("app", "commit").await;
    assert_eq!(answer.status, 200, "{}", answer.body);
    ends(&site.world, "plain", "committed").await;
    assert_eq!(one.holds().await, 11);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_session_commits_while_those_who_wait_for_it_have_all_connections() {
    for (server, other) in [(POSTGRES, MYSQL), (MYSQL, POSTGRES)] {
        let flags = [
            ("resources.d0.connections_max", "2"),
            ("resources.d0.lock_timeout_ms", "60000"),
            ("resources.d0.statement_timeout_ms", "60000"),
        ];
        let Some(site) = Site::new(&[server, other], &flags).await else { return };
        site.open("app").await;
        let application = site.work("app", 0).await;
        waits_for(&site, "app", json!([site.databases[0].add("a", "d0", 1, 10)])).await;
        site.session("app", "s0", 0).await;
        application.prepare().await;
        let answer = site.tell("app", "commit").await;
        assert_eq!(answer.status, 200, "{}", answer.body);
        ends(&site.world, "plain", "committed").await;
        assert_eq!(site.rows().await, [11, 0]);
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn branches_of_one_transaction_that_want_one_row_are_named() {
    let Some(site) = patient([POSTGRES, MYSQL]).await else { return };
    site.open("sql").await;
    site.work("sql", 0).await.prepare().await;
    site.add("sql", site.databases[0].add("same", "d0", 1, 1)).await;
    let answer = site.tell("sql", "commit").await;
    assert_eq!(answer.code(), "own_deadlock", "{}", answer.body);
    let detail = answer.body["detail"].as_str().unwrap();
    assert!(detail.contains("`same`") && detail.contains("`s0`"), "{detail}");
    for (at, gid) in [(0, "postgres"), (1, "mysql")] {
        site.open(gid).await;
        let _first = site.work(gid, at).await;
        // It fails, or gets the row from the first; either way it cannot commit.
        let _ = site.begin(gid, "second", at).await.add(1).await;
        let aborted = shows(&site.world, gid, |shown| shown["state"] == "aborted").await;
        assert_eq!(aborted["reason"]["code"], "own_deadlock");
    }
    assert_eq!(site.rows().await, [0, 0]);
}
