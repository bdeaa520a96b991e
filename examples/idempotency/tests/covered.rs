//! Every pattern does a repeated request once: the cases of `handfast check service --key`.

use handfast_client::{
    Call,
    testing::{
        Services,
        key::{Keyed, check},
        service::Verdict,
    },
};
use serde_json::{Value, json};

use super::shop::{Shop, has_redis};

/// Checks a pattern, and returns the cases that do not hold.
async fn check_pattern(pattern: &'static str) -> Vec<String> {
    let shop = Shop::open(pattern, None).await;
    let services = Services::new().unwrap().at("shop", &shop.url()).unwrap();
    let body = json!({ "account": "alice", "amount": 5 });
    let keyed = Keyed { call: Call::post("/payments").body(body), ..Keyed::default() };
    let send = async |request: Call, _| services.request("shop", &request).await;
    let cases = check(&keyed, send, async || Value::Null).await;
    assert_eq!(cases.len(), 5, "{cases:?}");
    cases.into_iter().filter(|case| case.verdict != Verdict::Holds).map(|case| case.name).collect()
}

/// They answer from what the first request has written, and do not know what it asked for.
const UNSEEN: [&str; 1] = ["the same key with another body"];

#[tokio::test]
async fn a_unique_constraint() {
    assert_eq!(check_pattern("unique").await, UNSEEN);
}

#[tokio::test]
async fn the_same_transaction() {
    assert_eq!(check_pattern("transaction").await, [""; 0]);
}

#[tokio::test]
async fn a_lease() {
    if has_redis() {
        assert_eq!(check_pattern("lease").await, [""; 0]);
    }
}

#[tokio::test]
async fn unique_events() {
    assert_eq!(check_pattern("events").await, UNSEEN);
}
