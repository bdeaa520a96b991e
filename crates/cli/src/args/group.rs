//! `handfast group`.

use std::time::Duration;

use clap::{Args, Subcommand};
use handfast_client::wire::GroupStart;

use super::{Confirm, Destroy, Limit, Node, Reason, common::or_zero, duration, flow::start};

#[derive(Args)]
pub struct Group {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: GroupCommand,
}

#[derive(Subcommand)]
pub enum GroupCommand {
    /// Create a consumer group. If it exists with the same settings, nothing changes.
    Create(CreateGroup),
    /// List consumer groups: their lag, workers and parked keys.
    Ls {
        /// Only groups that begin with this.
        #[arg(default_value = "")]
        prefix: String,
        #[command(flatten)]
        limit: Limit,
    },
    /// Show one group: its workers, and the keys whose events fail, with the reason.
    #[command(mut_arg("limit", or_zero))]
    Show {
        /// The group.
        group: String,
        #[command(flatten)]
        limit: Limit,
    },
    /// Retry the events of all parked keys, or of one key.
    Retry {
        /// The group.
        group: String,
        /// Only this key.
        key: Option<String>,
        #[command(flatten)]
        reason: Reason,
    },
    /// Skip the event for which a key is parked. The events after it are handled.
    Skip {
        /// The group.
        group: String,
        /// The key.
        key: String,
        /// The reason; kept with the group.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// Only if the key is still parked for the event at this position; `show` prints it.
        #[arg(long, value_name = "POSITION")]
        only: Option<u64>,
        #[command(flatten)]
        confirm: Confirm,
    },
    /// Delete a group, with its position. The events stay in the store.
    #[command(alias = "delete")]
    Rm {
        /// The group.
        group: String,
        #[command(flatten)]
        destroy: Destroy,
    },
}

#[derive(Args)]
pub struct CreateGroup {
    /// The group.
    pub group: String,
    /// Only events of streams that begin with this.
    #[arg(long)]
    pub prefix: Option<String>,
    /// Only events of this type; repeatable, for one of several.
    #[arg(long = "type", value_name = "TYPE")]
    pub types: Vec<String>,
    /// Only events with this tag; repeatable, for all of several.
    #[arg(long = "tag", value_name = "TAG")]
    pub tags: Vec<String>,
    /// Order events by their first tag that begins with this, instead of by their stream.
    #[arg(long, value_name = "PREFIX")]
    pub key_tag: Option<String>,
    /// The first event: `start` for all events, `end` for new events only, or a position.
    #[arg(long, value_name = "POSITION", value_parser = start, default_value = "start")]
    #[arg(num_args = 0..=1, default_missing_value = "start")]
    pub start: GroupStart,
    /// The maximum number of attempts for an event; 5 by default.
    #[arg(long, value_name = "N")]
    pub attempts: Option<u32>,
    /// The delay after the first attempt, which doubles after each attempt; 1s by default.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub first_delay: Option<Duration>,
    /// The longest delay between attempts; 1m by default.
    #[arg(long, value_name = "DURATION", value_parser = duration)]
    pub max_delay: Option<Duration>,
    /// After the last attempt, skip the event instead of parking its key.
    #[arg(long)]
    pub skip_failed: bool,
    /// Park an event at once if its chain of causes repeats.
    #[arg(long)]
    pub stop_loops: bool,
}
