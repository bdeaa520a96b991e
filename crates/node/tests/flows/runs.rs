//! Definitions, and runs that are not late.

use std::{sync::Arc, time::Duration};

use handfast_log::ListQuery;
use handfast_storage::LogName;
use handfast_wire::{self as wire, FlowState};
use serde_json::json;

use super::{NEVER_MS, World, code, order, until};

const SHIPPED: [&str; 4] =
    ["OrderCreated", "PaymentCompleted", "InventoryReserved", "ShipmentCreated"];

#[tokio::test]
async fn orders_reach_their_states_and_keep_them_over_a_restart() {
    let mut world = World::with(&order(NEVER_MS)).await;
    world.chain("shipped", &SHIPPED).await;
    world.chain("paid", &SHIPPED[..2]).await;
    let failed = "InventoryReservationFailed";
    world.chain("undone", &["OrderCreated", "PaymentCompleted", failed, "OrderCancelled"]).await;
    assert_eq!(world.now("undone").await.expected[0].missing, ["PaymentRefunded"]);
    world.tell("undone", "PaymentRefunded", failed).await;
    world.tell("stranger", "Unrelated", "").await;
    for _ in 0..2 {
        let open = wire::OpenRuns { running: 1, overdue: 0, looping: 0 };
        assert_eq!(world.settled().await.open, open);
        assert_eq!(world.listed(None).await, ["undone", "paid", "shipped"]);
        assert_eq!(world.listed(Some(FlowState::Completed)).await, ["shipped"]);
        assert_eq!(world.listed(Some(FlowState::Compensated)).await, ["undone"]);
        assert_eq!(world.listed(Some(FlowState::Running)).await, ["paid"]);
        let events = world.now("undone").await.events;
        assert_eq!((events[4].cause, &*events[4].concurrent), (Some(2), &[3][..]));
        let line = "handfast_flow_runs{flow=\"order\",state=\"running\"} 1\n";
        assert!(world.node.metrics().await.contains(line));
        world.restart().await;
    }
    let page = |after| wire::FlowRunFilter { state: None, limit: Some(2), after };
    let first = world.node.flows().list_runs("order", page(None)).await.unwrap();
    let second = world.node.flows().list_runs("order", page(first.next)).await.unwrap();
    assert_eq!((first.runs.len(), second.runs.len()), (2, 1));
    assert_eq!(second.runs[0].correlationid, "shipped");
    assert_eq!(code(world.node.flows().show_run("order", "stranger").await), "no_such_run");
}

#[tokio::test]
async fn events_may_come_backwards_and_twice() {
    let world = World::with(&order(NEVER_MS)).await;
    for _ in 0..2 {
        for (index, kind) in SHIPPED.iter().enumerate().rev() {
            let metadata = json!({ "correlationid": 17, "causationid": format!("e{index}") });
            let id = format!("e{}", index + 1);
            let event = json!({ "stream": "shop", "id": id, "type": kind, "metadata": metadata });
            world.append(event).await;
        }
    }
    let run = world.now("17").await;
    assert_eq!(run.state, FlowState::Completed);
    assert_eq!(Vec::from_iter(run.events.iter().map(|event| &*event.kind)), SHIPPED);
    // Without an id, the store cannot tell that this is a copy.
    let metadata = json!({ "correlationid": 17, "causationid": "e1" });
    world.append(json!({ "stream": "shop", "type": SHIPPED[1], "metadata": metadata })).await;
    let run = world.now("17").await;
    assert_eq!((run.state, run.events.len()), (FlowState::Completed, 5));
}

#[tokio::test]
async fn a_start_event_names_its_run_and_a_long_correlation_id_is_counted() {
    let world = World::with(&order(NEVER_MS)).await;
    world.append(json!({ "stream": "shop", "type": "OrderCreated" })).await;
    for id in ["a/b %41\u{0}é".into(), "x".repeat(201)] {
        let metadata = json!({ "correlationid": id });
        world.append(json!({ "stream": "s", "type": "OrderCreated", "metadata": metadata })).await;
    }
    assert_eq!(world.now("a/b %41\u{0}é").await.events[0].position, 2);
    assert_eq!(world.listed(None).await, ["a/b %41\u{0}é", "1"]);
    let line = "handfast_flow_changes_total{flow=\"order\",what=\"event_left_out\"} 1\n";
    assert!(world.node.metrics().await.contains(line));
}

#[tokio::test]
async fn a_chain_that_repeats_is_a_concern() {
    let world = World::with(&order(NEVER_MS)).await;
    world.tell("o", "OrderCreated", "").await;
    for id in 1..=24 {
        let kind = ["Ping", "Pong"][id % 2];
        let metadata = json!({ "correlationid": "o", "causationid": (id - 1).to_string() });
        let id = id.to_string();
        world.append(json!({ "stream": "s", "id": id, "type": kind, "metadata": metadata })).await;
    }
    assert_eq!(world.now("o").await.state, FlowState::Looping);
    assert_eq!(world.concern(wire::ConcernKind::LoopingRuns).await.examples, ["o"]);
}

#[tokio::test]
async fn a_new_definition_is_for_new_runs() {
    let world = World::with(&order(NEVER_MS)).await;
    world.tell("old", "OrderCreated", "").await;
    let before = world.settled().await;
    assert_eq!(world.apply(&order(NEVER_MS), Some("start")).await.unwrap(), before);
    world.apply(&order(2 * NEVER_MS), None).await.unwrap();
    world.tell("new", "OrderCreated", "").await;
    world.tell("old", "Noted", "OrderCreated").await;
    for (order, ms) in [("old", NEVER_MS), ("new", 2 * NEVER_MS)] {
        let run = world.now(order).await;
        assert_eq!(run.expected[0].due_at_ms - run.started_at_ms, ms);
    }
}

#[tokio::test]
async fn a_deleted_flow_leaves_nothing_open_and_a_new_one_begins_where_it_is_told() {
    let mut world = World::new().await;
    world.tell("a", "OrderCreated", "").await;
    world.tell("b", "OrderCreated", "").await;
    for (start, runs) in [(Some("start"), &["b", "a"][..]), (Some("2"), &["b"]), (None, &[])] {
        world.apply(&order(NEVER_MS), start).await.unwrap();
        assert_eq!(world.settled().await.open.running, runs.len() as u64);
        assert_eq!(world.listed(None).await, runs);
        world.node.flows().delete("order", "test").await.unwrap();
    }
    assert_eq!(code(world.node.flows().delete("order", "test").await), "no_such_flow");
    world.restart().await;
    assert_eq!(world.node.flows().list().await.unwrap().flows, []);
    let reader = world.node.storage().reader(LogName::Flows).unwrap();
    let open = ListQuery { open_only: true, limit: 10, ..ListQuery::default() };
    until(async || reader.list(&open).unwrap().lines.is_empty().then_some(())).await;
}

#[tokio::test]
async fn a_wrong_flow_is_refused_and_makes_no_log() {
    let world = World::new().await;
    let with = |field: &str, value| {
        let mut flow = order(NEVER_MS);
        flow[field] = value;
        flow
    };
    let cycle = json!({ "OrderCreated": { "one_of": ["OrderCreated"], "within_ms": 1 } });
    let nowhere = json!({ "resource": "bus", "message": { "type": "Late", "to": "late" } });
    for (flow, word) in [(with("expect", cycle), "(cycle)"), (with("on_overdue", nowhere), "bus")] {
        let problem = wire::Problem::from(world.apply(&flow, None).await.unwrap_err());
        assert!(problem.code == "bad_flow" && problem.detail.contains(word), "{problem:?}");
    }
    for start in ["0", "2", "now"] {
        assert_eq!(code(world.apply(&order(NEVER_MS), Some(start)).await), "bad_query");
    }
    assert!(world.node.storage().reader(LogName::Flows).is_none());
    assert!(!world.node.metrics().await.contains("handfast_flow_"));
}

#[tokio::test]
async fn a_closed_node_holds_nothing_of_its_flows() {
    let world = World::with(&order(NEVER_MS)).await;
    world.tell("o", "OrderCreated", "").await;
    world.settled().await;
    let storage = Arc::downgrade(world.node.storage());
    world.node.close(Duration::ZERO).await;
    drop(world.node);
    assert_eq!(tokio::runtime::Handle::current().metrics().num_alive_tasks(), 0);
    assert_eq!(storage.strong_count(), 0);
}
