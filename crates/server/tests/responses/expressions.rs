//! Definitions that people can read: expressions in templates, units and defaults.

use axum::{body::Body, http::Request};
use serde_json::{Value as Json, json};

use super::{answering, mail, run, step, world};
use crate::{
    requests::{Answer, World},
    service::Service,
    services::ends,
};

pub(super) async fn apply(world: &World, mut definition: Json) -> Answer {
    (definition["name"], definition["version"]) = (json!("s"), json!(1));
    let request = Request::put("/v1/sagas/s").header("content-type", "application/json");
    world.send(request.body(Body::from(definition.to_string())).unwrap()).await
}

#[tokio::test]
async fn templates_calculate_exactly_and_leave_out_what_is_optional() {
    let service = answering("POST /bank", 200, json!({ "id": "b-1", "a/b": 2, "n*2": 0 })).await;
    let world = world(&service);
    let body = json!({
        "a": "{{input.none?}}", "amount": "{{input.price * 3}}", "tight": "{{input.price*3}}",
        "by": "{{card != null ? card.id : bank.id}}", "gid": "{{gid}}",
        "old": "{{bank.a/b}}{{bank.n*2}}",
        "at": "{{timestamp(input.at) - duration(\"72h\")}}",
        "cents": "{{round(input.price / 3 * 100)}}",
        "list": ["{{input.none?}}", "{{input.note?}}", "{{input.none?}}"],
        "object": "{{ {'n': {'m': size(input.note)}} }}",
        "text": "{{'{{'}}{{input.none?}}{{1 + 1}}",
        "z": "{{input.none?}}",
    });
    let branches = [
        step("card", json!({ "if": "false" })),
        step("bank", json!({})),
        mail(json!({ "do": { "call": "POST /mail/{{gid + '/x'}}", "body": body } })),
    ];
    let input = json!({ "price": 19.99, "at": "2027-01-31T10:30:00+02:00", "note": "{{gid}}" });
    let request = json!({ "gid": "g-1", "ack": "applied", "input": input, "branches": branches });
    let answer = world.post("/v1/transactions", request).await;
    assert_eq!(answer.status, 200, "{}", answer.body);
    let heard = service.heard().pop().unwrap();
    assert_eq!(heard.call, "POST /mail/g-1%2Fx");
    let wanted = json!({ "amount": 59.97, "tight": 59.97, "by": "b-1", "gid": "g-1", "old": "20",
        "at": "2027-01-28T08:30:00Z", "cents": 666, "list": ["{{gid}}"],
        "object": { "n": { "m": 7 } }, "text": "{{2" });
    assert_eq!(heard.body, wanted, "{}", heard.text);
}

#[tokio::test]
async fn an_expression_that_cannot_work_is_refused_before_the_first_call() {
    let service = answering("", 200, Json::Null).await;
    let world = world(&service);
    for (template, code) in [
        ("{{input.n / 3}}", "bad_call"),
        ("{{input.none + 1}}", "bad_call"),
        ("{{input.n +}}", "bad_template"),
        ("{{later.n + 1}}", "used_too_early"),
        ("{{nobody.n + 1}}", "unknown_name"),
        ("{{response(a).headers}}", "bad_template"),
    ] {
        let second = step("b", json!({ "do": { "call": "POST /b", "body": template } }));
        let branches = [step("a", json!({})), second, step("later", json!({}))];
        let request = json!({ "input": { "n": 1 }, "branches": branches });
        assert_eq!(world.post("/v1/transactions", request).await.code(), code, "{template}");
    }
    assert_eq!(service.calls(), [""; 0]);
}

#[tokio::test]
async fn an_id_that_is_only_in_a_header_can_be_used_and_no_other_header_is_kept() {
    let service = Service::start(|heard| match &*heard.call {
        "POST /ship" => {
            (201, json!({ "@headers": { "location": "/ship/s-7", "set-cookie": "SECRET" } }))
        }
        "POST /tell/s-7/201" => (422, Json::Null),
        _ => (200, Json::Null),
    });
    let service = service.await;
    let world = world(&service);
    let id = "{{response(ship).headers.Location.split('/').last()}}";
    let branches = [
        step("ship", json!({ "undo": "DELETE {{response(ship).location}}?why=abort" })),
        step("tell", json!({ "do": format!("POST /tell/{id}/{{{{response(ship).status}}}}") })),
    ];
    run(&world, "a", &branches).await;
    ends(&world, "a", "aborted").await;
    assert_eq!(service.calls()[1..], ["do POST /tell/s-7/201", "undo DELETE /ship/s-7?why=abort"]);
    assert!(!world.get("/v1/transactions/a").await.body.to_string().contains("SECRET"));
}

#[tokio::test]
async fn a_definition_has_defaults_and_durations_from_its_input() {
    let service = answering("POST /card/a/EUR", 402, Json::Null).await;
    let world = world(&service);
    let properties = json!({ "currency": { "default": "EUR" }, "days": { "default": 3 } });
    let definition = json!({
        "deadline": "{{input.days + 1}}d", "input": { "type": "object", "properties": properties },
        "defaults": { "retry": { "call": "30s" }, "responses": { "refused": [402] } },
        "branches": [
            step("card", json!({ "do": "POST /card/{{gid}}/{{input.currency}}" })),
            { "name": "review", "kind": "wait", "signal": "ok", "within": "{{input.days}}d" },
        ],
    });
    let applied = apply(&world, definition).await;
    assert_eq!(applied.body["findings"], json!([]), "{}", applied.body);
    assert_eq!(applied.body["definition"]["deadline"], "{{input.days + 1}}d");
    let run = async |request: Json| world.post("/v1/sagas/s:run", request).await;
    assert_eq!(run(json!({ "gid": "a" })).await.code(), "service_refused");
    assert_eq!(run(json!({ "gid": "a" })).await.code(), "service_refused");
    let waits = run(json!({ "gid": "b", "input": { "days": 2 } })).await.body;
    let [since, until] =
        ["since_ms", "until_ms"].map(|it| waits["waiting"][0][it].as_u64().unwrap());
    assert_eq!(until - since, 2 * 86_400_000);
    assert_eq!(run(json!({ "input": { "days": "two" } })).await.code(), "bad_input");
}

#[tokio::test]
async fn a_duration_with_a_unit_is_the_same_request_as_its_milliseconds() {
    let service = answering("", 200, Json::Null).await;
    let world = world(&service);
    let begin = async |wait: Json| {
        let mut branch = json!({ "name": "w", "kind": "wait" });
        branch.as_object_mut().unwrap().extend(wait.as_object().unwrap().clone());
        run(&world, "a", &[branch]).await
    };
    assert_eq!(begin(json!({ "delay_ms": 5_400_000 })).await.status, 202);
    assert_eq!(begin(json!({ "delay": "1h30m" })).await.status, 202);
    assert_eq!(begin(json!({ "delay": "1h" })).await.code(), "other_content");
    for wrong in [json!("90"), json!("10M"), json!("-1s"), json!("{{w.n}}s"), json!("400d")] {
        assert_eq!(begin(json!({ "delay": wrong })).await.code(), "bad_time", "{wrong}");
    }
    assert_eq!(begin(json!({ "delay": "1s", "delay_ms": 1000 })).await.code(), "bad_time");
}
