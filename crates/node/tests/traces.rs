//! Traces: the headers that services get, and receivers of spans that fail.
#![allow(clippy::unwrap_used)]

mod collector;

use std::{sync::Arc, time::Duration};

use handfast_node::{Config, Node, context::Unlimited, coordinator::checks::Trace};
use handfast_storage::Memory;
use handfast_wire::{self as wire, Outcome};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::{
    io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader},
    net::{TcpListener, TcpStream},
};

use crate::{found_within, from};

/// Only a test that fails waits this long.
const LONG: Duration = Duration::from_secs(30);
const CALLERS_SPAN: &str = "b7ad6b7169203331";

/// An HTTP server that keeps the heads of its requests.
struct Stub {
    address: String,
    heads: Arc<Mutex<Vec<String>>>,
}

/// The status and body for a head, and the number of requests before it that began alike. `None`
/// never answers.
type Responder = fn(&str, usize) -> Option<(u16, &'static str)>;

impl Stub {
    async fn start(answer: Responder) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("http://{}", listener.local_addr().unwrap());
        let heads = Arc::<Mutex<Vec<String>>>::default();
        let kept = Arc::clone(&heads);
        tokio::spawn(async move {
            while let Ok((socket, _)) = listener.accept().await {
                tokio::spawn(serve(BufReader::new(socket), Arc::clone(&kept), answer));
            }
        });
        Self { address, heads }
    }

    /// A service that refuses `/no`, and fails the first `/flaky`.
    async fn service() -> Self {
        Self::start(|head, before| match head.split(' ').nth(1) {
            Some("/no") => Some((409, r#"{"why": "hush"}"#)),
            Some("/flaky") if before == 0 => Some((500, r#"{"why": "hush"}"#)),
            _ => Some((200, r#"{"output": "hush"}"#)),
        })
        .await
    }

    fn headers(&self, name: &str) -> Vec<String> {
        self.heads.lock().iter().filter_map(|head| header(head, name)).collect()
    }
}

fn header(head: &str, name: &str) -> Option<String> {
    head.lines().find_map(|line| Some(line.strip_prefix(name)?.strip_prefix(": ")?.to_owned()))
}

async fn serve(
    mut socket: BufReader<TcpStream>,
    heads: Arc<Mutex<Vec<String>>>,
    answer: Responder,
) -> Option<()> {
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            socket.read_line(&mut head).await.ok().filter(|read| *read > 0)?;
        }
        let length = header(&head, "content-length").map_or(0, |it| it.parse().unwrap());
        socket.read_exact(&mut vec![0; length]).await.ok()?;
        let is_alike = |other: &&String| other.lines().next() == head.lines().next();
        let before = heads.lock().iter().filter(is_alike).count();
        heads.lock().push(head.clone());
        if let Some((status, body)) = answer(&head, before) {
            let text =
                format!("HTTP/1.1 {status} \r\ncontent-length: {}\r\n\r\n{body}", body.len());
            socket.write_all(text.as_bytes()).await.ok()?;
        }
    }
}

/// A node with the service `shop`.
async fn open(memory: &Memory, shop: &Stub, flags: &[(&str, &str)]) -> Node {
    let url = format!("service+{}", shop.address);
    let flags = flags.iter().copied().chain([("resources.shop.url", &*url)]);
    let flags: Vec<_> = flags.map(|(key, value)| (key.into(), value.into())).collect();
    let env = [("OTEL_BSP_SCHEDULE_DELAY".into(), "10".into())];
    let config = Config::load(None, env.into_iter(), &flags).unwrap();
    Node::open(&config, Arc::new(memory.open())).await.unwrap()
}

fn caller(flags: &str) -> Trace {
    let parent = format!("00-{}-{CALLERS_SPAN}-{flags}", uuid::Uuid::now_v7().simple());
    Trace { parent, state: "vendor=1".into() }
}

fn step(name: &str, path: &str) -> Value {
    let act = json!({"call": format!("POST {path}"), "body": {"card": "hush"}});
    json!({"name": name, "resource": "shop", "kind": "step", "do": act, "undo": "POST /undo"})
}

async fn begin(node: &Node, trace: &Trace, request: Value) -> wire::Transaction {
    node.transactions().begin(from(request), trace, &Unlimited).await.unwrap()
}

/// Commits a transaction of three spans.
async fn commit(node: &Node, trace: &Trace) {
    let request = json!({"ack": "applied", "branches": [step("a", "/ok")]});
    assert_eq!(begin(node, trace, request).await.outcome, Outcome::Committed);
}

/// How many spans were sent, and how many dropped.
async fn counts(node: &Node) -> (u64, u64) {
    let text = node.metrics().await;
    let count = |name| text.lines().find_map(|line| line.strip_prefix(name)?.parse().ok()).unwrap();
    (count("handfast_spans_sent_total "), count("handfast_spans_dropped_total "))
}

async fn until_counts(node: &Node, wanted: (u64, u64)) {
    found_within(LONG, async || (counts(node).await == wanted).then_some(())).await;
}

#[tokio::test]
async fn without_tracing_a_service_gets_the_callers_headers() {
    let (shop, trace) = (Stub::service().await, caller("01"));
    let node = open(&Memory::new(), &shop, &[]).await;
    commit(&node, &trace).await;
    assert_eq!(shop.headers("traceparent"), [trace.parent]);
    assert!(!node.metrics().await.contains("handfast_spans"));
}

#[tokio::test]
async fn the_callers_flag_decides_and_else_the_ratio() {
    let (shop, taker) = (Stub::service().await, Stub::start(|_, _| Some((200, ""))).await);
    let flags = [("traces.endpoint", &*taker.address), ("traces.ratio", "0.5")];
    let (node, unsampled) = (open(&Memory::new(), &shop, &flags).await, caller("00"));
    commit(&node, &unsampled).await;
    assert_eq!(shop.headers("traceparent"), [unsampled.parent]);
    // The ratio alone would drop this id.
    let parent = format!("00-{:032x}-{CALLERS_SPAN}-01", 1);
    commit(&node, &Trace { parent, state: String::new() }).await;
    until_counts(&node, (3, 0)).await;
    for _ in 0..40 {
        commit(&node, &Trace::default()).await;
    }
    let made = shop.headers("traceparent").split_off(2);
    for parent in &made {
        assert_eq!(parent.ends_with("-01"), parent.as_bytes()[21] >= b'8', "{parent}");
    }
    let sampled = made.iter().filter(|parent| parent.ends_with("-01")).count() as u64;
    until_counts(&node, (3 + 3 * sampled, 0)).await;
}

#[tokio::test]
async fn spans_are_sent_again_only_if_that_can_help() {
    let busy: Responder = |_, before| Some(([429, 503].get(before).map_or(200, |it| *it), ""));
    let denies: Responder = |_, _| Some((401, ""));
    let rejects_one: Responder =
        |_, before| Some((200, if before == 0 { "\n\x02\x08\x01" } else { "" }));
    for (answer, wanted) in [(busy, (3, 0)), (denies, (0, 3)), (rejects_one, (2, 1))] {
        let (shop, taker) = (Stub::service().await, Stub::start(answer).await);
        let flags = [("traces.endpoint", &*taker.address), ("traces.headers", "key: hush")];
        let node = open(&Memory::new(), &shop, &flags).await;
        commit(&node, &Trace::default()).await;
        until_counts(&node, wanted).await;
        assert_eq!(taker.headers("key")[0], "hush");
    }
}

#[tokio::test]
async fn a_receiver_that_never_answers_stops_nothing() {
    let (shop, taker) = (Stub::service().await, Stub::start(|_, _| None).await);
    let memory = Memory::new();
    let node = open(&memory, &shop, &[("traces.endpoint", &taker.address)]).await;
    commit(&node, &Trace::default()).await;
    found_within(LONG, async || taker.headers("content-type").pop()).await;
    commit(&node, &Trace::default()).await;
    assert_eq!(counts(&node).await, (0, 0));
    tokio::time::timeout(LONG, node.close(Duration::ZERO)).await.unwrap();
}
