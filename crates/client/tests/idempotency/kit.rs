//! A service behind the layer, and requests to it.

use std::time::Duration;

use axum::{
    Router,
    body::Body,
    extract::Request,
    http::{HeaderMap, StatusCode},
    response::IntoResponse,
};
use bytes::Bytes;
use handfast_client::{
    idempotency::{Begun, Idempotency, Memory, Rule, Run, Store, StoreError},
    wire::{BeginKey, KeyEnd, StoredResponse},
};
use http_body_util::BodyExt as _;
use serde_json::Value;
use tokio::sync::watch;
use tower::ServiceExt as _;

/// How often the service has worked.
#[derive(Clone, Default)]
pub struct Count(pub watch::Sender<usize>);

impl Count {
    pub fn add(&self) -> usize {
        let mut number = 0;
        self.0.send_modify(|count| {
            *count += 1;
            number = *count;
        });
        number
    }

    pub fn get(&self) -> usize {
        *self.0.borrow()
    }
}

/// A whole answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Answer {
    pub status: u16,
    pub headers: HeaderMap,
    pub body: Bytes,
}

impl Answer {
    pub fn text(&self) -> &str {
        str::from_utf8(&self.body).unwrap()
    }

    pub fn header(&self, name: &str) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap())
    }

    pub fn is_replay(&self) -> bool {
        self.header("idempotency-replayed") == Some("true")
    }

    /// The code of a problem document. It says the same status as the answer.
    pub fn code(&self) -> String {
        assert_eq!(self.header("content-type"), Some("application/problem+json"), "{self:?}");
        let problem: Value = serde_json::from_slice(&self.body).unwrap();
        assert_eq!(problem["status"], self.status);
        problem["code"].as_str().unwrap().into()
    }
}

/// A service that answers every request with the number of requests that it has done.
pub fn counter<S: Store>(store: S, rule: Rule) -> (Router, Count) {
    let count = Count::default();
    (service(store, rule, count.clone()), count)
}

pub fn service<S: Store>(store: S, rule: Rule, count: Count) -> Router {
    app(store, rule, move |_| {
        let number = count.add();
        async move { number.to_string() }
    })
}

pub fn in_memory(rule: Rule) -> (Router, Count) {
    counter(Memory::new(), rule)
}

/// A service that answers every request in this way.
pub fn app<S, F, A>(
    store: S,
    rule: Rule,
    answer: impl Fn(Request) -> F + Clone + Send + Sync + 'static,
) -> Router
where
    S: Store,
    F: Future<Output = A> + Send + 'static,
    A: IntoResponse + 'static,
{
    let layer =
        Idempotency::new(store).caller(["authorization", "cookie"]).unwrap().rule(rule).unwrap();
    Router::new().fallback(move |request: Request| answer(request)).layer(layer)
}

/// A request, written as `POST /payments`, with headers written as `name: value`.
pub fn request(line: &str, headers: &[&str], body: impl Into<Body>) -> Request {
    let (method, path) = line.split_once(' ').unwrap();
    let mut request = Request::builder().method(method).uri(path);
    for header in headers {
        let (name, value) = header.split_once(": ").unwrap();
        request = request.header(name, value.as_bytes());
    }
    request.body(body.into()).unwrap()
}

pub async fn send(app: &Router, request: Request) -> Answer {
    let (head, body) = app.clone().oneshot(request).await.unwrap().into_parts();
    let body = body.collect().await.unwrap().to_bytes();
    Answer { status: head.status.as_u16(), headers: head.headers, body }
}

/// Sends a request with a key.
pub async fn post(app: &Router, key: &str, body: impl Into<Body>) -> Answer {
    let key = format!("idempotency-key: {key}");
    send(app, request("POST /payments", &[&key, "content-type: application/json"], body)).await
}

pub fn status(status: u16) -> StatusCode {
    StatusCode::from_u16(status).unwrap()
}

/// What a store does.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Mood {
    Well,
    /// It does not answer.
    Away,
    /// It ends no run for now.
    Slow,
    /// Its runs have lost their keys.
    GivenAway,
    /// It takes no bodies.
    Narrow,
}

/// A store in memory, with moods.
#[derive(Clone)]
pub struct Moody {
    memory: Memory,
    pub mood: watch::Sender<Mood>,
    /// How many runs have ended, or tried to.
    pub ends: watch::Sender<usize>,
}

impl Moody {
    pub fn new(mood: Mood) -> Self {
        let (mood, ends) = (watch::Sender::new(mood), watch::Sender::new(0));
        Self { memory: Memory::new(), mood, ends }
    }

    fn there(&self) -> Result<(), StoreError> {
        match *self.mood.borrow() {
            Mood::Away => Err(StoreError::Unavailable("it is away".into())),
            _ => Ok(()),
        }
    }
}

impl Store for Moody {
    type Run = Run;

    async fn begin(&self, key: &str, begin: BeginKey) -> Result<Begun<Run>, StoreError> {
        self.there()?;
        Store::begin(&self.memory, key, begin).await
    }

    async fn complete(
        &self,
        run: Run,
        end: KeyEnd,
        response: Option<StoredResponse>,
    ) -> Result<(), StoreError> {
        self.ends.send_modify(|ends| *ends += 1);
        let mood = *self.mood.subscribe().wait_for(|mood| *mood != Mood::Slow).await.unwrap();
        self.there()?;
        let has_body = response.as_ref().is_some_and(|response| !response.body.is_empty());
        match mood {
            Mood::GivenAway => Err(StoreError::Superseded),
            Mood::Narrow if has_body => Err(StoreError::Refused("it is too large".into())),
            _ => Store::complete(&self.memory, run, end, response).await,
        }
    }
}

/// Waits until a number is reached.
pub async fn reaches(number: &watch::Sender<usize>, least: usize) {
    let mut number = number.subscribe();
    let reached = number.wait_for(|number| *number >= least);
    tokio::time::timeout(SOON, reached).await.expect("it is reached").unwrap();
}

/// Longer than anything takes.
pub const SOON: Duration = Duration::from_secs(20);
