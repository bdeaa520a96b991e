//! Passes requests to the service, and answers back.

use std::{
    convert::Infallible,
    future::Future,
    io,
    pin::Pin,
    sync::Arc,
    task::{Context, Poll},
};

use axum::{
    body::Bytes,
    http::{
        HeaderMap, HeaderValue, Request, Response, StatusCode, Version,
        header::{CONNECTION, UPGRADE},
    },
};
use handfast_client::wire::KeyEnd;
use handfast_runtime::stop_point;
use http_body_util::{Either, Full};
use hyper::upgrade::OnUpgrade;
use hyper_util::rt::TokioIo;
use prometheus_client::{
    encoding::EncodeLabelSet,
    metrics::{counter::Counter, family::Family},
    registry::Registry,
};
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tower::Service;

use super::{
    headers::{self, Wanted},
    problem,
    upstream::{Download, Fault, QueryParams, Upstream},
};

/// Most connections that continue with another protocol, such as WebSocket.
const TUNNELS_MAX: usize = 4_096;

/// The body of an answer: the service's, or the proxy's own.
pub(super) type Answered = Either<Download, Full<Bytes>>;

/// Passes requests to one service. Cheap to clone.
#[derive(Clone)]
pub(super) struct Forward(Arc<Shared>);

struct Shared {
    upstream: Arc<Upstream>,
    tunnels: Arc<Semaphore>,
    requests: Family<Passed, Counter>,
}

/// What became of a request.
#[derive(Clone, Debug, PartialEq, Eq, Hash, EncodeLabelSet)]
struct Passed {
    result: &'static str,
}

/// A connection to a client that may continue with another protocol.
struct Tunnel {
    client: OnUpgrade,
    place: OwnedSemaphorePermit,
}

impl Forward {
    pub fn new(upstream: Upstream) -> Self {
        let (upstream, tunnels) = (Arc::new(upstream), Arc::new(Semaphore::new(TUNNELS_MAX)));
        Self(Arc::new(Shared { upstream, tunnels, requests: Family::default() }))
    }

    /// Adds the metrics.
    pub fn register(&self, metrics: &mut Registry) {
        let help = "Requests that were passed to the service";
        metrics.register("proxy_requests", help, self.0.requests.clone());
    }
}

impl Service<Request<QueryParams>> for Forward {
    type Response = Response<Answered>;
    type Error = Infallible;
    type Future = Pin<Box<dyn Future<Output = Result<Response<Answered>, Infallible>> + Send>>;

    fn poll_ready(&mut self, _: &mut Context<'_>) -> Poll<Result<(), Infallible>> {
        Poll::Ready(Ok(()))
    }

    fn call(&mut self, request: Request<QueryParams>) -> Self::Future {
        let shared = Arc::clone(&self.0);
        Box::pin(async move {
            let passed = shared.pass(request).await;
            let result = match &passed {
                Ok(_) => "answered",
                Err(Fault::NotSent(_)) => "not_sent",
                Err(Fault::NoAnswer(_)) => "no_answer",
            };
            shared.requests.get_or_create(&Passed { result }).inc();
            Ok(passed.map_or_else(refused, |answer| answer.map(Either::Left)))
        })
    }
}

impl Shared {
    async fn pass(&self, mut request: Request<QueryParams>) -> Result<Response<Download>, Fault> {
        let tunnel = match request.extensions_mut().remove() {
            Some(Wanted(protocol)) => Some(self.tunnel(&mut request, protocol)?),
            None => None,
        };
        stop_point::reach("before_forward");
        let mut response = self.upstream.send(request).await?;
        stop_point::reach("after_forward");
        let protocol = response.headers().get(UPGRADE).cloned();
        headers::remove_of_connection(response.headers_mut());
        // The service's own version would make clients of an HTTP/1.0 service reconnect each time.
        *response.version_mut() = Version::HTTP_11;
        if response.status() == StatusCode::SWITCHING_PROTOCOLS {
            let unasked = || Fault::NoAnswer("it changed the protocol without being asked".into());
            let (tunnel, protocol) = tunnel.zip(protocol).ok_or_else(unasked)?;
            say_upgrade(response.headers_mut(), protocol);
            tokio::spawn(tunnel.run(hyper::upgrade::on(&mut response)));
        }
        Ok(response)
    }

    fn tunnel(
        &self,
        request: &mut Request<QueryParams>,
        protocol: HeaderValue,
    ) -> Result<Tunnel, Fault> {
        let place = Arc::clone(&self.tunnels).try_acquire_owned().map_err(|_| {
            Fault::NotSent(format!("{TUNNELS_MAX} connections use another protocol already"))
        })?;
        say_upgrade(request.headers_mut(), protocol);
        Ok(Tunnel { client: hyper::upgrade::on(request), place })
    }
}

/// The answer to a request that has none of the service. It says what that means for its key.
fn refused(fault: Fault) -> Response<Answered> {
    tracing::warn!(%fault, "the service did not answer a request");
    let (code, end) = match &fault {
        Fault::NotSent(_) => (problem::UNREACHABLE, KeyEnd::Retry),
        Fault::NoAnswer(_) => (problem::NO_ANSWER, KeyEnd::Unknown),
    };
    let mut answer =
        problem::answer(&code, fault.to_string()).map(|body| Either::Right(Full::new(body)));
    answer.extensions_mut().insert(end);
    answer
}

impl Tunnel {
    /// Passes bytes in both directions until both sides have finished.
    async fn run(self, service: OnUpgrade) {
        let Self { client, place } = self;
        let passed = async {
            let (client, service) = tokio::try_join!(client, service).map_err(io::Error::other)?;
            let (mut client, mut service) = (TokioIo::new(client), TokioIo::new(service));
            tokio::io::copy_bidirectional(&mut client, &mut service).await
        };
        if let Err(error) = passed.await {
            tracing::debug!(%error, "a connection with another protocol ended early");
        }
        drop(place);
    }
}

fn say_upgrade(headers: &mut HeaderMap, protocol: HeaderValue) {
    headers.insert(CONNECTION, HeaderValue::from_static("upgrade"));
    headers.insert(UPGRADE, protocol);
}
