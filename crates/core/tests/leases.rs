//! Leased names, and the decisions about them that the traces bring.

use handfast_core::{
    id::{BranchId, Cluster, RequestId, RunId},
    lease::{self, LeaseId, LeasedName, NUMBERS, RESOURCES_MAX},
    share::{SHARES_MAX, first_run},
    transaction::{Case, CaseBranch, Decision, Input, LeasedDecision, Reason, Voted},
    vote::{Cause, Proof, Refusal},
};

/// `leased r1 commit A@ledger B@stock [applied]`, or `abort`.
pub fn decision(request: RequestId, words: &[&str]) -> Input {
    let (code, message) = ("deadline".into(), "its deadline has passed".into());
    let reason = Reason { branch: None, refusal: Refusal { code, message, cause: Cause::Passing } };
    let (decision, vote) = match words[0] {
        "commit" => (Decision::Commit, Voted::Yes),
        _ => (Decision::Abort(reason), Voted::Unknown),
    };
    let branch = |(name, resource): (&str, &str)| {
        let (name, resource, proof) = (name.into(), resource.into(), Proof::default());
        CaseBranch { name, resource, vote, proof, sql: None, tried: None }
    };
    let branches = words.iter().filter_map(|word| word.split_once('@')).map(branch).collect();
    let name = LeasedName { lease: LeaseId { epoch: 1, count: 0 }, number: 1_000, first: Some(0) };
    let case = Case { run: name.run(), fingerprint: "leased".into(), branches };
    let is_applied = words.contains(&"applied");
    Input::Leased(LeasedDecision { request, case, decision, is_applied }.into())
}

/// Numbers up to a bound from a fixed seed. Half of them are 0 or the bound.
fn numbers() -> impl FnMut(u64) -> u64 {
    let mut state = 1_u64;
    move |most| {
        state = state.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        [0, most].get((state >> 62) as usize).copied().unwrap_or((state >> 8) % (most + 1))
    }
}

#[test]
fn a_name_is_its_run_and_the_text_of_its_branches() {
    let (mut up_to, cluster) = (numbers(), Cluster::new("bank").unwrap());
    for _ in 0..5_000 {
        let [epoch, count] = [(); 2].map(|()| up_to(u32::MAX.into()) as u32);
        let number = NUMBERS.start() + up_to(NUMBERS.len() as u64 - 1) as u16;
        let first = (up_to(RESOURCES_MAX as u64) as u8).checked_sub(1);
        let name = LeasedName { lease: LeaseId { epoch, count }, number, first };
        assert_eq!(LeasedName::of(name.run()), Some(name));
        let (letter, index) = (first.map_or('0', lease::letter), up_to(9) as u8);
        assert_eq!(lease::place(&letter.to_string()), first);
        let id = BranchId { cluster: cluster.clone(), run: name.run(), index };
        let prefix = name.lease.prefix(&cluster);
        assert_eq!(format!("{prefix}{number}{letter}_{index}"), id.to_string());
        // No second run has this name.
        let near = RunId { epoch, number: name.run().number ^ up_to(1 << 26) };
        assert!(LeasedName::of(near).is_none_or(|other| other.run() == near), "{near}");
    }
}

#[test]
fn no_share_begins_a_leased_run() {
    let mut up_to = numbers();
    for share in 0..=SHARES_MAX {
        for _ in 0..100 {
            let number = first_run(share) + up_to(first_run(1) - 1);
            assert!(!RunId { epoch: 1, number }.is_leased(), "{number}");
        }
    }
}
