//! `handfast key`.

use clap::{Args, Subcommand, ValueEnum};
use handfast_client::wire::KeyState;

use super::{Confirm, Limit, Node, TimeRange};

#[derive(Args)]
pub struct Key {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: KeyCommand,
}

#[derive(Subcommand)]
pub enum KeyCommand {
    /// List idempotency keys, most recently changed first.
    Ls {
        /// Only keys that begin with this.
        #[arg(default_value = "")]
        prefix: String,
        /// Only scopes that begin with this.
        #[arg(long, default_value = "")]
        scope: String,
        /// Only keys in this state.
        #[arg(long)]
        state: Option<State>,
        #[command(flatten)]
        changed: TimeRange,
        #[command(flatten)]
        limit: Limit,
    },
    /// Show one key: the state of its request, the next step, and the stored response.
    Show(OneKey),
    /// Release a key, so that its request runs again when it is repeated. The current run can no
    /// longer store a response.
    Release {
        #[command(flatten)]
        key: OneKey,
        /// The reason; kept in the key's history.
        #[arg(long, value_name = "TEXT")]
        reason: String,
        /// Only if this is still the last run; `show` prints its number.
        #[arg(long, value_name = "RUN")]
        only: Option<u32>,
        #[command(flatten)]
        confirm: Confirm,
    },
}

#[derive(Args)]
pub struct OneKey {
    /// The key.
    pub key: String,
    /// Its scope; needed only if several scopes have such a key.
    #[arg(long)]
    pub scope: Option<String>,
}

#[derive(Clone, Copy, ValueEnum)]
pub enum State {
    /// The request is running.
    Running,
    /// The request is done.
    Done,
    /// The request has failed permanently.
    Failed,
    /// The request is not done, and runs when it is sent again.
    Retry,
    /// The outcome of the request is unknown.
    Unknown,
}

impl From<State> for KeyState {
    fn from(state: State) -> Self {
        match state {
            State::Running => Self::Running,
            State::Done => Self::Done,
            State::Failed => Self::Failed,
            State::Retry => Self::Retry,
            State::Unknown => Self::Unknown,
        }
    }
}
