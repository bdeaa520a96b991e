//! Requests to the event store of a scripted node, and what comes of every answer.

use futures_util::TryStreamExt as _;
use handfast_client::{
    Error, Handfast,
    wire::{
        AppendEvents, ChangeStream, EventFilter, EventQuery, Expect, NewEvent, RawJson, ReadStream,
        StreamFilter,
    },
};
use serde_json::json;

use super::event;
use crate::script::{Script, Step, answer, busy, problem};

fn append() -> AppendEvents {
    let paid = NewEvent::new("order-42", "OrderPaid", &json!({ "amount": 5 })).unwrap();
    let events = vec![paid.clone().tag("customer:7"), NewEvent { id: Some("e-2".into()), ..paid }];
    AppendEvents { events, expect: Some(Expect::Version(7)), ..AppendEvents::default() }
}

fn appended() -> Step {
    answer(200, json!({ "position": 12, "versions": { "order-42": 9 } }))
}

fn refused(code: &str, retryable: bool) -> Step {
    let mut problem = problem(409, code);
    problem["retryable"] = retryable.into();
    answer(409, problem)
}

#[tokio::test]
async fn an_append_whose_answer_is_lost_is_sent_again_with_the_same_ids() {
    let node = Script::new(vec![Step::HangUp, busy(), appended()]).await;
    let mut append = append();
    let done = node.client().append_events(&mut append).await.unwrap();
    assert_eq!((done.position, done.versions["order-42"]), (12, 9));
    let heard = node.heard();
    assert_eq!(heard[0].line, "POST /v1/events:append HTTP/1.1");
    let id = append.events[0].id.as_ref().unwrap();
    let expected = json!({ "expect": 7, "events": [
        { "stream": "order-42", "type": "OrderPaid", "id": id, "tags": ["customer:7"],
          "data": { "amount": 5 } },
        { "stream": "order-42", "type": "OrderPaid", "id": "e-2", "data": { "amount": 5 } },
    ] });
    assert!(heard.len() == 3 && heard.iter().all(|heard| heard.body == expected), "{heard:?}");
}

#[tokio::test]
async fn an_error_says_whether_something_may_have_happened() {
    let html = |status| Step::Answer(status, "", "<html>".into());
    let conflict = || refused("events_conflict", false);
    let prepared = || refused("events_prepared", true);
    for (steps, may_have_happened) in [
        (vec![conflict()], false),
        (vec![prepared()], false),
        (vec![busy()], false),
        (vec![html(404)], false),
        (vec![Step::HangUp, conflict()], false),
        (vec![Step::HangUp, prepared()], true),
        (vec![Step::HangUp, busy()], true),
        (vec![Step::HangUp], true),
        (vec![answer(500, problem(500, "internal"))], true),
        (vec![html(502)], true),
        (vec![html(200)], true),
    ] {
        let node = Script::new(steps.clone()).await;
        let error = node.client_with_ms(300).append_events(&mut append()).await.unwrap_err();
        assert_eq!(matches!(error, Error::NoAnswer { .. }), may_have_happened, "{error:?}");
        assert!(node.heard().len() >= steps.len());
    }
    let nobody =
        Handfast::builder("http://127.0.0.1:1").timeout(Default::default()).build().unwrap();
    let error = nobody.append_events(&mut append()).await.unwrap_err();
    assert!(matches!(error, Error::Unreachable { .. }), "{error:?}");
}

#[tokio::test]
async fn an_append_waits_for_the_end_of_a_prepared_transaction() {
    let prepared = refused("events_prepared", true);
    let node = Script::new(vec![prepared.clone(), prepared, appended()]).await;
    node.client().append_events(&mut append()).await.unwrap();
    assert_eq!(node.heard().len(), 3);
}

/// The first attempt may have deleted the stream, so that the second one finds it otherwise.
#[tokio::test]
async fn a_stream_that_may_be_deleted_is_not_said_to_be_unchanged() {
    let conflict = refused("events_conflict", false);
    let node = Script::new(vec![conflict.clone(), Step::HangUp, conflict]).await;
    let delete = ChangeStream { expect: Some(Expect::Version(7)), fence: None };
    let client = node.client();
    let error = client.delete_stream("a/b", &delete).await.unwrap_err();
    assert!(matches!(error, Error::BadRequest(_)), "{error:?}");
    let error = client.delete_stream("a/b", &delete).await.unwrap_err();
    assert!(matches!(error, Error::NoAnswer { .. }), "{error:?}");
    let heard = node.heard();
    assert_eq!(heard[0].line, "POST /v1/streams/a%2Fb:delete HTTP/1.1");
    assert_eq!(heard[0].body, json!({ "expect": 7 }));
}

#[tokio::test]
async fn all_pages_are_read() {
    let page = |events: &[u64], next: u64| {
        let events: Vec<_> = events.iter().copied().map(event).collect();
        answer(200, json!({ "events": events, "next": next }))
    };
    // A page without events is not the last one. Event 12 is appended after the beginning.
    let pages = vec![page(&[], 11), page(&[3, 4], 5), page(&[], 9), page(&[11, 12], 12)];
    let node =
        Script::new([pages, vec![answer(404, problem(404, "asked_too_often"))]].concat()).await;
    let filter =
        EventFilter { since_ms: Some(1_000), prefix: "order-".into(), ..Default::default() };
    let events: Vec<_> = node.client().events(filter).try_collect().await.unwrap();
    assert_eq!(events.iter().map(|event| event.position).collect::<Vec<_>>(), [3, 4, 11]);
    assert_eq!(events[0].data.text(), r#"{"amount":1.1}"#);
    let amount: RawJson = events[0].data.read().unwrap();
    assert_eq!(amount, events[0].data);
    let lines: Vec<_> = node.heard().into_iter().map(|heard| heard.line).collect();
    let line = |query: &str| format!("GET /v1/events?{query}&prefix=order- HTTP/1.1");
    assert_eq!(lines[0], format!("GET /v1/events?since_ms={}&limit=1 HTTP/1.1", u64::MAX));
    assert_eq!(lines[1..], ["since_ms=1000", "after=5", "after=9"].map(line));
}

#[tokio::test]
async fn pages_end_if_the_store_ends_earlier_than_at_first() {
    let page = |next: u64| answer(200, json!({ "events": [], "next": next }));
    let gone = answer(404, problem(404, "asked_too_often"));
    let node = Script::new(vec![page(11), page(5), page(5), gone]).await;
    let events = node.client().events(EventFilter::default());
    assert_eq!(events.try_collect::<Vec<_>>().await.unwrap().len(), 0);
}

#[tokio::test]
async fn a_stream_is_read_up_to_where_it_ended_at_first() {
    let page = |events: &[u64], last: u64| {
        let next = events.last().unwrap() + 1;
        let events: Vec<_> = events.iter().copied().map(event).collect();
        let stream = json!({ "name": "a", "first": 1, "last": last });
        answer(200, json!({ "stream": stream, "events": events, "next": next }))
    };
    let gone = answer(404, problem(404, "asked_too_often"));
    let node = Script::new(vec![page(&[1, 2], 3), page(&[3, 4], 9), gone]).await;
    let events = node.client().events_of("a", ReadStream::default());
    assert_eq!(events.try_collect::<Vec<_>>().await.unwrap().len(), 3);
}

#[tokio::test]
async fn a_stream_is_read_in_both_directions() {
    let stream = json!({ "name": "order-42", "first": 1, "last": 2 });
    let page = |version, next| {
        let mut page = json!({ "stream": stream, "events": [event(version)] });
        if let Some(next) = next {
            page["next"] = json!(next);
        }
        answer(200, page)
    };
    let node = Script::new(vec![page(2, Some(1)), page(1, None)]).await;
    let read = ReadStream { backwards: true, limit: Some(1), ..ReadStream::default() };
    let events: Vec<_> = node.client().events_of("a/b", read).try_collect().await.unwrap();
    assert_eq!(events.len(), 2);
    let heard = node.heard();
    assert_eq!(heard[0].line, "GET /v1/streams/a%2Fb?limit=1&backwards=true HTTP/1.1");
    assert_eq!(heard[1].line, "GET /v1/streams/a%2Fb?from=1&limit=1&backwards=true HTTP/1.1");
}

#[tokio::test]
async fn names_in_filters_may_have_any_character() {
    let page = answer(200, json!({ "events": [], "next": 0 }));
    let streams = answer(200, json!({ "streams": [] }));
    let node = Script::new(vec![page.clone(), page.clone(), page, streams]).await;
    let client = node.client();
    let (types, tags) = (vec!["a,b".into()], vec!["c&d".into()]);
    let listed = EventFilter { types: types.clone(), tags: tags.clone(), ..Default::default() };
    client.read_events(&listed).await.unwrap();
    let query = vec![EventQuery { types: types.clone(), tags }];
    client.read_events(&EventFilter { query: query.clone(), ..Default::default() }).await.unwrap();
    // The node refuses that.
    client.read_events(&EventFilter { query, types, ..Default::default() }).await.unwrap();
    let streams = StreamFilter { after: Some("ä".into()), limit: Some(3), ..Default::default() };
    client.list_streams(&streams).await.unwrap();
    let lines: Vec<_> = node.heard().into_iter().map(|heard| heard.line).collect();
    let query =
        "query=%5B%7B%22types%22%3A%5B%22a%2Cb%22%5D%2C%22tags%22%3A%5B%22c%26d%22%5D%7D%5D";
    let query = query.replace("%3A", ":");
    assert_eq!(lines[0], format!("GET /v1/events?{query} HTTP/1.1"));
    assert_eq!(lines[1], lines[0]);
    assert_eq!(lines[2], format!("GET /v1/events?types=a%2Cb&{query} HTTP/1.1"));
    assert_eq!(lines[3], "GET /v1/streams?after=%C3%A4&limit=3 HTTP/1.1");
}

#[tokio::test]
async fn a_failure_that_would_come_again_is_reported_at_once() {
    let failed = |code| answer(500, problem(500, code));
    let page = answer(200, json!({ "events": [], "next": 0 }));
    for (code, requests) in [("events_unreadable", 1), ("subject_key_lost", 1), ("not_written", 2)]
    {
        let node = Script::new(vec![failed(code), page.clone()]).await;
        let read = node.client().read_events(&EventFilter::default()).await;
        assert_eq!((read.is_ok(), node.heard().len()), (requests == 2, requests), "{code}");
    }
    let node = Script::new(vec![failed("events_unreadable"), appended()]).await;
    let error = node.client().append_events(&mut append()).await.unwrap_err();
    assert!(matches!(error, Error::Broken(_)), "{error:?}");
}
