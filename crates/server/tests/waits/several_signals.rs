//! The first of several signals, signals that are ignored, and one signal for two waits.

use serde_json::json;

use super::{
    DAY_MS, advance, deliver, ended, expect, over, receipt, start, tell, wait, waiting, with,
};
use crate::steps::{step, well};

#[tokio::test]
async fn the_first_signal_that_is_accepted_ends_the_wait() {
    let (world, service) = over(well).await;
    let fields =
        json!({ "signals": ["paid", "cancelled"], "accept": "signal != 'paid' || data.ok" });
    let told = json!({ "do": "POST /{{payment.signal}}/{{payment.data.id}}" });
    start(&world, "t", json!([wait("payment", fields), deliver("tell", told)])).await;
    assert_eq!(waiting(&world, "t", "payment").await["signals"], json!(["paid", "cancelled"]));
    let send =
        async |name, data| tell(&world, "t", "signal", json!({ "name": name, "data": data })).await;
    receipt(&send("paid", json!({ "ok": false, "id": 1 })).await, "payment", "ignored");
    expect(&send("paid", json!({ "id": 2 })).await, 422, "bad_expression");
    receipt(&send("paid", json!({ "ok": true, "id": 3 })).await, "payment", "taken");
    let repeat = send("paid", json!({ "ok": true, "id": 3.0 })).await;
    receipt(&repeat, "payment", "repeated");
    assert_eq!(repeat.body.get("differs"), None);
    expect(&send("cancelled", json!(null)).await, 409, "too_late");
    ended(&world, "t", "committed").await;
    assert_eq!(service.calls(), ["do POST /paid/3"]);
}

#[tokio::test]
async fn an_approval_commits_at_once_before_and_after_the_reminder() {
    let (world, service) = over(well).await;
    let branches = json!([
        wait(
            "first_day",
            json!({ "signal": "approved", "within": "1d", "on_timeout": "continue" })
        ),
        with(step("remind"), json!({ "if": "first_day == null" })),
        wait("review", json!({ "signal": "approved", "within": "2d" })),
    ]);
    let approve = async |gid| tell(&world, gid, "signal", json!({ "name": "approved" })).await;
    for gid in ["early", "late", "never"] {
        start(&world, gid, branches.clone()).await;
        waiting(&world, gid, "first_day").await;
    }
    receipt(&approve("early").await, "first_day", "taken");
    ended(&world, "early", "committed").await;
    assert!(service.calls().is_empty());
    advance(&world, DAY_MS + 1).await;
    waiting(&world, "never", "review").await;
    waiting(&world, "late", "review").await;
    receipt(&approve("late").await, "review", "taken");
    ended(&world, "late", "committed").await;
    advance(&world, 2 * DAY_MS + 1).await;
    assert_eq!(ended(&world, "never", "aborted").await["reason"]["code"], "wait_timeout");
}
