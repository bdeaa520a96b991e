//! Counts and times the ended runs of each saga, for Prometheus, so that a dashboard can show which
//! saga aborts or is slow.
//!
//! Users choose the names of sagas, and each name adds series. So only the first 100 names get
//! their own label, and all further sagas are summed under `(others)`.

use std::{collections::BTreeSet, time::Duration};

use handfast_core::{id::check_name, transaction::Known};
use parking_lot::Mutex;
use prometheus_client::{
    metrics::{counter::Counter, family::Family, histogram::Histogram},
    registry::Registry,
};

use super::seconds;
use crate::model::view::saga_name;

/// Most sagas that get series of their own.
const NAMES_MAX: usize = 100;
const OTHERS: &str = "(others)";
const OUTCOMES: [&str; 3] = ["committed", "aborted", "mixed"];

type Labels<const N: usize> = [(&'static str, String); N];

/// The runs that have ended since the start of the node.
pub(crate) struct SagaMetrics {
    names: Mutex<BTreeSet<String>>,
    runs: Family<Labels<2>, Counter>,
    took: Family<Labels<1>, Histogram, fn() -> Histogram>,
}

impl SagaMetrics {
    pub(super) fn new() -> Self {
        let took = Family::new_with_constructor(seconds as fn() -> Histogram);
        Self { names: Mutex::default(), runs: Family::default(), took }
    }

    pub(super) fn register(&self, registry: &mut Registry) {
        registry.register("saga_runs", "Runs of sagas that have ended", self.runs.clone());
        let help = "How long runs of sagas took from their begin, or from their last wait";
        registry.register("saga_seconds", help, self.took.clone());
    }

    /// Counts a transaction that has ended, if it is the run of a saga.
    pub(crate) fn ended(&self, known: &Known, took: Option<Duration>) {
        if let Some(saga) = saga_name(known).filter(|_| known.finished) {
            self.count(saga, known.state(), took);
        }
    }

    fn count(&self, name: &str, outcome: &str, took: Option<Duration>) {
        let saga = ("saga", self.label(name).to_owned());
        self.runs.get_or_create(&[saga.clone(), ("outcome", outcome.into())]).inc();
        if let Some(took) = took {
            self.took.get_or_create(&[saga]).observe(took.as_secs_f64());
        }
    }

    fn label<'a>(&self, name: &'a str) -> &'a str {
        let mut names = self.names.lock();
        if names.contains(name) {
            return name;
        }
        // The library does not escape labels.
        if names.len() >= NAMES_MAX || check_name(name).is_err() {
            return OTHERS;
        }
        names.insert(name.into());
        // Prometheus sees no increase in the first sample of a series.
        for outcome in OUTCOMES {
            drop(self.runs.get_or_create(&[("saga", name.into()), ("outcome", outcome.into())]));
        }
        name
    }
}

#[cfg(test)]
mod tests {
    use prometheus_client::encoding::text::encode_registry;

    use super::*;

    #[test]
    fn sagas_beyond_the_limit_are_summed() {
        let sagas = SagaMetrics::new();
        let mut registry = Registry::default();
        let mut text = String::new();
        sagas.register(&mut registry);
        sagas.count("a\"b", "aborted", None);
        for number in (0..NAMES_MAX + 5).chain([0]) {
            sagas.count(&format!("s{number}"), "aborted", None);
        }
        encode_registry(&mut text, &registry).unwrap();
        assert!(text.contains("{saga=\"s0\",outcome=\"aborted\"} 2\n"), "{text}");
        assert!(text.contains("{saga=\"(others)\",outcome=\"aborted\"} 6\n"), "{text}");
        assert_eq!(text.matches("saga_runs_total{").count(), NAMES_MAX * OUTCOMES.len() + 1);
    }
}
