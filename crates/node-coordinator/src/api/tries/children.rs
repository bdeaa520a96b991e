//! Keeps restarts from doing the work of a child twice.
//!
//! A *child* is a run that a step of another run, its *parent*, has started. If both abort and both
//! are restarted, the parent's try may start another child beside the restarted one. Only the
//! step's code knows which gid it gives a child, so that start is refused when it comes. The
//! restart itself is refused where the gids show beforehand what will happen.
//!
//! The children that can collide have a label with their parent's first gid, by which any node
//! finds them: those that are restarts, and those of a parent's later try.

use handfast_core::{labels, plan::Terms, transaction::Known, tries::TryState};
use handfast_log::{ListQuery, LogReader};
use handfast_node_base::{
    platform::retry_gids::split,
    problem::{Problem, codes},
};

use super::Api;
use crate::model::{Begin, Rejected, known_from, next_try::restart::restart_of, view::saga_name};

const PARENT_LABEL: &str = "handfast.parent";
const PAGE_LINES: usize = 1_000;

/// A labelled child that has committed, or still may.
struct LiveChild {
    gid: String,
    known: Known,
}

impl Api {
    /// Labels a new run that can collide with another child of its parent. Refuses it if it is a
    /// new child beside the restarted child of an earlier try.
    pub async fn admit_child(&self, begin: &mut Begin, saga: &str) -> Result<(), Problem> {
        let Some(Terms { parent: Some(parent), restart, .. }) = &begin.terms else { return Ok(()) };
        let (parent, is_restart) = (parent.to_string(), restart.is_some());
        if !is_restart && split(&parent).1 == 1 {
            return Ok(());
        }
        let first_parent = self.first_gid(&parent).await?;
        if !is_restart && !self.runs.is_repeated(begin).await? {
            let is_replaced = |child: &Known| {
                restart_of(child).is_some()
                    && saga_name(child) == Some(saga)
                    && parent_of(child) != Some(&parent)
            };
            let children = self.live_children(&first_parent, true).await?;
            if let Some(child) = children.iter().find(|child| is_replaced(&child.known)) {
                let detail = format!(
                    "`{}` is a restarted run of `{saga}` that an earlier try of `{parent}` has \
                     started, so `{}` may do its work twice",
                    child.gid, begin.gid
                );
                let cure = "If the work is the same, end the parent's step with `handfast tx \
                            resolve`, or abort that try. Otherwise start this run by hand.";
                return Err(Problem::new(&codes::WRONG_STATE, detail).cure(cure));
            }
        }
        if let Some(terms) = begin.terms.as_mut().filter(|_| self.is_migrated()) {
            terms.labels.retain(|(name, _)| name != PARENT_LABEL);
            terms.labels.push((PARENT_LABEL.into(), first_parent));
        }
        Ok(())
    }

    /// The run beside which the restart of this one would do the work of a child again.
    pub(super) async fn colliding_child(
        &self,
        gid: &str,
        run: &Known,
    ) -> Result<Option<String>, Rejected> {
        let first_gid = restart_of(run).map_or(gid, |restart| &restart.first_gid);
        // A gid that is made from the input stays the same, and finds the restarted child.
        let is_in_input = run.plan.as_ref().is_some_and(|it| it.terms.input.contains(first_gid));
        let children = self.live_children(first_gid, true).await?;
        let mut named_after_run = children.into_iter().filter(|it| it.gid.contains(first_gid));
        if let Some(child) = named_after_run.next().filter(|_| !is_in_input) {
            return Ok(Some(child.gid));
        }
        let Some(parent) = parent_of(run) else { return Ok(None) };
        let is_successor = |other: &Known| {
            saga_name(other) == saga_name(run)
                && parent_of(other).is_some_and(|its| split(its).1 > split(parent).1)
        };
        let others = self.live_children(&self.first_gid(parent).await?, false).await?;
        Ok(others.into_iter().find(|it| is_successor(&it.known)).map(|it| it.gid))
    }

    async fn first_gid(&self, gid: &str) -> Result<String, Rejected> {
        let (first, number) = split(gid);
        // A long gid is shortened in its later tries.
        let run = if number > 1 { self.stored_run(gid).await? } else { None };
        Ok(run.as_ref().and_then(restart_of).map_or(first, |it| &it.first_gid).into())
    }

    async fn live_children(
        &self,
        first_parent: &str,
        only_restarts: bool,
    ) -> Result<Vec<LiveChild>, Rejected> {
        let label = Some(labels::word(PARENT_LABEL, first_parent));
        let mut query = ListQuery { label, limit: PAGE_LINES, ..ListQuery::default() };
        let read = move |reader: &dyn LogReader| {
            let mut children = Vec::new();
            loop {
                let page = reader.list(&query)?;
                let gids = page.lines.into_iter().map(|line| line.name);
                for gid in gids.filter(|gid| !only_restarts || split(gid).1 > 1) {
                    let known = known_from(&reader.stream(&gid)?).filter(|known| {
                        matches!(TryState::of(known), TryState::Undecided | TryState::Committed)
                    });
                    children.extend(known.map(|known| LiveChild { gid, known }));
                }
                query.before = page.next;
                if query.before.is_none() {
                    return Ok(children);
                }
            }
        };
        self.runs.read_unless_store_is_down(read).await
    }
}

fn parent_of(run: &Known) -> Option<&str> {
    run.plan.as_ref()?.terms.parent.as_deref()
}
