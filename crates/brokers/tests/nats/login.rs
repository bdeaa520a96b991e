//! Private servers: TLS, logins, rights, limits and a crash.

use std::sync::Arc;

use handfast_brokers::{Failure, Settings, Start, open};
use parking_lot::Mutex;
use xtask::servers::NATS;

use crate::{
    conformance::survives_a_restart,
    support::{Certificates, PATIENCE, message, private, publish},
};

fn settings(url: &str, login: &str) -> Settings {
    Settings { timeout: PATIENCE / 2, ..Settings::new(&url.replace("://", &format!("://{login}"))) }
}

async fn ping(settings: Settings) -> Result<(), Failure> {
    open(settings).unwrap().ping().await
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn tls_is_verified_both_ways_and_a_killed_server_loses_nothing() {
    let certificates = Certificates::new();
    let extra = r#"tls { cert_file: server.pem, key_file: server.key, ca_file: ca.pem
                         verify: true, timeout: 30 }
                   authorization { user: app, password: "p@ss/1", timeout: 30 }"#;
    let Some(mut server) = private(&NATS, certificates.files(extra)) else { return };
    let good = Settings {
        ca_file: Some(certificates.ca_file()),
        client_tls: Some(certificates.client_tls()),
        ..settings(&server.url, "app:p%40ss%2F1@")
    };
    let stranger = Certificates::new();
    for bad in [
        Settings { ca_file: Some(stranger.ca_file()), ..good.clone() },
        Settings { client_tls: Some(stranger.client_tls()), ..good.clone() },
        Settings { client_tls: None, ..good.clone() },
    ] {
        let result = ping(bad).await;
        assert!(matches!(result, Err(Failure::Unavailable(_))), "{result:?}");
    }
    let result = ping(Settings { url: good.url.replace("p%40ss", "hidden"), ..good.clone() }).await;
    assert!(matches!(&result, Err(Failure::Refused(why)) if !why.contains("hidden")), "{result:?}");
    survives_a_restart(&mut server, good).await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_token_is_read_for_each_connection_and_tls_is_never_left_out() {
    let extra = "authorization { token: right, timeout: 30 }";
    let Some(server) = private(&NATS, vec![("extra".into(), extra.into())]) else { return };
    let token = Arc::new(Mutex::new("wrong"));
    let (read, mut settings) = (Arc::clone(&token), settings(&server.url, ""));
    settings.secret = Some(Arc::new(move || Ok(read.lock().to_string())));
    let broker = open(settings.clone()).unwrap();
    assert!(matches!(broker.ping().await, Err(Failure::Refused(_))));
    *token.lock() = "right";
    broker.ping().await.unwrap();
    let result = ping(Settings { tls: true, ..settings.clone() }).await;
    assert!(matches!(result, Err(Failure::Unavailable(_))), "{result:?}");

    // Of two hosts, the one that answers is used, whichever is tried first.
    let closed = tokio::net::TcpSocket::new_v4().unwrap();
    closed.bind(([127, 0, 0, 1], 0).into()).unwrap();
    settings.url += &format!(",{}", closed.local_addr().unwrap());
    for _ in 0..8 {
        ping(settings.clone()).await.unwrap();
    }
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_seed_logs_in_and_a_missing_right_is_refused() {
    let user = nkeys::KeyPair::new_user();
    let extra = format!(
        r#"authorization {{ timeout: 30, users: [
               {{ nkey: {}, permissions: {{ publish: {{ deny: ["closed"] }} }} }} ] }}"#,
        user.public_key()
    );
    let Some(server) = private(&NATS, vec![("extra".into(), extra)]) else { return };
    let (seed, mut settings) = (user.seed().unwrap(), settings(&server.url, ""));
    settings.secret = Some(Arc::new(move || Ok(seed.clone())));
    let broker = open(settings).unwrap();
    for subject in ["open", "closed"] {
        broker.create(subject).await.unwrap();
    }
    let results = broker.publish(vec![message("closed", 0), message("open", 0)]).await;
    let is_right =
        matches!(&results[..], [Err(Failure::Refused(why)), Ok(())] if why.contains("right"));
    assert!(is_right, "{results:?}");
    publish(&*broker, "open", 1..2).await;
}

#[test]
fn a_bad_address_is_refused_without_quoting_it() {
    for url in ["nats://hidden@127.0.0.1", "nats://127.0.0.1/hidden", "nats://127.0.0.1?hidden"] {
        assert!(!open(Settings::new(url)).map(drop).unwrap_err().contains("hidden"), "{url}");
    }
}

#[tokio::test]
async fn a_limit_of_unacknowledged_messages_is_kept() {
    for limit in [1_000, 2] {
        let limits = format!("limits {{ max_ack_pending: {limit} }}");
        let extra = format!("jetstream {{ store_dir: '{{directory}}/data'\n{limits} }}");
        let Some(server) = private(&NATS, vec![("extra".into(), extra)]) else { return };
        let broker = open(settings(&server.url, "")).unwrap();
        broker.create("limited").await.unwrap();
        publish(&*broker, "limited", 0..3).await;
        let mut consumer = broker.subscribe("limited", "c", Start::Oldest).await.unwrap();
        assert_eq!(consumer.next(256).await.unwrap().len(), limit.min(3));
    }
}
