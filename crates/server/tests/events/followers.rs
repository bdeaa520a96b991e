//! Followers get each event once, in order, wherever they begin and however slow they are.

use axum::{
    body::{Body, BodyDataStream},
    http::{Request, header},
};
use futures_util::{StreamExt as _, future::join_all};
use serde_json::{Value as Json, json};
use tokio::time::timeout;
use tower::ServiceExt as _;

use super::{event, one};
use crate::{requests::World, services::AMPLE};

/// What a follower hears.
pub struct Follower {
    body: BodyDataStream,
    text: String,
}

/// A server-sent event.
#[derive(Debug, PartialEq)]
struct Heard {
    id: Option<u64>,
    event: String,
    data: Json,
}

impl Follower {
    pub async fn begin(world: &World, query: &str, last: Option<&str>) -> Self {
        let mut request = Request::get(format!("/v1/events?{query}"));
        if !query.contains("follow") {
            request = request.header(header::ACCEPT, "application/json, text/event-stream;q=0.5");
        }
        if let Some(last) = last {
            request = request.header("last-event-id", last);
        }
        let request = request.body(Body::empty()).unwrap();
        let response = world.router.clone().oneshot(request).await.unwrap();
        assert_eq!(response.status(), 200);
        assert_eq!(response.headers()[header::CONTENT_TYPE], "text/event-stream");
        Self { body: response.into_body().into_data_stream(), text: String::new() }
    }

    /// The next server-sent event; `None` at the end.
    async fn next(&mut self) -> Option<Heard> {
        let (mut id, mut event, mut data) = (None, String::new(), Json::Null);
        let block = loop {
            if let Some((block, rest)) = self.text.split_once("\n\n") {
                let block = block.to_owned();
                self.text = rest.to_owned();
                break block;
            }
            let more = timeout(AMPLE, self.body.next()).await.expect("something comes")?;
            self.text.push_str(std::str::from_utf8(&more.unwrap()).unwrap());
        };
        for line in block.split('\n') {
            match line.split_once(": ").unwrap() {
                ("id", text) => id = Some(text.parse().unwrap()),
                ("event", text) => event = text.into(),
                ("data", text) => data = serde_json::from_str(text).unwrap(),
                other => panic!("{other:?}"),
            }
        }
        Some(Heard { id, event, data })
    }

    /// The next event.
    pub async fn event(&mut self) -> Json {
        loop {
            let Heard { data, .. } = self.next().await.expect("it has not ended");
            if !data.is_null() {
                return data;
            }
        }
    }

    /// The positions of the next events.
    async fn positions(&mut self, count: usize) -> Vec<u64> {
        let mut positions = Vec::new();
        while positions.len() < count {
            let heard = self.next().await.expect("it has not ended");
            if !heard.data.is_null() {
                assert_eq!(heard.id, heard.data["position"].as_u64());
                positions.extend(heard.id);
            }
        }
        positions
    }
}

#[tokio::test]
async fn a_follower_gets_what_was_and_what_comes() {
    let world = World::new(&[]);
    // A line break in its data does not break the text.
    let body = "{\"events\": [{\"stream\": \"s\", \"type\": \"T\", \"data\": {\"a\":\r\n1}}]}";
    world.post("/v1/events:append", body).await;
    let mut follower = Follower::begin(&world, "follow=true", None).await;
    let first = follower.next().await.unwrap();
    assert_eq!((first.id, &first.data["data"]), (Some(1), &json!({ "a": 1 })));
    world.appended(one("s", "T")).await;
    assert_eq!(follower.positions(1).await, [2]);

    // With a time to come, only what comes. The position is told at once.
    let mut from_now = Follower::begin(&world, "since_ms=9999999999999", None).await;
    let nothing = Heard { id: Some(2), event: String::new(), data: Json::Null };
    assert_eq!(from_now.next().await.unwrap(), nothing);
    world.appended(json!({ "events": vec![event("s", "T"); 3] })).await;
    assert_eq!(from_now.positions(3).await, [3, 4, 5]);
    assert_eq!(follower.positions(3).await, [3, 4, 5]);

    // A lost connection goes on where it was.
    let mut again = Follower::begin(&world, "after=1", Some("4")).await;
    assert_eq!(again.positions(1).await, [5]);
    let wrong = Request::get("/v1/events?follow=true").header("last-event-id", "x");
    let wrong = world.send(wrong.body(Body::empty()).unwrap()).await;
    assert_eq!((wrong.status.as_u16(), wrong.code()), (400, "bad_query"));
}

#[tokio::test]
async fn a_follower_gets_only_what_it_asks_for() {
    let world = World::new(&[]);
    let append = json!({ "events": [
        { "stream": "a-1", "type": "T", "tags": ["x"] },
        { "stream": "a-1", "type": "U" },
        { "stream": "b-1", "type": "T", "tags": ["x", "y"] },
        { "stream": "a-2", "type": "T" },
    ] });
    let mut followers = Vec::new();
    for (query, places) in [
        ("prefix=a-", vec![1, 2, 4]),
        ("types=T", vec![1, 3, 4]),
        ("types=T,U&tags=x", vec![1, 3]),
        ("query=%5B%7B%22types%22:%5B%22U%22%5D%7D,%7B%22tags%22:%5B%22y%22%5D%7D%5D", vec![2, 3]),
    ] {
        followers.push((Follower::begin(&world, query, None).await, places));
    }
    // Some of it is read from the store, and some as it comes.
    for round in 0..3 {
        world.appended(append.clone()).await;
        for (follower, places) in &mut followers {
            let expected: Vec<u64> = places.iter().map(|place| 4 * round + place).collect();
            assert_eq!(follower.positions(places.len()).await, expected);
        }
    }
}

#[tokio::test]
async fn two_hundred_followers_get_all_events_and_free_their_places() {
    const EVENTS: usize = 300;
    let world = World::new(&[]);
    let followers = (0..200).map(|_| Follower::begin(&world, "follow=true", None));
    let mut followers = join_all(followers).await;
    let count = async |count: usize| {
        let metrics = world.get("/metrics").await.body;
        metrics.as_str().unwrap().contains(&format!("handfast_event_followers {count}\n"))
    };
    assert!(count(200).await);
    // This one does not read until all is there. It holds up nobody.
    let mut slow = followers.pop().unwrap();
    let append = async {
        for _ in 0..EVENTS / 3 {
            world.appended(json!({ "events": vec![event("s", "T"); 3] })).await;
        }
    };
    let all: Vec<u64> = (1..=EVENTS as u64).collect();
    let read = join_all(followers.iter_mut().map(|follower| follower.positions(EVENTS)));
    let ((), read) = tokio::join!(append, read);
    assert!(read.iter().all(|positions| *positions == all));
    assert_eq!(slow.positions(EVENTS).await, all);
    drop(followers);
    assert!(count(1).await, "the places of those that hung up are free at once");
}

/// It has to read the store, since only the newest events are kept for followers.
#[tokio::test]
async fn a_follower_that_is_far_behind_misses_nothing() {
    let world = World::new(&[]);
    let mut slow = Follower::begin(&world, "follow=true", None).await;
    assert_eq!(slow.next().await.unwrap().id, Some(0));
    let data = "x".repeat(100_000);
    for _ in 0..30 {
        let event = json!({ "stream": "s", "type": "T", "data": data });
        world.appended(json!({ "events": vec![event; 10] })).await;
    }
    assert_eq!(slow.positions(300).await, (1..=300).collect::<Vec<u64>>());
}

#[tokio::test]
async fn followers_end_in_good_order_when_the_node_stops() {
    let world = World::new(&[]);
    world.appended(one("s", "T")).await;
    let mut follower = Follower::begin(&world, "follow=true", None).await;
    assert_eq!(follower.positions(1).await, [1]);
    let world = world.restart().await;
    assert_eq!(follower.next().await, None);
    let mut follower = Follower::begin(&world, "follow=true", Some("1")).await;
    world.appended(one("s", "T")).await;
    assert_eq!(follower.positions(1).await, [2]);
}

#[tokio::test]
async fn a_new_follower_does_not_get_deleted_events() {
    let world = World::new(&[]);
    let mut follower = Follower::begin(&world, "follow=true", None).await;
    world.appended(json!({ "events": [event("a", "T"), event("b", "T")] })).await;
    assert_eq!(follower.positions(2).await, [1, 2]);
    assert_eq!(world.post("/v1/streams/a:delete", "{}").await.status, 200);
    let mut late = Follower::begin(&world, "follow=true", None).await;
    assert_eq!(late.positions(1).await, [2]);
}

#[tokio::test]
async fn the_places_of_followers_are_limited() {
    let world = World::new(&[]);
    let follow = async || {
        let request = Request::get("/v1/events?follow=true").body(Body::empty()).unwrap();
        world.router.clone().oneshot(request).await.unwrap()
    };
    let mut followers = Vec::new();
    let refused = loop {
        let answer = follow().await;
        if answer.status() != 200 {
            break answer;
        }
        followers.push(answer);
        assert!(followers.len() <= 1_024);
    };
    assert_eq!(
        (refused.status().as_u16(), &refused.headers()["retry-after"]),
        (503, &"1".parse().unwrap())
    );
    followers.pop();
    assert_eq!(follow().await.status(), 200);
}
