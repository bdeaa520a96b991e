//! A call for each item of a list.

use std::collections::BTreeSet;

use serde_json::{Value as Json, json};

use super::{deliver, ended, expect, over, says, sql, tell, with};
use crate::{
    requests::{Answer, World},
    service::Heard,
    services::shows,
    steps::step,
};

fn stock() -> Json {
    let act =
        json!({ "call": "POST /stock", "body": { "sku": "{{item.sku}}", "at": "{{index}}" } });
    with(
        step("stock"),
        json!({ "for_each": "input.lines", "do": act, "undo": "DELETE /{{stock.id}}" }),
    )
}

fn lines(count: usize) -> Json {
    (0..count).map(|sku| json!({ "sku": sku })).collect()
}

async fn order(world: &World, gid: &str, lines: Json, branches: Json) -> Answer {
    let body = json!({ "gid": gid, "input": { "lines": lines }, "branches": branches });
    world.post("/v1/transactions", body).await
}

/// It has no item 149.
fn warehouse(heard: &Heard) -> (u16, Json) {
    match heard.body["sku"].as_u64() {
        Some(149) => (409, json!("sold out")),
        Some(sku) => (200, json!({ "id": sku })),
        None => (200, Json::Null),
    }
}

#[tokio::test]
async fn exactly_the_items_that_are_done_are_undone_the_last_first() {
    let (world, service) = over(warehouse).await;
    expect(&order(&world, "t", lines(200), json!([stock()])).await, 409, "service_refused");
    let shown = ended(&world, "t", "aborted").await;
    let undos = (0..149).rev().map(|id| format!("undo DELETE /{id}"));
    let calls = vec!["do POST /stock".to_owned(); 150].into_iter().chain(undos);
    assert_eq!(service.calls(), Vec::from_iter(calls));
    let (heard, branch) = (service.heard(), &shown["branches"][0]);
    assert_eq!(BTreeSet::from_iter(heard.iter().map(|it| &it.key)).len(), heard.len());
    let id = format!("{}.148", branch["id"].as_str().unwrap());
    assert_eq!((&heard[148].branch, &heard[150].branch), (&id, &id));
    assert_eq!(heard[148].body, json!({ "sku": 148, "at": 148 }));

    let items = &branch["items"];
    let counts = ["count", "done", "applied", "not_done", "failed"].map(|it| items[it].clone());
    assert_eq!(counts, [200, 149, 149, 51, 1]);
    assert_eq!(
        (&items["failures"][0]["index"], &items["failures"][0]["item"]),
        (&json!(149), &json!({ "sku": 149 }))
    );
    let timeline = shown["timeline"].as_array().unwrap();
    let undone = timeline.iter().find(|line| line["what"] == "items undone").unwrap();
    assert_eq!(undone["detail"], "items 0 to 148");
    assert!(timeline.len() < 50, "{shown}");
}

#[tokio::test]
async fn later_branches_see_the_list_of_outputs() {
    let (world, service) = over(warehouse).await;
    let hold = json!({ "name": "hold", "resource": "svc", "for_each": "stock.filter(it, it.id > 0)",
        "try": "PUT /{{item.id}}", "confirm": "POST /{{item.id}}/{{index}}",
        "cancel": "DELETE /" });
    let message = json!({ "type": "reserved",
        "data": { "id": "{{item}}", "all": "{{size(stock)}}" } });
    let tell = json!({ "name": "tell", "resource": "svc", "kind": "deliver",
        "for_each": "stock.map(it, it.id)", "message": message });
    let branches = json!([with(stock(), json!({ "at_once": 3 })), hold, tell]);
    expect(&order(&world, "t", lines(3), branches.clone()).await, 200, "");
    let shown = ended(&world, "t", "committed").await;
    assert_eq!(shown["branches"][0]["output"], json!([{ "id": 0 }, { "id": 1 }, { "id": 2 }]));
    let heard = service.heard();
    let confirms = heard.iter().filter(|it| it.verb == "confirm").map(|it| &*it.call);
    assert_eq!(Vec::from_iter(confirms), ["POST /1/0", "POST /2/1"]);
    let events = heard.iter().filter(|it| it.body["type"] == "reserved");
    let events = events.map(|it| json!([it.body["id"], it.body["data"]]));
    let event = |at: u32| json!([format!("t/tell/{at}"), { "id": at, "all": 3 }]);
    assert_eq!(Vec::from_iter(events), [0, 1, 2].map(event));

    expect(&order(&world, "empty", lines(0), branches).await, 200, "");
    ended(&world, "empty", "committed").await;
    assert_eq!(service.heard().len(), heard.len());
}

#[tokio::test]
async fn a_wrong_list_is_refused_before_its_first_call() {
    let (world, service) = over(warehouse).await;
    for (lines, words) in [
        (lines(2001), "has 2001 items; the limit is 2000"),
        (json!({ "sku": 1 }), "is not a list"),
        (json!([{ "sku": 1 }, { "SKU": 2 }]), "item 1 of `input.lines` cannot be called"),
    ] {
        let answer = order(&world, "t", lines, json!([stock()])).await;
        expect(&answer, 422, "bad_list");
        says(&answer, words);
    }
    assert!(service.calls().is_empty());
    let tell = deliver("tell", json!({ "for_each": "stock", "do": "POST /{{item.url}}" }));
    expect(&order(&world, "t", lines(1), json!([stock(), tell])).await, 409, "list_failed");
    ended(&world, "t", "aborted").await;
    assert_eq!(service.calls(), ["do POST /stock", "undo DELETE /0"]);
}

#[tokio::test]
async fn a_stuck_undo_is_shown_and_resolved_by_itself_also_after_a_restart() {
    let answers = |heard: &Heard| match &*heard.call {
        "POST /pay" => (409, Json::Null),
        "DELETE /1" => (403, Json::Null),
        _ => warehouse(heard),
    };
    let (world, service) = over(answers).await;
    order(&world, "t", lines(3), json!([stock(), step("pay")])).await;
    let is_stuck = |shown: &Json| shown["branches"][0]["items"]["failures"][0]["stuck"] == true;
    // An undo that is under way at the restart would be made again.
    shows(&world, "t", |it| is_stuck(it) && it["branches"][0]["items"]["applied"] == 2).await;
    let world = world.restart().await;
    expect(&tell(&world, "t", "retry", json!({})).await, 200, "");
    let shown = shows(&world, "t", |shown| is_stuck(shown) && shown["stuck"] == true).await;
    let branch = &shown["branches"][0];
    assert_eq!(
        (&branch["items"]["applied"], &branch["items"]["failures"][0]["index"]),
        (&json!(2), &json!(1))
    );
    assert_eq!(branch["calls"][1]["sent"]["call"], "DELETE /1");
    let resolve = json!({ "branch": "stock", "outcome": "aborted", "reason": "freed by hand" });
    let mut resolved = tell(&world, "t", "resolve", resolve.clone()).await;
    // A stuck undo is still retried.
    while resolved.code() == "call_under_way" {
        resolved = tell(&world, "t", "resolve", resolve.clone()).await;
    }
    expect(&resolved, 200, "");
    ended(&world, "t", "aborted").await;
    let others =
        service.calls().into_iter().filter(|it| it.starts_with("undo") && !it.ends_with('1'));
    assert_eq!(Vec::from_iter(others), ["undo DELETE /2", "undo DELETE /0"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn each_item_at_a_database_is_done_and_undone_once() {
    for variable in sql::BOTH {
        let Some((world, database, _service)) = sql::over(variable).await else { continue };
        let add = |by: &str| {
            let mut sql = database.add("add", "db", 1, 0)["sql"].take();
            sql[0][1][0] = json!({ "output": by });
            json!({ "sql": sql })
        };
        let each = json!({ "name": "add", "resource": "db", "kind": "step",
            "for_each": "input.lines", "do": add("item"), "undo": add("0 - item") });
        let before = database.holds().await;
        expect(&order(&world, "t", json!([1, 20, 300]), json!([each])).await, 200, "");
        assert_eq!(database.holds().await, before + 321);
        let never = json!({ "name": "never", "kind": "wait", "require": "size(input.lines) == 0" });
        order(&world, "u", json!([1, 20, 300]), json!([each, never])).await;
        ended(&world, "u", "aborted").await;
        assert_eq!(database.holds().await, before + 321);
    }
}
