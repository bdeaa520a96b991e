//! Opens the connections to a service: directly, or through the outbound proxy.

use std::{convert::Infallible, future::ready, sync::Arc, time::Duration};

use hyper::Uri;
use hyper_rustls::{HttpsConnector, MaybeHttpsStream};
use hyper_util::{client::legacy::connect::HttpConnector, rt::TokioIo};
use rustls::ClientConfig;
use tokio::{net::TcpStream, time::timeout};
use tower::{ServiceExt as _, service_fn};

use super::OutboundProxy;
use crate::refusal::with_causes;

type Socket = TokioIo<TcpStream>;

pub(super) struct Connector {
    tcp: HttpConnector,
    tls: Arc<ClientConfig>,
    connect_timeout: Duration,
    pub(super) proxy: Option<OutboundProxy>,
}

impl Connector {
    pub(super) fn new(tls: ClientConfig, connect_timeout: Duration) -> Self {
        let mut tcp = HttpConnector::new();
        tcp.enforce_http(false);
        tcp.set_nodelay(true);
        tcp.set_connect_timeout(Some(connect_timeout));
        Self { tcp, tls: tls.into(), connect_timeout, proxy: None }
    }

    /// A connection for requests to an address, with TLS if its scheme says so.
    pub(super) async fn connect(&self, address: &Uri) -> Result<MaybeHttpsStream<Socket>, String> {
        let mut socket = Some(self.socket(address).await?);
        let opened = service_fn(move |_| {
            ready(Ok::<_, Infallible>(socket.take().expect("it is asked for one connection")))
        });
        let connector = HttpsConnector::from((opened, Arc::clone(&self.tls)));
        connector.oneshot(address.clone()).await.map_err(|error| why(&*error))
    }

    /// A socket to the address, a tunnel to it, or for `http` a socket to the proxy.
    pub(super) async fn socket(&self, address: &Uri) -> Result<Socket, String> {
        let open = |address: &Uri| self.tcp.clone().oneshot(address.clone());
        let Some(proxy) = &self.proxy else {
            return open(address).await.map_err(|error| why(&error));
        };
        let socket = open(proxy.address()).await;
        let mut socket = socket.map_err(|it| format!("{proxy} cannot be reached: {}", why(&it)))?;
        if address.scheme_str() == Some("https") {
            let opened = proxy.open_tunnel(socket.inner_mut(), address);
            let opened = timeout(self.connect_timeout, opened).await;
            opened.map_err(|_| format!("{proxy} has opened no tunnel in time"))??;
        }
        Ok(socket)
    }
}

/// Why a connection failed.
pub(super) fn why(error: &dyn std::error::Error) -> String {
    let why = with_causes(error);
    // So TLS calls an answer that is no TLS.
    let no_tls = rustls::Error::from(rustls::InvalidMessage::InvalidContentType).to_string();
    match why.contains(&no_tls) {
        true => "the server does not use TLS: the address may need `http://`".into(),
        false => why,
    }
}
