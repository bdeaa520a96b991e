//! The address, the login and TLS.

use std::{
    sync::atomic::{AtomicUsize, Ordering},
    time::Duration,
};

use async_rs::{Runtime, Tokio, util::RuntimeParts};
use lapin::{
    Connection, ConnectionProperties,
    tcp::{AMQPUriTcpExt as _, AsyncTcpStream, RustlsConnector},
    uri::{AMQPUri, SASLMechanism},
};

use super::{
    failure,
    frames::{Rewriting, Timers},
};
use crate::{Failure, Settings, address::Address, tls};

/// Seconds. RabbitMQ proposes 60, and a lost connection would be used for twice as long.
const HEARTBEAT: u16 = 10;

/// Where the broker is, and how to log in.
pub(super) struct Login {
    address: Address,
    settings: Settings,
    /// All but the host and the password. It never asks for TLS, because lapin would trust the
    /// public authorities besides `ca_file`.
    uri: AMQPUri,
    /// The number of the host to try first.
    first: AtomicUsize,
}

impl Login {
    pub(super) fn new(settings: Settings) -> Result<Self, String> {
        let has_tls = tls::is_wanted(&settings);
        let address = Address::parse(&settings.url, if has_tls { 5671 } else { 5672 })?;
        if has_tls {
            tls::config(&settings)?;
        }
        let mut uri = AMQPUri::default();
        if !address.path.is_empty() {
            uri.vhost.clone_from(&address.path);
        }
        if uri.vhost.len() > 255 {
            return Err("the name of the virtual host has more than 255 bytes".into());
        }
        if let Some(user) = &address.user {
            uri.authority.userinfo.username.clone_from(user);
        }
        uri.query.heartbeat = Some(HEARTBEAT);
        for (name, value) in &address.options {
            match (name.as_str(), value.as_str(), value.parse()) {
                ("heartbeat", _, Ok(seconds @ 1..)) => uri.query.heartbeat = Some(seconds),
                ("auth_mechanism", "plain", _) => {}
                ("auth_mechanism", "external", _) if settings.client_tls.is_none() => {
                    return Err("`auth_mechanism=external` needs the client's certificate".into());
                }
                ("auth_mechanism", "external", _) => {
                    uri.query.auth_mechanism = Some(SASLMechanism::External);
                }
                _ => {
                    let known = "`heartbeat=SECONDS` and `auth_mechanism=plain` or `external`";
                    return Err(format!("the options of the address can only be {known}"));
                }
            }
        }
        Ok(Self { address, settings, uri, first: AtomicUsize::new(0) })
    }

    pub(super) fn timeout(&self) -> Duration {
        self.settings.timeout
    }

    /// Tries the hosts in turn, from the last one that answered.
    pub(super) async fn connect(&self, purpose: &str) -> Result<Connection, Failure> {
        let (first, hosts) = (self.first.load(Ordering::Relaxed), self.address.hosts.len());
        let mut host = first;
        loop {
            // If this one is silent until the time ends, the next call begins with another.
            self.first.store((host + 1) % hosts, Ordering::Relaxed);
            match self.connect_to(host, purpose).await {
                Err(Failure::Unavailable(_)) if host + 1 < first + hosts => host += 1,
                answer => {
                    self.first.store(host % hosts, Ordering::Relaxed);
                    return answer;
                }
            }
        }
    }

    /// Reads the secret and the certificates each time, so that they can be renewed.
    async fn connect_to(&self, host: usize, purpose: &str) -> Result<Connection, Failure> {
        let (mut uri, (host, port)) = (self.uri.clone(), self.address.host_and_port(host));
        (uri.authority.host, uri.authority.port) = (host.into(), port);
        if let Some(secret) = self.address.secret(&self.settings).map_err(Failure::Unavailable)? {
            uri.authority.userinfo.password = secret;
        }
        let tls = tls::is_wanted(&self.settings).then(|| tls::config(&self.settings));
        let tls = tls.transpose().map_err(Failure::Unavailable)?.map(RustlsConnector::from);
        let name = format!("handfast {purpose}");
        let tokio = Tokio::current();
        Connection::connector(
            uri,
            Runtime::new(RuntimeParts::new(tokio.clone(), Timers(tokio.clone()))),
            async move |uri, _| {
                let mut socket = uri.connect_async(&Runtime::new(tokio.clone())).await?;
                if let Some(tls) = &tls {
                    socket = socket.into_rustls(tls, &uri.authority.host).await?;
                }
                Ok(AsyncTcpStream::Plain(Rewriting::new(socket)))
            },
            ConnectionProperties::default().with_connection_name(name.into()),
        )
        .await
        .map_err(failure)
    }
}
