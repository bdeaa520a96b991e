//! Who sees what: the role `metrics`, credentials, inputs in errors, and tokens without payloads.

mod exceptions;
mod labels;

use axum::{body::Body, http::Request};
use handfast_node::config::Config;
use handfast_server::api;
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};

use crate::{
    pauses::Pauses,
    requests::{Answer, World},
    service::Service,
    sessions::application::{MYSQL, POSTGRES, Site},
};

/// Each name is also the token.
const TOKENS: [(&str, &str); 5] = [
    ("root", "operate"),
    ("writer", "write"),
    ("reader", "read"),
    ("states", "read"),
    ("monitor", "metrics"),
];
const CARD: &str = "card-of-ann";

fn flags(more: &[(&str, &str)]) -> Vec<(String, String)> {
    let mut flags = vec![("auth.tokens.states.payloads".to_owned(), "false".to_owned())];
    for (name, role) in TOKENS {
        let digest = Sha256::digest(name).iter().map(|byte| format!("{byte:02x}")).collect();
        let key = |field| format!("auth.tokens.{name}.{field}");
        flags.extend([(key("role"), role.into()), (key("sha256"), digest)]);
    }
    flags.extend(more.iter().map(|(key, value)| ((*key).into(), (*value).into())));
    flags
}

fn borrowed(flags: &[(String, String)]) -> Vec<(&str, &str)> {
    flags.iter().map(|(key, value)| (&**key, &**value)).collect()
}

async fn send(world: &World, token: &str, line: &str, body: Json) -> Answer {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(path);
    let request = request.header("authorization", format!("Bearer {token}"));
    let body = if body.is_null() { Body::empty() } else { body.to_string().into() };
    world.send(request.header("content-type", "application/json").body(body).unwrap()).await
}

async fn ok(world: &World, line: &str, body: Json) -> Json {
    let answer = send(world, "root", line, body).await;
    assert!(answer.status.is_success(), "{line}: {}", answer.body);
    answer.body
}

async fn text(world: &World, token: &str, path: &str) -> String {
    send(world, token, &format!("GET {path}"), Json::Null).await.body.to_string()
}

/// Waits until the operator sees the card at this path.
async fn shows_card(world: &World, path: &str) {
    let looks = async {
        let pauses = Pauses::start();
        while !text(world, "root", path).await.contains(CARD) {
            pauses.wait().await;
        }
    };
    tokio::time::timeout(std::time::Duration::from_secs(30), looks).await.expect(path);
}

/// Stores the response of the key `a/a`.
async fn store_response(world: &World, headers: Json) {
    let owner = ok(world, "POST /v1/keys/a/a:begin", json!({})).await["owner"].clone();
    let point = json!({ "owner": owner, "point": { "name": "p", "data": { "card": CARD } } });
    ok(world, "POST /v1/keys/a/a:checkpoint", point).await;
    let response = json!({ "status": 200, "headers": headers, "body": CARD });
    let done = json!({ "owner": owner, "end": "done", "response": response });
    ok(world, "POST /v1/keys/a/a:complete", done).await;
}

#[tokio::test]
async fn the_role_metrics_gets_nothing_else() {
    let world = World::new(&borrowed(&flags(&[])));
    for route in api::listed().into_iter().filter(|route| route.role.is_some()) {
        let line = format!("{} {}", route.method, route.path.replace(['{', '}'], ""));
        let status = send(&world, "monitor", &line, Json::Null).await.status;
        assert_eq!(status, if route.path == "/metrics" { 200 } else { 403 }, "{line}");
    }
    assert_eq!(send(&world, "reader", "GET /metrics", Json::Null).await.status, 200);
    let login = send(&world, "", "POST /v1/login", json!({ "token": "monitor" })).await;
    assert_eq!(login.code(), "forbidden");
}

#[tokio::test]
async fn credentials_in_headers_are_sent_and_shown_to_nobody() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&borrowed(&flags(&[("resources.svc.url", &service.url)])));
    let headers = json!({ "X-Other": "Bearer hush", "X-Api-Key": "hush", "X-Tenant": "eu" });
    let call = json!({ "call": "POST /pay", "headers": headers });
    let saga = json!({ "name": "a", "version": 1, "branches": [
        { "name": "pay", "resource": "svc", "kind": "step", "do": call, "undo": call }] });
    let mut shown = vec![ok(&world, "PUT /v1/sagas/a", saga.clone()).await];
    shown.push(ok(&world, "POST /v1/sagas/a:compare", saga).await);
    shown.push(ok(&world, "POST /v1/sagas/a:run", json!({ "gid": "a" })).await);
    assert_eq!(service.heard()[0].api_key, "hush");
    store_response(&world, json!({ "set-cookie": "login=hush" })).await;
    for path in ["sagas/a", "transactions/a", "keys/a/a", "keys", "audit"] {
        shown.push(ok(&world, &format!("GET /v1/{path}"), Json::Null).await);
    }
    assert!(!json!(shown).to_string().contains("hush"), "{}", json!(shown));
    let repeated = ok(&world, "POST /v1/keys/a/a:begin", json!({})).await;
    assert_eq!(repeated["response"]["headers"]["set-cookie"], "login=hush");

    let mut read_back = shown[0]["definition"].clone();
    assert_eq!(read_back["branches"][0]["do"]["headers"]["X-Tenant"], "eu");
    assert_eq!(ok(&world, "PUT /v1/sagas/a", read_back.clone()).await, shown[0]);
    read_back["version"] = json!(2);
    read_back["branches"][0]["do"]["headers"]["X-Tenant"] = json!("us");
    let by_writer = send(&world, "writer", "PUT /v1/sagas/a", read_back.clone()).await;
    assert_eq!(by_writer.code(), "forbidden");
    let second = ok(&world, "PUT /v1/sagas/a", read_back.clone()).await;
    assert_eq!(second["definition"], read_back);
    ok(&world, "POST /v1/sagas/a:run", json!({ "gid": "b" })).await;
    assert_eq!(service.heard()[1].api_key, "hush");

    read_back["version"] = json!(3);
    let mut moved = read_back.clone();
    moved["branches"][0]["do"]["call"] = json!("POST /other");
    assert_eq!(send(&world, "root", "PUT /v1/sagas/a", moved).await.code(), "bad_saga");
    read_back["name"] = json!("b");
    assert_eq!(send(&world, "root", "PUT /v1/sagas/b", read_back).await.code(), "bad_saga");
}

#[tokio::test]
async fn a_token_without_payloads_sees_states_on_every_route() {
    let service = Service::start(|heard| match &*heard.call {
        "POST /stuck" => (400, json!({ "card": CARD })),
        "POST /refused" => (409, json!({ "card": CARD })),
        _ => (200, json!({ "card": CARD })),
    });
    let service = service.await;
    let world = World::new(&borrowed(&flags(&[("resources.svc.url", &service.url)])));
    let step = |name: &str| {
        let call = json!({ "call": format!("POST /{name}"), "body": { "card": CARD } });
        json!({ "name": name, "resource": "svc", "kind": "step", "do": call,
            "undo": "POST /stuck" })
    };
    let branches = json!([step("done"), step("refused")]);
    let input = json!({ "card": CARD });
    let direct = json!({ "gid": "a", "wait": "none", "input": input, "branches": branches });
    send(&world, "root", "POST /v1/transactions", direct).await.assert_has_begun();
    let mut refused = step("refused");
    refused["do"]["body"] = json!("{{input.card}}");
    ok(&world, "PUT /v1/sagas/a", json!({ "name": "a", "version": 1, "branches": [refused] }))
        .await;
    send(&world, "root", "POST /v1/sagas/a:run", json!({ "input": input })).await;
    store_response(&world, json!({ "location": CARD })).await;
    let event = json!({ "stream": "a", "type": "T", "data": { "card": CARD } });
    ok(&world, "POST /v1/events:append", json!({ "events": [event] })).await;
    ok(&world, "PUT /v1/groups/a", json!({})).await;
    let lease = ok(&world, "POST /v1/groups/a:take", json!({})).await["lease"].clone();
    let failed = json!({ "lease": lease, "position": 1, "reason": CARD });
    ok(&world, "POST /v1/groups/a:failed", failed).await;
    ok(&world, "PUT /v1/projections/a", json!({ "version": 1, "position": 0, "error": CARD }))
        .await;
    ok(&world, "POST /v1/transactions:retry", json!({ "filter": { "error": CARD } })).await;
    for path in ["transactions?state=stuck", "overview", "sagas/a/runs", "groups/a", "audit"] {
        shows_card(&world, &format!("/v1/{path}")).await;
    }

    let mut refused = Vec::new();
    for route in api::listed().into_iter().filter(|route| route.method == "GET") {
        let parts = route.path.split(['{', '}']).enumerate();
        let path: String = parts.map(|(at, part)| if at % 2 == 0 { part } else { "a" }).collect();
        let answer = send(&world, "states", &format!("GET {path}"), Json::Null).await;
        assert!(!answer.body.to_string().contains(CARD), "{path}: {}", answer.body);
        refused.extend((answer.code() == "forbidden").then_some(path));
    }
    assert_eq!(refused, ["/v1/events", "/v1/streams/a", "/v1/snapshots/a", "/v1/backup"]);
    // Their errors quote events, and tell whether a hidden value was guessed.
    for route in api::listed().into_iter().filter(|route| route.method != "GET") {
        let line = format!("{} {}", route.method, route.path.replace(['{', '}'], ""));
        let status = send(&world, "states", &line, json!({})).await.status;
        assert!(status == 403 || route.role.is_none(), "{line}: {status}");
    }
    let stuck = text(&world, "states", "/v1/transactions?state=stuck").await;
    assert!(stuck.contains(r#""branch":"done""#) && !stuck.contains(CARD), "{stuck}");
    let shown = send(&world, "states", "GET /v1/transactions/a", Json::Null).await.body;
    assert_eq!(shown["branches"][0]["state"], "stuck");
    assert_eq!(shown["reason"]["code"], "service_refused");
    assert!(text(&world, "reader", "/v1/transactions/a").await.contains(CARD));
}

#[tokio::test]
async fn a_token_without_payloads_neither_guesses_nor_measures_a_hidden_text() {
    let world = World::new(&borrowed(&flags(&[])));
    for line in ["GET /v1/transactions?%65rror=guess", "HEAD /v1/transactions/a"] {
        assert_eq!(send(&world, "states", line, Json::Null).await.status, 403, "{line}");
    }
}

#[tokio::test]
async fn the_role_read_cannot_confirm_a_guess_of_a_databases_error() {
    let world = World::new(&borrowed(&flags(&[])));
    for (token, query, status) in [
        ("reader", "error=guess", 403),
        ("reader", "%65rror=guess&resource=", 403),
        ("reader", "error=guess&resource=bank", 403),
        ("reader", "error=guess&resource=shard", 200),
        ("reader", "resource=bank", 200),
        ("writer", "error=guess", 200),
    ] {
        let line = format!("GET /v1/transactions?{query}");
        assert_eq!(send(&world, token, &line, Json::Null).await.status, status, "{token}: {line}");
    }
    let filter = json!({ "error": CARD, "resource": "bank" });
    ok(&world, "POST /v1/transactions:retry", json!({ "filter": filter })).await;
    for (target, is_found) in [("bank", true), (CARD, false)] {
        let page = text(&world, "reader", &format!("/v1/audit?target={target}")).await;
        assert_eq!(page.contains("transactions:retry"), is_found, "{target}: {page}");
    }
}

#[tokio::test]
async fn the_role_read_does_not_see_an_input_in_a_databases_error() {
    for (server, statement) in [
        (POSTGRES, "SELECT CAST(CAST($1 AS text) AS int)"),
        (MYSQL, "INSERT INTO numbers VALUES (?)"),
    ] {
        let Some(Site { world, databases }) = Site::new(&[server], &borrowed(&flags(&[]))).await
        else {
            return;
        };
        databases[0].run("CREATE TABLE numbers (n INT)").await;
        let sql = json!({ "sql": [[statement, ["{{input.card}}"]]] });
        for (name, kind, mut branch) in [
            ("step", "step", json!({ "do": sql, "compensation": "none", "on_exhausted": "abort" })),
            ("paused", "step", json!({ "do": sql, "compensation": "none" })),
            ("later", "deliver", json!({ "do": sql })),
        ] {
            (branch["name"], branch["resource"]) = (json!("b"), json!("d0"));
            branch["kind"] = json!(kind);
            let saga = json!({ "name": name, "version": 1, "branches": [branch] });
            ok(&world, &format!("PUT /v1/sagas/{name}"), saga).await;
            let run = json!({ "gid": name, "input": { "card": CARD } });
            send(&world, "root", &format!("POST /v1/sagas/{name}:run"), run).await;
        }
        for path in [
            "/v1/transactions?state=stuck",
            "/v1/transactions/step",
            "/v1/transactions/paused",
            "/v1/transactions/later",
            "/v1/sagas/step/runs",
            "/v1/overview",
        ] {
            shows_card(&world, path).await;
            assert!(text(&world, "writer", path).await.contains(CARD), "{path}");
            let shown = text(&world, "reader", path).await;
            assert!(shown.contains("(hidden") && !shown.contains(CARD), "{path}: {shown}");
        }
    }
}

#[tokio::test]
async fn the_role_read_does_not_see_a_databases_error_where_it_is_quoted() {
    let Some(Site { world, databases }) = Site::new(&[POSTGRES], &borrowed(&flags(&[]))).await
    else {
        return;
    };
    let function = "CREATE OR REPLACE FUNCTION conflict(card text) RETURNS int LANGUAGE plpgsql AS \
                    $$ BEGIN RAISE '% has changed', card USING ERRCODE = '40001'; END $$";
    databases[0].run(function).await;
    let sql = json!([["SELECT conflict($1)", ["{{input.card}}"]]]);
    let saga = json!({ "name": "a", "version": 1, "timeout_ms": 60_000,
        "branches": [{ "name": "b", "resource": "d0", "sql": sql }] });
    ok(&world, "PUT /v1/sagas/a", saga).await;
    let run = json!({ "gid": "a", "input": { "card": CARD } });
    send(&world, "root", "POST /v1/sagas/a:run", run).await;
    ok(&world, "POST /v1/transactions:retry", json!({ "filter": { "error": CARD } })).await;
    for path in ["/v1/transactions/a", "/v1/sagas/a/runs", "/v1/audit"] {
        shows_card(&world, path).await;
        assert!(text(&world, "writer", path).await.contains(CARD), "{path}");
        let shown = text(&world, "reader", path).await;
        assert!(shown.contains("(hidden") && !shown.contains(CARD), "{path}: {shown}");
    }
}

#[tokio::test]
async fn the_role_read_does_not_see_an_input_in_the_error_of_a_time() {
    let service = Service::start(|_| (200, json!({ "zone": "" }))).await;
    let world = World::new(&borrowed(&flags(&[("resources.svc.url", &service.url)])));
    let branches = json!([
        { "name": "book", "resource": "svc", "kind": "step", "do": "POST /book",
            "undo": "DELETE /book" },
        { "name": "pause", "kind": "wait", "until": "{{input.at}}{{book.zone}}" },
    ]);
    for (gid, at) in [("invalid", CARD), ("far", "2999-01-01T00:00:00Z")] {
        let run = json!({ "gid": gid, "input": { "at": at }, "branches": branches });
        assert_eq!(send(&world, "root", "POST /v1/transactions", run).await.code(), "bad_time");
        let shown = text(&world, "reader", &format!("/v1/transactions/{gid}")).await;
        assert!(shown.contains("bad_time") && !shown.contains(at), "{shown}");
    }
}

#[tokio::test]
async fn a_credential_of_a_branch_is_hidden_in_the_error_that_repeats_it() {
    let service = Service::start(|heard| (401, json!({ "unknown": heard.api_key }))).await;
    let world = World::new(&borrowed(&flags(&[("resources.svc.url", &service.url)])));
    let call = json!({ "call": "POST /pay", "headers": { "X-Api-Key": "hush-hush" } });
    let branch = json!({ "name": "pay", "resource": "svc", "kind": "step", "do": call });
    let run = json!({ "gid": "a", "wait": "none", "branches": [branch] });
    ok(&world, "POST /v1/transactions", run).await;
    let pauses = Pauses::start();
    let shown = loop {
        match text(&world, "reader", "/v1/transactions/a").await {
            shown if shown.contains("Unauthorized") => break shown,
            _ => pauses.wait().await,
        }
    };
    assert!(shown.contains("[hidden]") && !shown.contains("hush"), "{shown}");
}

#[tokio::test]
async fn a_secret_of_two_tokens_gets_the_lower_role() {
    let mut flags = flags(&[]);
    let of_reader = flags.iter().find(|it| it.0 == "auth.tokens.reader.sha256").unwrap().1.clone();
    for name in ["a", "z"] {
        flags.push((format!("auth.tokens.{name}.role"), "operate".into()));
        flags.push((format!("auth.tokens.{name}.sha256"), of_reader.clone()));
    }
    let world = World::new(&borrowed(&flags));
    assert_eq!(send(&world, "reader", "GET /v1/login", Json::Null).await.body["role"], "read");
}

#[test]
fn a_variable_gives_no_placeholder_as_a_token_and_no_secret_to_the_log() {
    let faults = |name: &str, value: &str| {
        let flags = flags(&[("auth.tokens.a.role", "read"), ("auth.tokens.a.token_env", name)]);
        let variables = [("T".to_owned(), value.to_owned())].into_iter();
        Config::load(None, variables, &flags).unwrap_err().to_string()
    };
    for text in ["${TOKEN_OF_THE_SHOP}", "$(TOKEN_OF_THE_SHOP)", "$TOKEN_OF_THE_SHOP"] {
        assert!(faults("T", text).contains("placeholder"), "{text}");
    }
    for (name, is_shown) in [("SHOP_TOKEN2", true), ("sk_live_hush", false), ("9F86D081", false)] {
        assert_eq!(faults(name, "").contains(name), is_shown, "{name}");
    }
}

#[test]
fn settings_that_would_not_protect_are_refused() {
    let issuer = ("auth.oidc.issuer", "https://login.example.com");
    let (audience, role) = (("auth.oidc.audience", "a"), ("auth.oidc.roles.read", "dev"));
    for (more, fault) in [
        (&[("auth.tokens.writer.payloads", "false")][..], "only for the role `read`"),
        (&[("auth.tokens.writer.oidc_values", "dev")], "without `auth.oidc.issuer`"),
        (&[issuer, role], "auth.oidc.audience"),
        (&[audience, role], "auth.oidc.issuer"),
        (&[issuer, audience], "nobody would get a role"),
        (&[("auth.oidc.issuer", "login.example.com"), audience, role], "`https://`"),
    ] {
        let faults = Config::load(None, std::iter::empty(), &flags(more)).unwrap_err().to_string();
        assert!(faults.contains(fault), "{faults}");
    }
}

#[tokio::test]
async fn the_role_read_cannot_measure_a_hidden_error() {
    let world = World::new(&borrowed(&flags(&[])));
    ok(&world, "POST /v1/transactions:retry", json!({ "filter": { "error": CARD } })).await;
    shows_card(&world, "/v1/audit").await;
    let shown = text(&world, "reader", "/v1/audit").await;
    let head = Request::head("/v1/audit").header("authorization", "Bearer reader");
    let head = world.send(head.body(Body::empty()).unwrap()).await;
    assert_eq!(head.headers["content-length"], shown.len().to_string());
    assert_eq!(head.body, "");
}

#[tokio::test]
async fn only_an_operator_can_confirm_a_guess_of_a_hidden_header() {
    let service = Service::start(|_| (200, Json::Null)).await;
    let world = World::new(&borrowed(&flags(&[("resources.svc.url", &service.url)])));
    let saga = |key: &str, undo: &str| {
        let call = json!({ "call": "POST /pay", "headers": { "X-Api-Key": key } });
        json!({ "name": "a", "version": 1, "branches": [
            { "name": "pay", "resource": "svc", "kind": "step", "do": call, "undo": undo }] })
    };
    ok(&world, "PUT /v1/sagas/a", saga("hush", "POST /undo")).await;
    let line = "POST /v1/sagas/a:compare";
    for token in ["reader", "writer"] {
        for (undo, status) in [("POST /undo", 200), ("POST /other", 409)] {
            let right = send(&world, token, line, saga("hush", undo)).await;
            let wrong = send(&world, token, line, saga("guess", undo)).await;
            assert_eq!([right.status, wrong.status], [status; 2], "{undo}");
            assert_eq!(right.body["detail"], wrong.body["detail"]);
        }
    }
    assert_eq!(send(&world, "root", line, saga("guess", "POST /undo")).await.status, 409);
}
