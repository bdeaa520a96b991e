//! The console's files, and logging in.

use std::io::Read as _;

use axum::{
    body::{Body, to_bytes},
    http::{Method, Request},
};
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};
use tower::ServiceExt as _;

use crate::{
    cluster::nodes::{Member, Store},
    requests::{Answer, World, nowhere},
};

type Headers<'a> = &'a [(&'a str, &'a str)];

const CONSOLE: (&str, &str) = ("handfast-console", "1");
const HTML: (&str, &str) = ("accept", "text/html,*/*;q=0.8");
const SAME: (&str, &str) = ("sec-fetch-site", "same-origin");

/// The token of each role is `secret-of-` and its name.
fn tokens(roles: &[&str]) -> Vec<(String, String)> {
    let of = |role: &&str| {
        let digest = Sha256::digest(format!("secret-of-{role}"));
        let digest = digest.iter().map(|byte| format!("{byte:02x}")).collect();
        let key = |key| format!("auth.tokens.{role}r.{key}");
        [(key("role"), role.to_string()), (key("sha256"), digest)]
    };
    roles.iter().flat_map(of).collect()
}

fn borrowed(flags: &[(String, String)]) -> Vec<(&str, &str)> {
    flags.iter().map(|(key, value)| (&**key, &**value)).collect()
}

fn request(line: &str, headers: Headers, body: &Json) -> Request<Body> {
    let (method, path) = line.split_once(' ').unwrap();
    let request = Request::builder().method(method).uri(path);
    let request =
        headers.iter().fold(request, |all, (name, value)| all.header(*name, value.as_bytes()));
    let body = if body.is_null() { Body::empty() } else { body.to_string().into() };
    request.header("content-type", "application/json").body(body).unwrap()
}

async fn ask(world: &World, line: &str, headers: Headers<'_>) -> Answer {
    world.send(request(line, headers, &Json::Null)).await
}

async fn log_in(world: &World, role: &str, headers: Headers<'_>) -> Answer {
    let body = json!({ "token": format!("secret-of-{role}") });
    world.send(request("POST /v1/login", headers, &body)).await
}

fn cookie(headers: &axum::http::HeaderMap) -> (&str, &str) {
    headers["set-cookie"].to_str().unwrap().split_once("; ").unwrap()
}

#[tokio::test]
async fn the_files_need_no_token_and_are_compressed_and_tagged() {
    let world = World::new(&borrowed(&tokens(&["read"])));
    for (path, kind) in [
        ("/", "text/html"),
        ("/console.js", "text/javascript"),
        ("/console.css", "text/css"),
        ("/icon.svg", "image/svg+xml"),
    ] {
        let line = format!("GET {path}");
        let plain = ask(&world, &line, &[HTML, ("accept-encoding", "gzip;q=0")]).await;
        let header = |name: &str| plain.headers[name].to_str().unwrap();
        assert!(header("content-type").starts_with(kind), "{path}");
        assert!(header("content-security-policy").contains("frame-ancestors 'none'"));
        assert_eq!(header("x-content-type-options"), "nosniff");

        let packed = request(&line, &[HTML, ("accept-encoding", "br, gzip")], &Json::Null);
        let packed = world.router.clone().oneshot(packed).await.unwrap();
        assert_eq!(packed.headers()["content-encoding"], "gzip");
        let (packed, mut text) = (to_bytes(packed.into_body(), 1 << 24).await, String::new());
        flate2::read::GzDecoder::new(&*packed.unwrap()).read_to_string(&mut text).unwrap();
        assert!(!text.is_empty() && plain.body == text, "{path}");

        for (tag, status) in [(header("etag"), 304), ("\"older\"", 200)] {
            assert_eq!(ask(&world, &line, &[HTML, ("if-none-match", tag)]).await.status, status);
        }
    }
}

#[tokio::test]
async fn the_cookie_has_the_role_of_its_token_until_that_is_removed_or_it_logs_out() {
    let world = World::new(&borrowed(&tokens(&["read", "operate"])));
    assert_eq!(ask(&world, "GET /v1/login", &[CONSOLE]).await.code(), "unauthorized");
    let wrong = log_in(&world, "nobody", &[]).await;
    assert!(wrong.status == 401 && !wrong.headers.contains_key("set-cookie"));
    let misplaced = world.post("/v1/login", json!("secret-of-read")).await;
    assert!(misplaced.status == 400 && !misplaced.body.to_string().contains("secret-of"));

    let login = log_in(&world, "read", &[]).await;
    let (pair, attributes) = cookie(&login.headers);
    assert_eq!(attributes, "Max-Age=43200; HttpOnly; SameSite=Strict");
    assert!(!pair.contains("secret-of"));
    let cookies = format!("theirs=ü; {pair}");
    let own = [CONSOLE, ("cookie", &*cookies), ("authorization", "Basic for-the-proxy")];
    let other = log_in(&world, "read", &[]).await;
    // In a cluster, this waits until the node has reached its store.
    assert_eq!(ask(&world, "GET /v1/locks", &own).await.status, 200);
    let ended = [CONSOLE, ("cookie", cookie(&other.headers).0)];
    for _ in 0..2 {
        let out = ask(&world, "DELETE /v1/login", &ended).await;
        let removed = ("handfast_login=", "Max-Age=0; HttpOnly; SameSite=Strict");
        assert_eq!((out.status.as_u16(), cookie(&out.headers)), (204, removed));
        assert_eq!(ask(&world, "GET /v1/locks", &ended).await.code(), "logged_out");
    }
    let world = world.restart().await;
    assert_eq!(ask(&world, "GET /v1/locks", &ended).await.code(), "logged_out");
    let reader = json!({ "name": "readr", "role": "read", "tokens": true });
    assert_eq!((&login.body, &ask(&world, "GET /v1/login", &own).await.body), (&reader, &reader));
    assert_eq!(ask(&world, "GET /v1/locks", &own).await.headers["cache-control"], "no-store");
    assert_eq!(ask(&world, "POST /v1/resources/bank:check", &own).await.code(), "forbidden");
    assert_eq!(ask(&world, "GET /v1/locks", &own[1..]).await.code(), "unauthorized");

    let without = World::new(&borrowed(&tokens(&["operate"])));
    assert_eq!(ask(&without, "GET /v1/login", &own).await.code(), "unauthorized");
}

#[tokio::test]
async fn each_port_has_its_own_login_which_is_secure_behind_tls() {
    let world = World::new(&borrowed(&tokens(&["read", "write"])));
    let first = log_in(&world, "read", &[CONSOLE, SAME, ("origin", "https://ops:1")]).await;
    let second = log_in(&world, "write", &[CONSOLE, SAME, ("origin", "http://ops:2")]).await;
    let third = log_in(&world, "write", &[("x-forwarded-proto", "https")]).await;
    let secure = [&first, &second, &third].map(|it| cookie(&it.headers).1.ends_with("; Secure"));
    assert_eq!(secure, [true, false, true]);
    let both = format!("{}; {}", cookie(&first.headers).0, cookie(&second.headers).0);
    for (port, role) in [(1, json!("read")), (2, json!("write")), (3, Json::Null)] {
        let page = format!("http://ops:{port}/handfast/");
        let headers = [CONSOLE, ("cookie", &*both), ("referer", &*page)];
        assert_eq!(ask(&world, "GET /v1/login", &headers).await.body["role"], role);
    }
}

#[tokio::test]
async fn only_the_own_page_is_let_in_through_a_proxy() {
    let (guarded, open) = (World::new(&borrowed(&tokens(&["read"]))), World::new(&[]));
    let (page, local) = (("origin", "https://ops.example"), ("origin", "http://localhost:8"));
    let cases: [(Headers, [u16; 2]); 8] = [
        (&[CONSOLE, SAME, page], [200, 403]),
        (&[CONSOLE, SAME, local], [200, 200]),
        (&[CONSOLE, page, ("x-forwarded-host", "ops.example")], [200, 403]),
        (&[CONSOLE, page, ("x-forwarded-host", "other.example")], [403, 403]),
        (&[CONSOLE, local], [403, 403]),
        (&[SAME, local], [403, 403]),
        (&[CONSOLE, ("sec-fetch-site", "same-site")], [403, 403]),
        (&[CONSOLE, SAME, ("origin", "null")], [403, 403]),
    ];
    for (headers, statuses) in cases {
        let headers = [headers, &[("host", "127.0.0.1:7400")]].concat();
        for (world, status) in [&guarded, &open].into_iter().zip(statuses) {
            assert_eq!(log_in(world, "read", &headers).await.status, status, "{headers:?}");
            let out = ask(world, "DELETE /v1/login", &headers).await;
            assert_eq!(out.status == 204, status == 200, "{headers:?}");
        }
    }
    let anybody = json!({ "role": "operate", "tokens": false });
    assert_eq!(ask(&open, "GET /v1/login", &[CONSOLE]).await.body, anybody);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_login_needs_no_store_and_holds_at_every_node_of_a_cluster_until_its_logout() {
    let Some(store) = Store::new() else { return };
    let (down, flags) = (format!("postgres://u@{}/none", nowhere()), tokens(&["read"]));
    let storeless = [borrowed(&flags), vec![("store.url", &*down)]].concat();
    let storeless = store.start("c", &storeless).await;
    assert_eq!(storeless.send(Method::GET, "/", &[HTML], Json::Null).await.status, 200);
    let token = json!({ "token": "secret-of-read" });
    let login = storeless.send(Method::POST, "/v1/login", &[], token.clone()).await;
    let own = [CONSOLE, ("cookie", cookie(&login.headers).0), HTML];
    assert_eq!(storeless.send(Method::GET, "/v1/login", &own, Json::Null).await.status, 200);
    let unrecorded = storeless.send(Method::DELETE, "/v1/login", &own, Json::Null).await;
    assert_eq!(unrecorded.said(), (503, "store_unavailable"));
    assert_eq!(cookie(&unrecorded.headers).0, "handfast_login=");
    storeless.stop().await;

    let flags = borrowed(&flags);
    let nodes = [store.start("a", &flags).await, store.start("b", &flags).await];
    for node in &nodes {
        node.shows("/readyz", |ready| ready.status == 200).await;
        for path in ["/", "/v1/locks"] {
            assert_eq!(node.send(Method::GET, path, &own, Json::Null).await.status, 200, "{path}");
        }
        assert_eq!(node.get("/v1/locks").await.said(), (401, "unauthorized"));
    }
    // Each node records a logout, the standby too.
    let mut ended = Vec::new();
    for node in &nodes {
        let login = node.send(Method::POST, "/v1/login", &[], token.clone()).await;
        let pair = cookie(&login.headers).0;
        let out = node.send(Method::DELETE, "/v1/login", &[("cookie", pair)], Json::Null).await;
        assert_eq!(out.status, 204, "{out:?}");
        ended.push(pair.to_owned());
    }
    let check = async |node: &Member| {
        assert_eq!(node.send(Method::GET, "/v1/locks", &own, Json::Null).await.status, 200);
        for pair in &ended {
            let copy = [CONSOLE, ("cookie", pair.as_str())];
            let refused = node.send(Method::GET, "/v1/login", &copy, Json::Null).await;
            assert_eq!(refused.said(), (401, "logged_out"));
        }
    };
    for node in &nodes {
        check(node).await;
    }
    let successor = store.start("d", &flags).await;
    for node in nodes {
        node.stop().await;
    }
    check(&successor).await;
    successor.stop().await;
}
