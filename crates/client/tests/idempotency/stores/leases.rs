//! What systems with leases must do besides. Nothing renews a lease here by itself.

use std::time::Duration;

use handfast_client::{
    idempotency::{Begun, StoreError, system::KeySystem},
    wire::{BeginKey, IfUnknown, KeyEnd, KeyRun, RecoveryPoint},
};
use serde_json::json;
use tokio::time::sleep;

use super::cases::{begin, key, looking, response, running};

const LEASE: Duration = Duration::from_millis(500);

fn short(if_unknown: IfUnknown) -> BeginKey {
    BeginKey { lease_ms: Some(LEASE.as_millis() as u64), if_unknown, ..begin("a") }
}

fn point(name: &str) -> RecoveryPoint {
    RecoveryPoint { name: name.into(), data: json!({ "of": [name, 1.5, null] }) }
}

/// Another run takes over when the lease has ended. After that, the late one changes nothing.
pub async fn late_run<S: KeySystem>(store: S) {
    let key = key("late_run");
    let late: KeyRun = running(store.begin(&key, short(IfUnknown::Run)).await.unwrap());
    // It waits for the end of the lease.
    let new = running(store.begin(&key, begin("a")).await.unwrap());
    assert_eq!((late.attempt, new.attempt), (1, 2));
    let is_late = |result| assert!(matches!(result, Err(StoreError::Superseded)), "{result:?}");
    is_late(store.renew(&key, &late).await);
    is_late(store.checkpoint(&key, &late, point("one")).await);
    is_late(store.complete(&key, &late, KeyEnd::Done, Some(response("late"))).await);
    store.complete(&key, &new, KeyEnd::Done, Some(response("new"))).await.unwrap();
    is_late(store.complete(&key, &late, KeyEnd::Done, Some(response("late"))).await);
    match store.begin(&key, begin("a")).await.unwrap() {
        Begun::Done(replay) => assert_eq!(replay.response.body, "new"),
        other => panic!("{other:?}"),
    }
}

/// Nobody has taken over, so the late run can still say what became of the request.
pub async fn late_end<S: KeySystem>(store: S) {
    let key = key("late_end");
    let late = running(store.begin(&key, short(IfUnknown::Run)).await.unwrap());
    let begun = store.begin(&key, short(IfUnknown::Refuse)).await.unwrap();
    assert!(matches!(begun, Begun::Unknown), "{begun:?}");
    store.complete(&key, &late, KeyEnd::Done, Some(response("b"))).await.unwrap();
    let begun = store.begin(&key, short(IfUnknown::Refuse)).await.unwrap();
    assert!(matches!(begun, Begun::Done(_)), "{begun:?}");
}

pub async fn renewal<S: KeySystem>(store: S) {
    let key = key("renewal");
    let run = running(store.begin(&key, short(IfUnknown::Run)).await.unwrap());
    for _ in 0..4 {
        sleep(LEASE / 3).await;
        store.renew(&key, &run).await.unwrap();
    }
    let other = BeginKey { wait_ms: None, ..begin("a") };
    assert!(matches!(store.begin(&key, other).await.unwrap(), Begun::Busy));
    store.complete(&key, &run, KeyEnd::Done, Some(response("b"))).await.unwrap();
}

/// The next run gets the steps that have a result, in their order.
pub async fn steps<S: KeySystem>(store: S) {
    let key = key("steps");
    let run = running(store.begin(&key, begin("a")).await.unwrap());
    assert!(run.points.is_empty());
    let points = ["two", "one", "step 3 \"é\""].map(point);
    for point in &points {
        store.checkpoint(&key, &run, point.clone()).await.unwrap();
        // Its answer was lost.
        store.checkpoint(&key, &run, point.clone()).await.unwrap();
    }
    store.complete(&key, &run, KeyEnd::Retry, None).await.unwrap();
    // A part of it is done, so it must be the same request.
    assert!(matches!(store.begin(&key, begin("other")).await.unwrap(), Begun::Differs(_)));
    let next = running(store.begin(&key, begin("a")).await.unwrap());
    assert_eq!(next.points, points);
    store.complete(&key, &next, KeyEnd::Done, Some(response("b"))).await.unwrap();
}

pub async fn repeated_end<S: KeySystem>(store: S) {
    let key = key("repeated_end");
    let run = running(store.begin(&key, begin("a")).await.unwrap());
    for _ in 0..2 {
        store.complete(&key, &run, KeyEnd::Done, Some(response("b"))).await.unwrap();
    }
    let other = store.complete(&key, &run, KeyEnd::Retry, None).await;
    assert!(other.is_err());
}

/// A look leaves the fingerprint, the steps and the number of runs as they are.
pub async fn late_look<S: KeySystem>(store: S) {
    let key = key("late_look");
    let late = running(store.begin(&key, short(IfUnknown::Run)).await.unwrap());
    store.checkpoint(&key, &late, point("one")).await.unwrap();
    // It waits for the end of the lease.
    store.begin(&key, short(IfUnknown::Refuse)).await.unwrap();
    assert!(matches!(store.begin(&key, looking()).await.unwrap(), Begun::Unknown));
    store.complete(&key, &late, KeyEnd::Retry, None).await.unwrap();
    assert!(matches!(store.begin(&key, looking()).await.unwrap(), Begun::Absent));
    assert!(matches!(store.begin(&key, begin("other")).await.unwrap(), Begun::Differs(_)));
    let next = running(store.begin(&key, begin("a")).await.unwrap());
    assert_eq!((next.attempt, next.points), (2, vec![point("one")]));
}

/// A run that does nothing says nothing about the unknown run before it.
pub async fn stays_unknown<S: KeySystem>(store: S) {
    let key = key("stays_unknown");
    for end in [KeyEnd::Unknown, KeyEnd::Retry, KeyEnd::Retry] {
        let run = running(store.begin(&key, begin("a")).await.unwrap());
        for _ in 0..2 {
            store.complete(&key, &run, end, None).await.unwrap();
        }
        assert!(matches!(store.begin(&key, looking()).await.unwrap(), Begun::Unknown), "{end:?}");
        assert!(matches!(store.begin(&key, begin("b")).await.unwrap(), Begun::Differs(_)));
    }
    let run = running(store.begin(&key, begin("a")).await.unwrap());
    store.complete(&key, &run, KeyEnd::Done, Some(response("b"))).await.unwrap();
    assert!(matches!(store.begin(&key, looking()).await.unwrap(), Begun::Done(_)));
}

/// The same after a lease. Without an unknown run, a request that is not done stays so.
pub async fn stays_unknown_after_a_lease<S: KeySystem>(store: S) {
    let key = key("stays_unknown_after_a_lease");
    for _ in 0..2 {
        let run = running(store.begin(&key, begin("a")).await.unwrap());
        store.complete(&key, &run, KeyEnd::Retry, None).await.unwrap();
        assert!(matches!(store.begin(&key, looking()).await.unwrap(), Begun::Absent));
    }
    running(store.begin(&key, short(IfUnknown::Run)).await.unwrap());
    let next = running(store.begin(&key, begin("a")).await.unwrap());
    store.complete(&key, &next, KeyEnd::Retry, None).await.unwrap();
    assert!(matches!(store.begin(&key, looking()).await.unwrap(), Begun::Unknown));
}
