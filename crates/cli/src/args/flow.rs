//! `handfast flow`.

use std::path::PathBuf;

use clap::{
    Args, Subcommand,
    builder::{PossibleValuesParser, TypedValueParser},
};
use handfast_client::wire::{FlowState, GroupStart};

use super::{Destroy, Limit, Node, Reason, TimeRange};

#[derive(Args)]
pub struct Flow {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: FlowCommand,
}

#[derive(Subcommand)]
pub enum FlowCommand {
    /// Report cycles, dead ends and other mistakes in definitions. This needs no node.
    Lint {
        /// YAML or JSON; `-` for stdin.
        #[arg(value_name = "FILE", required = true)]
        files: Vec<PathBuf>,
        /// Treat warnings as errors.
        #[arg(long)]
        strict: bool,
    },
    /// Store a definition at the node. Runs that have begun keep their definition.
    Apply {
        /// YAML or JSON; `-` for stdin.
        file: PathBuf,
        /// Let a new flow read earlier events too: all of them, or from this position on. Old runs
        /// that miss an event become overdue, and `on_overdue` acts on them.
        #[arg(long, value_name = "POSITION", num_args = 0..=1, value_parser = start)]
        #[arg(default_missing_value = "start")]
        start: Option<GroupStart>,
        #[command(flatten)]
        reason: Reason,
    },
    /// List the flows, or the runs of one flow.
    #[command(mut_arg("limit", |arg| arg.requires("name")))]
    #[command(mut_arg("since_ms", |arg| arg.requires("name")))]
    #[command(mut_arg("until_ms", |arg| arg.requires("name")))]
    Ls {
        /// The flow whose runs to list.
        name: Option<String>,
        /// Only runs in this state.
        #[arg(long, requires = "name", value_parser = state())]
        state: Option<FlowState>,
        #[command(flatten)]
        changed: TimeRange,
        #[command(flatten)]
        limit: Limit,
    },
    /// Show a flow, or one run: its events as a tree of causes, and which event is missing.
    Show {
        /// The flow's name.
        name: String,
        /// The run to show.
        correlationid: Option<String>,
        /// Print a Mermaid diagram instead.
        #[arg(long)]
        mermaid: bool,
    },
    /// Let an action begin that is held because it may have run before a loss.
    Retry(HeldActions),
    /// Drop an action that is held because it may have run before a loss.
    Skip {
        #[command(flatten)]
        held: HeldActions,
        #[command(flatten)]
        confirm: super::Confirm,
    },
    /// Delete a flow, with its runs. The events stay in the store.
    #[command(alias = "delete")]
    Rm {
        /// The flow's name.
        name: String,
        #[command(flatten)]
        destroy: Destroy,
    },
}

#[derive(Args)]
pub struct HeldActions {
    /// The flow's name.
    pub name: String,
    /// The run whose action is held.
    #[arg(required_unless_present = "all")]
    pub correlationid: Option<String>,
    /// All held actions of the flow.
    #[arg(long, conflicts_with = "correlationid")]
    pub all: bool,
    #[command(flatten)]
    pub reason: Reason,
}

pub(super) fn start(text: &str) -> Result<GroupStart, &'static str> {
    match (text, text.parse()) {
        ("start", _) => Ok(GroupStart::Start),
        ("end", _) => Ok(GroupStart::End),
        (_, Ok(position @ 1..)) => Ok(GroupStart::Position(position)),
        _ => Err("it must be `start`, `end`, or a position from 1"),
    }
}

fn state() -> impl TypedValueParser<Value = FlowState> {
    PossibleValuesParser::new(FlowState::ALL.map(FlowState::name)).try_map(|name| {
        FlowState::ALL.into_iter().find(|state| state.name() == name).ok_or("it is not a state")
    })
}
