//! Selects a page of the transactions that are retrying or have a given error, for
//! `api/troubles.rs`. The log does not know the latest errors, so these filters are answered from
//! the table of troubles in memory.
//!
//! The transaction that began last is at the top. That order does not change when a transaction
//! does, so a bulk command does not disturb its own pages.

use std::cmp::Reverse;

use handfast_core::{
    id::RunId,
    transaction::{Index, Known, Live},
};
use handfast_node_base::platform::scope::Scope;
use handfast_wire::{self as wire, ConcernKind};

use super::{FailureSignature, Trouble, Troubles, failing_call_of_branch, pattern};
use crate::model::{Rejected, parse_run};

/// Most lines on a page, and the default.
const LINES_MAX: usize = 500;
const LINES: usize = 50;

/// Whether a filter asks for what only the table of troubles knows.
pub(crate) fn is_selected_here(filter: &wire::ListFilter) -> bool {
    filter.error.is_some() || filter.state.as_deref() == Some("retrying")
}

/// Gids, each with its run.
pub(crate) type SelectedRuns = Vec<(RunId, String)>;

pub(crate) struct TroubleFilter {
    /// The caller's filter, with its `error` reduced to a pattern.
    filter: wire::ListFilter,
    after: Option<RunId>,
    pub(crate) limit: usize,
}

impl TroubleFilter {
    pub(crate) fn new(mut filter: wire::ListFilter) -> Result<Self, Rejected> {
        let wrong = |why: String| Rejected::WrongState(why);
        if filter.error.as_ref().is_some_and(|error| error.trim().is_empty()) {
            return Err(wrong("`error` is empty: give an answer, or leave it out".into()));
        }
        filter.error = filter.error.as_deref().map(pattern);

        let after = filter.after.as_deref();
        let after =
            after.map(|text| parse_run(text).ok_or_else(|| wrong(format!("`{text}` is no page"))));
        let limit = filter.limit.map_or(LINES, |limit| limit as usize).clamp(1, LINES_MAX);
        Ok(Self { after: after.transpose()?, limit, filter })
    }

    fn fits(&self, signature: &FailureSignature) -> bool {
        let wire::ListFilter { state, resource, saga, error, .. } = &self.filter;
        let fits = |trouble: &Trouble| {
            let state_fits = match state.as_deref() {
                None | Some("open") => true,
                Some("in-doubt") => {
                    matches!(signature.state, "deciding" | "committing" | "aborting")
                }
                Some("mixed") => trouble.kind == ConcernKind::Mixed,
                Some("stuck") => trouble.kind != ConcernKind::Retrying,
                Some("retrying") => trouble.kind == ConcernKind::Retrying,
                Some(state) => signature.state == state,
            };
            state_fits
                && resource.as_ref().is_none_or(|resource| *resource == trouble.resource)
                && error.as_ref().is_none_or(|error| *error == trouble.error)
        };
        self.filter.waiting != Some(true)
            && (saga.is_none() || *saga == signature.saga)
            && signature.troubles.iter().any(fits)
    }
}

impl Troubles {
    /// The transactions of a page, and one more if there is one.
    pub(crate) fn select(&self, wanted: &TroubleFilter, scope: &Scope) -> SelectedRuns {
        let prefix = wanted.filter.prefix.as_deref().unwrap_or_default();
        let found = self.entries().into_iter().filter(|(gid, entry)| {
            wanted.after.is_none_or(|after| entry.run < after)
                && wanted.fits(&entry.signature)
                && (prefix.is_empty() || gid.starts_with(prefix))
                && scope.has_name(gid)
        });
        let mut found: Vec<_> = found.map(|(gid, entry)| (Reverse(entry.run), gid)).collect();
        if found.len() > wanted.limit {
            found.select_nth_unstable(wanted.limit);
            found.truncate(wanted.limit + 1);
        }
        found.sort_unstable();
        found.into_iter().map(|(run, gid)| (run.0, (*gid).into())).collect()
    }
}

/// Whether a branch has this error now.
pub(crate) fn has_error(known: &Known, live: &Live, at: Index, error: &str) -> bool {
    failing_call_of_branch(known, live, at)
        .is_some_and(|(_, _, answer)| pattern(answer) == pattern(error))
}
