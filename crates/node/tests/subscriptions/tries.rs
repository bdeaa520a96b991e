//! Which aborts are followed by another run, and which run sends the message after an abort.

use std::sync::atomic::Ordering::SeqCst;

use handfast_node::context::Unlimited;
use handfast_node::sagas::Start;
use handfast_wire::Outcome;
use serde_json::{Value, json};

use super::{World, assert_each, from, until};

const ORDERS: &str = "[subscriptions]
    orders = { resource = 'events', types = ['Placed'], run = 'order', gid = 'o-{{data.o}}', \
               attempts = 1 }";

fn sorry(name: &str) -> Value {
    json!({ "name": name, "kind": "deliver", "when": "aborted", "resource": "events",
        "message": { "type": "Sorry", "to": format!("{name}-{{{{gid}}}}") } })
}

impl World {
    /// The streams with a message after an abort, once there are so many.
    async fn apologies(&self, count: usize) -> Vec<String> {
        let all = async || Some(self.events("sorry").await).filter(|all| all.len() >= count);
        let mut streams: Vec<_> = until(all).await.into_iter().map(|it| it.stream).collect();
        streams.sort();
        streams
    }

    async fn apply_only(&self, branches: &[Value]) {
        let saga = json!({ "name": "order", "version": 1, "branches": branches });
        self.store(saga).await;
    }

    /// Begins `o-1` without a subscription, so its deliveries are those of an earlier release.
    async fn begin_by_name(&self, input: &Value) {
        let run = from(json!({ "gid": "o-1", "input": input, "wait": "none" }));
        self.node.sagas().start(Start::new("order", run), &Unlimited).await.unwrap();
    }

    /// Stores a saga that lacks an output after its first step.
    pub(super) async fn apply_with_missing_output(&self) {
        let ship = json!({ "name": "ship", "resource": "desk", "kind": "step",
            "do": "POST /ship/{{book.id}}", "undo": "POST /undo" });
        self.apply(1, &[ship]).await;
    }

    /// A message for that saga has one run, and one more for each retry of an operator.
    pub(super) async fn assert_one_run_for_each_retry(&self, name: &str) {
        assert_each(&self.settled(name, 1).await, &["o-1 aborted: missing_output"]);
        assert_eq!(self.done(), ["one"]);
        self.retry(name).await;
        assert_each(&self.settled(name, 1).await, &["o-1:try2 aborted: missing_output"]);
        self.apply(2, &[]).await;
        self.retry(name).await;
        assert_eq!(self.outcome("o-1:try3").await, Outcome::Committed);
        assert_eq!(self.done(), ["one"; 3]);
    }

    /// How many keys are parked, once the subscription has nothing to do.
    async fn parked(&self) -> u64 {
        self.group("orders", |it| it.lag + it.resuming == 0 && it.leases.is_empty()).await.parked
    }
}

#[tokio::test]
async fn a_message_that_does_not_fit_a_function_is_parked_until_the_function_is_corrected() {
    let world = World::new(ORDERS).await;
    world.desk.is_outdated.store(true, SeqCst);
    // The same response of any other service is its own refusal.
    world.apply(1, &[]).await;
    world.append("a", "Placed", json!({ "o": 1, "n": "misfit" })).await;
    assert_eq!(world.outcome("o-1").await, Outcome::Aborted);
    world.settled("orders", 0).await;

    let function = json!({ "name": "book", "resource": "desk", "kind": "step",
        "do": { "call": "POST /handfast/sagas/order/2/book", "body": "{{input.n}}" } });
    let saga = json!({ "name": "order", "version": 2, "branches": [function] });
    world.store(saga).await;
    world.append("a", "Placed", json!({ "o": 2, "n": "refused" })).await;
    world.append("a", "Placed", json!({ "o": 3, "n": "misfit" })).await;
    assert_each(&world.settled("orders", 1).await, &["input.n: no number"]);
    world.desk.is_outdated.store(false, SeqCst);
    world.retry("orders").await;
    assert_eq!(world.outcome("o-3:try2").await, Outcome::Committed);
}

#[tokio::test]
async fn a_message_is_parked_if_its_run_lacks_a_value() {
    let world = World::new(ORDERS).await;
    for (version, (field, value, code)) in (1..).zip([
        ("if", json!("book.total > 1"), "condition_failed"),
        ("for_each", json!("book.lines"), "list_failed"),
        ("do", json!("POST /ship/{{book.id}}"), "missing_output"),
    ]) {
        let mut ship = json!({ "name": "ship", "resource": "desk", "kind": "step",
            "do": "POST /ship", "undo": "POST /undo" });
        ship[field] = value;
        world.apply(version, &[ship]).await;
        world.append(field, "Placed", json!({ "o": version, "n": "one" })).await;
        let reasons = world.settled("orders", version.into()).await;
        assert!(reasons.iter().any(|it| it.contains(code)), "{code}: {reasons:#?}");
    }
}

#[tokio::test]
async fn an_event_is_parked_at_once_after_a_permanent_failure() {
    let world = World::new(&ORDERS.replace("attempts = 1", "attempts = 3")).await;
    world.apply_with_missing_output().await;
    world.append("a", "Placed", json!({ "o": 1, "n": "one" })).await;
    world.assert_one_run_for_each_retry("orders").await;
}

#[tokio::test]
async fn a_step_without_undo_prevents_no_try_if_its_list_is_empty() {
    let world = World::new(&ORDERS.replace("attempts = 1", "attempts = 2")).await;
    let gifts = json!({ "name": "gifts", "resource": "desk", "kind": "step",
        "for_each": "input.gifts", "do": "POST /gift", "compensation": "none" });
    let book = json!({ "name": "book", "resource": "desk", "kind": "step", "do": "POST /book",
        "undo": "POST /undo", "retry": { "attempts": 1, "within_ms": 600_000 } });
    world.apply_only(&[gifts, book]).await;
    world.desk.is_down.store(true, SeqCst);
    world.append("a", "Placed", json!({ "o": 1, "gifts": [] })).await;
    assert_each(&world.settled("orders", 1).await, &["o-1:try2 aborted"]);
}

#[tokio::test]
async fn a_run_whose_input_has_got_defaults_belongs_to_its_message() {
    let world = World::new(ORDERS).await;
    let book = json!({ "name": "book", "resource": "desk", "kind": "step",
        "do": { "call": "POST /book", "body": "{{input.n}}" } });
    for (version, default) in [(1, "one"), (2, "two")] {
        let saga = json!({ "name": "order", "version": version, "branches": [book],
            "input": { "type": "object", "properties": { "n": { "default": default } } } });
        world.store(saga).await;
        world.append("a", "Placed", json!({ "o": 1 })).await;
        assert_eq!(world.parked().await, 0);
    }
    world.append("a", "Placed", json!({ "o": 1, "n": "two" })).await;
    assert_each(&world.settled("orders", 1).await, &["other data"]);
    assert_eq!(world.done(), ["one"]);
}

#[tokio::test]
async fn only_a_run_that_no_other_can_follow_sends_its_message_after_an_abort() {
    let mut world = World::new(ORDERS).await;
    let mut conditional = sorry("sorry_if");
    conditional["if"] = json!("reason.code == 'step_timeout' || input.o == 0 // a test order");
    world.apply(1, &[sorry("sorry"), conditional]).await;
    world.desk.is_down.store(true, SeqCst);
    world.append("a", "Placed", json!({ "o": 1, "n": "one" })).await;
    world.append("b", "Placed", json!({ "o": 2, "n": "refused" })).await;
    world.settled("orders", 2).await;
    let own = from(json!({ "gid": "own", "input": { "o": 3, "n": "three" } }));
    world.node.sagas().start(Start::new("order", own), &Unlimited).await.unwrap();
    assert_eq!(world.apologies(2).await, ["sorry-own", "sorry_if-own"]);

    world.restart(ORDERS).await;
    world.desk.is_down.store(false, SeqCst);
    world.retry("orders").await;
    assert_eq!(world.outcome("o-1:try2").await, Outcome::Committed);
    assert_eq!(world.apologies(3).await, ["sorry-o-2:try2", "sorry-own", "sorry_if-own"]);
}

#[tokio::test]
async fn a_run_with_a_step_without_undo_sends_its_message_after_an_abort() {
    let world = World::new(ORDERS).await;
    let payout = json!({ "name": "payout", "resource": "desk", "kind": "step",
        "do": "POST /pay", "retry": { "attempts": 1 } });
    let mut delayed = sorry("sorry_later");
    delayed["delay_ms"] = json!(86_400_000);
    world.apply_only(&[payout, sorry("sorry"), delayed]).await;
    world.desk.is_down.store(true, SeqCst);
    world.append("a", "Placed", json!({ "o": 1 })).await;
    assert_eq!(world.parked().await, 1);
    assert_each(&world.settled("orders", 1).await, &["without `undo`"]);
    assert_eq!(world.apologies(1).await, ["sorry-o-1"]);
}

#[tokio::test]
async fn a_duplicate_does_not_follow_a_run_that_has_announced_its_abort() {
    let world = World::new(ORDERS).await;
    let ship = json!({ "name": "ship", "resource": "desk", "kind": "step",
        "do": "POST /ship/{{book.id}}", "undo": "POST /undo" });
    world.apply(1, &[ship, sorry("sorry")]).await;
    let order = json!({ "o": 1, "n": "one" });
    world.begin_by_name(&order).await;
    assert_eq!(world.apologies(1).await, ["sorry-o-1"]);
    world.append("a", "Placed", order).await;
    assert_eq!(world.parked().await, 0);
    assert_eq!(world.done(), ["one"]);
}

#[tokio::test]
async fn a_run_whose_undo_is_answered_later_is_tried_again() {
    let world = World::new(ORDERS).await;
    let book = json!({ "name": "book", "resource": "desk", "kind": "step", "do": "POST /book",
        "undo": "POST /undo", "reply_within_ms": 600_000,
        "retry": { "attempts": 1, "within_ms": 600_000 } });
    world.apply_only(&[book]).await;
    world.desk.is_down.store(true, SeqCst);
    world.append("a", "Placed", json!({ "o": 1 })).await;
    let transactions = world.node.transactions();
    until(async || transactions.show("o-1").await.ok().filter(|it| !it.waiting.is_empty())).await;
    let reply = from(json!({ "branch": "book", "op": "undo" }));
    transactions.reply("o-1", reply, "test").await.unwrap();
    assert_eq!(world.parked().await, 1);
    world.desk.is_down.store(false, SeqCst);
    world.retry("orders").await;
    assert_eq!(world.outcome("o-1:try2").await, Outcome::Committed);
}

#[tokio::test]
async fn a_message_is_not_done_while_its_point_of_no_return_can_be_refused() {
    let world = World::new(ORDERS).await;
    let payout = json!({ "name": "payout", "resource": "desk", "kind": "step", "no_return": true,
        "do": { "call": "POST /handfast/sagas/order/1/payout", "body": "{{input.n}}" } });
    world.apply_only(&[payout]).await;
    world.desk.is_busy.store(true, SeqCst);
    world.desk.is_outdated.store(true, SeqCst);
    let order = json!({ "o": 1, "n": "misfit" });
    world.begin_by_name(&order).await;
    let transactions = world.node.transactions();
    until(async || transactions.show("o-1").await.ok().filter(|it| it.past_no_return)).await;
    world.append("a", "Placed", order).await;
    world.group("orders", |it| it.lag == 0 || !it.leases.is_empty()).await;
    world.desk.is_busy.store(false, SeqCst);
    assert_eq!(world.parked().await, 1);
}

#[tokio::test]
async fn a_paused_run_gets_no_further_try_and_announces_its_abort() {
    let world = World::new(ORDERS).await;
    let book = json!({ "name": "book", "resource": "desk", "kind": "step", "do": "POST /book",
        "undo": "POST /undo", "retry": { "attempts": 1 }, "on_exhausted": "pause" });
    // Without the pause, this step's failure would be followed by another try.
    let ship = json!({ "name": "ship", "resource": "desk", "kind": "step",
        "do": "POST /ship/{{book.id}}", "undo": "POST /undo" });
    world.apply_only(&[book, ship, sorry("sorry")]).await;
    world.desk.is_down.store(true, SeqCst);
    world.append("a", "Placed", json!({ "o": 1 })).await;
    world.key_waits("orders", "o-1, which is paused").await;
    assert!(world.node.transactions().show("o-1").await.unwrap().branches[0].is_paused());

    world.desk.is_down.store(false, SeqCst);
    world.resume("o-1").await;
    assert_eq!(world.apologies(1).await, ["sorry-o-1"]);
    assert_eq!(world.parked().await, 0);
}

#[tokio::test]
async fn an_operator_cannot_restart_the_run_of_a_subscription() {
    let world = World::new(ORDERS).await;
    world.apply_with_missing_output().await;
    world.append("a", "Placed", json!({ "o": 1, "n": "one" })).await;
    assert_eq!(world.outcome("o-1").await, Outcome::Aborted);
    let restarted = world.node.sagas().restart("o-1", Default::default(), false, "ann").await;
    let refusal = restarted.unwrap_err().json();
    assert!(refusal.contains("wrong_state") && refusal.contains("group retry"), "{refusal}");
}
