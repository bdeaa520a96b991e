//! The action of an overdue run, and the records that hold it.

use handfast_flow::{Action, Effect, Input, Retry};
use handfast_wire::FlowState;
use serde_json::json;

use crate::{Driven, ORDER, event, replay, shipped};

fn paid() -> Driven {
    Driven::new(&format!("{ORDER}on_overdue: {{run: cancel}}")).with(&shipped()[..2])
}

fn actions(effects: Vec<Effect>) -> Vec<Action> {
    let action = |effect| if let Effect::Act(action) = effect { Some(*action) } else { None };
    effects.into_iter().filter_map(action).collect()
}

fn failed(why: &str) -> Input {
    Input::Acted { error: Some(why.into()) }
}

#[test]
fn it_is_asked_for_unchanged_until_it_is_done_and_never_again() {
    let mut driven = paid();
    let first = actions(driven.read_up_to(31_000));
    let values = json!({
        "flow": "order", "correlationid": "o-1", "after": "PaymentCompleted", "data": 5,
        "missing": ["InventoryReserved", "InventoryReservationFailed"],
    });
    assert_eq!(first[0].values(json!(5)), values);
    assert_eq!((&*first[0].causationid, first[0].start_position), ("e1", 0));
    assert_eq!(driven.view().action.unwrap().state, "pending");

    driven.take(event(40, "InventoryReserved", Some(1)));
    assert_eq!(actions(driven.read_up_to(4_000_000)), []);
    assert_eq!(driven.state(), FlowState::Overdue);
    driven.take(event(4001, "ShipmentCreated", Some(40)));
    assert!(driven.state() == FlowState::Completed && driven.is_open());
    assert_eq!(driven.crash(), [Effect::Act(Box::new(first[0].clone()))]);
    assert_eq!(actions(driven.step(Retry.into())), first);

    driven.step(Input::Acted { error: None });
    assert_eq!(
        [driven.crash(), driven.step(Retry.into()), driven.step(failed("late"))].concat(),
        []
    );
    assert!(driven.view().action.unwrap().state == "done" && !driven.is_open());
}

#[test]
fn a_backlog_of_late_events_starts_none() {
    let late = [event(100, "InventoryReserved", Some(1)), event(9000, "ShipmentCreated", None)];
    let mut driven = paid().with(&late);
    assert_eq!(driven.read_up_to(u64::MAX), []);
    assert_eq!(driven.view().action, None);
}

#[test]
fn a_failure_is_shown_written_once_and_tried_again_ever_later() {
    let mut driven = paid();
    driven.read_up_to(31_000);
    let records = driven.log.len();
    for seconds in [1, 2, 4, 8, 16, 32].into_iter().chain([60; 70]) {
        assert_eq!(driven.step(failed("no saga")), [Effect::RetryAfter { ms: seconds * 1000 }]);
    }
    assert_eq!(driven.log.len(), records + 1);
    let action = driven.view().action.unwrap();
    assert_eq!((&*action.state, action.error.as_deref()), ("failing", Some("no saga")));
    driven.step(failed(&"€".repeat(1000)));
    assert_eq!(driven.view().action.unwrap().error.unwrap().len(), 1023);
}

/// Another gid would repeat the action of a run that is overdue during an upgrade.
#[test]
fn its_gid_is_made_from_flow_and_correlation_id() {
    let gid = &actions(paid().read_up_to(31_000))[0].gid;
    assert_eq!(gid, "flow-3c63a39ed385e953cd0dfcb4a1fa9467");
}

#[test]
fn stored_records_are_read() {
    let rules = json!({"repeats_max": 10, "definition": {
        "flow": "f", "start": "A", "expect": {"A": {"one_of": ["B"], "within_ms": 5}},
        "completed": ["B"], "on_overdue": {"run": "undo"},
    }});
    let event = json!({
        "id": "a", "type": "A", "source": "shop", "stream": "s", "position": 3, "at_ms": 10,
        "causationid": "z",
    });
    let reason = json!({
        "gid": "g", "missing": ["B"], "after": "A", "causationid": "a", "start_stream": "s",
        "start_position": 3,
    });
    let records = json!([
        "removed",
        {"began": {"rules": rules, "correlationid": "c"}},
        {"joined": {"event": event, "standing": {"state": "running", "due_at_ms": 15}}},
        {"left_out": {"position": 4}},
        {"overdue": {"at_ms": 20, "standing": {"state": "overdue"}, "reason": reason}},
        {"acted": {"error": "down"}},
    ]);
    let snapshot = json!([{"snapshot": {
        "rules": rules, "correlationid": "c", "events": [event], "standing": {"state": "overdue"},
        "passed_ms": 20, "left_out": 1, "last_left_out": 4,
        "duty": {"reason": reason, "is_done": false, "error": "down"},
    }}]);
    let run = replay(&records.to_string());
    assert_eq!(run, replay(&snapshot.to_string()));
    let view = json!({
        "flow": "f", "correlationid": "c", "state": "overdue", "started_at_ms": 10,
        "updated_at_ms": 20, "was_overdue": true, "left_out": 1,
        "events": [{
            "id": "a", "type": "A", "source": "shop", "stream": "s", "position": 3, "at_ms": 10,
            "causationid": "z", "clock": 1, "concurrent": [],
        }],
        "expected": [
            {"after": 0, "mode": "one_of", "missing": ["B"], "due_at_ms": 15, "overdue": true},
        ],
        "action": {"gid": "g", "state": "failing", "error": "down"},
    });
    assert_eq!(json!(run.view()), view);
}
