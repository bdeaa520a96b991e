//! A node that must not act refuses all requests. Each feature checks that itself.

use std::time::Duration;

use axum::{
    body::Body,
    http::{Method, Request},
};
use handfast_participants::{
    Epoch, EpochClaim, Start,
    http::{CallSettings, Caller},
    tls,
};
use handfast_server::{
    api,
    http::door::Listed,
    shard::{ShardConfig, ShardServer},
};
use serde_json::{Value as Json, json};
use tempfile::TempDir;

use crate::requests::World;

/// They say nothing about transactions.
const ALWAYS_SERVED: [&str; 6] =
    ["/v1/resources", "/metrics", "/openapi.json", "/docs/errors.md", "/healthz", "/v1/cluster"];

/// The address of a new shard, and its directory.
async fn shard() -> (String, TempDir) {
    let dir = TempDir::new().unwrap();
    let config = ShardConfig::new(dir.path().into(), "127.0.0.1:0".parse().unwrap());
    let shard = ShardServer::open(config).await.unwrap();
    let url = format!("http://{}", shard.address());
    tokio::spawn(shard.serve(std::future::pending()));
    (url, dir)
}

/// Two nodes of one cluster. The first has claimed their shard, whose directory is the third.
async fn two_nodes() -> (World, World, TempDir) {
    let (url, dir) = shard().await;
    let flags = [("cluster", "twins"), ("resources.shard.url", &url)];
    let first = World::new(&flags);
    assert_eq!(first.get("/v1/locks").await.status, 200);
    (first, World::new(&flags), dir)
}

/// The least value that a schema of the document allows.
fn least(document: &Json, schema: &Json) -> Json {
    if let Some(target) = schema["$ref"].as_str() {
        return least(document, document.pointer(&target[1..]).unwrap());
    }
    if let Some(first) = schema["oneOf"].get(0).or(schema["allOf"].get(0)) {
        return least(document, first);
    }
    if let Some(value) = schema["enum"].get(0) {
        return value.clone();
    }
    match schema["type"].as_str() {
        Some("string") => json!("a"),
        Some("integer") => json!(1),
        Some("boolean") => json!(false),
        Some("array") => json!([]),
        _ => {
            let required = schema["required"].as_array().into_iter().flatten();
            let field = |name| (name, least(document, &schema["properties"][name]));
            // Every branch but a wait needs a resource.
            let resource = schema["properties"].get("undo").map(|_| "resource");
            required.filter_map(Json::as_str).chain(resource).map(field).collect()
        }
    }
}

/// A request that can be read, so that it reaches the node.
fn request(document: &Json, method: &Method, path: &str) -> Request<Body> {
    let operation = &document["paths"][path][method.as_str().to_lowercase()];
    let (mut path, mut query) = (path.to_owned(), Vec::new());
    for parameter in operation["parameters"].as_array().into_iter().flatten() {
        let name = parameter["name"].as_str().unwrap();
        let value = least(document, &parameter["schema"]).to_string().replace('"', "");
        path = path.replace(&format!("{{{name}}}"), &value);
        if parameter["in"] == "query" && parameter["required"] == true {
            query.push(format!("{name}={value}"));
        }
    }
    let body = match &operation["requestBody"]["content"]["application/json"]["schema"] {
        Json::Null => Body::empty(),
        schema => least(document, schema).to_string().into(),
    };
    let uri = if query.is_empty() { path } else { format!("{path}?{}", query.join("&")) };
    let request = Request::builder().method(method).uri(uri);
    request.header("content-type", "application/json").body(body).unwrap()
}

#[tokio::test]
async fn every_request_is_refused_while_another_node_is_at_work() {
    let (_first, second, _dir) = two_nodes().await;
    let document: Json = serde_json::from_str(api::DOCUMENT).unwrap();
    let (listed, mut wrong) = (api::listed(), Vec::new());
    assert!(listed.len() > 70, "{listed:?}");
    for Listed { method, path, .. } in listed {
        // It concerns only the caller, who must get into the console to see what is wrong.
        if path == "/v1/login" || path == "/v1/sign-on" {
            assert_ne!(second.send(request(&document, &method, &path)).await.status, 503);
            continue;
        }
        let answer = second.send(request(&document, &method, &path)).await;
        let wanted = match &*path {
            // Tokens must be revoked at a fenced node, too. This one has no files.
            "/v1/config:reload" => (409, "config_refused"),
            path if ALWAYS_SERVED.contains(&path) => (200, ""),
            _ => (503, "not_alone"),
        };
        if (answer.status.as_u16(), answer.code()) != wanted {
            wrong.push(format!("{method} {path}: {} {}", answer.status, answer.body["detail"]));
        }
    }
    assert!(wrong.is_empty(), "{wrong:#?}");
}

#[tokio::test]
async fn a_fenced_node_says_so_in_its_metrics() {
    let (first, second, _dir) = two_nodes().await;
    assert_eq!(second.get("/v1/overview").await.code(), "not_alone");
    let metrics =
        async |world: &World| world.get("/metrics").await.body.as_str().unwrap().to_owned();
    assert!(metrics(&first).await.contains("\nhandfast_node_fenced 0\n"));
    let fenced = metrics(&second).await;
    for line in ["node_fenced 1", "unchecked 1", r#"concerns{kind="down",resource="shard"} 1"#] {
        assert!(fenced.contains(&format!("\nhandfast_{line}\n")), "{fenced}");
    }
}

#[tokio::test]
async fn only_its_holder_releases_the_claim_on_a_shard() {
    let (url, _dir) = shard().await;
    let (tls, within) = (tls::trusting(None).unwrap(), Duration::from_secs(20));
    let settings =
        CallSettings { url: &url, token: None, tls, connections_max: 1, connect_timeout: within };
    let caller = Caller::new(settings).unwrap();
    let holder = async |path: &str, session: &str| {
        let body = json!({ "session": session, "held_ms": 0 }).to_string().into_bytes();
        let (status, answer) = caller.call(Method::POST, path, body, within).await.unwrap();
        assert_eq!(status, 200);
        serde_json::from_slice::<Json>(&answer).unwrap()["holder"].clone()
    };
    assert_eq!(holder("/v1/claims/us", "first").await, Json::Null);
    holder("/v1/claims/us/release", "second").await;
    assert_eq!(holder("/v1/claims/us", "second").await, "first");
    holder("/v1/claims/us/release", "first").await;
    assert_eq!(holder("/v1/claims/us", "second").await, Json::Null);
}

#[tokio::test]
async fn a_shard_keeps_the_newest_epoch() {
    let (url, _dir) = shard().await;
    let flags = [("resources.shard.url".into(), url)];
    let config = handfast_node::Config::load(None, std::iter::empty(), &flags).unwrap();
    let cluster = handfast_core::id::Cluster::new("us").unwrap();
    let settings = config.resources(&cluster, Start::default()).remove(0);
    let shard = handfast_participants::open(settings).unwrap();
    let claim = async |ours, replaces| shard.claim_epoch(ours, replaces).await.unwrap();
    let [first, second] = [1, 2].map(|number| Epoch { number, id: u64::MAX, progress: 3 });
    assert_eq!(claim(first, vec![]).await, EpochClaim::Ours);
    assert_eq!(claim(second, vec![]).await, EpochClaim::Others(vec![first]));
    assert_eq!(claim(second, vec![first]).await, EpochClaim::Ours);
    assert_eq!(claim(first, vec![second]).await, EpochClaim::Others(vec![second]));
    // As a node with a data directory does.
    shard.claim().await.unwrap();
    assert!(matches!(claim(second, vec![]).await, EpochClaim::Session(_)));
}
