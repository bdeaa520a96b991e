//! A database joins a running node, or a running cluster.

use std::sync::atomic::{AtomicU32, Ordering::Relaxed};

use futures_util::future::join_all;
use handfast_client::{
    Error, Handfast, Outcome, params,
    wire::{AckWhen, NodeRole},
};
use rustix::process::Signal;

use super::{Settings, client, metrics, token};
use crate::kill::{
    node::LEASE,
    process::Process,
    store::{self, sql},
    until,
};

/// The databases of one server, each with a table of gids.
struct Databases(String);

impl Databases {
    async fn create(server: &str) -> Self {
        let databases = Self(server.rsplit_once('/').unwrap().0.into());
        for name in ["a", "m", "z"] {
            sql(server, &format!("CREATE DATABASE {name}")).await.unwrap();
            databases.sql(name, "CREATE TABLE entry (gid text PRIMARY KEY)").await;
        }
        databases
    }

    async fn sql(&self, name: &str, text: &str) -> Vec<String> {
        sql(&format!("{}/{name}", self.0), text).await.unwrap()
    }

    async fn gids(&self, name: &str, like: &str) -> Vec<String> {
        self.sql(name, &format!("SELECT gid FROM entry WHERE gid LIKE '{like}' ORDER BY 1")).await
    }

    async fn prepared(&self, name: &str) -> usize {
        let text = "SELECT gid FROM pg_prepared_xacts WHERE database = current_database()";
        self.sql(name, text).await.len()
    }

    fn settings(&self, names: &[&str]) -> String {
        names
            .iter()
            .map(|name| format!("[resources.{name}]\nurl = '{}/{name}'\n", self.0))
            .collect()
    }
}

async fn becomes(node: &Handfast, role: NodeRole) {
    let has_it = async || node.cluster().await.ok().filter(|status| status.role == role);
    until(async || has_it().await.ok_or(format!("it is not {role:?}"))).await.unwrap();
}

/// Enters a gid at `m` and another database.
async fn enter(hf: &Handfast, gid: &str, other: &str) -> Result<Outcome, Error> {
    let insert = "INSERT INTO entry VALUES ($1)";
    let both = hf.transaction(gid).sql("m", "m", insert, params![gid]);
    both.sql(other, other, insert, params![gid]).ack(AckWhen::Applied).run().await
}

#[tokio::test]
async fn a_database_is_added_under_load_and_outlives_a_kill() {
    let Some(server) = store::start() else { return };
    let (databases, directory) =
        (Databases::create(&server.url).await, tempfile::tempdir().unwrap());
    let settings = Settings::new(directory.path(), "node", &databases.settings(&["m", "z"]));
    let mut node = Process::new(directory.path(), "node", &settings.words());
    node.start(&[]).await.unwrap();
    let (hf, at_new, at_old) =
        (client(&node.url, "operator"), AtomicU32::new(0), AtomicU32::new(0));
    let hf = hf.with_timeout(std::time::Duration::from_secs(3));
    let is_killed = std::cell::Cell::new(false);
    let work = async |worker: usize| {
        // The new name comes before the others, which must keep their places.
        let (other, count) = [("a", &at_new), ("z", &at_old)][worker % 2];
        let mut committed = Vec::new();
        for gid in (0..).map(|n| format!("{other}-{worker}-{n}")).take_while(|_| !is_killed.get()) {
            match enter(&hf, &gid, other).await {
                Ok(Outcome::Committed(_)) => committed.push((count.fetch_add(1, Relaxed), gid).1),
                Err(Error::BadRequest(_) | Error::NotFound(_)) if other == "a" => {}
                other => assert!(is_killed.get(), "{gid}: {other:?}"),
            }
        }
        committed
    };
    let reaches = async |count: &AtomicU32| {
        until(async || (count.load(Relaxed) >= 20).then_some(()).ok_or("no commits".into())).await
    };
    let add_and_kill = async {
        reaches(&at_old).await.unwrap();
        settings.write(&databases.settings(&["a", "m", "z"]));
        reaches(&at_new).await.unwrap();
        assert!(metrics(&node).contains(r#"handfast_resource_up{resource="a"} 1"#));
        is_killed.set(true);
        node.signal(Signal::KILL);
        node.died().await.unwrap();
        node.start(&[]).await.unwrap();
    };
    let (committed, ()) = tokio::join!(join_all((0..6).map(work)), add_and_kill);
    for name in ["a", "m", "z"] {
        let is_clear = async || (databases.prepared(name).await == 0).then_some(());
        until(async || is_clear().await.ok_or(name.into())).await.unwrap();
    }
    assert_eq!(databases.gids("a", "%").await, databases.gids("m", "a-%").await);
    assert_eq!(databases.gids("z", "%").await, databases.gids("m", "z-%").await);
    let all = databases.gids("m", "%").await;
    assert!(committed.concat().iter().all(|gid| all.contains(gid)));
}

#[tokio::test]
async fn what_an_earlier_start_left_at_a_new_database_counts_before_its_first_use() {
    let Some(server) = store::start() else { return };
    let (databases, directory) =
        (Databases::create(&server.url).await, tempfile::tempdir().unwrap());
    let (with, without) = (databases.settings(&["a", "m"]), databases.settings(&["m"]));
    let settings = Settings::new(directory.path(), "node", &with);
    let mut node = Process::new(directory.path(), "node", &settings.words());
    let hf = client(&node.url, "operator");
    let mut dies_and_gets_it_back = async |stop: &str| {
        node.start(&[("HANDFAST_KILL_AT", stop.into())]).await.unwrap();
        tokio::select! { _ = enter(&hf, stop, "a") => {} died = node.died() => died.unwrap() }
        node.died().await.unwrap();
        settings.write(&without);
        node.start(&[]).await.unwrap();
        assert_eq!(databases.prepared("a").await, 1);
        settings.write(&with);
        assert!(hf.reload_config().await.unwrap().starting.is_empty());
        if stop == "before_sync" {
            node.signal(Signal::TERM);
            node.ended().await.unwrap();
        }
    };
    dies_and_gets_it_back("before_sync").await;
    assert_eq!((databases.prepared("a").await, databases.gids("a", "%").await.len()), (0, 0));

    dies_and_gets_it_back("before_commit.1").await;
    // Its commit is applied at `m`, and at `a` only with its next try. No snapshot may show that.
    let read = async |rows_at_a| {
        let all = "SELECT gid FROM entry";
        let both = hf.new_transaction().sql("m", "m", all, params![]).expect_rows(1);
        both.sql("a", "a", all, params![]).expect_rows(rows_at_a).snapshot().run().await
    };
    let torn = read(0).await;
    assert!(!torn.as_ref().is_ok_and(Outcome::is_committed), "{torn:?}");
    let is_read = async || read(1).await.ok().filter(Outcome::is_committed);
    until(async || is_read().await.map(drop).ok_or("no snapshot".into())).await.unwrap();
    assert_eq!(databases.gids("a", "%").await, ["before_commit.1"]);
}

#[tokio::test]
async fn each_node_of_a_cluster_reloads_itself_and_a_standby_takes_over_with_that() {
    let Some(server) = store::start() else { return };
    let (databases, directory) =
        (Databases::create(&server.url).await, tempfile::tempdir().unwrap());
    let [(of_owner, mut owner), (of_standby, mut standby)] = ["owner", "standby"].map(|name| {
        let text = databases.settings(&["m"]) + &token("old", "write");
        let settings = Settings::new(directory.path(), name, &text);
        let mut node = Process::without_data(&settings.words());
        node.set("HANDFAST_STORE_URL", &server.url);
        node.set("HANDFAST_STORE_DURABILITY", "single");
        node.set(LEASE, "600000");
        (settings, node)
    });
    owner.start(&[]).await.unwrap();
    standby.start(&[]).await.unwrap();
    let [at_owner, at_standby] = [&owner, &standby].map(|node| client(&node.url, "operator"));
    becomes(&at_standby, NodeRole::Standby).await;

    of_standby.write("[resources.a]\nurl = 'postgres://127.0.0.1:1/a?nonsense=1'");
    assert_eq!(
        at_standby.reload_config().await.unwrap_err().problem().unwrap().code,
        "config_refused"
    );
    assert!(metrics(&standby).contains("\nhandfast_config_reload_failed 1\n"));
    assert!(metrics(&owner).contains("\nhandfast_config_reload_failed 0\n"));

    let next = databases.settings(&["a", "m"]) + &token("new", "write");
    of_standby.write(&next);
    at_standby.reload_config().await.unwrap();
    assert!(client(&standby.url, "old").resources().await.is_err());
    assert_eq!(client(&owner.url, "old").resources().await.unwrap().len(), 3);
    of_owner.write(&next);
    at_owner.reload_config().await.unwrap();
    let hf = client(&standby.url, "new");
    assert!(enter(&hf, "forwarded", "a").await.unwrap().is_committed());

    at_owner.hand_over().await.unwrap();
    becomes(&at_standby, NodeRole::Owner).await;
    owner.signal(Signal::KILL);
    assert!(enter(&hf, "taken-over", "a").await.unwrap().is_committed());
    of_standby.write(&(next + &databases.settings(&["z"])));
    at_standby.reload_config().await.unwrap();
    assert!(enter(&hf, "later", "z").await.unwrap().is_committed());
    assert_eq!(databases.gids("a", "%").await, ["forwarded", "taken-over"]);
}
