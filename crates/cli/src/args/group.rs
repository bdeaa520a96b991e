//! `handfast group`.

use clap::{Args, Subcommand};

use super::Node;

#[derive(Args)]
pub struct Group {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: GroupCommand,
}

#[derive(Subcommand)]
pub enum GroupCommand {
    /// List consumer groups: how far they are behind, their workers, and parked keys.
    Ls {
        /// Only groups that begin with this.
        #[arg(default_value = "")]
        prefix: String,
        /// Most groups to list.
        #[arg(long, value_name = "N", default_value_t = 100)]
        #[arg(value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..))]
        limit: usize,
    },
    /// Show one group: its workers, and the keys whose events fail, with the reason.
    Show {
        /// The group.
        group: String,
        /// Most keys to show.
        #[arg(long, value_name = "N", default_value_t = 100)]
        limit: usize,
    },
    /// Try the events of all parked keys again, or of one key.
    Retry {
        /// The group.
        group: String,
        /// Only this key.
        key: Option<String>,
    },
    /// Skip the event for which a key is parked. The events after it are handled.
    Skip {
        /// The group.
        group: String,
        /// The key.
        key: String,
        /// Why; kept with the group.
        #[arg(long)]
        reason: String,
        /// Only if the key is still parked for the event at this position; `show` prints it.
        #[arg(long, value_name = "POSITION")]
        only: Option<u64>,
    },
    /// Delete a group, with its position. The events stay in the store.
    Rm {
        /// The group.
        group: String,
    },
}
