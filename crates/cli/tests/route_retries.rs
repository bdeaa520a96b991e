//! The stored retries of a saga's function on the route last as long as they say.

use axum::{http::StatusCode, routing::post};
use handfast_testkit::{http, until};
use serde_json::json;

use crate::live::Node;

#[test]
fn ten_attempts_outlast_a_gateway_that_is_down_for_ten_minutes() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let resource = format!("--resource=shop=service+http://{}", listener.local_addr().unwrap());
    let gateway = axum::Router::new().route("/f/s/1/pay", post(async || StatusCode::BAD_GATEWAY));
    runtime.spawn(async { axum::serve(listener, gateway).await });
    let node = Node::with(&[&resource, "--test-clock"]);
    let send = |call: &str, body: &str| {
        let marked = ["Handfast-Marked-Route: /f"];
        let response = http::send(&node.server.address, call, &marked, body).unwrap();
        assert!(response.status < 300, "{}", response.text);
        response.body
    };
    let step = json!({ "name": "pay", "resource": "shop", "kind": "step", "do": "POST /f/s/1/pay",
        "retry": { "attempts": 10, "within_ms": 900_000 }, "on_exhausted": "abort" });
    send("PUT /v1/sagas/s", &json!({ "name": "s", "version": 1, "branches": [step] }).to_string());
    send("POST /v1/sagas/s:run", r#"{"gid": "g", "wait": "none"}"#);
    let advance = |by_ms: u64| {
        let moved = send("POST /v1/clock:advance", &json!({ "by_ms": by_ms }).to_string());
        moved["now_ms"].as_u64().unwrap()
    };
    let mut skipped_ms = 0;
    until("it is given up", || {
        let run = send("GET /v1/transactions/g", "");
        if let Some(at_ms) = run["branches"][0]["next_attempt_at_ms"].as_u64() {
            let wait_ms = at_ms.saturating_sub(advance(0));
            advance(wait_ms);
            skipped_ms += wait_ms;
        }
        run["outcome"] == "aborted"
    });
    assert!(skipped_ms > 600_000, "{skipped_ms}");
}
