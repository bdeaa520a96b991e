//! The lab: experiments with commit protocols and locks, run by the production machines in virtual
//! time. The same seed gives the same result.

mod blocking;
mod chart;
mod cluster;
mod isolation;
mod latency;
mod locks;
mod naive;
mod page;
mod sequence;
mod split;
mod timeouts;

use handfast_core::protocol::Algorithm;
use serde::Serialize;

pub use cluster::{Cluster, Conditions, NODE};
pub use naive::expected_partial;
pub use page::page;

/// The parameters of all experiments.
#[derive(Clone, Copy, Debug)]
pub struct Options {
    /// The seed of all random numbers.
    pub seed: u64,
    /// The number of random trials.
    pub trials: usize,
    /// The mean time of a message to another place and back, in µs: 100 to 200,000.
    pub round_trip_us: u64,
    /// The mean time of a sync, in µs: at most 100,000.
    pub sync_us: u64,
}

impl Default for Options {
    fn default() -> Self {
        Self { seed: 1, trials: 10_000, round_trip_us: 5_000, sync_us: 1_000 }
    }
}

/// The result of an experiment.
#[derive(Clone, Debug, Serialize)]
pub struct Experiment {
    /// Its name in the command line and in file names.
    pub name: &'static str,
    /// Its title.
    pub title: &'static str,
    /// How it was done.
    pub text: String,
    /// Its numbers.
    pub table: Table,
    /// A picture as SVG.
    #[serde(skip)]
    pub picture: String,
}

/// Numbers as text.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize)]
pub struct Table {
    /// The names of the columns.
    pub head: Vec<&'static str>,
    /// The cells of each row.
    pub rows: Vec<Vec<String>>,
}

/// Runs an experiment.
pub type Run = fn(&Options) -> Experiment;

/// All experiments with their names, in the order of the report.
pub const EXPERIMENTS: &[(&str, Run)] = &[
    ("naive", naive::run),
    ("blocking", blocking::run),
    ("latency", latency::run),
    ("split", split::run),
    ("timeouts", timeouts::run),
    ("locks", locks::run),
    ("isolation", isolation::run),
];

/// Milliseconds as text.
fn ms(us: f64) -> String {
    format!("{:.1}", us / 1_000.0)
}

/// The name of a commit protocol in the API.
fn name(algorithm: Option<Algorithm>) -> &'static str {
    match algorithm {
        None => "log",
        Some(Algorithm::ThreePhase) => "three_phase",
        Some(Algorithm::Paxos) => "paxos",
    }
}

fn percent(part: usize, of: usize) -> String {
    format!("{:.2} %", 100.0 * part as f64 / of as f64)
}

/// 0 if there are no values.
fn mean(values: impl Iterator<Item = f64>) -> f64 {
    let (sum, count) = values.fold((0.0, 0u32), |(sum, count), value| (sum + value, count + 1));
    sum / f64::from(count.max(1))
}
