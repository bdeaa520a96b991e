//! Groups and flows, which read events for a token.

use serde_json::{Value as Json, json};

use super::{append, ask, done, each, event, get, world};

#[tokio::test]
async fn a_group_never_gives_a_token_foreign_events() {
    let world = world();
    append(&world, "admin", json!([event("shop-1"), event("bank-1"), event("cart-1")])).await;
    for _ in 0..2 {
        let group = done(&world, "bank PUT /v1/groups/bank-all", json!({})).await;
        assert_eq!(group["settings"]["prefix"], "bank-");
    }
    let taken = done(&world, "bank POST /v1/groups/bank-all:take", json!({ "wait_ms": 60_000 }));
    assert_eq!(each(&taken.await["events"], "/event/stream"), ["bank-1"]);
    assert_eq!(ask(&world, "shop PUT /v1/groups/shop-all", json!({})).await.code(), "out_of_scope");

    done(&world, "admin PUT /v1/groups/bank-wide", json!({})).await;
    for (method, verb, body) in [
        ("GET", "", Json::Null),
        ("POST", ":take", json!({})),
        ("POST", ":done", json!({ "lease": "1" })),
        ("POST", ":retry", json!({})),
        ("DELETE", "", Json::Null),
    ] {
        let answer = ask(&world, &format!("bank {method} /v1/groups/bank-wide{verb}"), body).await;
        assert_eq!(answer.code(), "no_such_group", "{method} {verb}");
    }
    assert_eq!(
        ask(&world, "bank PUT /v1/groups/bank-wide", json!({})).await.code(),
        "group_differs"
    );
    assert_eq!(each(&get(&world, "bank", "/v1/groups").await["groups"], "/name"), ["bank-all"]);
}

fn flow(name: &str, to: &str) -> Json {
    let message = json!({ "to": to, "type": "Late", "data": "{{input.data}}" });
    json!({ "flow": name, "start": "Opened", "completed": ["Closed"],
        "expect": { "Opened": { "one_of": ["Closed"], "within_ms": 1 } },
        "on_overdue": { "resource": "events", "message": message } })
}

#[tokio::test]
async fn a_flow_reads_and_acts_within_the_prefixes_of_the_token_that_stored_it() {
    let world = world();
    const APPLY: &str = "shop PUT /v1/flows/shop-order";
    assert_eq!(ask(&world, APPLY, flow("shop-order", "bank-late")).await.code(), "out_of_scope");
    done(&world, APPLY, flow("shop-order", "shop-late")).await;
    let world = world.restart().await;
    // A token without a scope does not widen it.
    done(&world, "admin PUT /v1/flows/shop-order", flow("shop-order", "cart-late")).await;
    let start = |name: &str| json!({ "stream": name, "type": "Opened", "id": name, "data": name });
    append(&world, "admin", json!([start("bank-1"), start("shop-1")])).await;
    let run = loop {
        let run = ask(&world, "shop GET /v1/flows/shop-order/runs/shop-1", Json::Null).await.body;
        if run["action"]["state"] == "done" {
            break run;
        }
    };
    let gid = run["action"]["gid"].as_str().unwrap();
    assert_eq!(
        get(&world, "shop", &format!("/v1/transactions/{gid}")).await["outcome"],
        "committed"
    );
    let foreign = ask(&world, "admin GET /v1/flows/shop-order/runs/bank-1", Json::Null).await;
    assert_eq!(foreign.code(), "no_such_run");

    done(&world, "admin PUT /v1/flows/shop-wide", flow("shop-wide", "shop-late")).await;
    assert_eq!(each(&get(&world, "shop", "/v1/flows").await["flows"], "/name"), ["shop-order"]);
    for line in ["GET /v1/flows/shop-wide/runs", "DELETE /v1/flows/shop-wide"] {
        assert_eq!(ask(&world, &format!("shop {line}"), Json::Null).await.code(), "no_such_flow");
    }
    let replaced =
        ask(&world, "shop PUT /v1/flows/shop-wide", flow("shop-wide", "cart-late")).await;
    assert_eq!(replaced.code(), "out_of_scope");
}
