//! Every schedule of a few transactions with scans, and mistakes that must be found.

use std::ops::ControlFlow;

use handfast_core::{
    machine::Machine,
    shard::{Ranges, Shard},
    work::{KeyOp, Scan},
};
use handfast_sim::{
    explore::{Options, Verdict, Violation, explore},
    lab::{self, EXPERIMENTS},
    mutants::Functions,
    scans::{FOUND_KEYS_ONLY, Part, SERIAL, Scans, put, rich},
};

/// The invariant that is broken, if any.
fn broken(model: Scans) -> Option<&'static str> {
    let options = Options { settles: true, ..Options::default() };
    match explore(&Scans { crashes: 1, ..model }, options, |_| ControlFlow::Continue(())).verdict {
        Verdict::Holds => None,
        Verdict::Violated(found) => Some(found.violation.invariant),
        Verdict::NotFinished => panic!("the model is too large"),
    }
}

fn one_shard(transactions: Vec<Vec<Part>>) -> Scans {
    let accounts = vec![vec![("b", 1_500), ("d", 100), ("f", 1_500)]];
    Scans { accounts, transactions, crashes: 0, may_deadlock: false, shard: Functions::RIGHT }
}

fn page(after: &str, limit: u64) -> KeyOp {
    let (prefix, after) = ("account/".into(), Some(format!("account/{after}")));
    KeyOp::Scan(Box::new(Scan { prefix, after, limit: Some(limit), ..Scan::default() }))
}

#[test]
fn only_range_locks_keep_out_phantoms() {
    for model in [Scans::same_query_twice, Scans::one_rich_account] {
        assert_eq!(broken(model(Functions::RIGHT)), None);
        assert_eq!(broken(model(FOUND_KEYS_ONLY)), Some(SERIAL));
    }
}

#[test]
fn a_restart_that_forgets_the_ranges_is_found() {
    let forgetful = Functions::<Shard> {
        restart: |saved, live, out| {
            Shard::restart(saved, live, out);
            live.ranges = Ranges::default();
        },
        ..Functions::RIGHT
    };
    assert_eq!(broken(Scans::one_rich_account(forgetful)), Some(SERIAL));
}

#[test]
fn branches_do_not_deadlock_within_a_shard() {
    let delete = KeyOp::Delete { key: "account/b".into() };
    let branches = [
        vec![put("e", 2_000), rich(None)],
        vec![page("a", 1), put("e", 1), put("a", 2_000)],
        vec![delete, page("c", 2)],
        vec![put("a", 1), put("g", 2_000)],
    ];
    assert_eq!(broken(one_shard(branches.map(|ops| vec![Part::new(0, ops)]).into())), None);
}

#[test]
fn a_run_scans_in_one_branch_and_inserts_in_another() {
    let [scans, inserts, others] = [rich(None), put("c", 2_000), put("e", 2_000)];
    let [scans, inserts, others] = [scans, inserts, others].map(|op| Part::new(0, [op]));
    let transactions = vec![vec![scans.clone(), inserts], vec![others], vec![scans]];
    assert_eq!(broken(one_shard(transactions)), None);
}

/// Shows that the two tests above can fail.
#[test]
fn a_deadlock_across_shards_needs_a_timeout() {
    let model = Scans { may_deadlock: false, ..Scans::one_rich_account(Functions::RIGHT) };
    assert_eq!(broken(model), Some(Violation::SETTLES));
}

#[test]
fn the_lab_shows_phantoms_only_without_range_locks() {
    let (_, run) = EXPERIMENTS.iter().find(|(name, _)| *name == "isolation").unwrap();
    let table = run(&lab::Options { trials: 100, ..lab::Options::default() }).table;
    let seen: Vec<_> = table.rows.iter().map(|row| (row[1].as_str(), row[4] != "0")).collect();
    assert_eq!(seen, [("the keys found", true), ("the range", false)].repeat(2), "{table:?}");
}
