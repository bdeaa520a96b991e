//! The listener: TLS, and an end in good order.

use std::{net::SocketAddr, sync::Arc, time::Duration};

use axum::{body::Bytes, extract::Request, http::Method};
use handfast_client::{
    Handfast,
    wire::{AppendEvents, NewEvent},
};
use handfast_node::config::Config;
use handfast_server::{
    http::{
        Problem,
        auth::{Auth, Role},
        codes,
        door::{Access, App, Door, Routes},
        listen::{Listener, Patience},
        room::Room,
    },
    serve,
};
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, ServerName, pem::PemObject},
};
use tempfile::TempDir;
use tokio::{
    io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt},
    net::TcpStream,
    sync::oneshot,
};
use tokio_rustls::TlsConnector;

use crate::requests::nowhere;

const AMPLE: Duration = Duration::from_secs(60);
const REQUEST: &[u8] = b"GET /healthz HTTP/1.1\r\nHost: localhost\r\nConnection: close\r\n\r\n";

fn config(flags: &[(&str, &str)]) -> Config {
    let flags: Vec<_> = flags.iter().map(|(k, v)| ((*k).into(), (*v).into())).collect();
    Config::load(None, std::iter::empty(), &flags).unwrap()
}

/// Reads what comes to `/length`, and nothing of what comes to `/none`.
fn healthy() -> App {
    let routes = Routes::default()
        .on(Method::GET, "/healthz", Access::Everybody, async || "ok\n")
        .on(Method::POST, "/length", Role::Read, async |body: Bytes| body.len().to_string())
        .on(Method::POST, "/none", Role::Read, async |_: Request| {
            Problem::new(&codes::WRONG_STATE, "it is not wanted")
        });
    let room = Room { connections: 4, requests: 2, peers: 1, waiting: 1 };
    Door::new(Auth::new(Vec::new(), true), room, 1024).guard(routes, ())
}

/// Serves [`healthy`] over four connections.
async fn crowded(patience: Patience) -> SocketAddr {
    let room = Room { connections: 4, requests: 2, peers: 1, waiting: 1 };
    let address = "127.0.0.1:0".parse().unwrap();
    let listener = Listener::take(address, room, patience, None).await.unwrap();
    let address = listener.address();
    tokio::spawn(listener.serve(healthy(), std::future::pending()));
    address
}

async fn ask(mut stream: impl AsyncRead + AsyncWrite + Unpin) -> String {
    stream.write_all(REQUEST).await.unwrap();
    let mut answer = String::new();
    stream.read_to_string(&mut answer).await.unwrap();
    answer
}

#[tokio::test]
async fn tls_is_spoken_and_a_silent_caller_keeps_nobody_out() {
    #[allow(deprecated, reason = "ring lacks only post-quantum algorithms")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let dir = TempDir::new().unwrap();
    let made = rcgen::generate_simple_self_signed(vec!["localhost".into()]).unwrap();
    let (cert, key) = (dir.path().join("cert.pem"), dir.path().join("key.pem"));
    std::fs::write(&cert, made.cert.pem()).unwrap();
    std::fs::write(&key, made.signing_key.serialize_pem()).unwrap();
    let config = config(&[
        ("listen", "127.0.0.1:0"),
        ("tls.cert_file", cert.to_str().unwrap()),
        ("tls.key_file", key.to_str().unwrap()),
    ]);
    let listener = Listener::bind(&config).await.unwrap();
    let address = listener.address();
    let app = healthy();
    let (stop, stopped) = oneshot::channel::<()>();
    let server = tokio::spawn(listener.serve(app, async move { drop(stopped.await) }));

    let _silent = TcpStream::connect(address).await.unwrap();
    let mut roots = RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&cert).unwrap()).unwrap();
    let provider = Arc::clone(rustls::crypto::CryptoProvider::get_default().unwrap());
    let builder = ClientConfig::builder_with_provider(provider);
    let builder = builder.with_safe_default_protocol_versions().unwrap();
    let client = builder.with_root_certificates(roots).with_no_client_auth();
    let tcp = TcpStream::connect(address).await.unwrap();
    let name = ServerName::try_from("localhost").unwrap();
    let tls = TlsConnector::from(Arc::new(client)).connect(name, tcp).await.unwrap();
    let answer = ask(tls).await;
    assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("ok\n"), "{answer}");

    // In plain text it is said what is wrong.
    let answer = ask(TcpStream::connect(address).await.unwrap()).await;
    assert!(answer.starts_with("HTTP/1.1 400") && answer.contains("tls_needed"), "{answer}");

    stop.send(()).unwrap();
    drop(server.await.unwrap());
}

#[tokio::test]
async fn a_follower_that_does_not_read_does_not_delay_the_stop() {
    let (dir, address) = (TempDir::new().unwrap(), nowhere());
    let data = dir.path().to_str().unwrap();
    let config = config(&[("listen", &address), ("data_dir", data), ("stop_grace_ms", "60000")]);
    let (stop, stopped) = oneshot::channel::<()>();
    let client = async {
        let hf = Handfast::builder(&format!("http://{address}")).build().unwrap();
        // More than the buffers of a connection hold.
        let events = vec![NewEvent::new("s", "T", &"x".repeat(1_000_000)).unwrap(); 6];
        for _ in 0..3 {
            let mut append = AppendEvents { events: events.clone(), ..AppendEvents::default() };
            hf.with_timeout(AMPLE).append_events(&mut append).await.unwrap();
        }
        let mut follower = TcpStream::connect(&address).await.unwrap();
        let request = b"GET /v1/events?follow=true HTTP/1.1\r\nHost: localhost\r\n\r\n";
        follower.write_all(request).await.unwrap();
        let mut status = [0; 12];
        follower.read_exact(&mut status).await.unwrap();
        assert_eq!(&status, b"HTTP/1.1 200");
        // Nothing tells when the buffers are full.
        tokio::time::sleep(Duration::from_secs(1)).await;
        stop.send(()).unwrap();
        (follower, std::time::Instant::now())
    };
    let node = serve(config, async move { drop(stopped.await) });
    let (served, (_follower, stopped_at)) = tokio::join!(node, client);
    served.unwrap();
    assert!(stopped_at.elapsed() < Patience::default().answer / 2);
}

#[tokio::test]
async fn whoever_asks_nothing_gives_way_to_whoever_asks() {
    let for_ever = Duration::from_secs(3_600);
    let address = crowded(Patience { first_request: for_ever, ..Patience::default() }).await;
    let mut busy = TcpStream::connect(address).await.unwrap();
    // Its body is still on its way: a request is under way here.
    let begun = b"POST /length HTTP/1.1\r\nhost: localhost\r\nconnection: close\r\n\
        content-length: 3\r\n\r\n";
    busy.write_all(begun).await.unwrap();
    let mut silent = Vec::new();
    for _ in 0..20 {
        silent.push(TcpStream::connect(address).await.unwrap());
        let answer = ask(TcpStream::connect(address).await.unwrap());
        let answer = tokio::time::timeout(AMPLE, answer).await.expect("a silent one gives way");
        assert!(answer.ends_with("ok\n"), "{answer}");
    }
    // The first of them were closed, and the last was not.
    assert_eq!(silent[0].read(&mut [0]).await.unwrap(), 0);
    let last = ask(silent.pop().unwrap()).await;
    assert!(last.ends_with("ok\n"), "{last}");
    busy.write_all(b"end").await.unwrap();
    let mut answer = String::new();
    busy.read_to_string(&mut answer).await.unwrap();
    assert!(answer.ends_with("\r\n\r\n3"), "a request under way was cut off: {answer}");
}

#[tokio::test]
async fn a_silent_connection_does_not_keep_a_server_from_stopping() {
    let for_ever = Duration::from_secs(3_600);
    let patience = Patience { first_request: for_ever, ..Patience::default() };
    let room = Room { connections: 4, requests: 2, peers: 1, waiting: 1 };
    let listener = Listener::take("127.0.0.1:0".parse().unwrap(), room, patience, None).await;
    let listener = listener.unwrap();
    let mut silent = TcpStream::connect(listener.address()).await.unwrap();
    let answered = TcpStream::connect(listener.address()).await.unwrap();
    // It is accepted after the silent one.
    let stopped = async { drop(ask(answered).await) };
    let running = listener.serve(healthy(), stopped).await;
    tokio::time::timeout(AMPLE, running.shutdown()).await.expect("it stops");
    assert_eq!(silent.read(&mut [0]).await.unwrap(), 0);
}

#[tokio::test]
async fn whoever_does_not_get_on_is_cut_off() {
    let soon = Duration::from_millis(50);
    let address = crowded(Patience { first_request: soon, ..Patience::default() }).await;
    // Silent, and one that never comes to the end of its headers.
    for begun in ["", "GET /healthz HTTP/1.1\r\nhost: local"] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        stream.write_all(begun.as_bytes()).await.unwrap();
        assert!(matches!(stream.read(&mut [0]).await, Ok(0) | Err(_)), "{begun:?}");
    }
}

/// Many programs read no answer before they have sent everything.
#[tokio::test]
async fn a_refusal_reaches_a_client_that_is_still_sending() {
    let address = crowded(Patience::default()).await;
    let much = vec![b'x'; 1 << 24];
    for (path, status) in [("/none", "409"), ("/nowhere", "404"), ("/healthz", "405")] {
        let mut stream = TcpStream::connect(address).await.unwrap();
        let length = much.len();
        let head =
            format!("POST {path} HTTP/1.1\r\nhost: localhost\r\ncontent-length: {length}\r\n\r\n");
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.write_all(&much).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with(&format!("HTTP/1.1 {status}")), "{path}: {answer}");
    }
}

#[tokio::test]
async fn a_certificate_that_cannot_be_used_is_named() {
    #[allow(deprecated, reason = "ring lacks only post-quantum algorithms")]
    let _ = rustls::crypto::ring::default_provider().install_default();
    let config = config(&[
        ("listen", "127.0.0.1:0"),
        ("tls.cert_file", "/no/such/cert.pem"),
        ("tls.key_file", "/no/such/key.pem"),
    ]);
    let error = Listener::bind(&config).await.err().unwrap().to_string();
    assert!(error.contains("tls.cert_file"), "{error}");
}

#[tokio::test]
async fn a_node_serves_until_it_is_told_to_stop_and_ends_well() {
    let dir = TempDir::new().unwrap();
    let address = nowhere();
    let config =
        config(&[("listen", &address), ("data_dir", dir.path().join("data").to_str().unwrap())]);
    let (stop, stopped) = oneshot::channel::<()>();
    let node = tokio::spawn(serve(config.clone(), async move { drop(stopped.await) }));
    let stream = loop {
        match TcpStream::connect(&address).await {
            Ok(stream) => break stream,
            Err(_) => tokio::task::yield_now().await,
        }
    };
    assert!(ask(stream).await.starts_with("HTTP/1.1 200"));

    // A body that is too large is refused before it is sent, to those who wait for leave to do so,
    // and to the others when they have sent it.
    for (expect, sent) in [("expect: 100-continue\r\n", 0), ("", 1 << 23)] {
        let mut stream = TcpStream::connect(&address).await.unwrap();
        let head = format!(
            "POST /v1/transactions HTTP/1.1\r\nhost: {address}\r\nconnection: close\r\n{expect}\
             content-type: application/json\r\ncontent-length: 8388608\r\n\r\n"
        );
        stream.write_all(head.as_bytes()).await.unwrap();
        stream.write_all(&vec![b' '; sent]).await.unwrap();
        let mut answer = String::new();
        stream.read_to_string(&mut answer).await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 413 "), "{expect:?}: {answer}");
    }

    // A second node is refused the address, in words.
    let error = serve(config, std::future::pending()).await.unwrap_err().to_string();
    assert!(error.contains(&address), "{error}");

    // An idle connection does not keep it from stopping.
    let _idle = TcpStream::connect(&address).await.unwrap();
    stop.send(()).unwrap();
    tokio::time::timeout(Duration::from_secs(30), node).await.unwrap().unwrap().unwrap();
    assert!(TcpStream::connect(&address).await.is_err());
}

#[cfg(target_os = "linux")]
#[tokio::test]
async fn a_burst_of_connections_waits_for_a_busy_listener() {
    let listener = Listener::bind(&config(&[("listen", "127.0.0.1:0")])).await.unwrap();
    let allowed = std::fs::read_to_string("/proc/sys/net/core/somaxconn").unwrap();
    let mut waiting = Vec::new();
    for _ in 0..allowed.trim().parse::<usize>().unwrap().min(300) {
        let connected = tokio::time::timeout(AMPLE, TcpStream::connect(listener.address())).await;
        waiting.push(connected.expect("the system has dropped it").unwrap());
    }
}
