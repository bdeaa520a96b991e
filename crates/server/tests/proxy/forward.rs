//! What the service gets, and what the client gets back.

use std::sync::{
    Arc,
    atomic::{AtomicUsize, Ordering::SeqCst},
};

use handfast_node::config::TlsFiles;
use handfast_server::proxy::{Host, Proxy, ProxyConfig, Settings};
use tokio::net::TcpStream;

use super::{
    before, config, start,
    wire::{Wire, mirror, service},
};

const HOST: &str = "host: shop.example\r\n";

#[tokio::test]
async fn the_service_gets_the_request_and_where_it_comes_from() {
    let proxy = before(mirror().await + "/base/", Settings::default()).await;
    let mut client = Wire::connect(proxy).await;
    let sent = "POST /a%2Fb/../c?d=1&d=2 HTTP/1.1\r\nhost: shop.example\r\nconnection: keep-alive, \
         X-Secret\r\nkeep-alive: 5\r\nx-secret: 1\r\ncookie: a=b\r\nx-forwarded-for: 10.1.1.1\r\n\
         x-forwarded-proto: https\r\nforwarded: for=10.1.1.1\r\ncontent-length: 3\r\n\r\nabc";
    let answer = client.ask(sent).await.to_ascii_lowercase();
    for part in [
        "post /base/a%2fb/../c?d=1&d=2 http/1.1\r\n",
        "\r\nhost: shop.example\r\n",
        "\r\ncookie: a=b\r\n",
        "\r\nx-forwarded-for: 10.1.1.1, 127.0.0.1\r\n",
        "\r\nx-forwarded-proto: https\r\n",
        "\r\nx-forwarded-host: shop.example\r\n",
        "\r\nforwarded: for=10.1.1.1, for=127.0.0.1;proto=http\r\n",
        "\r\ncontent-length: 3\r\n",
    ] {
        assert!(answer.contains(part), "{part}\n{answer}");
    }
    assert!(answer.ends_with("\r\n\r\nabc"), "{answer}");
    assert!(!answer.contains("x-secret") && !answer.contains("keep-alive"), "{answer}");
}

#[tokio::test]
async fn a_stranger_cannot_say_where_it_comes_from() {
    let service = mirror().await;
    let passing =
        Settings { trusted_proxies: Vec::new(), host: Host::Service, ..Settings::default() };
    let proxy = before(service.clone(), passing).await;
    let forged = "x-forwarded-for: 1.1.1.1\r\nX_Forwarded_For: 1.1.1.1\r\nx-real-ip: 1.1.1.1\r\n\
                  forwarded: for=1.1.1.1\r\nx-forwarded-port: 1\r\n";
    let request = format!("GET / HTTP/1.1\r\n{HOST}{forged}\r\n");
    let answer = Wire::connect(proxy).await.ask(&request).await.to_ascii_lowercase();
    assert!(answer.contains("\r\nx-forwarded-for: 127.0.0.1\r\n"), "{answer}");
    assert!(answer.contains("\r\nx-forwarded-host: shop.example\r\n"), "{answer}");
    assert!(!answer.contains("1.1.1.1") && !answer.contains("-port"), "{answer}");
    let host = service.trim_start_matches("http://");
    assert!(answer.contains(&format!("\r\nhost: {host}\r\n")), "{answer}");
}

/// The end of a request must not be read as the beginning of another one.
#[tokio::test]
async fn a_request_has_one_length() {
    let proxy = before(mirror().await, Settings::default()).await;
    let ask = async |lines: &str, body: &str| {
        let request = format!("POST / HTTP/1.1\r\n{lines}\r\n{body}");
        Wire::connect(proxy).await.ask(&request).await.to_ascii_lowercase()
    };
    for refused in [
        format!("{HOST}content-length: 3\r\ncontent-length: 4\r\n"),
        format!("{HOST}content-length: +3\r\n"),
        format!("{HOST}transfer-encoding: gzip, chunked\r\n"),
        format!("{HOST}transfer-encoding: chunked, identity\r\n"),
        format!("{HOST}{HOST}content-length: 3\r\n"),
        "content-length: 3\r\n".into(),
    ] {
        let answer = ask(&refused, "abc").await;
        assert!(answer.starts_with("http/1.1 400"), "{refused}\n{answer}");
    }
    let smuggled = "GET /smuggled HTTP/1.1\r\nhost: a\r\n\r\n";
    for order in [
        ["content-length: 5", "transfer-encoding: chunked"],
        ["transfer-encoding: chunked", "content-length: 5"],
    ] {
        let lines = format!("{HOST}{}\r\n", order.join("\r\n"));
        let answer = ask(&lines, &format!("3\r\nabc\r\n0\r\n\r\n{smuggled}")).await;
        assert!(answer.starts_with("http/1.1 200") && answer.contains("abc"), "{answer}");
        assert!(!answer.contains("content-length: 5"), "{answer}");
        assert!(!answer.contains("smuggled"), "{answer}");
    }
}

#[tokio::test]
async fn bodies_flow_both_ways_at_once() {
    let service = service(async |mut wire: Wire<TcpStream>| {
        wire.until("\r\n\r\n").await.unwrap();
        wire.send("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n").await;
        while let Some(part) = wire.until("\r\n").await {
            wire.send(&part).await;
        }
    })
    .await;
    let mut client = Wire::connect(before(service, Settings::default()).await).await;
    client.send(&format!("POST / HTTP/1.1\r\n{HOST}transfer-encoding: chunked\r\n\r\n")).await;
    client.until("\r\n\r\n").await.unwrap();
    for part in ["1\r\na\r\n", "2\r\nbc\r\n", "0\r\n\r\n"] {
        client.send(part).await;
        assert_eq!(client.until(part).await.as_deref(), Some(part));
    }
}

#[tokio::test]
async fn trailers_pass_in_both_directions() {
    let service = service(async |mut wire: Wire<TcpStream>| {
        let request = wire.message().await.unwrap().to_ascii_lowercase();
        assert!(request.contains("\r\nte: trailers\r\n"), "{request}");
        assert!(request.ends_with("0\r\nsum: 7\r\n\r\n"), "{request}");
        let head = "HTTP/1.1 200 OK\r\ntrailer: sum\r\ntransfer-encoding: chunked\r\n\r\n";
        wire.send(&format!("{head}1\r\na\r\n0\r\nsum: 8\r\n\r\n")).await;
    })
    .await;
    let mut client = Wire::connect(before(service, Settings::default()).await).await;
    let head = "te: trailers\r\ntrailer: sum\r\ntransfer-encoding: chunked\r\n\r\n";
    let request = format!("POST / HTTP/1.1\r\n{HOST}{head}1\r\nb\r\n0\r\nsum: 7\r\n\r\n");
    let answer = client.ask(&request).await;
    assert!(answer.ends_with("0\r\nsum: 8\r\n\r\n"), "{answer}");
}

#[tokio::test]
async fn a_client_may_wait_before_it_sends_its_body() {
    let mut client = Wire::connect(before(mirror().await, Settings::default()).await).await;
    let head =
        format!("POST / HTTP/1.1\r\n{HOST}expect: 100-continue\r\ncontent-length: 3\r\n\r\n");
    let answer = client.ask(&head).await;
    assert!(answer.starts_with("HTTP/1.1 100"), "{answer}");
    let answer = client.ask("abc").await;
    assert!(answer.ends_with("abc") && !answer.contains("expect"), "{answer}");
}

#[tokio::test]
async fn an_answer_to_head_keeps_its_length() {
    let service = service(async |mut wire: Wire<TcpStream>| {
        while let Some(request) = wire.message().await {
            let has_body = if request.starts_with("HEAD") { "" } else { "seven b" };
            wire.send(&format!("HTTP/1.1 200 OK\r\ncontent-length: 7\r\n\r\n{has_body}")).await;
        }
    })
    .await;
    let mut client = Wire::connect(before(service, Settings::default()).await).await;
    for _ in 0..2 {
        client.send(&format!("HEAD / HTTP/1.1\r\n{HOST}\r\n")).await;
        let head = client.until("\r\n\r\n").await.unwrap();
        assert!(head.contains("content-length: 7\r\n"), "{head}");
        let answer = client.ask(&format!("GET / HTTP/1.1\r\n{HOST}\r\n")).await;
        assert!(answer.ends_with("\r\n\r\nseven b"), "{answer}");
    }
}

#[tokio::test]
async fn an_old_service_does_not_make_clients_reconnect() {
    let service = service(async |mut wire: Wire<TcpStream>| {
        wire.message().await.unwrap();
        wire.send("HTTP/1.0 200 OK\r\ncontent-length: 2\r\n\r\nok").await;
    })
    .await;
    let mut client = Wire::connect(before(service, Settings::default()).await).await;
    for _ in 0..2 {
        let answer = client.ask(&format!("GET / HTTP/1.1\r\n{HOST}\r\n")).await;
        assert!(answer.starts_with("HTTP/1.1 200") && answer.ends_with("ok"), "{answer}");
    }
}

#[tokio::test]
async fn a_connection_can_go_on_with_another_protocol() {
    let service = service(async |mut wire: Wire<TcpStream>| {
        let request = wire.message().await.unwrap();
        assert!(request.contains("connection: upgrade\r\n"), "{request}");
        assert!(request.contains("upgrade: websocket\r\n"), "{request}");
        let head = "HTTP/1.1 101 Switching\r\nconnection: Upgrade\r\nupgrade: websocket\r\n";
        wire.send(&format!("{head}sec-websocket-accept: x\r\n\r\n")).await;
        while let Some(line) = wire.until("\n").await {
            wire.send(&line.to_uppercase()).await;
        }
    })
    .await;
    let mut client = Wire::connect(before(service, Settings::default()).await).await;
    let wish = "connection: keep-alive, Upgrade\r\nupgrade: websocket\r\n";
    let answer = client.ask(&format!("GET / HTTP/1.1\r\n{HOST}{wish}\r\n")).await;
    assert!(answer.starts_with("HTTP/1.1 101"), "{answer}");
    assert!(answer.contains("upgrade: websocket\r\n"), "{answer}");
    for (line, back) in [("a\n", "A\n"), ("b\n", "B\n")] {
        client.send(line).await;
        assert_eq!(client.until("\n").await.as_deref(), Some(back));
    }
}

#[tokio::test]
async fn a_proxy_that_could_never_work_does_not_start() {
    let right = config("http://127.0.0.1:1".into(), Settings::default());
    let with = |upstream: &str| ProxyConfig { upstream: upstream.into(), ..right.clone() };
    let listen = "127.0.0.1:1".parse().unwrap();
    for (wrong, part) in [
        (with("127.0.0.1:8080"), "only `http://` and `https://`"),
        (with("ftp://127.0.0.1"), "only `http://` and `https://`"),
        (with("http://ann:secret@127.0.0.1"), "user or password"),
        (with("http://127.0.0.1/?a=b"), "query"),
        (ProxyConfig { listen, ..right.clone() }, "the proxy's own address"),
        (ProxyConfig { admin: "0.0.0.0:0".parse().unwrap(), ..right.clone() }, "on loopback only"),
    ] {
        let why = Proxy::open(wrong).await.err().expect("it does not start").to_string();
        assert!(why.contains(part) && !why.contains("secret"), "{why}");
    }
}

/// The first proxy speaks HTTPS with the second, which stands for the service.
#[tokio::test]
async fn a_service_can_be_at_an_https_address() {
    let directory = tempfile::TempDir::new().unwrap();
    let made = rcgen::generate_simple_self_signed(vec!["127.0.0.1".into()]).unwrap();
    let [cert, key] = ["cert.pem", "key.pem"].map(|name| directory.path().join(name));
    std::fs::write(&cert, made.cert.pem()).unwrap();
    std::fs::write(&key, made.signing_key.serialize_pem()).unwrap();
    let tls = Some(TlsFiles { cert: cert.clone(), key });
    let service = config(mirror().await, Settings::default());
    let url = format!("https://{}", start(ProxyConfig { tls, ..service }).await);
    let request = format!("GET / HTTP/1.1\r\n{HOST}\r\n");

    let trusting = ProxyConfig { ca_file: Some(cert), ..config(url.clone(), Settings::default()) };
    let answer = Wire::connect(start(trusting).await).await.ask(&request).await;
    assert!(answer.contains("x-forwarded-proto: http\r\n"), "{answer}");

    let doubting = before(url, Settings::default()).await;
    let answer = Wire::connect(doubting).await.ask(&request).await;
    assert!(answer.starts_with("HTTP/1.1 502"), "{answer}");
}

/// Whether the service may have done something is told apart.
#[tokio::test]
async fn a_fault_says_whether_the_request_arrived() {
    let ask = async |service: String, answer_timeout_ms, wanted: [&str; 2]| {
        let settings = Settings { answer_timeout_ms, ..Settings::default() };
        let proxy = before(service, settings).await;
        let request = format!("POST / HTTP/1.1\r\n{HOST}content-length: 3\r\n\r\nabc");
        let answer = Wire::connect(proxy).await.ask(&request).await;
        assert!(wanted.iter().all(|part| answer.contains(part)), "{wanted:?}\n{answer}");
    };
    let nobody = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = format!("http://{}", nobody.local_addr().unwrap());
    drop(nobody);
    ask(address, 60_000, ["HTTP/1.1 502", "service_unreachable"]).await;
    let silent = service(async |mut wire: Wire<TcpStream>| while wire.message().await.is_some() {});
    ask(silent.await, 2_000, ["HTTP/1.1 504", "service_silent"]).await;
    let closing = service(async |mut wire: Wire<TcpStream>| drop(wire.message().await));
    ask(closing.await, 60_000, ["HTTP/1.1 504", "service_silent"]).await;
}

#[tokio::test]
async fn an_answer_that_breaks_off_breaks_off_for_the_client() {
    let service = service(async |mut wire: Wire<TcpStream>| {
        wire.message().await.unwrap();
        wire.send("HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n1\r\na\r\n").await;
    })
    .await;
    let mut client = Wire::connect(before(service, Settings::default()).await).await;
    client.send(&format!("GET / HTTP/1.1\r\n{HOST}\r\n")).await;
    client.until("1\r\na\r\n").await.unwrap();
    assert_eq!(client.until("0\r\n\r\n").await, None);
}

/// A service may close a kept connection at the moment when the next request is sent over it.
#[tokio::test]
async fn a_request_that_may_have_arrived_is_not_sent_again() {
    let arrived = Arc::new(AtomicUsize::new(0));
    let counter = Arc::clone(&arrived);
    let service = service(move |mut wire: Wire<TcpStream>| {
        let counter = Arc::clone(&counter);
        async move {
            wire.message().await.unwrap();
            counter.fetch_add(1, SeqCst);
            wire.send("HTTP/1.1 200 OK\r\ncontent-length: 0\r\n\r\n").await;
            if wire.message().await.is_some() {
                counter.fetch_add(1, SeqCst);
            }
        }
    })
    .await;
    let mut client = Wire::connect(before(service, Settings::default()).await).await;
    let request = format!("POST / HTTP/1.1\r\n{HOST}content-length: 3\r\n\r\nabc");
    assert!(client.ask(&request).await.starts_with("HTTP/1.1 200"));
    assert!(client.ask(&request).await.starts_with("HTTP/1.1 504"));
    assert_eq!(arrived.load(SeqCst), 2);
    // The next one gets a connection of its own.
    assert!(client.ask(&request).await.starts_with("HTTP/1.1 200"));
}

/// The requests that would follow in the tunnel could not be seen, and their keys would not count.
#[tokio::test]
async fn a_connection_never_goes_on_with_another_http() {
    let mut client = Wire::connect(before(mirror().await, Settings::default()).await).await;
    for (method, more) in [
        ("GET", "upgrade: h2c"),
        ("GET", "upgrade: websocket, H2C"),
        ("GET", "upgrade: websocket\r\nupgrade: HTTP/2.0"),
        ("GET", "upgrade: TLS/1.2"),
        // Its answer could not be stored.
        ("POST", "upgrade: websocket\r\nidempotency-key: k"),
    ] {
        let request = format!("{method} / HTTP/1.1\r\n{HOST}connection: upgrade\r\n{more}\r\n\r\n");
        let answer = client.ask(&request).await;
        assert!(answer.starts_with("HTTP/1.1 200") && !answer.contains("upgrade"), "{answer}");
    }
}
