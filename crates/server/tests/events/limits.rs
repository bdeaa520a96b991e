//! No request takes all the memory or all the time of a node.

use std::{
    convert::Infallible,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
};

use axum::{
    body::{Body, Bytes},
    http::Request,
};
use futures_util::{StreamExt as _, future::join_all, stream};
use serde_json::{Value as Json, json};
use tower::ServiceExt as _;

use super::one;
use crate::requests::{World, post};

const MEMORY: (&str, &str) = ("limits.memory_bytes_max", "16777216");

fn long_append() -> Json {
    json!({ "events": [{ "stream": "s", "type": "T", "data": "x".repeat(1_000_000) }] })
}

#[tokio::test]
async fn long_bodies_wait_for_memory_and_short_ones_do_not() {
    let world = World::new(&[MEMORY]);
    let (text, read) = (Bytes::from(long_append().to_string()), Arc::new(AtomicUsize::new(0)));
    let (go, gone) = tokio::sync::watch::channel(false);
    let append = |_: usize| {
        let (rest, read, mut gone) = (text.slice(20_000..), Arc::clone(&read), gone.clone());
        let rest = async move {
            read.fetch_add(1, Relaxed);
            gone.changed().await.unwrap();
            rest
        };
        let pieces = stream::iter([text.slice(..20_000)]).chain(stream::once(rest));
        let request = Request::post("/v1/events:append").header("content-type", "application/json");
        world.send(request.body(Body::from_stream(pieces.map(Ok::<_, Infallible>))).unwrap())
    };
    let meanwhile = async {
        while read.load(Relaxed) == 0 {
            tokio::task::yield_now().await;
        }
        world.appended(one("short", "T")).await;
        assert_eq!(read.load(Relaxed), 1, "a body of unknown length may be the longest");
        go.send(true).unwrap();
    };
    let (answers, ()) = tokio::join!(join_all((0..10).map(append)), meanwhile);
    assert!(answers.iter().all(|answer| answer.status == 200));
}

#[tokio::test]
async fn responses_that_nobody_reads_count_in_the_budget() {
    let world = World::new(&[MEMORY]);
    world.appended(long_append()).await;
    let mut unread = Vec::new();
    for _ in 0..20 {
        let request = Request::get("/v1/events").body(Body::empty()).unwrap();
        unread.push(world.router.clone().oneshot(request).await.unwrap());
    }
    let statuses: Vec<_> = unread.iter().map(|response| response.status().as_u16()).collect();
    assert_eq!(statuses, [&[200; 16][..], &[503; 4]].concat());
    world.appended(one("short", "T")).await;
    drop(unread);
    assert_eq!(world.get("/v1/events").await.status, 200);
}

#[tokio::test]
async fn a_long_search_ends_with_its_caller_or_with_the_node() {
    let world = World::new(&[]);
    let tagged = |n: u32| json!({ "stream": "s", "type": "T", "tags": [format!("t{}", n % 2)] });
    for _ in 0..10 {
        world.appended(json!({ "events": (0..1_000).map(tagged).collect::<Vec<_>>() })).await;
    }
    let append = |checks: usize, queries: usize| {
        let check = json!({ "query": vec![json!({ "tags": ["t0", "t1"] }); queries] });
        json!({ "events": [tagged(0)], "checks": vec![check; checks] })
    };
    let endless = || {
        let (router, append) = (world.router.clone(), append(1_000, 32));
        tokio::spawn(async move { post(&router, "/v1/events:append", append).await })
    };
    // It has begun when a later one is answered.
    let left = endless();
    world.appended(append(1, 1)).await;
    left.abort();
    // It is slow, too, and needs the turn of the other one.
    world.appended(append(20, 1)).await;
    let stopped = endless();
    world.appended(append(1, 1)).await;
    let world = world.restart().await;
    assert_eq!(stopped.await.unwrap().status, 503);
    assert_eq!(world.positions("after=10000").await.1, 10_003);
}
