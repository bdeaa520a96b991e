//! Owners of one storage with epochs: take-overs, hand-overs, and a store that is down.
#![allow(clippy::unwrap_used)]

mod backlog;
pub mod databases;
mod outages;
mod sleepers;
mod store;
mod take_overs;

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::BranchId,
    vote::{Ack, Proof, Reply},
    work::Work,
};
use handfast_node::{Config, Node, Problem, context::Unlimited, coordinator::checks::Trace};
use handfast_participants::{
    Asked, Branch, Finding, InDoubt, Participant, Pending, Prepared, ServiceCall,
};
use handfast_storage::Storage;
use handfast_wire as wire;
use serde::de::DeserializeOwned;
use serde_json::{Value, json};

/// Only a test that fails waits this long.
const LONG: Duration = Duration::from_secs(30);

/// A service that never answers a call.
struct Silent;

impl Participant for Silent {
    fn kind(&self) -> &'static str {
        "service"
    }

    fn prepare(&self, _: Branch, _: Work, _: Duration) -> Pending<'_, Prepared> {
        unreachable!("a service prepares nothing")
    }

    fn commit(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        unreachable!("a service prepares nothing")
    }

    fn abort(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        unreachable!("a service prepares nothing")
    }

    fn call(&self, _: ServiceCall) -> Pending<'_, Reply> {
        Box::pin(std::future::pending())
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async { Ok(InDoubt::default()) })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(async { Vec::new() })
    }
}

fn config(flags: &[(&str, &str)]) -> Config {
    let flags: Vec<_> = flags.iter().map(|(key, value)| ((*key).into(), (*value).into())).collect();
    Config::load(None, std::iter::empty(), &flags).unwrap()
}

/// A node with the service `silent`, once it knows whether it may act.
async fn open(config: &Config, storage: Arc<dyn Storage>) -> Node {
    let silent = vec![("silent".into(), Arc::new(Silent) as _)];
    let node = Node::open_with(config, storage, silent).await.unwrap();
    node.why_inactive().await;
    node
}

fn from<T: DeserializeOwned>(value: Value) -> T {
    serde_json::from_value(value).unwrap()
}

fn code<T: std::fmt::Debug>(answer: Result<T, impl Into<Problem>>) -> String {
    answer.map_err(Into::into).unwrap_err().wire().code.clone()
}

async fn begin(node: Node, wanted: Value) -> Result<wire::Transaction, Problem> {
    node.transactions().begin(from(wanted), &Trace::default(), &Unlimited).await
}

async fn acquire(node: Node, wanted: Value) -> Result<wire::Lease, Problem> {
    node.locks().acquire("door", from(wanted), &Unlimited).await
}

/// A saga that never ends.
fn saga(gid: &str) -> Value {
    let step = json!({ "name": "a", "resource": "silent", "kind": "step",
        "do": "POST /a", "undo": "POST /b" });
    json!({ "gid": gid, "branches": [step] })
}

async fn soon<T>(event: impl Future<Output = T>) -> T {
    tokio::time::timeout(LONG, event).await.expect("it happens")
}

pub async fn until(mut is_so: impl AsyncFnMut() -> bool) {
    soon(async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(5)).await;
        }
    })
    .await;
}
