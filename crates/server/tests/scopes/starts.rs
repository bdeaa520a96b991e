//! A token starts only the sagas that it could run by itself.

use serde_json::{Value as Json, json};

use super::{BEGIN, Teams, one, step};

fn start(saga: &str, gid: &str) -> Json {
    json!({ "name": "next", "kind": "deliver", "resource": "sagas",
        "do": { "call": format!("START /{saga}"), "body": { "gid": gid } } })
}

#[tokio::test]
async fn a_start_has_the_scope_of_its_token() {
    let teams = Teams::new().await;
    for (name, branch) in [
        ("shop-ship", step("shop")),
        ("shop-pay", step("bank-api")),
        ("shop-chain", start("shop-pay", "{{gid}}-pay")),
    ] {
        let definition = json!({ "name": name, "version": 1, "branches": [branch] });
        teams.ok("root", &format!("PUT /v1/sagas/{name}"), definition).await;
    }
    teams.refused("unlisted", BEGIN, one("shop-1", start("shop-ship", "shop-r"))).await;
    teams.refused("starter", BEGIN, one("shop-1", start("shop-ship", "bank-r"))).await;
    teams.refused("starter", BEGIN, one("shop-1", start("bank-ship", "shop-r"))).await;
    let direct = teams.send("starter", BEGIN, one("shop-1", start("shop-pay", "shop-r"))).await;
    assert_eq!(direct.code(), "no_such_saga");
    let chained = teams.send("starter", "POST /v1/sagas/shop-chain:run", json!({})).await;
    assert_eq!(chained.code(), "no_such_saga");

    let request = json!({ "gid": "shop-2", "branches": [start("shop-chain", "{{gid}}-r")] });
    teams.ok("starter", BEGIN, request).await;
    teams.until("starter", "/v1/transactions/shop-2", |it| it["stuck"] == true).await;
    teams.ok("starter", BEGIN, one("shop-3", start("shop-ship", "{{gid}}-r"))).await;
    teams.until("starter", "/v1/transactions/shop-3-r", |it| it["state"] == "committed").await;
    assert_eq!(teams.service.calls(), ["do POST /go"]);
}

#[tokio::test]
async fn a_token_counts_only_the_pending_starts_with_its_prefixes() {
    let teams = Teams::new().await;
    let definition = json!({ "name": "shop-ship", "version": 1, "branches": [step("shop")] });
    teams.ok("root", "PUT /v1/sagas/shop-ship", definition).await;
    let mut delayed = start("shop-ship", "{{gid}}-r");
    delayed["delay"] = json!("1d");
    for gid in ["shop-1", "bank-1"] {
        teams.ok("root", BEGIN, json!({ "gid": gid, "branches": [delayed] })).await;
    }
    for (token, transactions) in [
        ("root", json!({ "count": 2, "gids": ["bank-1", "shop-1"] })),
        ("starter", json!({ "count": 1 })),
    ] {
        let is_counted = |it: &Json| it["pending_starts"][0]["transactions"] == transactions;
        teams.until(token, "/v1/sagas/shop-ship/runs", is_counted).await;
    }
}
