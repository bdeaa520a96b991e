//! Idempotency keys over the API.

use std::time::{Duration, Instant};

use serde_json::{Value as Json, json};

use crate::{
    pauses::Pauses,
    requests::{Answer, World},
    services::AMPLE,
};

impl World {
    async fn key(&self, key: &str, verb: &str, body: Json) -> Answer {
        self.post(&format!("/v1/keys/pay/{key}:{verb}"), body).await
    }

    /// Begins a run, which must not have been done before.
    async fn runs(&self, key: &str, body: Json) -> Json {
        let begun = self.key(key, "begin", body).await;
        assert_eq!((begun.status.as_u16(), &begun.body["state"]), (200, &json!("running")));
        begun.body
    }

    /// Ends a run as done, with this body as the answer.
    async fn done(&self, key: &str, run: &Json, body: &str) -> Answer {
        let response = json!({ "status": 201, "body": body });
        let done = json!({ "owner": run["owner"], "response": response });
        self.key(key, "complete", done).await
    }
}

#[tokio::test]
async fn a_request_is_done_once_and_its_answer_outlasts_a_restart() {
    let world = World::new(&[]);
    let asked = json!({ "fingerprint": { "body": "sha256:1" }, "worker": "api-3" });
    let run = world.runs("k", asked.clone()).await;
    assert_eq!(
        (&run["attempt"], &run["lease_ms"], &run["scope"]),
        (&json!(1), &json!(60_000), &json!("pay"))
    );
    let busy = world.key("k", "begin", asked.clone()).await;
    assert_eq!((busy.status.as_u16(), busy.code()), (409, "key_running"));
    assert_eq!(busy.body["retryable"], true);

    let world = world.restart().await;
    assert_eq!(world.key("k", "begin", asked.clone()).await.code(), "key_running");
    let headers = json!({ "content-type": "application/json" });
    let response = json!({ "status": 201, "headers": headers, "body": "{\"id\": \"é\"}" });
    let complete = json!({ "owner": run["owner"], "response": response });
    let first = world.key("k", "complete", complete.clone()).await;
    assert_eq!((first.status.as_u16(), &first.body["end"]), (200, &json!("done")));
    assert_eq!(
        world.key("k", "complete", complete).await.body["ended_at_ms"],
        first.body["ended_at_ms"]
    );

    let world = world.restart().await;
    let done = world.key("k", "begin", asked).await.body;
    assert_eq!((&done["state"], &done["response"]), (&json!("done"), &response));
    assert_eq!(done["done_at_ms"], first.body["ended_at_ms"]);
    let other = json!({ "fingerprint": { "body": "sha256:2" } });
    let other = world.key("k", "begin", other).await;
    assert_eq!((other.status.as_u16(), other.code()), (422, "key_reused"));
    assert_eq!(other.body["differs"], json!(["body"]));
}

#[tokio::test]
async fn two_hundred_equal_requests_have_one_run_and_one_answer() {
    let world = World::new(&[]);
    let run = world.runs("k", json!({})).await;
    let others = (0..200).map(|_| world.key("k", "begin", json!({ "wait_ms": 60_000 })));
    let others = futures_util::future::join_all(others);
    let done = async {
        let waiting = async {
            let pauses = Pauses::start();
            while world.get("/v1/keys/pay/k").await.body["waiting"] != 200 {
                pauses.wait().await;
            }
        };
        tokio::time::timeout(AMPLE, waiting).await.expect("they come");
        world.done("k", &run, "once").await
    };
    let (others, done) = tokio::join!(others, done);
    assert_eq!(done.status, 200, "{}", done.body);
    for other in others {
        assert_eq!(other.body["response"]["body"], "once", "{}", other.body);
    }
}

#[tokio::test]
async fn whoever_takes_over_fences_the_late_run_off_and_gets_its_results() {
    let world = World::new(&[]);
    let began = Instant::now();
    let late = world.runs("k", json!({ "lease_ms": 3_000 })).await;
    let point = json!({ "name": "charge", "data": { "id": 7 } });
    let checkpoint = json!({ "owner": late["owner"], "point": point });
    assert_eq!(world.key("k", "checkpoint", checkpoint.clone()).await.body["lease_ms"], 3_000);
    let next = world.runs("k", json!({ "wait_ms": 60_000 })).await;
    assert!(began.elapsed() >= Duration::from_secs(3), "never before the lease is over");
    assert_eq!((&next["attempt"], &next["points"]), (&json!(2), &json!([point])));
    let renew = json!({ "owner": late["owner"] });
    for answer in [
        world.done("k", &late, "late").await,
        world.key("k", "renew", renew).await,
        world.key("k", "checkpoint", checkpoint).await,
    ] {
        assert_eq!((answer.status.as_u16(), answer.code()), (410, "key_superseded"));
    }
    let renew = json!({ "owner": next["owner"], "lease_ms": 90_000 });
    assert_eq!(world.key("k", "renew", renew).await.body["lease_ms"], 90_000);
    assert_eq!(world.done("k", &next, "next").await.status, 200);
    let other_end = json!({ "owner": next["owner"], "end": "retry" });
    let other_end = world.key("k", "complete", other_end).await;
    assert_eq!((other_end.status.as_u16(), other_end.code()), (409, "key_ended"));
    let shown = world.get("/v1/keys/pay/k").await.body;
    assert_eq!((&shown["state"], &shown["response"]["body"]), (&json!("done"), &json!("next")));
    assert_eq!(
        (&shown["runs"][0]["end"], &shown["runs"][1]["end"]),
        (&json!("done"), &json!("lease_over"))
    );
}

#[tokio::test]
async fn an_unknown_request_is_refused_until_an_operator_releases_it() {
    let world = World::new(&[]);
    let run = world.runs("k", json!({})).await;
    let unknown = json!({ "owner": run["owner"], "end": "unknown" });
    assert_eq!(world.key("k", "complete", unknown).await.status, 200);
    let careful = json!({ "if_unknown": "refuse" });
    let refused = world.key("k", "begin", careful.clone()).await;
    assert_eq!((refused.status.as_u16(), refused.code()), (409, "key_unknown"));
    let release = |body| world.key("k", "release", body);
    assert_eq!(release(json!({ "reason": " " })).await.code(), "bad_reason");
    assert_eq!(release(json!({ "reason": "r", "attempt": 2 })).await.code(), "key_superseded");
    let released = release(json!({ "reason": "nothing was charged", "attempt": 1 })).await.body;
    assert_eq!(
        (&released["state"], &released["runs"][0]["end"]),
        (&json!("retry"), &json!("released"))
    );
    assert_eq!(released["runs"][0]["why"], "anonymous: nothing was charged");
    let run = world.runs("k", careful).await;
    world.done("k", &run, "").await;
    assert_eq!(release(json!({ "reason": "r" })).await.code(), "key_ended");
    let absent = world.key("other", "release", json!({ "reason": "r" })).await;
    assert_eq!((absent.status.as_u16(), absent.code()), (404, "no_such_key"));
}

#[tokio::test]
async fn keys_of_different_callers_never_meet() {
    let world = World::new(&[]);
    let by = |caller: &str| json!({ "caller": caller });
    let (a, b) = (world.runs("k", by("Bearer a")).await, world.runs("k", by("Bearer b")).await);
    let scope = a["scope"].as_str().unwrap();
    assert_ne!(a["scope"], b["scope"]);
    let hash = scope.strip_prefix("pay~").unwrap();
    assert!(hash.len() >= 16 && !hash.contains("Bearer"), "{scope}");
    // The owner is known only in its own scope.
    let complete = json!({ "owner": a["owner"], "response": { "status": 200 } });
    assert_eq!(world.key("k", "complete", complete.clone()).await.code(), "bad_idempotency_key");
    let path = format!("/v1/keys/{scope}/k:complete");
    assert_eq!(world.post(&path, complete).await.status, 200);
    let world = world.restart().await;
    assert_eq!(world.key("k", "begin", by("Bearer a")).await.body["state"], "done");
    assert_eq!(world.key("k", "begin", by("Bearer b")).await.code(), "key_running");
}

#[tokio::test]
async fn a_begin_at_the_scope_of_the_answer_finds_the_same_key() {
    let world = World::new(&[]);
    let run = world.runs("k", json!({ "caller": "a" })).await;
    let path = format!("/v1/keys/{}/k:begin", run["scope"].as_str().unwrap());
    for begin in [json!({ "caller": "a" }), json!({})] {
        assert_eq!(world.post(&path, begin).await.code(), "key_running");
    }
    let other = world.post(&path, json!({ "caller": "b" })).await.body;
    assert_eq!(other["state"], "running");
    assert_ne!(other["scope"], run["scope"]);
}

#[tokio::test]
async fn a_key_may_hold_any_visible_ascii() {
    let world = World::new(&[]);
    let key: String = (' '..='~').collect();
    let encoded: String = key.bytes().map(|byte| format!("%{byte:02X}")).collect();
    let run = world.post(&format!("/v1/keys/a%2Fb%3Ac/{encoded}:begin"), json!({})).await.body;
    assert_eq!(run["scope"], "a/b:c", "{run}");
    let shown = world.get(&format!("/v1/keys/a%2Fb%3Ac/{encoded}")).await.body;
    assert_eq!(shown["key"], key);
    assert_eq!(world.get("/v1/keys").await.body["keys"][0]["key"], key);
    for (path, why) in [
        ("/v1/keys/a/%C3%A9", "'é'"),
        ("/v1/keys/a%20b/k", "' '"),
        ("/v1/keys/a/%0A", "'\\n'"),
        (&format!("/v1/keys/a/{}", "k".repeat(256)), "256 bytes"),
    ] {
        let refused = world.get(path).await;
        assert_eq!((refused.status.as_u16(), refused.code()), (422, "bad_idempotency_key"));
        assert!(refused.body["detail"].as_str().unwrap().contains(why), "{}", refused.body);
    }
}

#[tokio::test]
async fn wrong_requests_are_refused_with_their_cause() {
    let world = World::new(&[]);
    let run = world.runs("k", json!({})).await;
    let owner = &run["owner"];
    let response = |response: Json| json!({ "owner": owner, "response": response });
    let large = "x".repeat(1024 * 1024 + 1);
    for (verb, body, why) in [
        ("begin", json!({ "lease_ms": 1 }), "`lease_ms` is 1"),
        ("begin", json!({ "retain_ms": 86_400_001 }), "1000 to 86400000"),
        ("begin", json!({ "wait_ms": 600_001 }), "`wait_ms`"),
        ("begin", json!({ "fingerprint": { "body": "9f86" } }), "name of its algorithm"),
        ("begin", json!({ "worker": "a\nb" }), "control character"),
        ("renew", json!({ "owner": "1.made-up" }), "`owner`"),
        ("complete", json!({ "owner": owner }), "`response` is missing"),
        (
            "complete",
            json!({ "owner": owner, "end": "retry", "response": { "status": 200 } }),
            "only",
        ),
        ("complete", response(json!({ "status": 99 })), "status is 99"),
        ("complete", response(json!({ "status": 200, "body": "?", "base64": true })), "Base64"),
        ("complete", response(json!({ "status": 200, "body": "?", "omitted": true })), "omitted"),
        ("complete", response(json!({ "status": 200, "body": large })), "`omitted: true`"),
        ("checkpoint", json!({ "owner": owner, "point": { "name": "" } }), "empty"),
    ] {
        let refused = world.key("k", verb, body).await;
        assert_eq!(
            (refused.status.as_u16(), refused.code()),
            (422, "bad_idempotency_key"),
            "{why}"
        );
        assert!(refused.body["detail"].as_str().unwrap().contains(why), "{}", refused.body);
    }
    // The largest response that is kept, with characters that JSON escapes.
    let body = "\"".repeat(1024 * 1024);
    assert_eq!(
        world.key("k", "complete", response(json!({ "status": 200, "body": body }))).await.status,
        200
    );
    assert_eq!(world.key("k", "begin", json!({})).await.body["response"]["body"], body);
}

#[tokio::test]
async fn the_largest_answer_is_kept_whatever_its_bytes() {
    let world = World::new(&[]);
    let binary = |end: &str| {
        let body = "////".repeat((1 << 20) / 3) + end;
        json!({ "status": 200, "body": body, "base64": true })
    };
    let zeros = json!({ "status": 200, "body": "\0".repeat(1 << 20) });
    for (key, response, status) in
        [("zeros", zeros, 200), ("binary", binary("/w=="), 200), ("more", binary("//8="), 422)]
    {
        let run = world.runs(key, json!({})).await;
        let complete = json!({ "owner": run["owner"], "response": response });
        assert_eq!(world.key(key, "complete", complete).await.status, status, "{key}");
        let replay = world.key(key, "begin", json!({})).await.body;
        assert_eq!(replay["response"] == response, status == 200, "{key}");
    }
}

#[tokio::test]
async fn keys_are_listed_by_prefix_scope_and_state() {
    let world = World::new(&[]);
    for key in ["a1", "a2", "b1"] {
        let run = world.runs(key, json!({})).await;
        if key != "a2" {
            world.done(key, &run, "").await;
        }
    }
    world.post("/v1/keys/other/a1:begin", json!({})).await;
    let keys = async |query: &str| {
        let page = world.get(&format!("/v1/keys?{query}")).await.body;
        let keys = page["keys"].as_array().unwrap_or_else(|| panic!("{page}")).iter();
        let names = keys.map(|key| format!("{}/{}", key["scope"], key["key"]).replace('"', ""));
        (names.collect::<Vec<_>>(), page["next"].clone())
    };
    let all = ["other/a1", "pay/b1", "pay/a2", "pay/a1"];
    assert_eq!(keys("").await, (all.map(Into::into).into(), Json::Null));
    assert_eq!(keys("prefix=a&scope=pay").await.0, ["pay/a2", "pay/a1"]);
    assert_eq!(keys("state=running").await.0, ["other/a1", "pay/a2"]);
    let (first, next) = keys("limit=3").await;
    assert_eq!(first, all[..3]);
    assert_eq!(keys(&format!("after={next}")).await.0, all[3..]);
    assert_eq!(world.get("/v1/keys?limit=0").await.code(), "bad_idempotency_key");
    assert_eq!(world.get("/v1/keys?state=new").await.code(), "bad_query");
}

#[tokio::test]
async fn an_answer_is_forgotten_when_its_time_is_over() {
    let world = World::new(&[]);
    let run = world.runs("k", json!({ "retain_ms": 1_000 })).await;
    let began = Instant::now();
    world.done("k", &run, "").await;
    while world.key("k", "begin", json!({})).await.body["state"] == "done" {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    assert!(began.elapsed() >= Duration::from_millis(1_000));
    assert_eq!(world.get("/v1/keys/pay/k").await.body["runs"].as_array().unwrap().len(), 1);
}
