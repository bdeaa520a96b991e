//! What takes a request to a node: the network, or a function in this process.

use std::{error::Error as StdError, sync::Arc, time::Duration};

use bytes::Bytes;
use futures_util::{FutureExt as _, future::BoxFuture};
use http_body_util::{BodyExt as _, Full, combinators::UnsyncBoxBody};
use hyper::{Request, Response};
use hyper_rustls::HttpsConnector;
use hyper_util::{
    client::legacy::{Client, connect::HttpConnector},
    rt::{TokioExecutor, TokioTimer},
};

use super::{Fault, chain};

pub(crate) type Connector = HttpsConnector<HttpConnector>;
/// A pool of connections, which are reused.
pub(crate) type Pool = Client<Connector, Full<Bytes>>;
/// The body of an answer, read as it arrives.
pub(crate) type Body = UnsyncBoxBody<Bytes, BodyError>;

/// Why a body broke off. It is a type of its own because the compiler cannot prove that a future
/// with a boxed error in its bounds can be sent to another thread.
#[derive(Debug, thiserror::Error)]
#[error(transparent)]
pub(crate) struct BodyError(Box<dyn StdError + Send + Sync>);

type Responding = BoxFuture<'static, Result<Response<Body>, ServiceError>>;

/// Why a node [in this process](crate::Handfast::in_process) gives no response.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum ServiceError {
    /// The node has not seen the request, and will take no other. The call is not repeated.
    #[error("the node is closed")]
    Closed,
    /// The node may have acted on the request. The text says why there is no response.
    #[error("{0}")]
    Lost(String),
}

pub(crate) fn pool(connector: Connector) -> Pool {
    Client::builder(TokioExecutor::new())
        .pool_timer(TokioTimer::new())
        .pool_idle_timeout(Duration::from_secs(30))
        .build(connector)
}

#[derive(Clone)]
pub(crate) enum Carrier {
    Network {
        pool: Box<Pool>,
        #[cfg_attr(not(feature = "worker"), expect(dead_code))]
        connector: Connector,
    },
    InProcess(Arc<dyn Fn(Request<Bytes>) -> Responding + Send + Sync>),
}

impl Carrier {
    pub fn network(connector: Connector) -> Self {
        Self::Network { pool: pool(connector.clone()).into(), connector }
    }

    pub fn in_process<F, B>(service: impl Fn(Request<Bytes>) -> F + Send + Sync + 'static) -> Self
    where
        F: Future<Output = Result<Response<B>, ServiceError>> + Send + 'static,
        B: hyper::body::Body<Data = Bytes> + Send + 'static,
        B::Error: Into<Box<dyn StdError + Send + Sync>>,
    {
        let boxed = |response: Response<B>| {
            response.map(|b| b.map_err(|e| BodyError(e.into())).boxed_unsync())
        };
        Self::InProcess(Arc::new(move |request| {
            service(request).map(move |r| r.map(boxed)).boxed()
        }))
    }

    /// Whether a node that is away can come back.
    pub fn can_reconnect(&self) -> bool {
        matches!(self, Self::Network { .. })
    }

    /// Sends a request, and returns when the head of the answer is there.
    pub async fn send(&self, request: Request<Bytes>) -> Result<Response<Body>, Fault> {
        match self {
            Self::Network { pool, .. } => match pool.request(request.map(Full::new)).await {
                Ok(response) => {
                    Ok(response.map(|body| body.map_err(|e| BodyError(e.into())).boxed_unsync()))
                }
                Err(error) if error.is_connect() => Err(Fault::NotSent(chain(&error))),
                Err(error) => Err(Fault::Lost(chain(&error))),
            },
            Self::InProcess(service) => service(request).await.map_err(|error| match error {
                ServiceError::Closed => Fault::NotSent(error.to_string()),
                ServiceError::Lost(why) => Fault::Lost(why),
            }),
        }
    }
}
