//! Erases the data of finished runs.

use std::{collections::BTreeMap, time::Duration};

use hyper::Method;

use crate::{
    Error, Handfast,
    connection::link::json,
    wire::{BulkDone, Erase, ListFilter},
};

/// The node overwrites its files before it responds.
const PAGE_WITHIN: Duration = Duration::from_secs(30);

/// The result of an erasure.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
#[must_use = "the runs in `unfinished` still have their data"]
#[non_exhaustive]
pub struct Erasure {
    /// The gids that are erased now, or were before; sorted.
    pub erased: Vec<String>,
    /// The gids that still have their data, each with the reason. Erase them once they have ended.
    pub unfinished: BTreeMap<String, String>,
}

impl Handfast {
    /// Erases one transaction, or one page of a filter. The caller must look at `refused`,
    /// `unknown`, `unchecked` and `next`.
    ///
    /// # Errors
    /// The node did not confirm the command. It is safe to send it again.
    pub async fn erase(&self, wanted: &Erase) -> Result<BulkDone, Error> {
        let path = "/v1/transactions:erase".into();
        let call = self.link.call_within(Method::POST, path, Some(json(wanted)), PAGE_WITHIN).await;
        self.link.parsed(call)
    }

    /// Erases the data of a finished run, which keeps its gid and outcome. This needs the role
    /// `operate`. The reason is kept, so it should name no person.
    ///
    /// # Errors
    /// [`Error::NotFound`]: there is no such run. [`Error::NoAnswer`]: data may be left, so repeat
    /// the call.
    pub async fn erase_run(&self, gid: &str, reason: &str) -> Result<Erasure, Error> {
        let wanted = Erase { gid: Some(gid.into()), ..Default::default() };
        self.erase_pages(wanted, reason).await
    }

    /// As [`erase_run`](Self::erase_run), for the runs that have all of these labels.
    ///
    /// # Errors
    /// [`Error::Setup`]: there is no label, or a text is empty. [`Error::NoAnswer`]: data may be
    /// left, so repeat the call.
    pub async fn erase_labelled(
        &self,
        labels: &[(&str, &str)],
        reason: &str,
    ) -> Result<Erasure, Error> {
        // An empty filter would select the runs of all customers.
        if labels.is_empty() || labels.iter().any(|(_, text)| text.is_empty()) {
            return Err(Error::Setup("an erasure needs a label, and a text for each".into()));
        }
        let filter = ListFilter {
            label: labels.iter().map(|(name, text)| format!("{name}={text}")).collect(),
            ..Default::default()
        };
        let wanted = Erase { filter: Some(filter), ..Default::default() };
        self.erase_pages(wanted, reason).await
    }

    async fn erase_pages(&self, mut wanted: Erase, reason: &str) -> Result<Erasure, Error> {
        wanted.reason = reason.into();
        let mut erasure = Erasure::default();
        let mut doubts = Vec::new();
        loop {
            let page = self.erase(&wanted).await?;
            erasure.erased.extend(page.taken.into_iter().chain(page.already));
            erasure.unfinished.extend(page.refused);
            doubts.extend(page.unknown.into_iter().chain(page.unchecked));
            match &mut wanted.filter {
                Some(filter) if page.next.is_some() => filter.after = page.next,
                _ => break,
            }
        }
        if !doubts.is_empty() {
            let why = format!("data may be left ({}): repeat the erasure", doubts.join("; "));
            return Err(Error::NoAnswer { url: self.link.url(), why });
        }
        erasure.erased.sort_unstable();
        erasure.erased.dedup();
        Ok(erasure)
    }
}
