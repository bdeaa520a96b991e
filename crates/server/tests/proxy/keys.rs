//! Requests with idempotency keys, over a log on disk and over a node.

use std::{
    net::SocketAddr,
    path::Path,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering::SeqCst},
    },
};

use handfast_client::{
    Handfast,
    idempotency::{IfRunning, Rule},
    wire::{IfUnknown, KeyFilter, KeyState},
};
use handfast_server::proxy::{KeysAt, Proxy, ProxyConfig, Settings};
use tempfile::TempDir;
use tokio::{
    net::TcpStream,
    sync::{Notify, oneshot},
    task::JoinHandle,
};

use super::{
    config,
    wire::{Wire, service},
};

/// A service that counts its effects.
struct Shop {
    url: String,
    effects: Arc<AtomicUsize>,
    /// Each answer waits for one of these, if the request is for `/slow`.
    go: Arc<Notify>,
}

impl Shop {
    async fn open() -> Self {
        let (effects, go) = (Arc::new(AtomicUsize::new(0)), Arc::new(Notify::new()));
        let (counter, gate) = (Arc::clone(&effects), Arc::clone(&go));
        let url = service(move |mut wire: Wire<TcpStream>| {
            let (counter, gate) = (Arc::clone(&counter), Arc::clone(&gate));
            async move {
                while let Some(request) = wire.message().await {
                    let effect = counter.fetch_add(1, SeqCst) + 1;
                    if request.starts_with("POST /slow") {
                        gate.notified().await;
                    }
                    if request.starts_with("POST /lost") {
                        return;
                    }
                    let body = format!("effect {effect:03} of {} bytes", request.len());
                    let head = format!("HTTP/1.1 201 Created\r\ncontent-length: {}", body.len());
                    wire.send(&format!("{head}\r\n\r\n{body}")).await;
                }
            }
        });
        Self { url: url.await, effects, go }
    }

    fn effects(&self) -> usize {
        self.effects.load(SeqCst)
    }
}

/// A running proxy.
struct Running {
    address: SocketAddr,
    admin: String,
    stop: oneshot::Sender<()>,
    ended: JoinHandle<()>,
}

impl Running {
    async fn start(upstream: &str, directory: &Path, keys: KeysAt, rule: Rule) -> Self {
        let settings = Settings { rules: vec![rule], ..Settings::default() };
        let config =
            ProxyConfig { keys, data_dir: directory.into(), ..config(upstream.into(), settings) };
        let proxy = Proxy::open(config).await.unwrap();
        let [address, admin] = proxy.addresses();
        let (stop, stopped) = oneshot::channel();
        let ended = tokio::spawn(async {
            proxy.serve(async { drop(stopped.await) }).await.unwrap();
        });
        Self { address, admin: format!("http://{admin}"), stop, ended }
    }

    async fn own(shop: &Shop, directory: &TempDir) -> Self {
        Self::start(&shop.url, directory.path(), KeysAt::Own, Rule::default()).await
    }

    async fn stop(self) {
        self.stop.send(()).unwrap();
        self.ended.await.unwrap();
    }

    async fn ask(&self, path: &str, key: &str, body: &str) -> String {
        Wire::connect(self.address).await.ask(&request(path, key, body)).await
    }
}

fn request(path: &str, key: &str, body: &str) -> String {
    let head = "host: shop.example\r\nconnection: close\r\ncontent-type: text/plain\r\n";
    let own = format!("idempotency-key: {key}\r\ncontent-length: {}\r\n", body.len());
    format!("POST {path} HTTP/1.1\r\n{head}{own}\r\n{body}")
}

fn body(answer: &str) -> &str {
    answer.split_once("\r\n\r\n").unwrap().1
}

fn status(answer: &str) -> &str {
    answer.split(' ').nth(1).unwrap()
}

#[tokio::test]
async fn equal_requests_at_once_have_one_effect_and_one_answer() {
    let (shop, directory) = (Shop::open().await, TempDir::new().unwrap());
    let proxy = Arc::new(Running::own(&shop, &directory).await);
    let callers: Vec<_> = (0..200)
        .map(|_| {
            let proxy = Arc::clone(&proxy);
            tokio::spawn(async move { proxy.ask("/slow", "a", "x").await })
        })
        .collect();
    while shop.effects() == 0 {
        tokio::task::yield_now().await;
    }
    shop.go.notify_one();
    let mut replayed = 0;
    for caller in callers {
        let answer = caller.await.unwrap();
        assert!(answer.starts_with("HTTP/1.1 201") && answer.contains("effect 001"), "{answer}");
        replayed += usize::from(answer.contains("idempotency-replayed: true"));
    }
    assert_eq!((shop.effects(), replayed), (1, 199));
}

#[tokio::test(flavor = "multi_thread")]
async fn with_the_addresses_of_a_cluster_answers_outlast_the_owner() {
    let Some(store) = crate::cluster::nodes::Store::new() else { return };
    let (a, b) = (store.node("a", &[]).await, store.node("b", &[]).await);
    let (shop, directory) = (Shop::open().await, TempDir::new().unwrap());
    let nodes = Handfast::builder(&format!("{},{}", a.url, b.url)).build().unwrap();
    let keys = KeysAt::Node(nodes, "shop".into());
    let proxy = Running::start(&shop.url, directory.path(), keys, Rule::default()).await;
    let first = proxy.ask("/orders", "k1", "tea").await;
    assert!(first.starts_with("HTTP/1.1 201"), "{first}");
    a.stop().await;
    assert_eq!(body(&proxy.ask("/orders", "k1", "tea").await), body(&first));
    assert!(body(&proxy.ask("/orders", "k2", "tea").await).starts_with("effect 002"));
    assert_eq!(shop.effects(), 2);
    proxy.stop().await;
    b.stop().await;
}

#[tokio::test]
async fn a_restart_repeats_answers_from_the_log() {
    let (shop, directory) = (Shop::open().await, TempDir::new().unwrap());
    let proxy = Running::own(&shop, &directory).await;
    let first = proxy.ask("/orders", "\"a\"", "x").await;
    assert!(!first.contains("idempotency-replayed"), "{first}");
    proxy.stop().await;
    let proxy = Running::own(&shop, &directory).await;
    let second = proxy.ask("/orders", "a", "x").await;
    assert!(second.contains("idempotency-replayed: true"), "{second}");
    assert_eq!((body(&first), status(&first)), (body(&second), status(&second)));
    let other = proxy.ask("/orders", "a", "y").await;
    assert!(other.starts_with("HTTP/1.1 422") && other.contains("body"), "{other}");
    assert_eq!(shop.effects(), 1);
}

#[tokio::test]
async fn a_client_that_hangs_up_gets_its_answer_later() {
    let (shop, directory) = (Shop::open().await, TempDir::new().unwrap());
    let proxy = Running::own(&shop, &directory).await;
    let mut client = Wire::connect(proxy.address).await;
    client.send(&request("/slow", "a", "x")).await;
    while shop.effects() == 0 {
        tokio::task::yield_now().await;
    }
    drop(client);
    let again = proxy.ask("/slow", "a", "x");
    let (answer, ()) = tokio::join!(again, async { shop.go.notify_one() });
    assert!(answer.contains("effect 001"), "{answer}");
    assert_eq!(shop.effects(), 1);
}

/// Also if its client has gone.
#[tokio::test]
async fn a_proxy_that_stops_lets_a_request_finish() {
    let (shop, directory) = (Shop::open().await, TempDir::new().unwrap());
    let proxy = Running::own(&shop, &directory).await;
    let mut client = Wire::connect(proxy.address).await;
    client.send(&request("/slow", "a", "x")).await;
    while shop.effects() == 0 {
        tokio::task::yield_now().await;
    }
    drop(client);
    let ((), ()) = tokio::join!(proxy.stop(), async { shop.go.notify_one() });
    let proxy = Running::own(&shop, &directory).await;
    let answer = proxy.ask("/slow", "a", "x").await;
    assert!(answer.contains("idempotency-replayed: true"), "{answer}");
}

#[tokio::test]
async fn a_lost_answer_is_unknown_and_runs_again_only_if_the_rule_says_so() {
    let shop = Shop::open().await;
    for (if_unknown, wanted, effects) in
        [(IfUnknown::Refuse, "key_unknown", 1), (IfUnknown::Run, "service_silent", 3)]
    {
        let directory = TempDir::new().unwrap();
        let rule = Rule { if_unknown, ..Rule::default() };
        let proxy = Running::start(&shop.url, directory.path(), KeysAt::Own, rule).await;
        let first = proxy.ask("/lost", "a", "x").await;
        assert!(first.starts_with("HTTP/1.1 504") && first.contains("service_silent"), "{first}");
        let second = proxy.ask("/lost", "a", "x").await;
        assert!(second.contains(wanted), "{second}");
        assert_eq!(shop.effects(), effects);
    }
}

/// An operator needs the key to look the request up.
#[tokio::test]
async fn the_log_names_the_key_of_an_unknown_request() {
    let (shop, directory) = (Shop::open().await, TempDir::new().unwrap());
    let proxy = Running::own(&shop, &directory).await;
    let lines = crate::requests::Lines::begin();
    proxy.ask("/lost", "order-17", "x").await;
    let lines = lines.end();
    assert!(lines.contains("whether a request was done key=\"order-17\""), "{lines}");
}

#[tokio::test]
async fn a_request_that_did_not_reach_the_service_can_be_sent_again() {
    let directory = TempDir::new().unwrap();
    let socket = std::net::TcpListener::bind("127.0.0.1:0").unwrap();
    let address = socket.local_addr().unwrap();
    drop(socket);
    let upstream = format!("http://{address}");
    let proxy = Running::start(&upstream, directory.path(), KeysAt::Own, Rule::default()).await;
    let refused = proxy.ask("/orders", "a", "x").await;
    assert!(refused.starts_with("HTTP/1.1 502"), "{refused}");
    let socket = tokio::net::TcpListener::bind(address).await.unwrap();
    let service = async {
        let mut wire = Wire::new(socket.accept().await.unwrap().0);
        wire.message().await.unwrap();
        wire.send("HTTP/1.1 200 OK\r\ncontent-length: 4\r\n\r\ndone").await;
    };
    let (answer, ()) = tokio::join!(proxy.ask("/orders", "a", "x"), service);
    assert!(answer.ends_with("done"), "{answer}");
}

/// A run is not taken for dead while its service works.
#[tokio::test]
async fn a_key_does_not_expire_while_its_request_runs() {
    let (shop, directory) = (Shop::open().await, TempDir::new().unwrap());
    let rule = Rule { lease_ms: Some(100), wait_ms: 0, ..Rule::default() };
    let proxy = Running::start(&shop.url, directory.path(), KeysAt::Own, rule).await;
    let first = async {
        let answer = proxy.ask("/slow", "a", "x").await;
        assert!(answer.contains("effect 001"), "{answer}");
    };
    let others = async {
        // Longer than several leases.
        for _ in 0..50 {
            tokio::time::sleep(std::time::Duration::from_millis(10)).await;
            if shop.effects() > 0 {
                let answer = proxy.ask("/slow", "a", "x").await;
                assert!(answer.starts_with("HTTP/1.1 409"), "{answer}");
            }
        }
        shop.go.notify_one();
    };
    tokio::join!(first, others);
    assert_eq!(shop.effects(), 1);
}

#[tokio::test]
async fn large_bodies_wait_in_a_file() {
    let (shop, directory) = (Shop::open().await, TempDir::new().unwrap());
    let rule = Rule { request_bytes_max: 4 << 20, ..Rule::default() };
    let proxy = Running::start(&shop.url, directory.path(), KeysAt::Own, rule).await;
    let large = "a b\n".repeat(3 << 18);
    let first = proxy.ask("/orders", "a", &large).await;
    let of: usize = body(&first).split(' ').nth(3).unwrap().parse().unwrap();
    assert!(of > large.len(), "{first}");
    let second = proxy.ask("/orders", "a", &large).await;
    assert_eq!(body(&first), body(&second));
    let other = proxy.ask("/orders", "a", &large.replace('b', "c")).await;
    assert!(other.starts_with("HTTP/1.1 422"), "{other}");
    let too_large = "a".repeat((4 << 20) + 1);
    let refused = proxy.ask("/orders", "b", &too_large).await;
    assert!(refused.starts_with("HTTP/1.1 413") && refused.contains("4194304"), "{refused}");
    assert_eq!(shop.effects(), 1);
}

/// Browsers choose a new boundary each time.
#[tokio::test]
async fn a_large_form_can_be_sent_again() {
    let (shop, directory) = (Shop::open().await, TempDir::new().unwrap());
    let proxy = Running::own(&shop, &directory).await;
    let photo = "--a\n-- a photo, not the end of it\n".repeat(1 << 15);
    let send = async |boundary: &str, photo: &str| {
        let part = "content-disposition: form-data; name=\"photo\"";
        let form = format!("--{boundary}\r\n{part}\r\n\r\n{photo}\r\n--{boundary}--\r\n");
        let request = request("/photos", "a", &form);
        let kind = format!("multipart/form-data; boundary={boundary}");
        Wire::connect(proxy.address).await.ask(&request.replace("text/plain", &kind)).await
    };
    let first = send("xyz0", &photo).await;
    assert!(first.starts_with("HTTP/1.1 201"), "{first}");
    assert_eq!(body(&send("xyz1", &photo).await), body(&first));
    let other = send("xyz0", &photo.replace("end", "End")).await;
    assert!(other.starts_with("HTTP/1.1 422"), "{other}");
    assert_eq!(shop.effects(), 1);
}

#[tokio::test]
async fn asking_for_an_answer_creates_no_key() {
    let (shop, directory) = (Shop::open().await, TempDir::new().unwrap());
    let rule = Rule { if_running: IfRunning::Accept, ..Rule::default() };
    let proxy = Running::start(&shop.url, directory.path(), KeysAt::Own, rule).await;
    let get = "GET /.handfast/keys/a/POST/orders HTTP/1.1\r\nhost: a\r\nconnection: close\r\n\r\n";
    let absent = Wire::connect(proxy.address).await.ask(get).await;
    assert!(status(&absent) == "404" && absent.contains("no_such_key"), "{absent}");
    let operator = Handfast::builder(&proxy.admin).build().unwrap();
    assert_eq!(operator.list_keys(&KeyFilter::default()).await.unwrap().keys, []);
    let first = proxy.ask("/orders", "a", "x").await;
    assert_eq!(body(&Wire::connect(proxy.address).await.ask(get).await), body(&first));
}

#[tokio::test]
async fn operators_see_the_keys_on_a_port_of_their_own() {
    let (shop, directory) = (Shop::open().await, TempDir::new().unwrap());
    let proxy = Running::own(&shop, &directory).await;
    proxy.ask("/orders", "a", "x").await;
    let operator = Handfast::builder(&proxy.admin).build().unwrap();
    operator.ready().await.unwrap();
    let page = operator.list_keys(&KeyFilter::default()).await.unwrap();
    assert_eq!(page.keys.len(), 1);
    assert_eq!((&*page.keys[0].key, page.keys[0].state), ("a", KeyState::Done));
    let mut admin = Wire::connect(proxy.admin["http://".len()..].parse().unwrap()).await;
    let metrics = admin.ask("GET /metrics HTTP/1.1\r\nhost: localhost\r\n\r\n").await;
    let line = "handfast_proxy_requests_total{result=\"answered\"} 1";
    assert!(metrics.contains(line), "{metrics}");
}

#[tokio::test]
async fn a_proxy_over_a_node_checks_its_scope_and_creates_its_directory() {
    let directory = TempDir::new().unwrap();
    let (data_dir, nowhere) = (directory.path().join("new/dir"), "http://127.0.0.1:1");
    let open = async |scope: &str| {
        let keys = KeysAt::Node(Handfast::builder(nowhere).build().unwrap(), scope.into());
        let plain = config(nowhere.into(), Settings::default());
        Proxy::open(ProxyConfig { keys, data_dir: data_dir.clone(), ..plain }).await.map(drop)
    };
    // The last one leaves no room for the hash of a caller.
    for scope in ["my shop", "", "..", &"s".repeat(184)] {
        let why = open(scope).await.unwrap_err().to_string();
        assert!(why.contains("the scope"), "{why}");
    }
    open(&"s".repeat(183)).await.unwrap();
    assert!(data_dir.is_dir());
}

#[tokio::test]
async fn a_rule_can_name_another_header_as_its_key() {
    let (shop, directory) = (Shop::open().await, TempDir::new().unwrap());
    let (route, key_header) = ("POST /hooks".into(), "Webhook-Id".into());
    let rule = Rule { route, key_header, key_required: true, ..Rule::default() };
    let proxy = Running::start(&shop.url, directory.path(), KeysAt::Own, rule).await;
    let hook = async |path: &str, id: &str, body: &str| {
        let request = request(path, id, body).replace("idempotency-key", "webhook-id");
        Wire::connect(proxy.address).await.ask(&request).await
    };
    for (id, body) in [("msg_1", "x".into()), ("msg_2", "x".repeat(3 << 19))] {
        assert_eq!(status(&hook("/hooks", id, &body).await), "201");
        assert!(hook("/hooks", id, &body).await.contains("idempotency-replayed: true"));
    }
    let reused = hook("/hooks", "msg_1", "y").await;
    assert!(reused.contains("Webhook-Id is already used"), "{reused}");
    let missing = proxy.ask("/hooks", "a", "x").await;
    assert!(missing.contains("Webhook-Id is missing"), "{missing}");
    assert_eq!(shop.effects(), 2);
    assert!(!hook("/orders", "msg_1", "x").await.contains("idempotency-"), "it is no key there");
    assert_eq!(shop.effects(), 3);
}

#[tokio::test]
async fn after_a_loss_unknown_keys_wait_for_an_operator() {
    let (shop, directory) = (Shop::open().await, TempDir::new().unwrap());
    let proxy = Running::own(&shop, &directory).await;
    assert_eq!(status(&proxy.ask("/pay", "kept", "x").await), "201");
    proxy.stop().await;
    std::fs::write(directory.path().join("keys/accept-loss"), "").unwrap();
    let proxy = Running::own(&shop, &directory).await;
    assert_eq!(status(&proxy.ask("/pay", "lost", "x").await), "503");
    assert_eq!(status(&proxy.ask("/pay", "kept", "x").await), "201");
    assert_eq!(shop.effects(), 1);

    let operator = Handfast::builder(&proxy.admin).build().unwrap();
    assert_eq!(operator.loss().await.unwrap().on_hold, ["keys"]);
    assert!(operator.resume("no client retries").await.unwrap().on_hold.is_empty());
    proxy.stop().await;
    let proxy = Running::own(&shop, &directory).await;
    assert_eq!(status(&proxy.ask("/pay", "lost", "x").await), "201");
}
