//! Retention, and what operators reset.

use std::time::Duration;

use handfast_events::{
    Engine, Store as _,
    store::{Append, Command, Event},
};
use handfast_runtime::now_ms;
use serde_json::{Value as Json, json};

use super::{event, one};
use crate::{
    requests::{Lines, World},
    services::AMPLE,
};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;

/// Waits for what the node does in the background.
async fn until(is_so: impl AsyncFn() -> bool) {
    let wait = async {
        while !is_so().await {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
    };
    tokio::time::timeout(AMPLE, wait).await.unwrap();
}

impl World {
    async fn first(&self, stream: &str) -> Json {
        self.get(&format!("/v1/streams/{stream}")).await.body["stream"]["first"].clone()
    }

    async fn metric(&self, name: &str) -> u64 {
        let metrics = self.get("/metrics").await.body;
        let value = metrics.as_str().unwrap().lines().find_map(|line| line.strip_prefix(name));
        value.unwrap().trim().parse().unwrap()
    }

    /// Restarts the node with more events of the stream `s`, which have these times.
    async fn with_events_at(self, times: &[u64]) -> Self {
        self.restart_after(|data| {
            let store = Engine::open(&data.join("events")).unwrap();
            for at_ms in times {
                let event =
                    Event { stream: "s".into(), event_type: "T".into(), ..Event::default() };
                let append = Append { events: vec![event], ..Append::default() };
                store.carry_out(Command::Append(append), *at_ms).unwrap();
            }
        })
        .await
    }
}

#[tokio::test]
async fn the_most_specific_rule_says_how_many_events_stay() {
    let world = World::new(&[]);
    let streams = ["log-a", "log-audit-1", "log-one", "log-z", "order"];
    let fill = async |world: &World| {
        for stream in streams {
            world.appended(json!({ "events": vec![event(stream, "T"); 5] })).await;
        }
    };
    for rule in [
        json!({ "prefix": "log-", "max_count": 2 }),
        json!({ "prefix": "log-audit-" }),
        json!({ "stream": "log-one", "max_count": 4 }),
        json!({ "stream": "order", "max_count": 1 }),
    ] {
        assert_eq!(world.post("/v1/retention:set", rule).await.status, 200);
    }
    world.post("/v1/retention:remove", json!({ "stream": "order" })).await;
    fill(&world).await;
    until(async || world.first("log-z").await == 4).await;
    let world = world.restart().await;
    assert_eq!(world.get("/v1/retention").await.body["rules"].as_array().unwrap().len(), 3);
    fill(&world).await;
    for (stream, first) in streams.into_iter().zip([9, 1, 7, 9, 1]) {
        until(async || world.first(stream).await == first).await;
    }
    assert_eq!(world.first("log-audit-1").await, 1);
    for wrong in [
        json!({ "max_count": 1 }),
        json!({ "stream": "a", "prefix": "a" }),
        json!({ "stream": "a", "max_count": 0 }),
        json!({ "stream": "a", "max_age_ms": 30 }),
        json!({ "stream": "handfast-forgotten", "max_count": 1 }),
    ] {
        assert_eq!(world.post("/v1/retention:set", &wrong).await.code(), "bad_events", "{wrong}");
    }
}

#[tokio::test]
async fn events_expire_by_when_they_were_appended() {
    let ago = |days: u64| now_ms() - days * DAY_MS;
    let world = World::new(&[]).with_events_at(&[ago(50), ago(40), ago(31), ago(29)]).await;
    let imported = json!({ "stream": "s", "type": "T", "time": "1999-01-01T00:00:00Z" });
    world.appended(json!({ "events": [imported] })).await;
    world.post("/v1/retention:set", json!({ "prefix": "", "max_age_ms": 30 * DAY_MS })).await;
    until(async || world.first("s").await != 1).await;
    assert_eq!(world.positions("").await.0, [4, 5]);
}

#[tokio::test]
async fn the_node_gives_the_space_of_deleted_events_back() {
    let world = World::new(&[]);
    for _ in 0..8 {
        let event = json!({ "stream": "s", "type": "T", "data": "x".repeat(900_000) });
        world.appended(json!({ "events": [event] })).await;
    }
    let full = world.metric("handfast_event_store_bytes ").await;
    world.post("/v1/streams/s:delete", "").await;
    until(async || world.metric("handfast_event_store_bytes ").await + 6_000_000 < full).await;
}

#[tokio::test]
async fn an_operator_resets_a_token_that_shuts_all_holders_out() {
    let world = World::new(&[]);
    let fenced = |token: u64| {
        let fence = json!({ "lock": "l", "token": token });
        json!({ "events": [event("s", "T")], "fence": fence })
    };
    let token = now_ms() * 1_000;
    world.appended(fenced(token * 1_000)).await;
    let refused = world.append(fenced(token)).await;
    assert!(refused.body["cure"].as_str().unwrap().contains("reset-fence"), "{}", refused.body);
    let reset = |reason| json!({ "lock": "l", "token": token, "reason": reason });
    assert_eq!(world.post("/v1/events:reset-fence", reset(" ")).await.code(), "bad_reason");
    assert_eq!(world.post("/v1/events:reset-fence", reset("nanoseconds")).await.status, 200);
    let world = world.restart().await;
    assert_eq!(world.append(fenced(token - 1)).await.code(), "fenced_off");
    world.appended(fenced(token)).await;
}

#[tokio::test]
async fn a_clock_that_was_ahead_is_reported_until_an_operator_resets_it() {
    let (lines, ahead_ms) = (Lines::begin(), now_ms() + 400 * DAY_MS);
    let world = World::new(&[]).with_events_at(&[ahead_ms]).await;
    world.appended(one("s", "T")).await;
    assert!(world.metric("handfast_event_clock_ahead_seconds ").await > 399 * DAY_MS / 1_000);
    let checked = world.post("/v1/resources/events:check", "").await.body.to_string();
    assert!(checked.contains("reset-clock") && lines.end().contains("reset-clock"), "{checked}");
    let reset = world.post("/v1/events:reset-clock", json!({ "reason": "NTP" })).await.body;
    assert!(reset["was_ahead_ms"].as_u64().unwrap() > 399 * DAY_MS);
    let world = world.restart().await;
    world.appended(one("s", "T")).await;
    let page = world.get("/v1/streams/s").await.body;
    assert_eq!(page["events"][1]["at_ms"], ahead_ms);
    assert!(page["events"][2]["at_ms"].as_u64().unwrap() <= now_ms());
    assert_eq!(world.metric("handfast_event_clock_ahead_seconds ").await, 0);
}
