//! The settings that choose how a block commits.

use std::time::Duration;

use axum::{
    Router,
    body::{Body, Bytes},
    http::Request,
};
use handfast_client::wire::SessionLease;
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};

use super::{Block, DECIDING, NEVER_MS, lease, listed};
use crate::{
    requests::{Answer, World},
    sessions::application::{MYSQL, POSTGRES, Site},
};

const ACCEPT: (&str, &str) = ("handfast-lease", "accept");
const LEASING: (&str, &str) = ("resources.d0.session_leases", "true");

async fn post_with(world: &World, path: &str, headers: &[(&str, &str)], body: Json) -> Answer {
    let mut request = Request::post(path).header("content-type", "application/json");
    for (name, value) in headers {
        request = request.header(*name, *value);
    }
    world.send(request.body(Body::from(body.to_string())).unwrap()).await
}

/// The path that the resource's check names, and its hint.
async fn path_and_hint(site: &Site, resource: &str) -> (String, String) {
    let checked = site.world.post(&format!("/v1/resources/{resource}:check"), "").await.body;
    let mut findings = checked["findings"].as_array().unwrap().iter();
    let found = findings.find(|finding| finding["code"] == "commit_path");
    let found = found.unwrap_or_else(|| panic!("{checked}"));
    assert_eq!(found["level"], "ok", "a slow path is no fault");
    let path = found["message"].as_str().unwrap().split('`').nth(1).unwrap();
    (path.into(), found["cure"].as_str().unwrap_or_default().into())
}

/// For a path that the settings have chosen, and which therefore has no hint.
async fn commit_path(site: &Site, resource: &str) -> String {
    let (path, hint) = path_and_hint(site, resource).await;
    assert_eq!(hint, "");
    path
}

#[tokio::test(flavor = "multi_thread")]
async fn either_setting_turns_leases_on_for_all_databases() {
    for (setting, path) in [(LEASING, "leased"), (DECIDING[0], "database")] {
        let Some(site) = Site::new(&[POSTGRES, MYSQL], &[setting]).await else { return };
        let begin = json!({ "gid": "t", "open": true });
        let refused = post_with(&site.world, "/v1/transactions", &[ACCEPT], begin).await;
        assert_eq!((refused.status.as_u16(), refused.code()), (409, "take_lease"));
        assert_eq!(site.world.get("/v1/transactions/t").await.status, 404);
        site.open("t").await;
        assert_eq!(commit_path(&site, "d0").await, path);
        assert_eq!(commit_path(&site, "d1").await, "leased");

        let taken = site.world.post("/v1/session-leases", json!({ "resources": [] })).await.body;
        assert_eq!(taken["unavailable"], json!(["bank"]), "{taken}");
        let has_commit = |name: &str| taken["sessions"][name]["session"].get("commit").is_some();
        assert_eq!(has_commit("d0"), path == "database");
        assert!(has_commit("d1"));
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn a_database_can_be_left_out_of_leases() {
    let flags = [DECIDING[0], ("resources.d1.session_leases", "false")];
    let Some(site) = Site::new(&[POSTGRES, MYSQL], &flags).await else { return };
    assert_eq!(commit_path(&site, "d0").await, "database");
    assert_eq!(commit_path(&site, "d1").await, "open");
    let taken = site.world.post("/v1/session-leases", json!({ "resources": [] })).await;
    let lease: SessionLease = serde_json::from_value(taken.body).unwrap();
    assert_eq!(Vec::from_iter(lease.sessions.keys()), ["d0"]);
    assert_eq!(lease.unavailable, ["bank"]);
}

#[tokio::test(flavor = "multi_thread")]
async fn a_token_gets_leases_only_by_and_for_the_databases_in_its_scope() {
    let digest = |secret: &str| -> String {
        Sha256::digest(secret).iter().map(|byte| format!("{byte:02x}")).collect()
    };
    let digests = ["on", "off"].map(digest);
    let flags = [
        LEASING,
        ("auth.tokens.on.role", "write"),
        ("auth.tokens.on.sha256", &*digests[0]),
        ("auth.tokens.on.resources", "d0"),
        ("auth.tokens.off.role", "write"),
        ("auth.tokens.off.sha256", &*digests[1]),
        ("auth.tokens.off.resources", "d1"),
    ];
    let Some(site) = Site::new(&[POSTGRES, MYSQL], &flags).await else { return };
    let post = async |token: &str, path: &str, body: Json| {
        let bearer = format!("Bearer {token}");
        post_with(&site.world, path, &[ACCEPT, ("authorization", &bearer)], body).await
    };
    assert_eq!(post("off", "/v1/transactions", json!({ "open": true })).await.status, 202);
    let refused = post("off", "/v1/session-leases", json!({ "resources": [] })).await;
    assert_eq!(refused.code(), "no_session_lease");
    let refused = post("on", "/v1/session-leases", json!({ "resources": [], "local": "d1" })).await;
    assert_eq!(refused.code(), "out_of_scope");
    let taken = post("on", "/v1/session-leases", json!({ "resources": [] })).await;
    let lease: SessionLease = serde_json::from_value(taken.body).unwrap();
    assert_eq!(Vec::from_iter(lease.sessions.keys()), ["d0"]);
    assert!(lease.unavailable.is_empty());
}

#[tokio::test(flavor = "multi_thread")]
async fn a_local_database_decides_alone_although_leases_are_off() {
    let Some(site) = Site::new(&[MYSQL], &[]).await else { return };
    let (path, hint) = path_and_hint(&site, "d0").await;
    assert!(path == "open" && hint.contains("`session_leases = true`"), "{path}: {hint}");
    let wanted = json!({ "resources": [], "local": "d0", "deadline_ms": NEVER_MS });
    let taken = site.world.post("/v1/session-leases", wanted).await;
    let lease: SessionLease = serde_json::from_value(taken.body).unwrap();
    let template = &lease.sessions["d0"];
    assert!(template.decide.is_empty() && lease.unavailable.is_empty());
    let mut block = Block::new(&lease, 0);
    let mut only = block.work(&site, 0).await;
    let decide: Vec<String> =
        serde_json::from_value(block.fill(&template.decide_alone, 0)).unwrap();
    only.send(&decide).await.unwrap();
    listed(&site, &block.gid, "committed").await;
    assert_eq!(site.rows().await, [1]);
}

#[tokio::test(flavor = "multi_thread")]
async fn the_spans_of_a_leased_transaction_are_in_the_trace_of_its_commit() {
    let listener = tokio::net::TcpListener::bind("127.0.0.1:0").await.unwrap();
    let endpoint = format!("http://{}", listener.local_addr().unwrap());
    let (sender, mut batches) = tokio::sync::mpsc::channel::<Bytes>(16);
    let collect = move |batch: Bytes| async move { drop(sender.send(batch).await) };
    let collector: Router = Router::new().fallback(collect);
    tokio::spawn(async move { axum::serve(listener, collector).await });
    let Some(site) = Site::new(&[POSTGRES], &[("traces.endpoint", &*endpoint)]).await else {
        return;
    };
    let lease = lease(&site, NEVER_MS).await;
    let mut block = Block::new(&lease, 0);
    block.work(&site, 0).await.prepare().await;
    let parent = format!("00-{}-b7ad6b7169203331-01", "7a".repeat(16));
    let path = format!("/v1/transactions/{}:commit", block.gid);
    let body = json!({ "leased": block.leased(), "ack": "applied" });
    assert_eq!(post_with(&site.world, &path, &[("traceparent", &parent)], body).await.status, 200);
    let batch = tokio::time::timeout(Duration::from_secs(60), batches.recv()).await.unwrap();
    assert!(batch.unwrap().windows(16).any(|trace_id| trace_id == [0x7a; 16]));
}
