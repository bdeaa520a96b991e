//! Snapshot transactions and cuts.
#![allow(clippy::unwrap_used)]

mod databases;
mod gates;
mod ledger;

use std::time::Duration;

use handfast_node::{Node, Problem, context::Unlimited, coordinator::checks::Trace};
use handfast_wire as wire;
use serde_json::Value;

/// Only a test that fails waits this long.
const LONG: Duration = Duration::from_secs(30);

async fn begin(node: &Node, wanted: Value) -> Result<wire::Transaction, Problem> {
    let wanted = serde_json::from_value(wanted).unwrap();
    node.transactions().begin(wanted, &Trace::default(), &Unlimited).await
}

/// The first value of each branch. A slow machine may cause `no_snapshot`, but no other values.
async fn read(node: Node, wanted: Value) -> Vec<i64> {
    let answer = soon(async {
        loop {
            match begin(&node, wanted.clone()).await {
                Err(problem) if problem.wire().code == "no_snapshot" => {}
                answer => return answer.unwrap(),
            }
            tokio::task::yield_now().await;
        }
    });
    let answer = answer.await;
    assert_eq!(answer.state, wire::State::Committed, "{:?}", answer.reason);
    let number = |value: &Value| value.as_i64().or_else(|| value.as_str()?.parse().ok()).unwrap();
    answer.results.values().map(|sets| number(&sets[0].rows[0][0])).collect()
}

async fn soon<T>(event: impl Future<Output = T>) -> T {
    tokio::time::timeout(LONG, event).await.expect("it happens")
}
