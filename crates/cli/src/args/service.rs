//! The command line of `check`, for a model or a service.

use std::{path::PathBuf, time::Duration};

use clap::{Args, Subcommand};

use super::positive_duration;

#[derive(Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
#[cfg_attr(not(feature = "demos"), command(subcommand_required = true))]
pub struct Checks {
    #[command(subcommand)]
    pub other: Option<CheckCommand>,
    #[cfg(feature = "demos")]
    #[command(flatten)]
    pub world: Option<super::Check>,
}

#[derive(Subcommand)]
pub enum CheckCommand {
    /// Call a service's do and undo twice, too late, in the wrong order and at the same time, and
    /// report what breaks. With --key, test the service's own Idempotency-Key instead. It really
    /// calls the service and changes its data: use a test installation.
    Service(CheckService),
}

#[derive(Args)]
pub struct CheckService {
    /// The service's address: http://host:port/base.
    pub url: String,
    /// The call that does a step, such as "POST /bookings".
    #[arg(long = "do", value_name = "METHOD /PATH", requires = "undo")]
    #[arg(required_unless_present_any = ["attempt", "key"])]
    pub act: Option<String>,
    /// The call that undoes the step, such as "DELETE /bookings". An undo that uses the output of
    /// do, {{do.id}}, breaks if there is no output.
    #[arg(long, value_name = "METHOD /PATH", requires = "act")]
    pub undo: Option<String>,
    /// The call that makes a reservation, instead of a step.
    #[arg(long = "try", value_name = "METHOD /PATH", requires_all = ["confirm", "cancel"])]
    #[arg(conflicts_with = "act")]
    pub attempt: Option<String>,
    /// The call that makes the reservation final.
    #[arg(long, value_name = "METHOD /PATH", requires = "attempt")]
    pub confirm: Option<String>,
    /// The call that gives the reservation back; it may use the output of try, {{try.id}}.
    #[arg(long, value_name = "METHOD /PATH", requires = "attempt")]
    pub cancel: Option<String>,
    /// A call that the service does once for each Idempotency-Key, such as "POST /payments".
    #[arg(long, value_name = "METHOD /PATH", conflicts_with_all = ["act", "attempt"])]
    pub key: Option<String>,
    #[command(flatten)]
    pub keyed: CheckKey,
    /// The body of do or try, or of the call with a key: JSON.
    #[arg(long, value_name = "JSON")]
    pub body: Option<String>,
    /// The body of undo or cancel: JSON.
    #[arg(long, value_name = "JSON")]
    pub undo_body: Option<String>,
    /// The call that returns the state that do and undo change, such as "GET /rooms/7". Its
    /// response must be the same before do and after undo.
    #[arg(long, value_name = "GET /PATH")]
    pub state: Option<String>,
    /// 404 or 410 to undo or cancel means that there is nothing to undo.
    #[arg(long)]
    pub absent_is_undone: bool,
    /// A file with the bearer token that the service needs.
    #[arg(long, value_name = "FILE")]
    pub token_file: Option<PathBuf>,
    /// A file with the secret with which the service checks signatures. Calls are signed with it.
    #[arg(long, value_name = "FILE", conflicts_with = "key")]
    pub signing_secret_file: Option<PathBuf>,
    /// The name of an environment variable with that secret, instead of a file.
    #[arg(long, value_name = "NAME", conflicts_with_all = ["key", "signing_secret_file"])]
    pub signing_secret_env: Option<String>,
    /// The timeout of one call.
    #[arg(long, value_name = "DURATION", default_value = "10s", value_parser = positive_duration)]
    pub timeout: Duration,
    /// The earlier spelling of --timeout.
    #[arg(long, hide = true, conflicts_with = "timeout")]
    #[arg(value_parser = clap::value_parser!(u64).range(1..=600_000))]
    pub call_ms: Option<u64>,
}

/// What only `--key` can have. Flags that conflict with it do so with these, too, because clap lets
/// `requires` go for an argument that is in conflict.
#[derive(Args)]
pub struct CheckKey {
    /// The body of another request, which is refused under the same key: JSON. By default, a number
    /// or text of --body is changed.
    #[arg(long, value_name = "JSON", requires = "key", conflicts_with_all = ["act", "attempt"])]
    pub other_body: Option<String>,
    /// A file with the bearer token of another caller, whose keys must be separate.
    #[arg(long, value_name = "FILE", requires_all = ["key", "token_file"])]
    #[arg(conflicts_with_all = ["act", "attempt"])]
    pub other_token_file: Option<PathBuf>,
    /// The service accepts the call without a key, too.
    #[arg(long, requires = "key", conflicts_with_all = ["act", "attempt"])]
    pub key_optional: bool,
}
