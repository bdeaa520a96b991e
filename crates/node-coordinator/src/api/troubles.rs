//! Counts the open transactions by state, and lists those with a *trouble*: a branch that keeps
//! failing, is stuck, or has ended against the decision. It also finds the steps at which open
//! sagas stand.
//!
//! The operators' overview and the lists with an `error` filter use this. The log cannot answer
//! them, because the latest errors are only in memory, in the table of `telemetry/troubles.rs`.
//! State machines are visited in slices, so that a count does not hold up running transactions.

use std::{cmp::Reverse, collections::HashSet, sync::Arc};

use foldhash::fast::RandomState;
use handfast_core::transaction::{Known, Live, Saved, Transaction};
use handfast_log::{LogError, LogReader};
use handfast_node_base::platform::{partition_host::Partition, scope::Scope};
use handfast_wire as wire;

use super::{
    Api,
    lists::{lines::page_of, options::ListOptions, page::List},
    survey::Survey,
};
use crate::{
    model::{Rejected, view},
    telemetry::{
        Census, PositionsByGid, SelectedRuns, TroubleFilter, count_state, has_error, in_memory, sum,
    },
};

impl Api {
    /// The open transactions by their state, and grouped by their troubles. Work goes on meanwhile,
    /// so one that changes may be counted twice or not at all.
    pub(crate) async fn census(self: &Arc<Self>) -> Result<Census, Rejected> {
        let api = Arc::clone(self);
        let mut next = Some(Arc::<str>::from(""));
        // After a start, the partition evicts machines before it answers.
        self.runs.ask_unless_store_is_down(|_| ()).await?;
        let noted = self.role.tasks().blocking(move || api.telemetry.troubles().census());
        let (mut counts, concerns) = noted.await.ok_or(Rejected::Stopping)?;
        while let Some(first) = next {
            let api = Arc::clone(self);
            let count = move |partition: &mut Partition<Transaction>| {
                (api.telemetry.troubles().count_others(partition, &first, &mut counts), counts)
            };
            (next, counts) = self.runs.ask_unless_store_is_down(count).await?;
        }
        counts.waiting = self.telemetry.troubles().waiting.count();
        Ok((counts, concerns))
    }

    /// As [`Api::census`], for one scope and across all nodes. Also returns what could not be
    /// counted. Only a list can tell what is in scope, so this counts a list.
    pub async fn census_within(
        self: &Arc<Self>,
        scope: &Scope,
    ) -> Result<(Census, Vec<String>), Rejected> {
        if scope.is_all() {
            return Ok(sum(self.role.gather(Survey::Census {}, self.census()).await?));
        }
        let open = |waiting| {
            let state = Some("open".into());
            let waiting = Some(waiting);
            let filter = wire::ListFilter { state, waiting, ..Default::default() };
            self.lines_within(filter, scope)
        };
        let (busy, waiting) = tokio::try_join!(open(false), open(true))?;
        let gids = busy.transactions.iter().filter(|_| scope.resources().is_some());
        let gids: Vec<_> = gids.map(|line| line.gid.clone()).collect();
        let survey = Survey::TroublesWithin { scope: scope.clone(), gids: gids.clone() };
        let all = self.role.gather(survey, self.troubles_within(scope.clone(), gids)).await?;
        let ((mut counts, concerns), mut unchecked) = sum(all);
        counts.waiting = waiting.transactions.len() as u64;
        for line in &busy.transactions {
            let state = serde_json::to_value(line.state).unwrap_or_default();
            count_state(&mut counts, state.as_str().unwrap_or_default(), 1);
        }
        if unchecked.is_empty() {
            let too_many = busy.next.map(|_| "transactions: too many are open to count".into());
            unchecked.extend(busy.unchecked.into_iter().next().or(too_many));
        }
        Ok(((counts, concerns), unchecked))
    }

    /// The troubles in a scope that this coordinator has. If the scope has resources, `gids` are
    /// its open transactions.
    pub(super) async fn troubles_within(
        self: &Arc<Self>,
        scope: Scope,
        gids: Vec<String>,
    ) -> Result<Census, Rejected> {
        let api = Arc::clone(self);
        let counted =
            self.role.tasks().blocking(move || api.telemetry.troubles().within(&scope, &gids));
        counted.await.ok_or(Rejected::Stopping)
    }

    /// The open runs of sagas that do more than wait, each once. Turns go on meanwhile, so this is
    /// not one moment.
    pub async fn positions(&self) -> Result<PositionsByGid, Rejected> {
        let mut all = PositionsByGid::new();
        let mut next = Some(Arc::<str>::from(""));
        while let Some(first) = next {
            let slice;
            (slice, next) = self
                .runs
                .ask_unless_store_is_down(move |partition| in_memory(partition, &first))
                .await?;
            all.extend(slice);
        }
        let noted = self.telemetry.troubles().positions.evicted();
        let seen: HashSet<_, RandomState> = all.iter().map(|(gid, _)| Arc::clone(gid)).collect();
        all.extend(noted.into_iter().filter(|(gid, _)| !seen.contains(gid)));
        Ok(all)
    }

    /// A page for a filter that [`is_selected_here`].
    pub(super) async fn list_troubled(
        self: &Arc<Self>,
        filter: wire::ListFilter,
        options: ListOptions,
        scope: Scope,
    ) -> Result<wire::TransactionPage, Rejected> {
        let wanted = TroubleFilter::new(filter.clone())?;
        let is_spread = self.runs.scans().has_many_writers();
        let by_state = wire::ListFilter {
            state: filter.state.clone().filter(|state| state != "retrying"),
            ..Default::default()
        };
        List::new(by_state)?;
        let survey = Survey::Troubled {
            filter: super::survey::for_other_nodes(&filter),
            scope: scope.clone(),
        };
        let all = self.role.gather(survey, self.troubled(filter, scope.clone())).await?;
        let unchecked = all.unchecked("failing transactions");
        let away = all.missing;
        let mut found: SelectedRuns = all.found().flatten().collect();
        let page = self.runs.read_unless_store_is_down(move |reader| {
            found.sort_unstable_by_key(|(run, _)| Reverse(*run));
            found.dedup();
            let has_more = found.len() > wanted.limit;
            found.truncate(wanted.limit);
            let next = found.last().filter(|_| has_more).map(|(run, _)| run.to_string());
            let lines = found
                .iter()
                .filter_map(|(_, gid)| line_from_log(reader, gid, &options, &scope).transpose());
            let mut transactions: Vec<_> = lines.collect::<Result<_, _>>()?;
            transactions.retain(|line| options.selects(line));
            if is_spread {
                // The runs of different shares say nothing about time.
                transactions.sort_by_key(|line| Reverse(line.changed_at_ms));
            }
            Ok(page_of(transactions, next))
        });
        let mut page = page.await?;
        let all = List::new(wire::ListFilter::default())?;
        page.unchecked.extend(unchecked);
        self.add_live_details(&all, &mut page, away).await?;
        Ok(page)
    }

    /// The failing runs of this coordinator that belong on a page, and one more if there is one.
    pub(super) async fn troubled(
        self: &Arc<Self>,
        filter: wire::ListFilter,
        scope: Scope,
    ) -> Result<SelectedRuns, Rejected> {
        let wanted = TroubleFilter::new(filter)?;
        let api = Arc::clone(self);
        // A node that was replaced must not answer from its memory.
        self.runs.ask_unless_store_is_down(|_| ()).await?;
        self.runs
            .read_unless_store_is_down(move |_| {
                Ok(api.telemetry.troubles().select(&wanted, &scope))
            })
            .await
    }

    /// Keeps only the branches that have this error now. Without an error, it keeps all.
    pub(super) async fn with_error(
        &self,
        gid: &str,
        mut branches: Vec<String>,
        error: Option<&str>,
    ) -> Result<Vec<String>, Rejected> {
        let Some(error) = error else { return Ok(branches) };
        let (saved, live) = self.runs.look(gid).await?.ok_or(Rejected::NoSuchTransaction)?;
        let known = saved.known.ok_or(Rejected::NoSuchTransaction)?;
        let has_it = |at| has_error(&known, &live, at, error);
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
fn line_from_log(
    reader: &dyn LogReader,
    gid: &str,
    options: &ListOptions,
    scope: &Scope,
) -> Result<Option<wire::TransactionLine>, LogError> {
    let entries = reader.stream(gid)?;
    let mut saved = Saved::default();
    for record in entries.iter().filter_map(|entry| serde_json::from_str(&entry.body).ok()) {
        saved.apply(&record);
    }
    let is_in = |known: &&Known| scope.has_transaction(gid, known.saga(), known.own_resources());
    let Some(known) = saved.known.as_ref().filter(is_in) else { return Ok(None) };
    let changed_at_ms = entries.last().map_or(0, |entry| entry.at_ms);
    let mut line =
        wire::TransactionLine::new(gid.into(), view::state(known.state()), changed_at_ms);
    for branch in &known.branches {
        if !branch.resource.is_empty() && !line.resources.contains(&branch.resource) {
            line.resources.push(branch.resource.clone());
        }
    }
    line.stuck = known.is_stuck();
    line.stuck_at = view::stuck::stuck_at(known, &Live::default());
    line.waiting = view::rules::waiting(known);
    line.saga = known.saga().map(String::from);
    options.add_details(&mut line, &saved);
    Ok(Some(line))
}
