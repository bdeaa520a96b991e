//! Panics, errors and outages in a consumer's handler, at a real node.

use std::{
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use anyhow::Context as _;
use handfast_client::{Group, prelude::*, wire::FailingFilter};
use serde_json::json;
use sqlx::SqlitePool;
use tokio::{sync::Notify, time::timeout};

use crate::{
    decider::{name, node},
    logs::Logs,
};

/// A group that parks a key after one failure, and an event with its own key for each number.
async fn group_with(hf: &Handfast, name: &str, numbers: &[u8]) -> Group {
    let settings = json!({ "prefix": name, "retry": { "attempts": 1 } });
    let group = hf.group(name);
    group.create(&serde_json::from_value(settings).unwrap()).await.unwrap();
    let event = |number| NewEvent::new(format!("{name}-{number}"), "Counted", number).unwrap();
    let events = numbers.iter().map(event).collect();
    hf.append_events(&mut AppendEvents { events, ..AppendEvents::default() }).await.unwrap();
    group
}

async fn state_of(group: &Group) -> String {
    json!(group.get(&FailingFilter::default()).await.unwrap()).to_string()
}

async fn in_time<T>(work: impl Future<Output = T>) -> T {
    timeout(Duration::from_secs(60), work).await.unwrap()
}

#[tokio::test]
async fn a_panic_and_an_error_park_only_their_own_keys() {
    let Some(hf) = node() else { return };
    let (logs, name, done) = (Logs::capture(), name(), Notify::new());
    let group = group_with(&hf, &name, &[1, 2, 3]).await;
    let handler = async |taken: TakenEvent| match taken.event.data.read::<u8>()? {
        1 => panic!("out of paper"),
        2 => Err(std::io::Error::other("no such column")).context("db error"),
        _ => {
            done.notify_one();
            Ok(())
        }
    };
    in_time(group.worker("").parallel(1).run_until(done.notified(), handler)).await.unwrap();
    let (state, logged) = (state_of(&group).await, logs.lines_with(&name).concat());
    for reason in ["panic: out of paper", "db error: no such column"] {
        assert!(state.contains(reason) && logged.contains(reason), "{state} {logged}");
    }
}

#[tokio::test]
async fn a_spawned_consumer_reports_the_causes_of_any_error() {
    #[derive(Debug, thiserror::Error)]
    #[error("db error")]
    struct Terse(#[source] std::io::Error);

    let Some(hf) = node() else { return };
    let (group, called) = (group_with(&hf, &name(), &[1]).await, Arc::new(Notify::new()));
    let consumer =
        group.worker("").wait_for_database(&SqlitePool::connect(":memory:").await.unwrap());
    let consumer = consumer.consume_until(Arc::clone(&called).notified_owned(), async move |_| {
        called.notify_one();
        Err(Terse(std::io::Error::other("no such column")))
    });
    in_time(tokio::spawn(consumer)).await.unwrap().unwrap();
    let state = state_of(&group).await;
    assert!(state.contains("db error: no such column"), "{state}");
}

#[tokio::test]
async fn an_outage_uses_no_attempt_and_does_not_hold_up_the_end() {
    let Some(hf) = node() else { return };
    let (logs, name) = (Logs::capture(), name());
    let group = group_with(&hf, &name, &[1]).await;
    let closed = SqlitePool::connect(":memory:").await.unwrap();
    closed.close().await;
    let end =
        async { assert!(logs.first_line_with(&name).await.contains("waits for its database")) };
    let consumer = group.worker("").wait_for_database(&closed);
    in_time(consumer.run_until(end, async |_| closed.begin().await.map(drop))).await.unwrap();

    let (is_up, calls, done) =
        (Arc::new(AtomicBool::new(false)), AtomicUsize::new(0), Notify::new());
    let handler = async |_| {
        if calls.fetch_add(1, Relaxed) == 0 {
            return Err("the database is down");
        }
        done.notify_one();
        Ok(())
    };
    let consumer = group.worker("").wait_for(async move || is_up.swap(true, Relaxed));
    in_time(consumer.run_until(done.notified(), handler)).await.unwrap();
    let state = state_of(&group).await;
    assert!(calls.into_inner() == 2 && !state.contains("is down"), "{state}");
}
