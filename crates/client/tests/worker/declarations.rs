//! Mistakes that are found without a node.

use std::time::Duration;

use handfast_client::{
    Error, Handfast,
    wire::{Isolation, OnExhausted},
    worker::{Context, Failure, Output, Saga, WorkerError},
};
use serde::{Deserialize, Serialize};

#[derive(Serialize, Deserialize)]
struct Order {
    price: f64,
}

async fn nothing(_: Context<Order>) -> Result<(), Failure> {
    Ok(())
}

fn mistake(declare: impl FnOnce(&mut Saga<Order>)) -> String {
    let mut saga = Saga::new("order", 1);
    saga.external("first", nothing);
    declare(&mut saga);
    saga.definition().unwrap_err().to_string()
}

fn without_node() -> Handfast {
    let closed =
        |_| async { Err::<hyper::Response<String>, _>(handfast_client::ServiceError::Closed) };
    Handfast::in_process(closed).build().unwrap()
}

#[test]
fn a_mistake_names_its_saga_its_step_and_the_cure() {
    let later = Output::<()>::named("later");
    let cases = [
        (mistake(|saga| _ = saga.external("first", nothing)), "two branches are named `first`"),
        (mistake(|saga| _ = saga.external("a/b", nothing)), "the name `a/b` must be"),
        (mistake(|saga| _ = saga.external("a", nothing).needs(later)), "`later`, which is no"),
        (mistake(|saga| _ = saga.external("a", nothing).concurrency(0)), "from 1 to 4096"),
        (
            mistake(|saga| _ = saga.external("a", nothing).undo(async |_, _| Ok(())).no_return()),
            "its undo would never run",
        ),
        (
            mistake(|saga| _ = saga.external("a", nothing).undo_timeout(Duration::from_secs(1))),
            "`a` has no undo",
        ),
        (
            mistake(|saga| _ = saga.after_commit("a", nothing).on_exhausted(OnExhausted::Pause)),
            "`a` is no step",
        ),
        (
            mistake(|saga| _ = saga.external("a", nothing).isolation(Isolation::Serializable)),
            "`a` runs in no transaction",
        ),
    ];
    for (message, part) in cases {
        assert!(message.contains("saga order@1: ") && message.contains(part), "{message}");
    }
}

#[tokio::test]
async fn an_input_that_json_would_change_is_not_sent() {
    let saga = Saga::new("order", 1);
    let error = saga.start(&without_node(), "g", &Order { price: f64::NAN }).await.unwrap_err();
    assert!(matches!(error, Error::Setup(_)), "{error}");
}

#[tokio::test]
async fn a_worker_refuses_a_saga_twice_and_does_not_wait_for_a_closed_node() {
    let (hf, saga) = (without_node(), Saga::<Order>::new("order", 1));
    let twice = hf.worker().saga(&saga).saga(&saga).start().await.err().unwrap();
    assert!(matches!(twice, WorkerError::Client(Error::Setup(_))), "{twice}");
    let closed = hf.worker().saga(&saga).run_until(std::future::pending()).await.unwrap_err();
    assert!(matches!(closed, WorkerError::Client(Error::Unreachable { .. })), "{closed}");
}
