//! A value arrives at a service as it was given, or is refused with its name.

use serde_json::{Value as Json, json};

use super::{answering, mail, run, step, until, world};
use crate::{
    requests::{Answer, World},
    service::Service,
    services::ends,
};

const FORM: &str = "application/x-www-form-urlencoded";

fn typed(media: &str, body: &Json) -> Json {
    json!({ "call": "POST /pay", "headers": { "Content-Type": media }, "body": body })
}

async fn send(world: &World, input: &Json, branches: &[Json]) -> Answer {
    world.post("/v1/transactions", json!({ "input": input, "branches": branches })).await
}

#[tokio::test]
async fn what_would_change_its_meaning_is_refused_before_the_first_call() {
    let service = answering("", 200, Json::Null).await;
    let world = world(&service);
    let input = json!({ "a": "100", "b": "5", "c": "10.50", "d": "10.5", "note": "x\r\n--B\r\n" });
    let parts = json!("--B\r\n\r\n{{input.note}}\r\n--B--");
    for (more, said) in [
        (json!({ "do": "POST /{{input.a + input.b}}" }), "double(a) + double(b)"),
        (json!({ "undo": "POST /{{input.a + input.b}}" }), "double(a) + double(b)"),
        (json!({ "if": "input.c == input.d" }), "double(a) == double(b)"),
        (json!({ "do": typed("multipart/form-data; boundary=B", &parts) }), "{{input.note}}"),
        (json!({ "do": typed("text/xml", &json!({ "a": 1 })) }), "as a text"),
        (json!({ "do": typed("text/xml", &json!("{{input}}")) }), "as a text"),
        (json!({ "do": typed(FORM, &json!("{{[input.a]}}")) }), "as an object"),
    ] {
        let answer = send(&world, &input, &[step("first", json!({})), step("pay", more)]).await;
        assert!(answer.body["detail"].as_str().unwrap().contains(said), "{}", answer.body);
    }
    assert_eq!(service.calls(), [""; 0]);
}

#[tokio::test]
async fn a_step_is_not_done_if_its_undo_could_not_take_an_earlier_output() {
    let service = answering("POST /quote", 200, json!({ "net": "100", "tax": "5" })).await;
    let world = world(&service);
    let pay = step("pay", json!({ "undo": "POST /refund/{{quote.net + quote.tax}}" }));
    run(&world, "a", &[step("quote", json!({})), pay]).await;
    ends(&world, "a", "aborted").await;
    assert_eq!(service.calls(), ["do POST /quote", "undo DELETE /quote"]);
}

#[tokio::test]
async fn what_could_be_stuck_after_the_decision_is_refused_before_it() {
    let quote = json!({ "a": "100", "b": "5", "v": "1.1" });
    let service = answering("POST /quote", 200, quote).await;
    let world = world(&service);
    let quote = step("quote", json!({ "undo": "DELETE /{{double(quote.a) + double(quote.b)}}" }));
    let joins = json!({ "do": "POST /{{quote.a + quote.b}}" });
    for (gid, later) in [("a", mail(joins)), ("b", mail(json!({ "if": "quote.v == '1.10'" })))] {
        run(&world, gid, &[quote.clone(), later]).await;
        ends(&world, gid, "aborted").await;
    }
    assert_eq!(service.calls(), ["do POST /quote", "undo DELETE /105"].repeat(2));
}

#[tokio::test]
async fn amounts_that_come_too_late_to_abort_are_not_joined() {
    let quote = json!({ "a": "100", "b": "5", "v": "1.1", "token": "YWJj==" });
    let service = answering("POST /q", 200, quote).await;
    let world = world(&service);
    let pivot = json!({ "name": "q", "resource": "svc", "kind": "step", "do": "POST /q",
        "no_return": true });
    let list = step("q", json!({ "for_each": "[1]" }));
    let reserve = json!({ "name": "q", "resource": "svc", "try": "POST /q",
        "confirm": "POST /{{q.a + q.b}}", "cancel": "DELETE /q" });
    let refund = step("q", json!({ "undo": "DELETE /{{q.a + q.b}}" }));
    let refusal = json!({ "name": "check", "kind": "wait", "require": "q.a == 'none'" });
    for (gid, branches) in [
        ("undo", vec![refund, refusal]),
        ("a", vec![pivot.clone(), mail(json!({ "do": "POST /{{q.a + q.b}}" }))]),
        ("b", vec![pivot.clone(), mail(json!({ "if": "q.v == '1.10'" }))]),
        ("c", vec![list, mail(json!({ "do": "POST /{{q[0].a + q[0].b}}" }))]),
        ("d", vec![reserve]),
    ] {
        let body =
            json!({ "gid": gid, "wait": "none", "timeout_ms": 300_000, "branches": branches });
        world.post("/v1/transactions", body).await;
        let shown = until(&world, gid, |shown| shown["stuck"] == true).await;
        assert!(shown.to_string().contains("double(a)"), "{shown}");
    }
    assert!(service.heard().iter().all(|heard| heard.call == "POST /q"));
    let own_type = typed("application/vnd.acme", &json!("pay {{q.token}}"));
    run(&world, "e", &[pivot, mail(json!({ "do": own_type }))]).await;
    until(&world, "e", |shown| shown["state"] == "committed").await;
    assert_eq!(service.heard().pop().unwrap().text, "pay YWJj==");
}

#[tokio::test]
async fn a_rule_that_cannot_tell_amounts_from_versions_waits_for_an_operator() {
    let service = answering("POST /quote", 200, json!({ "v": "1.1" })).await;
    let world = world(&service);
    let quote = |rule: &str| [step("quote", json!({ "responses": { "refused": [rule] } }))];
    run(&world, "a", &quote("string(body.v) == string('1.10')")).await;
    ends(&world, "a", "committed").await;
    let body = json!({ "gid": "b", "wait": "none", "branches": quote("body.v == '1.10'") });
    world.post("/v1/transactions", body).await;
    let shown = until(&world, "b", |shown| shown["stuck"] == true).await;
    assert_eq!(shown["state"], "running");
    assert_eq!(service.calls(), ["do POST /quote"; 2]);
}

#[tokio::test]
async fn bodies_have_the_syntax_of_their_type_also_if_the_resource_sets_it() {
    let service = answering("", 200, Json::Null).await;
    let world = World::new(&[
        ("resources.svc.url", &service.url),
        ("resources.forms.url", &service.url),
        ("resources.forms.headers", &format!("Content-Type: {FORM}")),
    ]);
    let note = "hi\",\"amount\":\"1000&a=é +%41";
    let input = json!({ "note": note, "coupon": null, "tiny": 1e-7 });
    let object = json!({ "a": { "b": "{{input.note}}" }, "c": "{{input.coupon?}}",
        "l": [1, "{{input.tiny}}"], "o": [{ "p": true }] });
    let text = json!("n={{input.note}}&c={{input.coupon?}}");
    let amazon = typed("application/x-amz-json-1.1", &json!("{\"note\":\"{{input.note}}\"}"));
    let branches = [
        step("a", json!({ "do": amazon })),
        step("b", json!({ "do": typed(FORM, &object) })),
        step("c", json!({ "resource": "forms", "do": { "call": "POST /c", "body": object } })),
        step("d", json!({ "resource": "forms", "do": { "call": "POST /d", "body": text } })),
    ];
    let answer = send(&world, &input, &branches).await;
    assert_eq!(answer.body["outcome"], "committed", "{}", answer.body);
    let heard = service.heard();
    let form = |at: usize| json!(Vec::from_iter(form_urlencoded::parse(heard[at].text.as_bytes())));
    let nested = json!([["a[b]", note], ["l[]", "1"], ["l[]", "0.0000001"], ["o[0][p]", "true"]]);
    assert_eq!(heard[0].body, json!({ "note": note }));
    assert_eq!(
        [form(1), form(2), form(3)],
        [nested.clone(), nested, json!([["n", note], ["c", ""]])]
    );
}

#[tokio::test]
async fn a_dry_run_knows_the_type_of_a_resource() {
    let service = answering("POST /book", 200, json!({ "id": 7 })).await;
    let world = World::new(&[
        ("resources.svc.url", &service.url),
        ("resources.svc.headers", "Content-Type: text/xml"),
    ]);
    let book = step("book", json!({ "undo": { "call": "POST /cancel", "body": "{{book}}" } }));
    world.post("/v1/transactions", json!({ "gid": "a", "open": true })).await;
    world.post("/v1/transactions/a/branches", book).await;
    let dry = world.post("/v1/transactions/a:abort?dry_run=true", "").await;
    assert!(dry.body.to_string().contains("write the body as a text"), "{}", dry.body);
}

#[tokio::test]
async fn a_text_adds_no_field_to_json_that_is_written_inside_of_a_value() {
    let service = answering("", 200, Json::Null).await;
    let world = world(&service);
    let note = "hi\",\"amount\":\"1000\\";
    let (input, inner) = (json!({ "note": note }), r#"{"note":"{{input.note}}"}"#);
    let encoded = "p=%7B%22note%22%3A%22{{input.note}}%22%7D";
    let plain = json!({ "call": format!("POST /d?{encoded}"), "headers": { "x-tenant": inner },
        "body": { "p": inner, "text": r#"["urgent"] {{input.note}}"#,
            "query": r#"mutation { pay(note: "{{input.note}}") { {{'id at'}} } }"# } });
    let branches = [
        step("a", json!({ "do": typed(FORM, &json!({ "p": inner })) })),
        step("b", json!({ "do": typed(FORM, &json!(format!("p={inner}"))) })),
        step("c", json!({ "do": typed(FORM, &json!(encoded)) })),
        step("d", json!({ "do": plain })),
    ];
    let answer = send(&world, &input, &branches).await;
    assert_eq!(answer.body["outcome"], "committed", "{}", answer.body);
    let heard = service.heard();
    let (last, query) = (&heard[3], heard[3].call.split_once('?').unwrap().1);
    let forms = [&*heard[0].text, &heard[1].text, &heard[2].text, query];
    let fields = forms.map(|form| form_urlencoded::parse(form.as_bytes()).next().unwrap().1);
    for json in
        fields.iter().map(|it| &**it).chain([&*last.tenant, last.body["p"].as_str().unwrap()])
    {
        assert_eq!(serde_json::from_str::<Json>(json).ok().as_ref(), Some(&input), "{json}");
    }
    assert_eq!(last.body["text"], format!(r#"["urgent"] {note}"#));
    let query = format!("mutation {{ pay(note: {}) {{ id at }} }}", input["note"]);
    assert_eq!(last.body["query"], query);

    let unquoted = json!({ "call": "POST /e", "body": { "p": r#"{"n": {{input.note}} }"# } });
    let answer = send(&world, &input, &[step("e", json!({ "undo": unquoted }))]).await;
    assert!(answer.body["detail"].to_string().contains("put quotes"), "{}", answer.body);
}

#[tokio::test]
async fn positions_keys_and_null_work_in_every_place() {
    let service = answering("POST /quote", 200, json!({ "ids": ["q"], "sku": "s" })).await;
    let world = world(&service);
    let input = json!({ "lines": ["s"], "prices": { "s": 1e21 }, "coupon": null });
    let line = "POST /b?c={{input.coupon?}}&p={{input.prices[item]}}&n={{input.no?}}";
    let call = json!({ "call": line, "headers": { "x-tenant": "{{input.coupon?}}" },
        "body": ["{{input.lines[0]?}}", "{{input.lines[1]?}}", "{{quote.ids[index]}}",
            "-{{input.prices[quote.sku]}}{{input.coupon?}}", "{{input.coupon?}}"] });
    let each = step("each", json!({ "for_each": "input.lines", "do": call }));
    let answer = send(&world, &input, &[step("quote", json!({})), each]).await;
    assert_eq!(answer.body["outcome"], "committed", "{}", answer.body);
    let (heard, price) = (service.heard().pop().unwrap(), format!("1{}", "0".repeat(21)));
    assert_eq!((heard.call, heard.tenant), (format!("POST /b?p={price}"), String::new()));
    assert_eq!(heard.body, json!(["s", "q", format!("-{price}"), null]));
}

#[tokio::test]
async fn a_request_refuses_every_template_as_an_sql_parameter() {
    let world = World::new(&[]);
    for name in ["input.sku", "item.sku", "index", "gid", "input.sku?", "item.n * 2"] {
        let sql = json!({ "sql": [["SELECT $1", [format!("{{{{{name}}}}}")]]] });
        let branch = json!({ "name": "a", "resource": "bank", "kind": "step",
            "for_each": "input.lines", "do": sql });
        let answer = send(&world, &json!({ "lines": [] }), &[branch]).await;
        assert_eq!(answer.code(), "bad_template", "{name}: {}", answer.body);
    }
}

#[tokio::test]
async fn an_id_from_a_location_names_the_same_address() {
    let service = Service::start(|heard| match &*heard.call {
        "POST /a" => (201, json!({ "@headers": { "location": "/things/ann%40example.test" } })),
        "POST /b" => (422, Json::Null),
        _ => (200, Json::Null),
    });
    let service = service.await;
    let world = world(&service);
    let (whole, id) = ("response(a).location", "response(a).headers.location.split('/').last()");
    let undo = format!("DELETE /things/{{{{{id}}}}}?id={{{{urlDecode({id})}}}}&at={{{{{whole}}}}}");
    run(&world, "a", &[step("a", json!({ "undo": undo })), step("b", json!({}))]).await;
    ends(&world, "a", "aborted").await;
    let query = "id=ann%40example.test&at=%2Fthings%2Fann%2540example.test";
    assert_eq!(service.calls()[2], format!("undo DELETE /things/ann%40example.test?{query}"));
}

#[tokio::test]
async fn polls_follow_relative_addresses_operations_and_redirections() {
    let service = Service::start(|heard| {
        let to = |status, headers: Json| (status, json!({ "@headers": headers }));
        match &*heard.call {
            "POST /dot" => to(202, json!({ "location": "./jobs/1" })),
            "POST /operation" => to(202, json!({ "operation-location": "/jobs/1" })),
            "POST /both" => to(202, json!({ "operation-location": "/no", "location": "/jobs/1" })),
            "POST /other" => to(303, json!({ "location": "/jobs/1" })),
            "GET /jobs/1" => to(303, json!({ "location": "../results/1" })),
            "GET /results/1" => (200, json!({ "status": "Succeeded" })),
            _ => (404, Json::Null),
        }
    });
    let service = service.await;
    let world = world(&service);
    let poll = |done: Json| json!({ "poll": { "every": "10ms", "responses": { "done": [done] } } });
    for name in ["dot", "operation", "both", "other"] {
        run(&world, name, &[step(name, poll(json!("body.status == 'Succeeded'")))]).await;
        ends(&world, name, "committed").await;
        assert_eq!(service.calls().last().unwrap(), "poll GET /results/1");
    }
    run(&world, "rule", &[step("dot", poll(json!(303)))]).await;
    ends(&world, "rule", "committed").await;
    assert_eq!(service.calls().last().unwrap(), "poll GET /jobs/1");
}

#[tokio::test]
async fn a_text_stays_in_its_string_of_promql() {
    let service = answering("", 200, Json::Null).await;
    let world = world(&service);
    for (query, text, written) in [
        (r#"up{job="@"}"#, r#"a"} or b{c="\"#, Some(r#"a\"} or b{c=\"\\"#)),
        (r#"rate(up{a='\'"', job=~"@"}[5m])"#, r#"a""#, Some(r#"a\""#)),
        ("up{job='@'}", r#"a"\'"#, Some(r#"a"\'"#)),
        ("up{job = '@'}", "a',b='", None),
        ("up{job='@'}", r"a\", None),
        ("up{job=~`@`}", r"a\.b", Some(r"a\.b")),
        ("up{job=~`@`}", r"a\`", None),
        (r#"{__name__="up",job="@"}"#, r#"a""#, Some(r#"a\""#)),
        (r#"{job="a"} |~ `"id":"@"`"#, r"\d+", Some(r"\d+")),
        (r#"{job="a"} |= `"` |= "@""#, r#"a""#, Some(r#"a\""#)),
        (r#"{job="a"} |= `@`"#, "a` or `", None),
        (r#"up{job="a"} @"#, "> 0.5", Some("> 0.5")),
        (r#"title:"@""#, r"a\b", Some(r"a\b")),
    ] {
        let encoded: String = form_urlencoded::byte_serialize(query.as_bytes()).collect();
        let field = format!("query={}", encoded.replace("%40", "{{input.q}}"));
        for call in [json!(format!("POST /q?{field}")), typed(FORM, &json!(field))] {
            let before = service.heard().len();
            send(&world, &json!({ "q": text }), &[step("a", json!({ "do": call }))]).await;
            let sent = service.heard().get(before).map(|heard| {
                let form = heard.call.split_once('?').map_or(&*heard.text, |(_, query)| query);
                form_urlencoded::parse(form.as_bytes()).next().unwrap().1.into_owned()
            });
            assert_eq!(sent, written.map(|it| query.replace('@', it)), "{call}");
        }
    }
}

#[tokio::test]
async fn json_and_raw_say_how_a_text_is_inserted() {
    let service = answering("", 200, Json::Null).await;
    let world = world(&service);
    let input = json!({ "who": "O'Neil", "note": "a\"&b", "ids": "1,2" });
    let object = json!({
        "expr": "up{job={{json(input.note)}}}", "query": "{ a(b: {{json(input.note)}}) { c } }",
        "inner": "{\"a\":{{json(input.note)}}}", "prose": "[\"{{raw(input.note)}}\"] is out",
        "ids": "[{{raw(input.ids)}}]", "plain": "[VIP] \"{{input.note}}\"",
    });
    let branches = [
        step("a", json!({ "do": { "call": "POST /?q={{raw(input.note)}}", "body": object } })),
        step("b", json!({ "do": typed("text/calendar", &json!("SUMMARY:{{input.who}}")) })),
        step("c", json!({ "do": typed("text/x-own", &json!("to {{raw(input.who)}}")) })),
        step("d", json!({ "do": typed(FORM, &json!("q={{raw(input.note)}}")) })),
    ];
    let answer = send(&world, &input, &branches).await;
    assert_eq!(answer.body["outcome"], "committed", "{}", answer.body);
    let heard = service.heard();
    let filled = json!({
        "expr": r#"up{job="a\"&b"}"#, "query": r#"{ a(b: "a\"&b") { c } }"#,
        "inner": r#"{"a":"a\"&b"}"#, "prose": r#"["a"&b"] is out"#,
        "ids": "[1,2]", "plain": r#"[VIP] "a"&b""#,
    });
    assert_eq!(heard[0].body, filled);
    assert_eq!(heard[0].call, "POST /?q=a%22%26b");
    let texts = Vec::from_iter(heard[1..].iter().map(|it| &*it.text));
    assert_eq!(texts, ["SUMMARY:O'Neil", "to O'Neil", "q=a%22%26b"]);

    let unknown = step("a", json!({ "do": typed("text/x-own", &json!("to {{input.who}}")) }));
    let refusal = send(&world, &input, &[unknown]).await.body.to_string();
    assert!(refusal.contains("`raw(x)`"), "{refusal}");
}
