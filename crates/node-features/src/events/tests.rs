//! Tests `Events` without a node, mostly over a storage in memory.
//!
//! They cover what the node adds to the storage engine: the report of a failed store, the keys of
//! personal data, followers, and opening and closing.

use std::sync::Arc;

use handfast_core::id::Cluster;
use handfast_events::NodeStore;
use handfast_log::{Documents, LogError, LogReader, NodeLog};
use handfast_node_base::platform::{
    cluster::ownership::Ownership,
    context::{Context, Unlimited},
    tasks::Tasks,
};
use handfast_storage::{Collection, InMemory, LogName, Memory, Storage, StoreName};
use handfast_wire as wire;
use serde_json::{Value, json};
use tokio::sync::oneshot;

use super::Events;

/// A storage whose keys of subjects are in another one, so that they can fail alone.
struct Split {
    keys: InMemory,
    rest: InMemory,
}

impl Split {
    fn of(&self, name: StoreName) -> &InMemory {
        if name == StoreName::Subjects { &self.keys } else { &self.rest }
    }
}

impl Storage for Split {
    fn location(&self) -> String {
        self.rest.location()
    }

    fn cluster(&self) -> &Cluster {
        self.rest.cluster()
    }

    fn take_log(&self, name: LogName) -> Result<Box<dyn NodeLog>, LogError> {
        self.rest.take_log(name)
    }

    fn reader(&self, name: LogName) -> Option<Arc<dyn LogReader>> {
        self.rest.reader(name)
    }

    fn store(&self, name: StoreName) -> Option<Arc<dyn NodeStore>> {
        self.of(name).store(name)
    }

    fn make_store(&self, name: StoreName) -> Result<Arc<dyn NodeStore>, LogError> {
        self.of(name).make_store(name)
    }

    fn documents(&self, collection: Collection) -> Arc<dyn Documents> {
        self.rest.documents(collection)
    }

    fn check(&self) -> Result<(), LogError> {
        self.rest.check()
    }

    fn close(&self) -> Result<(), LogError> {
        self.keys.close().and(self.rest.close())
    }
}

fn open(storage: impl Storage + 'static) -> (Events, oneshot::Receiver<LogError>) {
    let (report, failure) = oneshot::channel();
    let tasks = Tasks::new(move |error| drop(report.send(error)));
    let context = Context { storage: Arc::new(storage), tasks, ownership: Ownership::sole() };
    (Events::open(&context).expect("it opens"), failure)
}

/// An append with the name of a subject as its personal data.
fn about(subject: &str) -> wire::AppendEvents {
    let event = json!({ "stream": "s", "type": "T", "personal": { subject: { "name": subject } } });
    serde_json::from_str(&json!({ "events": [event] }).to_string()).expect("it is an append")
}

fn personal<'a>(events: impl Iterator<Item = &'a Value>) -> Value {
    events.map(|event| event["personal"].clone()).collect()
}

#[tokio::test]
async fn the_failure_of_a_side_store_is_reported_with_its_kind() {
    let keys = Memory::new();
    let (events, failure) = open(Split { keys: keys.open(), rest: Memory::new().open() });
    events.append(about("ada")).await.expect("it is appended");
    let _next_owner = keys.open();
    events.append(about("bob")).await.expect_err("no key can be made");
    let failure = failure.await.expect("it is reported");
    assert!(matches!(failure, LogError::Deposed { .. }), "{failure}");
    events.stop().await;
}

#[tokio::test]
async fn a_page_shows_the_data_of_a_new_key_and_none_of_a_destroyed_one() {
    let (events, _) = open(Memory::new().open());
    for subject in ["ada", "bob", "ada"] {
        events.append(about(subject)).await.expect("it is appended");
    }
    let forget = wire::ForgetSubject { reason: "asked".into(), anyway: false };
    events.forget_subject("ada".into(), forget, "test").await.expect("she is forgotten");
    events.append(about("ada")).await.expect("it is appended");
    let page = events.read_stream("s".into(), wire::ReadStream::default()).await.expect("a page");
    let page: Value = serde_json::from_slice(&page).expect("it is JSON");
    let (gone, bob) = (json!({ "ada": null }), json!({ "bob": { "name": "bob" } }));
    let expected = json!([gone, bob, gone, { "ada": { "name": "ada" } }]);
    assert_eq!(personal(page["events"].as_array().expect("a list").iter()), expected);
}

#[tokio::test]
async fn a_follower_gets_old_and_new_events_until_the_stop() {
    let (events, _) = open(Memory::new().open());
    events.append(about("ada")).await.expect("it is appended");
    let follower = events.follow(wire::EventFilter::default(), None, &Unlimited).await;
    let mut follower = follower.expect("there is room");
    for (position, subject) in [(1, "ada"), (2, "bob")] {
        let page = follower.next_page().await.expect("it is read").expect("it goes on");
        let parse = |(_, json)| serde_json::from_slice::<Value>(json).expect("it is JSON");
        let read = personal(Vec::from_iter(page.events().map(parse)).iter());
        assert_eq!((page.position(), read), (position, json!([{ subject: { "name": subject } }])));
        events.append(about("bob")).await.expect("it is appended");
    }
    events.stop().await;
    assert!(follower.next_page().await.expect("it is no error").is_none());
}

#[test]
fn the_store_of_a_directory_opens_outside_tokio_and_is_released_by_a_drop() {
    let dir = tempfile::tempdir().expect("it is made");
    for _ in 0..2 {
        let events = Events::start(dir.path(), |error| panic!("{error}")).expect("it opens");
        assert!(events.store().is_ok());
    }
}
