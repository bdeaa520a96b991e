//! Records that do not fit. The other tests check that all of their records do.

use handfast_core::{
    group::{self, Consumers},
    key::{self, Key},
    lock::{self, Lock},
    machine::{Machine, Misfit},
    shard::{self, Shard},
    transaction::Transaction,
};
use serde_json::{Value, from_str, json};

const COMMIT: &str = include_str!("traces/records/transaction/01_commit.txt");
const ABORT: &str = include_str!("traces/records/transaction/02_abort.txt");
const ONE_PHASE: &str = include_str!("traces/records/transaction/03_one_phase.txt");
const UNDONE: &str = include_str!("traces/records/transaction/07_steps_undone.txt");
const OPEN: &str = include_str!("traces/records/transaction/09_open.txt");
const RESTART: &str = include_str!("traces/records/transaction/28_restart.txt");
const SHARD: &str = include_str!("traces/records/shard/01_two_phase.txt");

fn records(story: &str) -> Vec<&str> {
    story.lines().filter_map(|it| it.strip_prefix("> ")).filter(|it| *it != "restart").collect()
}

/// Why a record does not fit after the first `count` records of a story.
fn misfit<M: Machine>(story: &str, count: usize, record: &M::Record) -> &'static str {
    let mut saved = M::Saved::default();
    for text in &records(story)[..count] {
        M::apply(&mut saved, &from_str(text).unwrap());
    }
    M::check(&saved, record).err().map_or("it fits", |Misfit(why)| why)
}

#[test]
fn a_decision_is_not_changed() {
    let abort = json!({ "abort": { "code": "late", "message": "", "cause": "passing" } });
    for (story, at, count, decision) in
        [(COMMIT, 0, 1, abort), (ABORT, 0, 1, json!("commit")), (UNDONE, 2, 5, json!("commit"))]
    {
        let decided: Value = from_str(records(story)[at]).unwrap();
        let case = &decided["case"];
        let changed = format!(r#"{{"kind":"decided","decision":{decision},"case":{case}}}"#);
        let why = misfit::<Transaction>(story, count, &from_str(&changed).unwrap());
        assert_eq!(why, "it would change the decision");
    }
}

#[test]
fn a_transaction_refuses_what_its_state_excludes() {
    let finished = r#"{"kind":"finished"}"#;
    let late_result = r#"{"kind":"late_result","branch":0,"attempt":""}"#;
    let decided = "the transaction is decided already";
    for (story, count, record, why) in [
        (COMMIT, 0, finished, "no record has begun the transaction"),
        (ONE_PHASE, 1, finished, "the transaction is not decided"),
        (OPEN, 1, records(OPEN)[0], "the transaction has begun already"),
        (OPEN, 3, records(OPEN)[1], "the transaction is sealed"),
        (OPEN, 4, records(OPEN)[1], decided),
        (COMMIT, 1, r#"{"kind":"applied","branch":9}"#, "its branch does not exist"),
        (COMMIT, 1, r#"{"kind":"done","branch":0}"#, "the transaction has no plan"),
        (OPEN, 4, r#"{"kind":"paused","branch":0,"detail":""}"#, decided),
        (UNDONE, 1, r#"{"kind":"resumed","branch":0}"#, "it is not paused"),
        (UNDONE, 1, late_result, "the transaction is not aborted"),
        (COMMIT, 1, records(RESTART)[1], "the transaction has no plan"),
        (RESTART, 1, records(RESTART)[7], "the transaction is not aborted"),
        (RESTART, 8, records(RESTART)[7], "the transaction is restarted already"),
        (COMMIT, 5, records(COMMIT)[3], "the transaction is finished"),
        (ABORT, 1, r#"{"kind":"rerun","branch":0,"reason":""}"#, "the transaction is aborted"),
    ] {
        assert_eq!(misfit::<Transaction>(story, count, &from_str(record).unwrap()), why);
    }
}

#[test]
fn a_shard_commits_only_what_is_prepared_and_never_takes_it_back() {
    let committed = from_str(records(SHARD)[2]).unwrap();
    assert_eq!(misfit::<Shard>(SHARD, 1, &committed), "its branch is not prepared");
    let shard::Record::Committed { branch } = committed else { panic!("{committed:?}") };
    let aborted = shard::Record::Aborted { branch };
    assert_eq!(misfit::<Shard>(SHARD, 3, &aborted), "its branch is committed");
}

#[test]
fn a_lease_that_never_began_cannot_end() {
    let released = lock::Record::Released { token: 1, at: 1 };
    assert_eq!(misfit::<Lock>("", 0, &released), "its lease does not exist");
    let returned = group::Record::Returned { lease: 1, key: None, at: 1 };
    assert_eq!(misfit::<Consumers>("", 0, &returned), "its lease does not exist");
    assert_eq!(misfit::<Key>("", 0, &key::Record::Withdrawn { at: 1 }), "the key has no run");
}
