//! Bodies at, below and over the limits, and bodies that are streamed.

use std::convert::Infallible;

use axum::{body::Body, extract::Request};
use bytes::Bytes;
use futures_util::{FutureExt as _, stream};
use handfast_client::idempotency::{BodyDigest, Memory, Rule};
use http_body_util::BodyExt as _;
use tokio::sync::mpsc;
use tower::ServiceExt as _;

use super::kit::{Mood, Moody, app, in_memory, post, reaches, request, send};

const KEY: &[&str] = &["idempotency-key: k"];

/// A body of unknown length.
fn streamed(parts: Vec<Vec<u8>>) -> Body {
    Body::from_stream(stream::iter(parts.into_iter().map(Ok::<_, Infallible>)))
}

#[tokio::test]
async fn a_request_has_a_limit_only_with_a_key() {
    let (app, count) = in_memory(Rule { request_bytes_max: 10, ..Rule::default() });
    for (length, status) in [(9, 200), (10, 200), (11, 413)] {
        let parts = vec![vec![b'a'; 5], vec![b'a'; length - 5]];
        let bodies = [Body::from(parts.concat()), streamed(parts)];
        for (number, body) in bodies.into_iter().enumerate() {
            let answer = post(&app, &format!("{length}-{number}"), body).await;
            assert_eq!(answer.status, status);
            if status == 413 {
                assert_eq!(answer.code(), "body_too_long");
                assert!(answer.text().contains("at most 10 bytes"), "{answer:?}");
            }
        }
    }
    let before = count.get();
    assert_eq!(send(&app, request("POST /", &[], vec![b'a'; 11])).await.status, 200);
    assert_eq!(count.get(), before + 1);
}

/// The proxy keeps large bodies in files.
#[tokio::test]
async fn a_body_whose_digest_is_known_is_handed_on() {
    let rule = Rule { request_bytes_max: 22, ..Rule::default() };
    let app = app(Memory::new(), rule, async |request: Request| request.into_body());
    let known = |body: &'static str| {
        let mut digest = BodyDigest::default();
        body.as_bytes().chunks(7).for_each(|part| digest.update(part));
        let mut request = request("POST /", KEY, body);
        request.extensions_mut().insert(digest);
        request
    };
    let body = "longer than ten bytes";
    assert_eq!(send(&app, known(body)).await.text(), body);
    assert!(send(&app, known(body)).await.is_replay());
    assert_eq!(send(&app, known("another long body")).await.code(), "key_reused");
    assert_eq!(send(&app, known("longer than twenty-two bytes")).await.code(), "body_too_long");
}

#[tokio::test]
async fn an_answer_over_the_limit_is_given_once() {
    for length in [0, 99, 100, 101, 300] {
        for is_known in [true, false] {
            let rule = Rule { response_bytes_max: 100, ..Rule::default() };
            let app = app(Memory::new(), rule, move |_| {
                let parts = vec![vec![b'a'; length / 2], vec![b'a'; length - length / 2]];
                let body = if is_known { Body::from(parts.concat()) } else { streamed(parts) };
                async { body }
            });
            let first = post(&app, "k", "").await;
            assert_eq!((first.status, first.body.len()), (200, length));
            let is_marked = is_known && length > 100;
            assert_eq!(first.header("idempotency-stored"), is_marked.then_some("false"));
            let second = post(&app, "k", "").await;
            if length <= 100 {
                assert_eq!((second.is_replay(), second.body), (true, first.body));
            } else {
                assert_eq!((second.status, &*second.code()), (410, "answer_omitted"));
                assert!(second.text().contains("with status 200"), "{second:?}");
            }
        }
    }
}

/// A caller gets what there is, but not the end.
#[tokio::test]
async fn an_answer_is_streamed_while_it_is_written() {
    let (parts, written) = mpsc::channel::<Result<Bytes, Infallible>>(1);
    let written = std::sync::Arc::new(std::sync::Mutex::new(Some(written)));
    let store = Moody::new(Mood::Slow);
    let app = app(store.clone(), Rule::default(), move |_| {
        let written = written.lock().unwrap().take().unwrap();
        async {
            Body::from_stream(stream::unfold(written, async |mut written| {
                Some((written.recv().await?, written))
            }))
        }
    });
    let mut body = app.clone().oneshot(request("POST /", KEY, "")).await.unwrap().into_body();
    for part in ["one", "two"] {
        parts.send(Ok(part.into())).await.unwrap();
        assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), part);
    }
    drop(parts);
    reaches(&store.ends, 1).await;
    assert!(body.frame().now_or_never().is_none());
    store.mood.send_replace(Mood::Well);
    assert!(body.frame().await.is_none());
    assert_eq!(send(&app, request("POST /", KEY, "")).await.text(), "onetwo");
}

/// A caller that knows the length has everything with the last byte, so that is held back.
#[tokio::test]
async fn the_last_part_of_a_known_length_is_held_back() {
    let store = Moody::new(Mood::Slow);
    let rule = Rule { response_bytes_max: 3, ..Rule::default() };
    let app = app(store.clone(), rule, async |_| {
        ([("content-length", "4")], streamed(vec![b"ab".to_vec(), b"cd".to_vec()]))
    });
    let mut body = app.clone().oneshot(request("POST /", KEY, "")).await.unwrap().into_body();
    assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), "ab");
    reaches(&store.ends, 1).await;
    assert!(body.frame().now_or_never().is_none());
    store.mood.send_replace(Mood::Well);
    assert_eq!(body.frame().await.unwrap().unwrap().into_data().unwrap(), "cd");
    assert!(body.frame().await.is_none());
}

/// Each frame that waits for the caller takes memory, however small it is.
#[tokio::test]
async fn tiny_parts_are_joined_while_the_caller_does_not_read() {
    let whole: Vec<u8> = (0..=u8::MAX).cycle().take(10_000).collect();
    for response_bytes_max in [whole.len(), whole.len() / 2] {
        let (store, parts) = (Moody::new(Mood::Well), whole.clone());
        let rule = Rule { response_bytes_max, ..Rule::default() };
        let app = app(store.clone(), rule, move |_| {
            std::future::ready(streamed(parts.iter().map(|byte| vec![*byte]).collect()))
        });
        let mut body = app.oneshot(request("POST /", KEY, "")).await.unwrap().into_body();
        let is_kept = response_bytes_max == whole.len();
        if is_kept {
            reaches(&store.ends, 1).await;
        }
        let mut frames = Vec::new();
        while let Some(frame) = body.frame().await {
            frames.push(frame.unwrap().into_data().unwrap());
        }
        assert_eq!(frames.concat(), whole);
        assert!(!is_kept || frames.len() < 20, "{} frames", frames.len());
    }
}
