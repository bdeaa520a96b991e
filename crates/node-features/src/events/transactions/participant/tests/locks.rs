//! Tests that a prepared branch at the event store keeps its locks until it ends (strict two-phase
//! locking).
//!
//! Serializable transactions rely on that: no other branch may append what a prepared branch has
//! read or checked.

use serde_json::Value;

use super::*;
use crate::events::hold_streams;

impl Bed {
    async fn restart(self) -> Self {
        let Self { store, _dir: dir } = self;
        store.events.stop().await;
        drop(store);
        bed_in(dir)
    }

    async fn vote(&self, id: &BranchId, work: &Work, within: Duration) -> Prepared {
        let branch = Branch { id: id.clone(), gid: id.to_string().into() };
        self.store.prepare(branch, work.clone(), within).await
    }

    /// Whether a branch has to wait, and for which.
    async fn holder_for(&self, work: &Work) -> Option<Party> {
        let id = branch();
        let waits = async {
            loop {
                match self.store.waits().await.expect("it answers").pop() {
                    Some(wait) => break wait.holder,
                    None => tokio::task::yield_now().await,
                }
            }
        };
        let holder = tokio::select! {
            holder = waits => Some(holder),
            prepared = self.vote(&id, work, AMPLE) => {
                assert_eq!(prepared.vote, yes());
                None
            }
        };
        assert_eq!(self.abort(&id).await, Ack::Finished);
        holder
    }
}

fn work(json: Value) -> Work {
    let read: BranchWork = serde_json::from_str(&json.to_string()).expect("it is work");
    checked(read).expect("within the limits")
}

fn append(stream: &str, tag: &str) -> Work {
    work(json!({"events": [{"stream": stream, "type": "Noted", "tags": [tag]}]}))
}

fn serializable(mut work: Work) -> Work {
    hold_streams(&mut work);
    work
}

#[tokio::test]
async fn branches_wait_exactly_for_those_that_they_conflict_with() {
    let read = |read: Value| work(json!({ "read": read }));
    let (stream, tag) = (read(json!({"stream": "a"})), read(json!({"tags": ["x"]})));
    let expects = work(json!({"checks": [{"stream": "a", "expect": "none"}]}));
    let asks = work(json!({"checks": [{"query": [{"tags": ["x"]}]}]}));
    let (ax, by) = (append("a", "x"), append("b", "y"));
    let pairs = [
        (&stream, &ax, true),
        (&tag, &ax, true),
        (&expects, &ax, true),
        (&asks, &ax, true),
        (&read(json!({"types": ["Noted"]})), &ax, true),
        (&read(json!({"prefix": "a"})), &ax, true),
        (&serializable(ax.clone()), &serializable(ax.clone()), true),
        (&serializable(ax.clone()), &ax, true),
        (&serializable(ax.clone()), &serializable(by.clone()), false),
        (&serializable(stream.clone()), &serializable(stream.clone()), false),
        (&stream, &by, false),
        (&tag, &by, false),
        (&tag, &tag, false),
        (&ax, &ax, false),
    ];
    let mut bed = bed();
    for (one, other, conflict) in pairs {
        for (first, second) in [(one, other), (other, one)] {
            let id = branch();
            assert_eq!(bed.vote(&id, first, AMPLE).await.vote, yes());
            let holder = conflict.then(|| Party::Branch(id.clone()));
            assert_eq!(bed.holder_for(second).await, holder, "{first:?}, {second:?}");
            if conflict {
                bed = bed.restart().await;
                assert_eq!(bed.holder_for(second).await, holder, "restart: {first:?}, {second:?}");
            }
            assert_eq!(bed.abort(&id).await, Ack::Finished);
        }
    }
}

#[tokio::test]
async fn a_read_that_has_waited_sees_the_commit() {
    let (bed, writer) = (bed(), branch());
    assert_eq!(bed.vote(&writer, &append("a", "x"), AMPLE).await.vote, yes());
    let read = work(json!({"read": {"tags": ["x"], "rows": 1}}));
    let why = no(bed.vote(&branch(), &read, NOW).await.vote).2;
    assert_eq!(why, format!("`read`: branch `{writer}` is prepared, and must end first"));
    let commits = async {
        while bed.store.waits().await.expect("it answers").is_empty() {
            tokio::task::yield_now().await;
        }
        bed.commit(&writer).await
    };
    let reader = branch();
    let (prepared, _) = tokio::join!(bed.vote(&reader, &read, AMPLE), commits);
    assert_eq!((prepared.vote, prepared.rows[0].rows.len()), (yes(), 1));
}

#[tokio::test]
async fn a_refused_read_keeps_no_lock_and_a_caller_cannot_ask_for_one() {
    let bed = bed();
    for (json, code) in [
        (json!({"read": {"stream": "a", "rows": 1}}), "condition_failed"),
        (json!({"read": {"upcast": "Noted:2"}}), "no_such_schema"),
        (json!({"read": {"after": 1}}), "no_such_position"),
        (json!({"checks": [{"stream": "a", "expect": store::LOCK}]}), "events_conflict"),
        (json!({"checks": [{"query": [], "after": store::LOCK}]}), "bad_events"),
    ] {
        assert_eq!(no(bed.vote(&branch(), &work(json), AMPLE).await.vote).0, code);
        assert_eq!(bed.in_doubt().await, []);
    }
}

#[tokio::test]
async fn a_snapshot_ends_at_its_position() {
    let bed = bed();
    let note = async || bed.store.events.append(notes("a", None)).await.expect("it is appended");
    note().await;
    let mut reader = bed.store.reader(AMPLE).await.expect("it needs nothing");
    note().await;
    reader.open(&[], AMPLE).await.expect("it opens");
    note().await;
    assert_eq!(reader.share().await.expect("it can").position, Some(2));
    for (read, versions) in [
        (json!({}), [1, 2]),
        (json!({"stream": "a"}), [1, 2]),
        (json!({"backwards": true, "limit": 2}), [2, 1]),
        (json!({"stream": "a", "backwards": true, "limit": 2}), [2, 1]),
    ] {
        let rows = reader.read(0, &work(json!({ "read": read })), AMPLE).await.expect("it reads");
        let found = Vec::from_iter(rows[0].rows.iter().map(|row| row[2].clone()));
        assert_eq!(found, versions.map(handfast_core::work::Param::Int), "{read}");
    }
    let refused = reader.read(0, &append("a", "x"), AMPLE).await.expect_err("it writes");
    assert_eq!(refused.code, "wrong_work");
}
