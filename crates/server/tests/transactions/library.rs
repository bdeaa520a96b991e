//! Transactions of a program that uses the coordinator as a library.

use std::{path::Path, sync::Arc, time::Duration};

use handfast_client::wire::{self, Outcome};
use handfast_core::{
    id::BranchId,
    vote::{Ack, Proof, Vote},
    work::Work,
};
use handfast_log::{Sqlite, SqliteOptions};
use handfast_node::{
    Config, Node, StartError,
    context::Unlimited,
    coordinator::{
        Coordinator, NodeSettings,
        checks::{Rules, Trace},
    },
    events::Events,
    locks::Locks,
    sagas::Start,
};
use handfast_participants::{Asked, Branch, Finding, InDoubt, Participant, Pending, Prepared};
use handfast_storage::Memory;
use parking_lot::Mutex;
use serde_json::json;

use super::{AMPLE, Bank};
use crate::requests::log_failed;

fn config(flags: &[(&str, &str)]) -> Config {
    let flags = flags.iter().map(|(key, value)| ((*key).into(), (*value).into()));
    Config::load(None, std::iter::empty(), &Vec::from_iter(flags)).unwrap()
}

fn deposit(gid: &str, resource: &str) -> wire::BeginTransaction {
    let branch = json!({ "name": "in", "resource": resource,
        "keys": [{ "op": "add", "key": "a", "by": 1 }] });
    serde_json::from_value(json!({ "gid": gid, "ack": "applied", "branches": [branch] })).unwrap()
}

/// Agrees to everything, and notes its calls.
#[derive(Default)]
struct Recorder(Mutex<Vec<&'static str>>);

impl Recorder {
    fn answer<T: Send + 'static>(&self, call: &'static str, answer: T) -> Pending<'_, T> {
        self.0.lock().push(call);
        Box::pin(async { answer })
    }
}

impl Participant for Recorder {
    fn kind(&self) -> &'static str {
        "recorder"
    }

    fn prepare(&self, _: Branch, _: Work, _: Duration) -> Pending<'_, Prepared> {
        self.answer("prepare", Prepared { vote: Vote::Yes(Proof::default()), rows: Vec::new() })
    }

    fn commit(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        self.answer("commit", Ack::Finished)
    }

    fn abort(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        self.answer("abort", Ack::Finished)
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async { Ok(InDoubt::default()) })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(async { Vec::new() })
    }

    fn close(&self) -> Pending<'_, ()> {
        self.answer("close", ())
    }
}

async fn open_with(name: &str, recorder: &Arc<Recorder>) -> Result<Node, StartError> {
    let participants = vec![(name.into(), Arc::clone(recorder) as _)];
    Node::open_with(&config(&[]), Arc::new(Memory::new().open()), participants).await
}

#[tokio::test]
async fn a_participant_of_the_caller_takes_part_and_is_closed() {
    let (recorder, trace) = (Arc::default(), Trace::default());
    let node = open_with("own", &recorder).await.unwrap();
    let done = node.transactions().begin(deposit("t1", "own"), &trace, &Unlimited).await;
    assert_eq!(done.unwrap().outcome, Outcome::Committed);
    node.close(AMPLE).await;
    assert_eq!(*recorder.0.lock(), ["prepare", "commit", "close"]);
    assert_eq!(node.sagas().list().await.unwrap_err().wire().code, "stopping");
}

#[tokio::test]
async fn refused_values_do_not_hide_a_transaction_that_the_first_release_has_begun() {
    let (node, trace) = (open_with("own", &Arc::default()).await.unwrap(), Trace::default());
    let branches =
        json!([{ "name": "w", "kind": "wait", "delay_ms": 1, "if": "!(input.a in [input.b])" }]);
    let request = |gid: &str, b: &str| -> wire::BeginTransaction {
        let wanted = json!({ "gid": gid, "input": { "a": "1.10", "b": b }, "branches": branches });
        serde_json::from_value(wanted).unwrap()
    };
    let saga = json!({ "name": "s", "version": 1, "branches": branches });
    node.sagas().apply("s", serde_json::from_value(saga).unwrap()).await.unwrap();
    let rules = Rules::new(&config(&[]), node.coordinator().cluster());
    for (gid, is_strict) in [("old", false), ("new", true)] {
        let mut begin = rules.check_request(request(gid, "2"), &trace, 0).unwrap();
        begin.terms.as_mut().unwrap().strict_values = is_strict;
        assert_eq!(node.coordinator().begin(begin).await.unwrap().outcome, Outcome::Committed);
    }
    for gid in ["old", "new", "unused"] {
        let wanted = request(gid, "1.1");
        let (gid_of_run, input) = (wanted.gid.clone(), wanted.input.clone());
        let run = wire::RunSaga { gid: gid_of_run, input, ..wire::RunSaga::default() };
        for refused in [
            node.transactions().begin(wanted, &trace, &Unlimited).await,
            node.sagas().start(Start::new("s", run), &Unlimited).await,
        ] {
            let refusal = refused.unwrap_err();
            assert!(refusal.line().contains("compares two texts"), "{refusal:?}");
            assert_eq!(refusal.wire().code == "other_content", gid == "old", "{refusal:?}");
        }
    }
    node.close(AMPLE).await;
}

#[tokio::test]
async fn a_participant_needs_a_valid_name_of_its_own() {
    for (name, why) in [("events", "another resource has this name"), ("a b", "' '")] {
        let refused = open_with(name, &Arc::default()).await.err().unwrap().to_string();
        assert!(refused.contains(name) && refused.contains(why), "{refused}");
    }
}

/// Opens the parts one by one, as programs did before there was a storage.
fn start_from_parts(dir: &Path, config: &Config) -> (Coordinator, Locks, Events) {
    let log = Sqlite::open(dir, SqliteOptions::default()).unwrap();
    let locks = Locks::start(dir, log.cluster(), AMPLE, log_failed).unwrap();
    let (events, config) = (Events::start(dir, log_failed).unwrap(), config.clone());
    let settings = NodeSettings {
        log,
        locks: locks.clone(),
        events: events.clone(),
        resources: Box::new(move |cluster, start| config.resources(cluster, start)),
        paxos_acceptors: Vec::new(),
        recovery_interval: AMPLE,
        open_max: 10,
        retention: AMPLE,
        on_broken: Box::new(log_failed),
    };
    (Coordinator::start(settings).unwrap(), locks, events)
}

#[tokio::test]
async fn a_coordinator_on_its_callers_log_gives_up_its_claims_when_it_stops() {
    let (bank, dir) = (Bank::start().await, tempfile::tempdir().unwrap());
    let config = config(&[("resources.bank.url", &bank.url)]);
    for gid in ["t1", "t2"] {
        let (node, locks, events) = start_from_parts(&dir.path().join("data"), &config);
        assert_eq!(node.doubt().await, None, "no other session has the shard");
        let rules = Rules::new(&config, node.cluster());
        let begin = rules.check_request(deposit(gid, "bank"), &Trace::default(), 0).unwrap();
        assert_eq!(node.begin(begin).await.unwrap().outcome, Outcome::Committed);
        assert_eq!(node.transaction("t1").await.unwrap().outcome, Outcome::Committed);
        node.stop(AMPLE).await;
        tokio::join!(locks.stop(), events.stop());
    }
}
