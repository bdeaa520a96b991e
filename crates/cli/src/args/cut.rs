//! `handfast cut`.

use std::{ffi::OsString, time::Duration};

use clap::Args;

use super::{Node, duration};

#[derive(Args)]
pub struct Cut {
    #[command(flatten)]
    pub node: Node,
    /// PostgreSQL databases, and `events`.
    #[arg(value_name = "RESOURCE", required = true)]
    pub resources: Vec<String>,
    /// How long the node keeps the cut, at most 1h. The command is killed if it still runs then.
    #[arg(long, value_name = "DURATION", default_value = "1h", value_parser = duration)]
    pub keep: Duration,
    /// Do not kill the command when the cut expires: its open connections can keep reading.
    #[arg(long)]
    pub outlive: bool,
    /// The command and its arguments. `HANDFAST_SNAPSHOT_<RESOURCE>` has the name of each snapshot,
    /// or the position of the event store.
    #[arg(last = true, required = true)]
    pub command: Vec<OsString>,
}
