//! Flags that mean the same in every command.

use std::{ffi::OsString, ops::Deref, time::Duration};

use clap::{Arg, Args, builder::RangedU64ValueParser};

use super::duration;

/// The length of a list.
#[derive(Args, Clone, Copy)]
pub struct Limit {
    /// Show at most this many.
    #[arg(long, value_name = "N", default_value = "100")]
    #[arg(value_parser = RangedU64ValueParser::<usize>::new().range(1..))]
    limit: Option<usize>,
    /// Show all, without a limit.
    #[arg(long, conflicts_with = "limit")]
    all: bool,
}

impl Limit {
    /// The maximum number of entries.
    pub fn most(self) -> usize {
        self.limit.filter(|_| !self.all).unwrap_or(usize::MAX)
    }
}

/// Changes `--limit` for a list that is complete by default.
pub(super) fn unlimited(limit: Arg) -> Arg {
    limit.default_value(None).help("Show at most this many; all by default")
}

/// The length of a list that is complete by default.
#[derive(Args, Clone, Copy)]
#[command(mut_arg("limit", unlimited))]
pub struct WholeList {
    #[command(flatten)]
    pub limit: Limit,
}

/// Changes `--limit` to accept 0.
pub(super) fn or_zero(limit: Arg) -> Arg {
    limit.value_parser(clap::value_parser!(usize))
}

/// The safeguards of a command that destroys something.
#[derive(Args, Clone, Copy)]
pub struct Confirm {
    /// Show what the command would do, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation at a terminal.
    #[arg(long, short, conflicts_with = "dry_run")]
    pub yes: bool,
}

/// The same, for a command whose reason is optional.
#[derive(Args)]
pub struct Destroy {
    #[command(flatten)]
    pub confirm: Confirm,
    #[command(flatten)]
    pub reason: Reason,
}

/// The optional reason of an operator command.
#[derive(Args)]
pub struct Reason {
    /// The reason, for the audit trail.
    #[arg(long, value_name = "TEXT")]
    reason: Option<String>,
}

impl Deref for Reason {
    type Target = str;

    fn deref(&self) -> &str {
        self.reason.as_deref().unwrap_or_default()
    }
}

/// `--wait`. Each command adds its own help.
#[derive(Args, Clone, Copy)]
pub struct Wait {
    #[arg(long, value_name = "DURATION", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "outcome", value_parser = wait_for)]
    pub wait: Option<WaitFor>,
}

/// The value of `--wait`.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum WaitFor {
    /// No duration is given: each command has a usual one.
    Usual,
    AtMost(Duration),
}

impl Wait {
    /// The duration, which is `usual` for `--wait` alone; `None` without the flag.
    pub fn or(self, usual: Duration) -> Option<Duration> {
        self.wait.map(|wait| match wait {
            WaitFor::Usual => usual,
            WaitFor::AtMost(duration) => duration,
        })
    }
}

/// Also reads the values of earlier releases: `outcome`, `none`, and a number of seconds.
fn wait_for(text: &str) -> Result<WaitFor, String> {
    Ok(WaitFor::AtMost(match (text, text.parse::<u32>()) {
        ("outcome", _) => return Ok(WaitFor::Usual),
        ("none", _) => Duration::ZERO,
        (_, Ok(seconds)) => Duration::from_secs(seconds.into()),
        _ => duration(text)?,
    }))
}

/// Turns `--wait 5s` into `--wait=5s`. The value is optional, so the parser alone could not tell it
/// from the next argument, as in `saga run --wait order`.
pub(super) fn join_wait(words: &[OsString]) -> Vec<OsString> {
    let is_value = |word: &&str| {
        wait_for(word).is_ok() || word.starts_with(|first: char| first.is_ascii_digit())
    };
    let (mut joined, mut words) = (Vec::<OsString>::new(), words.iter());
    while let Some(word) = words.next() {
        match (joined.last_mut(), word.to_str().filter(is_value)) {
            (Some(last), Some(value)) if last == "--wait" => last.push(format!("={value}")),
            _ => joined.push(word.clone()),
        }
        if word == "--" {
            joined.extend(words.by_ref().cloned());
        }
    }
    joined
}
