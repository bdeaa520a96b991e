//! A client with several addresses: where it goes, and what it sends twice.

use std::time::Duration;

use futures_util::TryStreamExt as _;
use handfast_client::{
    Error, Handfast, Outcome, Shard,
    wire::{
        AppendEvents, Bulk, ChangeStream, EventFilter, EventsDone, Expect, NewEvent, ResetFence,
    },
};
use serde_json::json;
use tokio::net::TcpSocket;

use crate::script::{Script, Step, answer, busy, problem, transaction};

fn committed() -> Step {
    answer(200, transaction("committed", "committing"))
}

/// No call waits for so long, so it succeeds only by going elsewhere.
fn cannot_act(code: &str) -> Step {
    Step::Answer(503, "retry-after: 3600\r\n", problem(503, code).to_string())
}

fn client(urls: &[&str], timeout_ms: u64) -> Handfast {
    Handfast::builder(&urls.join(",")).timeout(Duration::from_millis(timeout_ms)).build().unwrap()
}

async fn pair(a: Vec<Step>, b: Vec<Step>) -> (Script, Script, Handfast) {
    let (a, b) = (Script::new(a).await, Script::new(b).await);
    let hf = client(&[&a.url, &b.url], 60_000);
    (a, b, hf)
}

/// An address that refuses connections for as long as the socket lives.
fn refusing() -> (TcpSocket, String) {
    let socket = TcpSocket::new_v4().unwrap();
    socket.bind("127.0.0.1:0".parse().unwrap()).unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    (socket, url)
}

async fn run(hf: &Handfast) -> Result<Outcome, Error> {
    hf.transaction("t-1").timeout(Duration::ZERO).run().await
}

/// The requests that a node has heard, without probes.
fn requests(node: &Script) -> Vec<String> {
    let lines = node.heard().into_iter().map(|heard| heard.line);
    lines.filter(|line| !line.contains("/healthz")).collect()
}

#[tokio::test]
async fn it_connects_if_any_address_answers() {
    let ((_socket, down), up) = (refusing(), Script::new(vec![committed()]).await);
    let hf = Handfast::connect(&format!("{down}/, {}", up.url)).await.unwrap();
    assert!(run(&hf).await.unwrap().is_committed());
}

#[tokio::test]
async fn it_moves_on_and_stays_where_it_got_an_answer() {
    let codes = ["stopping", "not_ready", "not_alone", "a_code_of_a_later_release"];
    let lost =
        [Step::HangUp, answer(502, json!("proxy")), answer(500, problem(500, "not_written"))];
    for failure in codes.map(cannot_act).into_iter().chain(lost) {
        let (a, b, hf) = pair(vec![failure], vec![committed()]).await;
        // Without a timeout there is no pause, and still an attempt at each address.
        assert!(run(&hf.with_timeout(Duration::ZERO)).await.unwrap().is_committed());
        assert!(run(&hf).await.unwrap().is_committed());
        assert_eq!((requests(&a).len(), requests(&b).len()), (1, 2));
    }
}

#[tokio::test]
async fn it_goes_round_until_a_standby_has_taken_over() {
    let standby = vec![cannot_act("not_alone"), cannot_act("not_ready"), committed()];
    let (a, b, hf) = pair(vec![Step::HangUp], standby).await;
    assert!(run(&hf).await.unwrap().is_committed());
    assert_eq!((requests(&a).len(), requests(&b).len()), (3, 3));
}

#[tokio::test]
async fn it_stays_at_a_node_that_is_busy_or_refuses() {
    let steps = vec![busy(), committed(), answer(400, problem(400, "bad"))];
    let (_a, b, hf) = pair(steps, vec![committed()]).await;
    assert!(run(&hf).await.unwrap().is_committed());
    assert!(matches!(run(&hf).await, Err(Error::BadRequest(_))));
    assert!(b.heard().is_empty());
}

#[tokio::test]
async fn the_last_attempt_has_time_for_an_answer() {
    let node = Script::new(vec![busy(), Step::Silence]).await;
    let error = node.client_with_ms(1_000).get("t-1").await.unwrap_err().to_string();
    assert!(error.ends_with("no answer within 1000 ms"), "{error}");
}

#[tokio::test]
async fn a_lost_answer_is_not_forgotten_at_the_next_address() {
    let (_socket, down) = refusing();
    let lost = Script::new(vec![Step::HangUp]).await;
    let standby = Script::new(vec![cannot_act("not_alone")]).await;
    for second in [&down, &standby.url] {
        let hf = || client(&[&lost.url, second], 0);
        assert!(matches!(run(&hf()).await, Ok(Outcome::Unknown(_))));
        let done = EventsDone { lease: "l".into(), positions: None, release: false };
        assert!(matches!(hf().group("g").done(&done).await, Err(Error::NoAnswer { .. })));
    }
}

#[tokio::test]
async fn the_error_names_what_happened_at_each_address() {
    let ((_socket, down), standby) = (refusing(), Script::new(vec![cannot_act("not_alone")]).await);
    let error = run(&client(&[&standby.url, &down], 0)).await.unwrap_err();
    let Error::Unreachable { url, why } = error else { panic!("{error}") };
    assert_eq!(url, format!("{},{down}", standby.url));
    assert!(why.starts_with(&format!("{}: not_alone; {down}: ", standby.url)), "{why}");
}

#[tokio::test]
async fn a_paused_node_does_not_use_up_the_call() {
    let (a, _b, hf) = pair(vec![Step::Silence], vec![committed()]).await;
    let slow = hf.transaction("t-1").timeout(Duration::from_secs(3_600)).run();
    let outcome = tokio::time::timeout(Duration::from_secs(60), slow).await.unwrap();
    assert!(outcome.unwrap().is_committed());
    assert_eq!(a.heard()[1].line, "GET /healthz HTTP/1.1");
}

#[tokio::test]
async fn a_slow_node_that_lives_is_not_left() {
    let (a, b, hf) = pair(vec![Step::Silence, answer(200, json!("ok"))], vec![committed()]).await;
    tokio::select! {
        outcome = run(&hf) => panic!("it did not wait: {outcome:?}"),
        _ = a.hears(3) => assert!(b.heard().is_empty()),
    }
}

#[tokio::test]
async fn callers_that_give_up_early_also_leave_a_paused_node() {
    let (a, _b, hf) = pair(vec![Step::Silence], vec![committed()]).await;
    for requests in (2..=40).step_by(2) {
        // Each call is dropped as soon as the probe has begun.
        tokio::select! {
            outcome = run(&hf) => return assert!(outcome.unwrap().is_committed()),
            _ = a.hears(requests) => {}
        }
    }
    panic!("it stayed");
}

#[tokio::test]
async fn events_keep_their_ids_at_the_next_address() {
    let (a, b, hf) = pair(vec![Step::HangUp], vec![answer(400, problem(400, "bad"))]).await;
    let events = vec![NewEvent::new("s", "T", &1).unwrap()];
    hf.append_events(&mut AppendEvents { events, ..Default::default() }).await.unwrap_err();
    assert!(a.heard()[0].body["events"][0]["id"].is_string());
    assert_eq!(a.heard()[0].body, b.heard()[0].body);
}

/// The commands that could do something else the second time.
async fn risky(hf: &Handfast, number: usize) -> Option<Error> {
    let (bulk, group) = (Bulk::default(), hf.group("g"));
    Some(match number {
        0 => hf.retry_with_fresh_key("t-1", "b", "why").await.unwrap_err(),
        1 => hf.commit_all(&bulk).await.unwrap_err(),
        2 => hf.abort_all(&bulk).await.unwrap_err(),
        3 => hf.rerun_all(&bulk).await.unwrap_err(),
        4 => hf.release_lock("l", None, "why").await.unwrap_err(),
        5 => hf.release_key("s", "k", &Default::default()).await.unwrap_err(),
        6 => hf.delete_stream("s", &ChangeStream::default()).await.unwrap_err(),
        7 => hf.reset_fence(&ResetFence::default()).await.unwrap_err(),
        8 => group.retry(None).await.unwrap_err(),
        9 => group.skip(&Default::default()).await.unwrap_err(),
        10 => group.delete().await.unwrap_err(),
        _ => return None,
    })
}

#[tokio::test]
async fn a_risky_command_goes_on_only_if_it_has_not_arrived() {
    let refusal = || vec![answer(400, problem(400, "bad"))];
    for number in 0.. {
        let (a, b, hf) = pair(vec![Step::HangUp], refusal()).await;
        let Some(error) = risky(&hf, number).await else { break };
        assert!(matches!(error, Error::NoAnswer { .. }), "{number}: {error}");
        assert_eq!((requests(&a).len(), requests(&b).len()), (1, 0), "{number}");

        let (_a, _b, hf) = pair(vec![cannot_act("not_alone")], refusal()).await;
        assert!(matches!(risky(&hf, number).await, Some(Error::BadRequest(_))), "{number}");
    }
    let (_a, b, hf) = pair(vec![Step::HangUp], refusal()).await;
    let exact = ChangeStream { expect: Some(Expect::Version(3)), fence: None };
    hf.delete_stream("s", &exact).await.unwrap_err();
    assert_eq!(requests(&b).len(), 1);
}

fn events(positions: &[u64]) -> Step {
    let message = |position: &u64| {
        let event = json!({
            "position": position, "stream": "s", "version": position, "type": "T", "at_ms": 1,
            "data": null,
        });
        format!("id: {position}\ndata: {event}\n\n")
    };
    Step::Answer(
        200,
        "content-type: text/event-stream\r\n",
        positions.iter().map(message).collect(),
    )
}

#[tokio::test]
async fn a_follower_goes_on_after_its_position_at_the_next_address() {
    for first in [cannot_act("not_alone"), Step::Silence] {
        let (a, b) = (Script::new(vec![first]).await, Script::new(vec![events(&[1, 2])]).await);
        let c = Script::new(vec![events(&[2, 3])]).await;
        let hf = client(&[&a.url, &b.url, &c.url], 60_000);
        let mut follower = hf.follow_events(EventFilter::default());
        for position in 1..=3 {
            assert_eq!(follower.try_next().await.unwrap().unwrap().position, position);
        }
        assert_eq!(requests(&c), ["GET /v1/events?after=2&follow=true HTTP/1.1"]);
    }
}

#[tokio::test]
async fn a_lock_is_asked_for_under_the_same_name_and_renewed_elsewhere() {
    let lease = json!({
        "lock": "l", "lease": "x", "owner": "o", "mode": "exclusive", "token": 7, "ttl_ms": 3_000,
        "waited_ms": 0,
    });
    let (a, b, hf) =
        pair(vec![Step::HangUp], vec![answer(200, lease), cannot_act("stopping")]).await;
    let lease = hf.lock("l").ttl(Duration::from_secs(3)).acquire().await.unwrap();
    assert_eq!(lease.token(), 7);
    assert_eq!(a.heard()[0].body["request"], b.heard()[0].body["request"]);
    assert_eq!(a.hears(2).await[1].line, "POST /v1/leases:renew HTTP/1.1");
}

#[tokio::test]
async fn a_worker_asks_for_the_same_events_at_the_next_address() {
    let (a, b, hf) = pair(vec![Step::HangUp], vec![answer(404, problem(404, "no_group"))]).await;
    let worker = hf.group("g").worker("w");
    let ended = worker.run_until(std::future::pending(), async |_| Ok::<_, String>(())).await;
    assert!(matches!(ended, Err(Error::NotFound(_))));
    assert!(a.heard()[0].body["request"].is_string());
    assert_eq!(a.heard()[0].body, b.heard()[0].body);
}

#[tokio::test]
async fn wrong_lists_are_refused_and_a_comma_in_a_path_is_none() {
    let one = "http://127.0.0.1:1";
    for rest in [",", ",127.0.0.1:2", ",ftp://127.0.0.1", ",http://me:sec,ret@127.0.0.1"] {
        let Err(Error::Setup(why)) = Handfast::builder(&format!("{one}{rest}")).build() else {
            panic!("{rest} was taken")
        };
        assert!(!why.contains("sec"), "{why}");
    }
    assert!(Shard::builder(&format!("{one},{one}")).build_shard().is_err());
    let node = Script::new(vec![committed()]).await;
    Handfast::connect(&format!("{}/a,b", node.url)).await.unwrap();
    assert_eq!(node.heard()[0].line, "GET /a,b/healthz HTTP/1.1");
}
