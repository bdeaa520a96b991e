//! Requests of web pages from other origins.

use handfast_server::proxy::{KeysAt, ProxyConfig, Settings};
use tempfile::TempDir;
use tokio::net::TcpStream;

use super::{
    config, start,
    wire::{Wire, service},
};

const SHOP: &str = "https://shop.example";

/// A client of a proxy before a service that refuses preflights, and exposes one header.
async fn client(origins: &[&str], directory: &TempDir) -> Wire<TcpStream> {
    let upstream = service(async |mut wire: Wire<TcpStream>| {
        while let Some(request) = wire.message().await {
            let status = if request.starts_with("OPTIONS") { "405 No" } else { "201 Created" };
            let headers = "access-control-expose-headers: X-Id\r\ncontent-length: 0";
            wire.send(&format!("HTTP/1.1 {status}\r\n{headers}\r\n\r\n")).await;
        }
    });
    let allowed_origins = origins.iter().map(|one| one.to_string().try_into().unwrap()).collect();
    let plain = config(upstream.await, Settings { allowed_origins, ..Settings::default() });
    let (keys, data_dir) = (KeysAt::Own, directory.path().into());
    Wire::connect(start(ProxyConfig { keys, data_dir, ..plain }).await).await
}

fn post(origin: &str, body: char) -> String {
    let headers = format!("host: a\r\norigin: {origin}\r\nidempotency-key: k\r\ncontent-length: 1");
    format!("POST / HTTP/1.1\r\n{headers}\r\n\r\n{body}")
}

fn header<'a>(answer: &'a str, name: &str) -> Option<&'a str> {
    answer.lines().find_map(|line| line.strip_prefix(name)?.strip_prefix(": "))
}

#[tokio::test]
async fn an_allowed_page_can_read_replays_and_refusals() {
    let directory = TempDir::new().unwrap();
    let mut client = client(&["https://Shop.example:443"], &directory).await;
    for (body, status) in [('a', "201"), ('a', "201"), ('b', "422")] {
        let answer = client.ask(&post(SHOP, body)).await;
        assert_eq!(&answer[9..12], status);
        assert_eq!(header(&answer, "access-control-allow-origin"), Some(SHOP), "{answer}");
        assert_eq!(header(&answer, "access-control-allow-credentials"), Some("true"));
        let exposed = header(&answer, "access-control-expose-headers").unwrap();
        assert!(exposed.contains("Idempotency-Replayed") && exposed.contains("Retry-After"));
        assert_eq!(exposed.contains("X-Id"), status == "201", "{exposed}");
    }
    let other = client.ask(&post("https://shop.example.test", 'a')).await;
    assert!(!other.contains("access-control-allow"), "{other}");
    assert_eq!(header(&other, "vary"), Some("Origin"));
}

#[tokio::test]
async fn only_preflights_of_allowed_pages_succeed() {
    let directory = TempDir::new().unwrap();
    let mut client = client(&[SHOP], &directory).await;
    let preflight = |origin| {
        format!(
            "OPTIONS / HTTP/1.1\r\nhost: a\r\norigin: {origin}\r\naccess-control-request-method: \
             PUT\r\naccess-control-request-headers: idempotency-key\r\n\r\n"
        )
    };
    let answer = client.ask(&preflight(SHOP)).await;
    assert!(answer.starts_with("HTTP/1.1 204"), "{answer}");
    assert_eq!(header(&answer, "access-control-allow-methods"), Some("PUT"));
    assert_eq!(header(&answer, "access-control-allow-headers"), Some("idempotency-key"));
    assert!(client.ask(&preflight("null")).await.starts_with("HTTP/1.1 405"));
}

#[tokio::test]
async fn all_origins_are_allowed_only_without_credentials() {
    let directory = TempDir::new().unwrap();
    let answer = client(&["*"], &directory).await.ask(&post(SHOP, 'a')).await;
    assert_eq!(header(&answer, "access-control-allow-origin"), Some("*"));
    assert_eq!(header(&answer, "access-control-allow-credentials"), None);
}
