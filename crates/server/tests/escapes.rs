//! Text with braces stays text: escaped by its sender, or inserted as a value.

use axum::{body::Body, http::Request};
use handfast_client::template::escape;
use serde_json::{Value as Json, json};

use crate::{
    deadlocks::Database,
    requests::{Answer, World},
    service::Service,
    services::{ends, shows},
    steps::{over, step, well},
};

/// Texts that would be a value, an error, or another text if they were read as templates.
const HARD: [&str; 8] = [
    "{{pay}}",
    "{{input.secret}}",
    "{{",
    "{{{",
    "{{'{{'}}pay}}",
    "{{ 'a' }}",
    "a {{pay.id}} \\ \"{{\"",
    "}}{{}}",
];

/// The hard texts, and seeded random ones.
fn texts() -> Vec<String> {
    let parts = ["{", "{{", "}", "}}", "'", "\"", "\\", " ", "\n", "é", "pay", "input.n", "'{{'"];
    let mut seed = 50_u64;
    let mut below = |end: usize| {
        seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
        usize::try_from(seed >> 33).unwrap() % end
    };
    let random = (0..3_000).map(|_| (0..below(9)).map(|_| parts[below(parts.len())]).collect());
    HARD.map(String::from).into_iter().chain(random).collect()
}

fn call(name: &str, call: Json) -> Json {
    json!({ "name": name, "resource": "svc", "kind": "step", "do": call })
}

fn append(stream: &str, data: &Json) -> Json {
    let event = json!({ "stream": stream, "type": "Noted", "data": data, "metadata": [data] });
    json!({ "name": "note", "resource": "events", "events": [event] })
}

#[track_caller]
fn accepted(answer: &Answer) {
    assert!(answer.status.is_success(), "{}", answer.body);
}

async fn run(world: &World, body: Json) {
    let answer = world.post("/v1/transactions", body).await;
    assert_eq!(answer.body["outcome"], "committed", "{}", answer.body);
}

async fn events(world: &World) -> Vec<Json> {
    world.get("/v1/events?after=0").await.body["events"].as_array().unwrap().clone()
}

async fn apply(world: &World, branches: Json) {
    let saga = json!({ "name": "s", "version": 1, "branches": branches });
    let put = Request::put("/v1/sagas/s").header("content-type", "application/json");
    accepted(&world.send(put.body(Body::from(saga.to_string())).unwrap()).await);
}

#[tokio::test]
async fn every_escaped_string_survives_in_bodies_messages_and_events() {
    let (world, service) = over(well).await;
    let texts = texts();
    let escaped: Json = texts.iter().map(|text| escape(text)).collect();
    let tell = json!({ "name": "tell", "resource": "svc", "kind": "deliver",
        "message": { "type": "T", "subject": escape(HARD[0]), "data": escaped } });
    let pay = call("pay", json!({ "call": "POST /pay", "body": escaped }));
    let branches = json!([pay, append("a", &escaped), tell]);
    run(&world, json!({ "ack": "applied", "input": { "n": 1 }, "branches": branches })).await;
    // This one has no plan, so nothing else is filled in.
    run(&world, json!({ "ack": "applied", "branches": [append("b", &escaped)] })).await;
    let (heard, events, texts) = (service.heard(), events(&world).await, json!(texts));
    assert_eq!((&heard[0].body, &heard[1].body["data"]), (&texts, &texts));
    assert_eq!(heard[1].body["subject"], HARD[0]);
    assert_eq!(events.len(), 2);
    for event in events {
        assert_eq!((&event["data"], &event["metadata"][0]), (&texts, &texts));
    }
}

#[tokio::test]
async fn quoted_text_is_written_into_paths_headers_and_text_bodies() {
    let (world, service) = over(well).await;
    let request = json!({ "call": "POST /a/{{'{{'}}pay}}?q={{ \"{{\" }}{{input.n}}{{ '}}' }}",
        "headers": { "content-type": "text/plain; x=\"{{'{{'}}pay}}\"" },
        "body": "{{'{{'}}input.n}} is {{input.n}}" });
    run(&world, json!({ "input": { "n": 1 }, "branches": [call("pay", request)] })).await;
    let heard = &service.heard()[0];
    assert_eq!(heard.call, "POST /a/{{pay}}?q={{1}}");
    assert_eq!(heard.content_type, "text/plain; x=\"{{pay}}\"");
    assert_eq!(heard.text, "{{input.n}} is 1");
    for (path, code) in [
        ("/{{'{{'}} x}}", "bad_call"),
        ("/{{'..'}}/a", "bad_call"),
        ("/{{'{{}}", "bad_template"),
        ("/{{'a' 'b'}}", "bad_template"),
    ] {
        let branches = [call("pay", json!(format!("POST {path}")))];
        let answer = world.post("/v1/transactions", json!({ "branches": branches })).await;
        assert_eq!(answer.code(), code, "{path}: {}", answer.body);
    }
}

#[tokio::test]
async fn other_braces_in_events_and_keys_of_objects_stay_as_they_are() {
    let (world, service) = over(well).await;
    let keys = json!({ "{{'{{'}}": 1, "{{pay}}": 2 });
    let data = json!(["Hello {{ 'you' }}, {{name}}", keys]);
    let pay = call("pay", json!({ "call": "POST /pay", "body": keys }));
    run(&world, json!({ "ack": "applied", "branches": [pay, append("a", &data)] })).await;
    assert_eq!((&service.heard()[0].body, &events(&world).await[0]["data"]), (&keys, &data));
}

#[tokio::test]
async fn inputs_signals_outputs_and_escapes_of_a_saga_stay_text_after_a_restart() {
    let hard = json!(HARD);
    let output = hard.clone();
    let (world, service) = over(move |_| (200, output.clone())).await;
    let escaped: Json = HARD.iter().map(|text| escape(text)).collect();
    let all = json!(["{{input.texts}}", "{{go}}", "{{pay}}", escaped]);
    let wait = json!({ "name": "go", "kind": "wait", "signal": "go" });
    let tell = json!({ "name": "tell", "resource": "svc", "kind": "deliver",
        "order_key": "{{'{{'}}{{input.texts.0}}",
        "do": { "call": "POST /tell", "body": [all, "<{{input.texts.4}}>"] } });
    let note = append("{{'{{'}}pay}}-{{input.texts.4}}", &all);
    apply(&world, json!([step("pay"), wait, note, tell])).await;
    let body = json!({ "gid": "t", "input": { "texts": hard, "secret": 1 } });
    accepted(&world.post("/v1/sagas/s:run", body).await);
    let world = world.restart().await;
    accepted(&world.post("/v1/transactions/t:signal", json!({ "name": "go", "data": hard })).await);
    ends(&world, "t", "committed").await;
    let (wanted, event) = (json!([hard, hard, hard, hard]), &events(&world).await[0]);
    assert_eq!(service.heard().last().unwrap().body, json!([wanted, "<{{'{{'}}pay}}>"]));
    assert_eq!(event["data"], wanted);
    assert_eq!(event["stream"], "{{pay}}-{{'{{'}}pay}}");
}

#[tokio::test]
async fn added_and_edited_branches_take_escapes() {
    let (world, service) = over(|_| (400, Json::Null)).await;
    let tell = |text: &str| {
        json!({ "name": "tell", "resource": "svc", "kind": "deliver",
            "do": { "call": "POST /tell", "body": [escape(text)] } })
    };
    accepted(&world.post("/v1/transactions", json!({ "gid": "t", "open": true })).await);
    accepted(&world.post("/v1/transactions/t/branches", tell(HARD[0])).await);
    accepted(&world.post("/v1/transactions/t:commit", json!({})).await);
    shows(&world, "t", |shown| shown["branches"][0]["state"] == "stuck").await;
    service.answer(well);
    let edit = json!({ "branch": tell(HARD[4]), "reason": "the text was wrong" });
    accepted(&world.post("/v1/transactions/t:edit", edit).await);
    ends(&world, "t", "committed").await;
    let bodies: Vec<_> = service.heard().into_iter().map(|heard| heard.body).collect();
    assert_eq!(bodies, [json!([HARD[0]]), json!([HARD[4]])]);
}

#[tokio::test(flavor = "multi_thread")]
async fn sql_parameters_are_escaped_in_sagas_and_not_in_requests() {
    let Some(database) = Database::new("HANDFAST_TEST_POSTGRES", 0).await else { return };
    let service = Service::start(well).await;
    let world =
        World::new(&[("resources.db.url", &database.url), ("resources.svc.url", &service.url)]);
    let branches = |params: Vec<Json>| {
        let places: Vec<_> = (1..=params.len()).map(|place| format!("${place}::text")).collect();
        let text = format!("SELECT to_json(ARRAY[{}])::text AS texts", places.join(", "));
        let pay = json!({ "name": "pay", "resource": "db", "kind": "step",
            "do": { "sql": [[text, params]] } });
        json!([pay, call("echo", json!({ "call": "POST /echo", "body": ["{{pay.texts}}"] }))])
    };
    apply(&world, branches(HARD.map(|text| escape(text).into()).into())).await;
    accepted(&world.post("/v1/sagas/s:run", json!({})).await);
    let param = |(at, text)| if at < 2 { json!({ "text": text }) } else { json!(text) };
    let params = HARD.into_iter().enumerate().map(param).collect();
    run(&world, json!({ "branches": branches(params) })).await;
    let bodies: Vec<_> = service.heard().into_iter().map(|heard| heard.body).collect();
    assert_eq!(bodies, vec![json!([json!(HARD).to_string()]); 2]);
}
