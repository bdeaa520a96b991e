//! `handfast tx`.

use std::{path::PathBuf, time::Duration};

use clap::{Arg, ArgGroup, Args, Subcommand, ValueEnum};
use handfast_client::wire::{ListFilter, Outcome, Responses, TransactionIsolation};

use super::{Limit, Node, Reason, StartLabels, TimeRange, Wait, selection::label, time};

#[derive(Args)]
pub struct Tx {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: TxCommand,
}

#[derive(Subcommand)]
pub enum TxCommand {
    /// List transactions, newest first.
    #[command(mut_arg("limit", |arg| arg.default_value("50")))]
    Ls {
        #[command(flatten)]
        filter: Filter,
        #[command(flatten)]
        limit: Limit,
    },
    /// Show one transaction: its branches, its history, and the next step.
    Show {
        /// The transaction's name.
        gid: String,
        /// Also draw it to this file, as SVG.
        #[arg(long, value_name = "FILE")]
        graph: Option<PathBuf>,
    },
    /// Begin a transaction, and show its outcome.
    #[command(mut_arg("wait", |arg| arg.help(
        "Wait for the outcome, for at most this long; 0s for not at all. Without a duration, as \
         long as the node allows"
    )))]
    Begin {
        /// The body of POST /v1/transactions, as YAML or JSON; `-` for stdin.
        file: PathBuf,
        /// The transaction's name, instead of the one in the file.
        #[arg(long)]
        gid: Option<String>,
        #[command(flatten)]
        wait: Wait,
        /// The isolation level across its resources, instead of the level in the file.
        #[arg(long, value_name = "LEVEL")]
        isolation: Option<Level>,
        #[command(flatten)]
        labels: StartLabels,
    },
    /// Add a branch to an open transaction. A step is done at once, and its output is shown.
    Add {
        /// The transaction's name.
        gid: String,
        /// The branch, as YAML or JSON; `-` for stdin.
        file: PathBuf,
    },
    /// Send a signal that a transaction waits for, or will wait for. A repeat counts once.
    Signal {
        /// The transaction's name.
        gid: String,
        /// The signal's name.
        name: String,
        /// Its data, which becomes the output of the wait.
        #[arg(long, value_name = "JSON|@FILE", allow_hyphen_values = true)]
        data: Option<String>,
        #[command(flatten)]
        reason: Reason,
    },
    /// Report the result of a step whose service responds later. A repeat counts once.
    Reply(Reply),
    /// Cancel a delayed delivery that has not been sent.
    Cancel {
        /// The transaction's name.
        gid: String,
        /// The delivery's name.
        branch: String,
        #[command(flatten)]
        reason: Reason,
    },
    /// Move the time at which a wait ends or times out, or at which a delayed delivery is sent.
    Reschedule(Reschedule),
    /// Move the deadline of a run; or of all that match a filter. A repeat moves it again.
    Extend {
        #[command(flatten)]
        told: Told,
        /// The time to add, such as 3d.
        #[arg(long, value_name = "DURATION", value_parser = time::positive_duration)]
        by: Duration,
        /// Also move it by more than 7 days in all. Barriers must then keep their rows that much
        /// longer, because an undo without its row undoes nothing.
        #[arg(long)]
        outlast_barriers: bool,
    },
    /// Commit a transaction that is held or open; or all that match a filter.
    Commit(Told),
    /// Abort a transaction that is not decided; or all that match a filter.
    Abort(Told),
    /// Retry now, without waiting for the next attempt: one branch, a whole transaction, or all
    /// that match a filter.
    Retry {
        #[command(flatten)]
        told: Told,
        /// Only this branch.
        branch: Option<String>,
        /// Send the call with a new idempotency key, for a service that repeats an old error. Work
        /// that the service did under the old key may be done again.
        #[arg(long, requires = "branch")]
        fresh_key: bool,
    },
    /// Run an aborted saga again, with its input and labels; or all that match a filter. At most
    /// one try commits.
    Restart(Restart),
    /// Erase the input, outputs, labels and history of a finished transaction; or of all that match
    /// a filter. Its gid and outcome stay. Cannot be undone.
    Erase {
        #[command(flatten)]
        whom: Whom,
        /// The reason; kept in the log, so name no person.
        #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
        reason: String,
    },
    /// Replace the calls of a branch, and retry it. A changed call has a new idempotency key.
    /// With a filter, edit the same branch of all matching transactions.
    Edit(Box<Edit>),
    /// Rerun branches that a database has lost in a fail-over or a restore: one branch, all of a
    /// transaction, or all that match a filter. A branch that was not lost does not run twice.
    #[command(mut_arg("yes", only_with_filter))]
    Rerun {
        #[command(flatten)]
        whom: Whom,
        /// Only this branch. With a filter, --resource selects the branches at that resource.
        #[arg(conflicts_with_all = MANY)]
        branch: Option<String>,
        /// The reason; kept in the log.
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
    /// Declare how a branch ended, as you saw it at the participant. With a filter, declare it for
    /// the stuck branches of all matching transactions. Cannot be undone.
    Resolve {
        #[command(flatten)]
        whom: Whom,
        /// The branch's name.
        #[arg(required_unless_present_any = MANY, conflicts_with_all = MANY)]
        branch: Option<String>,
        /// With a filter: only the branch of this name. By default all stuck branches, and with
        /// --resource those that are stuck there.
        #[arg(long = "branch", value_name = "NAME", conflicts_with = "gid")]
        in_each: Option<String>,
        #[command(flatten)]
        seen: Seen,
        /// The output of a step that is done. It is needed if a later branch uses it.
        #[arg(long, value_name = "JSON|@FILE", allow_hyphen_values = true)]
        #[arg(requires = "gid", conflicts_with_all = ["undone", "anyway"])]
        output: Option<String>,
        /// Declare it even if the branch can still end by itself, because its resource is only
        /// down. When the resource answers again, the branch is ended as you declared. If it had
        /// ended the other way before, the transaction becomes mixed, and your manual
        /// correction is a duplicate.
        #[arg(long, requires = "gid")]
        anyway: bool,
        /// How you know the outcome; kept in the log.
        #[arg(long, value_name = "TEXT")]
        reason: String,
    },
}

#[derive(Args)]
pub struct Restart {
    #[command(flatten)]
    pub whom: Whom,
    /// The saga's version for the new try; by default that of the aborted run. With a filter it
    /// needs --saga.
    #[arg(long, value_name = "N")]
    pub version: Option<u32>,
    /// With a filter: also restart runs that are restarts themselves.
    #[arg(long, conflicts_with = "gid")]
    pub again: bool,
    /// Restart the run although a child and its parent may then do the same work in two runs.
    #[arg(long, requires = "gid")]
    pub anyway: bool,
    #[command(flatten)]
    pub reason: Reason,
}

#[derive(Args)]
pub struct Reply {
    /// The transaction's name.
    pub gid: String,
    /// The step's name.
    pub branch: String,
    /// The reply is for the step's undo, and not for its do.
    #[arg(long)]
    pub undo: bool,
    /// The service has done nothing, and will do nothing.
    #[arg(long)]
    pub refused: bool,
    /// The output of the step.
    #[arg(long, value_name = "JSON|@FILE", allow_hyphen_values = true)]
    #[arg(conflicts_with_all = ["undo", "refused"])]
    pub output: Option<String>,
    /// The reason for the service's refusal.
    #[arg(long, value_name = "TEXT", requires = "refused")]
    pub reason: Option<String>,
}

/// Selects transactions.
#[derive(Args)]
pub struct Filter {
    /// Only transactions in this state: open, in-doubt, queued, stuck, retrying, or the name of a
    /// state.
    #[arg(long)]
    pub state: Option<String>,
    /// Only transactions with a branch at this resource; with --state stuck, only if stuck there.
    #[arg(long, value_name = "NAME")]
    pub resource: Option<String>,
    /// Only runs of this saga, or of one version of it: `order@3`.
    #[arg(long, value_name = "NAME[@VERSION]")]
    pub saga: Option<String>,
    /// Only transactions with this prefix of the gid.
    #[arg(long)]
    pub prefix: Option<String>,
    /// Only transactions that are mixed, stuck or retrying with this error, as `handfast status`
    /// shows it. Ids and numbers in it are ignored.
    #[arg(long, value_name = "TEXT", allow_hyphen_values = true)]
    pub error: Option<String>,
    /// Only transactions that do nothing but wait for signals, times or replies.
    #[arg(long)]
    pub waiting: bool,
    /// Only transactions with this label. If it is repeated, they must have all.
    #[arg(long, value_name = "NAME=TEXT", value_parser = label)]
    pub label: Vec<(String, String)>,
    #[command(flatten)]
    pub changed: TimeRange,
}

impl Filter {
    /// The filter as the client takes it.
    pub fn into_list_filter(self) -> ListFilter {
        let Self { state, resource, saga, prefix, error, waiting, label, changed } = self;
        ListFilter {
            state,
            resource,
            saga,
            prefix,
            error,
            waiting: waiting.then_some(true),
            label: label.iter().map(|(name, text)| format!("{name}={text}")).collect(),
            since_ms: changed.since_ms,
            until_ms: changed.until_ms,
            ..ListFilter::default()
        }
    }
}

/// The filters. With any of them, a command is a bulk command.
const MANY: [&str; 9] =
    ["state", "resource", "saga", "prefix", "error", "waiting", "label", "since_ms", "until_ms"];

/// A command needs a gid or a filter.
fn one_or_many() -> ArgGroup {
    ArgGroup::new("one_or_many").arg("gid").args(MANY).required(true).multiple(true)
}

/// Changes `--yes` for a command that asks only before it changes many transactions.
fn only_with_filter(yes: Arg) -> Arg {
    yes.conflicts_with("gid").help("With a filter: do not ask for confirmation")
}

/// The transactions that a command applies to: one, or all that match a filter.
#[derive(Args)]
#[command(group = one_or_many())]
pub struct Whom {
    /// The transaction's name. For many transactions, give filters instead, such as --state,
    /// --saga, --label or --since.
    #[arg(conflicts_with_all = MANY)]
    pub gid: Option<String>,
    #[command(flatten)]
    pub filter: Filter,
    /// Show what the command would do, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    /// Do not ask for confirmation.
    #[arg(long, short, conflicts_with = "dry_run")]
    pub yes: bool,
}

/// The arguments of a command that needs only a reason.
#[derive(Args)]
#[command(mut_arg("yes", only_with_filter))]
pub struct Told {
    #[command(flatten)]
    pub whom: Whom,
    /// The reason; kept in the log.
    #[arg(long, value_name = "TEXT", default_value = "", hide_default_value = true)]
    pub reason: String,
}

#[derive(Args)]
#[command(mut_arg("yes", only_with_filter))]
// Here `--until` is the new time of a branch.
#[command(mut_arg("until_ms", |arg| arg.long("changed-until")))]
pub struct Edit {
    #[command(flatten)]
    pub whom: Whom,
    /// The branch's name.
    #[arg(required_unless_present_any = ["in_each", "branch_file"], conflicts_with_all = MANY)]
    pub branch: Option<String>,
    /// With a filter: the branch's name in each transaction. Needs --resource. With --undo or
    /// --no-undo the branch is a step, otherwise a delivery.
    #[arg(long = "branch", value_name = "NAME", requires = "resource")]
    #[arg(conflicts_with = "gid")]
    pub in_each: Option<String>,
    /// The new call: method and path. Give --body or --no-body, too.
    #[arg(long = "do", value_name = "CALL")]
    #[arg(required_unless_present_any = [
        "branch_file", "only_if", "require", "until", "NewRules",
    ])]
    pub act: Option<String>,
    #[command(flatten)]
    pub rules: NewRules,
    /// A new `if`, for a branch that is stuck because of its conditions or its time. Without --do,
    /// the calls stay.
    #[arg(long = "if", value_name = "CONDITION", conflicts_with = "branch_file")]
    pub only_if: Option<String>,
    /// A new `require` for such a branch.
    #[arg(long, value_name = "CONDITION", conflicts_with = "branch_file")]
    pub require: Option<String>,
    /// A new `until` for such a branch, in RFC 3339. A time in the past means now.
    #[arg(long, value_name = "TIME", conflicts_with = "branch_file")]
    pub until: Option<String>,
    /// The new call that undoes the step: method and path.
    #[arg(long, value_name = "CALL", requires = "act")]
    pub undo: Option<String>,
    /// The step has no undo; allowed only if it had none before.
    #[arg(long, requires = "act", conflicts_with = "undo")]
    pub no_undo: bool,
    /// The body of the new call.
    #[arg(long, value_name = "JSON|@FILE", requires = "act")]
    pub body: Option<String>,
    /// The new call has no body.
    #[arg(long, requires = "act", conflicts_with = "body")]
    pub no_body: bool,
    /// The body of the new undo.
    #[arg(long, value_name = "JSON|@FILE", requires = "undo")]
    pub undo_body: Option<String>,
    /// 404 or 410 to the new undo means that there is nothing to undo.
    #[arg(long, requires = "undo")]
    pub absent_is_undone: bool,
    /// A file with the whole new branch instead, as YAML or JSON; `-` for stdin.
    #[arg(long, value_name = "FILE", conflicts_with_all = ["branch", "in_each", "act"])]
    pub branch_file: Option<PathBuf>,
    /// The reason; kept in the log.
    #[arg(long, value_name = "TEXT")]
    pub reason: String,
}

/// Rules that an edit adds. The calls stay, with their idempotency keys.
#[derive(Args)]
#[group(conflicts_with_all = ["act", "branch_file", "only_if", "require", "until"])]
pub struct NewRules {
    /// Adds a rule for the responses to the do, try or delivery, and keeps the calls. LIST is done,
    /// refused, retry or in_progress, as in `--response refused=402`.
    #[arg(long, value_name = "LIST=RULE", value_parser = response_rule)]
    pub response: Vec<Responses>,
    /// The same for the undo or cancel, as in `--undo-response done=404`.
    #[arg(long, value_name = "LIST=RULE", value_parser = response_rule)]
    pub undo_response: Vec<Responses>,
    /// The same for the confirm.
    #[arg(long, value_name = "LIST=RULE", value_parser = response_rule)]
    pub confirm_response: Vec<Responses>,
    /// The same for the polls.
    #[arg(long, value_name = "LIST=RULE", value_parser = response_rule)]
    pub poll_response: Vec<Responses>,
    /// Undoes the earlier steps, although this step's undo lacks the output that it needs.
    #[arg(long)]
    pub continue_without_output: bool,
}

fn response_rule(text: &str) -> Result<Responses, &'static str> {
    let none = Responses::default();
    match text.split_once('=') {
        Some(("done", rule)) => Ok(none.done(rule)),
        Some(("refused", rule)) => Ok(none.refused(rule)),
        Some(("retry", rule)) => Ok(none.retry(rule)),
        Some(("in_progress", rule)) => Ok(none.in_progress(rule)),
        _ => Err("begin with done=, refused=, retry= or in_progress=, as in refused=402"),
    }
}

/// How a branch ended at its participant.
#[derive(Args)]
#[group(required = true, multiple = false)]
pub struct Seen {
    /// The outcome of the branch at the participant.
    #[arg(long)]
    outcome: Option<Ended>,
    /// The step is done, or the delivery has arrived.
    #[arg(long)]
    done: bool,
    /// The step is not done or is undone, or the delivery must not be sent.
    #[arg(long)]
    undone: bool,
}

impl Seen {
    /// The outcome as the API names it.
    pub fn outcome(&self) -> Outcome {
        match self.outcome {
            Some(ended) => ended.into(),
            None if self.done => Outcome::Committed,
            None => Outcome::Aborted,
        }
    }
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Ended {
    /// Committed.
    Committed,
    /// Rolled back.
    Aborted,
}

impl From<Ended> for Outcome {
    fn from(ended: Ended) -> Self {
        match ended {
            Ended::Committed => Self::Committed,
            Ended::Aborted => Self::Aborted,
        }
    }
}

#[derive(Clone, Copy, ValueEnum)]
pub enum Level {
    /// Read only, and see each other transaction completely or not at all.
    Snapshot,
    /// Transactions at this level behave as if they ran one after another.
    Serializable,
}

impl From<Level> for TransactionIsolation {
    fn from(level: Level) -> Self {
        match level {
            Level::Snapshot => Self::Snapshot,
            Level::Serializable => Self::Serializable,
        }
    }
}

#[derive(Args)]
#[command(group = ArgGroup::new("time").required(true))]
pub struct Reschedule {
    /// The transaction's name.
    pub gid: String,
    /// The name of the wait or the delivery.
    pub branch: String,
    /// End the wait, or send the delivery, at once. A wait for a signal times out.
    #[arg(long, group = "time")]
    pub now: bool,
    /// The new time, with its zone: 2027-03-01T09:00:00+01:00.
    #[arg(long, group = "time", value_name = "TIME")]
    pub until: Option<String>,
    /// Extend it by this long.
    #[arg(long, group = "time", value_name = "DURATION", value_parser = time::positive_duration)]
    pub by: Option<Duration>,
    /// Show what would happen, and change nothing.
    #[arg(long)]
    pub dry_run: bool,
    #[command(flatten)]
    pub reason: Reason,
}
