//! Locks of a scripted node: what is sent, and what comes of every answer.

use std::time::Duration;

use handfast_client::{
    Error,
    lock::system::{NotGranted, NotHeld},
    wire::{LockFilter, LockMode, Permits},
};
use serde_json::{Value, json};
use tokio::time::advance;

use crate::script::{Script, Step, answer, busy, frozen, problem};

fn lease(name: &str) -> Step {
    let (ttl_ms, waited_ms) = (9_000, 0);
    answer(
        200,
        json!({ "lease": name, "lock": "a", "token": 7, "ttl_ms": ttl_ms, "waited_ms": waited_ms }),
    )
}

fn released() -> Step {
    Step::Answer(204, "", String::new())
}

fn refused(status: u16, code: &str) -> Step {
    answer(status, problem(status, code))
}

#[tokio::test]
async fn a_lock_is_asked_for_as_the_builder_says() {
    let node = Script::new(vec![lease("l"), lease("m"), lease("n"), released()]).await;
    let client = node.client();
    let (ttl, delay) = (Duration::from_secs(9), Duration::from_secs(2));
    let wait = Duration::from_secs(3);
    let lock = client.lock("orders/42").ttl(ttl).wait(wait).delay(delay).permits(2, 5).owner("w");
    let held = lock.acquire().await.unwrap();
    assert_eq!(held.token(), 7);
    let nested = held.lock("b").try_acquire().await.unwrap().unwrap();
    let other = client.lock("c").shared().acquire().await.unwrap();
    nested.release().await.unwrap();
    let heard = node.heard();
    assert_eq!(heard[0].line, "POST /v1/locks/orders%2F42:acquire HTTP/1.1");
    let request = heard[0].body["request"].as_str().unwrap();
    let mode = json!(LockMode::Permits(Permits { permits: 2, of: 5 }));
    let wait_ms = heard[0].body["wait_ms"].as_u64().unwrap();
    assert!((2_900..=3_000).contains(&wait_ms), "{wait_ms}");
    let expected = json!({
        "owner": "w", "ttl_ms": 9_000, "wait_ms": wait_ms, "mode": mode, "request": request,
        "delay_ms": 2_000,
    });
    assert_eq!(heard[0].body, expected);
    let (nested, other_owner) = (&heard[1].body, &heard[2].body["owner"]);
    assert_eq!((&nested["owner"], &nested["wait_ms"]), (&json!("w"), &json!(0)));
    assert_ne!(nested["request"], request);
    assert!(other_owner.as_str().unwrap().contains(&format!(":{}:", std::process::id())));
    assert_eq!(heard[3].line, "DELETE /v1/leases/m HTTP/1.1");
    drop(other);
}

#[tokio::test]
async fn a_lost_answer_is_asked_for_with_the_same_request() {
    let node = Script::new(vec![Step::HangUp, busy(), lease("l"), released()]).await;
    let held = node.client().lock("a").acquire().await.unwrap();
    assert!(held.is_held());
    let heard = node.heard();
    assert_eq!(heard.len(), 3);
    assert!(heard.iter().all(|h| h.body["request"] == heard[0].body["request"]));
}

#[tokio::test]
async fn a_long_wait_is_made_of_several_requests_that_keep_their_place() {
    let node = Script::new(vec![refused(409, "lock_held")]).await;
    let lock = node.client().lock("a").wait(Duration::from_millis(50_001));
    // The scripted node does not wait, so three requests are in time for the longest wait.
    let waiting = tokio::spawn(lock.acquire());
    let heard = node.hears(3).await;
    waiting.abort();
    assert!(heard.iter().all(|h| h.body["request"] == heard[0].body["request"]));
    assert!(heard.iter().all(|h| h.body["wait_ms"] == 25_000));

    let node = Script::new(vec![refused(409, "lock_held")]).await;
    // The pause between two requests is at least 10 ms.
    let held = node.client().lock("a").wait(Duration::from_millis(25_009)).acquire().await;
    assert!(matches!(held, Err(NotGranted::Held(_))));
    let heard = node.heard();
    assert_eq!(heard.len(), 2, "the second request waits for the rest");
    assert!(heard[1].body["wait_ms"].as_u64().unwrap() < 25_000);
}

#[tokio::test(start_paused = true)]
async fn a_wait_is_rounded_up_to_whole_milliseconds() {
    let _frozen = frozen();
    for (wait_us, wait_ms) in [(0, 0), (500, 1), (99_500, 100)] {
        let node = Script::new(vec![refused(409, "lock_held")]).await;
        let held = node.client().lock("a").wait(Duration::from_micros(wait_us)).acquire().await;
        assert!(matches!(held, Err(NotGranted::Held(_))));
        assert_eq!(node.heard()[0].body["wait_ms"], wait_ms);
    }
}

#[tokio::test]
async fn a_lock_that_nobody_waits_for_any_more_is_given_back() {
    let granted = [lease("l"), released()];
    // The answer does not come, and the client gives up.
    let node = Script::new([vec![Step::HangUp], granted.to_vec()].concat()).await;
    let unknown = node.client_with_ms(0).lock("a").acquire().await;
    assert!(matches!(unknown, Err(NotGranted::Failed(Error::NoAnswer { .. }))));
    // The caller gives up.
    let other = Script::new([vec![Step::Silence], granted.to_vec()].concat()).await;
    let waiting = tokio::spawn(other.client().lock("a").acquire());
    other.hears(1).await;
    waiting.abort();
    for node in [node, other] {
        let heard = node.hears(3).await;
        assert_eq!(heard[1].body["request"], heard[0].body["request"]);
        assert_eq!(heard[1].body["wait_ms"], 0);
        assert_eq!(heard[2].line, "DELETE /v1/leases/l HTTP/1.1");
    }
}

#[tokio::test]
async fn a_refusal_says_what_is_known() {
    type Expected = fn(&NotGranted) -> bool;
    let cases: [(u16, &str, Expected); 5] = [
        (409, "lock_held", |e| matches!(e, NotGranted::Held(_))),
        (409, "lock_deadlock", |e| matches!(e, NotGranted::Deadlock(_))),
        (410, "lease_lost", |e| matches!(e, NotGranted::Ended(_))),
        (422, "request_reused", |e| matches!(e, NotGranted::Failed(Error::BadRequest(_)))),
        (403, "role", |e| matches!(e, NotGranted::Failed(Error::Refused(_)))),
    ];
    for (status, code, is_expected) in cases {
        let node = Script::new(vec![refused(status, code)]).await;
        let lock = node.client().lock("a").wait(Duration::from_secs(9));
        let Err(error) = lock.acquire().await else { panic!("{code}") };
        assert!(is_expected(&error), "{code}: {error:?}");
        assert_eq!(node.heard().len(), 1, "{code}");
    }
    let node = Script::new(vec![refused(409, "lock_held")]).await;
    assert!(node.client().lock("a").try_acquire().await.unwrap().is_none());
}

#[tokio::test]
async fn a_release_says_what_is_known() {
    let lost = refused(410, "lease_lost");
    let node = Script::new(vec![lease("l"), Step::HangUp, released(), lease("m"), lost]).await;
    let lock = node.client().lock("a");
    lock.clone().acquire().await.unwrap().release().await.unwrap();
    let error = lock.acquire().await.unwrap().release().await.unwrap_err();
    assert!(matches!(error, NotHeld::Ended(_)), "{error:?}");

    let node = Script::new(vec![lease("l"), Step::HangUp]).await;
    let lease = node.client_with_ms(0).lock("a").acquire().await.unwrap();
    let error = lease.release().await.unwrap_err();
    assert!(matches!(error, NotHeld::Failed(Error::NoAnswer { .. })), "{error:?}");
}

#[tokio::test(start_paused = true)]
async fn leases_are_renewed_together_and_the_lost_one_knows_it() {
    let _frozen = frozen();
    let renewed = json!({
        "renewed": { "l": 9_000 }, "lost": { "m": "taken_away" },
    });
    let steps = vec![lease("l"), lease("m"), answer(200, renewed), Step::Silence];
    let node = Script::new(steps).await;
    let client = node.client();
    let kept = client.lock("a").acquire().await.unwrap();
    let lost = client.lock("b").acquire().await.unwrap();
    advance(Duration::from_secs(3)).await;
    assert_eq!(lost.lost().await, "it was taken away by an operator");
    // That was more than the first lease's time.
    advance(Duration::from_secs(7)).await;
    assert!(kept.is_held() && !lost.is_held());
    let heard = node.heard();
    assert_eq!(heard[2].line, "POST /v1/leases:renew HTTP/1.1");
    assert_eq!(heard[2].body, json!({ "leases": ["l", "m"] }));
    advance(Duration::from_secs(3)).await;
    assert!(!kept.is_held());
}

#[tokio::test(start_paused = true)]
async fn a_lease_lasts_from_when_it_was_granted() {
    let _frozen = frozen();
    let waited = json!({
        "lease": "l", "lock": "a", "token": 7, "ttl_ms": 9_000, "waited_ms": 20_000,
    });
    let node = Script::new(vec![answer(200, waited), Step::Silence]).await;
    let lease = node.client().lock("a").acquire().await.unwrap();
    advance(Duration::from_secs(28)).await;
    assert!(lease.is_held());
    advance(Duration::from_secs(1)).await;
    assert!(!lease.is_held());
}

#[tokio::test]
async fn operators_see_locks_and_take_them_away() {
    let lock = json!({ "name": "a/b", "holders": [], "waiting": 0 });
    let steps = [json!({ "locks": [lock] }), lock.clone(), json!({ "waits": [] }), lock];
    let node = Script::new(steps.map(|body: Value| answer(200, body)).into()).await;
    let client = node.client();
    let filter = LockFilter { prefix: "a/".into(), contended: true, ..LockFilter::default() };
    assert_eq!(client.list_locks(&filter).await.unwrap().locks.len(), 1);
    assert_eq!(client.get_lock("a/b").await.unwrap().name, "a/b");
    assert!(client.lock_waits().await.unwrap().waits.is_empty());
    client.release_lock("a/b", Some(7), "its holder hangs").await.unwrap();
    let heard = node.heard();
    let lines = [
        "GET /v1/locks?prefix=a%2F&contended=true HTTP/1.1",
        "GET /v1/locks/a%2Fb HTTP/1.1",
        "GET /v1/lock-waits HTTP/1.1",
        "POST /v1/locks/a%2Fb:release HTTP/1.1",
    ];
    assert!(heard.iter().map(|h| &h.line).eq(lines.iter()));
    assert_eq!(heard[3].body, json!({ "reason": "its holder hangs", "token": 7 }));
}
