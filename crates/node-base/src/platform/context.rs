//! What a feature gets from its surroundings. A [`Context`] has the storage, tasks and ownership
//! with which each feature is opened. A [`Permit`] comes with each request, and lets a feature use
//! the server's limits on requests and memory without knowing HTTP.

mod standalone;

use std::sync::Arc;

use futures_util::future::BoxFuture;
use handfast_storage::Storage;

use crate::{
    config::Scope,
    platform::{cluster::ownership::Ownership, tasks::Tasks},
    problem::Problem,
};

/// The parts of a node that its features share. Cheap to clone.
#[derive(Clone)]
pub struct Context {
    /// Everything that is stored.
    pub storage: Arc<dyn Storage>,
    /// Runs tasks, and takes the report of a failure.
    pub tasks: Tasks,
    /// Whether the node may act.
    pub ownership: Ownership,
}

/// A gid that a node has generated for a request without one. It is needed before the request is
/// handled, to find the node that runs the transaction.
#[derive(Clone, Debug)]
pub struct MadeGid {
    /// The generated transaction id.
    pub gid: String,
    /// Whether no earlier attempt of the request has begun its transaction.
    pub is_new: bool,
}

/// A request's part of the capacity of the server that took it.
pub trait Permit: Send + Sync {
    /// The gid for a request that begins a transaction and names none, if it is made already.
    fn made_gid(&self) -> Option<MadeGid> {
        None
    }

    /// Frees the request's slot for other requests, because it will wait for other callers.
    ///
    /// # Errors
    /// Too many requests wait already.
    fn wait(&self) -> Result<(), Problem> {
        Ok(())
    }

    /// Waits until the request may use so much memory.
    fn reserve(&self, _bytes: usize) -> BoxFuture<'_, Result<(), Problem>> {
        Box::pin(async { Ok(()) })
    }

    /// Frees what the request has reserved beyond so many bytes.
    fn shrink_to(&self, _bytes: usize) {}

    /// Reserves memory for a response of this length, without waiting.
    ///
    /// # Errors
    /// There is not enough now.
    fn reserve_response(&self, _bytes: usize) -> Result<(), Problem> {
        Ok(())
    }
}

/// The [`Permit`] of a caller in the same program, which limits its own requests.
#[derive(Clone, Copy, Debug)]
pub struct Unlimited;

impl Permit for Unlimited {}

/// Gives a request a gid if it has none. Returns whether no earlier transaction can have its gid.
pub fn fill_gid(gid: &mut Option<String>, scope: &Scope, permit: &dyn Permit) -> bool {
    if gid.is_some() {
        return false;
    }
    let made = permit.made_gid().unwrap_or_else(|| MadeGid { gid: scope.new_gid(), is_new: true });
    *gid = Some(made.gid);
    made.is_new
}
