//! Suspends and resumes the calls of a saga, of one of its steps, or at a resource.

use std::sync::Arc;

use handfast_node_base::{
    config::spelling::nearest,
    platform::{operator_commands, partition_host::NotAsked},
    problem::{Problem, codes},
};
use handfast_saga::limits::has_action;
use handfast_wire::{Suspension, SuspensionRequest};

use super::{Definitions, no_such_saga};

impl Definitions {
    /// The suspensions that the caller may see, the oldest first.
    ///
    /// # Errors
    /// The node must not act.
    pub async fn suspensions(&self) -> Result<Vec<Suspension>, Problem> {
        self.ownership().check().await?;
        let mut all = self.sagas.suspensions();
        all.retain(|Suspension { saga, resource, .. }| {
            self.scope.is_all()
                || saga.as_ref().is_some_and(|saga| self.find(saga, None).is_ok())
                || resource.as_ref().is_some_and(|resource| self.scope.has_resource(resource))
        });
        Ok(all)
    }

    /// Makes calls wait. When this returns, no further one leaves on any node. A repeat only
    /// changes the reason.
    ///
    /// # Errors
    /// Nothing is suspended. After `not_written` or `bug_here`, it may be.
    pub async fn suspend(
        &self,
        request: SuspensionRequest,
        by: &str,
    ) -> Result<Suspension, Problem> {
        self.ownership().check_confirmed().await?;
        let mut new = suspension_of(request)?;
        self.check_target(&new)?;
        self.check_shares_obey_rules().await?;
        new.since_ms = handfast_runtime::now_ms();
        let suspension = self.change_suspensions(move |all| {
            let Some(same) = all.iter_mut().find(|it| target(it) == target(&new)) else {
                all.push(new.clone());
                return new;
            };
            same.reason = new.reason;
            same.clone()
        });
        let suspension = suspension.await?;
        let Suspension { saga, step, resource, reason, .. } = &suspension;
        tracing::warn!(saga, step, resource, reason, by, "an operator suspended calls");
        Ok(suspension)
    }

    /// Ends a suspension, and with that of a saga also those of its steps. Returns the ended ones.
    ///
    /// # Errors
    /// Nothing is resumed. After `not_written` or `bug_here`, it may be.
    pub async fn resume(
        &self,
        request: SuspensionRequest,
        by: &str,
    ) -> Result<Vec<Suspension>, Problem> {
        self.ownership().check_confirmed().await?;
        let wanted = suspension_of(request)?;
        let all = self.sagas.suspensions();
        // A saga or a resource may have been removed since it was suspended.
        if !all.iter().any(|it| is_ended_by(it, &wanted)) {
            self.check_target(&wanted)?;
            if all.iter().any(|it| is_ended_by(&wanted, it)) {
                let detail = "`step`: the whole saga is suspended, and not this step alone";
                let cure = "Resume the saga without `step`.";
                return Err(Problem::new(&codes::WRONG_STATE, detail).cure(cure));
            }
        }
        let ended = self.change_suspensions(move |all| {
            Vec::from_iter(all.extract_if(.., |it| is_ended_by(it, &wanted)))
        });
        let ended = ended.await?;
        for Suspension { saga, step, resource, .. } in &ended {
            tracing::warn!(saga, step, resource, by, "an operator resumed calls");
        }
        Ok(ended)
    }

    async fn change_suspensions<T: Send + 'static>(
        &self,
        change: impl FnOnce(&mut Vec<Suspension>) -> T + Send + 'static,
    ) -> Result<T, Problem> {
        let sagas = Arc::clone(&self.sagas);
        let if_panicked = "whether the suspensions have changed is not known";
        let changed = self.aside(move || sagas.change_suspensions(change), if_panicked);
        let changed = self.ownership().unless_down(changed).await.ok_or(NotAsked::Unknown)?;
        let changed = changed?.map_err(|why| self.not_kept("", why))?;
        self.until_seen().await;
        Ok(changed)
    }

    /// Refuses a mistyped name, because its operator would believe that the calls have stopped.
    fn check_target(
        &self,
        Suspension { saga, step, resource, .. }: &Suspension,
    ) -> Result<(), Problem> {
        if let Some(name) = resource {
            let resources = self.transactions.coordinator().local_resources();
            let names = Vec::from_iter(resources.iter().map(|it| it.name.as_str()));
            let is_own =
                [handfast_saga::SAGAS, handfast_node_base::config::WORKERS].contains(&&**name);
            if !is_own && !names.contains(&&**name) {
                let detail = format!("`resource`: none is called {name:?}");
                return Err(suggest(Problem::new(&codes::NO_SUCH_RESOURCE, detail), name, &names));
            }
        }
        let Some(saga) = saga else { return Ok(()) };
        let versions = self.sagas.versions(saga);
        if versions.is_empty() {
            // The runs of a deleted saga go on, but its steps are not known any more.
            let was_deleted = self.sagas.highest_deleted(saga).is_some() && step.is_none();
            return if was_deleted { Ok(()) } else { Err(no_such_saga(saga, None)) };
        }
        let branches = versions.iter().flat_map(|it| &it.saga.definition.branches);
        let names = Vec::from_iter(branches.filter(|it| has_action(it)).map(|it| it.name.as_str()));
        let Some(step) = step.as_ref().filter(|step| !names.contains(&step.as_str())) else {
            return Ok(());
        };
        let detail = format!("`step`: `{saga}` has no step or delivery {step:?}");
        let problem = Problem::new(&codes::NO_SUCH_BRANCH, detail);
        Err(suggest(problem.cure("Use a name from `handfast saga show`."), step, &names))
    }
}

/// Checks the form of a request.
fn suspension_of(request: SuspensionRequest) -> Result<Suspension, Problem> {
    let SuspensionRequest { saga, step, resource, reason, .. } = request;
    if saga.is_some() == resource.is_some() || step.is_some() && saga.is_none() {
        let detail = "the request must have `saga`, `saga` and `step`, or `resource`";
        let cure = r#"Send, for example, {"saga": "booking", "step": "charge"}."#;
        return Err(Problem::new(&codes::WRONG_SHAPE, detail).cure(cure));
    }
    let mut suspension = Suspension::default();
    suspension.saga = saga;
    suspension.step = step;
    suspension.resource = resource;
    suspension.reason = operator_commands::reason(reason)?;
    Ok(suspension)
}

fn target(Suspension { saga, step, resource, .. }: &Suspension) -> [&Option<String>; 3] {
    [saga, step, resource]
}

/// Whether resuming `wanted` ends this suspension.
fn is_ended_by(suspension: &Suspension, wanted: &Suspension) -> bool {
    suspension.saga == wanted.saga
        && suspension.resource == wanted.resource
        && (wanted.step.is_none() || suspension.step == wanted.step)
}

fn suggest(problem: Problem, typed: &str, names: &[&str]) -> Problem {
    match nearest(typed, names.iter().copied()) {
        Some(meant) => problem.cure(format!("Did you mean `{meant}`?")),
        None => problem,
    }
}
