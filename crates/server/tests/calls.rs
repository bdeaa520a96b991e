//! What is called with what people send, and under which key.

use std::{
    io::Write as _,
    sync::{
        Mutex,
        atomic::{AtomicUsize, Ordering},
    },
};

use axum::{body::Body, http::Request};
use flate2::{Compression, write::GzEncoder};
use serde_json::{Value as Json, json};

use crate::{
    requests::World,
    service::Service,
    services::{ends, shows},
    steps::{over, step, well},
};

/// A payment service keeps working on a call that it did not answer in time, and says 409 to the
/// same key until it is done.
#[tokio::test]
async fn a_conflict_after_an_unanswered_call_is_asked_again_until_it_is_done() {
    let tries = AtomicUsize::new(0);
    let (world, service) = over(move |_| match tries.fetch_add(1, Ordering::SeqCst) {
        0 => (500, Json::Null),
        1..7 => (409, json!({ "title": "A request is outstanding" })),
        _ => (200, json!({ "charged": 5 })),
    })
    .await;
    // Not a step that could be undone: what is done stays.
    let mut pay = step("pay");
    pay.as_object_mut().unwrap().remove("undo");
    pay["retry"] = json!({ "first_ms": 20, "cap_ms": 20, "attempts": 2 });
    let done = world.post("/v1/transactions", json!({ "gid": "p1", "branches": [pay] })).await;
    assert_eq!(done.body["outcome"], "committed", "{}", done.body);
    assert_eq!(done.body["branches"][0]["output"], json!({ "charged": 5 }));
    assert_eq!(service.calls(), vec!["do POST /pay"; 8]);
    let heard = service.heard();
    assert!(heard.iter().all(|call| call.key == heard[0].key), "{heard:#?}");
}

/// The first call of a node after a restart need not be the first that the service gets.
#[tokio::test]
async fn a_conflict_after_a_restart_is_no_refusal() {
    let (world, service) = over(|_| (0, Json::Null)).await;
    let body = json!({ "gid": "p1", "wait": "none", "branches": [step("pay")] });
    assert_eq!(world.post("/v1/transactions", body).await.status.as_u16(), 202);
    service.hears(1).await;
    let tries = AtomicUsize::new(0);
    service.answer(move |_| match tries.fetch_add(1, Ordering::SeqCst) {
        0 => (409, Json::Null),
        _ => (200, Json::Null),
    });
    let world = world.restart().await;
    ends(&world, "p1", "committed").await;
    assert_eq!(service.calls(), ["do POST /pay"; 3]);
}

fn booking(guest: Json) -> Json {
    let mut book = step("book");
    book["do"] = json!({ "call": "POST /book", "body": { "guest": "{{input.guest}}" } });
    book["undo"] = json!("DELETE /guests/{{input.guest}}/booking");
    let full = json!({ "name": "full", "resource": "svc", "kind": "step", "do": "POST /full" });
    json!({ "gid": "g1", "input": { "guest": guest }, "branches": [book, full] })
}

#[tokio::test]
async fn a_guest_may_be_called_whatever_people_are_called() {
    for (guest, segment) in [
        (json!("[VIP] Ann"), "%5BVIP%5D%20Ann"),
        (json!("{Bob}"), "%7BBob%7D"),
        (json!("null"), "null"),
        (json!("Zo\u{eb} / Tom"), "Zo%C3%AB%20%2F%20Tom"),
        (json!(7), "7"),
        (json!(true), "true"),
    ] {
        let (world, service) = over(|heard| match heard.call.as_str() {
            "POST /full" => (409, json!("no room")),
            _ => (200, Json::Null),
        })
        .await;
        let answer = world.post("/v1/transactions", booking(guest)).await;
        assert_eq!(answer.code(), "service_refused", "{}", answer.body);
        ends(&world, "g1", "aborted").await;
        assert_eq!(service.calls()[2..], [format!("undo DELETE /guests/{segment}/booking")]);
    }
}

#[tokio::test]
async fn what_no_call_can_carry_is_refused_before_anything_begins() {
    let (world, service) = over(well).await;
    for (guest, why) in [
        (json!(".."), "`..`"),
        (json!("../../admin"), "which servers read as"),
        (json!(""), "is empty"),
        (Json::Null, "is null"),
        (json!(["Ann"]), "is an object or list"),
        (json!("x".repeat(9_000)), "8192 bytes"),
    ] {
        let answer = world.post("/v1/transactions", booking(guest.clone())).await;
        assert_eq!((answer.status.as_u16(), answer.code()), (422, "bad_call"), "{guest}");
        let detail = answer.body["detail"].as_str().unwrap();
        assert!(detail.contains("`undo`") && detail.contains(why), "{detail}");
        assert_eq!(answer.body["branch"], "book", "{}", answer.body);
        assert!(answer.body["cure"].as_str().unwrap().contains("values"), "{}", answer.body);
    }
    // So is what an open transaction is given later, and what is asked back.
    let begin = json!({ "gid": "o1", "open": true, "input": { "id": ".." } });
    assert_eq!(world.post("/v1/transactions", begin).await.status.as_u16(), 202);
    let mut book = step("book");
    book["undo"] = json!("DELETE /book/{{input.id}}");
    let added = world.post("/v1/transactions/o1/branches", &book).await;
    assert_eq!(added.code(), "bad_call", "{}", added.body);
    let asks = json!({ "gid": "o2", "open": true, "input": { "id": ".." },
        "ask": { "resource": "svc", "call": "GET /marks/{{input.id}}" } });
    assert_eq!(world.post("/v1/transactions", asks).await.code(), "bad_call");
    assert_eq!(service.calls(), [""; 0]);
}

#[tokio::test]
async fn the_subject_of_a_message_is_a_text_that_is_not_empty() {
    let (world, service) = over(well).await;
    let tell = |gid: &str, subject: Json| {
        let message = json!({ "type": "guest.came", "subject": "{{input.subject}}",
            "data": { "subject": "{{input.subject}}" } });
        json!({ "gid": gid, "ack": "applied", "input": { "subject": subject }, "branches": [
            { "name": "tell", "resource": "svc", "kind": "deliver", "message": message }] })
    };
    let subjects = [json!("Ann"), json!(5), json!(1.5), json!(false), json!({ "a": 1 })];
    for (at, subject) in subjects.iter().enumerate() {
        let sent = world.post("/v1/transactions", tell(&format!("m{at}"), subject.clone())).await;
        assert_eq!(sent.body["state"], "committed", "{}", sent.body);
        let event = service.heard().pop().unwrap().body;
        let text = subject.as_str().map_or_else(|| subject.to_string(), str::to_owned);
        assert_eq!((&event["subject"], &event["data"]["subject"]), (&json!(text), subject));
    }
    for nothing in [json!(""), Json::Null] {
        let refused = world.post("/v1/transactions", tell("none", nothing)).await;
        assert_eq!(refused.code(), "bad_call", "{}", refused.body);
    }
    assert_eq!(service.calls().len(), subjects.len());
}

/// Remembers the first answer to each key, errors included, as some payment services do.
async fn remembering(first: u16) -> (World, Service) {
    let known = Mutex::new(std::collections::BTreeMap::new());
    let answers = AtomicUsize::new(0);
    over(move |heard| {
        let mut known = known.lock().unwrap();
        let answer = || match answers.fetch_add(1, Ordering::SeqCst) {
            0 => first,
            _ => 200,
        };
        (*known.entry(heard.key.clone()).or_insert_with(answer), Json::Null)
    })
    .await
}

#[tokio::test]
async fn an_edited_call_has_another_key_and_an_operator_can_ask_for_a_fresh_one() {
    let edited = json!({ "name": "tell", "resource": "svc", "kind": "deliver",
        "do": "POST /told", "retry": { "attempts": 1, "first_ms": 60_000, "cap_ms": 60_000 } });
    let mut other = edited.clone();
    other["do"] = json!("POST /told/otherwise");
    let retry = json!({ "branch": "tell", "reason": "r" });
    let edit = |branch: &Json| json!({ "branch": branch, "reason": "r" });
    for (verb, word, keys) in [
        ("retry", retry.clone(), ["do", "do"]),
        ("edit", edit(&edited), ["do", "do"]),
        ("retry?fresh_key=true", retry, ["do", "do/1"]),
        ("edit", edit(&other), ["do", "do/1"]),
    ] {
        let (world, service) = remembering(500).await;
        let body = json!({ "gid": "d1", "branches": [edited] });
        assert_eq!(world.post("/v1/transactions", body).await.status.as_u16(), 200);
        shows(&world, "d1", |shown| shown["stuck"] == true).await;
        let told = world.post(&format!("/v1/transactions/d1:{verb}"), &word).await;
        assert_eq!(told.status.as_u16(), 200, "{}", told.body);
        service.hears(2).await;
        let heard = service.heard();
        assert_eq!(heard[0].branch, heard[1].branch);
        let sent = heard.iter().map(|call| call.key[call.branch.len() + 1..].to_owned());
        assert_eq!(sent.collect::<Vec<_>>(), keys, "{verb} {word}");
        if keys[0] != keys[1] {
            ends(&world, "d1", "committed").await;
        }
    }
    let (world, _) = remembering(500).await;
    let all = world.post("/v1/transactions/d1:retry?fresh_key=true", "{}").await;
    assert_eq!(all.code(), "wrong_shape", "{}", all.body);
}

#[tokio::test]
async fn a_text_of_another_type_goes_out_as_it_is() {
    let (world, service) = over(well).await;
    let send = async |gid: &str, media: &str, body: &str| {
        let call = json!({ "call": "POST /pay", "headers": { "Content-Type": media },
            "body": body });
        let pay = json!({ "name": "pay", "resource": "svc", "kind": "step", "do": call });
        let input = json!({ "who": "Ann & <Bob>", "all": "a=1&b=2" });
        let body = json!({ "gid": gid, "input": input, "branches": [pay] });
        let done = world.post("/v1/transactions", body).await;
        assert_eq!(done.body["outcome"], "committed", "{}", done.body);
        service.heard().pop().unwrap().text
    };
    const FORM: &str = "application/x-www-form-urlencoded";
    for (at, (media, body, sent)) in [
        (FORM, "sum=5&who=x", "sum=5&who=x"),
        (FORM, "sum=5&who={{input.who}}", "sum=5&who=Ann%20%26%20%3CBob%3E"),
        (FORM, "{{input.all}}", "a=1&b=2"),
        ("text/xml; charset=utf-8", "<w>{{input.who}}</w>", "<w>Ann &amp; &lt;Bob&gt;</w>"),
        ("text/plain", "for {{input.who}}", "for Ann & <Bob>"),
        ("application/json", "{{input.who}}", "\"Ann & <Bob>\""),
        ("application/problem+json", "x", "\"x\""),
    ]
    .into_iter()
    .enumerate()
    {
        assert_eq!(send(&format!("t{at}"), media, body).await, sent, "{media} {body}");
    }
}

#[tokio::test]
async fn a_request_may_be_compressed_and_is_no_longer_for_it() {
    let (world, service) = over(well).await;
    let send = async |coding: &str, body: Vec<u8>| {
        let request = Request::post("/v1/transactions").header("content-type", "application/json");
        let request = request.header("content-encoding", coding).body(Body::from(body));
        world.send(request.unwrap()).await
    };
    let gzip = |body: Json| {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::best());
        encoder.write_all(body.to_string().as_bytes()).unwrap();
        encoder.finish().unwrap()
    };
    let begin = |id: String| json!({ "input": { "id": id }, "branches": [step("book")] });
    let done = send("gzip", gzip(begin("7".into()))).await;
    assert_eq!(done.body["outcome"], "committed", "{}", done.body);
    let bomb = gzip(begin("x".repeat(50_000_000)));
    for (coding, body, code) in [
        ("gzip", bomb, "body_too_large"),
        ("gzip", begin("7".into()).to_string().into(), "wrong_content_type"),
        ("br", gzip(begin("7".into())), "wrong_content_type"),
    ] {
        let refused = send(coding, body).await;
        assert_eq!(refused.code(), code, "{}", refused.body);
    }
    assert_eq!(service.calls().len(), 1);
}

/// Taken for a field that is left out, each of these would do something else than was typed.
#[tokio::test]
async fn an_explicit_null_is_refused_and_not_taken_for_nothing() {
    let (world, service) = over(well).await;
    let with = |field: &str| {
        let mut branch = step("book");
        branch[field] = Json::Null;
        json!({ "gid": "n1", "branches": [branch] })
    };
    let sql = json!({ "name": "s", "resource": "bank",
        "sql": [["UPDATE account SET cents = 0", [], { "rows": null }]] });
    let add = |bound: &str| {
        let op = json!({ "op": "add", "key": "a", "by": -500, bound: null });
        json!({ "gid": "n1", "branches": [{ "name": "k", "resource": "bank", "keys": [op] }] })
    };
    for body in [
        json!({ "gid": null, "branches": [step("book")] }),
        json!({ "gid": "n1", "input": null, "branches": [step("book")] }),
        json!({ "gid": "n1", "branches": [sql] }),
        add("min"),
        add("max"),
        with("undo"),
        with("after"),
        with("resource"),
        with("absent_is_undone"),
    ] {
        let answer = world.post("/v1/transactions", &body).await;
        assert_eq!(answer.code(), "wrong_shape", "{body} got {}", answer.body);
        assert!(answer.body["detail"].as_str().unwrap().contains("null"), "{}", answer.body);
    }
    assert_eq!(service.calls(), [""; 0]);
    // Where a null can only mean the default, programs that send it keep working.
    let mut plain = step("book");
    plain["retry"] = json!({ "attempts": null, "cap_ms": null });
    plain["do"] = json!({ "call": "POST /book", "body": null });
    let body = json!({ "gid": "n1", "timeout_ms": null, "ack": null, "branches": [plain] });
    let done = world.post("/v1/transactions", &body).await;
    assert_eq!(done.body["outcome"], "committed", "{}", done.body);
}

#[tokio::test]
async fn whether_a_node_is_ready_is_answered_at_once_though_a_resource_hangs() {
    let hangs = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let url = format!("postgres://u@{}/bank", hangs.local_addr().unwrap());
    let world = World::new(&[("resources.bank.url", &url)]);
    // The first request to a cluster waits until its nodes have started.
    world.get("/healthz").await;
    let start = std::time::Instant::now();
    let answer = world.get("/readyz").await;
    assert_eq!((answer.status.as_u16(), answer.code()), (503, "not_ready"), "{}", answer.body);
    assert!(start.elapsed().as_secs() < 2, "{:?}", start.elapsed());
}

/// On a real PostgreSQL, which infers what each place wants.
#[tokio::test]
async fn what_a_service_puts_out_fits_a_place_of_any_type_that_loses_nothing() {
    let Some(bank) = &handfast_testkit::server_url("HANDFAST_TEST_POSTGRES") else { return };
    let put_out = json!({ "id": 42, "paid": true, "share": 0.5, "name": "7" });
    let service = Service::start(move |_| (200, put_out.clone())).await;
    let world = World::new(&[("resources.svc.url", &service.url), ("resources.bank.url", bank)]);
    let select = "SELECT $1::text, $1::text || '!', $2::bigint, $3::numeric, $4::text, \
                  $5::boolean, $6::text, $7::int";
    let named = ["id", "id", "id", "paid", "paid", "share", "name"];
    let params = named.map(|field| json!({ "output": format!("book.{field}") }));
    let note = json!({ "name": "note", "resource": "bank",
        "sql": [[select, params, { "returns": true }]] });
    let done = world.post("/v1/transactions", json!({ "branches": [step("book"), note] })).await;
    assert_eq!(done.body["outcome"], "committed", "{}", done.body);
    assert_eq!(
        done.body["results"]["note"][0]["rows"],
        json!([["42", "42!", 42, "42", "true", true, "0.5", 7]])
    );
}
