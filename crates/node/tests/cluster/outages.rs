//! A store that is down, and an owner that does not know yet that it was deposed.

use std::time::Duration;

use handfast_log::LogError;
use handfast_node::{Node, context::Unlimited};
use handfast_storage::Memory;
use handfast_wire::{self as wire, Outcome};
use serde_json::json;

use super::{
    LONG, acquire, begin, code, config, from, open, saga, soon,
    store::{State, Store},
    until,
};

async fn node() -> (Node, std::sync::Arc<Store>, Memory) {
    let memory = Memory::new().with_epochs();
    let store = Store::open(&memory, State::default());
    let node = open(&config(&[("limits.wait_ms_max", "1000")]), store.clone()).await;
    until(async || node.is_ready()).await;
    (node, store, memory)
}

fn event() -> wire::AppendEvents {
    from(json!({ "events": [{ "stream": "s", "type": "Seen", "data": {} }] }))
}

#[tokio::test]
async fn nobody_waits_for_a_store_that_is_down() {
    let (node, store, _) = node().await;
    // These are taken before the node knows.
    store.way.change(|state| state.blocks = true);
    let mut waiting = Box::pin(begin(node.clone(), saga("taken")));
    let mut locking = Box::pin(acquire(node.clone(), json!({ "request": "r" })));
    let mut looking = Box::pin(node.transactions().show("other"));
    assert!(futures_util::poll!(&mut waiting).is_pending());
    assert!(futures_util::poll!(&mut locking).is_pending());
    assert!(futures_util::poll!(&mut looking).is_pending());
    store.way.set_down(true);
    for refused in [
        code(begin(node.clone(), saga("new")).await),
        code(acquire(node.clone(), json!({})).await),
        code(node.keys().show("scope", "key").await),
        code(node.events().append(event()).await),
        code(node.sagas().list().await),
    ] {
        assert_eq!(refused, "store_unavailable");
    }
    assert!(!node.is_ready());
    let all = async { tokio::join!(waiting, locking, looking, node.metrics()) };
    let (waiting, locking, looking, metrics) = soon(all).await;
    assert_eq!(waiting.unwrap().outcome, Outcome::Unknown);
    assert_eq!((&*code(locking), &*code(looking)), ("not_written", "busy"));
    assert!(metrics.contains("handfast_locks_granted"));

    store.way.set_down(false);
    assert!(node.is_ready());
    node.transactions().show("taken").await.expect("it was not lost");
    assert_eq!(code(node.transactions().show("new").await), "no_such_transaction");
    acquire(node.clone(), json!({ "request": "r" })).await.expect("the repeat finds its lease");
}

#[tokio::test]
async fn leases_outlast_a_store_that_is_down() {
    let (node, store, _) = node().await;
    let ttl = Duration::from_millis(1_500);
    let ttl_ms = ttl.as_millis() as u64;
    node.events().append(event()).await.unwrap();
    node.groups().create("g", from(json!({}))).await.unwrap();
    let taken = node
        .groups()
        .take("g", from(json!({ "wait_ms": 5_000, "lease_ms": ttl_ms })), &Unlimited)
        .await;
    let taken = taken.unwrap().lease.expect("there is an event");
    let lease = acquire(node.clone(), json!({ "ttl_ms": ttl_ms })).await.unwrap();
    let run = node.keys().begin("scope", "key", from(json!({ "lease_ms": ttl_ms }))).await.unwrap();
    let wire::BegunKey::Running(run) = run else { panic!("the key is new") };

    store.way.set_down(true);
    tokio::time::sleep(ttl + ttl / 4).await;
    store.way.set_down(false);

    assert_eq!(code(acquire(node.clone(), json!({})).await), "lock_held");
    node.locks().renew(&lease.lease, from(json!({}))).await.unwrap();
    assert_eq!(node.keys().show("scope", "key").await.unwrap().state, wire::KeyState::Running);
    node.keys().renew("scope", "key", from(json!({ "owner": run.owner }))).await.unwrap();
    node.groups().renew("g", from(json!({ "lease": taken }))).await.unwrap();
    // A lease that nobody renews still ends.
    let next = acquire(node.clone(), json!({ "wait_ms": 20_000 })).await.unwrap();
    assert!(next.token > lease.token);
}

#[tokio::test]
async fn a_transaction_that_was_refused_in_an_outage_keeps_no_lock() {
    let (node, store, _) = node().await;
    let lease = acquire(node.clone(), json!({ "ttl_ms": 60_000 })).await.unwrap();
    let mut wanted = saga("refused");
    (wanted["locks"], wanted["lock_wait_ms"]) = (json!(["door"]), 20_000.into());
    let refused = tokio::spawn(begin(node.clone(), wanted));
    until(async || node.metrics().await.contains("handfast_lock_requests_waiting 1")).await;
    // The turn that grants it the lock is written only after the outage.
    store.way.change(|state| state.blocks = true);
    let mut releasing = Box::pin(node.locks().release(&lease.lease));
    assert!(futures_util::poll!(&mut releasing).is_pending());
    store.way.set_down(true);
    assert_eq!(code(soon(refused).await.unwrap()), "busy");

    store.way.set_down(false);
    acquire(node.clone(), json!({ "wait_ms": 10_000 })).await.expect("the lock is free");
}

#[tokio::test]
async fn what_an_operator_has_taken_away_is_never_reported_as_refused() {
    let (node, store, _) = node().await;
    acquire(node.clone(), json!({ "ttl_ms": 60_000 })).await.unwrap();
    node.keys().begin("scope", "key", from(json!({ "lease_ms": 60_000 }))).await.unwrap();
    store.way.change(|state| state.blocks = true);
    let why = || json!({ "reason": "it hangs" });
    let mut lock = Box::pin(node.locks().take_away("door", from(why()), "a test"));
    let mut key = Box::pin(node.keys().release("scope", "key", from(why()), "a test"));
    assert!(futures_util::poll!(&mut lock).is_pending());
    assert!(futures_util::poll!(&mut key).is_pending());
    // Both are written, and then nothing can be read.
    store.way.change(|state| (state.blocks, state.is_down) = (false, true));
    assert_eq!([code(lock.await), code(key.await)], ["not_written"; 2]);
}

#[tokio::test]
async fn a_node_closes_while_its_store_is_down() {
    let (node, store, _) = node().await;
    store.way.change(|state| state.blocks = true);
    let mut waiting = Box::pin(begin(node.clone(), saga("taken")));
    assert!(futures_util::poll!(&mut waiting).is_pending());
    store.way.set_down(true);
    soon(node.close(Duration::ZERO)).await;
    assert_eq!(waiting.await.unwrap().outcome, Outcome::Unknown);
}

#[tokio::test]
async fn a_deposed_node_answers_nothing_from_memory() {
    type Ask = fn(Node) -> futures_util::future::BoxFuture<'static, String>;
    let asks: [Ask; 4] = [
        |node| Box::pin(async move { code(node.sagas().list().await) }),
        |node| Box::pin(async move { code(node.sagas().show("new", None).await) }),
        |node| {
            Box::pin(async move { code(node.events().read_all(from(json!({})), &Unlimited).await) })
        },
        |node| {
            let branch = format!("hf1_{}_2_10_0", node.coordinator().cluster());
            Box::pin(async move { code(node.transactions().inquire(&branch).await) })
        },
    ];
    for ask in asks {
        let (node, store, memory) = node().await;
        // So the partitions do not notice the successor.
        store.way.change(|state| state.blocks = true);
        let mut waiting = Box::pin(begin(node.clone(), saga("taken")));
        assert!(futures_util::poll!(&mut waiting).is_pending());
        let _successor = memory.open();
        assert_eq!(ask(node.clone()).await, "stopping");
        assert!(matches!(*soon(node.failed()).await, LogError::Deposed { .. }));
        soon(node.close(LONG)).await;
        assert_eq!(waiting.await.unwrap().outcome, Outcome::Unknown);
    }
}
