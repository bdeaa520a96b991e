//! `handfast audit`.

use std::time::SystemTime;

use clap::Args;

use super::{Limit, Node, since};

#[derive(Args)]
pub struct Audit {
    #[command(flatten)]
    pub node: Node,
    /// Only commands of the token with this name.
    #[arg(long, value_name = "TOKEN")]
    pub by: Option<String>,
    /// Only commands whose route contains this text, such as resolve.
    #[arg(long, value_name = "TEXT")]
    pub command: Option<String>,
    /// Only commands that concern this gid, lock, stream or other name.
    #[arg(long, value_name = "NAME")]
    pub target: Option<String>,
    /// Only commands with this result.
    #[arg(long, value_parser = ["done", "accepted", "refused", "unknown"])]
    pub result: Option<String>,
    /// Only from this time on: a date or time in UTC, such as 2026-12-01, or how long ago, such as
    /// 2h.
    #[arg(long, value_name = "TIME", value_parser = since)]
    pub since: Option<SystemTime>,
    /// Only before this time.
    #[arg(long, value_name = "TIME", value_parser = since)]
    pub until: Option<SystemTime>,
    #[command(flatten)]
    pub limit: Limit,
}
