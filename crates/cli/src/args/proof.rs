//! The command lines of `sim`, `check` and `lab`.

use std::{path::PathBuf, time::Duration};

use clap::{Args, FromArgMatches as _, ValueEnum};

use super::{duration, positive_duration};

#[derive(Args)]
pub struct Sim {
    /// The seed of the first model; the next model has the next number. Random by default.
    #[arg(long)]
    pub seed: Option<u64>,
    /// Stop after this many steps. Without --duration, the default is a million.
    #[arg(long, value_parser = clap::value_parser!(u64).range(1..))]
    pub steps: Option<u64>,
    /// Stop after this long, such as 10m.
    #[arg(long, value_name = "DURATION", value_parser = positive_duration)]
    pub duration: Option<Duration>,
    /// The earlier spelling of --duration.
    #[arg(long, hide = true, conflicts_with = "duration")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=10_080))]
    pub minutes: Option<u64>,
    /// Number of Handfast processes in each model: one or two coordinate, the others are shards.
    /// Databases are not counted. Random by default, at most 7.
    #[arg(long, value_parser = clap::value_parser!(u8).range(1..=7))]
    pub nodes: Option<u8>,
    /// Simulate a cluster instead: nodes that share a replicated store, and take over from each
    /// other.
    #[arg(long, conflicts_with_all = ["nodes", "replay"])]
    pub cluster: bool,
    /// Simulate snapshots and serializable transactions over several databases instead.
    #[arg(long, conflicts_with_all = ["nodes", "replay", "cluster"])]
    pub isolation: bool,
    /// Simulate a spread cluster instead: shares that join, move their blocks, leave and die.
    #[arg(long, conflicts_with_all = ["nodes", "replay", "cluster", "isolation"])]
    pub shares: bool,
    /// Run the schedule in this file again, and report what it violates. The file is the output of
    /// a failed `sim`, or was written by `check --save`.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["seed", "steps", "nodes"])]
    #[arg(conflicts_with_all = ["duration", "minutes"])]
    pub replay: Option<PathBuf>,
}

#[derive(Args)]
pub struct Check {
    /// The model to check.
    pub what: What,
    /// Number of branches.
    #[arg(long, default_value_t = 2, value_parser = clap::value_parser!(u8).range(1..=5))]
    pub branches: u8,
    /// Paxos commit: how many acceptors may be lost, 1 by default. The node is one acceptor, and
    /// there are twice as many others.
    #[arg(long, value_parser = clap::value_parser!(u8).range(0..=2))]
    pub faults: Option<u8>,
    /// How often a caller begins the transaction. A repeated request may overlap the first one, or
    /// come after a crash.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u8).range(1..=4))]
    pub begins: u8,
    /// How often a caller asks for an abort.
    #[arg(long, default_value_t = 0)]
    pub aborts: u8,
    /// How often a node dies.
    #[arg(long, default_value_t = 1)]
    pub crashes: u16,
    /// How many messages are lost.
    #[arg(long, default_value_t = 0)]
    pub drops: u16,
    /// How many messages are duplicated.
    #[arg(long, default_value_t = 0)]
    pub duplicates: u16,
    /// How often a process gives up waiting while an answer may still come.
    #[arg(long, default_value_t = 0)]
    pub delays: u16,
    /// How often a node is cut off from all others.
    #[arg(long, default_value_t = 0)]
    pub cuts: u16,
    /// How often a process stops waiting for the decision of others. The default is 6 for
    /// three-phase commit, otherwise 0.
    #[arg(long)]
    pub ballots: Option<u16>,
    /// Paxos commit: with 2 or more, how many processes lead, at once or one after the other. The
    /// first is the coordinator; the others are members that suspect it, even while it runs.
    #[arg(long, default_value_t = 1, value_parser = clap::value_parser!(u16).range(1..=6))]
    pub leaders: u16,
    /// Three-phase and Paxos commit: dead processes start again. Without it, the others must finish
    /// without them.
    #[arg(long)]
    pub restarts: bool,
    /// Also check that the branches do only what the specification of transaction commit allows.
    #[arg(long, conflicts_with = "begins")]
    pub refines: bool,
    /// Write the schedule of a violation to this file, for `sim --replay`.
    #[arg(long, value_name = "FILE", conflicts_with = "refines")]
    pub save: Option<PathBuf>,
    /// Stop after this many different states.
    #[arg(long, default_value_t = 20_000_000)]
    pub states: usize,
    /// Stop after this long, such as 10m.
    #[arg(long, value_name = "DURATION", value_parser = positive_duration)]
    pub duration: Option<Duration>,
    /// The earlier spelling of --duration.
    #[arg(long, hide = true, conflicts_with = "duration")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=10_080))]
    pub minutes: Option<u64>,
    /// With `published`: also check the largest model, with 1.3 million states.
    #[arg(long)]
    pub all: bool,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
pub enum What {
    /// Two-phase commit over databases.
    TwoPhase,
    /// Two-phase commit over Handfast's shards, which ask for the decision when they are in doubt.
    Shards,
    /// Three-phase commit. It can split a transaction if a running process is believed to have
    /// crashed, which is a known weakness of this protocol.
    ThreePhase,
    /// Paxos commit.
    Paxos,
    /// Distributed locks: one lock and a few clients, in several cases.
    Locks,
    /// Idempotency keys: one key and a few clients, in several cases.
    Keys,
    /// Consumer groups: one group and two workers, in several cases.
    Groups,
    /// Published models with known numbers of states. They test the checker itself.
    Published,
}

impl Sim {
    /// How long it may run.
    pub fn time_limit(&self) -> Option<Duration> {
        self.duration.or(self.minutes.map(|minutes| Duration::from_secs(60 * minutes)))
    }
}

impl Check {
    /// How long it may run.
    pub fn time_limit(&self) -> Option<Duration> {
        self.duration.or(self.minutes.map(|minutes| Duration::from_secs(60 * minutes)))
    }

    /// The arguments if only `what` is given.
    pub fn absent(what: What) -> Self {
        let command = Self::augment_args(clap::Command::new("check"));
        let said = command.get_matches_from(["check".to_owned(), what.to_string()]);
        Self::from_arg_matches(&said).expect("all else has a default")
    }
}

impl std::fmt::Display for What {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(self.to_possible_value().expect("none is hidden").get_name())
    }
}

#[derive(Args)]
pub struct Lab {
    /// The experiments to run; all of them by default.
    pub experiments: Vec<String>,
    /// The directory for the report: a page, and a picture for each experiment.
    #[arg(long, short, alias = "out", value_name = "DIR", default_value = "./handfast-lab")]
    pub output: PathBuf,
    /// Seed of all random numbers; the same seed gives the same numbers.
    #[arg(long, default_value_t = 1)]
    pub seed: u64,
    /// The number of repetitions of each random trial.
    #[arg(long, default_value_t = 10_000)]
    #[arg(value_parser = clap::value_parser!(u32).range(1..=10_000_000))]
    pub trials: u32,
    /// The average round-trip time of a message.
    #[arg(long, value_name = "DURATION", default_value = "5ms", value_parser = duration)]
    pub round_trip: Duration,
    /// The earlier spelling of --round-trip.
    #[arg(long, hide = true, conflicts_with = "round_trip")]
    pub round_trip_ms: Option<f64>,
    /// The average time of a disk sync.
    #[arg(long, value_name = "DURATION", default_value = "1ms", value_parser = duration)]
    pub sync: Duration,
    /// The earlier spelling of --sync.
    #[arg(long, hide = true, conflicts_with = "sync")]
    pub sync_ms: Option<f64>,
}
