//! Runs: one at a time, also if callers hang up and handlers panic.

use std::time::Duration;

use axum::{Extension, body::Body, extract::Request, response::IntoResponse};
use futures_util::FutureExt as _;
use handfast_client::{
    idempotency::{IfRunning, Memory, Rule, Run, StepError},
    wire::IfUnknown,
};
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::{TcpListener, TcpStream},
    sync::watch,
    task::JoinSet,
};
use tower::ServiceExt as _;

use super::kit::{Count, Mood, Moody, SOON, app, counter, post, reaches, request, send, status};

/// A service whose work lasts until `goes_on` is true.
fn slow(rule: Rule) -> (axum::Router, Count, watch::Sender<bool>) {
    let (count, goes_on) = (Count::default(), watch::Sender::new(false));
    let (counted, may) = (count.clone(), goes_on.clone());
    let app = app(Memory::new(), rule, move |_| {
        let (number, mut may) = (counted.add(), may.subscribe());
        async move {
            may.wait_for(|goes_on| *goes_on).await.unwrap();
            number.to_string()
        }
    });
    (app, count, goes_on)
}

#[tokio::test]
async fn a_request_waits_only_for_so_long() {
    let (app, count, goes_on) = slow(Rule { wait_ms: 50, ..Rule::default() });
    let first = tokio::spawn({
        let app = app.clone();
        async move { post(&app, "k", "").await }
    });
    reaches(&count.0, 1).await;
    let second = post(&app, "k", "").await;
    assert_eq!((second.status, &*second.code()), (409, "key_running"));
    assert_eq!(second.header("retry-after"), Some("1"));
    // Another request under this key is not made to wait.
    let other = post(&app, "k", "other").await;
    assert_eq!((other.status, &*other.code()), (422, "key_reused"));
    goes_on.send_replace(true);
    assert_eq!(first.await.unwrap().text(), "1");
    assert!(post(&app, "k", "").await.is_replay());
    assert_eq!(count.get(), 1);
}

#[tokio::test]
async fn a_caller_can_ask_for_the_answer_later() {
    let rule = Rule { wait_ms: 0, if_running: IfRunning::Accept, ..Rule::default() };
    let (app, count, goes_on) = slow(rule);
    let line = "POST /a%20b/payments?x=1";
    let headers = ["idempotency-key: \"k/1 ?\"", "authorization: Bearer a"];
    let first = tokio::spawn(app.clone().oneshot(request(line, &headers, "body")));
    reaches(&count.0, 1).await;
    let accepted = send(&app, request(line, &headers, "body")).await;
    assert_eq!(accepted.status, 202);
    let address = format!("GET {}", accepted.header("location").unwrap());
    let own = async || send(&app, request(&address, &headers[1..], "")).await;
    let running = own().await;
    assert_eq!((running.status, running.header("location")), (202, Some(&address[4..])));
    assert_eq!(running.header("retry-after"), Some("1"));

    goes_on.send_replace(true);
    first.await.unwrap().unwrap();
    let done = own().await;
    assert_eq!((done.status, done.text(), done.is_replay()), (200, "1", true));
    // Others learn nothing, and what was never sent is not known.
    for headers in [&[][..], &["authorization: Bearer b"]] {
        let other = send(&app, request(&address, headers, "")).await;
        assert_eq!((other.status, &*other.code()), (404, "no_such_key"));
    }
    // To ask has not made the key anybody's.
    let first_of_other = send(&app, request(line, &headers[..1], "another body")).await;
    assert_eq!((first_of_other.status, first_of_other.text()), (200, "2"));
}

#[tokio::test]
async fn a_caller_that_hangs_up_does_not_stop_the_work() {
    let (app, count, goes_on) = slow(Rule::default());
    let first = tokio::spawn({
        let app = app.clone();
        async move { post(&app, "k", "").await }
    });
    reaches(&count.0, 1).await;
    first.abort();
    assert!(first.await.unwrap_err().is_cancelled());
    goes_on.send_replace(true);
    let second = post(&app, "k", "").await;
    assert_eq!((second.text(), second.is_replay()), ("1", true));
}

/// A request that waits has not begun, so nothing is left of it when its caller hangs up.
#[tokio::test]
async fn a_caller_that_hangs_up_while_it_waits_has_begun_nothing() {
    let (app, count, goes_on) = slow(Rule { retry: vec![200], ..Rule::default() });
    let mut callers = JoinSet::new();
    callers.spawn(app.clone().oneshot(request("POST /", &["idempotency-key: k"], "")));
    reaches(&count.0, 1).await;
    let waiting = app.clone().oneshot(request("POST /", &["idempotency-key: k"], ""));
    assert!(tokio::time::timeout(Duration::from_millis(50), waiting).await.is_err());
    goes_on.send_replace(true);
    callers.join_all().await;
    let last = send(&app, request("POST /", &["idempotency-key: k"], "")).await;
    assert_eq!((last.text(), count.get()), ("2", 2));
}

#[tokio::test]
async fn a_connection_that_breaks_while_it_sends_has_begun_nothing() {
    let (app, count) = counter(Memory::new(), Rule::default());
    let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = listener.local_addr().unwrap();
    let server = tokio::spawn(async move { axum::serve(listener, app).await });
    let head = "POST /payments HTTP/1.1\r\nhost: a\r\nidempotency-key: k\r\ncontent-length: 4\r\n";
    let mut broken = TcpStream::connect(address).await.unwrap();
    broken.write_all(format!("{head}\r\nab").as_bytes()).await.unwrap();
    drop(broken);
    let mut whole = TcpStream::connect(address).await.unwrap();
    whole.write_all(format!("{head}connection: close\r\n\r\nabcd").as_bytes()).await.unwrap();
    let mut answer = String::new();
    whole.read_to_string(&mut answer).await.unwrap();
    assert!(answer.starts_with("HTTP/1.1 200 OK\r\n") && answer.ends_with("\r\n\r\n1"), "{answer}");
    assert_eq!(count.get(), 1);
    server.abort();
}

/// The lease is renewed for as long as the work lasts.
#[tokio::test(start_paused = true)]
async fn work_can_last_longer_than_the_lease() {
    let count = Count::default();
    let counted = count.clone();
    let if_unknown = IfUnknown::Run;
    let rule = Rule { if_unknown, lease_ms: Some(1_000), wait_ms: 60_000, ..Rule::default() };
    let app = app(Memory::new(), rule, move |_| {
        let number = counted.add();
        async move {
            tokio::time::sleep(Duration::from_secs(30)).await;
            number.to_string()
        }
    });
    let (one, two) = tokio::join!(post(&app, "k", ""), post(&app, "k", ""));
    assert_eq!((one.text(), two.text(), count.get()), ("1", "1", 1));
}

/// A service whose first request panics, and how often it was called.
fn panics_once(rule: Rule) -> (axum::Router, Count) {
    let count = Count::default();
    let counted = count.clone();
    let app = app(Memory::new(), rule, move |_| {
        let number = counted.add();
        async move {
            assert!(number > 1, "the test wants this panic");
            number.to_string()
        }
    });
    (app, count)
}

#[tokio::test]
async fn what_became_of_a_panic_is_unknown() {
    let (app, count) = panics_once(Rule::default());
    for _ in 0..2 {
        let answer = post(&app, "k", "").await;
        assert_eq!((answer.status, &*answer.code()), (500, "key_unknown"));
        assert_eq!(answer.header("retry-after"), None);
    }
    assert_eq!(count.get(), 1);
}

#[tokio::test]
async fn a_rule_allows_to_run_again_after_a_panic() {
    let (app, _) = panics_once(Rule { if_unknown: IfUnknown::Run, ..Rule::default() });
    assert_eq!(post(&app, "k", "").await.code(), "key_unknown");
    assert_eq!(post(&app, "k", "").await.text(), "2");
    assert!(post(&app, "k", "").await.is_replay());
}

#[tokio::test]
async fn a_body_that_breaks_off_is_unknown() {
    let app = app(Memory::new(), Rule::default(), async |_| {
        let parts = [Ok("a"), Err("the service died")].into_iter();
        Body::from_stream(futures_util::stream::iter(parts))
    });
    let key = &["idempotency-key: k"][..];
    let (head, body) = app.clone().oneshot(request("POST /", key, "")).await.unwrap().into_parts();
    assert_eq!(head.status, 200);
    assert!(http_body_util::BodyExt::collect(body).await.is_err());
    assert_eq!(send(&app, request("POST /", key, "")).await.code(), "key_unknown");
}

/// The first run dies after its first step. The second one finds the result.
#[tokio::test]
async fn steps_with_a_result_are_not_done_again() {
    async fn pay(
        run: &Run,
        steps: &Count,
        keys: &watch::Sender<Vec<String>>,
    ) -> Result<String, StepError> {
        let charge: String = run
            .step("charge", async |key| {
                keys.send_modify(|keys| keys.push(key));
                Ok::<_, StepError>(format!("charge {}", steps.add()))
            })
            .await?;
        assert!(run.attempt() > 1, "the test wants this panic");
        let again = run.step("charge", async |_| Ok::<_, StepError>(String::new())).await;
        assert!(matches!(again, Err(StepError::Repeated(_))));
        keys.send_modify(|keys| keys.push(run.key("charge")));
        // What has failed can be tried again at once.
        let failed = run.step("mail", async |_| Err::<u8, _>(StepError::Repeated("x".into())));
        assert!(failed.await.is_err());
        let given_up = run.step("mail", async |_| {
            // Two equal steps at once are refused.
            let twice = run.step("mail", async |_| Ok::<_, StepError>(8)).await;
            assert!(matches!(twice, Err(StepError::Repeated(_))));
            std::future::pending::<Result<u8, StepError>>().await
        });
        assert!(given_up.now_or_never().is_none());
        let odd = run.step("mail", async |_| Ok::<_, StepError>(7)).await?;
        Ok(format!("{charge}, mail {odd}"))
    }
    let (steps, keys) = (Count::default(), watch::Sender::new(Vec::new()));
    let (counted, seen) = (steps.clone(), keys.clone());
    let rule = Rule { if_unknown: IfUnknown::Run, ..Rule::default() };
    let app = app(Memory::new(), rule, move |request: Request| {
        let (steps, keys) = (counted.clone(), seen.clone());
        async move {
            let Extension(run) =
                Extension::<Run>(request.extensions().get::<Run>().unwrap().clone());
            pay(&run, &steps, &keys).await.map_err(|e| (status(500), e.to_string()).into_response())
        }
    });
    assert_eq!(post(&app, "k", "").await.code(), "key_unknown");
    assert_eq!(post(&app, "k", "").await.text(), "charge 1, mail 7");
    assert_eq!(steps.get(), 1);
    let keys = keys.borrow().clone();
    assert_eq!((keys.len(), &keys[0]), (2, &keys[1]));
    assert_eq!(uuid::Uuid::parse_str(&keys[0]).unwrap().get_version_num(), 8);
}

/// The end of the answer comes only when the answer is stored.
#[tokio::test]
async fn a_caller_sees_no_end_before_it_is_stored() {
    let store = Moody::new(Mood::Slow);
    let (app, _) = counter(store.clone(), Rule::default());
    let answer = tokio::spawn({
        let app = app.clone();
        async move { post(&app, "k", "").await }
    });
    reaches(&store.ends, 1).await;
    assert!(!answer.is_finished());
    store.mood.send_replace(Mood::Well);
    let answer = tokio::time::timeout(SOON, answer).await.unwrap().unwrap();
    assert_eq!((answer.text(), answer.header("idempotency-stored")), ("1", None));
}

/// A request fails after a step, and the rule lets it be sent again.
#[tokio::test]
async fn a_failed_request_goes_on_after_its_last_step() {
    let steps = Count::default();
    let counted = steps.clone();
    let rule = Rule { retry: vec![500], ..Rule::default() };
    let app = app(Memory::new(), rule, move |request: Request| {
        let (steps, run) = (counted.clone(), request.extensions().get::<Run>().unwrap().clone());
        async move {
            let charge = run.step("charge", async |_| Ok::<_, StepError>(steps.add())).await;
            let status = if run.attempt() == 1 { 500 } else { 200 };
            (self::status(status), charge.unwrap().to_string()).into_response()
        }
    });
    assert_eq!(post(&app, "k", "").await.status, 500);
    let second = post(&app, "k", "").await;
    assert_eq!((second.status, second.text(), steps.get()), (200, "1", 1));
    assert!(post(&app, "k", "").await.is_replay());
}

/// Otherwise the key alone would fetch the answer of a caller without credentials.
#[tokio::test]
async fn only_a_rule_that_accepts_has_addresses_for_answers() {
    let rule = Rule { route: "/reports".into(), if_running: IfRunning::Accept, ..Rule::default() };
    let (app, _) = counter(Memory::new(), rule);
    post(&app, "k", "").await;
    for path in ["payments", "reports"] {
        let asked = format!("GET /.handfast/keys/k/POST/{path}");
        let asked = send(&app, request(&asked, &[], "")).await;
        assert_eq!((asked.status, &*asked.code()), (404, "no_such_key"), "{path}");
    }
}
