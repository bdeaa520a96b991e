//! The runs that a bulk restart leaves out, and those that nobody can restart.

use serde_json::{Value as Json, json};

use super::{
    aborted, broken, charge, ended, expect, order, payment, restart, restart_all, shop, tell, with,
};
use crate::{services::shows, steps::step};

#[tokio::test]
async fn each_objection_leaves_its_run_out_and_warns_or_refuses_for_a_named_one() {
    let only_in =
        |case: &str, branch| with(branch, json!({ "if": format!("input.case == '{case}'") }));
    let call = |name: &str| json!({ "name": name, "resource": "svc", "do": "POST /mail" });
    let branches = json!([
        with(payment(), json!({ "if": "input.case in ['cancelled', 'signalled']" })),
        only_in(
            "step_without_undo",
            with(call("mail"), json!({ "kind": "step", "compensation": "none" }))
        ),
        charge(),
        only_in("announced", with(call("sorry"), json!({ "kind": "deliver", "when": "aborted" }))),
    ]);
    let (world, service) = shop(order(branches)).await;
    service.answer(|heard| match (&*heard.gid, &*heard.verb) {
        ("o-refused", "do") => (409, json!({})),
        ("o-superseded:try2", _) => (200, json!({})),
        _ => broken(heard),
    });
    let cautions = ["cancelled", "refused", "signalled", "announced", "step_without_undo"];
    for case in cautions.into_iter().chain(["superseded", "superseded:try2"]) {
        let run = json!({ "gid": format!("o-{case}"), "input": { "case": case } });
        world.post("/v1/sagas/order:run", run).await;
    }
    world.post("/v1/transactions", json!({ "gid": "o-not_a_saga", "branches": [charge()] })).await;
    expect(restart(&world, "o-cancelled").await, 409, "wrong_state");
    tell(&world, "o-cancelled", "abort", json!({})).await;
    expect(tell(&world, "o-signalled", "signal", json!({ "name": "payment" })).await, 200, "");

    let mut left_out = json!({});
    for word in cautions.into_iter().chain(["superseded", "not_a_saga"]) {
        let gid = format!("o-{word}");
        ended(&world, &gid, "aborted").await;
        let preview = tell(&world, &gid, "restart?dry_run=true", json!({})).await;
        match cautions.contains(&word) {
            true => assert_eq!(expect(preview, 200, "")["cautions"], json!([word])),
            false => drop(expect(preview, 409, "wrong_state")),
        }
        left_out[word] = json!([gid]);
    }
    let done = restart_all(&world, json!({ "filter": { "prefix": "o-" } })).await;
    assert_eq!((&done["left_out"], &done["restarted_as"]), (&left_out, &Json::Null), "{done}");

    // The new try has not got the signal, so to that one it is no repeat.
    expect(restart(&world, "o-signalled").await, 200, "");
    expect(tell(&world, "o-signalled", "signal", json!({ "name": "payment" })).await, 200, "");
    ended(&world, "o-signalled:try2", "aborted").await;
}

#[tokio::test]
async fn no_try_begins_before_the_undos_have_ended() {
    let book = with(step("book"), json!({ "undo_retry": { "attempts": 1 } }));
    let (world, service) = shop(order(json!([book, charge()]))).await;
    service.answer(|heard| match (&*heard.gid, &*heard.call) {
        ("undoing", "DELETE /charge") => (0, Json::Null),
        ("stuck", "DELETE /book") => (500, json!({})),
        _ => broken(heard),
    });
    aborted(&world, "undone").await;
    for gid in ["stuck", "undoing"] {
        assert_eq!(super::start(&world, gid).await.status, 409);
    }
    shows(&world, "stuck", |shown| shown["stuck"] == true).await;
    expect(restart(&world, "stuck").await, 409, "undo_stuck");
    expect(restart(&world, "undoing").await, 503, "undo_pending");
    let declared = json!({ "branch": "book", "outcome": "aborted", "reason": "by telephone" });
    expect(tell(&world, "stuck", "resolve", declared).await, 200, "");
    ended(&world, "stuck", "aborted").await;

    let done = restart_all(&world, json!({})).await;
    assert_eq!(done["taken"], json!(["undone"]), "{done}");
    assert_eq!(done["left_out"], json!({ "resolved": ["stuck"] }));
    assert!(done["refused"]["undoing"].is_string(), "{done}");
    service.release();
}
