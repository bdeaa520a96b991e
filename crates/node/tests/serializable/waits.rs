//! Who waits for whom, and how waits end.

use std::sync::atomic::{AtomicUsize, Ordering};

use handfast_node::{Problem, context::Permit};

use super::{bank::Connection, *};

fn transfer(gid: &str, id: u8) -> Value {
    let branch = |resource: &str, change: &str| {
        let text = format!("UPDATE account SET balance = balance {change} WHERE id = {id}");
        json!({"name": resource, "resource": resource, "sql": [[text, [], {"rows": 1}]]})
    };
    let branches = [branch("a", "- 1"), branch("b", "+ 1")];
    json!({"gid": gid, "isolation": "serializable", "branches": branches})
}

fn held(request: Value) -> Value {
    with(request, json!({"hold": true}))
}

#[tokio::test]
async fn keyed_transfers_run_side_by_side_and_pass_no_other_waiter() {
    let Some(bank) = Bank::new(MYSQL).await else { return };
    let node = bank.open(&[]).await;
    assert_eq!(begin(&node, held(transfer("first", 1))).await.state, wire::State::Held);
    assert_eq!(end(&begin(&node, transfer("beside", 2)).await), "committed");

    begin(&node, with(opening(10, false), json!({"wait": "none"}))).await;
    until_waiting(&node, "a", 1).await;
    // Its caller goes away, and asks again later.
    tokio::select! {
        known = begin(&node, transfer("behind", 2)) => panic!("{known:?}"),
        () = until_waiting(&node, "a", 2) => {}
    }
    begin(&node, with(transfer("behind", 2), json!({"wait": "none"}))).await;
    abort(&node, "open-10").await;
    assert_eq!(end(&begin(&node, transfer("behind", 2)).await), "committed");
    commit(&node, "first").await;
    all_ended(&node).await;
    let balance = "SELECT balance FROM account WHERE id = 2";
    assert_eq!(Connection::to(&bank.urls[1]).await.number(balance).await, 102);
    bank.remove(node).await;
}

#[tokio::test]
async fn a_wait_that_is_too_long_names_the_holder_also_at_another_name_of_its_database() {
    let Some(bank) = Bank::new(MYSQL).await else { return };
    let node = bank.open(&[("resources.same.url", &bank.urls[0])]).await;
    let open = json!({"gid": "slow", "open": true, "isolation": "serializable"});
    begin(&node, open.clone()).await;
    sessions::add(&node, "slow", "a").await.unwrap();
    // A repeated request must not end the locks of the first.
    begin(&node, open.clone()).await;
    begin(&node, with(open, json!({"gid": "late", "timeout_ms": 50}))).await;
    let refused = sessions::add(&node, "late", "same").await.unwrap_err();
    let wire::Problem { code, detail, retryable, .. } = refused.wire();
    assert_eq!((&**code, *retryable), ("resource_locked", true));
    assert!(detail.ends_with("the lock of `a`, which `slow` holds"), "{detail}");
    let metrics = node.metrics().await;
    assert!(metrics.contains("resource_lock_refusals_total{code=\"resource_locked\"} 1\n"));
    until_waiting(&node, "a", 0).await;

    // Only the request that may wait gives up its place.
    let permit = Counting::default();
    for (gid, waits) in [("slow", 0), ("late", 1)] {
        node.transactions().make_room(gid, &permit).await.unwrap();
        assert_eq!(permit.0.load(Ordering::Relaxed), waits);
    }
    let plain = from(with(transfer("plain", 1), json!({"timeout_ms": 300})));
    let plain = node.transactions().begin(plain, &Trace::default(), &permit).await.unwrap();
    assert_eq!((plain.outcome, permit.0.load(Ordering::Relaxed)), (Outcome::Aborted, 2));
    abort(&node, "slow").await;
    abort(&node, "late").await;
    bank.remove(node).await;
}

#[derive(Default)]
struct Counting(AtomicUsize);

impl Permit for Counting {
    fn wait(&self) -> Result<(), Problem> {
        self.0.fetch_add(1, Ordering::Relaxed);
        Ok(())
    }
}

/// All want one row and the same few connections, at a level at which they collide.
#[tokio::test]
async fn locks_and_the_queue_never_wait_for_each_other() {
    let Some(bank) = Bank::new(MYSQL).await else { return };
    let level = "ALTER ROLE CURRENT_USER SET default_transaction_isolation = 'repeatable read'";
    Connection::to(&bank.urls[0]).await.run(level).await;
    let flags = [("resources.a.connections_max", "2"), ("resources.b.connections_max", "2")];
    let node = bank.open(&flags).await;
    let request = |at: usize| {
        let mut request = transfer(&format!("t{at}"), 1);
        match at % 4 {
            0 => drop(request.as_object_mut().unwrap().remove("isolation")),
            1 => request["branches"][0]["sql"].as_array_mut().unwrap().push(json!([RICH])),
            _ => {}
        }
        request
    };
    let all = join_all((0..24).map(|at| begin(&node, request(at)))).await;
    assert_eq!(all.iter().map(end).collect::<Vec<_>>(), ["committed"; 24]);
    all_ended(&node).await;
    let balance = "SELECT balance FROM account WHERE id = 1";
    assert_eq!(Connection::to(&bank.urls[0]).await.number(balance).await, 76);
    let metrics = node.metrics().await;
    assert!(metrics.contains("handfast_resource_lock_holders{resource=\"a\"} 0\n"), "{metrics}");
    bank.remove(node).await;
}
