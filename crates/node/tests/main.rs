//! The life cycle of a node, in one process.

mod anomalies;
mod cluster;
mod event_reads;
mod flows;
mod publishing;
mod released_bytes;
mod serializable;
mod snapshots;
mod subscriptions;
mod traces;

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::BranchId,
    vote::{Ack, Proof},
    work::Work,
};
use handfast_log::LogError;
use handfast_node::{Config, Node};
use handfast_participants::{Asked, Branch, Finding, InDoubt, Participant, Pending, Prepared};
use handfast_storage::{Collection, Directory, Memory, Storage};

fn config() -> Config {
    Config::load(None, std::iter::empty(), &[]).expect("the defaults are valid")
}

fn directory(dir: &tempfile::TempDir) -> Arc<dyn Storage> {
    Arc::new(Directory::open(dir.path(), None).expect("nobody has the directory"))
}

/// Goes through text, as a request does.
fn from<T: serde::de::DeserializeOwned>(json: impl std::fmt::Display) -> T {
    serde_json::from_str(&json.to_string()).expect("it has this type")
}

async fn found_within<T>(limit: Duration, mut find: impl AsyncFnMut() -> Option<T>) -> T {
    let found = async {
        loop {
            match find().await {
                Some(found) => return found,
                None => tokio::time::sleep(Duration::from_millis(10)).await,
            }
        }
    };
    tokio::time::timeout(limit, found).await.expect("it happens")
}

/// A participant that panics when recovery asks it.
struct Defective;

impl Participant for Defective {
    fn kind(&self) -> &'static str {
        "defective"
    }

    fn prepare(&self, _: Branch, _: Work, _: Duration) -> Pending<'_, Prepared> {
        unreachable!("nothing is sent to it")
    }

    fn commit(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        unreachable!("nothing is sent to it")
    }

    fn abort(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        unreachable!("nothing is sent to it")
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        panic!("a defect of the participant")
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(async { Vec::new() })
    }
}

#[tokio::test]
async fn a_closed_node_holds_nothing() {
    let dir = tempfile::tempdir().expect("it is made");
    let runtime = tokio::runtime::Handle::current();
    for _ in 0..3 {
        let storage = directory(&dir);
        let weak = Arc::downgrade(&storage);
        let node = Node::open(&config(), storage).await.expect("it opens");
        assert_eq!(node.why_inactive().await, None);
        node.close(Duration::ZERO).await;
        assert!(!node.is_ready());
        drop(node);
        assert_eq!(runtime.metrics().num_alive_tasks(), 0);
        assert_eq!(weak.strong_count(), 0);
    }
}

#[tokio::test]
async fn a_failed_opening_releases_the_directory() {
    let dir = tempfile::tempdir().expect("it is made");
    let storage = directory(&dir);
    storage.documents(Collection::Sagas).put("a.1.json", b"{").expect("it is stored");
    assert!(Node::open(&config(), Arc::clone(&storage)).await.is_err());
    let storage = directory(&dir);
    storage.documents(Collection::Sagas).remove("a.1.json").expect("it is removed");
    Node::open(&config(), storage).await.expect("it opens").close(Duration::ZERO).await;
}

#[tokio::test]
async fn a_panic_ends_its_node_and_no_other() {
    let (dir, config) = (tempfile::tempdir().expect("it is made"), config());
    let other = Node::open(&config, Arc::new(Memory::new().open())).await.expect("it opens");
    let participants = vec![("bad".into(), Arc::new(Defective) as _)];
    let node = Node::open_with(&config, directory(&dir), participants).await.expect("it opens");
    let failure = node.failed().await;
    assert!(failure.to_string().contains("a defect of the participant"), "{failure}");
    node.close(Duration::ZERO).await;
    assert_eq!(other.why_inactive().await, None);
    other.storage().check().expect("it is open");
    Node::open(&config, directory(&dir)).await.expect("it opens").close(Duration::ZERO).await;
}

#[tokio::test]
async fn a_deposed_node_ends() {
    let memory = Memory::new();
    let first = Node::open(&config(), Arc::new(memory.open())).await.expect("it opens");
    let second = Node::open(&config(), Arc::new(memory.open())).await.expect("it opens");
    assert!(matches!(*first.failed().await, LogError::Deposed { .. }));
    first.close(Duration::ZERO).await;
    second.storage().check().expect("it is the owner");
}
