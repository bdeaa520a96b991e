//! `handfast key`.

use clap::{Args, Subcommand, ValueEnum};
use handfast_client::wire::KeyState;

use super::Node;

#[derive(Args)]
pub struct Key {
    #[command(flatten)]
    pub node: Node,
    #[command(subcommand)]
    pub command: KeyCommand,
}

#[derive(Subcommand)]
pub enum KeyCommand {
    /// List idempotency keys, the last changed first.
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
        /// Most keys to list.
        #[arg(long, value_name = "N", default_value_t = 100)]
        #[arg(value_parser = clap::builder::RangedU64ValueParser::<usize>::new().range(1..))]
        limit: usize,
    },
    /// Show one key: who runs its request, what happens next, and the answer.
    Show(OneKey),
    /// Take a key away from its run, so that its request runs again when it is sent again. The run
    /// can no longer end it.
    Release {
        #[command(flatten)]
        key: OneKey,
        /// Why; kept in the key's history.
        #[arg(long)]
        reason: String,
        /// Only if this is still the last run; `show` prints its number.
        #[arg(long, value_name = "RUN")]
        only: Option<u32>,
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
    /// The request has failed for good.
    Failed,
    /// The request is not done, and runs when it is sent again.
    Retry,
    /// It is not known what became of the request.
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
