//! Builds one page of a list of transactions for `lists.rs`: it turns the filter into a query to
//! the log, merges the result with the transactions in memory, and makes the cursor of the next
//! page.
//!
//! Transactions that only memory knows come first, the last begun at the top. Those in the log
//! follow, the last changed at the top, or [by their gids](super::by_gid).
//!
//! In a spread cluster each node numbers its runs under its own epoch, so run ids are in the order
//! of time only within one epoch. The epochs are therefore merged by time, and a cursor has the
//! last run of each.

use std::{cmp::Reverse, collections::BTreeMap, sync::Arc};

use handfast_core::{
    id::RunId,
    labels,
    transaction::{Known, Transaction, Voting},
};
use handfast_log::{Line, ListQuery, LogError, LogReader, Page, Position};
use handfast_node_base::platform::{list_scans::Scans, partition_host::Partition, scope::Scope};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

use super::{
    by_gid::{GidCursor, LinesAndCursor},
    lines::{SAGA, is_in_scope, page_of, recorded_line, saga_in, saga_of, voting_line},
    options::ListOptions,
};
use crate::{
    model::{
        Rejected, parse_run,
        view::{WAITING, details::current_steps, rules, stuck, voting_state},
    },
    runs::RunTable,
};

/// Most lines on a page, and the default.
const LINES_MAX: usize = 500;
const LINES: usize = 50;
/// Most pages of the log that are read for one page of a scope.
const LOG_PAGES_MAX: usize = 20;

/// The query for one page.
#[derive(Clone)]
pub(crate) struct List {
    filter: wire::ListFilter,
    after: Option<Cursor>,
    limit: usize,
    /// The query to the log; `None` if only memory knows the wanted state.
    log: Option<ListQuery>,
    scope: Scope,
    is_spread: bool,
    pub(super) options: ListOptions,
}

/// Lines of transactions that wait for votes, each with its run.
pub(crate) type VotingLines = Vec<(RunId, wire::TransactionLine)>;

/// What memory knows of a transaction beyond its line in the log.
#[derive(Serialize, Deserialize)]
pub(crate) struct LiveLineDetails {
    is_held: bool,
    waiting: Vec<wire::Waiting>,
    stuck_at: Vec<wire::StuckAt>,
    #[serde(default)]
    steps: Vec<wire::CurrentStep>,
}

impl LiveLineDetails {
    /// Evicted machines are left out: they are never held, and the rest is not worth loading them.
    pub(crate) fn of(partition: &Partition<Transaction>, gid: &str) -> Option<Self> {
        let (saved, live) = partition.machine(gid)?;
        let known = saved.known.as_ref();
        Some(Self {
            is_held: live.voting.as_ref().is_some_and(|voting| voting.is_held()),
            waiting: known.map(rules::waiting).unwrap_or_default(),
            stuck_at: known.map(|known| stuck::stuck_at(known, live)).unwrap_or_default(),
            steps: known.map(|known| current_steps(known, live)).unwrap_or_default(),
        })
    }
}

/// The end of the previous page.
#[derive(Clone)]
enum Cursor {
    /// The page ended among the lines from memory, with these runs.
    Runs(Vec<RunId>),
    /// The page ended at this position of the log.
    Position(Position),
    /// The page ended in the log, which is read in the order of gids.
    Gid(GidCursor),
}

impl Cursor {
    fn parse(text: &str) -> Option<Self> {
        if let Some(cursor) = GidCursor::parse(text) {
            return Some(Self::Gid(cursor));
        }
        match text.contains('.') {
            true => text.split('-').map(parse_run).collect::<Option<_>>().map(Self::Runs),
            false => text.parse().ok().map(Self::Position),
        }
    }
}

impl List {
    pub(crate) fn new(filter: wire::ListFilter) -> Result<Self, Rejected> {
        let after = filter.after.as_ref().map(|after| {
            let no_page = || Rejected::WrongState(format!("`{after}` is no page"));
            Cursor::parse(after).ok_or_else(no_page)
        });
        let after = after.transpose()?;
        let limit = filter.limit.map_or(LINES, |limit| limit as usize).clamp(1, LINES_MAX);
        let log = log_query(&filter)?.map(|query| ListQuery {
            before: match after {
                Some(Cursor::Position(position)) => Some(position),
                Some(Cursor::Runs(_) | Cursor::Gid(_)) | None => None,
            },
            ..query
        });
        let options = ListOptions::default();
        Ok(Self { filter, after, limit, log, scope: Scope::ALL, is_spread: false, options })
    }

    pub(crate) fn with(mut self, options: ListOptions) -> Self {
        if let Some(query) = self.log.as_mut().filter(|_| options.only_aborted) {
            let mut states =
                vec!["aborted".into(), "aborting".into(), format!("aborting{WAITING}")];
            states.retain(|state| query.states.is_empty() || query.states.contains(state));
            query.states = states;
            // A query without states would find all.
            self.log.take_if(|query| query.states.is_empty());
        }
        Self { options, ..self }
    }

    /// Says whether the transactions are spread over nodes.
    pub(crate) fn spread(self, is_spread: bool) -> Self {
        Self { is_spread, ..self }
    }

    /// Only the transactions of a scope. The log selects by what its prefixes have in common.
    pub(crate) fn within(mut self, scope: &Scope) -> Self {
        if scope.prefixes().is_some() {
            let prefixes = scope.within(self.filter.prefix.as_deref().unwrap_or_default());
            let common = prefixes.first().zip(prefixes.last()).map(|(first, last)| {
                let same = first.chars().zip(last.chars()).take_while(|(a, b)| a == b);
                same.map(|(one, _)| one).collect::<String>()
            });
            self.log = self.log.zip(common).map(|(query, common)| ListQuery {
                prefix: Some(common).filter(|common| !common.is_empty()),
                ..query
            });
        }
        Self { scope: scope.clone(), ..self }
    }

    /// The filter's saga, if it names a version.
    fn version(&self) -> Option<&str> {
        self.filter.saga.as_deref().filter(|saga| saga.contains('@'))
    }

    /// The checks of a line that the log cannot make. It finds `order@31` for `order@3`, too.
    fn is_wanted(&self, line: &Line) -> bool {
        self.version().is_none_or(|version| saga_in(line) == Some(version))
            && is_in_scope(line, &self.scope)
    }

    /// Where the log is read in the order of gids, if it is.
    fn gid_cursor(&self) -> Option<GidCursor> {
        match &self.after {
            Some(Cursor::Gid(cursor)) => Some(cursor.clone()),
            Some(Cursor::Position(_)) => None,
            Some(Cursor::Runs(_)) | None => self.options.is_by_gid.then(GidCursor::default),
        }
    }

    /// The log's lines in the order that is asked for, and the next cursor; `None` if this page's
    /// cursor is lost.
    fn read_log(
        &self,
        reader: &dyn LogReader,
        scans: &Scans,
        query: ListQuery,
    ) -> Result<Option<LinesAndCursor<String>>, LogError> {
        let Some(cursor) = self.gid_cursor() else {
            let Page { lines, next } = self.read_log_page(reader, scans, query)?;
            return Ok(Some((lines, next.map(|position| position.to_string()))));
        };
        let filters = (&query, &self.options.selection);
        let read = cursor.read((reader, scans), filters, &self.scope, |it| self.is_wanted(it))?;
        Ok(read.map(|(lines, next)| (lines, next.map(|cursor| cursor.to_string()))))
    }

    /// A page of the log's lines that are in scope. It is short if many others come first.
    fn read_log_page(
        &self,
        reader: &dyn LogReader,
        scans: &Scans,
        mut query: ListQuery,
    ) -> Result<Page, LogError> {
        if self.scope.is_all() && self.version().is_none() {
            return scans.selected_page(reader, &query, &self.options.selection);
        }
        let limit = query.limit;
        let mut lines = Vec::new();
        for _ in 0..LOG_PAGES_MAX {
            let page = scans.selected_page(reader, &query, &self.options.selection)?;
            let is_short = page.lines.len() < query.limit;
            lines.extend(page.lines.into_iter().filter(|line| self.is_wanted(line)));
            if lines.len() > limit {
                lines.truncate(limit);
                return Ok(Page { next: lines.last().map(|line| line.last_position), lines });
            }
            (query.before, query.limit) = (page.next, LINES_MAX);
            if page.next.is_none() || is_short || lines.len() == limit {
                break;
            }
        }
        Ok(Page { lines, next: query.before })
    }

    /// Whether the page may contain lines that only memory knows.
    pub(super) fn begins_in_memory(&self) -> bool {
        // Of the lines from memory, only held ones can have records, and so labels.
        let may_have_labels = self.options.selection.words.is_empty() || self.wants("held");
        matches!(self.filter.state.as_deref(), None | Some("preparing" | "held" | "open"))
            && may_have_labels
            && !self.options.only_aborted
            && self.filter.waiting != Some(true)
            && !matches!(self.after, Some(Cursor::Position(_) | Cursor::Gid(_)))
    }

    /// The lines of transactions that wait for votes, which the log does not know. If they exceed
    /// the page, it returns one more than fits: in a spread cluster, of each epoch.
    pub(crate) fn voting(
        &self,
        partition: &mut Partition<Transaction>,
        runs: &RunTable,
    ) -> VotingLines {
        let found = partition.machines().filter_map(|(gid, saved, live)| {
            // Once a transaction has records, the log knows its state, but not that it is held.
            let is_only_here = saved.known.is_none() || self.wants("held");
            let voting = live.voting.as_ref().filter(|_| is_only_here)?;
            self.fits(gid, voting).then_some((gid, voting))
        });
        let mut found: Vec<_> = found.collect();
        found.sort_unstable_by_key(|(_, voting)| Reverse(voting.run));
        let epochs = found.chunk_by(|a, b| !self.is_spread || a.1.run.epoch == b.1.run.epoch);
        let line = |&(gid, voting): &(&Arc<str>, &Voting)| {
            (voting.run, voting_line(gid, voting, runs.since_ms(voting.run)))
        };
        epochs.flat_map(|epoch| epoch.iter().take(self.limit + 1)).map(line).collect()
    }

    /// The cursor after these lines from memory.
    fn after(&self, voting: &VotingLines) -> Option<String> {
        let (last, _) = voting.last()?;
        if !self.is_spread {
            return Some(last.to_string());
        }
        let before = if let Some(Cursor::Runs(runs)) = &self.after { &runs[..] } else { &[] };
        let runs = before.iter().chain(voting.iter().map(|(run, _)| run));
        let lasts: BTreeMap<_, _> = runs.map(|run| (run.epoch, run.to_string())).collect();
        Some(lasts.into_values().collect::<Vec<_>>().join("-"))
    }

    fn wants(&self, state: &str) -> bool {
        self.filter.state.as_deref() == Some(state)
    }

    fn fits(&self, gid: &str, voting: &Voting) -> bool {
        let wire::ListFilter { state, resource, saga, prefix, .. } = &self.filter;
        let state_fits = match state.as_deref() {
            Some("held") => voting_state(voting) == wire::State::Held,
            Some("preparing") => voting_state(voting) == wire::State::Preparing,
            _ => true,
        };
        let is_at = |one: &String| voting.branches.iter().any(|voter| voter.resource == *one);
        let is_below =
            |last: &RunId| voting.run < *last || self.is_spread && voting.run.epoch != last.epoch;
        let is_later = match &self.after {
            Some(Cursor::Runs(lasts)) => lasts.iter().all(is_below),
            Some(Cursor::Position(_) | Cursor::Gid(_)) | None => true,
        };
        let is_of = |name: &String| {
            saga_of(voting).is_some_and(|saga| saga == name || saga.split('@').next() == Some(name))
        };
        let prefix_fits = prefix.as_ref().is_none_or(|prefix| gid.starts_with(prefix.as_str()));
        let work_fits = resource.as_ref().is_none_or(is_at) && saga.as_ref().is_none_or(is_of);
        let is_own = |at| voting.plan.as_ref().is_none_or(|plan| !plan.is_joined(at));
        let own = (0..).zip(&voting.branches).filter(|(at, _)| is_own(*at));
        let resources = own.map(|(_, voter)| voter.resource.as_str());
        let is_in = self.scope.has_transaction(gid, saga_of(voting).map(String::as_str), resources);
        state_fits && is_later && prefix_fits && work_fits && is_in
    }

    /// A page of what memory and log know; `None` if its cursor is lost.
    pub(crate) fn page(
        &self,
        reader: &dyn LogReader,
        scans: &Scans,
        mut voting: VotingLines,
    ) -> Result<Option<wire::TransactionPage>, LogError> {
        // This precedes the page, so that whatever changes after the page changes after this time.
        let may_miss = self.after.is_none() && self.log.is_some() && !self.options.is_by_gid;
        let recheck_ms = may_miss.then(|| scans.last_change_ms(reader)).transpose()?;
        let has_more = voting.len() > self.limit;
        voting.truncate(self.limit);
        let is_full = voting.len() == self.limit;
        let last = self.after(&voting);
        let mut transactions = Vec::new();
        for (_, mut line) in voting {
            // Some held transactions have records already.
            if line.state == wire::State::Held {
                let entries = reader.stream(&line.gid)?;
                line.changed_at_ms = entries.last().map_or(line.changed_at_ms, |last| last.at_ms);
                // A held transaction has no current step.
                ListOptions::default().add_details(&mut line, &stuck::saved(&entries));
            }
            transactions.push(line);
        }
        transactions.retain(|line| self.options.selects(line));
        let next = match &self.log {
            // The lines from the log begin on a later page.
            Some(_) if is_full => last,
            Some(query) => {
                let limit = self.limit - transactions.len();
                let recorded =
                    self.read_log(reader, scans, ListQuery { limit, ..query.clone() })?;
                let Some((lines, next)) = recorded else { return Ok(None) };
                let lines = lines.into_iter();
                let has_steps = self.options.has_steps;
                transactions.extend(lines.map(|line| recorded_line(reader, line, has_steps)));
                next
            }
            None => last.filter(|_| has_more),
        };
        let mut page = page_of(transactions, next);
        let recheck_ms = recheck_ms.filter(|_| page.next.is_some());
        page.recheck = recheck_ms.map(|at_ms| GidCursor::recheck_from(at_ms).to_string());
        Ok(Some(page))
    }

    /// Whether memory may know more about a line than the log.
    pub(super) fn is_more_in_memory(line: &wire::TransactionLine) -> bool {
        use wire::State::{Aborting, Committing, Running};
        line.stuck || matches!(line.state, Running | Committing | Aborting)
    }

    /// Adds what memory knows. The log knows that a transaction with a plan runs, but only memory
    /// knows that it is held. For stuck transactions, memory knows newer answers. It also knows the
    /// waits of a transaction that is busy with other branches.
    pub(crate) fn add_live_details(
        &self,
        mut latest: BTreeMap<String, LiveLineDetails>,
        page: &mut wire::TransactionPage,
    ) {
        let lines = page.transactions.iter_mut().filter(|line| Self::is_more_in_memory(line));
        for line in lines {
            let Some(latest) = latest.remove(&line.gid) else { continue };
            if line.state == wire::State::Running && latest.is_held {
                line.state = wire::State::Held;
            }
            line.waiting = latest.waiting;
            line.steps = latest.steps;
            if line.stuck && !latest.stuck_at.is_empty() {
                line.stuck_at = latest.stuck_at;
            }
        }
        if self.wants("running") {
            page.transactions.retain(|line| line.state == wire::State::Running);
        }
    }

    /// Merges the lines of all shares, the last begun first. Each epoch keeps the order of its
    /// runs, whatever the times say, or a cursor would pass over some.
    pub(super) fn merge(&self, mut lines: VotingLines) -> VotingLines {
        if !self.is_spread {
            return lines;
        }
        lines.sort_unstable_by_key(|(run, _)| Reverse(*run));
        lines.dedup_by_key(|(run, _)| *run);
        let mut earliest = BTreeMap::new();
        let timed = |(run, line): (RunId, wire::TransactionLine)| {
            let at_ms = earliest.entry(run.epoch).or_insert(u64::MAX);
            *at_ms = line.changed_at_ms.min(*at_ms);
            (*at_ms, (run, line))
        };
        let mut lines: Vec<_> = lines.into_iter().map(timed).collect();
        lines.sort_by_key(|(at_ms, _)| Reverse(*at_ms));
        lines.into_iter().map(|(_, line)| line).collect()
    }
}

/// The query to the log for a filter; `None` if only memory knows the wanted state.
fn log_query(filter: &wire::ListFilter) -> Result<Option<ListQuery>, Rejected> {
    let mut query = ListQuery {
        prefix: filter.prefix.clone(),
        label: filter.resource.clone(),
        starts: filter.saga.as_ref().map(|name| match name.contains('@') {
            true => format!("{SAGA}{name}"),
            false => format!("{SAGA}{name}@"),
        }),
        ..ListQuery::default()
    };
    match filter.state.as_deref() {
        None => {}
        Some("open") => query.open_only = true,
        Some("in-doubt") => {
            query.open_only = true;
            query.states = ["deciding", "committing", "aborting"].map(String::from).to_vec();
        }
        Some("stuck") => {
            query.open_only = true;
            let at = filter.resource.as_ref().map(|at| format!("!stuck@{at}"));
            query.label = Some(at.unwrap_or_else(|| "!stuck".into()));
        }
        Some("queued") => {
            query.open_only = true;
            query.states = vec![Known::QUEUED.into()];
        }
        Some("preparing" | "held") => return Ok(None),
        Some(
            name @ ("running" | "deciding" | "committing" | "aborting" | "committed" | "aborted"
            | "mixed"),
        ) => {
            query.states = vec![name.into()];
            query.states.extend(MAY_WAIT.contains(&name).then(|| format!("{name}{WAITING}")));
            query.states.extend((name == "running").then(|| Known::QUEUED.into()));
            query.open_only = !matches!(name, "committed" | "aborted" | "mixed");
        }
        Some(other) => {
            return Err(Rejected::WrongState(format!(
                "unknown state `{other}`; there are open, in-doubt, stuck, preparing, held, \
                 running, deciding, committing, aborting, committed, aborted, mixed, retrying, \
                 queued"
            )));
        }
    }
    // These filters match words of the log, and must not find the words of labels.
    let is_no_name = |name: &String| name.contains(' ') || name.contains(labels::MARK);
    if filter.resource.iter().chain(&filter.saga).any(is_no_name) {
        return Ok(None);
    }
    let Some(is_wanted) = filter.waiting else { return Ok(Some(query)) };
    if query.states.is_empty() {
        let others = ["deciding", "committed", "aborted", "mixed", Known::QUEUED];
        query.states.extend(MAY_WAIT.into_iter().chain(others).map(String::from));
        query.states.extend(MAY_WAIT.map(|name| format!("{name}{WAITING}")));
    }
    query.states.retain(|name| name.ends_with(WAITING) == is_wanted);
    query.open_only |= is_wanted;
    // A query without states would find all.
    Ok(Some(query).filter(|query| !query.states.is_empty()))
}

/// The states in which a run can do nothing but wait.
const MAY_WAIT: [&str; 3] = ["running", "committing", "aborting"];
