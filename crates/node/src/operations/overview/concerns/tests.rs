//! The thresholds, which tests on a node would have to wait for.

use serde_json::{from_value, json};

use super::*;

fn kinds(concerns: Vec<Concern>) -> Vec<ConcernKind> {
    concerns.into_iter().map(|concern| concern.kind).collect()
}

fn resource(health: &str, in_doubt_ms: u64) -> [wire::Resource; 1] {
    let resource = json!({ "name": "bank", "kind": "postgres", "health": health, "calls": 0,
        "prepared": 1,        "oldest_in_doubt_ms": in_doubt_ms });
    [from_value(resource).unwrap()]
}

#[test]
fn the_manual_has_the_verdict_of_each_kind() {
    let manual = include_str!("../../../../../../docs/reference/overview.md");
    let mut rows = 0;
    for row in manual.lines().filter(|line| line.contains("| `Handfast")) {
        let cells: Vec<_> = row.split('|').map(|cell| cell.trim().trim_matches('`')).collect();
        let Ok(kind) = from_value(json!(cells[1])) else { continue };
        assert_eq!(json!(verdict(&[Concern::new(kind, "", 1)], &[])), cells[3], "{row}");
        rows += 1;
    }
    assert_eq!(rows, ConcernKind::ProjectionBehind as usize + 1);
}

#[test]
fn a_branch_is_in_doubt_for_too_long_also_at_a_resource_that_is_down() {
    assert_eq!(kinds(of_resources(&resource("up", 10_000), 0)), []);
    let [prepared] = resource("up", 10_001);
    let service = wire::Resource { prepared: Some(0), ..prepared.clone() };
    assert_eq!(kinds(of_resources(&[prepared, service], 0)), [ConcernKind::InDoubt]);
    let both = [ConcernKind::Down, ConcernKind::InDoubt];
    assert_eq!(kinds(of_resources(&resource("down", 10_001), 0)), both);
}

#[test]
fn a_projection_is_silent_or_behind_after_a_minute() {
    let of = |live: bool, silent_ms, lag_ms| {
        let progress = from_value(json!({ "version": 1, "position": 0, "live": live })).unwrap();
        let state = wire::ProjectionState { name: "p".into(), progress, silent_ms, lag: 1, lag_ms };
        kinds(of_projection(&state, 0))
    };
    assert_eq!(of(true, 60_000, 60_000), []);
    assert_eq!(of(true, 0, 60_001), [ConcernKind::ProjectionBehind]);
    assert_eq!(of(false, 60_001, 60_001), [ConcernKind::ProjectionSilent]);
}

#[test]
fn runs_fail_after_three_or_after_one_at_a_hidden_resource_that_is_down() {
    let run = json!({ "gid": "g", "at_ms": 0, "saga": "pay", "code": "resource_down",
        "resource": "bank", "follows_more": false });
    let runs = vec![from_value::<FailedRun>(run).unwrap(); 3];
    let team: Scope = from_value(json!({ "sagas": ["pay"] })).unwrap();
    let resources_of = |count: usize, health, scope, now_ms| {
        let found = of_failures(runs[..count].iter(), &resource(health, 0), scope, now_ms);
        Vec::from_iter(found.into_iter().map(|concern| concern.resource))
    };
    let all = Scope::ALL;
    assert_eq!(resources_of(2, "down", &all, 0), []);
    assert_eq!(resources_of(3, "up", &all, FAILING_FOR_MS), [Some("bank".into())]);
    assert_eq!(resources_of(3, "up", &all, FAILING_FOR_MS + 1), []);
    assert_eq!(resources_of(2, "up", &team, 0), []);
    assert_eq!(resources_of(1, "down", &team, FAILING_FOR_MS + 1), [None]);
}
