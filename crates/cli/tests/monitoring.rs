//! What a node on a data directory tells of itself, in its metrics and its log.

use axum::{http::StatusCode, routing::post};
use serde_json::json;

use crate::{handfast, live::Node};

fn value(metrics: &str, series: &str) -> f64 {
    let line = metrics.lines().find_map(|line| line.strip_prefix(&format!("handfast_{series} ")));
    line.unwrap_or_else(|| panic!("no {series} in {metrics}")).parse().unwrap()
}

#[test]
fn sagas_errors_and_the_disk_have_metrics() {
    let runtime = tokio::runtime::Runtime::new().unwrap();
    let listener = runtime.block_on(tokio::net::TcpListener::bind("127.0.0.1:0")).unwrap();
    let url = format!("service+http://{}", listener.local_addr().unwrap());
    let service = axum::Router::new()
        .route("/yes", post(async || StatusCode::NO_CONTENT))
        .route("/no", post(async || StatusCode::CONFLICT));
    runtime.spawn(async { axum::serve(listener, service).await });
    let node = Node::with(&[&format!("--resource=shop={url}")]);
    for name in ["yes", "no"] {
        let call = format!("POST /{name}");
        let step = json!({ "name": "a", "resource": "shop", "kind": "step", "do": call });
        let saga = json!({ "name": name, "version": 1, "branches": [step] });
        let (code, _, err) =
            node.run(&["saga", "apply", &node.file("saga.json", saga.to_string())]);
        assert_eq!(code, 0, "{err}");
    }
    // A repeated request is no run.
    for (saga, gid, expected) in [("yes", "1", 0), ("yes", "1", 0), ("yes", "2", 0), ("no", "3", 1)]
    {
        let (code, out, err) = node.run(&["saga", "run", saga, "--gid", gid, "--wait"]);
        assert_eq!(code, expected, "{out}{err}");
    }
    for gid in ["unknown", "other"] {
        assert_eq!(node.run(&["tx", "show", gid]).0, 6);
    }
    let text = node.metrics();
    crate::reference::metrics::assert_listed(&text);
    let runs =
        [("yes", "committed"), ("yes", "aborted"), ("no", "aborted")].map(|(saga, outcome)| {
            value(&text, &format!("saga_runs_total{{saga=\"{saga}\",outcome=\"{outcome}\"}}"))
        });
    assert_eq!(runs, [2.0, 0.0, 1.0]);
    assert_eq!(value(&text, "saga_seconds_count{saga=\"yes\"}"), 2.0);
    let labels = r#"route="/v1/transactions/{gid}",status="404",code="no_such_transaction""#;
    assert_eq!(value(&text, &format!("http_errors_total{{{labels}}}")), 2.0);
    let disk = rustix::fs::statvfs(node.directory.path()).unwrap();
    let size = value(&text, "disk_size_bytes");
    assert_eq!(size, (disk.f_blocks * disk.f_frsize) as f64);
    assert!((1.0..size).contains(&value(&text, "disk_free_bytes")));
}

#[test]
fn the_start_names_version_cluster_and_storage() {
    let directory = tempfile::tempdir().unwrap();
    let mut serve = handfast(&["serve", "--listen=127.0.0.1:0", "--data-dir=d", "--set=cluster=c"]);
    serve.current_dir(&directory);
    let log = handfast_testkit::Node::start(serve).log();
    let line = log.lines().find(|line| line.contains("starting") || line.contains("listening"));
    let (line, version) = (line.unwrap(), format!(r#""version":"{}""#, env!("CARGO_PKG_VERSION")));
    for part in [&version, r#""cluster":"c""#, r#""storage":"d""#] {
        assert!(line.contains(part), "{line}");
    }
}
