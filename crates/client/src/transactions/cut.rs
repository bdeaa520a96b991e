//! A consistent cut of several resources, which the application reads in its own connections.

use std::time::Duration;

use hyper::Method;
use tokio::runtime::Handle;

use super::transaction::ms;
use crate::{
    Error, Handfast,
    client::TRANSACTION_TIMEOUT_MS,
    connection::link::{Link, escape, json},
    wire::{self, TakeCut},
};

/// A cut that the node keeps. Connections read it with [`join`](Self::join).
///
/// If it is dropped, it is released in the background.
#[must_use = "a cut is released when it is dropped"]
pub struct Cut {
    /// `None` once it is released.
    link: Option<Link>,
    cut: wire::Cut,
}

crate::debug::by_name!(Cut);

impl Handfast {
    /// Takes a cut of these resources: every transaction is in it wholly or not at all. Connections
    /// can join it for the time `keep`, and then read for as long as they like.
    ///
    /// # Errors
    /// There is no cut: a resource cannot share one, or has a branch in doubt (`no_snapshot`).
    pub async fn snapshot<R: Into<String>>(
        &self,
        resources: impl IntoIterator<Item = R>,
        keep: Duration,
    ) -> Result<Cut, Error> {
        let resources = resources.into_iter().map(Into::into).collect();
        let body = json(&TakeCut { resources, keep_ms: Some(ms(keep)), timeout_ms: None });
        let (link, within) = (&self.link, Duration::from_millis(TRANSACTION_TIMEOUT_MS));
        let mut call = link.call_within(Method::POST, "/v1/cuts".into(), Some(body), within).await;
        call.is_read = true;
        Ok(Cut { cut: link.parsed(call)?, link: Some(link.clone()) })
    }
}

impl Cut {
    /// How to read it at a resource: the name of a database's snapshot, with the statements that
    /// begin a transaction in it, or the position of the event store.
    pub fn at(&self, resource: &str) -> Option<&wire::CutResource> {
        self.cut.resources.get(resource)
    }

    /// Lets no further connection join. Those that have joined keep their snapshot.
    ///
    /// # Errors
    /// The node did not answer. The cut then ends when it expires.
    pub async fn release(mut self) -> Result<(), Error> {
        match self.link.take() {
            Some(link) => release(link, &self.cut.id).await,
            None => Ok(()),
        }
    }
}

impl Drop for Cut {
    fn drop(&mut self) {
        if let (Some(link), Ok(runtime)) = (self.link.take(), Handle::try_current()) {
            let id = std::mem::take(&mut self.cut.id);
            runtime.spawn(async move { release(link, &id).await });
        }
    }
}

async fn release(link: Link, id: &str) -> Result<(), Error> {
    let path = format!("/v1/cuts/{}", escape(id));
    link.done(link.call(Method::DELETE, path, None, Duration::ZERO).await)
}
