//! Claims by epoch on real databases, take-overs and hand-overs.

use std::{
    sync::{Arc, mpsc},
    time::Duration,
};

use handfast_log::LogError;
use handfast_node::{Config, Node, coordinator::OperatorCommand};
use handfast_participants::{Epoch, EpochClaim, Start};
use handfast_storage::{Memory, Storage};
use handfast_wire::Outcome;
use serde_json::{Value, json};
use tokio::{runtime::Builder, sync::oneshot};

use super::{
    LONG, acquire, begin, code, config,
    databases::Databases,
    from, open, saga, soon,
    store::{State, Store},
    until,
};

/// A storage, its databases, and the settings of its nodes. Only the searches for orphans right
/// after a start can happen during a test.
async fn world() -> Option<(Memory, Databases, Config)> {
    let memory = Memory::new().with_epochs();
    let databases = Databases::new(memory.open().cluster()).await?;
    let [(pg, pg_url), (my, my_url)] = &databases.urls;
    let config = config(&[(pg, pg_url), (my, my_url), ("recovery_interval_ms", "60000")]);
    Some((memory, databases, config))
}

/// Adds 1 to a row in each of these databases.
fn add(gid: &str, id: u8, resources: &[&str], hold: bool) -> Value {
    let sql = format!("UPDATE t SET v = v + 1 WHERE id = {id}");
    let branch = |name: &&str| json!({ "name": name, "resource": name, "sql": [[sql]] });
    let branches: Vec<_> = resources.iter().map(branch).collect();
    json!({ "gid": gid, "hold": hold, "ack": "applied", "branches": branches })
}

async fn commit(node: &Node, gid: &str, id: u8) {
    let done = begin(node.clone(), add(gid, id, &["pg", "my"], false)).await.unwrap();
    assert_eq!(done.outcome, Outcome::Committed, "{done:?}");
}

#[tokio::test]
async fn a_successor_finishes_what_a_paused_owner_holds() {
    let Some((memory, databases, config)) = world().await else { return };
    let runtime = Builder::new_multi_thread().worker_threads(1).enable_all().build().unwrap();
    let (for_old, storage) = (config.clone(), Arc::new(memory.open()));
    let old = runtime.spawn(async move { open(&for_old, storage).await }).await.unwrap();
    // Row 1 is prepared, and MariaDB keeps the branch with its session.
    begin(old.clone(), add("prepared", 1, &["pg", "my"], true)).await.unwrap();
    // Row 2 is locked by branches that still work.
    let working =
        [("pg", "SELECT pg_sleep(25)"), ("my", "SELECT SLEEP(25)")].map(|(name, wait)| {
            let mut wanted = add(name, 2, &[name], false);
            wanted["branches"][0]["sql"].as_array_mut().unwrap().push(json!([wait]));
            wanted["branches"][0]["statement_timeout_ms"] = 28_000.into();
            wanted["timeout_ms"] = 29_000.into();
            tokio::spawn(begin(old.clone(), wanted))
        });
    until(async || databases.locked(2).await == [true; 2]).await;
    assert_eq!(databases.locked(1).await, [true; 2]);
    let ((resume, resumed), (pauses, paused)) = (mpsc::channel::<()>(), oneshot::channel());
    runtime.spawn(async move { (pauses.send(()), resumed.recv()) });
    paused.await.unwrap();

    let new = open(&config, Arc::new(memory.open())).await;
    assert_eq!(new.why_inactive().await, None);
    until(async || new.is_ready()).await;
    assert_eq!([databases.locked(1).await, databases.locked(2).await], [[false; 2]; 2]);
    commit(&new, "prepared", 1).await;
    commit(&new, "after", 2).await;

    drop(resume);
    assert!(matches!(*soon(old.failed()).await, LogError::Deposed { .. }));
    for caller in working {
        assert_eq!(caller.await.unwrap().unwrap().outcome, Outcome::Unknown);
    }
    soon(old.close(LONG)).await;
    runtime.shutdown_background();
    assert_eq!([databases.values(1).await, databases.values(2).await], [[1; 2]; 2]);
    commit(&new, "last", 3).await;
    new.close(LONG).await;
    databases.remove().await;
}

#[tokio::test]
async fn a_later_epoch_at_a_resource_deposes() {
    let Some((memory, databases, config)) = world().await else { return };
    let store = Store::open(&memory, State::default());
    let old = open(&config, store.clone()).await;
    until(async || old.is_ready()).await;
    // So only the resources tell it.
    store.way.change(|state| state.blocks = true);
    let new = open(&config, Arc::new(memory.open())).await;
    assert!(matches!(*soon(old.failed()).await, LogError::Deposed { .. }));
    soon(old.close(LONG)).await;
    commit(&new, "t", 1).await;
    new.close(LONG).await;
    databases.remove().await;
}

#[tokio::test]
async fn a_late_claim_lowers_no_epoch() {
    let Some((memory, databases, config)) = world().await else { return };
    let [first, second] = [1, 2].map(|number| Epoch { number, id: 7, progress: 0 });
    for settings in config.resources(memory.open().cluster(), Start::default()) {
        let resource = handfast_participants::open(settings).unwrap();
        let claim = async |ours, replaces| resource.claim_epoch(ours, replaces).await.unwrap();
        assert_eq!(claim(first, vec![]).await, EpochClaim::Ours);
        assert_eq!(claim(second, vec![]).await, EpochClaim::Others(vec![first]));
        assert_eq!(claim(second, vec![first]).await, EpochClaim::Ours);
        let renewed = Epoch { progress: 9, ..second };
        assert_eq!(claim(renewed, vec![]).await, EpochClaim::Ours);
        assert_eq!(claim(first, vec![renewed]).await, EpochClaim::Others(vec![renewed]));
        assert_eq!(resource.in_doubt().await.unwrap().later, Some(2), "a directory sees it too");
        resource.close().await;
    }
    databases.remove().await;
}

#[tokio::test]
async fn another_store_or_an_old_copy_is_fenced_and_touches_nothing() {
    let Some((memory, databases, config)) = world().await else { return };
    let at = |progress| State { progress, ..State::default() };
    let owner = open(&config, Store::open(&memory, at(5))).await;
    let other = Memory::of_cluster(owner.storage().cluster().clone()).with_epochs();
    // Its epoch is the later one.
    (0..3).for_each(|_| drop(other.open()));
    let stranger = open(&config, Arc::new(other.open())).await;
    assert_eq!(code(acquire(stranger.clone(), json!({})).await), "not_alone");
    begin(owner.clone(), add("held", 1, &["pg", "my"], true)).await.unwrap();

    let copy = open(&config, Store::open(&memory, at(4))).await;
    assert_eq!(code(acquire(copy.clone(), json!({})).await), "not_alone");
    assert_eq!(databases.locked(1).await, [true; 2]);

    let whole = open(&config, Store::open(&memory, at(5))).await;
    until(async || whole.is_ready()).await;
    commit(&whole, "t", 1).await;
    for node in [owner, stranger, copy, whole] {
        node.close(Duration::ZERO).await;
    }
    databases.remove().await;
}

#[tokio::test]
async fn data_moves_from_a_directory_into_a_store_and_back() {
    let Some((memory, databases, config)) = world().await else { return };
    for (gid, hides_epochs) in [("a", true), ("b", false), ("c", true), ("d", false)] {
        let store = Store::open(&memory, State { hides_epochs, ..State::default() });
        let node = open(&config, store).await;
        commit(&node, gid, 1).await;
        node.close(LONG).await;
    }
    assert_eq!(databases.values(1).await, [4; 2]);
    databases.remove().await;
}

#[tokio::test]
async fn no_request_fails_because_of_a_hand_over() {
    let Some((memory, databases, config)) = world().await else { return };
    let old = open(&config, Arc::new(memory.open())).await;
    begin(old.clone(), add("held", 1, &["pg", "my"], true)).await.unwrap();
    let lease = acquire(old.clone(), json!({ "ttl_ms": 60_000 })).await.unwrap();
    let wanted = json!({ "request": "next", "wait_ms": 25_000 });
    let locking = tokio::spawn(acquire(old.clone(), wanted.clone()));
    let running = tokio::spawn(begin(old.clone(), saga("saga")));
    until(async || old.metrics().await.contains("handfast_lock_requests_waiting 1")).await;
    until(async || old.transactions().show("saga").await.is_ok()).await;

    let mut handing_over = Box::pin(old.hand_over(2 * LONG));
    let early = tokio::time::timeout(Duration::from_millis(500), &mut handing_over).await;
    assert!(early.is_err(), "it waits for the held transaction");
    assert_eq!(code(begin(old.clone(), saga("new")).await), "stopping");
    let command = OperatorCommand::Commit(from(json!({})));
    let held = old.transactions().command("held", command, "a test").await.unwrap();
    assert_eq!(held.outcome, Outcome::Committed);
    soon(handing_over).await;
    assert_eq!(databases.values(1).await, [1; 2]);
    assert_eq!(code(locking.await.unwrap()), "stopping");
    let running = running.await.unwrap().unwrap();
    assert_eq!((&*running.gid, running.outcome), ("saga", Outcome::Unknown));

    let new = open(&config, Arc::new(memory.open())).await;
    assert_eq!(new.transactions().show("saga").await.unwrap().outcome, Outcome::Unknown);
    new.locks().release(&lease.lease).await.expect("the lease has lasted");
    assert!(acquire(new.clone(), wanted).await.unwrap().token > lease.token);
    new.close(Duration::ZERO).await;
    databases.remove().await;
}

#[tokio::test]
async fn a_take_over_reads_no_stream_by_itself() {
    let (memory, config) = (Memory::new().with_epochs(), config(&[]));
    let old = open(&config, Arc::new(memory.open())).await;
    for number in 0..20 {
        let tell = json!({ "name": "tell", "resource": "silent", "kind": "deliver",
            "do": "POST /told", "order_key": "k" });
        let ordered = json!({ "ack": "decided", "branches": [tell] });
        assert_eq!(begin(old.clone(), ordered).await.unwrap().outcome, Outcome::Committed);
        let mut saga = saga(&format!("s{number}"));
        (saga["wait"], saga["locks"]) = ("none".into(), json!([format!("l{number}")]));
        begin(old.clone(), saga).await.unwrap();
    }
    old.close(Duration::ZERO).await;
    let store = Store::open(&memory, State::default());
    let new = open(&config, store.clone()).await;
    until(async || new.is_ready()).await;
    assert_eq!(store.way.state().single_reads, 0);
    assert_eq!(new.locks().list(from(json!({}))).await.unwrap().locks.len(), 20);
}
