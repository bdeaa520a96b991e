//! The records of idempotency keys, as they stand in logs.

use handfast_core::key::{Ended, Run};

use super::*;

/// Each kind of record with every field. Logs are full of these: lines are added, never changed.
const RECORDS: &str = include_str!("records.jsonl");

#[test]
fn what_is_in_logs_is_read_for_ever() {
    let begin = Begin {
        fingerprint: Arc::new([("body".into(), "sha256:9f86".into())].into()),
        request: Some("b1e".into()),
        worker: Some("api-3".into()),
        lease_ms: 60_000,
        retain_ms: 86_400_000,
    };
    let plain = Begin { lease_ms: 100, retain_ms: 1_000, ..Begin::default() };
    let ended = |end, why: Option<&str>| Ended { end, at: 9, until: 500, why: why.map(Into::into) };
    let full = Arc::new(Response {
        status: 201,
        headers: [("content-type".into(), "application/json".into())].into(),
        body: "{\"id\": 7}".into(),
        base64: false,
        omitted: false,
    });
    let odd = Response { status: 200, base64: true, omitted: true, ..Response::default() };
    let run = Run { token: 3, attempt: 1, begin: plain, end: Some(ended(End::Done, None)) };
    let records = [
        Record::Began(Run { token: 1_700_000_000_000_001, attempt: 1, begin, end: None }),
        Record::Began(Run { attempt: 2, end: None, ..run.clone() }),
        Record::Renewed { lease_ms: 90_000, at: 5 },
        Record::Reached { point: point("charge", "{\"id\":7}"), at: 6 },
        Record::Ended { ended: ended(End::Done, None), response: Some(Arc::clone(&full)) },
        Record::Ended { ended: ended(End::Failed, None), response: Some(Arc::new(odd)) },
        Record::Ended { ended: ended(End::Retry, None), response: None },
        Record::Ended { ended: ended(End::Unknown, None), response: None },
        Record::Ended { ended: ended(End::LeaseOver, None), response: None },
        Record::Ended { ended: ended(End::Released, Some("ada: it hangs")), response: None },
        Record::Withdrawn { at: 6 },
        Record::Snapshot(Saved {
            token: 3,
            runs: vec![run],
            points: vec![point("charge", "7")],
            response: Some(full),
        }),
    ];
    let written: Vec<_> = records.iter().map(|r| serde_json::to_string(r).unwrap()).collect();
    assert_eq!(RECORDS.lines().collect::<Vec<_>>(), written);
    for (line, record) in RECORDS.lines().zip(records) {
        assert_eq!(serde_json::from_str::<Record>(line).unwrap(), record);
    }
}

#[test]
fn every_kind_of_record_is_among_them() {
    let error = serde_json::from_str::<Record>(r#"{"kind":"?"}"#).unwrap_err().to_string();
    let (_, kinds) = error.split_once("expected one of ").unwrap();
    for kind in kinds.split('`').skip(1).step_by(2) {
        assert!(
            RECORDS.contains(&format!("{{\"kind\":\"{kind}\"")),
            "add a {kind} to records.jsonl"
        );
    }
}

#[test]
fn a_snapshot_holds_all_of_a_key() {
    let mut key = World::default();
    let run = key.run();
    key.checkpoint(run, "charge", "7");
    key.complete(run, End::Done);
    let mut saved = Saved::default();
    Key::apply(&mut saved, &Key::snapshot(&key.saved).unwrap());
    assert_eq!(saved, key.saved);
}
