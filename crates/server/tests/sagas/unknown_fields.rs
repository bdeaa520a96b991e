//! The error for an unknown field names the right one.

use serde_json::json;

use super::{apply, order};
use crate::requests::{Answer, World};

#[track_caller]
fn assert_says(answer: &Answer, text: &str) {
    assert!(answer.body["detail"].as_str().unwrap().contains(text), "{}", answer.body);
    assert!(!answer.body.to_string().contains("openapi"), "{}", answer.body);
}

#[tokio::test]
async fn the_nearest_field_is_named_and_labels_and_times_are_among_them() {
    let world = World::new(&[]);
    let mut saga = order(1);
    saga["branches"][0]["retries"] = json!(3);
    assert_says(&apply(&world, &saga).await, "retries` is unknown; did you mean `retry`?");
    for path in ["/v1/transactions", "/v1/sagas/order:run"] {
        assert_says(&world.post(path, json!({ "label": {} })).await, "did you mean `labels`?");
        let unlike_any = world.post(path, json!({ "labels": {}, "customer": 1 })).await;
        assert_says(&unlike_any, "`customer` is unknown; there may be `gid`");
        assert_says(&unlike_any, "`labels`");
        assert_says(&world.post(path, json!({ "labels": {}, "gid": 1 })).await, "must be a text");
    }
    for (field, text) in [
        ("labels", "did you mean `label`?"),
        ("since", "did you mean `since_ms`?"),
        ("untilMs", "did you mean `until_ms`?"),
        ("customer", "`after`, `label`, `since_ms`, `until_ms` and `order`"),
    ] {
        assert_says(&world.get(&format!("/v1/transactions?{field}=1")).await, text);
        let bulk = json!({ "filter": { field: 1 } });
        assert_says(&world.post("/v1/transactions:retry", bulk).await, text);
    }
}
