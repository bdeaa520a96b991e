//! Damaged events are named, and hide no others.

use std::{fs, path::Path};

use handfast_node::events::Events;
use serde_json::json;

use super::one;
use crate::requests::{Lines, World};

/// Changes a byte of the data of an event.
pub fn damage(data: &Path, text: &str) {
    let files = fs::read_dir(data.join("events")).unwrap().map(|entry| entry.unwrap().path());
    for file in files.filter(|file| file.extension().is_some_and(|ext| ext == "segment")) {
        let mut bytes = fs::read(&file).unwrap();
        let found = bytes.windows(text.len()).position(|window| window == text.as_bytes());
        if let Some(at) = found {
            bytes[at] ^= 1;
            return fs::write(file, bytes).unwrap();
        }
    }
    panic!("{text} is in no segment");
}

#[tokio::test]
async fn readers_are_told_which_events_are_damaged_and_how_to_go_on() {
    let world = World::new(&[]);
    for number in 1..=5 {
        let data = format!("event {number}");
        let event = json!({ "stream": "s", "type": "T", "data": data });
        world.appended(json!({ "events": [event] })).await;
    }
    let world = world.restart_after(|data| damage(data, "event 3")).await;
    assert_eq!(world.positions("").await, (vec![1, 2], 2));
    let damaged = world.get("/v1/events?after=2").await;
    assert_eq!((damaged.status.as_u16(), damaged.code()), (500, "events_unreadable"));
    let detail = damaged.body["detail"].as_str().unwrap();
    assert!(detail.contains("after position 2 and before position 4 are damaged"), "{detail}");
    assert!(damaged.body["cure"].as_str().unwrap().contains("`after=3`"), "{}", damaged.body);
    assert_eq!(world.positions("after=3").await, (vec![4, 5], 5));

    for limit in [100, 1_000] {
        let page = world.get(&format!("/v1/streams/s?limit={limit}")).await.body;
        assert_eq!((page["events"].as_array().unwrap().len(), &page["next"]), (2, &json!(3)));
    }
    let damaged = world.get("/v1/streams/s?from=3").await;
    assert_eq!((damaged.status.as_u16(), damaged.code()), (500, "events_unreadable"));
    assert!(damaged.body["cure"].as_str().unwrap().contains("`from=4`"), "{}", damaged.body);
    let page = world.get("/v1/streams/s?from=4").await.body;
    assert_eq!(page["events"].as_array().unwrap().len(), 2);

    // A follower hears the same, and then the end.
    let follower = world.text("/v1/events?follow=true").await;
    let (events, problem) = follower.split_once("event: problem\ndata: ").unwrap();
    assert_eq!(events.matches("id: ").count(), 2, "{events}");
    assert!(problem.contains("events_unreadable"), "{problem}");
    // The store takes events all the same.
    world.appended(one("s", "T")).await;
}

/// As the manual says for a store that is lost or damaged.
#[tokio::test]
async fn a_copy_of_the_segments_can_be_put_back() {
    let world = World::new(&[]);
    world.appended(one("s", "T")).await;
    world.appended(one("deleted", "T")).await;
    assert_eq!(world.post("/v1/streams/deleted:delete", "{}").await.status, 200);
    let copy = world.config.data_dir.with_file_name("copy");
    fs::create_dir(&copy).unwrap();
    for entry in fs::read_dir(world.config.data_dir.join("events")).unwrap() {
        let file = entry.unwrap();
        if file.path().extension().is_some_and(|ext| ext == "segment") {
            fs::copy(file.path(), copy.join(file.file_name())).unwrap();
        }
    }
    // This one is lost.
    let lost = world.appended(one("s", "T")).await["position"].as_u64().unwrap();
    let put_back = |data: &Path| {
        fs::rename(data.join("events/retention"), copy.join("retention")).unwrap();
        fs::remove_dir_all(data.join("events")).unwrap();
        fs::rename(copy, data.join("events")).unwrap();
        fs::write(data.join("events/accept-loss"), "").unwrap();
    };
    let world = world.restart_after(put_back).await;
    assert_eq!(world.positions("").await.0, [1]);
    let next = world.appended(one("s", "T")).await["position"].as_u64().unwrap();
    assert!(next > lost + 1, "{next}");
    assert_eq!(world.positions(&format!("after={}", lost - 1)).await, (vec![next], next));
    // A reader that had read further is told so, although the store has passed its position.
    for how in ["limit=1", "follow=true"] {
        let refused = world.get(&format!("/v1/events?after={lost}&{how}")).await;
        assert_eq!((refused.status.as_u16(), refused.code()), (404, "no_such_position"));
        let cure = refused.body["cure"].as_str().unwrap();
        assert!(cure.contains(&format!("`after={}`", next - 1)), "{cure}");
    }
    assert_eq!(world.positions(&format!("after={}", next - 1)).await, (vec![next], next));

    // So are a branch that reads from there, and an append that was decided there.
    let read = json!({ "name": "r", "resource": "events", "read": { "after": lost } });
    let refused = world.post("/v1/transactions", json!({ "branches": [read] })).await;
    assert_eq!(refused.code(), "no_such_position", "{}", refused.body);
    for (after, status) in [(lost, 422), (lost - 1, 200)] {
        let checks = [after, next].map(|it| json!({ "query": [{ "types": ["U"] }], "after": it }));
        let append = json!({ "events": [{ "stream": "s", "type": "T" }], "checks": checks });
        let answer = world.post("/v1/events:append", append).await;
        assert_eq!(answer.status, status, "{}", answer.body);
    }
}

#[tokio::test]
async fn a_lost_store_is_not_replaced_in_silence() {
    let data = tempfile::tempdir().unwrap();
    let (start, dir) = (|| Events::start(data.path(), |_| {}), data.path().join("events"));
    let warning = async || {
        let lines = Lines::begin();
        start().unwrap().stop().await;
        lines.end()
    };
    assert!(!warning().await.contains("may be lost"));
    fs::remove_dir_all(&dir).unwrap();
    assert!(start().err().unwrap().to_string().contains("it is gone"));
    fs::create_dir(&dir).unwrap();
    assert!(start().is_err(), "an empty directory is no store");
    fs::write(dir.join("accept-loss"), "").unwrap();
    assert!(warning().await.contains("`accept-loss` was there"));
    fs::remove_file(dir.join("watermark")).unwrap();
    assert!(warning().await.contains("`watermark` was missing"));
}

#[tokio::test]
async fn a_stream_whose_close_is_damaged_is_named_and_hides_no_other() {
    let world = World::new(&[]);
    for stream in ["a", "broken", "c"] {
        world.appended(one(stream, "T")).await;
    }
    assert_eq!(world.post("/v1/streams/broken:close", "{}").await.status, 200);
    world.appended(one("c", "T")).await;
    // The kind of the record, and the length of the name.
    let world = world.restart_after(|data| damage(data, "\x03\x06broken")).await;
    let page = world.get("/v1/streams").await.body;
    assert_eq!(page, json!({ "streams": [{ "name": "a", "first": 1, "last": 1 }], "next": "a" }));
    let listed = world.get("/v1/streams?after=a").await;
    assert!(listed.body["cure"].as_str().unwrap().contains("`after=broken`"), "{}", listed.body);
    let read = world.get("/v1/streams/broken").await;
    for damaged in [listed, read, world.append(one("broken", "T")).await] {
        assert_eq!(damaged.code(), "events_unreadable");
        let detail = damaged.body["detail"].as_str().unwrap();
        assert!(detail.contains("stream `broken` is damaged"), "{detail}");
    }
    assert_eq!(world.get("/v1/streams?after=broken").await.body["streams"][0]["name"], "c");
}

#[tokio::test]
async fn an_append_that_meets_damage_names_its_position() {
    let world = World::new(&[]);
    let append = |id: &str| {
        let data = format!("event {id}");
        json!({ "events": [{ "stream": "s", "type": id, "id": id, "data": data }] })
    };
    for id in ["A", "B", "C"] {
        world.appended(append(id)).await;
    }
    let world = world.restart_after(|data| damage(data, "event B")).await;
    let mut checked = append("D");
    checked["checks"] = json!([{ "query": [{ "types": ["B"] }] }]);
    for body in [append("B"), checked] {
        let refused = world.append(body).await;
        assert_eq!(
            (refused.code(), &refused.body["retryable"]),
            ("events_unreadable", &json!(false))
        );
        let detail = refused.body["detail"].as_str().unwrap();
        assert!(detail.contains("after position 1 and before position 3"), "{detail}");
    }
}
