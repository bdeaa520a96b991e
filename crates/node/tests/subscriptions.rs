//! Subscriptions: their settings, and their work on the event store and on real brokers.
#![allow(clippy::unwrap_used)]

mod brokers;
mod events;
mod loops;
mod loss;
mod order;
mod retention;
mod settings;
mod start;
mod tries;

use std::{
    collections::BTreeMap,
    sync::{
        Arc,
        atomic::{AtomicBool, Ordering::SeqCst},
    },
    time::Duration,
};

use handfast_core::{
    id::BranchId,
    plan::Verb,
    vote::{Ack, Cause, Proof, Reply},
    work::Work,
};
use handfast_node::{
    Config, Node, config::ConfigError, context::Unlimited, coordinator::OperatorCommand,
};
use handfast_participants::{
    Asked, Branch, Finding, InDoubt, LaterReply, Participant, Pending, Prepared, ServiceCall,
    refusal,
};
use handfast_storage::Memory;
use handfast_wire as wire;
use parking_lot::Mutex;
use serde_json::{Value, json};

use crate::{found_within, from};

/// A service that keeps the bodies of what it has done, once for each branch.
#[derive(Default)]
struct Desk {
    is_down: AtomicBool,
    /// Whether no call reaches it.
    is_busy: AtomicBool,
    /// Whether it refuses the body `misfit`, as an SDK refuses a value of another type.
    is_outdated: AtomicBool,
    done: Mutex<BTreeMap<String, String>>,
    /// The bodies as they came.
    order: Mutex<Vec<String>>,
}

impl Participant for Desk {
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

    fn call(&self, call: ServiceCall) -> Pending<'_, Reply> {
        let reply = match call.call.body.trim_matches('"') {
            _ if self.is_busy.load(SeqCst) => Reply::Unsent("it is busy".into()),
            _ if call.verb != Verb::Do => Reply::Done(Proof::default()),
            _ if self.is_down.load(SeqCst) => Reply::Unknown("it is down".into()),
            "slow" => Reply::InProgress(100),
            "refused" => Reply::Refused(refusal("service_refused", Cause::Business, "no")),
            "misfit" if self.is_outdated.load(SeqCst) => {
                let body = r#"{"code":"bad_input","detail":"input.n: no number"}"#;
                Reply::Refused(refusal("service_refused", Cause::Business, body))
            }
            body => {
                self.order.lock().push(body.into());
                self.done.lock().insert(call.branch.to_string(), body.into());
                Reply::Done(Proof::default())
            }
        };
        Box::pin(async { reply })
    }

    /// It accepts each undo, whose reply is then the test's.
    fn call_or_accept(&self, call: ServiceCall, _: LaterReply) -> Pending<'_, Option<Reply>> {
        let reply = (call.verb != Verb::Undo).then(|| self.call(call));
        Box::pin(async { Some(reply?.await) })
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async { Ok(InDoubt::default()) })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(async { Vec::new() })
    }
}

/// A node, with what outlives it.
struct World {
    memory: Memory,
    desk: Arc<Desk>,
    node: Node,
}

impl World {
    async fn new(settings: &str) -> Self {
        let (memory, desk) = (Memory::new().with_epochs(), Arc::default());
        Self { node: open(&memory, &desk, settings).await, memory, desk }
    }

    async fn restart(&mut self, settings: &str) {
        self.node.close(Duration::ZERO).await;
        self.take_over(settings).await;
    }

    /// Opens a second node while the first one runs.
    async fn take_over(&mut self, settings: &str) {
        let next = open(&self.memory, &self.desk, settings).await;
        std::mem::replace(&mut self.node, next).close(Duration::ZERO).await;
    }

    /// Stores the saga `order`: a step at the desk, and then these branches.
    async fn apply(&self, version: u32, more: &[Value]) {
        let step = json!({ "name": "book", "resource": "desk", "kind": "step",
            "do": { "call": format!("POST /v{version}"), "body": "{{input.n}}" },
            "undo": "POST /undo", "retry": { "attempts": 1, "within_ms": 600_000 } });
        let branches = [&[step], more].concat();
        let saga = json!({ "name": "order", "version": version, "branches": branches,
            "input": { "type": "object", "required": ["n"], "properties": { "n": {} } } });
        self.store(saga).await;
    }

    /// Stores the saga `order`. Its runs abort after a step's last attempt, unless that step says
    /// otherwise.
    async fn store(&self, mut saga: Value) {
        saga["defaults"] = json!({ "on_exhausted": "abort" });
        self.node.sagas().apply("order", from(&saga)).await.unwrap();
    }

    /// Stores a saga of one step, with the defaults. Its run pauses while the desk is down.
    async fn apply_pausing(&self) {
        let step = json!({ "name": "book", "resource": "desk", "kind": "step",
            "do": { "call": "POST /book", "body": "{{input.n}}" },
            "undo": "POST /undo", "retry": { "attempts": 1 } });
        let saga = json!({ "name": "order", "version": 1, "branches": [step] });
        self.node.sagas().apply("order", from(&saga)).await.unwrap();
    }

    async fn resume(&self, gid: &str) {
        let retry = OperatorCommand::Retry { wanted: from(json!({})), fresh_key: false };
        self.node.transactions().command(gid, retry, "test").await.unwrap();
    }

    /// Returns when a key of the group waits for a run, and the reason has these words.
    async fn key_waits(&self, name: &str, words: &str) -> wire::FailingKey {
        let has_words = |key: &wire::FailingKey| key.reason.contains(words);
        let group = self.group(name, |it| it.failing.iter().any(has_words)).await;
        group.failing.into_iter().find(has_words).unwrap()
    }

    async fn append(&self, stream: &str, kind: &str, data: Value) {
        self.append_event(json!({ "stream": stream, "type": kind, "data": data })).await;
    }

    async fn append_event(&self, event: Value) {
        self.node.events().append(from(json!({ "events": [event] }))).await.unwrap();
    }

    async fn events(&self, prefix: &str) -> Vec<wire::StoredEvent> {
        let (prefix, limit) = (prefix.into(), Some(1_000));
        let filter = wire::EventFilter { prefix, limit, ..Default::default() };
        let page = self.node.events().read_all(filter, &Unlimited).await.unwrap();
        serde_json::from_slice::<wire::EventPage>(&page).unwrap().events
    }

    /// The group, as soon as it is so.
    async fn group(
        &self,
        name: &str,
        is_so: impl Fn(&wire::ConsumerGroup) -> bool,
    ) -> wire::ConsumerGroup {
        let show = || self.node.groups().show(name, wire::FailingFilter::default());
        until(async || show().await.ok().filter(&is_so)).await
    }

    /// Waits until the group has handled all events, but for so many parked keys. Returns the
    /// reasons for these.
    async fn settled(&self, name: &str, parked: u64) -> Vec<String> {
        let is_idle = |it: &wire::ConsumerGroup| it.lag + it.resuming == 0 && it.leases.is_empty();
        let group = self.group(name, |it| is_idle(it) && it.parked == parked).await;
        group.failing.into_iter().map(|key| key.reason).collect()
    }

    async fn retry(&self, name: &str) {
        self.node.groups().retry(name, wire::RetryKeys::default(), "test").await.unwrap();
    }

    async fn outcome(&self, gid: &str) -> wire::Outcome {
        let show = || self.node.transactions().show(gid);
        let ended = |run: wire::Transaction| Some(run.outcome);
        until(async || show().await.ok().and_then(ended).filter(|it| *it != wire::Outcome::Unknown))
            .await
    }

    async fn count(&self, name: &str, result: &str) -> u64 {
        let labels = format!("{{subscription=\"{name}\",result=\"{result}\"}}");
        let (start, metrics) =
            (format!("handfast_subscription_messages_total{labels} "), self.node.metrics().await);
        metrics.lines().find_map(|line| line.strip_prefix(&start)?.parse().ok()).unwrap_or(0)
    }

    fn done(&self) -> Vec<String> {
        let mut done = Vec::from_iter(self.desk.done.lock().values().cloned());
        done.sort();
        done
    }
}

async fn open(memory: &Memory, desk: &Arc<Desk>, settings: &str) -> Node {
    let desk = vec![("desk".into(), Arc::clone(desk) as _)];
    let config = load(settings).unwrap();
    let node = Node::open_with(&config, Arc::new(memory.open()), desk).await.unwrap();
    node.why_inactive().await;
    node
}

fn load(settings: &str) -> Result<Config, ConfigError> {
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, settings).unwrap();
    Config::load(Some(file.path()), std::iter::empty(), &[])
}

async fn until<T>(find: impl AsyncFnMut() -> Option<T>) -> T {
    found_within(Duration::from_secs(120), find).await
}

#[track_caller]
fn assert_each(reasons: &[String], parts: &[&str]) {
    assert_eq!(reasons.len(), parts.len(), "{reasons:#?}");
    for part in parts {
        assert!(reasons.iter().any(|reason| reason.contains(part)), "{part}: {reasons:#?}");
    }
}
