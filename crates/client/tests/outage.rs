//! An application whose node is down: `start_without_node` and `fail_fast`.

use std::{future::pending, pin::pin, time::Duration};

use handfast_client::{
    Builder, Error, Handfast, Outcome, wire::GroupSettings, worker::WorkerError,
};
use handfast_testkit::{PATIENCE, free_address};
use serde_json::json;
use tokio::{
    io::AsyncReadExt as _,
    net::TcpListener,
    time::{advance, pause, resume, timeout},
};

use crate::{
    queue::booking,
    script::{Script, Step, answer, problem, transaction},
};

/// A client whose retries would outlast the test.
fn builder(address: &str) -> Builder {
    Handfast::builder(&format!("http://{address}")).timeout(Duration::from_secs(600))
}

async fn node_at(address: &str, steps: Vec<Step>) -> Script {
    Script::at(address.parse().unwrap(), steps).await
}

fn committed() -> Step {
    answer(200, transaction("committed", "committed"))
}

fn no_calls() -> Step {
    answer(200, json!({ "lease_ms": 10_000, "calls": [], "stop": [], "send_again": [] }))
}

async fn assert_unreachable<T>(call: impl Future<Output = Result<T, Error>>) {
    let result = timeout(PATIENCE, call).await.expect("it is not retried");
    assert!(matches!(result, Err(Error::Unreachable { .. })));
}

/// Lets the call make several attempts, on a clock that skips the pauses between them.
async fn assert_retries<T>(call: impl Future<Output = T>) {
    pause();
    assert!(timeout(Duration::from_millis(900), call).await.is_err(), "it has ended");
    resume();
}

#[tokio::test]
async fn a_worker_starts_without_the_node_unless_the_option_is_off() {
    let address = free_address();
    let hf = builder(&address).start_without_node(false).timeout(Duration::ZERO).build().unwrap();
    let started = hf.worker().saga(&booking()).start().await;
    assert!(matches!(started, Err(WorkerError::Client(Error::Unreachable { .. }))));

    let hf = builder(&address).build().unwrap();
    let worker = hf.worker().saga(&booking()).start().await.unwrap();
    assert!(worker.is_healthy() && !worker.is_ready());
    timeout(PATIENCE, worker.stop()).await.unwrap().unwrap();

    let mistaken = hf.worker().saga(&booking().queue_concurrency(0)).start().await;
    assert!(matches!(mistaken, Err(WorkerError::Client(Error::Setup(_)))));
}

#[tokio::test]
async fn a_worker_stores_its_saga_and_polls_once_the_node_is_back() {
    let address = free_address();
    let hf = builder(&address).fail_fast(true).build().unwrap();
    let saga = booking().queue_concurrency(5);
    let worker = hf.worker().saga(&saga).start().await.unwrap();

    let definition = json!(saga.definition().unwrap());
    let stored = answer(200, json!({ "definition": definition, "applied_at_ms": 1 }));
    let steps = vec![no_calls(), answer(200, json!([])), stored, Step::Silence];
    let heard = node_at(&address, steps).await.hears(4).await;
    assert_eq!(heard[2].body, definition);
    assert!(heard[3].line.starts_with("POST /v1/workers/workers:poll"));
    assert!(worker.is_ready());
}

#[tokio::test]
async fn a_definition_that_is_refused_later_ends_the_worker() {
    let address = free_address();
    let hf = builder(&address).build().unwrap();
    let worker = hf.worker().saga(&booking()).start().await.unwrap();

    let refusal = answer(400, problem(400, "bad_saga"));
    node_at(&address, vec![no_calls(), answer(200, json!([])), refusal]).await;
    timeout(PATIENCE, worker.ended()).await.unwrap();
    assert!(!worker.is_healthy());
    assert!(matches!(worker.stop().await, Err(WorkerError::Client(Error::BadRequest(_)))));
}

#[tokio::test]
async fn a_consumer_waits_for_the_node_and_ends_at_a_refusal() {
    for (creates, first_line) in [(true, "PUT /v1/groups/g "), (false, "POST /v1/groups/g:take")] {
        let address = free_address();
        let hf = builder(&address).timeout(Duration::ZERO).fail_fast(true).build().unwrap();
        let mut worker = hf.group("g").worker("");
        if creates {
            worker = worker.create_group(&GroupSettings::default());
        }
        let mut running = pin!(worker.run_until(pending(), async |_| Ok::<(), Error>(())));
        assert_retries(&mut running).await;

        let node = node_at(&address, vec![answer(400, problem(400, "bad_request"))]).await;
        assert!(matches!(timeout(PATIENCE, running).await, Ok(Err(Error::BadRequest(_)))));
        assert!(node.heard()[0].line.starts_with(first_line));
    }
}

#[tokio::test]
async fn calls_fail_fast_until_a_trial_finds_the_node() {
    let address = free_address();
    let hf = builder(&address).fail_fast(true).build().unwrap();
    assert_unreachable(booking().run(&hf, "t-1", &json!({}))).await;
    assert!(timeout(PATIENCE, hf.lock("l").acquire()).await.unwrap().is_err());

    // The clock stands still, so this attempt is the only trial of its second.
    pause();
    let frozen = crate::script::frozen();
    advance(Duration::from_secs(2)).await;
    assert_unreachable(hf.get("t-1")).await;
    let node = node_at(&address, vec![committed()]).await;
    assert_unreachable(hf.get("t-1")).await;
    assert!(node.heard().is_empty());

    advance(Duration::from_secs(1)).await;
    hf.get("t-1").await.unwrap();
    hf.get("t-1").await.unwrap();
    drop(frozen);
}

#[tokio::test]
async fn one_address_that_responds_keeps_calls_from_failing_fast() {
    let node = Script::new(vec![answer(503, problem(503, "standby")), committed()]).await;
    let hf = builder(&format!("{},{}", free_address(), node.url)).fail_fast(true).build().unwrap();
    hf.get("t-1").await.unwrap();
}

#[tokio::test]
async fn a_commit_keeps_its_retries() {
    let address = free_address();
    let hf = builder(&address).fail_fast(true).build().unwrap();
    assert_unreachable(hf.get("t-1")).await;
    let open = hf.opened("t-1");
    let mut commit = pin!(open.commit());
    assert_retries(&mut commit).await;

    node_at(&address, vec![committed()]).await;
    assert!(commit.await.unwrap().is_committed());
}

#[tokio::test]
async fn a_start_that_may_have_arrived_is_unknown() {
    let address = free_address();
    let listener = TcpListener::bind(&address).await.unwrap();
    let crash = async move {
        let (mut socket, _) = listener.accept().await.unwrap();
        drop(listener);
        socket.read_u8().await.unwrap();
    };
    let hf = builder(&address).timeout(Duration::from_millis(300)).fail_fast(true).build().unwrap();
    let (saga, input) = (booking(), json!({}));
    let (started, ()) = tokio::join!(saga.start(&hf, "t-1", &input), crash);
    assert!(matches!(started, Ok(Outcome::Unknown(_))));
}
