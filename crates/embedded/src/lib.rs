//! The client of Handfast, connected to a node in the same process. It needs no port and no second
//! process.
//!
//! This crate is for users. Its public names keep working in every later release.
//!
//! ```no_run
//! use handfast_embedded::Settings;
//!
//! # async fn example() -> Result<(), Box<dyn std::error::Error>> {
//! let settings = Settings::directory("data").resource("shop", "postgres://app@127.0.0.1/shop");
//! let hf = handfast_embedded::open(settings).await?;
//! // With a dedicated node: let hf = Handfast::connect("http://127.0.0.1:7400").await?;
//! let lease = hf.lock("nightly-report").acquire().await?;
//! # Ok(())
//! # }
//! ```
//!
//! [`in_memory`] opens a node for a test, and [`testing::TestNode`] one that skips time. A [`Node`]
//! also closes the node, reports its failure, and serves its API to other processes.
//!
//! The node runs on the tokio runtime that opens it, and on threads of its own. It installs no
//! signal handler, logger or TLS provider, and changes no limit of the process.

mod node;
mod settings;
pub mod testing;

pub use handfast_client::Handfast;
pub use handfast_log::LogError;
pub use handfast_node::{StartError, config::ConfigError};
pub use handfast_participants::Participant;
pub use handfast_server::http::listen::ListenError;
pub use handfast_storage::Storage;

pub use self::{node::Node, settings::Settings};

/// Why a node was not opened, or is not served.
#[derive(Debug, thiserror::Error)]
#[non_exhaustive]
pub enum Error {
    /// Settings are wrong. It lists all of them.
    #[error(transparent)]
    Settings(#[from] ConfigError),
    /// The node did not start, and nothing has happened.
    #[error(transparent)]
    Start(#[from] StartError),
    /// It cannot listen. The node is still open.
    #[error(transparent)]
    Listen(#[from] ListenError),
    /// The client's [edition](Settings::edition) is unknown, and nothing has happened.
    #[error(transparent)]
    Client(handfast_client::Error),
    /// The node is closed, or has failed.
    #[error("the node is closed")]
    Closed,
}

/// Opens a node, continues what is unfinished in its storage, and returns its client.
///
/// The node closes in the background when the last clone of the client is dropped, along with the
/// leases, followers and workers that came from it. To wait for that, use a [`Node`].
///
/// # Errors
/// As [`Node::open`].
pub async fn open(settings: Settings) -> Result<Handfast, Error> {
    Ok(Node::open(settings).await?.client())
}

/// Opens an empty node that stores nothing on disk, for a test. For one with resources, [`open`]
/// [`Settings::in_memory`].
///
/// # Errors
/// As [`Node::open`].
pub async fn in_memory() -> Result<Handfast, Error> {
    open(Settings::in_memory()).await
}
