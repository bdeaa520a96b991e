//! Flows and subscriptions do not repeat steps after a response that would come again.

use serde_json::{Value as Json, json};

use super::{AMPLE, Duration, Service, World, answering, mail, step, until, world};

/// Stores the saga `order`, and appends the event that leads to its run.
async fn place_order(world: &World, more: &[Json]) {
    let rules = json!({ "done": ["body.ok == true"], "retry": ["body.ok == 'later'"] });
    let undo = json!({ "call": "DELETE /pay", "responses": { "done": [200, 201, 204] } });
    let pay = json!({ "do": { "call": "POST /pay", "responses": rules }, "undo": undo });
    let pay = step("pay", pay);
    let branches = [&[pay], more].concat();
    let saga = json!({ "name": "order", "version": 1, "branches": branches,
        "defaults": { "on_exhausted": "abort" } });
    put(world, "/v1/sagas/order", &saga).await;
    let event = json!({ "stream": "a", "type": "Placed", "data": { "o": "o" },
        "metadata": { "correlationid": "o" } });
    world.post("/v1/events:append", json!({ "events": [event] })).await;
}

async fn put(world: &World, path: &str, body: &Json) {
    let request = axum::http::Request::put(path).header("content-type", "application/json");
    let answer = world.send(request.body(body.to_string().into()).unwrap()).await;
    assert!(answer.body["code"].is_null(), "{}", answer.body);
}

async fn shown_when(world: &World, path: &str, is_wanted: impl Fn(&Json) -> bool) -> Json {
    let began = tokio::time::Instant::now();
    loop {
        let shown = world.get(path).await.body;
        if is_wanted(&shown) {
            return shown;
        }
        assert!(began.elapsed() < AMPLE, "{shown}");
        tokio::time::sleep(Duration::from_millis(20)).await;
    }
}

fn count(service: &Service, call: &str) -> usize {
    service.heard().iter().filter(|heard| heard.call == call).count()
}

#[tokio::test]
async fn a_message_is_parked_at_once_after_a_2xx_that_matches_no_rule() {
    for (status, body, runs) in [
        (200, json!({ "ok": "no" }), 1),
        (200, json!({}), 1),
        (200, json!({ "ok": "later" }), 2),
        (503, json!({ "ok": "the rule `a` fails: b; it answered 200" }), 2),
    ] {
        let service = answering("POST /pay", status, body.clone()).await;
        let world = World::new(&[
            ("resources.svc.url", &service.url),
            ("subscriptions.orders.resource", "events"),
            ("subscriptions.orders.types", "Placed"),
            ("subscriptions.orders.run", "order"),
            ("subscriptions.orders.attempts", "2"),
        ]);
        place_order(&world, &[]).await;
        shown_when(&world, "/v1/groups/orders", |group| group["parked"] == 1).await;
        assert_eq!(count(&service, "DELETE /pay"), runs, "{body}");
    }
}

#[tokio::test]
async fn a_flow_gives_up_after_a_permanent_failure_and_announces_the_abort() {
    for (ok, is_permanent) in [(json!(true), true), (json!("no"), true), (json!("later"), false)] {
        let service = answering("POST /pay", 200, json!({ "ok": ok })).await;
        let world = world(&service);
        let flow = json!({ "flow": "f", "start": "Placed", "completed": ["Paid"],
            "expect": { "Placed": { "one_of": ["Paid"], "within_ms": 1 } },
            "on_overdue": { "run": "order" } });
        put(&world, "/v1/flows/f", &flow).await;
        let ship = step("ship", json!({ "do": "POST /ship/{{pay.id}}" }));
        place_order(&world, &[ship, mail(json!({ "when": "aborted" }))]).await;
        let is_failing = |run: &Json| run["action"]["state"] == "failing";
        let run = shown_when(&world, "/v1/flows/f/runs/o", is_failing).await;
        let [gid, error] = ["gid", "error"].map(|field| run["action"][field].as_str().unwrap());
        assert_eq!(error.starts_with("given up: "), is_permanent, "{error}");
        assert!(!is_permanent || count(&service, "DELETE /pay") == 1, "{error}");
        until(&world, gid, |it| it["state"] == "aborted").await;
        assert_eq!(count(&service, "POST /mail"), usize::from(is_permanent), "{error}");
    }
}
