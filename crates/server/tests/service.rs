//! A service that answers as a test says, and remembers what it heard.

use std::{
    collections::HashMap,
    sync::{Arc, Mutex},
};

use axum::{
    Router,
    body::to_bytes,
    extract::{Request, State},
    http::{HeaderMap, StatusCode},
    response::{IntoResponse, Response},
};
use serde_json::Value as Json;
use tokio::sync::watch;

use crate::services::AMPLE;

/// One request, as it came in.
#[derive(Clone, Debug, PartialEq)]
pub struct Heard {
    /// Such as `POST /book`.
    pub call: String,
    /// Such as `do`.
    pub verb: String,
    pub gid: String,
    pub branch: String,
    pub key: String,
    pub attempt: String,
    pub trace: String,
    pub fence: String,
    pub keep_ms: String,
    pub content_type: String,
    pub authorization: String,
    pub api_key: String,
    pub tenant: String,
    pub body: Json,
    /// The body as it came.
    pub text: String,
}

/// A status and a body; status 0 is no answer at all. The body's field `@headers` has headers.
type Answers = dyn Fn(&Heard) -> (u16, Json) + Send + Sync;

#[derive(Clone)]
pub struct Service {
    /// Its address as a resource.
    pub url: String,
    answers: Arc<Mutex<Arc<Answers>>>,
    heard: watch::Sender<Vec<Heard>>,
    is_released: watch::Sender<bool>,
}

impl Service {
    pub async fn start(answers: impl Fn(&Heard) -> (u16, Json) + Send + Sync + 'static) -> Self {
        Self::listen("127.0.0.1:0", Arc::new(answers)).await
    }

    pub async fn start_at(
        address: &str,
        answers: impl Fn(&Heard) -> (u16, Json) + Send + Sync + 'static,
    ) -> Self {
        Self::listen(address, Arc::new(answers)).await
    }

    /// Not generic, so that the server is compiled once, and not for each test.
    async fn listen(address: &str, answers: Arc<Answers>) -> Self {
        let listener = tokio::net::TcpListener::bind(address).await.unwrap();
        let service = Self {
            url: format!("service+http://{}", listener.local_addr().unwrap()),
            answers: Arc::new(Mutex::new(answers)),
            heard: watch::Sender::new(Vec::new()),
            is_released: watch::Sender::new(false),
        };
        let app = Router::new().fallback(hear).with_state(service.clone());
        tokio::spawn(async move { axum::serve(listener, app).await.unwrap() });
        service
    }

    /// From now on it answers so.
    pub fn answer(&self, answers: impl Fn(&Heard) -> (u16, Json) + Send + Sync + 'static) {
        *self.answers.lock().unwrap() = Arc::new(answers);
    }

    /// Answers with 500 all calls that would get no answer.
    pub fn release(&self) {
        self.is_released.send_replace(true);
    }

    pub fn heard(&self) -> Vec<Heard> {
        self.heard.borrow().clone()
    }

    /// Such as `do POST /book`, in order.
    pub fn calls(&self) -> Vec<String> {
        self.heard().iter().map(|heard| format!("{} {}", heard.verb, heard.call)).collect()
    }

    /// Waits until it heard so many.
    pub async fn hears(&self, count: usize) {
        let mut heard = self.heard.subscribe();
        let enough = tokio::time::timeout(AMPLE, heard.wait_for(|heard| heard.len() >= count));
        let came = enough.await.is_ok();
        assert!(came, "only {:?}", self.calls());
    }
}

async fn hear(State(service): State<Service>, request: Request) -> Response {
    let (parts, body) = request.into_parts();
    let header = |name: &str| {
        let value = parts.headers.get(name).map(|value| value.to_str().unwrap());
        value.unwrap_or_default().to_owned()
    };
    let bytes = to_bytes(body, 1 << 20).await.unwrap();
    let heard = Heard {
        call: format!("{} {}", parts.method, parts.uri),
        verb: header("handfast-call"),
        gid: header("handfast-transaction"),
        branch: header("handfast-branch"),
        key: header("idempotency-key"),
        attempt: header("handfast-attempt"),
        trace: header("traceparent"),
        fence: header("handfast-fence"),
        keep_ms: header("handfast-keep-ms"),
        content_type: header("content-type"),
        authorization: header("authorization"),
        api_key: header("x-api-key"),
        tenant: header("x-tenant"),
        body: serde_json::from_slice(&bytes).unwrap_or_default(),
        text: String::from_utf8(bytes.into()).unwrap(),
    };
    let answers = Arc::clone(&service.answers.lock().unwrap());
    let (status, mut body) = answers(&heard);
    service.heard.send_modify(|all| all.push(heard));
    match status {
        0 => {
            drop(service.is_released.subscribe().wait_for(|is_released| *is_released).await);
            StatusCode::INTERNAL_SERVER_ERROR.into_response()
        }
        _ => {
            let headers = body.as_object_mut().and_then(|body| body.remove("@headers"));
            let headers: HashMap<String, String> =
                headers.map(|it| serde_json::from_value(it).unwrap()).unwrap_or_default();
            let body = if body.is_null() { String::new() } else { body.to_string() };
            let headers = HeaderMap::try_from(&headers).unwrap();
            (StatusCode::from_u16(status).unwrap(), headers, body).into_response()
        }
    }
}
