//! Wrong requests about sessions and owners. No database answers here.

use handfast_client::wire::SagaDefinition;
use serde_json::json;

use crate::{
    requests::Answer,
    steps::{over, step, well},
};

fn assert_refused(answer: &Answer, code: &str, words: &str) {
    assert_eq!(answer.code(), code, "{}", answer.body);
    let text = format!("{} {}", answer.body["detail"], answer.body["cure"]);
    assert!(text.contains(words), "{text}");
}

#[tokio::test]
async fn a_wrong_session_is_refused_with_field_and_cure_and_leaves_no_branch() {
    let (world, _service) = over(well).await;
    let session = |resource: &str| json!({ "name": "s", "resource": resource, "kind": "session" });
    let whole = world.post("/v1/transactions", json!({ "branches": [session("bank")] })).await;
    assert_refused(&whole, "wrong_shape", "`branches[0].kind`");
    assert_refused(&whole, "wrong_shape", "begin a transaction with `open`");
    let saga = "name: s\nbranches:\n  - { name: s, resource: bank, kind: session }\n";
    let unread = handfast_saga::parse::<SagaDefinition>(saga).unwrap_err().why;
    assert!(unread.contains("POST /v1/transactions/{gid}/branches"), "{unread}");

    world.post("/v1/transactions", json!({ "gid": "t", "open": true })).await;
    let mut with_sql = session("bank");
    with_sql["sql"] = json!([["SELECT 1"]]);
    for (branch, code, words) in [
        (session("bnak"), "unknown_resource", "Did you mean `bank`?"),
        (session("shard"), "wrong_work", "PostgreSQL, MariaDB or MySQL"),
        (session("svc"), "wrong_work", "`svc` does not support sessions"),
        (with_sql, "wrong_shape", "`sql` is unknown"),
        (json!({ "name": "", "resource": "bank", "kind": "session" }), "bad_name", "branch name"),
        (json!({ "name": "s", "resource": "bank", "sql": [] }), "no_statements", ""),
    ] {
        assert_refused(&world.post("/v1/transactions/t/branches", branch).await, code, words);
    }
    let down = world.post("/v1/transactions/t/branches", session("bank")).await;
    assert_eq!((down.status.as_u16(), down.code()), (503, "resource_down"));
    assert!(down.body["cure"].as_str().unwrap().contains("still open"));
    assert_eq!(world.get("/v1/transactions/t").await.body["branches"], json!([]));
    world.post("/v1/transactions/t:abort", "").await;
    let late = world.post("/v1/transactions/t/branches", session("bank")).await;
    assert_eq!((late.status.as_u16(), late.code()), (409, "caller_abort"));

    let ask = json!({ "resource": "svc", "call": "POST /ask" });
    world.post("/v1/transactions", json!({ "gid": "asks", "open": true, "ask": ask })).await;
    let asks = world.post("/v1/transactions/asks/branches", session("bank")).await;
    assert_refused(&asks, "bad_ask", "Leave `ask` out");
}

#[tokio::test]
async fn another_owner_does_not_join_a_transaction() {
    let (world, _service) = over(well).await;
    let open = async |owner: Option<&str>| {
        let mut body = json!({ "gid": "t", "open": true, "branches": [step("book")] });
        if let Some(owner) = owner {
            body["owner"] = owner.into();
        }
        world.post("/v1/transactions", body).await
    };
    for wrong in ["", "a b", &"a".repeat(65)] {
        assert_refused(&open(Some(wrong)).await, "bad_name", "`owner` cannot be");
    }
    let first = "a".repeat(64);
    for status in [202, 200] {
        assert_eq!(open(Some(&first)).await.status, status);
        assert_eq!(open(Some(&first)).await.status, status);
        assert_eq!(open(Some("second")).await.code(), "other_content");
        assert_eq!(open(None).await.code(), "other_content");
        world.post("/v1/transactions/t:commit", "").await;
    }
}
