//! More runs wait for a service or for workers than stay in memory.

use std::{sync::Arc, time::Duration};

use futures_util::future::join_all;
use handfast_core::{
    id::BranchId,
    vote::{Ack, Proof, Reply},
    work::Work,
};
use handfast_node::Node;
use handfast_participants::{
    Asked, Branch, Finding, InDoubt, Participant, Pending, Prepared, ServiceCall,
};
use handfast_storage::Memory;
use handfast_wire::Outcome;
use serde_json::{Value, json};
use tokio::sync::mpsc;

use super::{
    Silent, begin, config, open,
    sleepers::{DAY_MS, advance, open_count},
    soon, until,
};

/// A service that takes every call, and reports its gid.
struct Recorder(mpsc::UnboundedSender<String>);

impl Participant for Recorder {
    fn kind(&self) -> &'static str {
        Silent.kind()
    }

    fn prepare(&self, branch: Branch, work: Work, within: Duration) -> Pending<'_, Prepared> {
        Silent.prepare(branch, work, within)
    }

    fn commit(&self, branch: BranchId, proof: Proof) -> Pending<'_, Ack> {
        Silent.commit(branch, proof)
    }

    fn abort(&self, branch: BranchId, proof: Proof) -> Pending<'_, Ack> {
        Silent.abort(branch, proof)
    }

    fn call(&self, call: ServiceCall) -> Pending<'_, Reply> {
        self.0.send(call.gid).unwrap();
        Box::pin(async { Reply::Done(Proof::default()) })
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Silent.in_doubt()
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Silent.check()
    }
}

async fn begin_all(node: &Node, requests: impl Iterator<Item = Value>) {
    for begun in join_all(requests.map(|request| begin(node.clone(), request))).await {
        begun.unwrap();
    }
}

#[tokio::test]
async fn a_backlog_that_a_start_does_not_load_keeps_its_order() {
    const KEYS: usize = 100;
    /// With `KEYS`, more runs than a start loads before it is ready.
    const ROUNDS: usize = 42;
    let round = |round: usize| {
        (0..KEYS).map(move |key| {
            let mail = json!({ "name": "mail", "resource": "silent", "kind": "deliver",
                "do": "POST /mail", "order_key": key.to_string() });
            json!({ "gid": format!("{key}-{round}"), "branches": [mail] })
        })
    };
    let config = config(&[("open_max", "4000")]);
    let memory = Memory::new();
    let node = open(&config, Arc::new(memory.open())).await;
    for number in 0..ROUNDS {
        begin_all(&node, round(number)).await;
    }
    node.close(Duration::ZERO).await;

    let (sender, mut arrivals) = mpsc::unbounded_channel();
    let service = vec![("silent".into(), Arc::new(Recorder(sender)) as _)];
    let node = Node::open_with(&config, Arc::new(memory.open()), service).await.unwrap();
    node.why_inactive().await;
    begin_all(&node, round(ROUNDS)).await;
    let mut next_round = [0; KEYS];
    while next_round != [ROUNDS + 1; KEYS] {
        let gid = soon(arrivals.recv()).await.unwrap();
        let key: usize = gid.split_once('-').unwrap().0.parse().unwrap();
        assert_eq!(gid, format!("{key}-{}", next_round[key]));
        next_round[key] += 1;
    }
    until(async || open_count(&node).await == 0).await;
    node.close(Duration::ZERO).await;
}

#[tokio::test]
async fn a_queued_run_keeps_its_deadline_however_often_it_wakes() {
    const RUNS: usize = 700;
    let config = config(&[("test_clock", "true"), ("open_max", "600")]);
    let node = open(&config, Arc::new(Memory::new().open())).await;
    let request = |number: usize| {
        let step = json!({ "name": "a", "resource": "workers", "kind": "step",
            "do": "RUN /order/1/a", "undo": "RUN /order/1/a" });
        json!({ "gid": format!("g{number}"), "wait": "none", "deadline_ms": DAY_MS,
            "branches": [step] })
    };
    for first in (0..RUNS).step_by(50) {
        begin_all(&node, (first..first + 50).map(request)).await;
    }
    advance(&node, DAY_MS / 2).await;
    // A repeated request wakes its run.
    begin_all(&node, (RUNS - 100..RUNS).map(request)).await;
    until(async || open_count(&node).await == RUNS).await;
    advance(&node, DAY_MS).await;
    // No call has left, so nothing waits for an undo.
    until(async || open_count(&node).await == 0).await;
    let last = node.coordinator().transaction(&format!("g{}", RUNS - 1)).await.unwrap();
    assert_eq!(last.outcome, Outcome::Aborted);
    node.close(Duration::ZERO).await;
}
