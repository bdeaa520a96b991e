//! Each test runs with the client in the process, and with one that connects over loopback.

use std::{sync::Arc, time::Duration};

use futures_util::TryStreamExt as _;
use handfast_client::{
    Error, Handfast, Outcome,
    wire::{
        AckWhen, AppendEvents, BeginKey, BegunKey, CompleteKey, EventFilter, Expect, GroupSettings,
        KeyEnd, NewEvent, RunSaga, StoredResponse,
    },
};
use handfast_embedded::{Node, Settings};
use serde_json::json;
use tokio::sync::mpsc;

use crate::{append, service::Service, until};

macro_rules! both_ways {
    ($($test:ident),* $(,)?) => {$(
        mod $test {
            #[tokio::test]
            async fn in_process() {
                let (node, service) = super::open().await;
                super::$test(node.client(), &service).await;
                node.close().await;
            }

            #[tokio::test]
            async fn over_loopback() {
                let (node, service) = super::open().await;
                let hf = super::Handfast::connect(&node.serve().await.unwrap()).await.unwrap();
                super::$test(hf, &service).await;
                node.close().await;
            }
        }
    )*};
}

both_ways![
    a_transaction_commits_once_or_is_undone,
    an_open_transaction_takes_branches,
    a_saga_is_stored_and_run,
    a_wrong_request_gets_its_problem,
    a_lock_passes_to_who_waits,
    a_dropped_wait_does_not_keep_the_lock,
    a_key_replays_its_answer,
    events_are_appended_once_and_checked,
    a_follower_gets_old_and_new_events,
    a_worker_handles_the_events_of_its_group,
];

async fn open() -> (Node, Arc<Service>) {
    let service = Arc::new(Service::default());
    let settings = Settings::in_memory().participant("shop", service.clone());
    (Node::open(settings.set("listen", "127.0.0.1:0")).await.unwrap(), service)
}

async fn a_transaction_commits_once_or_is_undone(hf: Handfast, shop: &Service) {
    let order = |gid: &str| {
        let book = hf.transaction(gid).step("book", "shop", "POST /book").undo("POST /cancel");
        book.event("note", "order", "Booked", 1).expect(Expect::None).ack(AckWhen::Applied).run()
    };
    for _ in 0..2 {
        assert!(order("first").await.unwrap().is_committed());
    }
    let Outcome::Aborted(abort) = order("second").await.unwrap() else { panic!("not aborted") };
    assert_eq!(abort.branch.as_deref(), Some("note"));
    assert_eq!(*shop.calls.lock(), ["/book", "/book", "/cancel"]);
    assert_eq!(hf.events(EventFilter::default()).try_collect::<Vec<_>>().await.unwrap().len(), 1);
}

async fn an_open_transaction_takes_branches(hf: Handfast, shop: &Service) {
    let open = hf.transaction("t-1").ack(AckWhen::Applied).open().await.unwrap();
    let output = open.step("book", "shop", "POST /book").undo("POST /cancel").await.unwrap();
    assert_eq!(output, json!({ "id": 7 }));
    assert!(open.commit().await.unwrap().is_committed());
    assert_eq!(*shop.calls.lock(), ["/book"]);
}

async fn a_saga_is_stored_and_run(hf: Handfast, shop: &Service) {
    let step = handfast_client::wire::Branch::step("book", "shop", "POST /book/{{input.room}}");
    let saga = json!({ "name": "trip", "version": 1, "branches": [step.undo("POST /cancel")] });
    hf.sagas().apply(&serde_json::from_value(saga).unwrap()).await.unwrap();
    let run = RunSaga { input: Some(json!({ "room": 12 })), ..RunSaga::default() };
    let outcome = hf.sagas().run("trip", &run, Duration::from_secs(30)).await.unwrap();
    assert!(outcome.is_committed());
    assert_eq!(*shop.calls.lock(), ["/book/12"]);
}

async fn a_wrong_request_gets_its_problem(hf: Handfast, _: &Service) {
    assert!(matches!(hf.get("nobody").await, Err(Error::NotFound(_))));
    let error = hf.transaction("t-1").step("book", "shpo", "POST /").run().await.unwrap_err();
    assert!(error.problem().unwrap().detail.contains("shpo"), "{error}");
    let huge = hf.transaction("t-2").event("e", "s", "T", "x".repeat(1 << 20)).run().await;
    assert_eq!(huge.unwrap_err().problem().unwrap().status, 413);
}

async fn a_lock_passes_to_who_waits(hf: Handfast, _: &Service) {
    let first = hf.lock("a/b+c").acquire().await.unwrap();
    let token = first.token();
    assert!(hf.lock("a/b+c").try_acquire().await.unwrap().is_none());
    let waiting = tokio::spawn(hf.lock("a/b+c").wait(Duration::from_secs(60)).acquire());
    first.release().await.unwrap();
    assert!(waiting.await.unwrap().unwrap().token() > token);
}

async fn a_dropped_wait_does_not_keep_the_lock(hf: Handfast, _: &Service) {
    let (hour, waiting) = (Duration::from_secs(3_600), async || hf.get_lock("l").await.unwrap());
    let first = hf.lock("l").acquire().await.unwrap();
    let second = tokio::spawn(hf.lock("l").ttl(hour).wait(hour).acquire());
    until(async || !waiting().await.queue.is_empty()).await;
    second.abort();
    until(async || waiting().await.queue.is_empty()).await;
    first.release().await.unwrap();
    assert!(hf.lock("l").wait(Duration::from_secs(60)).acquire().await.unwrap().is_held());
}

async fn a_key_replays_its_answer(hf: Handfast, _: &Service) {
    let begin = async || hf.begin_key("shop", "k-1", &BeginKey::default()).await;
    let Ok(BegunKey::Running(run)) = begin().await else { panic!("it does not run") };
    assert_eq!(begin().await.unwrap_err().problem().unwrap().code, "key_running");
    let response: StoredResponse =
        serde_json::from_value(json!({ "status": 201, "body": "made" })).unwrap();
    let end = CompleteKey { owner: run.owner, end: KeyEnd::Done, response: Some(response.clone()) };
    hf.complete_key("shop", "k-1", &end).await.unwrap();
    assert!(matches!(begin().await, Ok(BegunKey::Done(replay)) if replay.response == response));
}

async fn events_are_appended_once_and_checked(hf: Handfast, _: &Service) {
    let new = || AppendEvents {
        events: vec![NewEvent::new("order", "Placed", &1).unwrap()],
        expect: Some(Expect::None),
        ..AppendEvents::default()
    };
    let mut same = new();
    for _ in 0..2 {
        hf.append_events(&mut same).await.unwrap();
    }
    let conflict = hf.append_events(&mut new()).await.unwrap_err();
    assert_eq!(conflict.problem().unwrap().code, "events_conflict");
    assert_eq!(hf.read_stream("order", &Default::default()).await.unwrap().events.len(), 1);
}

async fn a_follower_gets_old_and_new_events(hf: Handfast, _: &Service) {
    append(&hf, "old").await.unwrap();
    let mut follower = hf.follow_events(EventFilter::default());
    assert_eq!(follower.try_next().await.unwrap().unwrap().stream, "old");
    let (event, appended) = tokio::join!(follower.try_next(), append(&hf, "new"));
    assert_eq!(event.unwrap().unwrap().position, appended.unwrap());
}

async fn a_worker_handles_the_events_of_its_group(hf: Handfast, _: &Service) {
    let group = hf.group("billing");
    group.create(&GroupSettings::default()).await.unwrap();
    let (handled, mut heard) = mpsc::unbounded_channel();
    let end = async {
        for stream in ["a", "b", "a"] {
            append(&hf, stream).await.unwrap();
            assert_eq!(heard.recv().await.as_deref(), Some(stream));
        }
    };
    let worker = group.worker("w").run_until(end, async |taken| handled.send(taken.event.stream));
    worker.await.unwrap();
}
