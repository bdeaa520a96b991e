//! Calls through an outbound proxy.

use std::sync::Arc;

use handfast_core::plan::Verb;
use handfast_participants::{Participant, Settings, http::OutboundProxy, service::OAuth2Settings};
use tempfile::TempDir;
use tokio::{
    io::{AsyncReadExt as _, AsyncWriteExt as _, copy_bidirectional},
    net::{TcpListener, TcpStream},
};

use super::{
    bed::{Bed, Said, Shared, call, settings, word},
    tls::{Identity, serve_tls},
};

/// `shop:p@ss-word` in base64.
const LOGIN: &str = "Basic c2hvcDpwQHNzLXdvcmQ=";
/// Only the proxy is asked for it.
const BEHIND: &str = "127.0.0.1:1";

fn through(proxy: &str, direct: &str, mut settings: Settings) -> Arc<dyn Participant> {
    let url = proxy.replace("://", "://shop:p%40ss-word@");
    settings.service.proxy = Some(OutboundProxy::new(&url, None, direct.parse().unwrap()).unwrap());
    handfast_participants::open(settings).unwrap()
}

#[tokio::test]
async fn http_is_asked_of_the_proxy_unless_the_host_is_direct() {
    let proxy = Bed::start(|_, _| Said::This(200, r#"{"access_token":"a"}"#)).await;
    let mut behind = settings(&format!("http://{BEHIND}/base"));
    let token_url = format!("http://{BEHIND}/token");
    behind.service.oauth2 = Some(OAuth2Settings::new(token_url, "a".into(), "b".into()));
    let service = through(&proxy.url("/"), "127.0.0.1:2", behind);
    assert!(service.in_doubt().await.is_ok(), "the health check goes to the proxy");
    assert_eq!(word(&service.call(call(Verb::Do)).await), "done");
    for (request, path) in proxy.requests().iter().zip(["/token", "/base/bookings?room=7"]) {
        assert!(request.starts_with(&format!("POST http://{BEHIND}{path} HTTP/1.1")), "{request}");
        assert!(request.contains("cache-control: no-cache, no-store\r\n"), "{request}");
        assert!(request.contains(&format!("proxy-authorization: {LOGIN}\r\n")), "{request}");
    }

    let near = Bed::start(|_, _| Said::This(200, "")).await;
    let service = through(&proxy.url(""), "127.0.0.0/8", settings(&near.url("")));
    assert_eq!(word(&service.call(call(Verb::Do)).await), "done");
    assert!(!near.requests()[0].contains("proxy-"));
    assert_eq!(proxy.requests().len(), 2);
}

#[tokio::test]
async fn a_response_of_the_proxy_is_no_result() {
    for (scheme, head, meaning, is_of_proxy) in [
        ("http", "407", "unsent", true),
        ("http", "403", "unknown", true),
        ("http", "502", "unknown", true),
        ("http", "401\nserver: tinyproxy/1.11.1\r\n", "unknown", true),
        ("http", "409\nvia: 1.1 a\r\nx-squid-error: ERR_CONFLICT_HOST 0\r\n", "unknown", true),
        ("http", "403\nvia: 1.1 a\r\nproxy-status: a; error=denied\r\n", "unknown", true),
        ("http", "403\nvia: 1.1 a\r\n", "broken", false),
        ("http", "409", "refused", false),
        ("https", "407", "unsent", true),
        ("https", "403\nvia: 1.1 a\r\n", "unsent", true),
        ("https", "502", "unsent", true),
    ] {
        let proxy = Bed::start(move |_, _| Said::With(head.into(), format!("p@ss-word {LOGIN}")));
        let proxy = proxy.await;
        let service = through(&proxy.url(""), "", settings(&format!("{scheme}://{BEHIND}")));
        let reply = service.call(call(Verb::Do)).await;
        let text = format!("{scheme} {head}: {reply:?}");
        assert_eq!(
            (word(&reply), text.contains("outbound proxy")),
            (meaning, is_of_proxy),
            "{text}"
        );
        assert!(!text.contains("ss-word") && !text.contains(&LOGIN[6..]), "{text}");
    }
}

#[tokio::test]
async fn a_page_that_was_not_passed_on_is_no_result() {
    let page = "<!DOCTYPE html>\n<HTML><title>Blocked</title></HTML>";
    for (head, body, meaning) in [
        ("200", page, "unknown"),
        ("409", page, "unknown"),
        ("200\nvia: 1.1 a\r\n", page, "done"),
        ("200", r#"{"mail":"<html></html>"}"#, "done"),
    ] {
        let proxy = Bed::start(move |_, _| Said::With(head.into(), body.into())).await;
        let service = through(&proxy.url(""), "", settings(&format!("http://{BEHIND}")));
        assert_eq!(word(&service.call(call(Verb::Do)).await), meaning, "{head} {body}");
    }
}

#[tokio::test]
async fn https_goes_through_a_tunnel() {
    let files = TempDir::new().unwrap();
    let (ours, theirs) = (Identity::make(&files, "ours"), Identity::make(&files, "theirs"));
    let answer =
        |_, request: &str| Said::This(if request.contains("proxy-") { 200 } else { 403 }, "");
    let url = serve_tls(&theirs, &ours, Shared::new(answer)).await;
    let port: u16 = url.rsplit(':').next().unwrap().parse().unwrap();
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let proxy = format!("http://{}", socket.local_addr().unwrap());
    let tunnel = tokio::spawn(async move {
        let (mut near, _) = socket.accept().await.unwrap();
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            head.push(near.read_u8().await.unwrap().into());
        }
        let mut far = TcpStream::connect(("127.0.0.1", port)).await.unwrap();
        near.write_all(b"HTTP/1.0 200 Connection established\r\n\r\n").await.unwrap();
        tokio::spawn(async move { copy_bidirectional(&mut near, &mut far).await });
        head
    });

    let mut settings = settings(&url);
    settings.ca_file = Some(theirs.certificate);
    settings.service.certificate_file = Some(ours.certificate);
    settings.service.key_file = Some(ours.key);
    let service = through(&proxy, "", settings);
    for _ in 0..2 {
        assert_eq!(word(&service.call(call(Verb::Do)).await), "broken", "the service's own 403");
    }
    let head = tunnel.await.unwrap();
    assert!(head.starts_with(&format!("CONNECT localhost:{port} HTTP/1.1\r\n")), "{head}");
    assert!(head.contains(LOGIN), "{head}");
}
