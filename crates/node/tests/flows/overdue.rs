//! Runs that miss an event, and their actions.

use std::path::Path;

use handfast_events::store::{Append, Command, Event};
use handfast_node::{context::Unlimited, coordinator::checks::Trace};
use handfast_storage::{Directory, Storage as _, StoreName};
use handfast_wire::{self as wire, ConcernKind, FlowState};
use serde_json::{Value, json};

use super::{World, code, from, order, until};

/// The order flow with an action. A payment that is not stored with its order is late.
fn acting(on_overdue: Value) -> Value {
    let mut flow = order(1);
    flow["on_overdue"] = on_overdue;
    flow
}

fn message(kind: &str) -> Value {
    json!({ "type": kind, "to": "late-{{input.correlationid}}", "data": {
        "missing": "{{input.missing}}", "after": "{{input.after}}", "total": "{{input.data.total}}",
    } })
}

/// Only the order expects something, so deadlines count 1 ms after a restart.
fn publishing(kind: &str) -> Value {
    let mut flow = acting(json!({ "resource": "events", "message": message(kind) }));
    flow["expect"] = json!({ "OrderCreated": flow["expect"]["OrderCreated"] });
    flow
}

fn has_action(state: &str) -> impl Fn(&wire::FlowRun) -> bool {
    move |run| run.action.as_ref().is_some_and(|action| action.state == state)
}

/// Stores events of orders while no node runs, with a time that is long ago.
fn store_aside(dir: &Path, events: impl Iterator<Item = (String, &'static str)>) {
    let event = |(order, kind): (String, &str)| Event {
        stream: "shop".into(),
        event_type: kind.into(),
        data: br#"{"total":7}"#.into(),
        metadata: json!({ "correlationid": order }).to_string().into(),
        ..Event::default()
    };
    let storage = Directory::open(dir, None).unwrap();
    let append = Append { events: events.map(event).collect(), ..Append::default() };
    let store = storage.make_store(StoreName::Events).unwrap();
    store.carry_out(Command::Append(append), 1_000).unwrap();
    storage.close().unwrap();
}

impl World {
    /// Stores the saga `cancel`, which appends `OrderCancelled`.
    async fn store_saga(&self) {
        let branch = json!({ "name": "tell", "resource": "events", "kind": "deliver",
            "message": message("OrderCancelled") });
        let saga = json!({ "name": "cancel", "version": 1, "branches": [branch] });
        self.node.sagas().apply("cancel", from(&saga)).await.unwrap();
    }

    async fn transactions(&self) -> usize {
        self.node.transactions().list(wire::ListFilter::default()).await.unwrap().transactions.len()
    }
}

#[tokio::test]
async fn an_overdue_run_names_what_is_missing_and_a_late_event_ends_it() {
    let world = World::with(&order(1)).await;
    world.tell("o", "OrderCreated", "").await;
    let run = world.run("o", |run| run.state == FlowState::Overdue).await;
    assert_eq!(run.expected[0].missing, ["PaymentCompleted", "PaymentFailed"]);
    let concern = world.concern(ConcernKind::OverdueRuns).await;
    assert_eq!((concern.flow.unwrap(), concern.examples), ("order".into(), vec!["o".into()]));
    world.tell("o", "PaymentFailed", "OrderCreated").await;
    world.tell("o", "OrderCancelled", "PaymentFailed").await;
    let run = world.now("o").await;
    assert_eq!((run.state, run.was_overdue, run.action), (FlowState::Compensated, true, None));
    assert_eq!(world.settled().await.open, wire::OpenRuns::default());
}

#[tokio::test]
async fn a_backlog_from_before_a_restart_makes_no_good_order_overdue() {
    // The payments are several pages after their orders.
    let orders = |kind| (0..450).map(move |order| (order.to_string(), kind));
    let unpaid = [("unpaid".to_owned(), "OrderCreated")];
    let events = unpaid.into_iter().chain(orders("OrderCreated")).chain(orders("PaymentCompleted"));
    let mut world = World::with(&publishing("Late")).await;
    world.restart_after(|dir| store_aside(dir, events)).await;
    world.run("unpaid", has_action("done")).await;
    let open = wire::OpenRuns { running: 450, overdue: 1, looping: 0 };
    assert_eq!(world.settled().await.open, open);
    assert!(!world.now("0").await.was_overdue);
    assert_eq!(world.transactions().await, 1);
}

#[tokio::test]
async fn the_message_is_published_once_whenever_the_node_restarts() {
    let mut world = World::with(&publishing("Late")).await;
    // Each run is at another point of its way when the node stops.
    let orders = ["a", "b", "c", "d"];
    for (turns, order) in orders.into_iter().enumerate() {
        world.tell(order, "OrderCreated", "").await;
        match turns {
            0 => {}
            1 => drop(world.settled().await),
            2 => drop(world.run(order, |run| run.action.is_some()).await),
            _ => drop(world.run(order, has_action("done")).await),
        }
        world.restart().await;
    }
    // A flow that reads everything again has lost what it knew of its actions.
    world.node.flows().delete("order", "test").await.unwrap();
    world.apply(&publishing("Late"), Some("start")).await.unwrap();
    for order in orders {
        world.run(order, |run| has_action("done")(run) && run.events.len() == 2).await;
        let late = world.events(&format!("late-{order}")).await;
        assert_eq!(late.len(), 1);
        let missing = ["PaymentCompleted", "PaymentFailed"];
        let data = json!({ "missing": missing, "after": "OrderCreated", "total": 7 });
        assert_eq!(serde_json::from_str::<Value>(late[0].data.text()).unwrap(), data);
        assert_eq!(world.now(order).await.events[1].cause, Some(0));
    }
    assert_eq!(world.transactions().await, orders.len());
}

#[tokio::test]
async fn a_failing_action_is_shown_and_tried_again_unless_its_run_has_ended() {
    let world = World::with(&acting(json!({ "run": "cancel" }))).await;
    assert_eq!(world.settled().await.warnings[0].code, "no_such_saga");
    for order in ["late", "unpaid"] {
        world.tell(order, "OrderCreated", "").await;
        let action = world.run(order, has_action("failing")).await.action.unwrap();
        assert!(action.error.unwrap().contains("no saga is called \"cancel\""));
    }
    assert!(world.concern(ConcernKind::FlowBlocked).await.error.contains("cancel"));
    let shipped = ["OrderCreated", "PaymentCompleted", "InventoryReserved", "ShipmentCreated"];
    world.chain("late", &shipped).await;
    world.run("late", has_action("done")).await;
    world.store_saga().await;
    let is_over = |run: &_| has_action("done")(run) && run.state == FlowState::Compensated;
    let run = world.run("unpaid", is_over).await;
    assert_eq!((run.was_overdue, run.events[1].cause), (true, Some(0)));
    let saga = world.node.transactions().show(&run.action.unwrap().gid).await.unwrap().saga;
    assert_eq!(saga.as_deref(), Some("cancel@1"));
    assert_eq!(world.now("late").await.state, FlowState::Completed);
    assert_eq!((world.transactions().await, world.settled().await.trouble), (1, None));
}

#[tokio::test]
async fn an_action_that_has_not_begun_waits_while_nothing_is_overdue() {
    let mut flow = acting(json!({ "run": "cancel" }));
    flow["expect"]["InventoryReserved"]["within_ms"] = json!(1);
    let world = World::with(&flow).await;
    world.tell("o", "OrderCreated", "").await;
    world.run("o", has_action("failing")).await;
    world.tell("o", "PaymentCompleted", "OrderCreated").await;
    let run = world.run("o", has_action("pending")).await;
    world.store_saga().await;
    assert_eq!((run.state, world.transactions().await), (FlowState::Running, 0));
    assert_eq!(world.settled().await.trouble, None);
    world.tell("o", "InventoryReserved", "PaymentCompleted").await;
    world.run("o", has_action("done")).await;
    assert_eq!(world.transactions().await, 1);
}

#[tokio::test]
async fn a_prepared_append_holds_deadlines_back() {
    let world = World::with(&order(1)).await;
    let event = json!({ "stream": "pay", "type": "PaymentCompleted",
        "metadata": { "correlationid": "o" } });
    let branch = json!({ "name": "pay", "resource": "events", "events": [event] });
    let held = json!({ "gid": "pay", "hold": true, "timeout_ms": 50_000, "branches": [branch] });
    world.node.transactions().begin(from(&held), &Trace::default(), &Unlimited).await.unwrap();
    world.tell("o", "OrderCreated", "").await;
    for _ in 0..10 {
        world.append(json!({ "stream": "other", "type": "Tick" })).await;
        assert!(!world.now("o").await.was_overdue);
    }
}

#[tokio::test]
async fn after_a_loss_runs_wait_for_the_resume_and_old_actions_for_an_operator() {
    let mut world = World::with(&publishing("OrderCancelled")).await;
    let lose = |dir: &Path| {
        store_aside(dir, ["o", "p"].map(|order| (order.into(), "OrderCreated")).into_iter());
        std::fs::write(dir.join("flow-runs/accept-loss"), "").unwrap();
    };
    world.restart_after(lose).await;
    assert!(world.settled().await.trouble.unwrap().contains("on hold"));
    let loss = world.node.losses().status().await.unwrap();
    assert_eq!(loss.on_hold, ["flow-runs"]);
    assert!(loss.parts.iter().any(|lost| lost.part == "flow-runs"));
    // The follower has had the chance to end the wait when it reads the next event.
    for _ in 0..3 {
        world.append(json!({ "stream": "other", "type": "Tick" })).await;
        assert_eq!(world.now("o").await.state, FlowState::Running);
    }
    world.node.losses().resume(from(json!({ "reason": "checked" })), "test").await.unwrap();
    // Their deadlines are older than the retention of transactions.
    for order in ["o", "p"] {
        let action = world.run(order, has_action("failing")).await.action.unwrap();
        assert!(action.error.unwrap().contains("may have run"));
    }
    assert!(world.settled().await.trouble.unwrap().contains("is held"));
    let flows = world.node.flows();
    flows.skip_actions("order", Some("p"), "test").await.unwrap();
    assert_eq!(code(flows.retry_actions("order", Some("p"), "test").await), "wrong_state");
    flows.retry_actions("order", None, "test").await.unwrap();
    assert_eq!(code(flows.skip_actions("order", None, "test").await), "wrong_state");
    world.run("o", |run| run.state == FlowState::Compensated).await;
    world.run("p", has_action("done")).await;
    assert_eq!(world.transactions().await, 1);
    until(async || world.settled().await.trouble.is_none().then_some(())).await;
}
