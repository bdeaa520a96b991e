//! Wrong requests about leases.

use serde_json::json;

use super::{Block, NEVER_MS, lease};
use crate::sessions::application::{POSTGRES, Site};

#[tokio::test(flavor = "multi_thread")]
async fn wrong_requests_are_refused_with_their_cause_and_change_nothing() {
    let Some(site) = Site::new(&[POSTGRES], &[]).await else { return };
    for (body, code) in [
        (json!({ "resources": [] }), "no_session_lease"),
        (json!({ "resources": [], "local": "d0" }), "wrong_shape"),
        (json!({ "resources": [], "local": "nowhere" }), "unknown_resource"),
        (json!({ "resources": ["nowhere"] }), "unknown_resource"),
        (json!({ "resources": ["d0"], "deadline_ms": 3_999 }), "timeout_out_of_range"),
        (json!({ "resources": ["bank", "shard"] }), "no_session_lease"),
    ] {
        assert_eq!(site.world.post("/v1/session-leases", &body).await.code(), code, "{body}");
    }
    let lease = lease(&site, NEVER_MS).await;
    let mut block = Block::new(&lease, 0);
    block.work(&site, 0).await.prepare().await;
    let session = block.leased()["sessions"][0].clone();
    let elsewhere = json!({ "name": "s0", "resource": "bank", "kind": "session" });
    for (field, value, code) in [
        ("secret", json!("guessed"), "not_owner"),
        ("sessions", json!([session, session]), "wrong_shape"),
        ("sessions", json!([elsewhere]), "wrong_shape"),
        ("sessions", json!(vec![&session; 11]), "too_many_branches"),
    ] {
        let mut leased = block.leased();
        leased[field] = value;
        assert_eq!(block.tell(&site, "commit", json!({ "leased": leased })).await.code(), code);
    }
    let own = json!({ "gid": block.gid, "open": true });
    assert_eq!(site.world.post("/v1/transactions", own).await.code(), "other_content");
    let report = json!({ "gid_prefix": lease.gid_prefix, "secret": lease.secret,
        "decided": { "d0": [block.number] } });
    assert_eq!(site.world.post("/v1/session-leases:report", report).await.code(), "wrong_shape");
    let body = json!({ "leased": block.leased(), "ack": "applied" });
    assert_eq!(block.tell(&site, "commit", body).await.body["outcome"], "committed");
    crate::services::ends(&site.world, &block.gid, "committed").await;
    let mut misnamed = Block::new(&lease, 1);
    misnamed.work(&site, 0).await.prepare().await;
    let mut leased = misnamed.leased();
    leased["sessions"][0]["name"] = "no name".into();
    for (verb, status) in [("commit", 422), ("abort", 200)] {
        assert_eq!(misnamed.tell(&site, verb, json!({ "leased": leased })).await.status, status);
    }
    site.commits("next").await;
    assert_eq!(site.rows().await, [2]);
}
