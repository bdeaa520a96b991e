//! What a process says about itself: its version in the log, and the metrics that need no node.

use std::sync::OnceLock;

use handfast_core::id::Cluster;
use prometheus_client::{
    encoding::text::encode_registry,
    metrics::{family::Family, gauge::Gauge},
    registry::Registry,
};

use crate::http::errors::Shown;

const VERSION: &str = env!("CARGO_PKG_VERSION");

static COMMIT: OnceLock<&str> = OnceLock::new();

/// Names the commit that the program was built from, for the log and the metrics. A library that
/// knew it would be compiled again after every commit. Only the first call counts.
pub fn set_commit(commit: &'static str) {
    COMMIT.get_or_init(|| commit);
}

fn commit() -> Option<&'static str> {
    COMMIT.get().copied().filter(|commit| !commit.is_empty())
}

/// Logs what starts here. `storage` must have no secret. A store that is down cannot tell its
/// cluster yet.
pub(crate) fn log_start(cluster: Option<&Cluster>, storage: &str) {
    let cluster = cluster.map(tracing::field::display);
    tracing::info!(version = VERSION, commit = commit(), cluster, storage, "starting");
}

/// The metrics of the process, as text that goes before those of a node.
pub(crate) fn metrics(errors: &Shown) -> String {
    let mut registry = Registry::with_prefix("handfast");
    let build = Family::<[(&str, String); 2], Gauge>::default();
    // The library does not escape labels, and whoever builds may name the commit.
    let commit = commit().unwrap_or_default().replace(['"', '\\', '\n'], "_");
    build.get_or_create(&[("version", VERSION.into()), ("commit", commit)]).set(1);
    registry.register("build_info", "1, with the version of the program", build);
    errors.iter().for_each(|errors| errors.register(&mut registry));
    let mut text = String::new();
    encode_registry(&mut text, &registry).expect("a string takes all");
    text
}
