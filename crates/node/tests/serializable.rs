//! Serializable transactions on real databases. The rule: at most one account has more than 1000.
#![allow(clippy::unwrap_used)]

mod bank;
mod sessions;
mod visibility;
mod waits;

use std::time::Duration;

use futures_util::future::join_all;
use handfast_node::sagas::Start;
use handfast_node::{
    Node,
    context::Unlimited,
    coordinator::{OperatorCommand, checks::Trace},
};
use handfast_wire::{self as wire, Outcome};
use serde_json::{Value, json};

use self::bank::{Bank, MYSQL, POSTGRES};
use crate::from;

const RICH: &str = "SELECT count(*) FROM account WHERE balance > 1000";

fn with(mut request: Value, more: Value) -> Value {
    request.as_object_mut().unwrap().extend(from::<serde_json::Map<_, _>>(more));
    request
}

async fn begin(node: &Node, request: Value) -> wire::Transaction {
    node.transactions().begin(from(request), &Trace::default(), &Unlimited).await.unwrap()
}

async fn commit(node: &Node, gid: &str) {
    let command = OperatorCommand::Commit(from(json!({})));
    let known = node.transactions().command(gid, command, "a test").await.unwrap();
    assert_eq!(known.outcome, Outcome::Committed, "{known:?}");
}

async fn abort(node: &Node, gid: &str) {
    let command = OperatorCommand::Abort(from(json!({})));
    node.transactions().command(gid, command, "a test").await.unwrap();
}

/// `committed`, or the code of the abort.
fn end(known: &wire::Transaction) -> &str {
    match &known.reason {
        Some(reason) => &reason.code,
        None if known.outcome == Outcome::Committed => "committed",
        None => "unknown",
    }
}

async fn until(mut is_so: impl AsyncFnMut() -> bool) {
    let happens = async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    };
    tokio::time::timeout(Duration::from_secs(60), happens).await.expect("it happens");
}

async fn until_waiting(node: &Node, resource: &str, count: usize) {
    let line = format!("handfast_resource_lock_waiters{{resource=\"{resource}\"}} {count}\n");
    until(async || node.metrics().await.contains(&line)).await;
}

async fn all_ended(node: &Node) {
    let open = async || node.transactions().list(from(json!({"state": "open"}))).await.unwrap();
    until(async || open().await.transactions.is_empty()).await;
}

/// Checks the rule in both databases, and opens an account in one: in the branch of the check
/// there, or in a third one.
fn opening(id: usize, is_apart: bool) -> Value {
    let check = json!(["SELECT id FROM account WHERE balance > 1000", [], {"rows": 0}]);
    let insert = json!([format!("INSERT INTO account VALUES ({id}, 2000)")]);
    let [here, there] = if id.is_multiple_of(2) { ["a", "b"] } else { ["b", "a"] };
    let branch = |name, resource, sql| json!({"name": name, "resource": resource, "sql": sql});
    let mut branches = vec![branch("there", there, json!([check]))];
    match is_apart {
        true => branches
            .extend([branch("here", here, json!([check])), branch("open", here, json!([insert]))]),
        false => branches.push(branch("here", here, json!([check, insert]))),
    }
    json!({"gid": format!("open-{id}"), "isolation": "serializable", "branches": branches})
}

#[tokio::test]
async fn without_isolation_the_rule_is_broken() {
    let Some(bank) = Bank::new(POSTGRES).await else { return };
    let node = bank.open(&[]).await;
    for (first, is_apart) in [(10, false), (20, true)] {
        for id in [first, first + 1] {
            let mut request = with(opening(id, is_apart), json!({"hold": true}));
            request.as_object_mut().unwrap().remove("isolation");
            assert_eq!(begin(&node, request).await.state, wire::State::Held);
        }
        for id in [first, first + 1] {
            commit(&node, &format!("open-{id}")).await;
        }
        all_ended(&node).await;
        assert_eq!(bank.sum(RICH).await, 2);
        bank.run("DELETE FROM account WHERE id > 2").await;
    }
    bank.remove(node).await;
}

#[tokio::test]
async fn the_rule_holds_in_every_race() {
    for of_b in [POSTGRES, MYSQL] {
        let Some(bank) = Bank::new(of_b).await else { return };
        let node = bank.open(&[]).await;
        for round in 1..=8_usize {
            // With an input it has a plan.
            let plan = if round > 4 { json!({"input": {}}) } else { json!({}) };
            let request =
                |at: usize| with(opening(round * 10 + at, round.is_multiple_of(2)), plan.clone());
            let all = join_all((0..4).map(|at| begin(&node, request(at)))).await;
            let mut ends: Vec<_> = all.iter().map(end).collect();
            ends.sort_unstable();
            assert_eq!(ends, ["committed", "rows_mismatch", "rows_mismatch", "rows_mismatch"]);
            all_ended(&node).await;
            assert_eq!(bank.sum(RICH).await, 1);
            bank.run("DELETE FROM account WHERE id > 2").await;
        }
        bank.remove(node).await;
    }
}

#[tokio::test]
async fn a_commit_in_doubt_keeps_its_lock_also_after_a_restart() {
    let Some(bank) = Bank::new(MYSQL).await else { return };
    let relay = bank::with_held_commits(&bank.urls[0]);
    let flags = [("resources.a.url", &*relay.url)];
    let mut node = bank.open(&flags).await;
    assert_eq!(end(&begin(&node, opening(10, false)).await), "committed");
    for id in [11, 13] {
        let read = json!({"name": "read", "resource": "b", "sql": [["SELECT 1"]]});
        let elsewhere = json!({"isolation": "serializable", "branches": [read]});
        assert_eq!(end(&begin(&node, elsewhere).await), "committed");
        let gid = begin(&node, with(opening(id, false), json!({"wait": "none"}))).await.gid;
        until_waiting(&node, "a", 1).await;
        let known = node.transactions().show(&gid).await.unwrap();
        let waits_for = "the lock of `a`, which `open-10` keeps until its commit is applied there";
        assert_eq!(known.branches[0].waits_for.as_deref(), Some(waits_for));
        if id == 11 {
            node.close(Duration::ZERO).await;
            node = bank.open(&flags).await;
        }
    }
    relay.release();
    assert_eq!(end(&begin(&node, opening(13, false)).await), "rows_mismatch");
    assert_eq!(bank.sum(RICH).await, 1);
    bank.remove(node).await;
}

#[tokio::test]
async fn a_mixed_branch_keeps_only_its_database_locked_until_it_is_resolved() {
    let Some(bank) = Bank::new(MYSQL).await else { return };
    let node = bank.open(&[]).await;
    let mut plain = with(opening(10, false), json!({"hold": true}));
    plain.as_object_mut().unwrap().remove("isolation");
    begin(&node, plain).await;
    let id = &node.transactions().show("open-10").await.unwrap().branches[1].id;
    bank::Connection::to(&bank.urls[0]).await.run(&format!("ROLLBACK PREPARED '{id}'")).await;
    // The answer may be `committed`, or `mixed` already.
    let command = OperatorCommand::Commit(from(json!({})));
    node.transactions().command("open-10", command, "a test").await.unwrap();
    let holds = "handfast_resource_lock_holders{resource=\"a\"} 1\n";
    until(async || node.metrics().await.contains(holds)).await;
    assert!(node.metrics().await.contains("handfast_resource_lock_holders{resource=\"b\"} 0\n"));

    let (next, _) = tokio::join!(begin(&node, opening(11, false)), async {
        until_waiting(&node, "a", 1).await;
        let wanted = from(json!({"branch": "here", "outcome": "aborted", "reason": "by hand"}));
        let command = OperatorCommand::Resolve { wanted, anyway: false };
        node.transactions().command("open-10", command, "a test").await.unwrap()
    });
    assert_eq!(end(&next), "committed");
    bank.remove(node).await;
}

#[tokio::test]
async fn a_saga_can_be_serializable() {
    let Some(bank) = Bank::new(MYSQL).await else { return };
    let node = bank.open(&[]).await;
    let saga = json!({"name": "open", "version": 1, "isolation": "serializable",
        "branches": opening(11, false)["branches"]});
    let snapshot = from(with(saga.clone(), json!({"isolation": "snapshot"})));
    let refused = node.sagas().apply("open", snapshot).await.unwrap_err();
    assert!(refused.wire().detail.contains("bad_isolation"), "{refused:?}");
    node.sagas().apply("open", from(saga)).await.unwrap();

    begin(&node, with(opening(10, false), json!({"hold": true}))).await;
    let (run, ()) =
        tokio::join!(node.sagas().start(Start::new("open", from(json!({}))), &Unlimited), async {
            until_waiting(&node, "a", 1).await;
            commit(&node, "open-10").await;
        });
    assert_eq!(end(&run.unwrap()), "rows_mismatch");
    bank.remove(node).await;
}
