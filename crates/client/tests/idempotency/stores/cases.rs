//! What every store must do, by its contract.

use std::{
    collections::BTreeMap,
    sync::atomic::{AtomicU64, Ordering::Relaxed},
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use handfast_client::{
    idempotency::{Begun, Rule, Store},
    wire::{BeginKey, IfUnknown, KeyEnd, KeyReplay, StoredResponse},
};
use tokio::task::JoinSet;
use uuid::Uuid;

use crate::idempotency::kit::{Count, SOON, post, service};

/// A key that no other test uses.
pub fn key(case: &str) -> String {
    static NUMBER: AtomicU64 = AtomicU64::new(0);
    format!("{case} /?#%+ {}/{}", std::process::id(), NUMBER.fetch_add(1, Relaxed))
}

/// A request. It waits, but not for the lease of another run.
pub fn begin(body: &str) -> BeginKey {
    BeginKey {
        fingerprint: BTreeMap::from([
            ("body".into(), format!("plain:{body}")),
            ("path".into(), "plain:/payments".into()),
        ]),
        caller: Some("somebody".into()),
        wait_ms: Some(SOON.as_millis() as u64),
        ..BeginKey::default()
    }
}

fn at_once(body: &str) -> BeginKey {
    BeginKey { wait_ms: None, ..begin(body) }
}

/// A look at the key of [`begin`].
pub fn looking() -> BeginKey {
    looking_at("/payments")
}

fn looking_at(path: &str) -> BeginKey {
    let fingerprint = BTreeMap::from([("path".into(), format!("plain:{path}"))]);
    BeginKey { look: true, fingerprint, ..begin("") }
}

pub fn response(body: &str) -> StoredResponse {
    StoredResponse {
        status: 201,
        headers: BTreeMap::from([("location".into(), "/payments/\"1\"".into())]),
        body: body.into(),
        ..StoredResponse::default()
    }
}

pub fn running<R>(begun: Begun<R>) -> R {
    match begun {
        Begun::Running(run) => run,
        other => panic!("it does not run: {:?}", other.map(drop)),
    }
}

fn done<R>(begun: Begun<R>) -> KeyReplay {
    match begun {
        Begun::Done(replay) => replay,
        other => panic!("it was not done: {:?}", other.map(drop)),
    }
}

/// Two hundred equal requests to two services have one effect and one answer.
pub async fn one_effect<S: Store>(store: S) {
    let key = Uuid::now_v7().to_string();
    let count = Count::default();
    let services = [(); 2].map(|()| service(store.clone(), Rule::default(), count.clone()));
    let mut sent = JoinSet::new();
    for number in 0..200 {
        let (app, key) = (services[number % 2].clone(), key.clone());
        sent.spawn(async move { post(&app, &key, "{}").await });
    }
    let answers = sent.join_all().await;
    assert!(answers.iter().all(|answer| (answer.status, answer.text()) == (200, "1")));
    assert_eq!(answers.iter().filter(|answer| !answer.is_replay()).count(), 1);
    assert_eq!(count.get(), 1);
}

/// Of fifty requests at once, one runs, and all others get its answer.
pub async fn one_run<S: Store>(store: S) {
    let key = key("one_run");
    let mut requests = JoinSet::new();
    for number in 0..50 {
        let (store, key) = (store.clone(), key.clone());
        requests.spawn(async move {
            match store.begin(&key, begin("a")).await.unwrap() {
                Begun::Running(run) => {
                    let answer = response(&number.to_string());
                    store.complete(run, KeyEnd::Done, Some(answer.clone())).await.unwrap();
                    (true, answer)
                }
                begun => (false, done(begun).response),
            }
        });
    }
    let answers = requests.join_all().await;
    assert_eq!(answers.iter().filter(|(has_run, _)| *has_run).count(), 1);
    assert!(answers.iter().all(|(_, answer)| *answer == answers[0].1), "{answers:?}");
}

pub async fn replay<S: Store>(store: S) {
    let key = key("replay");
    let retain = Duration::from_secs(3_600);
    let begin = BeginKey { retain_ms: Some(retain.as_millis() as u64), ..begin("a") };
    let run = running(store.begin(&key, begin.clone()).await.unwrap());
    let large = response(&"é\"\\\n\0 ".repeat(100_000));
    store.complete(run, KeyEnd::Done, Some(large.clone())).await.unwrap();
    let replay = done(store.begin(&key, begin).await.unwrap());
    assert_eq!(replay.response, large);
    let kept = Duration::from_millis(replay.expires_at_ms - replay.done_at_ms);
    assert!(kept >= retain && kept - retain < SOON, "{kept:?}");
    let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap();
    assert!(now.abs_diff(Duration::from_millis(replay.done_at_ms)) < SOON);
}

/// A failure for good is an answer like any other.
pub async fn failed<S: Store>(store: S) {
    let key = key("failed");
    let run = running(store.begin(&key, begin("a")).await.unwrap());
    let answer = StoredResponse { status: 402, omitted: true, ..StoredResponse::default() };
    store.complete(run, KeyEnd::Failed, Some(answer.clone())).await.unwrap();
    assert_eq!(done(store.begin(&key, begin("a")).await.unwrap()).response, answer);
}

pub async fn waits<S: Store>(store: S) {
    let key = key("waits");
    let run = running(store.begin(&key, begin("a")).await.unwrap());
    assert!(matches!(store.begin(&key, at_once("a")).await.unwrap(), Begun::Busy));
    let wait = Duration::from_millis(100);
    let short = BeginKey { wait_ms: Some(wait.as_millis() as u64), ..begin("a") };
    let started = Instant::now();
    assert!(matches!(store.begin(&key, short).await.unwrap(), Begun::Busy));
    assert!(started.elapsed() >= wait);
    let waiting = tokio::spawn({
        let (store, key) = (store.clone(), key.clone());
        async move { done(store.begin(&key, begin("a")).await.unwrap()) }
    });
    store.complete(run, KeyEnd::Done, Some(response("b"))).await.unwrap();
    assert_eq!(waiting.await.unwrap().response.body, "b");
}

pub async fn differing<S: Store>(store: S) {
    let key = key("differing");
    let run = running(store.begin(&key, begin("a")).await.unwrap());
    store.complete(run, KeyEnd::Done, Some(response("b"))).await.unwrap();
    match store.begin(&key, begin("other")).await.unwrap() {
        Begun::Differs(parts) => assert_eq!(parts, ["body"]),
        other => panic!("{:?}", other.map(drop)),
    }
    // Digests of another algorithm are not compared.
    let mut later = begin("a");
    later.fingerprint.insert("body".into(), "new:a".into());
    assert_eq!(done(store.begin(&key, later).await.unwrap()).response.body, "b");
}

pub async fn callers<S: Store>(store: S) {
    let key = key("callers");
    let of = |caller: Option<&str>| BeginKey { caller: caller.map(Into::into), ..begin("a") };
    for caller in [Some("one"), Some("other"), None] {
        let run = running(store.begin(&key, of(caller)).await.unwrap());
        let answer = Some(response(&format!("{caller:?}")));
        store.complete(run, KeyEnd::Done, answer).await.unwrap();
    }
    let answer = done(store.begin(&key, of(Some("one"))).await.unwrap()).response;
    assert_eq!(answer.body, "Some(\"one\")");
}

pub async fn retry<S: Store>(store: S) {
    let key = key("retry");
    let run = running(store.begin(&key, begin("a")).await.unwrap());
    store.complete(run, KeyEnd::Retry, None).await.unwrap();
    let run = running(store.begin(&key, begin("a")).await.unwrap());
    store.complete(run, KeyEnd::Done, Some(response("b"))).await.unwrap();
    assert_eq!(done(store.begin(&key, begin("a")).await.unwrap()).response.body, "b");
}

/// Nothing is left of a request that may be tried again, so it can be corrected.
pub async fn corrected<S: Store>(store: S) {
    let key = key("corrected");
    let run = running(store.begin(&key, begin("wrong")).await.unwrap());
    store.complete(run, KeyEnd::Retry, None).await.unwrap();
    let run = running(store.begin(&key, begin("right")).await.unwrap());
    store.complete(run, KeyEnd::Done, Some(response("b"))).await.unwrap();
    assert!(matches!(store.begin(&key, begin("wrong")).await.unwrap(), Begun::Differs(_)));
}

/// The work of an atomic store is rolled back, so nothing is unknown there.
pub async fn unknown<S: Store>(store: S) {
    let key = key("unknown");
    let run = running(store.begin(&key, begin("a")).await.unwrap());
    store.complete(run, KeyEnd::Unknown, None).await.unwrap();
    if !S::ATOMIC {
        let refuse = BeginKey { if_unknown: IfUnknown::Refuse, ..begin("a") };
        assert!(matches!(store.begin(&key, refuse).await.unwrap(), Begun::Unknown));
    }
    let run = running(store.begin(&key, begin("a")).await.unwrap());
    store.complete(run, KeyEnd::Done, Some(response("b"))).await.unwrap();
}

/// A look says what became of a request. It begins no run, and does not wait.
pub async fn look<S: Store>(store: S) {
    let key = key("look");
    let look = async || store.begin(&key, looking()).await.unwrap();
    for _ in 0..2 {
        assert!(matches!(look().await, Begun::Absent));
    }
    let run = running(store.begin(&key, at_once("a")).await.unwrap());
    let started = Instant::now();
    assert!(matches!(look().await, Begun::Busy) && started.elapsed() < SOON);
    store.complete(run, KeyEnd::Retry, None).await.unwrap();
    assert!(matches!(look().await, Begun::Absent));
    let run = running(store.begin(&key, at_once("a")).await.unwrap());
    store.complete(run, KeyEnd::Done, Some(response("b"))).await.unwrap();
    let (seen, replay) = (done(look().await), done(store.begin(&key, begin("a")).await.unwrap()));
    assert_eq!((seen.response, seen.done_at_ms), (replay.response, replay.done_at_ms));
    assert!(seen.expires_at_ms.abs_diff(replay.expires_at_ms) < 1_000);
}

/// A look shows an answer only if the parts that it has are those of the request.
pub async fn look_elsewhere<S: Store>(store: S) {
    let key = key("look_elsewhere");
    let run = running(store.begin(&key, begin("a")).await.unwrap());
    store.complete(run, KeyEnd::Done, Some(response("b"))).await.unwrap();
    assert!(matches!(store.begin(&key, looking()).await.unwrap(), Begun::Done(_)));
    let other = store.begin(&key, looking_at("/reports")).await.unwrap();
    assert!(matches!(other, Begun::Differs(parts) if parts == ["path"]));
}
