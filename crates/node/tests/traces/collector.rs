//! What the OpenTelemetry Collector's own receiver makes of the spans.

use handfast_core::id::Cluster;

use super::*;
use crate::cluster::databases::{Databases, address};

struct Collector {
    endpoint: String,
    reading: String,
}

/// A span as the Collector prints it.
#[derive(Debug)]
struct Span(Value);

impl Collector {
    fn find() -> Option<Self> {
        let endpoint = address("HANDFAST_TEST_COLLECTOR")?;
        let both = std::env::var("HANDFAST_TEST_COLLECTOR").unwrap();
        Some(Self { endpoint, reading: both.rsplit_once("http://").unwrap().1.into() })
    }

    /// The spans of a trace, by their begin. No request with one of them may have a secret.
    async fn spans(&self, trace_id: &str) -> Vec<Span> {
        let (mut socket, mut text) =
            (TcpStream::connect(&self.reading).await.unwrap(), String::new());
        socket.write_all(b"GET / HTTP/1.0\r\n\r\n").await.unwrap();
        socket.read_to_string(&mut text).await.unwrap();
        let mut found = Vec::new();
        for line in text.lines().filter(|line| line.contains(trace_id)) {
            assert!(!line.contains("hush"), "{line}");
            let request = from::<Value>(line)["resourceSpans"][0].take();
            assert_eq!(Span(request["resource"].clone()).get("service.name"), "handfast");
            let spans: Vec<Value> = from(&request["scopeSpans"][0]["spans"]);
            found.extend(spans.into_iter().filter(|span| span["traceId"] == trace_id).map(Span));
        }
        found.sort_by_key(|span| (span.times().0, span.text("name").to_owned()));
        found
    }

    /// Waits for the span that is sent last.
    async fn trace(&self, trace_id: &str) -> Vec<Span> {
        let is_whole = |spans: &Vec<Span>| spans.iter().any(|span| span.0["kind"] == 2);
        found_within(LONG, async || Some(self.spans(trace_id).await).filter(is_whole)).await
    }
}

impl Span {
    fn text(&self, field: &str) -> &str {
        self.0[field].as_str().unwrap_or_default()
    }

    fn get(&self, key: &str) -> &str {
        let found = self.0["attributes"].as_array().unwrap().iter().find(|it| it["key"] == key);
        let value = found.and_then(|it| it["value"].as_object()?.values().next()?.as_str());
        value.unwrap_or_default()
    }

    fn times(&self) -> (u64, u64) {
        let time = |field| self.text(field).parse().unwrap();
        (time("startTimeUnixNano"), time("endTimeUnixNano"))
    }
}

fn named<'a>(spans: &'a [Span], name: &str) -> &'a Span {
    spans.iter().find(|span| span.text("name") == name).unwrap()
}

/// A line for each span, under its parent. Every span must be reached from `root`, and lie within
/// its parent's time.
fn tree(spans: &[Span], root: &str) -> Vec<String> {
    fn add(lines: &mut Vec<String>, spans: &[Span], parent: (&str, (u64, u64)), depth: usize) {
        for span in spans.iter().filter(|span| span.text("parentSpanId") == parent.0) {
            let ((begin, end), (earliest, latest)) = (span.times(), parent.1);
            // Records have whole milliseconds.
            assert!(earliest <= begin && end <= latest.saturating_add(1_000_000), "{span:?}");
            assert_eq!(span.0["status"]["code"] == 2, !span.get("error.type").is_empty());
            let keys = ["handfast.outcome", "handfast.branch.state", "handfast.result"];
            let said = keys.map(|key| span.get(key)).concat();
            let (indent, name) = (" ".repeat(depth), span.text("name"));
            let line = format!("{indent}{name}: {said} {}", span.get("error.type"));
            lines.push(line.trim_end().into());
            add(lines, spans, (span.text("spanId"), span.times()), depth + 1);
        }
    }
    let mut lines = Vec::new();
    add(&mut lines, spans, (root, (0, u64::MAX)), 0);
    assert_eq!(lines.len(), spans.len(), "{spans:?}");
    lines
}

fn append(name: &str) -> Value {
    let events = json!([{"stream": name, "type": "Noted", "data": "hush"}]);
    json!({"name": name, "resource": "events", "events": events})
}

#[tokio::test]
async fn retries_and_compensations_are_under_the_callers_span() {
    let Some(collector) = Collector::find() else { return };
    let (shop, trace) = (Stub::service().await, caller("01"));
    let node = open(&Memory::new(), &shop, &[("traces.endpoint", &collector.endpoint)]).await;
    let request = json!({"gid": "g", "branches": [step("pay", "/flaky"), step("ship", "/no")]});
    assert_eq!(begin(&node, &trace, request.clone()).await.outcome, Outcome::Aborted);
    collector.trace(&trace.parent[3..35]).await;
    // A repeated request is no second transaction.
    begin(&node, &trace, request).await;
    node.close(Duration::ZERO).await;
    let spans = collector.trace(&trace.parent[3..35]).await;
    let wanted = [
        "transaction: aborted service_refused",
        " branch pay: undone",
        "  do shop: unknown 500",
        "  do shop: done",
        "  undo shop: done",
        " branch ship: refused service_refused",
        "  do shop: refused service_refused",
    ];
    assert_eq!(tree(&spans, CALLERS_SPAN), wanted);
    let attempts: Vec<_> = spans.iter().filter(|span| span.0["kind"] == 3).collect();
    let parent = |it: &&Span| format!("00-{}-{}-01", it.text("traceId"), it.text("spanId"));
    assert_eq!(shop.headers("traceparent"), attempts.iter().map(parent).collect::<Vec<_>>());
    assert_eq!(shop.headers("tracestate"), ["vendor=1"; 4]);
    let keys = ["handfast.gid", "handfast.branch", "handfast.attempt", "http.request.method"];
    assert_eq!(keys.map(|key| attempts[1].get(key)), ["g", "pay", "2", "POST"]);
    assert_eq!(attempts[1].text("traceState"), "vendor=1");
    let all = |key| attempts.iter().map(|it| it.get(key)).collect::<Vec<_>>();
    assert_eq!(all("http.response.status_code"), ["500", "200", "409", "200"]);
    assert_eq!(all("http.request.resend_count"), ["", "1", "", ""]);
    assert_eq!(all("server.address"), ["127.0.0.1"; 4]);
    assert_eq!(all("server.port"), [shop.address.rsplit_once(':').unwrap().1; 4]);
    assert_eq!(all("url.full"), [&*format!("{}/REDACTED", shop.address); 4]);
}

#[tokio::test]
async fn a_call_without_a_response_is_an_error_whose_result_is_unknown() {
    let Some(collector) = Collector::find() else { return };
    let slow_once: Responder =
        |head, before| (before > 0 || !head.starts_with("POST /hush")).then_some((200, "{}"));
    let (shop, trace) = (Stub::start(slow_once).await, caller("01"));
    let flags =
        [("traces.endpoint", &*collector.endpoint), ("resources.shop.call_timeout_ms", "500")];
    let node = open(&Memory::new(), &shop, &flags).await;
    begin(&node, &trace, json!({"branches": [step("pay", "/hush?key=hush")]})).await;
    let spans = collector.trace(&trace.parent[3..35]).await;
    assert_eq!(tree(&spans, CALLERS_SPAN)[2], "  do shop: unknown unknown");
    assert_eq!(named(&spans, "do shop").get("http.response.status_code"), "");
}

#[tokio::test]
async fn a_database_is_named_with_the_code_of_its_error() {
    let Some(collector) = Collector::find() else { return };
    let name = format!("t{}", &uuid::Uuid::now_v7().simple().to_string()[20..]);
    let Some(databases) = Databases::new(&Cluster::new(&name).unwrap()).await else { return };
    let mut flags = vec![("traces.endpoint", &*collector.endpoint), ("cluster", &name)];
    flags.extend(databases.urls.iter().map(|(key, url)| (*key, &**url)));
    let node = open(&Memory::new(), &Stub::service().await, &flags).await;
    let (failing, working) =
        ("UPDATE t SET id = 2 WHERE id = 1 AND 'hush' <> ''", "UPDATE t SET v = 1");
    for (resource, system, status) in [("pg", "postgresql", "23505"), ("my", "mysql", "1062")] {
        let run = async |sql: &str, call: &str| {
            let branch = json!({"name": "row", "resource": resource, "sql": [[sql]]});
            let (trace, branches) = (caller("01"), [branch, append(&format!("{call}-{resource}"))]);
            begin(&node, &trace, json!({"ack": "applied", "branches": branches})).await;
            let spans = collector.trace(&trace.parent[3..35]).await;
            Span(named(&spans, &format!("{call} {resource}")).0.clone())
        };
        let refused = run(failing, "prepare").await;
        let keys = ["db.system.name", "db.response.status_code", "error.type", "server.address"];
        assert_eq!(keys.map(|key| refused.get(key)), [system, status, "constraint", "127.0.0.1"]);
        let url = &databases.urls[usize::from(resource == "my")].1;
        let end = format!(":{}/{}", refused.get("server.port"), refused.get("db.namespace"));
        assert!(url.ends_with(&end), "{url} {end}");
        let committed = run(working, "commit").await;
        let keys = ["db.operation.name", "db.response.status_code", "error.type"];
        assert_eq!(keys.map(|key| committed.get(key)), ["COMMIT", "", ""]);
    }
    node.close(Duration::ZERO).await;
    databases.remove().await;
}

#[cfg(feature = "nats")]
#[tokio::test]
async fn a_message_to_nats_names_its_destination_but_no_value_of_a_template() {
    let Some(collector) = Collector::find() else { return };
    let Some(url) = address("HANDFAST_TEST_NATS") else { return };
    let flags = [("traces.endpoint", &*collector.endpoint), ("resources.bus.url", &url)];
    let (node, trace) = (open(&Memory::new(), &Stub::service().await, &flags).await, caller("01"));
    let broker = handfast_brokers::open(handfast_brokers::Settings::new(&url)).unwrap();
    let id = uuid::Uuid::now_v7().simple();
    let (plain, filled) = (format!("traced-{id}"), format!("hush-{id}"));
    let delivery = |name: &str, to: &str| {
        let message = json!({"type": "Told", "to": to, "data": "hush"});
        json!({"name": name, "resource": "bus", "kind": "deliver", "message": message})
    };
    for to in [&plain, &filled] {
        broker.create(to).await.unwrap();
    }
    let branches = [delivery("plain", &plain), delivery("filled", "{{input.to}}")];
    begin(&node, &trace, json!({"input": {"to": filled}, "branches": branches})).await;
    let spans = collector.trace(&trace.parent[3..35]).await;
    let keys = ["system", "destination.name", "destination.template"];
    for (branch, wanted) in
        [("plain", ["nats", &plain, ""]), ("filled", ["nats", "", "{{input.to}}"])]
    {
        let is_its = |it: &&Span| it.0["kind"] == 4 && it.get("handfast.branch") == branch;
        let span = spans.iter().find(is_its).unwrap();
        assert_eq!(keys.map(|key| span.get(&format!("messaging.{key}"))), wanted);
        let server = format!("{}:{}", span.get("server.address"), span.get("server.port"));
        assert!(url.ends_with(&server), "{url} {server}");
    }
    broker.close().await;
}

#[tokio::test]
async fn the_next_node_completes_the_trace_of_a_run_that_waits() {
    let Some(collector) = Collector::find() else { return };
    let (shop, memory) = (Stub::service().await, Memory::new());
    let (flags, gid) =
        ([("traces.endpoint", &*collector.endpoint)], uuid::Uuid::now_v7().to_string());
    let first = open(&memory, &shop, &flags).await;
    let wait = json!({"name": "approval", "kind": "wait", "signal": "go"});
    let told = json!({"name": "tell", "resource": "shop", "kind": "deliver", "do": "POST /ok"});
    let branches = json!([step("pay", "/ok"), wait, told]);
    let waiting = begin(&first, &Trace::default(), json!({"gid": gid, "branches": branches})).await;
    assert_eq!(waiting.outcome, Outcome::Unknown);
    let trace_id = first.transactions().show(&gid).await.unwrap().trace_id.unwrap();
    first.close(Duration::ZERO).await;
    let [before] = &collector.spans(&trace_id).await[..] else { panic!("not one span") };

    let second = open(&memory, &shop, &flags).await;
    second.transactions().signal(&gid, from(json!({"name": "go"})), "test").await.unwrap();
    let spans = collector.trace(&trace_id).await;
    let mut lines = tree(&spans, "");
    // Two records may have the same millisecond.
    lines.sort();
    let wanted = [
        "  deliver shop: done",
        "  do shop: done",
        " branch pay: done",
        " branch tell: finished",
        " wait approval: done",
        "transaction: committed",
    ];
    assert_eq!(lines, wanted);
    assert_eq!(before.text("parentSpanId"), named(&spans, "branch pay").text("spanId"));
    let [pay, wait, tell] =
        ["branch pay", "wait approval", "branch tell"].map(|name| named(&spans, name).times());
    assert!(pay.1 <= wait.0 && wait.0 <= wait.1 && wait.1 <= tell.0, "{spans:?}");
}

#[tokio::test]
async fn a_transaction_without_a_plan_is_whole_also_if_the_node_stops() {
    let Some(collector) = Collector::find() else { return };
    let (shop, committed, held) = (Stub::service().await, caller("01"), caller("01"));
    let node = open(&Memory::new(), &shop, &[("traces.endpoint", &collector.endpoint)]).await;
    begin(&node, &committed, json!({"ack": "applied", "branches": [append("a")]})).await;
    let spans = collector.trace(&committed.parent[3..35]).await;
    let wanted = [
        "transaction: committed",
        " branch a: finished",
        "  prepare events: done",
        "  commit events: done",
    ];
    assert_eq!(tree(&spans, CALLERS_SPAN), wanted);

    begin(&node, &held, json!({"hold": true, "branches": [append("b")]})).await;
    node.close(Duration::ZERO).await;
    let spans = collector.spans(&held.parent[3..35]).await;
    let wanted = ["transaction: unknown", " branch b:", "  prepare events: done"];
    assert_eq!(tree(&spans, CALLERS_SPAN), wanted);
}
