//! What a cut waits for, holds and refuses, with participants that fail when a test says so.

use std::{sync::Arc, time::Duration};

use handfast_node::{Node, coordinator::OperatorCommand};
use handfast_storage::Memory;
use handfast_wire as wire;
use serde_json::{Value, json};

use super::{
    begin,
    ledger::{Fault, Ledger},
    read, soon,
};

struct World {
    memory: Memory,
    node: Node,
    a: Ledger,
    b: Ledger,
}

async fn open(memory: &Memory, a: &Ledger, b: &Ledger) -> Node {
    let both = vec![("a".into(), Arc::new(a.clone()) as _), ("b".into(), Arc::new(b.clone()) as _)];
    Node::open_with(&crate::config(), Arc::new(memory.open()), both).await.unwrap()
}

impl World {
    async fn new() -> Self {
        let (memory, a, b) = (Memory::new().with_epochs(), Ledger::default(), Ledger::default());
        let node = open(&memory, &a, &b).await;
        // Both are claimed after this.
        assert_eq!(read(node.clone(), audit(&["a", "b"])).await, [0, 0]);
        for ledger in [&a, &b] {
            ledger.0.send_modify(|state| *state = Default::default());
        }
        Self { memory, node, a, b }
    }

    async fn restart(&mut self) {
        self.node.close(Duration::ZERO).await;
        self.node = open(&self.memory, &self.a, &self.b).await;
    }

    async fn transfer(&self, gid: &str, ack: &str) -> wire::State {
        let branches = branches(&["a", "b"], &json!({ "op": "add", "key": "k", "by": 1 }));
        let wanted = json!({ "gid": gid, "ack": ack, "timeout_ms": 30_000, "branches": branches });
        begin(&self.node, wanted).await.unwrap().state
    }

    fn audit(&self) -> tokio::task::JoinHandle<Vec<i64>> {
        tokio::spawn(read(self.node.clone(), audit(&["a", "b"])))
    }

    async fn refusal(&self) -> String {
        let problem = wire::Problem::from(begin(&self.node, audit(&["a", "b"])).await.unwrap_err());
        assert_eq!((problem.status, &*problem.code), (503, "no_snapshot"));
        problem.detail
    }
}

fn branches(resources: &[&str], op: &Value) -> Value {
    resources.iter().map(|name| json!({ "name": name, "resource": name, "keys": [op] })).collect()
}

fn audit(resources: &[&str]) -> Value {
    let branches = branches(resources, &json!({ "op": "get", "key": "k" }));
    json!({ "isolation": "snapshot", "timeout_ms": 30_000, "branches": branches })
}

#[tokio::test]
async fn a_commit_that_is_answered_but_not_applied_is_in_the_snapshot() {
    let world = World::new().await;
    world.b.set(Fault::SlowCommits);
    assert_eq!(world.transfer("t", "decided").await, wire::State::Committing);
    let audit = world.audit();
    world.a.until(|state| state.opening > 0).await;
    assert_eq!(world.b.0.borrow().opening, 0);
    world.b.set(Fault::None);
    assert_eq!(audit.await.unwrap(), [1, 1]);
}

#[tokio::test]
async fn a_later_commit_waits_until_the_snapshot_is_open() {
    let world = World::new().await;
    world.b.set(Fault::SlowOpening);
    let audit = world.audit();
    world.b.until(|state| state.opening > 0).await;
    world.transfer("t", "decided").await;
    world.a.until(|state| state.applied.len() == 1).await;
    let branch = world.b.0.borrow().prepared[0].to_string();
    let told = world.node.transactions().inquire(&branch).await.unwrap();
    // On a slow machine the first try may be over.
    let is_held = world.b.0.borrow().dropped == 0;
    assert!(!is_held || told == wire::Inquiry::Pending, "it must not commit by asking");
    world.b.set(Fault::None);
    let sums = audit.await.unwrap();
    assert_eq!(sums[0], sums[1]);
    world.b.until(|state| state.applied.len() == 1).await;
}

#[tokio::test]
async fn a_branch_in_doubt_at_a_resource_that_is_down_refuses_snapshots() {
    let mut world = World::new().await;
    world.b.set(Fault::SlowCommits);
    world.transfer("t-17", "decided").await;
    world.b.set(Fault::Down);
    for _ in 0..2 {
        let is_down = |one: &wire::Resource| one.name == "b" && one.health == wire::Health::Down;
        soon(async {
            while !world.node.transactions().resources().await.iter().any(is_down) {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        })
        .await;
        assert_eq!(read(world.node.clone(), audit(&["a"])).await, [1]);
        let detail = world.refusal().await;
        assert!(detail.contains("`t-17`") && detail.contains("`b`, which is down"), "{detail}");
        world.restart().await;
    }
    world.b.set(Fault::None);
    world.b.until(|state| state.applied.len() == 1).await;
    assert_eq!(world.audit().await.unwrap(), [1, 1]);
}

#[tokio::test]
async fn a_mixed_transaction_refuses_snapshots_until_it_is_resolved() {
    let mut world = World::new().await;
    world.b.set(Fault::RolledBack);
    assert_eq!(world.transfer("t-17", "applied").await, wire::State::Mixed);
    assert!(world.refusal().await.contains("`t-17`"));
    world.restart().await;
    assert!(world.refusal().await.contains("`t-17`"));
    let resolve = OperatorCommand::Resolve {
        wanted: wire::Resolve::new("b", wire::Outcome::Aborted, "seen"),
        anyway: false,
    };
    world.node.transactions().command("t-17", resolve, "test").await.unwrap();
    assert_eq!(world.audit().await.unwrap(), [1, 0]);
}

#[tokio::test]
async fn a_commit_that_hangs_holds_writers_only_once() {
    let world = World::new().await;
    world.b.set(Fault::SlowCommits);
    world.transfer("t-17", "decided").await;
    assert!(world.refusal().await.contains("`t-17`"));
    assert_eq!(world.b.0.borrow().dropped, 1, "there was no second try");
}

#[tokio::test]
async fn a_long_report_delays_no_writer() {
    let world = World::new().await;
    world.b.set(Fault::SlowReading);
    let audit = world.audit();
    world.b.until(|state| state.reading > 0).await;
    assert_eq!(world.transfer("t", "applied").await, wire::State::Committed);
    world.b.set(Fault::None);
    assert_eq!(audit.await.unwrap(), [0, 0]);
}

#[tokio::test]
async fn a_caller_that_goes_away_leaves_no_gate_closed() {
    let world = World::new().await;
    world.b.set(Fault::SlowOpening);
    let audit = world.audit();
    world.b.until(|state| state.opening > 0).await;
    audit.abort();
    assert_eq!(world.transfer("t", "applied").await, wire::State::Committed);
    world.b.until(|state| state.dropped >= state.opening).await;
}

#[tokio::test]
async fn a_node_that_was_deposed_during_a_cut_gives_no_snapshot() {
    let world = World::new().await;
    world.b.set(Fault::SlowOpening);
    let node = world.node.clone();
    let audit = tokio::spawn(async move { begin(&node, audit(&["a", "b"])).await });
    world.b.until(|state| state.opening > 0).await;
    let _successor = world.memory.open();
    world.b.set(Fault::None);
    assert_eq!(audit.await.unwrap().unwrap_err().wire().status, 503);
}

#[tokio::test]
async fn a_snapshot_only_reads_and_is_not_recorded() {
    let world = World::new().await;
    let with = |field: &str, value: Value| {
        let mut wanted = audit(&["a", "b"]);
        wanted[field] = value;
        wanted
    };
    for (field, value) in [
        ("open", json!(true)),
        ("hold", json!(true)),
        ("decide", json!("paxos")),
        ("wait", json!("none")),
        ("locks", json!(["door"])),
        ("input", json!({})),
        ("branches", branches(&["a"], &json!({ "op": "delete", "key": "k" }))),
        ("branches", json!([{ "name": "a", "resource": "a", "kind": "step", "do": "POST /a" }])),
    ] {
        let problem = begin(&world.node, with(field, value)).await.unwrap_err();
        assert_eq!(problem.wire().code, "bad_isolation", "{field}");
    }
    assert_eq!(read(world.node.clone(), with("gid", json!("report"))).await, [0, 0]);
    world.transfer("t", "decided").await;
    assert_eq!(read(world.node.clone(), with("gid", json!("report"))).await, [1, 1]);
    let shown = world.node.transactions().show("report").await;
    assert_eq!(shown.unwrap_err().wire().code, "no_such_transaction");
    let used = begin(&world.node, with("gid", json!("t"))).await;
    assert_eq!(used.unwrap_err().wire().code, "other_content");
}

#[tokio::test]
async fn a_branch_that_is_prepared_again_refuses_snapshots_until_it_is_gone() {
    let mut world = World::new().await;
    assert_eq!(world.transfer("t-17", "applied").await, wire::State::Committed);
    world.restart().await;
    world.b.set(Fault::FailingCommits);
    world.b.0.send_modify(|state| state.listed = state.prepared.clone());
    world.b.until(|state| state.refused > 0).await;
    assert!(world.refusal().await.contains("`t-17`"));
    world.b.0.send_modify(|state| state.listed.clear());
    assert_eq!(world.audit().await.unwrap(), [1, 1]);
}

#[tokio::test]
async fn a_snapshot_whose_turn_does_not_come_is_busy_and_holds_nobody() {
    let world = World::new().await;
    world.b.set(Fault::SlowReading);
    let audits = Vec::from_iter((0..20).map(|_| world.audit()));
    world.b.until(|state| state.reading == 2).await;
    let mut wanted = audit(&["b"]);
    wanted["timeout_ms"] = json!(200);
    let problem = wire::Problem::from(begin(&world.node, wanted).await.unwrap_err());
    assert_eq!((problem.status, &*problem.code), (503, "busy"));
    assert!(problem.detail.contains("`b`"), "{}", problem.detail);
    assert_eq!(world.b.0.borrow().reading, 2);
    world.b.set(Fault::None);
    for audit in audits {
        assert_eq!(audit.await.unwrap(), [0, 0]);
    }
}

#[tokio::test]
async fn a_snapshot_that_takes_too_long_names_its_limit() {
    let world = World::new().await;
    world.b.set(Fault::SlowReading);
    let mut wanted = audit(&["b"]);
    wanted["timeout_ms"] = json!(200);
    // A slow machine may end it before it reads.
    let reason = soon(async {
        loop {
            if let Ok(answer) = begin(&world.node, wanted.clone()).await {
                return answer.reason.unwrap();
            }
        }
    });
    let wire::AbortReason { message, cure, .. } = reason.await;
    assert!(message.starts_with("`timeout_ms` (200) is over"), "{message}");
    assert!(cure.unwrap().contains("higher `timeout_ms`"));
}

#[tokio::test]
async fn a_cut_that_cannot_be_shared_is_refused_without_asking_the_resource() {
    let world = World::new().await;
    let wanted = wire::TakeCut { resources: vec!["b".into()], keep_ms: None, timeout_ms: None };
    let problem = world.node.transactions().take_cut(wanted).await.unwrap_err();
    assert_eq!(problem.wire().code, "bad_isolation");
    assert_eq!(world.b.0.borrow().dropped, 0);
}
