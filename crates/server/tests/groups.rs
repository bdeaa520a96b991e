//! Consumer groups over the API.

mod failing;
mod worker;

use serde_json::{Value as Json, json};

use crate::{
    events::damage::damage,
    requests::{Answer, World, without_roll},
    services::AMPLE,
};

impl World {
    /// Appends events of a type `T`, each with its stream and perhaps a tag.
    async fn happen(&self, events: &[(&str, &str)]) {
        let event = |(stream, tag): &(&str, &str)| {
            let tags: Vec<_> = [*tag].into_iter().filter(|tag| !tag.is_empty()).collect();
            json!({ "stream": stream, "type": "T", "tags": tags, "data": { "of": stream } })
        };
        let events: Vec<_> = events.iter().map(event).collect();
        assert_eq!(self.post("/v1/events:append", json!({ "events": events })).await.status, 200);
    }

    async fn put(&self, path: &str, body: Json) -> Answer {
        let request = axum::http::Request::put(path).header("content-type", "application/json");
        self.send(request.body(body.to_string().into()).unwrap()).await
    }

    async fn group(&self, verb: &str, body: Json) -> Answer {
        self.post(&format!("/v1/groups/g:{verb}"), body).await
    }

    /// Takes events. Returns the lease and the positions.
    async fn take(&self, body: Json) -> (Json, Vec<u64>) {
        let taken = self.group("take", body).await;
        assert_eq!(taken.status, 200, "{}", taken.body);
        let events = taken.body["events"].as_array().unwrap().iter();
        let positions = events.map(|taken| taken["event"]["position"].as_u64().unwrap());
        (taken.body["lease"].clone(), positions.collect())
    }

    async fn handled(&self, lease: &Json, positions: &[u64]) -> Answer {
        self.group("done", json!({ "lease": lease, "positions": positions })).await
    }

    async fn shown(&self) -> Json {
        self.get("/v1/groups/g").await.body
    }
}

#[tokio::test]
async fn workers_share_the_events_and_none_is_lost_or_repeated_by_a_restart() {
    let world = World::new(&[]);
    world.happen(&[("a", ""), ("b", ""), ("a", "")]).await;
    let created = world.put("/v1/groups/g", json!({})).await;
    assert_eq!((created.status.as_u16(), &created.body["lag"]), (201, &json!(3)));
    assert_eq!(world.put("/v1/groups/g", json!({})).await.status, 200);
    let other = world.put("/v1/groups/g", json!({ "prefix": "order-" })).await;
    assert_eq!((other.status.as_u16(), other.code()), (409, "group_differs"));

    let first = world.group("take", json!({ "worker": "w-1", "limit": 1 })).await.body;
    assert_eq!(first["events"][0]["event"]["data"], json!({ "of": "a" }));
    assert_eq!((&first["events"][0]["key"], &first["lease_ms"]), (&json!("a"), &json!(30_000)));
    let (second, events) = world.take(json!({})).await;
    assert_eq!(events, [2], "event 3 waits for event 1");
    assert_eq!(world.handled(&second, &[2]).await.status, 204);

    let world = world.restart().await;
    assert_eq!(world.take(json!({})).await.1, [0; 0], "w-1 may still be at work");
    assert_eq!(world.shown().await["leases"][0]["worker"], "w-1");
    assert_eq!(world.handled(&first["lease"], &[1]).await.status, 204);
    assert_eq!(world.handled(&first["lease"], &[1]).await.status, 204, "it is sent again");
    let (last, events) = world.take(json!({})).await;
    assert_eq!(events, [3]);
    assert_eq!(world.group("done", json!({ "lease": last })).await.status, 204);

    let world = world.restart().await;
    let shown = world.shown().await;
    assert_eq!((&shown["position"], &shown["lag"]), (&json!(3), &json!(0)));
    assert_eq!(world.take(json!({})).await.1, [0; 0]);
}

#[tokio::test]
async fn a_worker_that_waits_gets_an_event_as_soon_as_it_is_appended() {
    let world = World::new(&[]);
    world.happen(&[("a", "")]).await;
    world.put("/v1/groups/g", json!({ "from": "end", "prefix": "b" })).await;
    let waiting = world.take(json!({ "wait_ms": 60_000 }));
    let append = async {
        while world.shown().await["waiting"] != 1 {
            tokio::task::yield_now().await;
        }
        world.happen(&[("a", ""), ("b", "")]).await;
    };
    let both = async { tokio::join!(waiting, append) };
    let ((_, events), ()) = tokio::time::timeout(AMPLE, both).await.unwrap();
    assert_eq!(events, [3]);
}

#[tokio::test]
async fn only_the_key_of_a_failing_event_is_parked_until_an_operator_helps() {
    let world = World::new(&[]);
    let retry = json!({ "attempts": 1 });
    world.put("/v1/groups/g", json!({ "key": { "tag": "customer:" }, "retry": retry })).await;
    world.happen(&[("x", "customer:1"), ("x", "customer:2"), ("y", "customer:1"), ("z", "")]).await;
    let taken = world.group("take", json!({})).await.body;
    let keys: Vec<_> = taken["events"].as_array().unwrap().iter().map(|e| &e["key"]).collect();
    assert_eq!(keys, ["customer:1", "customer:2", "customer:1", "stream:z"]);
    let failed =
        |position| json!({ "lease": taken["lease"], "position": position, "reason": "no" });
    let early = world.group("failed", failed(3)).await;
    assert_eq!((early.status.as_u16(), early.code()), (409, "out_of_order"));
    assert_eq!(world.group("failed", failed(1)).await.body, json!({ "then": "parked" }));
    let lost = world.group("failed", failed(1)).await;
    assert_eq!((lost.status.as_u16(), lost.code()), (410, "events_lease_lost"));
    assert_eq!(world.group("done", json!({ "lease": taken["lease"] })).await.status, 204);
    world.happen(&[("z", ""), ("z", "customer:1")]).await;

    let world = world.restart().await;
    let (lease, events) = world.take(json!({})).await;
    assert_eq!(events, [5]);
    world.handled(&lease, &[5]).await;
    let shown = world.shown().await;
    let parked = &shown["failing"][0];
    assert_eq!((&parked["key"], &parked["position"]), (&json!("customer:1"), &json!(1)));
    assert_eq!((&parked["reason"], &shown["parked"]), (&json!("no"), &json!(1)));
    assert!(metrics(&world).await.contains("handfast_group_parked{group=\"g\"} 1"));

    assert_eq!(world.group("retry", json!({ "key": "customer:2" })).await.code(), "not_parked");
    assert_eq!(world.group("retry", json!({})).await.body, json!({ "keys": 1 }));
    let shown = world.shown().await;
    assert_eq!((&shown["parked"], &shown["resuming"]), (&json!(0), &json!(1)));
    let (lease, events) = world.take(json!({})).await;
    assert_eq!(events, [1, 3, 6]);
    let failed = json!({ "lease": lease, "position": 1, "reason": "x".repeat(9_999) });
    world.group("failed", failed).await;
    let skip = |reason| json!({ "key": "customer:1", "position": 1, "reason": reason });
    assert_eq!(world.group("skip", skip("")).await.code(), "bad_reason");
    assert_eq!(world.group("skip", skip("paid by hand")).await.status, 204);
    assert_eq!(world.group("skip", skip("paid by hand")).await.code(), "not_parked");
    assert_eq!(world.take(json!({})).await.1, [3, 6]);
    assert_eq!(world.shown().await["skipped"][0]["why"], "anonymous: paid by hand");
}

async fn metrics(world: &World) -> String {
    world.get("/metrics").await.body.as_str().unwrap().into()
}

#[tokio::test]
async fn a_parked_stream_is_found_again_however_long_it_is() {
    let world = World::new(&[]);
    world.put("/v1/groups/g", json!({ "retry": { "attempts": 1 } })).await;
    world.happen(&[("a", ""), ("a", "")]).await;
    let (lease, _) = world.take(json!({ "limit": 1 })).await;
    world.handled(&lease, &[1]).await;
    let (lease, _) = world.take(json!({})).await;
    world.group("failed", json!({ "lease": lease, "position": 2, "reason": "no" })).await;
    for _ in 0..5 {
        world.happen(&[("a", ""); 50]).await;
        world.happen(&[("b", "")]).await;
    }
    assert_eq!(world.take(json!({})).await.1.len(), 5);
    world.group("retry", json!({})).await;
    let mut all = Vec::new();
    while let (lease, events) = world.take(json!({ "limit": 1_000 })).await
        && !events.is_empty()
    {
        assert_eq!(world.handled(&lease, &events).await.status, 204);
        all.extend(events);
    }
    let wanted: Vec<u64> = (2..=257).filter(|p| *p < 3 || (p - 2) % 51 != 0).collect();
    assert_eq!(all, wanted);
}

#[tokio::test]
async fn a_parked_stream_stops_before_a_damaged_event_and_skips_nothing() {
    let world = World::new(&[]);
    world.put("/v1/groups/g", json!({ "retry": { "attempts": 1 } })).await;
    for number in 1..=5 {
        let event = json!({ "stream": "a", "type": "T", "data": format!("event {number}") });
        world.post("/v1/events:append", json!({ "events": [event] })).await;
    }
    world.happen(&[("b", "")]).await;
    let (lease, _) = world.take(json!({})).await;
    world.group("failed", json!({ "lease": lease, "position": 1, "reason": "no" })).await;
    assert_eq!(world.handled(&lease, &[6]).await.status, 204);

    let world = world.restart_after(|data| damage(data, "event 4")).await;
    world.group("retry", json!({})).await;
    let (lease, events) = world.take(json!({})).await;
    assert_eq!(events, [1, 2, 3]);
    assert_eq!(world.handled(&lease, &events).await.status, 204);
    let trouble = async {
        loop {
            if let Some(trouble) = world.shown().await["trouble"].as_str() {
                break trouble.to_owned();
            }
            tokio::task::yield_now().await;
        }
    };
    let trouble = tokio::select! {
        taken = world.take(json!({ "wait_ms": 1_000 })) => panic!("event 5 is lost: {taken:?}"),
        trouble = trouble => trouble,
    };
    assert!(trouble.contains("version 4 of stream `a` is damaged"), "{trouble}");
}

#[tokio::test]
async fn a_damaged_event_that_is_not_for_the_group_holds_nobody_up() {
    let world = World::new(&[]);
    world.put("/v1/groups/g", json!({ "types": ["T"] })).await;
    for event_type in ["T", "X", "T"] {
        let data = format!("event of {event_type}");
        let event = json!({ "stream": "a", "type": event_type, "data": data });
        world.post("/v1/events:append", json!({ "events": [event] })).await;
    }
    let world = world.restart_after(|data| damage(data, "event of X")).await;
    assert_eq!(world.take(json!({})).await.1, [1, 3]);
}

#[tokio::test]
async fn deleted_events_are_left_out_and_hold_nobody_up() {
    let world = World::new(&[]);
    world.put("/v1/groups/g", json!({})).await;
    world.happen(&[("a", ""), ("b", ""), ("a", "")]).await;
    // All of them are read ahead.
    let (lease, events) = world.take(json!({ "limit": 1 })).await;
    assert_eq!(events, [1]);
    assert_eq!(world.post("/v1/streams/b:delete", json!({})).await.status, 200);
    world.handled(&lease, &[1]).await;
    let (lease, events) = world.take(json!({})).await;
    assert_eq!(events, [3]);
    world.handled(&lease, &[3]).await;
    assert_eq!(world.shown().await["lag"], 0);
}

#[tokio::test]
async fn bad_requests_say_what_is_wrong() {
    let world = World::new(&[]);
    for (body, why) in [
        (json!({ "from": 0 }), "`from` is 0; the next event gets position 1"),
        (json!({ "from": 2 }), "`from` is 2; the next event gets position 1"),
        (json!({ "types": [""] }), "`types` is empty"),
        (json!({ "key": { "tag": "" } }), "`key.tag` has 0 bytes; the range is 1 to 256"),
        (json!({ "key": { "tag": "str" } }), "tags that begin with `stream:` cannot be keys"),
        (json!({ "retry": { "attempts": 0 } }), "`retry.attempts` is 0"),
    ] {
        let refused = world.put("/v1/groups/g", body).await;
        assert_eq!((refused.status.as_u16(), refused.code()), (422, "bad_group"), "{why}");
        let detail = refused.body["detail"].as_str().unwrap();
        assert!(detail.contains(why), "{detail}");
    }
    let wrong = world.put("/v1/groups/g", json!({ "from": "x" })).await;
    let detail = wrong.body["detail"].as_str().unwrap();
    assert!(detail.contains("must be `start`, `end` or a position"), "{detail}");
    assert_eq!(world.put("/v1/groups/a%20b", json!({})).await.code(), "bad_group");
    assert_eq!(world.group("take", json!({})).await.code(), "no_such_group");
    world.put("/v1/groups/g", json!({})).await;
    for (verb, body) in [
        ("take", json!({ "limit": 0 })),
        ("take", json!({ "lease_ms": 1 })),
        ("done", json!({ "lease": "x" })),
    ] {
        assert_eq!(world.group(verb, body).await.code(), "bad_group", "{verb}");
    }
    let lost = world.group("renew", json!({ "lease": "7" })).await;
    assert_eq!((lost.status.as_u16(), lost.code()), (410, "events_lease_lost"));
    assert_eq!(world.group("fly", json!({})).await.code(), "no_such_route");
    let delete = || axum::http::Request::delete("/v1/groups/g").body(Default::default()).unwrap();
    assert_eq!(world.send(delete()).await.status, 204);
    assert_eq!(world.send(delete()).await.code(), "no_such_group");
}

#[tokio::test]
async fn groups_are_listed_in_pages() {
    let world = World::new(&[]);
    for name in ["a-1", "a-2", "a-3", "b"] {
        world.put(&format!("/v1/groups/{name}"), json!({})).await;
    }
    let names = |page: &Json| -> Vec<String> {
        let groups = page["groups"].as_array().unwrap().iter();
        groups.map(|group| group["name"].as_str().unwrap().into()).collect()
    };
    let page = world.get("/v1/groups?prefix=a-&limit=2").await.body;
    assert_eq!((names(&page), &page["next"]), (vec!["a-1".into(), "a-2".into()], &json!("a-2")));
    let page = world.get("/v1/groups?prefix=a-&limit=2&after=a-2").await.body;
    assert_eq!((names(&page), page.get("next")), (vec!["a-3".into()], None));
}

#[tokio::test]
async fn a_group_that_is_ahead_of_its_store_is_in_trouble() {
    let world = World::new(&[]);
    world.happen(&[("a", ""), ("b", "")]).await;
    world.put("/v1/groups/g", json!({ "from": "end" })).await;
    assert_eq!(world.shown().await["trouble"], Json::Null);
    let replace = |data: &std::path::Path| {
        std::fs::remove_dir_all(without_roll(data).join("events")).unwrap();
        std::fs::remove_file(data.join("has-events")).unwrap();
    };
    let world = world.restart_after(replace).await;
    let trouble = world.shown().await["trouble"].take();
    assert!(trouble.as_str().unwrap().contains("position 2, and the event store ends at 0"));
    assert_eq!(world.get("/v1/groups").await.body["groups"][0]["trouble"], trouble);
}

#[tokio::test]
async fn workers_that_name_their_requests_alike_get_different_events() {
    let world = World::new(&[]);
    world.put("/v1/groups/g", json!({})).await;
    world.happen(&[("a", ""), ("b", "")]).await;
    for (worker, wanted) in [("w-1", 1), ("w-2", 2), ("w-1", 1)] {
        let take = json!({ "worker": worker, "request": "1", "limit": 1 });
        assert_eq!(world.take(take).await.1, [wanted], "{worker}");
    }
}

#[tokio::test]
async fn settings_are_taken_as_they_are_meant_or_refused() {
    let world = World::new(&[]);
    for (names, status) in [(["A", "B"], 201), (["B", "A"], 200), (["A", "C"], 409)] {
        let settings = json!({ "types": names, "tags": names });
        assert_eq!(world.put("/v1/groups/g", settings).await.status, status, "{names:?}");
    }
    let capped = world.put("/v1/groups/h", json!({ "retry": { "first_ms": 120_000 } })).await;
    assert_eq!(capped.code(), "bad_group");
    assert_eq!(world.put("/v1/groups/h", json!({ "retry": { "cap_ms": 0 } })).await.status, 201);
    assert!(capped.body["detail"].as_str().unwrap().contains("cap_ms"), "{}", capped.body);
}

#[tokio::test]
async fn a_group_stops_just_before_an_event_that_it_cannot_hand_out_and_says_so() {
    let world = World::new(&[]);
    world.put("/v1/groups/g", json!({})).await;
    world.happen(&[("a", "")]).await;
    let sealed = json!({ "stream": "b", "type": "T", "personal": { "c": { "name": "Ada" } } });
    world.post("/v1/events:append", json!({ "events": [sealed] })).await;
    world.happen(&[("c", "")]).await;
    let lose = |data: &std::path::Path| {
        std::fs::remove_dir_all(without_roll(data).join("subjects")).unwrap()
    };
    let world = world.restart_after(lose).await;

    let (lease, events) = world.take(json!({})).await;
    assert_eq!(events, [1]);
    world.handled(&lease, &events).await;
    assert_eq!(world.group("take", json!({})).await.code(), "subject_key_lost");
    let shown = world.shown().await;
    assert!(shown["trouble"].is_string() && shown["position"] == 1, "{shown}");

    assert_eq!(world.post("/v1/streams/b:delete", json!({})).await.status, 200);
    assert_eq!(world.take(json!({})).await.1, [3]);
    assert_eq!(world.shown().await["trouble"], json!(null));
}

/// The search for a parked stream's next event meets each of the earlier ones in some case.
#[tokio::test]
async fn damage_in_an_event_that_is_handled_does_not_hold_up_its_parked_stream() {
    for damaged in 1..=5 {
        let world = World::new(&[]);
        world.put("/v1/groups/g", json!({ "retry": { "attempts": 1 } })).await;
        for number in 1..=5 {
            let event = json!({ "stream": "a", "type": "T", "data": format!("event {number}") });
            world.post("/v1/events:append", json!({ "events": [event] })).await;
        }
        let (lease, _) = world.take(json!({})).await;
        world.handled(&lease, &[1, 2, 3, 4]).await;
        world.group("failed", json!({ "lease": lease, "position": 5, "reason": "no" })).await;
        // The group itself goes beyond them, so that the key's events must be found again.
        world.happen(&[("ab", ""), ("a", ""), ("b", "")]).await;
        let (lease, events) = world.take(json!({})).await;
        world.handled(&lease, &events).await;

        let world = world.restart_after(|data| damage(data, &format!("event {damaged}"))).await;
        if damaged == 5 {
            world.group("skip", json!({ "key": "a", "reason": "it is damaged" })).await;
        } else {
            world.group("retry", json!({})).await;
        }
        let wanted: Vec<u64> = [5, 7].into_iter().filter(|event| *event != damaged).collect();
        assert_eq!(world.take(json!({})).await.1, wanted, "{damaged}");
    }
}
