//! A service in this process, which outlives the node and writes down its calls.

use std::sync::{Arc, Mutex};

use axum::{
    Router,
    extract::State,
    http::{HeaderMap, StatusCode, Uri},
};
use serde_json::Value;
use tokio::net::TcpListener;

type Journal = Arc<Mutex<Vec<Call>>>;

pub struct Service {
    pub url: String,
    journal: Journal,
}

#[derive(Clone, Debug, PartialEq)]
pub struct Call {
    gid: String,
    pub path: String,
    pub key: String,
    pub body: Value,
}

impl Service {
    /// It answers 202 at `/later`, and 200 everywhere else.
    pub async fn start() -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let url = format!("service+http://{}", listener.local_addr().unwrap());
        let journal = Journal::default();
        let router = Router::new().fallback(hear).with_state(Arc::clone(&journal));
        tokio::spawn(async move { axum::serve(listener, router).await.unwrap() });
        Self { url, journal }
    }

    /// The calls of a transaction, in order, with their repetitions.
    pub fn calls(&self, gid: &str) -> Vec<Call> {
        self.journal.lock().unwrap().iter().filter(|call| call.gid == gid).cloned().collect()
    }

    /// Their paths.
    pub fn paths(&self, gid: &str) -> Vec<String> {
        self.calls(gid).into_iter().map(|call| call.path).collect()
    }
}

async fn hear(
    State(journal): State<Journal>,
    uri: Uri,
    headers: HeaderMap,
    body: String,
) -> StatusCode {
    let header = |name| headers[name].to_str().unwrap().to_owned();
    let (gid, key) = (header("handfast-transaction"), header("idempotency-key"));
    let body = serde_json::from_str(&body).unwrap_or_default();
    journal.lock().unwrap().push(Call { gid, path: uri.path().into(), key, body });
    if uri.path() == "/later" { StatusCode::ACCEPTED } else { StatusCode::OK }
}
