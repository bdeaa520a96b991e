//! What the tests of all brokers use.

use std::{
    fs,
    ops::Range,
    path::PathBuf,
    sync::atomic::{AtomicU64, Ordering},
    time::{Duration, UNIX_EPOCH},
};

use handfast_brokers::{Broker, Consumer, Incoming, Outgoing, Settings};
use rcgen::{BasicConstraints, CertificateParams, CertifiedIssuer, DnType, IsCa, KeyPair};
use tempfile::TempDir;
use tokio::time::{sleep, timeout};
use xtask::{
    process::Interrupt,
    servers::{Kind, Options, Server, Servers},
};

/// Only a test that fails waits so long.
pub const PATIENCE: Duration = Duration::from_secs(60);

/// The broker that all tests share; `None` if the test must be left out.
pub fn shared(kind: &Kind) -> Option<Settings> {
    let url = handfast_testkit::server_urls(kind.variable)?.join(",");
    Some(Settings { timeout: PATIENCE / 2, ..Settings::new(&url) })
}

/// A broker for one test, with these files in its directory. It ends with the calling thread.
pub fn private(kind: &'static Kind, files: Vec<(String, String)>) -> Option<Server> {
    shared(kind)?;
    Servers::start(&Options { files, ..Options::of([kind]) }, &Interrupt::default())
        .unwrap()
        .0
        .pop()
}

/// A name that no other test has, in this run or another.
pub fn unique(prefix: &str) -> String {
    static NAMES: AtomicU64 = AtomicU64::new(0);
    let now = UNIX_EPOCH.elapsed().unwrap().as_micros();
    format!("{prefix}-{now}-{}", NAMES.fetch_add(1, Ordering::Relaxed))
}

/// A message whose body is its number.
pub fn message(to: &str, number: usize) -> Outgoing {
    Outgoing {
        to: to.into(),
        id: format!("{to}/{number}"),
        key: Some("k".into()),
        content_type: "application/json".into(),
        headers: Vec::new(),
        body: number.to_string().into(),
    }
}

/// The numbers of such messages.
pub fn numbers(messages: &[Incoming]) -> Vec<usize> {
    messages.iter().map(|message| str::from_utf8(&message.body).unwrap().parse().unwrap()).collect()
}

/// Publishes such messages, which must succeed.
pub async fn publish(broker: &dyn Broker, to: &str, numbers: Range<usize>) {
    let messages = numbers.clone().map(|number| message(to, number)).collect();
    assert_eq!(broker.publish(messages).await, vec![Ok(()); numbers.len()]);
}

/// Receives exactly so many messages, and does not acknowledge them.
pub async fn take(consumer: &mut dyn Consumer, count: usize) -> Vec<Incoming> {
    let mut taken = Vec::new();
    while taken.len() < count {
        let limit = count - taken.len();
        let batch = timeout(PATIENCE, consumer.next(limit)).await;
        let batch = batch.unwrap_or_else(|_| panic!("{limit} of {count} do not come")).unwrap();
        assert!((1..=limit).contains(&batch.len()), "{} for a limit of {limit}", batch.len());
        taken.extend(batch);
    }
    taken
}

/// Asks until there is an answer.
pub async fn until<T>(mut ask: impl AsyncFnMut() -> Option<T>) -> T {
    let asking = async {
        loop {
            match ask().await {
                Some(answer) => return answer,
                None => sleep(Duration::from_millis(20)).await,
            }
        }
    };
    timeout(PATIENCE, asking).await.expect("it does not happen")
}

/// An authority, and what it has signed for a server on this machine and for a client.
pub struct Certificates(TempDir);

impl Certificates {
    pub fn new() -> Self {
        let directory = TempDir::new().unwrap();
        let write =
            |name: &str, text: String| fs::write(directory.path().join(name), text).unwrap();
        let named = |name: &str, hosts: &[String]| {
            let mut params = CertificateParams::new(hosts).unwrap();
            params.distinguished_name.push(DnType::CommonName, name);
            params
        };
        let mut authority = named("authority", &[]);
        authority.is_ca = IsCa::Ca(BasicConstraints::Unconstrained);
        let issuer = CertifiedIssuer::self_signed(authority, KeyPair::generate().unwrap()).unwrap();
        write("ca.pem", issuer.pem());
        for name in ["server", "client"] {
            let key = KeyPair::generate().unwrap();
            let params = named(name, &["127.0.0.1".into(), "localhost".into()]);
            let certificate = params.signed_by(&key, &issuer).unwrap().pem();
            write(&format!("{name}-both.pem"), key.serialize_pem() + &certificate);
            write(&format!("{name}.key"), key.serialize_pem());
            write(&format!("{name}.pem"), certificate);
        }
        Self(directory)
    }

    /// The files of a [`private`] server with these further settings.
    pub fn files(&self, extra: &str) -> Vec<(String, String)> {
        let read =
            |name: &str| (name.into(), fs::read_to_string(self.0.path().join(name)).unwrap());
        let files = ["ca.pem", "server.pem", "server.key", "server-both.pem"].map(read);
        files.into_iter().chain([("extra".into(), extra.into())]).collect()
    }

    pub fn ca_file(&self) -> PathBuf {
        self.0.path().join("ca.pem")
    }

    pub fn client_tls(&self) -> (PathBuf, PathBuf) {
        (self.0.path().join("client.pem"), self.0.path().join("client.key"))
    }
}
