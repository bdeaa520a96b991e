//! Personal data: sealed on disk, and unreadable once its subject is forgotten.

use std::{fs, path::Path};

use futures_util::future::join_all;
use handfast_events::{Engine, Store as _, store::From};
use serde_json::{Value as Json, json};

use super::followers::Follower;
use crate::requests::{World, without_roll};

fn of(personal: Json) -> Json {
    json!({ "events": [{ "stream": "s", "type": "T", "data": 5, "personal": personal }] })
}

fn ada() -> Json {
    json!({ "name": "Ada Lovelace" })
}

/// The personal data of all events.
async fn personal(world: &World) -> Vec<Json> {
    let page = world.get("/v1/streams/s?limit=1000").await.body;
    let events = page["events"].as_array().unwrap_or_else(|| panic!("{page}"));
    events.iter().map(|event| event["personal"].clone()).collect()
}

fn is_on_disk(path: &Path, bytes: &[u8]) -> bool {
    match fs::read_dir(path) {
        Ok(mut entries) => entries.any(|entry| is_on_disk(&entry.unwrap().path(), bytes)),
        Err(_) => fs::read(path).unwrap().windows(bytes.len()).any(|part| part == bytes),
    }
}

#[tokio::test]
async fn forgetting_destroys_one_key_and_leaves_the_rest() {
    let world = World::new(&[]);
    let mut first = of(json!({ "c/7": ada(), "c/8": { "n": 8 } }));
    first["events"][0]["id"] = json!("first");
    world.appended(first.clone()).await;
    let mut branch = of(json!({ "c/7": ada() }));
    (branch["name"], branch["resource"]) = (json!("note"), json!("events"));
    let mut begin = json!({ "gid": "g", "ack": "applied", "branches": [branch] });
    world.post("/v1/transactions", &begin).await;
    begin["branches"][0]["events"][0]["personal"]["c/7"] = json!({ "name": "a guess" });
    assert_eq!(world.post("/v1/transactions", begin).await.status, 200, "the log cannot tell");
    let logged = world.post("/v1/transactions", json!({ "open": true, "branches": [branch] }));
    assert_eq!(logged.await.code(), "bad_events");
    let mut key = Vec::new();
    let read_key = |data: &Path| {
        assert!(!is_on_disk(data, b"Lovelace"));
        let keys = Engine::open(&data.join("subjects")).unwrap();
        let read = keys.read_stream("c/7", From::Up(1), 1, &mut |event| {
            key = event.data.into();
            std::ops::ControlFlow::Break(())
        });
        assert!(read.is_ok() && key.len() == 32 && is_on_disk(data, &key));
    };
    let world = world.restart_after(read_key).await;
    assert!(personal(&world).await.iter().map(|all| &all["c/7"]).eq(&[ada(), ada()]));

    // This one keeps the text of the event in memory.
    let mut early = Follower::begin(&world, "follow=true&after=2", None).await;
    world.appended(of(json!({ "c/7": ada() }))).await;
    assert_eq!(early.event().await["personal"]["c/7"], ada());
    let forget = || world.post("/v1/subjects/c%2F7:forget", json!({ "reason": "request 12" }));
    assert_eq!(forget().await.body, forget().await.body);
    assert_eq!(early.event().await["data"], json!({ "subject": "c/7" }));
    let late = Follower::begin(&world, "follow=true&after=2", None).await.event().await;
    assert_eq!((&late["personal"], &late["data"]), (&json!({ "c/7": null }), &json!(5)));
    assert_eq!(world.positions("types=SubjectForgotten").await.0, [4]);
    drop(early);

    let world = world.restart_after(|data| assert!(!is_on_disk(data, &key))).await;
    assert_eq!(world.appended(first).await["repeated"], true, "which brings nothing back");
    world.appended(of(json!({ "c/7": { "again": true } }))).await;
    let all = personal(&world).await;
    assert_eq!(all[0], json!({ "c/7": null, "c/8": { "n": 8 } }));
    assert_eq!(all[3], json!({ "c/7": { "again": true } }));
}

#[tokio::test]
async fn a_lost_key_does_not_pass_for_a_forgotten_one() {
    let world = World::new(&[]);
    world.appended(of(json!({ "c": ada() }))).await;
    let world = world
        .restart_after(|data| fs::remove_dir_all(without_roll(data).join("subjects")).unwrap())
        .await;
    assert_eq!(world.get("/v1/events").await.code(), "subject_key_lost");
    let forget =
        |anyway| world.post("/v1/subjects/c:forget", json!({ "reason": "lost", "anyway": anyway }));
    assert_eq!(forget(false).await.code(), "no_such_subject");
    assert_eq!(forget(true).await.status, 200);
    assert_eq!(personal(&world).await, [json!({ "c": null })]);
    assert_eq!(world.post("/v1/streams/handfast-forgotten:close", "").await.code(), "bad_events");

    // The subject comes back, and its second key is lost with a restore.
    let copy = |from: &Path, to: &Path| {
        drop(fs::remove_dir_all(to));
        assert!(
            handfast_testkit::system_command("cp")
                .arg("-r")
                .args([from, to])
                .status()
                .unwrap()
                .success()
        );
    };
    let world = world.restart_after(|data| copy(&data.join("subjects"), &data.join("old"))).await;
    world.appended(of(json!({ "c": ada() }))).await;
    let world = world
        .restart_after(|data| copy(&data.join("old"), &without_roll(data).join("subjects")))
        .await;
    assert_eq!(world.positions("").await, (vec![1, 2], 2));
    assert_eq!(world.get("/v1/events?after=2").await.code(), "subject_key_lost");
    world.post("/v1/subjects/c:forget", json!({ "reason": "lost", "anyway": true })).await;
    assert_eq!(personal(&world).await.len(), 2);
}

#[tokio::test]
async fn first_appends_at_once_agree_on_a_key() {
    let world = World::new(&[]);
    join_all((0..60).map(|n| world.appended(of(json!({ format!("c{}", n / 20): ada() }))))).await;
    let all = personal(&world).await;
    assert_eq!(all.iter().filter(|one| one.to_string().contains("Ada")).count(), 60);
    assert!(world.get("/v1/subjects/c0").await.body["key_since_ms"].is_u64());
    for wrong in [ada(), json!({ "": {} })] {
        assert_eq!(world.append(of(wrong)).await.code(), "bad_events");
    }
}

#[tokio::test]
async fn the_events_beside_one_with_a_lost_key_can_be_read() {
    let world = World::new(&[]);
    for personal in [json!({}), json!({ "c": ada() }), json!({})] {
        world.appended(of(personal)).await;
    }
    let world = world
        .restart_after(|data| fs::remove_dir_all(without_roll(data).join("subjects")).unwrap())
        .await;
    assert_eq!(world.positions("").await, (vec![1], 1));
    assert_eq!(world.positions("backwards=true").await, (vec![3], 3));
    assert_eq!(world.get("/v1/streams/s").await.body["next"], 2);
    assert_eq!(Follower::begin(&world, "follow=true", None).await.event().await["position"], 1);
    for path in ["/v1/events?after=1", "/v1/streams/s?from=2"] {
        let lost = world.get(path).await;
        let cure = lost.body["cure"].as_str().unwrap();
        assert_eq!(lost.code(), "subject_key_lost");
        assert!(cure.contains("`after=2`") && cure.contains("`from=3`"), "{cure}");
    }
    assert_eq!(world.positions("after=2").await.0, [3]);
}

#[tokio::test]
async fn only_the_node_says_that_a_subject_is_forgotten() {
    let world = World::new(&[]);
    world.appended(of(json!({ "c": ada() }))).await;
    for event in [
        json!({ "stream": "handfast-forgotten", "type": "SubjectForgotten" }),
        json!({ "stream": "handfast-forgotten", "type": "T" }),
        json!({ "stream": "s", "type": "SubjectForgotten", "data": { "subject": "c" } }),
        json!({ "stream": "s", "type": "T", "id": "forgotten:2:1798000000000" }),
    ] {
        assert_eq!(
            world.append(json!({ "events": [event] })).await.code(),
            "bad_events",
            "{event}"
        );
        let branch = json!({ "name": "note", "resource": "events", "events": [event] });
        let begun = world.post("/v1/transactions", json!({ "branches": [branch] })).await;
        assert_eq!(begun.code(), "bad_events", "{event}");
    }
    assert_eq!(world.post("/v1/subjects/c:forget", json!({ "reason": "asked" })).await.status, 200);
    assert_eq!(world.positions("types=SubjectForgotten").await.0, [2]);
}
