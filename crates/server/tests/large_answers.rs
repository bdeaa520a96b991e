//! Steps whose answers are longer than an output may be.

use serde_json::{Value as Json, json};

use crate::{requests::World, service::Service, services::ends};

/// Runs a step with a long answer, and a second one. Returns the result, and the service's calls.
async fn run(second: &str, calls: usize) -> (Json, Vec<String>) {
    let service = Service::start(|heard| match heard.call.as_str() {
        "POST /book" => {
            let rows: Vec<_> = (0..20_000).map(|at| json!({ "n": at })).collect();
            (200, json!({ "id": "b1", "rows": rows }))
        }
        _ => (200, Json::Null),
    });
    let service = service.await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let branches = json!([
        { "name": "book", "resource": "svc", "kind": "step",
          "do": "POST /book", "undo": "DELETE /book/{{book.rows.7.n}}" },
        { "name": "pay", "resource": "svc", "kind": "step",
          "do": { "call": "POST /pay/{{book.rows.19999.n}}", "body": second } },
    ]);
    let done = world.post("/v1/transactions", json!({ "gid": "g", "branches": branches })).await;
    service.hears(calls).await;
    (done.body, service.calls())
}

#[tokio::test]
async fn the_step_is_done_and_the_values_in_use_are_kept() {
    let (done, calls) = run("{{book.id}}", 2).await;
    assert_eq!(done["outcome"], "committed", "{done}");
    assert_eq!(calls, ["do POST /book", "do POST /pay/19999"]);
}

#[tokio::test]
async fn a_value_that_is_too_long_is_not_sent_in_part_and_the_step_is_undone() {
    let (done, calls) = run("{{book.rows}}", 2).await;
    assert!(done.to_string().contains("`{{book.rows}}` is missing, or was not kept"), "{done}");
    assert_eq!(calls, ["do POST /book", "undo DELETE /book/7"]);
}

/// `POST /book` gets a long body, and any other call a long header.
async fn long_answers() -> (Service, World) {
    let service = Service::start(|heard| match &*heard.call {
        "POST /book" => {
            (200, json!({ "id": 1, "pdf": "x".repeat(96_000), "list": vec![0; 50_000] }))
        }
        _ => (200, json!({ "@headers": { "x-long": "x".repeat(9_000) } })),
    });
    let service = service.await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    (service, world)
}

fn with(mut branch: Json, more: Json) -> Json {
    branch.as_object_mut().unwrap().extend(more.as_object().unwrap().clone());
    branch
}

fn step(name: &str, more: Json) -> Json {
    let (act, undo) = (format!("POST /{name}"), format!("DELETE /{name}"));
    with(json!({ "name": name, "resource": "svc", "kind": "step", "do": act, "undo": undo }), more)
}

fn seat(name: &str, more: Json) -> Json {
    let seat = json!({ "name": name, "resource": "svc", "try": format!("POST /{name}"),
        "confirm": "PUT /seat", "cancel": format!("DELETE /{name}") });
    with(seat, more)
}

fn send(value: &str) -> Json {
    json!({ "call": "POST /send", "body": [format!("{{{{{value}}}}}")] })
}

fn mail(value: &str) -> Json {
    json!({ "name": "mail", "resource": "svc", "kind": "deliver", "do": send(value) })
}

#[tokio::test]
async fn a_value_that_is_not_kept_aborts_before_a_call_that_must_succeed_needs_it() {
    let (service, world) = long_answers().await;
    let (book, pdf) = (step("book", json!({})), send("book.pdf"));
    let point = json!({ "name": "point", "resource": "svc", "kind": "step", "do": "POST /point",
        "no_return": true });
    let late = |more| {
        with(json!({ "name": "late", "resource": "svc", "kind": "step", "do": "POST /late" }), more)
    };
    let items = json!({ "for_each": "[1]" });
    for (gid, branches) in [
        ("delivery", json!([book, mail("book.pdf")])),
        ("optional", json!([book, mail("book.pdf?")])),
        ("expression", json!([book, mail("size(book.pdf)")])),
        ("response", json!([book, mail("response(book).body.pdf")])),
        ("header", json!([step("head", json!({})), mail("response(head).headers['x-long']")])),
        ("if", json!([book, with(mail("book.id"), json!({ "if": "size(book.pdf) > 0" }))])),
        ("items", json!([step("book", items.clone()), mail("book.map(it, it.pdf)")])),
        ("all-items", json!([step("book", items.clone()), mail("book")])),
        ("optional-items", json!([step("book", items.clone()), mail("book?")])),
        ("try", json!([seat("book", json!({})), mail("book.pdf")])),
        ("own-confirm", json!([seat("book", json!({ "confirm": pdf }))])),
        ("item-confirm", json!([seat("book", with(items, json!({ "confirm": pdf })))])),
        ("undo", json!([book, step("pay", json!({ "undo": pdf }))])),
        ("confirm", json!([book, seat("seat", json!({ "confirm": pdf }))])),
        ("cancel", json!([book, seat("seat", json!({ "cancel": pdf }))])),
        ("late-step", json!([book, point, late(json!({ "do": pdf }))])),
        ("late-list", json!([book, point, late(json!({ "for_each": "book.list" }))])),
        ("late-delivery", json!([book, point, mail("book.pdf")])),
    ] {
        let before = service.heard().len();
        let answer =
            world.post("/v1/transactions", json!({ "gid": gid, "branches": branches })).await;
        assert_eq!(answer.code(), "missing_output", "{gid}: {}", answer.body["detail"]);
        assert!(answer.body.to_string().contains("too long to be kept whole"), "{gid}");
        ends(&world, gid, "aborted").await;
        let calls = &service.calls()[before..];
        assert!(calls.len() == 2 && calls[1].contains("DELETE"), "{gid}: {calls:?}");
    }
}

#[tokio::test]
async fn outputs_of_items_that_are_too_long_together_do_not_pass_for_null() {
    let service = Service::start(|heard| match &*heard.call {
        "POST /book" => (200, json!({ "id": 1, "pdf": "x".repeat(60_000) })),
        _ => (200, Json::Null),
    });
    let service = service.await;
    let world = World::new(&[("resources.svc.url", &service.url)]);
    let book = step("book", json!({ "for_each": "input.lines" }));
    let input = json!({ "lines": vec![0; 18] });
    let body =
        |gid: &str, later: Json| json!({ "gid": gid, "input": input, "branches": [book, later] });
    for (gid, later) in
        [("step", step("pay", json!({ "do": send("book?") }))), ("delivery", mail("book.0.id?"))]
    {
        world.post("/v1/transactions", body(gid, later)).await;
        ends(&world, gid, "aborted").await;
    }
    assert!(service.calls().iter().all(|call| !call.contains("/send")));

    let pay = step("pay", json!({ "if": "book != null" }));
    world.post("/v1/transactions", body("if", pay)).await;
    ends(&world, "if", "committed").await;
    assert_eq!(service.calls().last().unwrap(), "do POST /pay");
}

#[tokio::test]
async fn a_value_that_is_not_kept_does_not_matter_unless_a_call_needs_it() {
    let (_service, world) = long_answers().await;
    let book = step("book", json!({}));
    let books = step("book", json!({ "for_each": "[1]" }));
    let unwanted = with(mail("book.pdf"), json!({ "if": "book.id == 2" }));
    let no_items = json!({ "for_each": "[2].filter(it, it == book.id)" });
    for (gid, branches) in [
        ("short", json!([seat("book", json!({ "confirm": send("book.id") })), mail("book.id")])),
        ("unwanted", json!([book, unwanted])),
        ("ids", json!([books, with(mail("item.id"), json!({ "for_each": "book" }))])),
        ("no-items", json!([book, with(mail("book.pdf"), no_items)])),
    ] {
        world.post("/v1/transactions", json!({ "gid": gid, "branches": branches })).await;
        ends(&world, gid, "committed").await;
    }
}

#[tokio::test]
async fn an_output_that_would_be_rounded_is_also_given_as_it_was_written() {
    const LONG: &str = r#"{"sum": 0.123456789012345678901234567890}"#;
    let outputs = [("/long", LONG), ("/short", r#"{"sum": 1.5, "id": 18446744073709551615}"#)];
    let answers = outputs.into_iter().fold(axum::Router::new(), |router, (path, text)| {
        router.route(path, axum::routing::post(async move || text))
    });
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("service+http://{}", listener.local_addr().unwrap());
    tokio::spawn(async { axum::serve(listener, answers).await });
    let world = crate::requests::World::new(&[("resources.svc.url", &url)]);
    let body = json!({ "branches": [crate::steps::step("long"), crate::steps::step("short")] });
    let done = world.post("/v1/transactions", body).await.body;
    assert_eq!(done["branches"][0]["output_json"], LONG, "{done}");
    assert_eq!(done["branches"][1].get("output_json"), None);
    assert_eq!(done["branches"][1]["output"]["id"], u64::MAX);
}

#[tokio::test]
async fn a_list_of_the_input_is_sent_whatever_its_keys_are() {
    let (service, world) = long_answers().await;
    let input = json!({ "lines": [{ "handfast.omitted": true }] });
    let body = json!({ "gid": "a", "input": input, "branches": [mail("input.lines")] });
    assert_eq!(world.post("/v1/transactions", body).await.code(), "");
    ends(&world, "a", "committed").await;
    assert_eq!(service.calls(), ["do POST /send"]);
}
