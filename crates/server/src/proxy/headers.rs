//! Headers between the client, the proxy and the service.
//!
//! Some headers concern one connection only (RFC 9110, section 7.6.1). They end here, and hyper
//! writes those of the next connection itself.

use std::net::{IpAddr, SocketAddr};

use axum::http::{
    HeaderMap, HeaderName, HeaderValue, Method, Version,
    header::{
        CONNECTION, CONTENT_LENGTH, EXPECT, FORWARDED, HOST, PROXY_AUTHENTICATE,
        PROXY_AUTHORIZATION, TE, TRANSFER_ENCODING, UPGRADE,
    },
    request::Parts,
};

const FORWARDED_FOR: HeaderName = HeaderName::from_static("x-forwarded-for");
const FORWARDED_HOST: HeaderName = HeaderName::from_static("x-forwarded-host");
const FORWARDED_PROTO: HeaderName = HeaderName::from_static("x-forwarded-proto");
const REAL_IP: HeaderName = HeaderName::from_static("x-real-ip");

/// Headers that say where a request comes from. Only a trusted proxy may send them.
const ORIGIN: [&str; 8] = [
    "forwarded",
    "x-forwarded-for",
    "x-forwarded-host",
    "x-forwarded-port",
    "x-forwarded-prefix",
    "x-forwarded-proto",
    "x-forwarded-server",
    "x-real-ip",
];

/// Headers of one connection, besides those that `Connection` names.
const OF_CONNECTION: [HeaderName; 8] = [
    CONNECTION,
    HeaderName::from_static("keep-alive"),
    HeaderName::from_static("proxy-connection"),
    PROXY_AUTHENTICATE,
    PROXY_AUTHORIZATION,
    TE,
    TRANSFER_ENCODING,
    UPGRADE,
];

/// Protocols in which more HTTP requests follow. The proxy would not see these, nor their keys. So
/// such an upgrade is not passed on, and the client goes on with HTTP/1.1.
const CARRY_REQUESTS: [&str; 4] = ["h2", "h2c", "http", "tls"];

/// The protocol that a client wants to continue with, such as `websocket`.
#[derive(Clone)]
pub(super) struct Wanted(pub HeaderValue);

/// The client of a connection.
#[derive(Clone, Copy)]
pub(super) struct Client {
    pub address: SocketAddr,
    /// Whether the client is a proxy that says truly where its requests come from.
    pub is_trusted: bool,
    /// `http` or `https`.
    pub scheme: &'static str,
}

/// Makes the headers of a request those for the service.
///
/// # Errors
/// What is wrong with the request. Others might read it differently than this proxy.
pub(super) fn of_request(parts: &mut Parts, client: Client) -> Result<(), &'static str> {
    if parts.method == Method::CONNECT {
        return Err("the proxy makes no connections to other hosts");
    }
    // hyper has removed `chunked`, and knows no other coding: the service would get a body that it
    // cannot read.
    let mut codings = words(&parts.headers, &TRANSFER_ENCODING);
    if codings.any(|coding| !coding.eq_ignore_ascii_case("chunked")) {
        return Err("the `Transfer-Encoding` is other than `chunked`");
    }
    drop(codings);
    let host = host(parts)?;
    let wanted = upgrade(&parts.headers);
    let takes_trailers = mentions(&parts.headers, &TE, "trailers");
    if parts.headers.contains_key(TRANSFER_ENCODING) {
        parts.headers.remove(CONTENT_LENGTH);
    }
    remove_of_connection(&mut parts.headers);
    // hyper has answered it, or will when the body is read.
    parts.headers.remove(EXPECT);
    if takes_trailers {
        parts.headers.insert(TE, HeaderValue::from_static("trailers"));
    }
    if let Some(wanted) = wanted {
        parts.extensions.insert(Wanted(wanted));
    }
    say_origin(&mut parts.headers, &host, client);
    parts.headers.insert(HOST, host);
    parts.version = Version::HTTP_11;
    Ok(())
}

/// The host that a request is for. An address in the first line counts more than the header.
fn host(parts: &Parts) -> Result<HeaderValue, &'static str> {
    let mut hosts = parts.headers.get_all(HOST).iter();
    let host = hosts.next();
    if hosts.next().is_some() {
        return Err("the header `Host` comes twice");
    }
    if let Some(authority) = parts.uri.authority() {
        let host = authority.as_str().rsplit('@').next().unwrap_or_default();
        return HeaderValue::from_str(host).map_err(|_| "the address has no usable host");
    }
    match host {
        Some(host) => Ok(host.clone()),
        None if parts.version < Version::HTTP_11 => Ok(HeaderValue::from_static("")),
        None => Err("the header `Host` is missing"),
    }
}

/// The protocol of an upgrade, if the request asks for one that the service may grant.
fn upgrade(headers: &HeaderMap) -> Option<HeaderValue> {
    let wanted = headers.get(UPGRADE)?;
    let carries_requests = |protocol: &str| {
        let name = protocol.split(['/', '-']).next().unwrap_or_default();
        CARRY_REQUESTS.iter().any(|known| name.eq_ignore_ascii_case(known))
    };
    let is_safe = wanted.to_str().is_ok() && !words(headers, &UPGRADE).any(carries_requests);
    (is_safe && mentions(headers, &CONNECTION, "upgrade")).then(|| wanted.clone())
}

/// Whether a header of this name never gets past the proxy.
pub(super) fn ends_here(name: &str) -> bool {
    OF_CONNECTION.iter().chain([&EXPECT]).any(|ends| name.eq_ignore_ascii_case(ends.as_str()))
}

/// Removes the headers that concern one connection only.
pub(super) fn remove_of_connection(headers: &mut HeaderMap) {
    // Most requests name none but `keep-alive` or `close`, which are no headers.
    let named: Vec<HeaderName> = words(headers, &CONNECTION)
        .filter(|word| !["close", "keep-alive", "upgrade"].contains(word))
        .filter_map(|word| word.parse().ok())
        .collect();
    for name in named.iter().chain(&OF_CONNECTION) {
        headers.remove(name);
    }
}

/// Says where the request comes from, in the headers that nginx users know. What a trusted proxy
/// says is kept; its own address is added.
fn say_origin(headers: &mut HeaderMap, host: &HeaderValue, client: Client) {
    if !client.is_trusted {
        let forged: Vec<HeaderName> =
            headers.keys().filter(|name| says_origin(name)).cloned().collect();
        forged.iter().for_each(|name| drop(headers.remove(name)));
    }
    let ip = client.address.ip().to_canonical();
    let address = HeaderValue::try_from(ip.to_string()).expect("an address is plain text");
    add_to(headers, FORWARDED_FOR, &address);
    if headers.contains_key(FORWARDED) {
        let quoted = match ip {
            IpAddr::V4(ip) => ip.to_string(),
            IpAddr::V6(ip) => format!("\"[{ip}]\""),
        };
        let element = HeaderValue::try_from(format!("for={quoted};proto={}", client.scheme));
        add_to(headers, FORWARDED, &element.expect("it is plain text"));
    }
    headers.entry(REAL_IP).or_insert(address);
    headers.entry(FORWARDED_HOST).or_insert_with(|| host.clone());
    headers.entry(FORWARDED_PROTO).or_insert(HeaderValue::from_static(client.scheme));
}

/// Whether a service may take the header for one of [`ORIGIN`]. Some frameworks read `_` as `-`.
fn says_origin(name: &HeaderName) -> bool {
    let is_same = |other: &str| {
        let pairs = name.as_str().bytes().zip(other.bytes());
        name.as_str().len() == other.len()
            && pairs.into_iter().all(|(a, b)| a == b || (a == b'_' && b == b'-'))
    };
    ORIGIN.iter().any(|other| is_same(other))
}

/// Adds to a list in a header. Several headers with the same name are one list.
pub(super) fn add_to(headers: &mut HeaderMap, name: HeaderName, value: &HeaderValue) {
    let values = headers.get_all(&name).iter().chain([value]);
    let all: Vec<&[u8]> = values.map(HeaderValue::as_bytes).collect();
    if let [_, _, ..] = all[..] {
        let all = HeaderValue::from_bytes(&all.join(&b", "[..]));
        headers.insert(name, all.expect("its parts are values of headers"));
    } else {
        headers.insert(name, value.clone());
    }
}

/// The comma-separated words of a header.
fn words<'a>(headers: &'a HeaderMap, name: &HeaderName) -> impl Iterator<Item = &'a str> {
    let values = headers.get_all(name).into_iter().filter_map(|value| value.to_str().ok());
    values.flat_map(|value| value.split(',')).map(str::trim)
}

fn mentions(headers: &HeaderMap, name: &HeaderName, word: &str) -> bool {
    words(headers, name).any(|one| one.eq_ignore_ascii_case(word))
}
