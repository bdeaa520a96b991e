//! The service behind the proxy: sends requests to it, and tells whether they may have arrived.

use std::{
    pin::{Pin, pin},
    sync::Arc,
    task::{Context, Poll, ready},
    time::Duration,
};

use axum::{
    BoxError,
    body::{Body, Bytes, HttpBody},
    http::{
        HeaderValue, Request, Response, Uri,
        header::{CONTENT_LENGTH, HOST, TRANSFER_ENCODING},
        uri::PathAndQuery,
    },
};
use handfast_client::idempotency::RequestBody;
use handfast_participants::http::{CallError, Pool};
use hyper::{
    body::{Frame, Incoming, SizeHint},
    client::conn::http1::SendRequest,
};
use rustls::ClientConfig;
use tokio::time::{Instant, timeout_at};

use super::{
    config::{Host, Settings},
    interim::InterimSender,
    silence::{IdleTimeoutBody, Progress, Upload},
};

/// How long a connection without a request is kept. Services close theirs after 2 s or more, and a
/// request that is sent at that moment has no answer.
const IDLE_TIMEOUT: Duration = Duration::from_secs(1);

/// The body of a request, as the layer for idempotency keys leaves it.
pub(super) type QueryParams = RequestBody<IdleTimeoutBody<Body>>;

/// The service. Requests go over connections that are used again.
pub(super) struct Upstream {
    pool: Pool<Upload<QueryParams>>,
    /// The beginning of every path, without a `/` at its end.
    base_path: String,
    /// The `Host` to send; the client's if absent.
    host: Option<HeaderValue>,
    answer_timeout: Duration,
}

/// Why there is no answer of the service.
#[derive(Debug, thiserror::Error)]
pub(super) enum Fault {
    /// The request has not reached the service.
    #[error("the service cannot be reached: {0}")]
    NotSent(String),
    /// The request may have reached the service, and may have been carried out.
    #[error("the request was sent to the service, and there is no answer: {0}")]
    NoAnswer(String),
}

impl Upstream {
    pub fn new(url: Uri, tls: ClientConfig, settings: &Settings) -> Self {
        let base_path = url.path().trim_end_matches('/').to_owned();
        let authority = url.authority().filter(|_| settings.host == Host::Service);
        let host = authority.and_then(|authority| HeaderValue::from_str(authority.as_str()).ok());
        let connect_timeout = Duration::from_millis(settings.connect_timeout_ms);
        let answer_timeout = Duration::from_millis(settings.answer_timeout_ms);
        let pool = Pool::new(url, tls, connect_timeout, IDLE_TIMEOUT);
        Self { pool, base_path, host, answer_timeout }
    }

    /// Sends a request, and returns the answer when its headers have arrived.
    pub async fn send(
        self: &Arc<Self>,
        mut request: Request<QueryParams>,
    ) -> Result<Response<Download>, Fault> {
        *request.uri_mut() = self.path(request.uri())?;
        if let Some(host) = &self.host {
            request.headers_mut().insert(HOST, host.clone());
        }
        // Without the header, hyper would leave out a GET's body of unknown length.
        let has_length = request.body().size_hint().exact().is_some();
        if !has_length && !request.headers().contains_key(CONTENT_LENGTH) {
            request.headers_mut().insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
        }
        let progress = Progress::begin();
        watch_interim(&mut request, progress.clone());
        let request = request.map(|body| Upload::new(body, progress.clone()));
        let upload = request.body().clone();
        let mut may_be_sent = false;
        let answer = {
            let mut exchange = pin!(self.pool.send(request, &mut may_be_sent));
            loop {
                match timeout_at(progress.last() + self.answer_timeout, &mut exchange).await {
                    Ok(answer) => break Some(answer),
                    // If not, there was progress in the meantime.
                    Err(_) if progress.last() + self.answer_timeout <= Instant::now() => {
                        break None;
                    }
                    Err(_) => {}
                }
            }
        };
        let (connection, answer) = answer.ok_or_else(|| {
            upload.cancel();
            let why = format!("nothing came for {} ms", self.answer_timeout.as_millis());
            if may_be_sent { Fault::NoAnswer(why) } else { Fault::NotSent(why) }
        })??;
        let refused = (!answer.status().is_success()).then_some(upload);
        Ok(answer.map(|body| {
            let body = IdleTimeoutBody::new(body, self.answer_timeout);
            let mut body = Download { body, lent: Some((Arc::clone(self), connection)), refused };
            body.give_back(false);
            body
        }))
    }

    /// The address in the first line of the request: a path below that of the service.
    fn path(&self, asked: &Uri) -> Result<Uri, Fault> {
        let path = asked.path_and_query().cloned();
        let path = path.unwrap_or_else(|| PathAndQuery::from_static("/"));
        if self.base_path.is_empty() {
            return Ok(path.into());
        }
        let path = PathAndQuery::try_from([&self.base_path, path.as_str()].concat());
        path.map(Uri::from).map_err(|why| Fault::NotSent(why.to_string()))
    }
}

/// Counts interim answers as progress, and passes them to the client.
fn watch_interim(request: &mut Request<QueryParams>, progress: Progress) {
    let client = request.extensions_mut().remove::<InterimSender>();
    hyper::ext::on_informational(request, move |answer| {
        progress.note();
        client.iter().for_each(|client| client.send(answer.status(), answer.headers()));
    });
}

impl From<CallError> for Fault {
    fn from(error: CallError) -> Self {
        match error {
            CallError::NotSent(why) => Self::NotSent(why),
            CallError::NoAnswer(why) => Self::NoAnswer(why),
            CallError::Busy | CallError::TooLong => Self::NoAnswer(error.to_string()),
        }
    }
}

/// The body of an answer. When it has been read to its end, its connection is used again.
pub(super) struct Download {
    body: IdleTimeoutBody<Incoming>,
    lent: Option<(Arc<Upstream>, SendRequest<Upload<QueryParams>>)>,
    /// The body of a request that was refused. The service may never read the rest of it, and many
    /// clients read no answer before they have sent everything.
    refused: Option<Upload<QueryParams>>,
}

impl Drop for Download {
    fn drop(&mut self) {
        self.refused.iter().for_each(Upload::cancel);
    }
}

impl Download {
    /// Gives the connection back, if the body has ended.
    fn give_back(&mut self, has_ended: bool) {
        if (has_ended || self.body.is_end_stream())
            && let Some((upstream, connection)) = self.lent.take()
        {
            upstream.pool.give_back(connection);
        }
    }
}

impl HttpBody for Download {
    type Data = Bytes;
    type Error = BoxError;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, BoxError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        self.give_back(frame.is_none());
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}
