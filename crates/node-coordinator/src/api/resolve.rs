//! Checks an operator's declaration that a step is done against the later branches that use the
//! step's output. Without a value that one of them needs, the run would pause again, or abort and
//! undo the very step that the operator has completed by hand.

use handfast_core::{
    plan::Kind,
    transaction::{Command, Voted},
    vote::Proof,
};
use handfast_node_base::problem::{Problem, codes};
use handfast_wire as wire;

use super::{
    scoped::ScopedApi,
    signals::{bounded, index_of},
};
use crate::model::{
    checks, other_values,
    output_users::{Certainty, first_lack, lack_of_undo},
};

impl ScopedApi<'_> {
    /// Returns the machine's command, and the operator's reason for it.
    pub(super) async fn checked_resolve(
        self,
        gid: &str,
        mut wanted: wire::Resolve,
        anyway: bool,
    ) -> Result<(Command, String), Problem> {
        let output = std::mem::take(&mut wanted.output);
        let (command, reason) = checks::resolve(wanted, anyway)?;
        let command = match command {
            command if output.is_null() => command,
            Command::Resolve { branch, committed: true, .. } => {
                let output = Proof(bounded("output", output.text().into())?);
                Command::ResolveWithOutput { branch, output }
            }
            _ => {
                let detail = "`output` goes only with the outcome `committed`";
                return Err(Problem::new(&codes::WRONG_SHAPE, detail).cure("Leave it out."));
            }
        };
        if !anyway {
            self.check_declared_output(gid, &command).await?;
        }
        Ok((command, reason))
    }

    /// Refuses to declare a step done if a later branch would lack a value of its output.
    pub(super) async fn check_declared_output(
        self,
        gid: &str,
        command: &Command,
    ) -> Result<(), Problem> {
        let (name, given) = match command {
            Command::Resolve { branch, committed: true, .. } => (branch, None),
            Command::ResolveWithOutput { branch, output } => (branch, Some(output.clone())),
            _ => return Ok(()),
        };
        let known = self.api.runs.known(gid).await?.filter(|known| known.decision.is_none());
        let Some(known) = known else { return Ok(()) };
        let (Some(plan), Some(step)) = (&known.plan, index_of(&known, name)) else { return Ok(()) };
        let is_open = known.kind(step) == Kind::Step
            && known.branches[usize::from(step)].vote != Voted::Yes
            && known.items(step).is_none();
        let is_correction = given.is_some() && known.takes_corrected_output(step);
        if !is_open && !is_correction {
            return Ok(());
        }
        let cure = match given {
            Some(_) => "Give an `output` that has this value.",
            None => "Give the step's `output` (`--output JSON`), as it would have returned it.",
        };
        let none = if known.is_wait(step) { Proof("null".into()) } else { Proof::default() };
        let names = Vec::from_iter(known.branches.iter().map(|branch| branch.name.clone()));
        let recorded =
            (0..).zip(&names).filter_map(|(at, it)| Some((it.clone(), known.output(at)?.clone())));
        let mut outputs = vec![(name.clone(), given.unwrap_or(none))];
        let recorded = recorded.filter(|(of, _)| of != name);
        outputs.extend(recorded.chain(other_values(gid, Some(&known))));
        let of_undo = || is_correction.then(|| lack_of_undo(plan, step, &outputs))?;
        match first_lack(plan, &names, step, &outputs, Certainty::Possible).or_else(of_undo) {
            None => Ok(()),
            Some(lack) => Err(Problem::new(&codes::MISSING_OUTPUT, lack).branch(name).cure(cure)),
        }
    }
}
