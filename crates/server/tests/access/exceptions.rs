//! A function's exception may quote anything that the function has read.

use serde_json::json;

use super::{CARD, borrowed, flags, ok, send, shows_card, text};
use crate::requests::World;

#[tokio::test]
async fn the_role_read_sees_no_exception() {
    for on_exhausted in ["pause", "abort"] {
        let world = World::new(&borrowed(&flags(&[])));
        let step = json!({ "name": "ship", "resource": "workers", "kind": "step",
            "do": "RUN /order/1/ship", "compensation": "none", "on_exhausted": on_exhausted,
            "retry": { "attempts": 1 } });
        let saga = json!({ "name": "order", "version": 1, "branches": [step] });
        ok(&world, "PUT /v1/sagas/order", saga).await;
        ok(&world, "POST /v1/sagas/order:run", json!({ "gid": "o", "wait": "none" })).await;
        let poll = json!({ "worker": "w", "sagas": ["order@1"], "wait_ms": 30_000,
            "capacity": 1, "take": 1 });
        let calls = ok(&world, "POST /v1/workers/workers:poll", poll).await;
        let exception = json!({ "type": "IntegrityError", "message": CARD, "stack": CARD });
        let result = json!({ "lease": calls["calls"][0]["lease"], "outcome": "failed",
            "exception": exception });
        let report =
            json!({ "worker": "w", "sagas": ["order@1"], "capacity": 1, "results": [result] });
        ok(&world, "POST /v1/workers/workers:poll", report).await;
        for path in ["/v1/transactions/o", "/v1/workers"] {
            shows_card(&world, path).await;
            assert!(text(&world, "writer", path).await.contains(CARD), "{path}");
        }
        for path in [
            "/v1/transactions/o",
            "/v1/transactions",
            "/v1/workers",
            "/v1/sagas/order/runs",
            "/v1/overview",
        ] {
            let shown = text(&world, "reader", path).await;
            assert!(!shown.contains(CARD), "{on_exhausted}, {path}: {shown}");
        }
        let guess = format!("GET /v1/transactions?error={CARD}");
        assert_eq!(send(&world, "reader", &guess, json!(null)).await.code(), "forbidden");
    }
}
