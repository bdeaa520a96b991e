//! Lists transactions, for the whole node or for one token's scope.
//!
//! No single source knows all of them: a transaction that still waits for votes may have no record,
//! and only memory has the latest state of a running one. So a page is built from the log and from
//! memory, in a spread cluster from the memory of every node. If a node does not answer, the page
//! says in `unchecked` what may be missing.

mod by_gid;
pub(super) mod lines;
pub(super) mod options;
pub(super) mod page;

use std::{collections::BTreeMap, sync::Arc};

use handfast_core::share::{Blocks, block};
use handfast_node_base::{
    platform::{cluster::scatter_gather::PATIENCE, scope::Scope},
    problem::Problem,
};
use handfast_wire as wire;

use self::{
    lines::{page_of, recorded},
    options::ListOptions,
    page::{List, LiveLineDetails, VotingLines},
};
use super::{Api, scoped::ScopedApi, survey::Survey};
use crate::{
    model::{Rejected, bad_query, view::details::recorded_steps},
    telemetry::is_selected_here,
};

/// Most transactions that are read to count those of a scope.
const COUNTED_MAX: usize = 2_000;

impl ScopedApi<'_> {
    /// A page of transactions with their labels and current steps, the newest first.
    pub async fn list(self, filter: wire::ListFilter) -> Result<wire::TransactionPage, Problem> {
        let options = ListOptions::new(&filter, self.api.is_migrated())?;
        self.list_with(filter, ListOptions { has_steps: true, ..options }).await
    }

    pub(super) async fn list_with(
        self,
        filter: wire::ListFilter,
        options: ListOptions,
    ) -> Result<wire::TransactionPage, Problem> {
        self.api.role.ownership().check().await?;
        self.check_limit(filter.limit)?;
        self.scope.hidden(self.api.list_with(filter, options, self.scope).await.map_err(bad_query))
    }
}

impl Api {
    /// A page of transactions, newest first. `WrongState` means an invalid filter.
    pub async fn list_within(
        self: &Arc<Self>,
        filter: wire::ListFilter,
        scope: &Scope,
    ) -> Result<wire::TransactionPage, Rejected> {
        self.list_with(filter, ListOptions::default(), scope).await
    }

    pub(super) async fn list_with(
        self: &Arc<Self>,
        filter: wire::ListFilter,
        options: ListOptions,
        scope: &Scope,
    ) -> Result<wire::TransactionPage, Rejected> {
        if is_selected_here(&filter) {
            return self.list_troubled(filter, options, scope.clone()).await;
        }
        let list = self.list_of(filter.clone(), scope)?.with(options);
        let mut unchecked = None;
        let mut away = Blocks::NONE;
        let mut voting = Vec::new();
        if list.begins_in_memory() {
            let survey = Survey::Voting {
                filter: super::survey::for_other_nodes(&filter),
                scope: scope.clone(),
            };
            let all = self.role.gather(survey, self.voting(list.clone())).await?;
            (unchecked, away) = (all.unchecked("undecided transactions"), all.missing);
            voting = list.merge(all.found().flatten().collect());
        }
        let api = Arc::clone(self);
        let asked = list.clone();
        let mut page = self
            .runs
            .read_unless_store_is_down(move |reader| asked.page(reader, api.runs.scans(), voting))
            .await?
            .ok_or_else(|| {
                let why = "`after` names a transaction that is forgotten by now: begin again";
                Rejected::WrongState(why.into())
            })?;
        page.unchecked.extend(unchecked);
        self.add_live_details(&list, &mut page, away).await?;
        Ok(page)
    }

    pub(super) fn list_of(
        &self,
        filter: wire::ListFilter,
        scope: &Scope,
    ) -> Result<List, Rejected> {
        Ok(List::new(filter)?.within(scope).spread(self.runs.scans().has_many_writers()))
    }

    /// The lines of a list that only the memory of this coordinator has.
    pub(crate) async fn voting(self: &Arc<Self>, list: List) -> Result<VotingLines, Rejected> {
        let api = Arc::clone(self);
        self.runs
            .ask_unless_store_is_down(move |partition| list.voting(partition, api.runs.table()))
            .await
    }

    /// What the memory of this coordinator knows of these transactions.
    pub(crate) async fn latest(
        &self,
        gids: Vec<String>,
    ) -> Result<BTreeMap<String, LiveLineDetails>, Rejected> {
        self.runs
            .ask_unless_store_is_down(move |partition| {
                let of =
                    |gid: String| LiveLineDetails::of(partition, &gid).map(|latest| (gid, latest));
                gids.into_iter().filter_map(of).collect()
            })
            .await
    }

    /// Updates a page with the state in memory. The nodes of the blocks (hash slots) in `away` are
    /// not asked: the page already says that they are unavailable.
    pub(super) async fn add_live_details(
        &self,
        list: &List,
        page: &mut wire::TransactionPage,
        away: Blocks,
    ) -> Result<(), Rejected> {
        let lines = page.transactions.iter().filter(|line| List::is_more_in_memory(line));
        let gids: Vec<_> = lines.map(|line| line.gid.clone()).collect();
        if gids.is_empty() {
            return Ok(());
        }
        let blocks = gids.iter().map(|gid| block(gid)).collect::<Blocks>().without(away);
        let survey = Survey::Latest { gids: gids.clone() };
        let all = self.role.gather_of((blocks, PATIENCE), survey, self.latest(gids)).await?;
        page.unchecked.extend(all.unchecked("the latest state of transactions"));
        let latest: BTreeMap<_, _> = all.found().flatten().collect();
        if list.options.has_steps {
            self.add_recorded_steps(page, &latest).await?;
        }
        list.add_live_details(latest, page);
        Ok(())
    }

    /// Reads the steps of the open runs that have none yet, and are not in memory.
    async fn add_recorded_steps(
        &self,
        page: &mut wire::TransactionPage,
        in_memory: &BTreeMap<String, LiveLineDetails>,
    ) -> Result<(), Rejected> {
        let mut lacking = Vec::from_iter(&mut page.transactions);
        lacking.retain(|line| {
            List::is_more_in_memory(line)
                && line.steps.is_empty()
                && !in_memory.contains_key(&line.gid)
        });
        if lacking.is_empty() {
            return Ok(());
        }
        let gids = Vec::from_iter(lacking.iter().map(|line| line.gid.clone()));
        let read = self.runs.read_unless_store_is_down(move |reader| {
            Ok(Vec::from_iter(gids.iter().map(|gid| recorded_steps(&recorded(reader, gid)))))
        });
        let all_steps = read.await?;
        for (line, steps) in lacking.into_iter().zip(all_steps) {
            line.steps = steps;
        }
        Ok(())
    }

    /// The first transactions of a scope that a filter selects, as one page.
    pub async fn lines_within(
        self: &Arc<Self>,
        filter: wire::ListFilter,
        scope: &Scope,
    ) -> Result<wire::TransactionPage, Rejected> {
        const PAGE: u16 = 500;
        let mut lines = Vec::new();
        let mut after = None;
        let mut unchecked = Vec::new();
        for _ in 0..COUNTED_MAX / usize::from(PAGE) {
            let mut filter = filter.clone();
            filter.limit = Some(PAGE.into());
            filter.after = after;
            let page = self.list_within(filter, scope).await?;
            lines.extend(page.transactions);
            (after, unchecked) = (page.next, page.unchecked);
            // Each further page would wait for the same node.
            if after.is_none() || !unchecked.is_empty() {
                break;
            }
        }
        let mut all = page_of(lines, after);
        all.unchecked = unchecked;
        Ok(all)
    }
}
