//! Restarts aborted runs. A restart is the next try of the run's gid.
//!
//! Three steps are each durable before the next: the saga is marked, so that its starts look for
//! later tries; the old run records its next try; that try begins. After a crash or a refusal, the
//! owner does the last one, unless a repeat of the command or of the start comes first.

mod begin_try;
mod bulk;
mod pending;
mod repeated_start;

use std::sync::Arc;

use handfast_core::transaction::{Known, NextTry};
use handfast_node_base::{
    platform::{
        cluster::node_calls::Call,
        operator_commands,
        partition_host::NotAsked,
        scope::{Hide as _, Scope},
    },
    problem::{Problem, codes},
};
use handfast_node_coordinator::{
    HolderResponse, Rejected, encode_response,
    next_try::restart::{Objection, RestartCheck},
};
use handfast_runtime::stop_point;
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

pub(crate) use self::begin_try::BeginTry;
pub(super) use self::{pending::PendingRestarts, repeated_start::WantedResponse};
use super::{Definitions, Start};

/// Restarts one run at its holder.
#[derive(Clone, Serialize, Deserialize)]
pub(crate) struct RestartRun {
    gid: String,
    version: Option<u32>,
    reason: String,
    by: String,
    scope: Scope,
    dry_run: bool,
    /// A filter has selected the run, so any objection leaves it out.
    is_bulk: bool,
    /// The run may itself be a restart.
    again: bool,
    /// The operator knows that the work of a child is not done twice.
    #[serde(default)]
    anyway: bool,
}

/// The holder's response. A run that is left out has only the word for that.
#[derive(Default, Serialize, Deserialize)]
struct RestartResult {
    restarted: wire::Restarted,
    left_out: Option<String>,
}

impl RestartResult {
    fn left_out(objection: Objection) -> Self {
        Self { left_out: Some(objection.word().into()), ..Self::default() }
    }
}

/// Lets the owner store that a saga has had a restart, and see to it that the next try begins.
#[derive(Serialize, Deserialize)]
pub(crate) struct MarkRestarted {
    saga: String,
    gid: String,
}

impl Call for RestartRun {
    const NAME: &'static str = "restart-run";
    const MAY_REPEAT: bool = false;
    type Response = HolderResponse;
}

impl Call for MarkRestarted {
    const NAME: &'static str = "mark-restarted";
    const MAY_REPEAT: bool = true;
    type Response = ();
}

impl Definitions {
    /// Starts the next try of an aborted run, with its input and labels. `by` is the operator.
    ///
    /// # Errors
    /// The try has not begun. After `unknown`, it may have.
    pub async fn restart(
        &self,
        gid: &str,
        wanted: wire::Restart,
        dry_run: bool,
        by: &str,
    ) -> Result<wire::Restarted, Problem> {
        let command = RestartRun {
            gid: gid.into(),
            version: wanted.version,
            reason: operator_commands::reason(wanted.reason)?,
            by: by.into(),
            scope: self.scope.clone(),
            dry_run,
            is_bulk: wanted.only_without_cautions,
            again: true,
            anyway: wanted.anyway,
        };
        let RestartResult { restarted, left_out } = Box::pin(command.send(self)).await?;
        let Some(word) = left_out else { return Ok(restarted) };
        let detail = format!("`{gid}` has the caution `{word}`, so it is not restarted");
        Err(Problem::new(&codes::WRONG_STATE, detail)
            .cure("Look at the run, and restart it alone."))
    }

    /// Whether the run's definition declares that these steps without an undo need none.
    async fn have_nothing_to_undo(&self, run: &Known, steps: &[String]) -> Result<bool, Problem> {
        let (saga, version) = saga_of(run)?;
        self.refresh().await?;
        let Some(stored) = self.sagas.version(saga, Some(version)) else { return Ok(false) };
        let is_easy = |name: &String| {
            let mut branches = stored.saga.definition.branches.iter();
            branches.any(|it| it.name == *name && it.compensation == Some(wire::Compensation::Easy))
        };
        Ok(steps.iter().all(is_easy))
    }

    /// Returns when every later start of this saga looks for restarts, on all nodes.
    async fn mark_restarted(&self, saga: &str, gid: &str) -> Result<(), Problem> {
        let call = || MarkRestarted { saga: saga.into(), gid: gid.into() };
        self.transactions.coordinator().role().run_at_owner(call(), call().at(self)).await
    }
}

impl MarkRestarted {
    /// Carries it out at the owner.
    pub(crate) async fn at(self, definitions: &Definitions) -> Result<(), Problem> {
        // The document alone does not show that all shares have seen it.
        let mut announced = definitions.announced_restarts.lock().await;
        if !announced.contains(&self.saga) {
            self.announce(definitions).await?;
            announced.insert(self.saga);
        }
        definitions.pending_restarts.add(self.gid);
        Ok(())
    }

    async fn announce(&self, definitions: &Definitions) -> Result<(), Problem> {
        definitions.ownership().check_confirmed().await?;
        let sagas = Arc::clone(&definitions.sagas);
        let name = self.saga.clone();
        let marked = definitions.transactions.tasks().blocking(move || sagas.mark_restarted(&name));
        let marked = definitions.ownership().unless_down(marked).await.ok_or(NotAsked::Unknown)?;
        marked.ok_or(Rejected::Stopping)?.map_err(|why| definitions.not_kept(&self.saga, why))?;
        definitions.until_seen().await;
        Ok(())
    }
}

impl RestartRun {
    /// Carries it out at a share.
    pub(crate) async fn at(self, definitions: &Definitions) -> Result<HolderResponse, Problem> {
        definitions.transactions.coordinator().role().check_holds([&*self.gid])?;
        encode_response(Box::pin(self.run_here(&definitions.within(&self.scope))).await)
    }

    async fn send(&self, definitions: &Definitions) -> Result<RestartResult, Problem> {
        let role = definitions.transactions.coordinator().role();
        let here = Box::pin(self.run_here(definitions));
        role.run_at_holder(&self.gid, self.clone(), here).await.map_err(|mut problem| {
            problem.hide(&self.scope);
            problem
        })
    }

    async fn run_here(&self, definitions: &Definitions) -> Result<RestartResult, Problem> {
        definitions.transactions.check_active().await?;
        let transactions = definitions.transactions.within(&self.scope);
        let mut check = Box::pin(transactions.check_restart(&self.gid)).await?;
        if let Some(next) = check.known.next_try() {
            let saga = saga_of(&check.known)?.0;
            let is_due = definitions.is_try_due(&self.gid, next).await?;
            if is_due && self.is_bulk && check.objections.contains(&Objection::BeforeRestore) {
                return Ok(RestartResult::left_out(Objection::BeforeRestore));
            }
            if is_due && !self.dry_run {
                definitions.mark_restarted(saga, &self.gid).await?;
                // The machine's response shows that the record is durable, which a look does not.
                let reason = (&*self.reason, &*self.by);
                let known = transactions.record_restart(&self.gid, next, false, reason).await?;
                Box::pin(definitions.complete_restart(&self.gid, &known)).await?;
            }
            let mut restarted = self.response(saga, next);
            restarted.already = !is_due;
            return Ok(RestartResult { restarted, left_out: None });
        }
        check.objections.retain(|it| !self.again || *it != Objection::RestartedBefore);
        if check.objections.contains(&Objection::StepWithoutUndo)
            && definitions.have_nothing_to_undo(&check.known, &check.steps_without_undo).await?
        {
            check.objections.retain(|it| *it != Objection::StepWithoutUndo);
        }
        if let Some(gravest) = check.objections.first() {
            if self.is_bulk {
                return Ok(RestartResult::left_out(*gravest));
            }
            gravest.check(&self.gid)?;
        }
        if let Some(child) = check.colliding_child.as_ref().filter(|_| !self.anyway) {
            let detail = format!(
                "a restart of `{}` would do the work of the child `{child}` again (child_twice)",
                self.gid
            );
            let cure = "Do what is left of the work by hand. If the new try reaches that same \
                        child, or does other work, add `--anyway`.";
            return Err(Problem::new(&codes::WRONG_STATE, detail).cure(cure));
        }
        let restarted = Box::pin(self.restart(definitions, check)).await?;
        Ok(RestartResult { restarted, left_out: None })
    }

    /// Restarts a run that had no next try when it was checked.
    async fn restart(
        &self,
        definitions: &Definitions,
        check: RestartCheck,
    ) -> Result<wire::Restarted, Problem> {
        let RestartCheck { known, mut objections, refusal, cancelled, next_gid, .. } = check;
        refusal.map_or(Ok(()), Err)?;
        self.scope.check_name("gid", &next_gid)?;
        let coordinator = definitions.transactions.coordinator();
        let (saga, version) = saga_of(&known)?;
        let version = self.version.unwrap_or(version);
        let wanted = NextTry { gid: next_gid, version, at_ms: coordinator.transaction_time_ms() };
        definitions.refresh().await?;
        let gid_uses =
            handfast_saga::gid_uses(&definitions.find(saga, Some(version))?.saga.definition);
        let start =
            Start { scope: self.scope.clone(), ..Start::of_restart(&self.gid, &known, &wanted)? };
        Box::pin(definitions.check_start(start)).await?;
        let mut restarted = self.response(saga, &wanted);
        if !self.dry_run {
            definitions.mark_restarted(saga, &self.gid).await?;
            let transactions = definitions.transactions.within(&self.scope);
            let reason = (&*self.reason, &*self.by);
            let stored =
                transactions.record_restart(&self.gid, &wanted, self.is_bulk, reason).await?;
            stop_point::reach("restart_recorded");
            // Another command may have been first, and then its version counts.
            let next = stored.next_try().unwrap_or(&wanted);
            Box::pin(definitions.begin_try(&self.gid, next)).await?;
            restarted = self.response(saga, next);
            restarted.already = *next != wanted;
            if !cancelled.is_empty() && !objections.contains(&Objection::Announced) {
                objections.extend(transactions.late_objection(&self.gid).await);
            }
        }
        restarted.cancelled = cancelled;
        restarted.gid_uses = gid_uses;
        restarted.cautions = objections.iter().map(|it| it.word().into()).collect();
        Ok(restarted)
    }

    fn response(&self, saga: &str, next: &NextTry) -> wire::Restarted {
        let mut restarted = wire::Restarted::default();
        restarted.gid = self.gid.clone();
        restarted.restarted_as = next.gid.clone();
        restarted.saga = format!("{saga}@{}", next.version);
        restarted.dry_run = self.dry_run;
        restarted
    }
}

/// The name and the version of a run's saga.
pub(super) fn saga_of(known: &Known) -> Result<(&str, u32), Problem> {
    let named = known.saga().and_then(|saga| saga.rsplit_once('@'));
    let parsed = named.and_then(|(name, version)| Some((name, version.parse().ok()?)));
    parsed.ok_or_else(|| Problem::new(&codes::BUG_HERE, "the run names no version of a saga"))
}

/// The input of a run, with its defaults.
pub(super) fn input_of(known: &Known) -> Result<serde_json::Value, Rejected> {
    if known.is_erased() {
        return Err(Rejected::WrongState("the run is erased, so its input is gone".into()));
    }
    let input = known.plan.as_ref().and_then(|plan| serde_json::from_str(&plan.terms.input).ok());
    input.ok_or(Rejected::Damaged)
}
