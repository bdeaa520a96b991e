//! `handfast saga`.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};

use super::{Destroy, Node, Reason, StartLabels, Wait, WholeList, time::duration};

#[derive(Args)]
pub struct Saga {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: SagaCommand,
}

#[derive(Subcommand)]
pub enum SagaCommand {
    /// Store a definition at the node. A stored version changes only with `serve --dev`.
    Apply {
        /// YAML or JSON; `-` for stdin.
        file: PathBuf,
        #[command(flatten)]
        reason: Reason,
    },
    /// List the sagas that the node has stored.
    Ls(WholeList),
    /// Show one saga: its branches, their order, and its warnings.
    Show {
        /// The saga's name.
        name: String,
        /// The version; by default the last.
        #[arg(long)]
        version: Option<u32>,
    },
    /// Show how many runs are at each branch now, and where the last ones failed.
    Status {
        /// The saga's name.
        name: String,
    },
    /// Make the calls of a saga or of one step wait, without using up their retries.
    Suspend(SagaCalls),
    /// Let the calls of a suspended saga or step go on.
    Resume(SagaCalls),
    /// Report errors and warnings in a definition. This needs no node.
    Lint {
        /// YAML or JSON; `-` for stdin.
        file: PathBuf,
        /// Treat warnings as errors.
        #[arg(long)]
        strict: bool,
    },
    /// Run a definition without a node or services, and print its calls and its outcome.
    Test(TestSaga),
    /// Delete all versions of a saga, or withdraw one. Its runs go on and stay readable.
    #[command(alias = "delete")]
    Rm {
        /// The saga's name. `booking@2` withdraws version 2, so that starts by name get another.
        name: String,
        #[command(flatten)]
        destroy: Destroy,
    },
    /// Start a saga. With --wait, also wait for its outcome.
    #[command(mut_arg("wait", |arg| arg.help(
        "Wait for the outcome, for at most this long; 1m without a duration"
    )))]
    Run {
        /// The saga's name.
        name: String,
        /// The input: a JSON object, or `@` and a file that holds one.
        #[arg(long, value_name = "JSON|@FILE")]
        input: Option<String>,
        /// The transaction's name. If the command is repeated with the same name and input, the
        /// saga does not run twice.
        #[arg(long)]
        gid: Option<String>,
        /// The version; by default the last.
        #[arg(long)]
        version: Option<u32>,
        /// Queue the run for this time, such as 10m, before it may begin.
        #[arg(long, value_name = "DURATION", value_parser = duration)]
        delay: Option<Duration>,
        #[command(flatten)]
        wait: Wait,
        #[command(flatten)]
        labels: StartLabels,
    },
    /// Draw a definition, or one transaction, as SVG.
    Graph {
        /// A file with a definition, or the name of a stored saga.
        #[arg(value_name = "FILE|NAME", required_unless_present = "tx")]
        what: Option<String>,
        /// The version of the saga; by default the last.
        #[arg(long, conflicts_with = "tx")]
        version: Option<u32>,
        /// Draw this transaction instead, as it is now.
        #[arg(long, value_name = "GID", conflicts_with = "what")]
        tx: Option<String>,
        /// The file to write; stdout by default.
        #[arg(long, short, alias = "out", value_name = "FILE")]
        output: Option<PathBuf>,
    },
}

/// The calls of a saga, in all its versions.
#[derive(Args)]
pub struct SagaCalls {
    /// The saga's name.
    pub name: String,
    /// Only this step or delivery.
    #[arg(long)]
    pub step: Option<String>,
    #[command(flatten)]
    pub reason: Reason,
}

/// A STEP is the name of a branch, or of one of its items: `stock.3`.
#[derive(Args)]
pub struct TestSaga {
    /// The definition: YAML or JSON; `-` for stdin.
    pub file: PathBuf,
    /// The input: a JSON object, or `@` and a file that holds one. What it lacks is made up.
    #[arg(long, value_name = "JSON|@FILE")]
    pub input: Option<String>,
    /// The service refuses this step, or this item of a list: `stock.3`. JSON is its response.
    #[arg(long, value_name = "STEP[=JSON]")]
    pub refuse: Vec<String>,
    /// The service never responds to this step, and does nothing. A wait gets no signal.
    #[arg(long, value_name = "STEP")]
    pub timeout: Vec<String>,
    /// The service does this step, but its responses are lost.
    #[arg(long, value_name = "STEP")]
    pub lose: Vec<String>,
    /// The service responds to this step with 200 and this body; by default with a made-up one.
    #[arg(long, value_name = "STEP=JSON")]
    pub output: Vec<String>,
    /// The responses to this step, or to `STEP.undo`, `STEP.poll` or `STEP.confirm`: a status, an
    /// object with `status`, `headers` and `body`, or a list of these, whose last one is repeated.
    #[arg(long, value_name = "STEP=JSON")]
    pub respond: Vec<String>,
    /// The `require` of this step is false.
    #[arg(long, value_name = "STEP")]
    pub unmet: Vec<String>,
    /// The deadline passes during this step or wait.
    #[arg(long, value_name = "STEP")]
    pub expire: Vec<String>,
    /// Send this signal when a wait wants it, or that long after the run began: `approved@2d`.
    #[arg(long, value_name = "NAME[@TIME][=JSON]")]
    pub signal: Vec<String>,
    /// Run the cases in this file, and compare them with what they expect.
    #[arg(long, value_name = "FILE")]
    #[arg(conflicts_with_all = ["input", "refuse", "timeout", "lose", "output", "signal"])]
    #[arg(conflicts_with_all = ["respond", "unmet", "expire"])]
    pub cases: Option<PathBuf>,
    /// A node's settings, whose limits, rules for responses and `Content-Type` then apply.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Try each way in which a step, poll, wait, condition or deadline can end, and report each
    /// path that ends stuck or leaves an effect without its undo.
    #[arg(long, conflicts_with = "cases")]
    pub every_failure: bool,
}
