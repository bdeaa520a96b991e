//! The limits of steps, and functions that ask to be called later.

use std::{
    io,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::Relaxed},
    },
    time::Duration,
};

use handfast_client::{
    Handfast,
    wire::OnExhausted,
    worker::{Context, Failure, RetryLater, Saga},
};
use serde_json::{Value, json};

use super::runs::ONCE;
use crate::decider::{name, node};

async fn nothing(_: Context<Value>) -> Result<(), Failure> {
    Ok(())
}

/// Starts and stops a worker, and returns the options of the steps that the node then has.
async fn deploy(hf: &Handfast, saga: &Saga<Value>) -> Value {
    hf.worker().saga(saga).start().await.unwrap().stop().await.unwrap();
    let stored = hf.sagas().get(&saga.definition().unwrap().name, None).await.unwrap();
    json!(stored.definition)["defaults"]["steps"].take()
}

#[tokio::test]
async fn a_worker_adds_changes_and_removes_limits_without_a_new_version() {
    let Some(hf) = node() else { return };
    let name = name();
    let limited = |calls| {
        let mut saga = Saga::new(&name, 1);
        let charge = saga.external("charge", nothing).on_exhausted(OnExhausted::Pause);
        charge.limit_concurrency(calls).limit_rate("5/s");
        saga.after_commit("mail", nothing).limit_rate("100/m");
        saga
    };
    let mut unlimited = Saga::new(&name, 1);
    unlimited.external("charge", nothing).on_exhausted(OnExhausted::Pause);
    unlimited.after_commit("mail", nothing);
    let without_limits = json!({ "charge": { "on_exhausted": "pause" } });

    assert_eq!(deploy(&hf, &unlimited).await, without_limits);
    for calls in [3, 4] {
        let limit = json!({ "concurrency": calls, "rate": "5/s" });
        let expected = json!({
            "charge": { "on_exhausted": "pause", "limit": limit },
            "mail": { "limit": { "rate": "100/m" } },
        });
        assert_eq!(deploy(&hf, &limited(calls)).await, expected);
    }
    assert_eq!(deploy(&hf, &unlimited).await, without_limits);
}

#[tokio::test]
async fn retrying_later_uses_no_attempt_however_it_is_wrapped() {
    #[derive(Debug, thiserror::Error)]
    enum Wrapper {
        #[error("the provider is busy")]
        Cause(#[source] RetryLater),
        #[error(transparent)]
        Transparent(RetryLater),
    }
    let Some(hf) = node() else { return };
    let (mut saga, calls) = (Saga::<Value>::new(&name(), 1), Arc::new(AtomicUsize::new(0)));
    let charge = saga.external("charge", async move |_| {
        let later = RetryLater::new(Duration::ZERO);
        match calls.fetch_add(1, Relaxed) {
            0 => Err(later.into()),
            1 => Err(Wrapper::Cause(later).into()),
            2 => Err(Wrapper::Transparent(later).into()),
            3 => Err(io::Error::other(later).into()),
            earlier_calls => Ok(earlier_calls),
        }
    });
    let charge = charge.retry(ONCE).output();
    let worker = hf.worker().saga(&saga).start().await.unwrap();
    let outcome = saga.run(&hf, None, &json!({})).await.unwrap();
    worker.stop().await.unwrap();
    assert_eq!(charge.of(&outcome).unwrap(), 4);
}

#[test]
fn a_request_to_retry_later_shows_its_reason_and_time_without_a_stack() {
    let failure = Failure::from(RetryLater::new(Duration::from_secs(30)).message("no quota"));
    assert_eq!(format!("{failure:?}"), "RetryLater: no quota: retry after 30s");
}
