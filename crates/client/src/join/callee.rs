//! The part of an open transaction that a ticket allows.

use hyper::{HeaderMap, Method, StatusCode};

use super::NotJoined;
use crate::{
    Adding, Call, Error, Message, NotDone, Open,
    session::{self, Connection, Database, Joined},
    wire::{RunSaga, Session},
};

/// The caller's transaction, as a called service has it. It takes sessions and deliveries, and
/// cannot commit. Each branch's name gets the name of the call in front: `call1:pay`.
#[derive(Clone)]
#[non_exhaustive]
pub struct Callee(pub(crate) Open);

crate::debug::by_name!(Callee);

impl Callee {
    /// The gid of the transaction.
    pub fn gid(&self) -> &str {
        self.0.gid()
    }

    /// As [`Open::join`].
    ///
    /// # Errors
    /// No work can be done, and the call fails even if the handler ignores this.
    pub async fn join<D: Database>(
        &self,
        branch: &str,
        resource: &str,
        database: D,
    ) -> Result<Joined<D::Local>, session::Error> {
        self.0.join(branch, resource, database).await
    }

    /// As [`Open::join_with_lock`].
    ///
    /// # Errors
    /// As [`join`](Self::join).
    pub async fn join_with_lock<D: Database>(
        &self,
        branch: &str,
        resource: &str,
        database: D,
        lock: &str,
    ) -> Result<Joined<D::Local>, session::Error> {
        self.0.join_with_lock(branch, resource, database, lock).await
    }

    /// As [`Open::session`]. Prepare the session before you respond.
    ///
    /// # Errors
    /// As [`join`](Self::join).
    pub async fn session(&self, branch: &str, resource: &str) -> Result<Session, NotDone> {
        self.0.session(branch, resource).await
    }

    /// As [`Open::deliver`].
    pub fn deliver(&self, branch: &str, resource: &str, act: impl Into<Call>) -> Adding<'_> {
        self.0.deliver(branch, resource, act)
    }

    /// As [`Open::start_saga`].
    pub fn start_saga(&self, branch: &str, saga: &str, run: &RunSaga) -> Adding<'_> {
        self.0.start_saga(branch, saga, run)
    }

    /// As [`Open::message`].
    pub fn message(&self, branch: &str, resource: &str, message: Message) -> Adding<'_> {
        self.0.message(branch, resource, message)
    }

    /// Runs `block` in a savepoint of `connection`.
    ///
    /// # Errors
    /// As [`Open::savepoint`].
    pub async fn savepoint<C: Connection, T, E: From<session::Error>>(
        &self,
        connection: &mut C,
        block: impl AsyncFnOnce(&mut C) -> Result<T, E>,
    ) -> Result<T, E> {
        self.0.savepoint(connection, block).await
    }

    /// The headers for one call to a third service. They continue the caller's trace.
    ///
    /// # Errors
    /// As [`Open::headers_for`].
    pub fn headers_for(&self, method: &Method) -> Result<HeaderMap, Error> {
        self.0.headers_for(method)
    }

    /// Notes the branches of a third service, to report them to the caller.
    ///
    /// # Errors
    /// As [`Open::joined`].
    pub fn joined(&self, status: StatusCode, headers: &HeaderMap) -> Result<(), NotJoined> {
        self.0.joined(status, headers)
    }

    /// As [`Open::note_error`]: after a deadlock or a serialization failure, the caller can retry.
    pub fn note_error(&self, error: &(dyn std::error::Error + 'static)) {
        self.0.note_error(error);
    }
}
