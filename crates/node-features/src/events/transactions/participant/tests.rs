//! Tests the event store as a participant of transactions, on a store in a temporary directory.
//!
//! They check the contract of the trait `Participant`, on which the coordinator's recovery relies,
//! and the store's own conditions on appends.

mod locks;

use std::sync::{
    Arc,
    atomic::{AtomicU64, Ordering::Relaxed},
};

use handfast_core::id::RunId;
use handfast_wire::{AppendEvents, EventCheck, Expect, Fence, NewEvent, StreamCheck};
use serde_json::json;
use tempfile::TempDir;

use super::*;
use crate::events::checked;

const AMPLE: Duration = Duration::from_secs(30);
const NOW: Duration = Duration::ZERO;

struct Bed {
    store: Arc<EventStore>,
    _dir: TempDir,
}

fn bed() -> Bed {
    bed_in(TempDir::new().expect("a directory"))
}

fn bed_in(dir: TempDir) -> Bed {
    let events = Events::start(dir.path(), |error| panic!("{error}")).expect("a new store");
    let cluster = Cluster::new("us").expect("a name");
    Bed { store: Arc::new(EventStore::new(events, cluster)), _dir: dir }
}

/// A branch that was not there before.
fn branch() -> BranchId {
    static NUMBERS: AtomicU64 = AtomicU64::new(1);
    let run = RunId { epoch: 1, number: RunId::RESERVED * NUMBERS.fetch_add(1, Relaxed) };
    BranchId { cluster: Cluster::new("us").expect("a name"), run, index: 0 }
}

fn event(stream: &str) -> NewEvent {
    let (stream, event_type) = (stream.into(), "Noted".into());
    NewEvent { stream, event_type, ..NewEvent::default() }
}

fn notes(stream: &str, expect: Option<Expect>) -> AppendEvents {
    AppendEvents { events: vec![event(stream)], expect, ..AppendEvents::default() }
}

impl Bed {
    async fn prepare(&self, id: &BranchId, wanted: AppendEvents, within: Duration) -> Vote {
        let work = checked(wanted).expect("within the limits");
        let branch = Branch { id: id.clone(), gid: id.to_string().into() };
        self.store.prepare(branch, work, within).await.vote
    }

    async fn commit(&self, id: &BranchId) -> Ack {
        self.store.commit(id.clone(), Proof::default()).await
    }

    async fn abort(&self, id: &BranchId) -> Ack {
        self.store.abort(id.clone(), Proof::default()).await
    }

    async fn in_doubt(&self) -> Vec<BranchId> {
        let found = self.store.in_doubt().await.expect("it answers");
        found.own.into_iter().map(|(branch, _)| branch).collect()
    }

    async fn output(&self, id: &BranchId) -> serde_json::Value {
        let output = self.store.output(id.clone()).await.expect("it answers");
        output.map_or(json!(null), |text| serde_json::from_str(&text).expect("JSON"))
    }
}

fn yes() -> Vote {
    Vote::Yes(Proof::default())
}

fn no(vote: Vote) -> (String, Cause, String) {
    match vote {
        Vote::No(Refusal { code, message, cause }) => (code, cause, message),
        other => panic!("no refusal: {other:?}"),
    }
}

#[tokio::test]
async fn an_end_can_be_repeated_and_never_changes() {
    let (bed, done, undone) = (bed(), branch(), branch());
    assert_eq!(bed.prepare(&done, notes("a", None), AMPLE).await, yes());
    assert_eq!(bed.in_doubt().await, std::slice::from_ref(&done));
    assert_eq!([bed.commit(&done).await, bed.commit(&done).await], [Ack::Finished, Ack::Finished]);
    assert!(matches!(bed.abort(&done).await, Ack::Heuristic(_)), "it is committed");
    assert_eq!(bed.prepare(&undone, notes("a", None), AMPLE).await, yes());
    assert_eq!(
        [bed.abort(&undone).await, bed.abort(&undone).await],
        [Ack::Finished, Ack::Finished]
    );
    assert!(matches!(bed.commit(&undone).await, Ack::Heuristic(_)), "it is rolled back");
    assert_eq!(bed.in_doubt().await, []);
    assert_eq!(bed.output(&done).await, json!({ "position": 1, "versions": { "a": 1 } }));
}

#[tokio::test]
async fn a_node_that_stops_does_not_wait_for_all_marks() {
    let bed = bed();
    let branches = || (0..500).map(|_| (branch(), Proof::default())).collect();
    assert_eq!(bed.store.marks(branches()).await.expect("it answers"), [Mark::Missing; 500]);
    let mut marks = bed.store.marks(branches());
    assert!(futures_util::FutureExt::now_or_never(&mut marks).is_none(), "it has begun");
    bed.store.events.tasks().close().await;
    assert!(marks.await.is_err());
}

/// One append counts, once. Another one under the same name must not be taken for it.
#[tokio::test]
async fn a_branch_is_not_prepared_twice() {
    let (bed, id) = (bed(), branch());
    assert_eq!(bed.prepare(&id, notes("a", None), AMPLE).await, yes());
    assert_eq!(bed.output(&id).await, json!(null), "it is not committed");
    assert_eq!(bed.in_doubt().await, std::slice::from_ref(&id));
    for _ in 0..2 {
        let again = bed.prepare(&id, notes("b", None), AMPLE).await;
        assert!(matches!(&again, Vote::Lost(why) if why.code == "branch_reused"), "{again:?}");
        assert_eq!(bed.commit(&id).await, Ack::Finished);
    }
    assert_eq!(bed.output(&id).await, json!({ "position": 1, "versions": { "a": 1 } }));
}

#[tokio::test]
async fn a_prepare_that_comes_after_the_abort_is_refused() {
    let (bed, late) = (bed(), branch());
    assert_eq!(bed.abort(&late).await, Ack::Finished);
    assert_eq!(no(bed.prepare(&late, notes("a", None), AMPLE).await).0, "branch_reused");
    assert_eq!(bed.in_doubt().await, []);
    assert!(matches!(bed.commit(&branch()).await, Ack::Heuristic(_)), "never prepared");
}

#[tokio::test]
async fn a_refusal_names_all_that_failed_and_leaves_nothing() {
    let bed = bed();
    let first = branch();
    let fence = |token| Some(Fence::new("orders/42", token));
    let wanted = AppendEvents { fence: fence(7), ..notes("a", None) };
    assert_eq!(bed.prepare(&first, wanted, AMPLE).await, yes());
    assert_eq!(bed.commit(&first).await, Ack::Finished);
    let expects =
        |stream: &str, expect| EventCheck::Stream(StreamCheck { stream: stream.into(), expect });
    let checks = vec![expects("a", Expect::None), expects("b", Expect::Exists)];
    let wanted = AppendEvents { checks, ..notes("a", Some(Expect::Version(4))) };
    let (code, cause, why) = no(bed.prepare(&branch(), wanted, AMPLE).await);
    assert_eq!((code.as_str(), cause), ("events_conflict", Cause::Business));
    assert_eq!(
        why,
        "`checks[0]`: stream `a` is at version 1; `checks[1]`: stream `b` has no events; \
         `expect`: stream `a` is at version 1"
    );
    let wanted = AppendEvents { fence: fence(6), ..notes("a", None) };
    let (code, cause, why) = no(bed.prepare(&branch(), wanted, AMPLE).await);
    assert_eq!((code.as_str(), cause), ("fenced_off", Cause::Business), "{why}");
    let keys = Branch { id: branch(), gid: "g".into() };
    let keys = bed.store.prepare(keys, Work::Keys(Vec::new()), AMPLE).await.vote;
    assert_eq!(no(keys).0, "wrong_work");
    assert_eq!(bed.in_doubt().await, []);
}

/// A check without events keeps its promise until the branch ends, so such a branch must be told.
#[tokio::test]
async fn a_branch_that_only_checks_is_prepared() {
    let (bed, reader) = (bed(), branch());
    let check = EventCheck::Stream(StreamCheck { stream: "a".into(), expect: Expect::None });
    let wanted = AppendEvents { checks: vec![check], ..AppendEvents::default() };
    assert_eq!(bed.prepare(&reader, wanted, AMPLE).await, yes());
    let (code, cause, why) = no(bed.prepare(&branch(), notes("a", None), NOW).await);
    assert_eq!((code.as_str(), cause), ("lock_timeout", Cause::Passing));
    assert!(why.contains(&reader.to_string()), "{why}");
    assert_eq!(bed.commit(&reader).await, Ack::Finished);
    assert_eq!(bed.output(&reader).await, json!(null));
    assert_eq!(bed.prepare(&branch(), notes("a", None), NOW).await, yes());
}

#[tokio::test]
async fn a_branch_waits_for_another_and_says_for_which() {
    let bed = bed();
    for is_committed in [true, false] {
        let (first, second) = (branch(), branch());
        let stream = format!("s{is_committed}");
        assert_eq!(bed.prepare(&first, notes(&stream, Some(Expect::None)), AMPLE).await, yes());
        let wanted = notes(&stream, Some(Expect::None));
        let waits = async {
            let [wait] = loop {
                match <[Wait; 1]>::try_from(bed.store.waits().await.expect("it answers")) {
                    Ok(one) => break one,
                    Err(_) => tokio::task::yield_now().await,
                }
            };
            let parties = [&second, &first].map(|id| Party::Branch(id.clone()));
            assert_eq!([wait.waiter, wait.holder], parties);
            match is_committed {
                true => bed.commit(&first).await,
                false => bed.abort(&first).await,
            }
        };
        let (vote, ended) = tokio::join!(bed.prepare(&second, wanted, AMPLE), waits);
        assert_eq!(ended, Ack::Finished);
        match is_committed {
            true => assert_eq!(no(vote).0, "events_conflict"),
            false => assert_eq!(vote, yes()),
        }
        assert_eq!(bed.store.waits().await.expect("it answers"), []);
    }
}

#[tokio::test]
async fn the_output_has_the_last_version_of_each_stream() {
    let (bed, first, second) = (bed(), branch(), branch());
    assert_eq!(bed.prepare(&first, notes("b", None), AMPLE).await, yes());
    let events = vec![event("a"), event("b"), event("a")];
    let wanted = AppendEvents { events, ..AppendEvents::default() };
    assert_eq!(bed.prepare(&second, wanted, AMPLE).await, yes());
    for id in [&first, &second] {
        assert_eq!(bed.commit(id).await, Ack::Finished);
    }
    assert_eq!(bed.output(&second).await, json!({ "position": 4, "versions": { "a": 2, "b": 2 } }));
}

#[tokio::test]
async fn events_without_an_id_get_one_from_their_branch() {
    let (bed, first, id) = (bed(), branch(), branch());
    let named = NewEvent { id: Some("mine".into()), ..event("s") };
    for (branch, events) in [(&first, vec![named]), (&id, vec![event("s"), event("s")])] {
        let wanted = AppendEvents { events, ..AppendEvents::default() };
        assert_eq!(bed.prepare(branch, wanted, AMPLE).await, yes());
        assert_eq!(bed.commit(branch).await, Ack::Finished);
    }
    let (store, mut ids) = (bed.store.events.open_store().expect("it is open"), Vec::new());
    let read = store.read(0, &Default::default(), 10, &mut |event| {
        ids.extend(event.id.map(str::to_owned));
        std::ops::ControlFlow::Continue(())
    });
    assert_eq!(
        (read.ok(), ids),
        (Some(3), vec!["mine".into(), format!("{id}/0"), format!("{id}/1")])
    );
}
