//! Which sagas a token may see, run and store.

use std::collections::BTreeSet;

use handfast_node_base::{
    platform::scope::Scope,
    problem::{Problem, codes},
};
use handfast_saga::saga_started_by;
use handfast_wire as wire;

use super::{Definitions, no_such_saga};

impl Definitions {
    /// These sagas, for a token with this scope. A version that uses other resources than the
    /// token's is like one that is not stored, unless the token has the saga in its list.
    pub fn within(&self, scope: &Scope) -> Self {
        Self { scope: scope.clone(), ..self.clone() }
    }

    /// Checks that a token may have the node run a saga later, with inputs that are not known yet.
    ///
    /// # Errors
    /// It may not run the last version, or an input could lead outside its prefixes.
    pub fn check_run(&self, scope: &Scope, field: &str, name: &str) -> Result<(), Problem> {
        if scope.is_all() {
            return Ok(());
        }
        // The node runs it without a scope, and so also all sagas that it starts.
        let mut unchecked = vec![(name.to_owned(), None)];
        let mut seen = BTreeSet::new();
        while let Some((name, version)) = unchecked.pop() {
            scope.check_saga(field, &name)?;
            let kept =
                self.sagas.version(&name, version).filter(|it| has(scope, &it.saga.definition));
            let definition = &kept.ok_or_else(|| no_such_saga(&name, version))?.saga.definition;
            match scope.sagas() {
                Some(_) => scope.check_chosen(definition, None)?,
                None => scope.check_text(&definition.locks, &definition.branches)?,
            }
            unchecked.extend(started_sagas(definition).filter(|it| seen.insert(it.clone())));
        }
        Ok(())
    }

    /// Checks the names of a run, with its input filled in.
    pub(super) fn check_names(
        &self,
        definition: &wire::SagaDefinition,
        run: &wire::BeginTransaction,
    ) -> Result<(), Problem> {
        match self.scope.sagas() {
            _ if self.scope.prefixes().is_none() => Ok(()),
            Some(_) => self.scope.check_chosen(definition, Some(run)),
            None => self.scope.check_text(&run.locks, &run.branches),
        }
    }

    /// Checks a new version. Others may run it with wider scopes, so it is the token's own text.
    /// And it replaces the last one, so that must be a text that the token could have sent.
    pub(super) fn check_store(&self, new: &wire::SagaDefinition) -> Result<(), Problem> {
        let scope = &self.scope;
        if scope.is_all() {
            return Ok(());
        }
        scope.check_saga("name", &new.name)?;
        scope.check_text(&new.locks, &new.branches)?;
        for (name, version) in started_sagas(new) {
            // One that is missing may be stored later.
            if self.sagas.version(&name, version).is_some() {
                self.find(&name, version)?;
            }
        }
        let last = self.sagas.version(&new.name, None);
        let last = last.as_ref().map(|kept| &kept.saga.definition);
        if last.is_some_and(|last| scope.check_text(&last.locks, &last.branches).is_err()) {
            let detail = "`name`: the token may not change the saga of this name";
            return Err(Problem::new(&codes::OUT_OF_SCOPE, detail)
                .cure("Use another name, or a token that may send all that the saga does."));
        }
        Ok(())
    }

    /// A line without the versions outside the scope; `None` if the last one is outside.
    pub(super) fn shown(&self, mut line: wire::SagaLine) -> Option<wire::SagaLine> {
        let last = line.versions.last().copied();
        line.versions.retain(|version| self.find(&line.name, Some(*version)).is_ok());
        (line.versions.last().copied() == last).then_some(line)
    }
}

/// The sagas that a definition starts, each with its version if that is written.
fn started_sagas(definition: &wire::SagaDefinition) -> impl Iterator<Item = (String, Option<u32>)> {
    definition.branches.iter().filter_map(|branch| {
        let saga = saga_started_by(branch)?;
        let version = branch.act.as_ref()?.body.as_ref()?["version"].as_u64();
        Some((saga.to_owned(), version.and_then(|version| u32::try_from(version).ok())))
    })
}

pub(super) fn has(scope: &Scope, definition: &wire::SagaDefinition) -> bool {
    scope.has_saga(&definition.name, definition.branches.iter().map(|it| it.resource.as_str()))
}
