//! Erases the data of finished transactions, as on a customer's demand.
//!
//! A run's data are also in its other tries, and in the transactions of its unused signals and kept
//! outbox rows. These are its *family*, which is erased only when all of it is finished.
//!
//! Erasing removes the labels by which a repeated request would find what is left to do. So the
//! selected transaction comes last, and every request ends by overwriting the files.

use std::collections::BTreeSet;

use futures_util::{StreamExt as _, stream};
use handfast_core::transaction::{AckWhen, Command, Known};
use handfast_node_base::{
    platform::{operator_commands, scope::Scope},
    problem::{Problem, codes},
};
use handfast_wire as wire;

use super::{Api, at_holder::ForwardedCommand, scoped::ScopedApi};
use crate::model::{Rejected, known_from, view};

/// How many families are read or erased at once.
const AT_ONCE: usize = 16;
/// The label by which an unused signal or a kept row names its run.
const FOR: &str = "for";

/// One page of transactions that can be erased.
pub struct PlannedErasure {
    families: Vec<Family>,
    reason: String,
    /// It has those that cannot.
    done: wire::BulkDone,
}

struct Family {
    /// The gid that its outbox rows name. The log may have no such run.
    first_gid: String,
    /// In the order in which they are erased.
    members: Vec<String>,
}

impl PlannedErasure {
    /// The gids whose copies outside the log must be erased first.
    pub fn gids(&self) -> BTreeSet<String> {
        let families = self.families.iter().filter(|_| !self.done.dry_run);
        families.flat_map(|it| it.members.iter().chain([&it.first_gid])).cloned().collect()
    }
}

impl ScopedApi<'_> {
    /// Selects one page of transactions with their families, and changes nothing.
    ///
    /// # Errors
    /// The request is wrong, or the log could not be read.
    pub async fn plan_erasure(self, wanted: wire::Erase) -> Result<PlannedErasure, Problem> {
        self.api.role.ownership().check().await?;
        if !self.api.runs.takes_new_records() {
            let detail = "a node of an earlier release could not read an erased run";
            return Err(Problem::new(&codes::WRONG_STATE, detail).cure("Upgrade all nodes."));
        }
        let wire::Erase { gid, filter, reason, dry_run, .. } = wanted;
        let reason = operator_commands::reason(reason)?;
        let mut done = wire::BulkDone { dry_run: dry_run == Some(true), ..Default::default() };
        let selected = match (gid, filter) {
            (Some(gid), None) => self.named_by(&gid).await?,
            (None, Some(filter)) => {
                let options = self.bulk_options(&filter)?;
                let page = self.list_with(filter, options).await?;
                done.next = page.next;
                done.unchecked = page.unchecked;
                page.transactions.into_iter().map(|line| line.gid).collect()
            }
            _ => {
                let detail = "the request needs either `gid` or `filter`";
                return Err(Problem::new(&codes::WRONG_SHAPE, detail));
            }
        };
        let found = selected.into_iter().map(|gid| async move { (self.family(&gid).await, gid) });
        let mut found = stream::iter(found).buffered(AT_ONCE);
        let mut families = Vec::<Family>::new();
        while let Some((family, gid)) = found.next().await {
            match family? {
                Ok(_) if families.iter().any(|it| it.members.contains(&gid)) => {}
                Ok(family) => families.push(family),
                Err(why) => drop(done.refused.insert(gid, why)),
            }
        }
        Ok(PlannedErasure { families, reason, done })
    }

    /// Erases what was planned, unless that is a dry run. `by` is the operator.
    ///
    /// # Errors
    /// The files may still have the data. The request can be repeated.
    pub async fn erase(self, plan: PlannedErasure, by: &str) -> Result<wire::BulkDone, Problem> {
        let PlannedErasure { families, reason, mut done } = plan;
        let is_dry = done.dry_run;
        let why = (&*reason, by);
        let erased = families.into_iter().map(|family| self.erase_family(family, why, is_dry));
        let mut erased = stream::iter(erased).buffered(AT_ONCE);
        while let Some(results) = erased.next().await {
            for (gid, result) in results {
                match result {
                    Ok(_) if !self.scope.shows_gid(&gid) => {}
                    Ok(true) => done.taken.push(gid),
                    Ok(false) => done.already.push(gid),
                    Err(problem) if problem.wire().status >= 500 => done.unknown.push(gid),
                    Err(problem) => drop(done.refused.insert(gid, problem.line())),
                }
            }
        }
        if !is_dry && !self.api.runs.erase_old_bytes().await {
            let detail = "the records are erased, but the log's files may still have their bytes, \
                          as while a backup reads them";
            return Err(Problem::new(&codes::NOT_WRITTEN, detail).cure("Repeat the command."));
        }
        Ok(done)
    }

    /// For each member up to the first failure, whether it had anything left to erase.
    async fn erase_family(
        self,
        family: Family,
        (reason, by): (&str, &str),
        is_dry: bool,
    ) -> Vec<(String, Result<bool, Problem>)> {
        let mut results = Vec::new();
        for gid in family.members {
            let erased = async {
                let had_data = self.api.has_data(&gid).await?;
                if had_data && !is_dry {
                    let (_, call) = ForwardedCommand::Erase { reason: reason.into() }.to(&gid, by);
                    let here = Box::pin(self.erase_here(&gid, (reason, by)));
                    self.api.role.run_at_holder(&gid, call, here).await?;
                }
                Ok(had_data)
            };
            let erased: Result<bool, Problem> = erased.await;
            let has_failed = erased.is_err();
            results.push((gid, erased));
            if has_failed {
                break;
            }
        }
        results
    }

    /// Erases one transaction, at the node that runs it.
    pub(super) async fn erase_here(self, gid: &str, why: (&str, &str)) -> Result<(), Problem> {
        if let Some(answer) = self.send_command(gid, Command::Erase, why).await? {
            view::answered(gid, answer, AckWhen::Decided)?;
        }
        match self.api.has_data(gid).await {
            Ok(false) => Ok(()),
            _ => Err(Problem::new(&codes::UNKNOWN, "it is not known whether it is erased")),
        }
    }

    /// The transaction with this gid. An order that never ran exists only as its kept rows.
    async fn named_by(self, gid: &str) -> Result<Vec<String>, Problem> {
        let missing = match self.show_at_holder(gid).await {
            Ok(run) => return Ok(vec![run.gid]),
            Err(problem) if problem.wire().code == codes::NO_SUCH_TRANSACTION.name => problem,
            Err(problem) => return Err(problem),
        };
        let mut kept = Vec::new();
        for row in self.transactions_for(gid).await? {
            if self.scope.is_all() || self.has(&row).await? {
                kept.push(row);
            }
        }
        if kept.is_empty() { Err(missing) } else { Ok(kept) }
    }

    /// The family of a transaction in scope, or why it cannot be erased.
    async fn family(self, gid: &str) -> Result<Result<Family, String>, Problem> {
        let Some(known) = self.finished_run(gid).await? else {
            return Ok(Err("it is not finished".into()));
        };
        let named = match run_named_by(&known) {
            // A row can name a run of another team.
            Some(named) if self.scope.is_all() || self.has(named).await? => named,
            _ => gid,
        };
        let (first_gid, tries) = self.api.gids_of_tries(named).await?;
        let mut members = Vec::new();
        for named in BTreeSet::from_iter(tries.iter().chain([&first_gid])) {
            members.extend(self.transactions_for(named).await?);
        }
        for other in tries {
            if self.scope.is_all() || self.has(&other).await? {
                members.push(other);
            }
        }
        members.retain(|member| member != gid);
        members.push(gid.into());
        for member in &members {
            let known = self.finished_run(member).await?;
            let next = known.as_ref().and_then(Known::next_try).map(|next| &next.gid);
            // The next try needs the input until it has begun.
            let open = next.filter(|next| !members.contains(next));
            if let Some(open) = open.or(known.is_none().then_some(member)) {
                let open = if self.scope.shows_gid(open) { open } else { "…" };
                return Ok(Err(format!("`{open}` has its data too, and is not finished")));
            }
        }
        Ok(Ok(Family { first_gid, members }))
    }

    /// The unused signals and kept rows that name this gid.
    async fn transactions_for(self, gid: &str) -> Result<Vec<String>, Problem> {
        let mut filter =
            wire::ListFilter { label: vec![format!("{FOR}={gid}")], ..Default::default() };
        let mut gids = Vec::new();
        loop {
            let page = ScopedApi { scope: &Scope::ALL, ..self }.list(filter.clone()).await?;
            if let Some(what) = page.unchecked.first() {
                return Err(Problem::new(&codes::UNKNOWN, format!("not searched: {what}")));
            }
            for line in page.transactions {
                let known = self.api.stored_run(&line.gid).await?;
                gids.extend(known.as_ref().and_then(run_named_by).map(|_| line.gid));
            }
            filter.after = page.next;
            if filter.after.is_none() {
                return Ok(gids);
            }
        }
    }

    /// The end of a run is recorded lazily, so its holder may know more than the log.
    async fn finished_run(self, gid: &str) -> Result<Option<Known>, Problem> {
        use wire::State::{Aborted, Committed, Mixed};
        let run = ScopedApi { scope: &Scope::ALL, ..self }.show_at_holder(gid).await?;
        let is_finished = match run.state {
            // The outcome of a run that is held after a loss is unknown.
            Committed | Aborted => run.outcome != wire::Outcome::Unknown,
            Mixed => !run.stuck,
            _ => false,
        };
        Ok(if is_finished { self.api.stored_run(gid).await? } else { None })
    }
}

impl Api {
    /// Whether the log has any other record of a transaction than its erasure.
    async fn has_data(&self, gid: &str) -> Result<bool, Rejected> {
        Ok(match &self.runs.entries(gid).await?[..] {
            only @ [_] => !known_from(only).is_some_and(|known| known.is_erased()),
            entries => !entries.is_empty(),
        })
    }
}

/// The run of an unused signal or a kept row. An application's own label of that name is no link.
fn run_named_by(known: &Known) -> Option<&str> {
    let terms = &known.plan.as_ref()?.terms;
    let keeps_row = terms.is_from_outbox && terms.saga.is_none() && !terms.input.is_empty();
    let label = terms.labels.iter().find(|(name, _)| name == FOR)?;
    (keeps_row || terms.unused_signal.is_some()).then_some(&label.1)
}
