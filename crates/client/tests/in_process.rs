//! A client whose requests go to a function.

use std::{future::ready, sync::Arc, time::Duration};

use axum::{body::Body, http::Response};
use futures_util::TryStreamExt as _;
use handfast_client::{Error, Handfast, Outcome, ServiceError, wire::EventFilter};
use parking_lot::Mutex;
use serde_json::json;
use tokio::sync::{mpsc, oneshot};

use crate::script::transaction;

fn failing(error: fn() -> ServiceError, timeout: Duration) -> Handfast {
    let service = move |_| ready(Err::<Response<Body>, _>(error()));
    Handfast::in_process(service).timeout(timeout).build().unwrap()
}

#[tokio::test]
async fn the_function_gets_the_request_and_its_response_is_read() {
    let builder = Handfast::in_process(|request| {
        assert_eq!(request.uri().path(), "/v1/transactions");
        assert_eq!(request.headers()["authorization"], "Bearer t");
        assert!(request.body().starts_with(br#"{"gid":"t-1""#));
        ready(Ok(Response::new(transaction("committed", "committed").to_string())))
    });
    let hf = builder.token("t").build().unwrap();
    assert!(hf.transaction("t-1").run().await.unwrap().is_committed());
}

#[tokio::test(start_paused = true)]
async fn a_closed_node_is_unreachable_and_not_waited_for() {
    let (hf, began) =
        (failing(|| ServiceError::Closed, Duration::MAX), tokio::time::Instant::now());
    assert!(matches!(hf.transaction("t-1").run().await, Err(Error::Unreachable { .. })));
    let followed = hf.follow_events(EventFilter::default()).try_next().await;
    assert!(matches!(followed, Err(Error::Unreachable { .. })));
    assert!(hf.lock("l").acquire().await.is_err());
    let worker = hf.group("g").worker("w");
    let ended = worker.run_until(std::future::pending(), async |_| Ok::<_, String>(())).await;
    assert!(matches!(ended, Err(Error::Unreachable { .. })));
    assert_eq!(began.elapsed(), Duration::ZERO);
}

#[tokio::test(start_paused = true)]
async fn a_lost_response_leaves_the_outcome_unknown() {
    let hf = failing(|| ServiceError::Lost("it broke".into()), Duration::ZERO);
    let outcome = hf.transaction("t-1").run().await.unwrap();
    assert!(matches!(outcome, Outcome::Unknown(unknown) if unknown.why == "it broke"));
}

#[tokio::test]
async fn a_call_that_is_dropped_drops_the_work_of_the_function() {
    let (began, mut begun) = mpsc::unbounded_channel();
    let builder = Handfast::in_process(move |_| {
        let (alive, ended) = oneshot::channel::<Response<Body>>();
        began.send(alive).unwrap();
        async { Ok(ended.await.unwrap()) }
    });
    let hf = builder.build().unwrap();
    let work = tokio::select! {
        _ = hf.get("t-1") => panic!("nothing was answered"),
        work = begun.recv() => work.unwrap(),
    };
    assert!(work.is_closed());
}

#[tokio::test]
async fn a_worker_handles_events_for_which_it_has_waited_longer_than_their_lease() {
    let event = json!({ "position": 1, "stream": "s", "version": 1, "at_ms": 1, "type": "T" });
    let events = json!([{ "key": "s", "tries": 0, "event": event }]);
    let taken =
        Arc::new(Mutex::new(vec![json!({ "lease": "1", "lease_ms": 5, "events": events })]));
    let builder = Handfast::in_process(move |request| {
        let answer = match request.uri().path().ends_with(":take") {
            true => taken.lock().pop().unwrap_or(json!({ "events": [] })),
            false => json!({ "lease_ms": 600_000 }),
        };
        async move {
            tokio::time::sleep(Duration::from_millis(20)).await;
            Ok(Response::new(answer.to_string()))
        }
    });
    let (handled, mut positions) = mpsc::unbounded_channel();
    let worker = builder.build().unwrap().group("g").worker("w");
    let end = tokio::time::sleep(Duration::from_secs(60));
    tokio::select! {
        ended = worker.run_until(end, async |taken| handled.send(taken.event.position)) => {
            panic!("nothing was handled: {ended:?}")
        }
        position = positions.recv() => assert_eq!(position, Some(1)),
    }
}
