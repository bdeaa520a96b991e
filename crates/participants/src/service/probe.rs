//! Checks whether a service is reachable, and how.

use std::{net::IpAddr, time::Duration};

use hyper::{Method, Uri, header::AUTHORIZATION};
use tokio::{net::TcpStream, time::timeout};

use super::Service;
use crate::{
    Finding, Level, Unreachable,
    http::{Answer, CallError},
    refusal::bounded,
};

/// Longest answer of a health check that is read.
const ANSWER_BYTES_MAX: usize = 64 * 1024;
/// A health check that is denied fetches a new token at most this often.
const RENEW_EVERY: Duration = Duration::from_secs(5);

/// Whether requests to an address are encrypted, and the host and port to which they go.
fn parts_of(url: &Uri) -> (bool, &str, u16) {
    let is_encrypted = url.scheme_str() == Some("https");
    let host = url.host().unwrap_or_default().trim_matches(['[', ']']);
    (is_encrypted, host, url.port_u16().unwrap_or(if is_encrypted { 443 } else { 80 }))
}

/// Whether requests to an address leave this machine unencrypted.
fn is_exposed(url: &Uri) -> bool {
    let (is_encrypted, host, _) = parts_of(url);
    !is_encrypted && host != "localhost" && !host.parse::<IpAddr>().is_ok_and(|ip| ip.is_loopback())
}

impl Service {
    /// Cheap: one request, or a connection that is closed again.
    pub(super) async fn probe(&self) -> Result<(), Unreachable> {
        if let Some(path) = &self.health_path {
            return self.is_well(path).await;
        }
        if let Some(checked) = self.prober.check_proxy().await {
            return checked.map_err(|why| Unreachable(bounded(why)));
        }
        let (_, host, port) = parts_of(self.prober.address());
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
        if self.tokens.as_ref().is_some_and(|tokens| is_exposed(tokens.address())) {
            let message = "the client's secret travels unencrypted";
            let cure = "use `https://` in `oauth2.token_url`";
            found.push(Finding::new(Level::Warning, "tls_off", message, cure));
        }
        if is_exposed(self.prober.address()) {
            let message = "calls, and the secrets in them, travel unencrypted";
            found.push(Finding::new(Level::Warning, "tls_off", message, "use `service+https://`"));
        }
        if self.signer.is_none() {
            let message =
                "calls are not signed: the service cannot verify that they come from this node";
            let cure = "set a signing secret, and let the service check the signature \
                        (docs/reference/services.md)";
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
        let mut headers = self.headers.read().clone();
        let token = match &self.tokens {
            Some(tokens) => Some((tokens, tokens.get().await.map_err(CallError::NotSent)?)),
            None => None,
        };
        headers.extend(token.iter().map(|(_, token)| (AUTHORIZATION, token.authorization.clone())));
        let request = self.prober.request(method, path, headers, Vec::new());
        let request = request.map_err(CallError::NotSent)?;
        let answer = self.prober.send(request, ANSWER_BYTES_MAX, self.probe_timeout).await?;
        // While the service counts as down, no call would replace a revoked token.
        if let Some((tokens, token)) = token
            && token.may_explain(answer.status, true)
            && token.asked_at.elapsed() > RENEW_EVERY
        {
            tokens.reject(&token);
        }
        Ok(answer)
    }
}
