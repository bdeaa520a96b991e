//! The records of consumer groups, as they stand in logs.

use handfast_core::group::{Behind, First, Group, Lease, Parked, Skipped};

use super::*;

/// Each kind of record with every field. Logs are full of these: lines are added, never changed.
const RECORDS: &str = include_str!("records.jsonl");

fn settings() -> Settings {
    Settings {
        prefix: "order-".into(),
        types: vec!["OrderPaid".into()],
        tags: vec!["eu".into()],
        key_tag: Some("customer:".into()),
        from: First::At(8),
        retry: Retry { attempts: 5, first_ms: 1_000, cap_ms: 60_000, skips: true },
        stop_loops: false,
    }
}

fn given() -> Lease {
    Lease {
        worker: "w-1".into(),
        request: Some("b1e".into()),
        lease_ms: 30_000,
        events: [(arc("customer:7"), vec![8, 9]), (arc("stream:order-1"), vec![10])].into(),
        done: [7].into(),
    }
}

#[test]
fn what_is_in_logs_is_read_for_ever() {
    let retry = Retry { skips: false, ..settings().retry };
    let plain = Settings { retry, ..Settings::default() };
    let full = Arc::new(Group { id: 1_700_000_000_000_001, settings: settings(), after: 7 });
    let given = given();
    let nameless = Lease { worker: "".into(), request: None, done: [].into(), ..given.clone() };
    let parked = Parked { position: 9, tries: 5, reason: "no answer".into(), at: 6 };
    let skipped = Arc::new(Skipped { key: arc("k"), position: 9, why: "ada: wrong".into(), at: 7 });
    let from_end = Settings { from: First::End, ..plain.clone() };
    let done = |events, ahead: &[u64], behind: &[(&str, u64)]| Record::Done {
        lease: 3,
        events,
        position: 8,
        ahead: ahead.into(),
        behind: behind.iter().map(|(key, after)| (arc(key), *after)).collect(),
        at: 4,
    };
    let records = [
        Record::Created(Arc::clone(&full)),
        Record::Created(Arc::new(Group { id: 1, settings: plain, after: 0 })),
        Record::Created(Arc::new(Group { id: 2, settings: from_end, after: 0 })),
        Record::Given { lease: 3, given: Arc::new(given.clone()) },
        Record::Given { lease: 4, given: Arc::new(nameless) },
        done(None, &[], &[]),
        done(Some(vec![9, 11]), &[11], &[("k", 9)]),
        Record::Returned { lease: 3, key: Some(arc("k")), at: 5 },
        Record::Returned { lease: 3, key: None, at: 5 },
        Record::Parked { key: arc("k"), parked: parked.clone() },
        Record::Resumed { key: Some(arc("k")), at: 7 },
        Record::Resumed { key: None, at: 7 },
        Record::Skipped(Arc::clone(&skipped)),
        Record::Passed { position: 12, caught_up: vec![arc("k")], at: 8 },
        Record::Passed { position: 12, caught_up: vec![], at: 8 },
        Record::Deleted { at: 9 },
        Record::Snapshot(Saved {
            group: Some(full),
            token: 3,
            position: 8,
            done: [11].into(),
            leases: [(3, Arc::new(given))].into(),
            ended: [2].into(),
            behind: [
                (arc("k"), Behind { after: 8, parked: Some(parked) }),
                (arc("l"), Behind { after: 8, parked: None }),
            ]
            .into(),
            skipped: [skipped].into(),
        }),
    ];
    let written: Vec<_> = records.iter().map(|r| serde_json::to_string(r).unwrap()).collect();
    assert_eq!(RECORDS.lines().collect::<Vec<_>>(), written);
    for (line, record) in RECORDS.lines().zip(records) {
        assert_eq!(serde_json::from_str::<Record>(line).unwrap(), record);
    }
}

#[test]
fn a_group_that_stops_loops_says_so() {
    let line =
        r#"{"from":"start","retry":{"attempts":0,"first_ms":0,"cap_ms":0},"stop_loops":true}"#;
    let settings = Settings { stop_loops: true, ..Settings::default() };
    assert_eq!(serde_json::to_string(&settings).unwrap(), line);
    assert_eq!(serde_json::from_str::<Settings>(line).unwrap(), settings);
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
fn a_snapshot_holds_all_of_a_group() {
    let mut group = World::new(&["a", "b", "c"]);
    let (lease, _) = group.get(2);
    group.done(lease, &[2]);
    let mut saved = Saved::default();
    Consumers::apply(&mut saved, &Consumers::snapshot(&group.saved).unwrap());
    assert_eq!(saved, group.saved);
}
