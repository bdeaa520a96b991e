//! A node takes a changed configuration while it runs, or all of it is refused.

mod certificates;
mod databases;

use std::{
    fs,
    io::Read as _,
    net::TcpStream,
    path::{Path, PathBuf},
};

use axum::{Json, Router, http::HeaderMap};
use handfast_client::{
    Handfast,
    wire::{AuditFilter, AuditResult, Call, Scan, Verdict},
};
use rustix::process::Signal;
use sha2::{Digest as _, Sha256};
use tempfile::TempDir;

use super::{process::Process, said, until};

/// A file of settings, which always has the token `operator`.
struct Settings(PathBuf);

impl Settings {
    fn new(directory: &Path, name: &str, text: &str) -> Self {
        let settings = Self(directory.join(format!("{name}.toml")));
        settings.write(text);
        settings
    }

    fn write(&self, text: &str) {
        let whole = self.0.with_extension("new");
        fs::write(&whole, format!("{text}\n{}", token("operator", "operate"))).unwrap();
        fs::rename(whole, &self.0).unwrap();
    }

    fn words(&self) -> [&str; 3] {
        ["serve", "--config", self.0.to_str().unwrap()]
    }
}

/// The settings of a token whose text is its name.
fn token(name: &str, role: &str) -> String {
    let digest: String = Sha256::digest(name).iter().map(|byte| format!("{byte:02x}")).collect();
    format!("[auth.tokens.{name}]\nrole = '{role}'\nsha256 = '{digest}'\n")
}

fn client(url: &str, token: &str) -> Handfast {
    Handfast::builder(url).token(token).build().unwrap()
}

async fn started(text: &str) -> (TempDir, Settings, Process, Handfast) {
    let directory = tempfile::tempdir().unwrap();
    let settings = Settings::new(directory.path(), "node", text);
    let mut node = Process::new(directory.path(), "node", &settings.words());
    node.start(&[]).await.unwrap();
    let operator = client(&node.url, "operator");
    (directory, settings, node, operator)
}

/// Sends a request whose answer ends with its connection.
fn send(node: &Process, line: &str, headers: &str, body: &str) -> TcpStream {
    handfast_testkit::http::begin(&node.address, line, &[headers], body).unwrap()
}

fn all_of(mut stream: TcpStream) -> String {
    let mut text = String::new();
    stream.read_to_string(&mut text).unwrap();
    text
}

fn read_until(stream: &mut TcpStream, end: &str) {
    let (mut text, mut byte) = (Vec::new(), [0]);
    while !text.ends_with(end.as_bytes()) {
        assert_eq!(stream.read(&mut byte).unwrap(), 1, "{}", String::from_utf8_lossy(&text));
        text.extend(byte);
    }
}

fn follow(node: &Process, token: &str) -> TcpStream {
    let headers = format!("authorization: Bearer {token}\r\naccept: text/event-stream");
    let mut stream = send(node, "GET /v1/events", &headers, "");
    read_until(&mut stream, "200 OK");
    stream
}

fn metrics(node: &Process) -> String {
    all_of(send(node, "GET /metrics", "authorization: Bearer operator", ""))
}

/// Runs the command line as the operator.
fn command(node: &Process, words: &[&str]) -> (i32, String, String) {
    let mut command = crate::handfast(words);
    command.env("HANDFAST_SERVER", &node.url).env("HANDFAST_TOKEN", "operator");
    crate::ended(command.output().unwrap())
}

#[tokio::test]
async fn a_changed_token_loses_its_followers_and_its_cookie_and_others_keep_theirs() {
    let (_directory, settings, node, operator) =
        started(&(token("old", "read") + &token("narrowed", "read"))).await;
    let [old, narrowed, mut kept] = ["old", "narrowed", "operator"].map(|it| follow(&node, it));
    let login = all_of(send(&node, "POST /v1/login", "accept: */*", r#"{"token":"old"}"#));
    let cookie = login.split("set-cookie: ").nth(1).unwrap().split(';').next().unwrap();
    let headers = format!("handfast-console: 1\r\ncookie: {cookie}");
    let by_cookie = || all_of(send(&node, "GET /v1/login", &headers, ""));
    assert!(by_cookie().contains("200 OK"));

    // Nobody tells the node.
    settings.write(&(token("new", "read") + &token("narrowed", "read") + "prefixes = ['a-']"));
    until(async || client(&node.url, "new").identity().await.map_err(said)).await.unwrap();
    let refused = client(&node.url, "old").identity().await.unwrap_err();
    assert_eq!(refused.problem().unwrap().code, "unauthorized");
    assert!(by_cookie().contains("401 Unauthorized"));
    let appended = command(&node, &["stream", "append", "s", "Later", "--data", "{}"]);
    assert_eq!(appended.0, 0, "{appended:?}");
    read_until(&mut kept, "Later");
    assert!(!all_of(old).contains("Later") && !all_of(narrowed).contains("Later"));
    let trail = operator.audit(&AuditFilter::default()).await.unwrap().entries;
    assert!(trail.iter().any(|entry| entry.by == "file change"), "{trail:?}");
}

#[tokio::test]
async fn a_wrong_file_changes_nothing_and_is_told_everywhere() {
    let (_directory, settings, mut node, operator) = started(&token("old", "read")).await;
    // The last is found only by the resource's adapter.
    let unsendable = "[resources.s]\nurl = 'service+http://127.0.0.1:1'\nheaders = 'host: hush'";
    for (wrong, told) in
        [("[[", "not TOML"), ("open_maxx = 1", "`open_max`"), (unsendable, "resource `s`")]
    {
        settings.write(&format!("{wrong}\n{}", token("new", "read")));
        let (code, _, err) = command(&node, &["config", "reload"]);
        assert!(code == 1 && err.contains(told) && !err.contains("hush"), "{code} {err}");
        assert!(client(&node.url, "old").identity().await.is_ok());
        assert!(client(&node.url, "new").identity().await.is_err());
    }
    fs::write(&settings.0, "").unwrap();
    assert!(command(&node, &["config", "reload"]).2.contains("would let everybody in"));
    assert!(metrics(&node).contains("\nhandfast_config_reload_failed 1\n"));
    assert!(node.said().contains("NOT reloaded"));
    let (code, out, _) = command(&node, &["status"]);
    assert!(code == 1 && out.contains("it was refused"), "{out}");

    settings.write(&token("new", "read"));
    node.signal(Signal::HUP);
    until(async || {
        let trail = operator.audit(&AuditFilter::default()).await.map_err(said)?.entries;
        let is_done = trail.iter().any(|it| it.by == "SIGHUP" && it.result == AuditResult::Done);
        let is_well = operator.overview(0).await.map_err(said)?.verdict == Verdict::Well;
        (is_done && is_well).then_some(()).ok_or(format!("{trail:?}"))
    })
    .await
    .unwrap();
    assert!(client(&node.url, "new").identity().await.is_ok());
    assert!(metrics(&node).contains("\nhandfast_config_reload_failed 0\n"));
}

/// A service that answers with the header `x-key` of each request.
async fn echo() -> String {
    let socket = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    let answer =
        async |headers: HeaderMap| Json(headers.get("x-key").map(|it| said(it.to_str().unwrap())));
    tokio::spawn(axum::serve(socket, Router::new().fallback(answer)).into_future());
    url
}

#[tokio::test]
async fn services_shards_and_headers_apply_and_the_rest_is_named_for_a_restart() {
    let (directory, settings, node, operator) = started("").await;
    let (url, headers) = (echo().await, directory.path().join("headers"));
    let mut shard = Process::new(directory.path(), "shard", &["shard"]);
    shard.start(&[]).await.unwrap();
    let service = format!("[resources.s]\nurl = 'service+{url}'\nheaders_file = {headers:?}\n");
    let both = format!("[resources.k]\nurl = '{}'\n{service}", shard.url);
    let key_sent = async || {
        let call = operator.new_transaction().step("s", "s", Call::post("/"));
        call.run().await.unwrap().output::<String>("s").unwrap()
    };
    for key in ["first", "second"] {
        fs::write(&headers, format!("x-key: {key}")).unwrap();
        settings.write(&both);
        let reloaded = operator.reload_config().await.unwrap();
        assert!(reloaded.starting.is_empty() && reloaded.restart_needed.is_empty(), "{reloaded:?}");
        assert_eq!(key_sent().await, key);
    }
    let scan = async || operator.new_transaction().scan("k", "k", Scan::default()).run().await;
    assert!(scan().await.unwrap().is_committed());

    let events = format!("[resources.events]\nurl = 'service+{url}'");
    settings.write(&format!("open_max = 7\n{service}call_timeout_ms = 999\n{events}"));
    fs::write(&headers, "x-key: third").unwrap();
    let expected = [
        "open_max",
        "resources.events",
        "resources.k",
        "resources.s.call_timeout_ms",
        "resources.s.headers_file",
    ];
    assert_eq!(operator.reload_config().await.unwrap().restart_needed, expected);
    assert!(metrics(&node).contains("\nhandfast_config_restart_needed 5\n"));
    assert_eq!(key_sent().await, "second");
    assert!(scan().await.unwrap().is_committed());
    settings.write(&both);
    assert!(operator.reload_config().await.unwrap().restart_needed.is_empty());
    assert_eq!(key_sent().await, "third");
}
