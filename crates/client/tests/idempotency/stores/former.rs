//! Keys that were stored under a request's former caller.

use handfast_client::{
    idempotency::{Begun, Run, Store},
    wire::{BeginKey, IfUnknown, KeyEnd},
};

use super::cases::{begin, key, looking, response, running};

fn of(caller: &str, former: &str, request: BeginKey) -> BeginKey {
    BeginKey { caller: Some(caller.into()), former_caller: Some(former.into()), ..request }
}

async fn run_once<S: Store>(store: &S, key: &str, request: BeginKey, body: &str) {
    let run = running(store.begin(key, request).await.unwrap());
    store.complete(run, KeyEnd::Done, Some(response(body))).await.unwrap();
}

/// The stored body, or the kind of any other result.
async fn result<S: Store>(store: &S, key: &str, request: BeginKey) -> String {
    match store.begin(key, request).await.unwrap() {
        Begun::Done(replay) => replay.response.body,
        other => format!("{:?}", other.map(drop)),
    }
}

pub async fn former_caller<S: Store>(store: S) {
    let key = key("former");
    run_once(&store, &key, of("bob", "somebody", begin("5")), "bob's").await;
    run_once(&store, &key, begin("5"), "old").await;
    for (request, wanted) in [
        (of("ann", "somebody", begin("5")), "old"),
        (of("ann", "somebody", looking()), "old"),
        (BeginKey { caller: None, ..of("", "somebody", begin("5")) }, "old"),
        (of("ann", "somebody", begin("6")), r#"Differs(["body"])"#),
        (of("bob", "somebody", begin("5")), "bob's"),
        (of("bob", "renewed", begin("5")), "bob's"),
        (of("ann", "renewed", looking()), "Absent"),
    ] {
        assert_eq!(result(&store, &key, request.clone()).await, wanted, "{request:?}");
    }
}

pub async fn former_nobody<S: Store>(store: S) {
    let key = key("nobody");
    let of_nobody = BeginKey { caller: None, ..begin("5") };
    let rejected = running(store.begin(&key, of_nobody.clone()).await.unwrap());
    store.complete(rejected, KeyEnd::Retry, None).await.unwrap();
    run_once(&store, &key, of("eve", "", begin("5")), "eve's").await;
    run_once(&store, &key, of_nobody, "anybody's").await;
    run_once(&store, &key, of("bob", "", begin("6")), "bob's").await;
    for (request, wanted) in [
        (of("ann", "", begin("5")), "Unknown"),
        (of("ann", "", BeginKey { if_unknown: IfUnknown::Run, ..begin("5") }), "Unknown"),
        (of("ann", "", looking()), "Unknown"),
        (of("bob", "", begin("6")), "bob's"),
        (of("eve", "", begin("5")), "eve's"),
    ] {
        assert_eq!(result(&store, &key, request.clone()).await, wanted, "{request:?}");
    }
}

/// A request that failed halfway goes on with its steps, and with their keys.
pub async fn former_steps<S: Store<Run = Run>>(store: S) {
    type Failure = Box<dyn std::error::Error>;
    let key = key("steps");
    let first = running(store.begin(&key, begin("5")).await.unwrap());
    first.step("charge", async |_| Ok::<_, Failure>(1)).await.unwrap();
    let of_next_step = first.key("book");
    store.complete(first, KeyEnd::Retry, None).await.unwrap();
    let second = running(store.begin(&key, of("ann", "somebody", begin("5"))).await.unwrap());
    assert_eq!(second.step("charge", async |_| Ok::<_, Failure>(2)).await.unwrap(), 1);
    assert_eq!(second.key("book"), of_next_step);
}
