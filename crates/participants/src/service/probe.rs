//! Checks whether a service is reachable, and how.

use std::net::IpAddr;

use hyper::Method;
use tokio::{net::TcpStream, time::timeout};

use super::Service;
use crate::{
    Finding, Level, Unreachable,
    http::{Answer, CallError},
    refusal::bounded,
};

/// Longest answer of a health check that is read.
const ANSWER_BYTES_MAX: usize = 64 * 1024;

impl Service {
    /// Whether calls are encrypted, and the host and port to which they go.
    fn address(&self) -> (bool, &str, u16) {
        let url = self.prober.address();
        let is_encrypted = url.scheme_str() == Some("https");
        let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
        (is_encrypted, host, url.port_u16().unwrap_or(if is_encrypted { 443 } else { 80 }))
    }

    /// Cheap: one request, or a connection that is closed again.
    pub(super) async fn probe(&self) -> Result<(), Unreachable> {
        if let Some(path) = &self.health_path {
            return self.is_well(path).await;
        }
        let (_, host, port) = self.address();
        match timeout(self.connect_timeout, TcpStream::connect((host, port))).await {
            Ok(Ok(_)) => Ok(()),
            Ok(Err(why)) => Err(Unreachable(bounded(why.to_string()))),
            Err(_) => Err(Unreachable("no connection in time".into())),
        }
    }

    async fn is_well(&self, path: &str) -> Result<(), Unreachable> {
        let answer = self.ask(Method::GET, path).await;
        let status = answer.map_err(|error| Unreachable(bounded(error.to_string())))?.status;
        match status.is_success() {
            true => Ok(()),
            false => Err(Unreachable(format!("GET {path} answered {status}"))),
        }
    }

    pub(super) async fn findings(&self) -> Vec<Finding> {
        let mut found = vec![self.check_reachable().await];
        let (is_encrypted, host, _) = self.address();
        let is_near =
            host == "localhost" || host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback());
        if !is_encrypted && !is_near {
            let message = "calls, and the secrets in them, travel unencrypted";
            found.push(Finding::new(Level::Warning, "tls_off", message, "use `service+https://`"));
        }
        if self.signer.is_none() {
            let message =
                "calls are not signed: the service cannot verify that they come from this node";
            let cure = "set a signing secret, and let the service check the signature \
                        (docs/services.md)";
            found.push(Finding::new(Level::Warning, "signing_off", message, cure));
        }
        found
    }

    /// Without a health path any answer will do: it was reached, and TLS with it.
    async fn check_reachable(&self) -> Finding {
        let looked = match &self.health_path {
            Some(path) => self.is_well(path).await.map(|()| format!("GET {path} succeeds")),
            None => match self.ask(Method::HEAD, "/").await {
                Ok(_) => Ok("it answers; its health is unknown without a health path".into()),
                Err(error) => Err(Unreachable(bounded(error.to_string()))),
            },
        };
        match looked {
            Ok(message) => Finding::new(Level::Ok, "reachable", message, ""),
            Err(Unreachable(why)) => {
                let cure = "check the address, the certificates, and that the service runs";
                Finding::new(Level::Error, "unreachable", why, cure)
            }
        }
    }

    async fn ask(&self, method: Method, path: &str) -> Result<Answer, CallError> {
        let headers = self.headers.read().clone();
        let request = self.prober.request(method, path, headers, Vec::new());
        let request = request.map_err(CallError::NotSent)?;
        self.prober.send(request, ANSWER_BYTES_MAX, self.probe_timeout).await
    }
}
