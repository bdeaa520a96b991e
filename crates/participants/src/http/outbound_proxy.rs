//! The HTTP proxy through which services, token endpoints and issuers are called.
//!
//! `https` goes through a tunnel, in which only the service can respond. An `http` request is given
//! to the proxy itself, so its own responses must be told from those that it passes on.

mod direct_hosts;

use std::{fmt, sync::Arc};

use base64::{Engine as _, engine::general_purpose::STANDARD as BASE64};
use hyper::{
    HeaderMap, Request, StatusCode, Uri,
    header::{CACHE_CONTROL, CONNECTION, HeaderValue, PROXY_AUTHORIZATION, SERVER, VIA},
    http::uri::Authority,
};
use percent_encoding::percent_decode_str;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _},
    net::TcpStream,
};

pub use self::direct_hosts::DirectHosts;
use super::{
    CallError,
    credentials::{Credential, CredentialHistory, Source},
};
use crate::{Secret, secret::FromSecret};

/// The longest head of a response to `CONNECT`.
const HEAD_BYTES_MAX: u64 = 16 * 1024;
/// The statuses with which any proxy denies a request, or reports that it has no response.
const PROXY_STATUSES: [u16; 5] = [403, 502, 503, 504, 511];
/// The proxies that name themselves in the `Server` header of their own responses.
const PROXY_SERVERS: [&str; 2] = ["squid", "tinyproxy"];
/// How far into a body the beginning of a web page is looked for.
const PAGE_START_BYTES_MAX: usize = 4 * 1024;
const LOGIN_CURE: &str = "check the user and password of `outbound_proxy`";

/// A proxy, and the hosts that are called without it. Its login is never shown.
#[derive(Clone, PartialEq, Eq)]
pub struct OutboundProxy {
    /// Without the login.
    address: Uri,
    login: Option<Arc<Login>>,
    direct: DirectHosts,
}

struct Login {
    user: String,
    secret: Secret,
    password: FromSecret<String>,
}

impl OutboundProxy {
    /// `url` is `http://[user[:password]@]host[:port]`. `password` wins over the one in it.
    ///
    /// # Errors
    /// What is wrong with them, without secrets.
    pub fn new(url: &str, password: Option<Secret>, direct: DirectHosts) -> Result<Self, String> {
        let rest = url.strip_prefix("http://").ok_or(
            "it does not begin with `http://`; calls to `https://` go through such a proxy, too",
        )?;
        let (login, host) = rest.rsplit_once('@').unwrap_or(("", rest));
        let is_whole = |it: &Authority| it.port().is_some() || it.host() == it.as_str();
        let host = host.trim_end_matches('/').parse().ok().filter(is_whole);
        let host = host.filter(|it| !it.host().is_empty());
        let address = host.and_then(|host| format!("http://{host}").parse().ok());
        let address = address.ok_or("it is not a host and a port, without a path")?;
        let decoded = |text: &str| percent_decode_str(text).decode_utf8_lossy().into_owned();
        let (user, in_url) = login.split_once(':').unwrap_or((login, ""));
        let login = match password {
            None if login.is_empty() => None,
            Some(_) if user.is_empty() => {
                return Err("the password needs a user, as in `http://user@host:3128`".into());
            }
            password => {
                let secret = password.unwrap_or_else(|| Secret::Text(decoded(in_url)));
                let password = FromSecret::new(secret.clone(), |text| Ok(text.to_owned()))?;
                Some(Arc::new(Login { user: decoded(user), secret, password }))
            }
        };
        Ok(Self { address, login, direct })
    }

    pub(super) fn address(&self) -> &Uri {
        &self.address
    }

    /// Whether calls to this address go through the proxy.
    pub(super) fn is_for(&self, address: &Uri) -> bool {
        !self.direct.contains(address.host().unwrap_or_default(), port(address))
    }

    /// Makes a socket to the proxy a tunnel to `address`. The tunnel of `hyper-util` would not say
    /// with which status a proxy refuses, and so which cure applies.
    pub(super) async fn open_tunnel(
        &self,
        socket: &mut TcpStream,
        address: &Uri,
    ) -> Result<(), String> {
        let target = format!("{}:{}", address.host().unwrap_or_default(), port(address));
        let mut request = format!("CONNECT {target} HTTP/1.1\r\nHost: {target}\r\n");
        if let Some(login) = &self.login {
            request.extend(["Proxy-Authorization: Basic ", &login.encoded().0, "\r\n"]);
        }
        request += "\r\n";
        let failed = |why: &dyn fmt::Display| format!("{self} has opened no tunnel: {why}");
        socket.write_all(request.as_bytes()).await.map_err(|why| failed(&why))?;
        // Nothing follows the head of a success, because the client speaks first in TLS.
        let (mut head, mut socket) = (Vec::new(), socket.take(HEAD_BYTES_MAX));
        while !head.windows(3).any(|it| it == b"\n\r\n" || it.starts_with(b"\n\n")) {
            if socket.read_buf(&mut head).await.map_err(|why| failed(&why))? == 0 {
                return Err(failed(&"its response is incomplete or too long"));
            }
        }
        let status = head.strip_prefix(b"HTTP/1.").and_then(|rest| rest.get(2..5));
        match status.and_then(|digits| StatusCode::from_bytes(digits).ok()) {
            Some(status) if status.is_success() => Ok(()),
            Some(status) => Err(format!("{} for {target}{}", self.answered(status), cure(status))),
            None => Err(failed(&"its response is not HTTP")),
        }
    }

    /// Turns a request for an `http` address into one for the proxy.
    pub(super) fn address_request<B>(
        &self,
        request: &mut Request<B>,
        address: &Uri,
        credentials: &CredentialHistory,
    ) {
        let mut whole = address.clone().into_parts();
        whole.path_and_query = request.uri().path_and_query().cloned();
        *request.uri_mut() = Uri::from_parts(whole).unwrap_or_else(|_| address.clone());
        // Otherwise the proxy may answer a `GET` with the service's response to an earlier call.
        let not_cached = HeaderValue::from_static("no-cache, no-store");
        request.headers_mut().entry(CACHE_CONTROL).or_insert(not_cached);
        let Some((encoded, password)) = self.login.as_deref().map(Login::encoded) else { return };
        let both = || [&encoded, &password].map(|it| Credential::Certain(it.clone())).into();
        credentials.add(Source::ProxyLogin, &encoded, &both);
        let mut value = HeaderValue::try_from(format!("Basic {encoded}")).expect("it is ASCII");
        value.set_sensitive(true);
        request.headers_mut().insert(PROXY_AUTHORIZATION, value);
    }

    /// Refuses a response that says that it is the proxy's own. A proxy can fail or deny a response
    /// after it has passed the request on, so the result is unknown.
    pub(super) fn check_response(
        &self,
        status: StatusCode,
        headers: &HeaderMap,
        is_tunnelled: bool,
    ) -> Result<(), CallError> {
        let has = |name: &str, test: &dyn Fn(&str) -> bool| {
            let mut values = headers.get_all(name).iter().filter_map(|it| it.to_str().ok());
            values.any(|value| test(&value.to_ascii_lowercase()))
        };
        let own = || format!("{}{}", self.answered(status), cure(status));
        // A proxy that decrypts tunnels can respond in them, too.
        let is_own = headers.contains_key("x-squid-error")
            || has("proxy-status", &|value| value.contains("error="))
            || !is_tunnelled
                && !status.is_success()
                && has(SERVER.as_str(), &|it| PROXY_SERVERS.iter().any(|of| it.starts_with(of)));
        if status == StatusCode::PROXY_AUTHENTICATION_REQUIRED {
            Err(CallError::NotSent(own()))
        } else if is_own {
            Err(CallError::NoAnswer(own()))
        } else {
            Ok(())
        }
    }

    /// Refuses a response to an `http` request that looks like a proxy's own, unless it has a mark
    /// of having been passed on.
    pub(super) fn check_unmarked_response(
        &self,
        status: StatusCode,
        headers: &HeaderMap,
        body: &[u8],
    ) -> Result<(), CallError> {
        // A proxy must add `Via` to what it passes on (RFC 9110, section 7.6.3).
        let is_passed_on = headers.contains_key(VIA) || headers.contains_key("handfast-answer");
        if is_passed_on || !PROXY_STATUSES.contains(&status.as_u16()) && !is_web_page(body) {
            return Ok(());
        }
        Err(CallError::NoAnswer(format!(
            "{} without `Via`, so the response may be its own; with `https://`, or the host in \
             `outbound_proxy.direct`, only the service responds",
            self.answered(status)
        )))
    }

    /// Whether the proxy promises to keep a connection. Some close it without a word, and the next
    /// request on it would have an unknown result.
    pub(super) fn keeps_connection(headers: &HeaderMap) -> bool {
        let values = [CONNECTION.as_str(), "proxy-connection"].map(|name| headers.get(name));
        values.into_iter().flatten().any(|it| it.as_bytes().eq_ignore_ascii_case(b"keep-alive"))
    }

    fn answered(&self, status: StatusCode) -> String {
        format!("{self} answered {status}")
    }
}

/// Proxies that block a request or want a login show a page, with any status.
fn is_web_page(body: &[u8]) -> bool {
    let start = &body[..body.len().min(PAGE_START_BYTES_MAX)];
    let start = start.strip_prefix("\u{feff}".as_bytes()).unwrap_or(start).trim_ascii_start();
    start.starts_with(b"<") && start.windows(5).any(|it| it.eq_ignore_ascii_case(b"<html"))
}

fn cure(status: StatusCode) -> String {
    match status.as_u16() {
        401 | 407 => format!(": {LOGIN_CURE}"),
        403 => ": allow the host at the proxy, or add it to `outbound_proxy.direct`".into(),
        _ => String::new(),
    }
}

fn port(address: &Uri) -> u16 {
    address.port_u16().unwrap_or(if address.scheme_str() == Some("https") { 443 } else { 80 })
}

impl Login {
    /// The login as HTTP Basic has it, and the password in it.
    fn encoded(&self) -> (String, String) {
        let password = self.password.get();
        (BASE64.encode(format!("{}:{password}", self.user)), password)
    }
}

impl PartialEq for Login {
    fn eq(&self, other: &Self) -> bool {
        (&self.user, &self.secret) == (&other.user, &other.secret)
    }
}

impl Eq for Login {}

impl fmt::Display for OutboundProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let host = self.address.host().unwrap_or_default();
        write!(f, "the outbound proxy {host}:{}", port(&self.address))
    }
}

impl fmt::Debug for OutboundProxy {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(self, f)
    }
}
