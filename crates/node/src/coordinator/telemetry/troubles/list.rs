//! Lists of the transactions that have an error, or are retrying. The last begun is at the top, so
//! that a command which changes them does not disturb its own pages.

use std::{cmp::Reverse, sync::Arc};

use handfast_core::{
    id::RunId,
    share::Blocks,
    transaction::{Known, Live, Saved},
};
use handfast_log::{LogError, LogReader};
use handfast_wire::{self as wire, ConcernKind};

use super::{Trouble, TroubleProfile, Troubles, of_branch, pattern};
use crate::{
    coordinator::{
        Coordinator,
        api::{lists::page::List, survey::Survey},
        model::{requests::Rejected, view},
    },
    gather::gather,
    scope::Scope,
};

/// Most lines on a page, and the default.
const LINES_MAX: usize = 500;
const LINES: usize = 50;

/// Whether a filter asks for what only the table of troubles knows.
pub(crate) fn is_selected_here(filter: &wire::ListFilter) -> bool {
    filter.error.is_some() || filter.state.as_deref() == Some("retrying")
}

/// Gids, each with its run.
type SelectedRuns = Vec<(RunId, String)>;

struct TroubleFilter {
    /// Its error is a pattern.
    filter: wire::ListFilter,
    after: Option<RunId>,
    limit: usize,
}

impl TroubleFilter {
    fn new(mut filter: wire::ListFilter) -> Result<Self, Rejected> {
        let wrong = |why: String| Rejected::WrongState(why);
        if filter.error.as_ref().is_some_and(|error| error.trim().is_empty()) {
            return Err(wrong("`error` is empty: give an answer, or leave it out".into()));
        }
        filter.error = filter.error.as_deref().map(pattern);
        let state = filter.state.clone().filter(|state| state != "retrying");
        List::new(wire::ListFilter { state, ..wire::ListFilter::default() })?;
        let run = |text: &str| {
            let (epoch, number) = text.split_once('.')?;
            Some(RunId { epoch: epoch.parse().ok()?, number: number.parse().ok()? })
        };
        let after = filter.after.as_deref();
        let after =
            after.map(|text| run(text).ok_or_else(|| wrong(format!("`{text}` is no page"))));
        let limit = filter.limit.map_or(LINES, |limit| limit as usize).clamp(1, LINES_MAX);
        Ok(Self { after: after.transpose()?, limit, filter })
    }

    fn fits(&self, shape: &TroubleProfile) -> bool {
        let wire::ListFilter { state, resource, saga, error, .. } = &self.filter;
        let fits = |trouble: &Trouble| {
            let state_fits = match state.as_deref() {
                None | Some("open") => true,
                Some("in-doubt") => matches!(shape.state, "deciding" | "committing" | "aborting"),
                Some("mixed") => trouble.kind == ConcernKind::Mixed,
                Some("stuck") => trouble.kind != ConcernKind::Retrying,
                Some("retrying") => trouble.kind == ConcernKind::Retrying,
                Some(state) => shape.state == state,
            };
            state_fits
                && resource.as_ref().is_none_or(|resource| *resource == trouble.resource)
                && error.as_ref().is_none_or(|error| *error == trouble.error)
        };
        self.filter.waiting != Some(true)
            && (saga.is_none() || *saga == shape.saga)
            && shape.troubles.iter().any(fits)
    }
}

impl Troubles {
    /// The transactions of a page, and one more if there is one.
    fn select(&self, wanted: &TroubleFilter, scope: &Scope) -> SelectedRuns {
        let prefix = wanted.filter.prefix.as_deref().unwrap_or_default();
        let found = self.entries().into_iter().filter(|(gid, entry)| {
            wanted.after.is_none_or(|after| entry.run < after)
                && wanted.fits(&entry.shape)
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

impl Coordinator {
    /// A page for a filter that [`is_selected_here`].
    pub(crate) async fn list_troubled(
        &self,
        filter: wire::ListFilter,
        scope: Scope,
    ) -> Result<wire::TransactionPage, Rejected> {
        let (wanted, is_spread) = (TroubleFilter::new(filter.clone())?, self.shares().is_some());
        let (mut found, unchecked, away) = match self.shares() {
            None => (self.troubled(filter, scope.clone()).await?, None, Blocks::NONE),
            Some(shares) => {
                let survey = Survey::Troubled { filter, scope: scope.clone() };
                let all = gather::<_, SelectedRuns>(shares, survey).await;
                let (unchecked, away) = (all.unchecked("failing transactions"), all.missing);
                (all.found().flatten().collect(), unchecked, away)
            }
        };
        let page = self.read(move |reader| {
            found.sort_unstable_by_key(|(run, _)| Reverse(*run));
            found.dedup();
            let has_more = found.len() > wanted.limit;
            found.truncate(wanted.limit);
            let next = found.last().filter(|_| has_more).map(|(run, _)| run.to_string());
            let lines = found.iter().filter_map(|(_, gid)| line(reader, gid).transpose());
            let mut transactions: Vec<_> = lines.collect::<Result<_, _>>()?;
            transactions.retain(|it| {
                let resources = it.resources.iter().map(String::as_str);
                scope.has_transaction(&it.gid, it.saga.as_deref(), resources)
            });
            if is_spread {
                // The runs of different shares say nothing about time.
                transactions.sort_by_key(|line| Reverse(line.changed_at_ms));
            }
            Ok(wire::TransactionPage { transactions, next, unchecked: Vec::from_iter(unchecked) })
        });
        let (mut page, all) = (page.await?, List::new(wire::ListFilter::default())?);
        self.tell_live(&all, &mut page, away).await?;
        Ok(page)
    }

    /// Those of a page that this coordinator holds, and one more if there is one.
    pub(crate) async fn troubled(
        &self,
        filter: wire::ListFilter,
        scope: Scope,
    ) -> Result<SelectedRuns, Rejected> {
        let (wanted, inner) = (TroubleFilter::new(filter)?, Arc::clone(&self.inner));
        // A node that was replaced must not answer from its memory.
        self.ask(|_| ()).await?;
        self.read(move |_| Ok(inner.troubles.select(&wanted, &scope))).await
    }

    /// Those of these branches of a transaction that have this error now.
    pub(crate) async fn with_error(
        &self,
        gid: &str,
        mut branches: Vec<String>,
        error: Option<&str>,
    ) -> Result<Vec<String>, Rejected> {
        let Some(error) = error.map(pattern) else { return Ok(branches) };
        let (saved, live) = self.look(gid).await?.ok_or(Rejected::NoSuchTransaction)?;
        let known = saved.known.ok_or(Rejected::NoSuchTransaction)?;
        let has_it = |at| of_branch(&known, &live, at).is_some_and(|it| pattern(it.2) == error);
        let with_it = (0..).zip(&known.branches).filter(|(at, _)| has_it(*at));
        let with_it: Vec<_> = with_it.map(|(_, branch)| &branch.name).collect();
        branches.retain(|name| with_it.contains(&name));
        match branches.is_empty() {
            true => Err(Rejected::WrongState("no such branch of it has this error".into())),
            false => Ok(branches),
        }
    }
}

/// The line of a transaction, as the log has it.
fn line(reader: &dyn LogReader, gid: &str) -> Result<Option<wire::TransactionLine>, LogError> {
    let (entries, mut saved) = (reader.stream(gid)?, Saved::default());
    for record in entries.iter().filter_map(|entry| serde_json::from_str(&entry.body).ok()) {
        saved.apply(&record);
    }
    let line = |known: Known| {
        let mut resources = Vec::new();
        for branch in &known.branches {
            if !branch.resource.is_empty() && !resources.contains(&branch.resource) {
                resources.push(branch.resource.clone());
            }
        }
        wire::TransactionLine {
            gid: gid.into(),
            state: view::state(known.state()),
            stuck: known.is_stuck(),
            stuck_at: view::stuck::stuck_at(&known, &Live::default()),
            waiting: view::rules::waiting(&known),
            resources,
            saga: known.saga().map(String::from),
            changed_at_ms: entries.last().map_or(0, |entry| entry.at_ms),
        }
    };
    Ok(saved.known.map(line))
}
