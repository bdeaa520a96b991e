//! Looks ahead for calls that can never be made, while the run can still abort. An undo, a confirm
//! or a delivery must succeed, so it would be stuck if it used an output that is null, or a part of
//! one that was too long to be kept. `Filling` runs these checks before a step is called, and
//! `verdict` before the commit.
//!
//! Only these two causes count. If a service's response lacks a field, the template is probably
//! wrong, and so are the undos that an abort would need; an operator can edit such a call.

use std::panic::{AssertUnwindSafe, catch_unwind};

use handfast_core::{
    limits::REASON_BYTES_MAX,
    plan::{Call, Kind, Verb},
    rules::{Rules, Time},
    transaction::Index,
    vote::{Proof, Refusal},
    work::Param,
};
use handfast_node_base::template;
use handfast_saga::{
    Expression, Read,
    template::{Placeholder, placeholders},
};
use handfast_wire::template::Name;
use serde_json::value::RawValue;

use super::Filling;
use crate::model::{conditions::filled_time_ms, replies::missing_output};

/// The part of a branch that cannot work, and why.
type UnusablePart = (&'static str, String);

impl Filling {
    /// Whether this is a delivery, and the run is not decided yet.
    pub(crate) fn is_delivery_before_commit(&self, branch: Index) -> bool {
        self.is_undecided && self.plan.kind(branch) == Kind::Deliver
    }

    /// Whether this is a reservation whose try is done, and the run is not decided yet.
    pub(crate) fn is_confirm_before_commit(&self, branch: Index) -> bool {
        self.is_undecided && self.plan.reserves(branch) && self.own_output(branch).is_some()
    }

    /// Checks the confirm of a reservation, or of each of its items, with the output of its try.
    pub(crate) fn check_confirm(&self, branch: Index) -> Result<(), Refusal> {
        let confirm = self.calls(branch).and_then(|calls| calls.confirm.as_ref());
        let Some((confirm, (name, output))) = confirm.zip(self.own_output(branch)) else {
            return Ok(());
        };
        let of_items = self.rules(branch).and_then(|rules| rules.for_each.as_ref());
        let each = match of_items {
            Some(_) => {
                let items = serde_json::from_str::<Vec<&RawValue>>(&output.0).unwrap_or_default();
                let items = items.into_iter().map(|item| Proof(item.get().into()));
                items.filter(Proof::is_partial).collect()
            }
            None => vec![output.clone()],
        };
        let mut outputs = Vec::from_iter(self.outputs.iter().filter(|(of, _)| of != name).cloned());
        let checked = each.into_iter().try_for_each(|own| {
            outputs.push((name.clone(), own));
            let checked = self.check_with(confirm, &outputs);
            outputs.pop();
            checked
        });
        checked.map_err(|why| self.refusal(branch, ("`confirm`", why)))
    }

    /// The whole timeout of a function. The time of its retries only says whether it may begin.
    pub(crate) fn function_timeout_ms(&self, verb: Verb, branch: Index) -> u64 {
        let planned = &self.plan.branches[usize::from(branch)];
        let is_past = |point| point == branch || self.plan.followers(point).any(|it| it == branch);
        match verb == Verb::Do && !self.plan.no_return().is_some_and(is_past) {
            true => planned.patience.call_ms,
            false => planned.persistence.call_ms,
        }
    }

    pub(crate) fn has_single_attempt(&self, branch: Index) -> bool {
        self.plan.branches[usize::from(branch)].patience.attempts == Some(1)
    }

    /// Whether the step or item of this undo is recorded as done.
    pub(crate) fn is_known_done(&self) -> bool {
        self.is_known_done
    }

    /// The body of a function's undo, with an output of its step that came too late to be recorded.
    pub(crate) fn undo_body_with(mut self, branch: Index, late: Proof) -> Option<String> {
        let own = (self.names.get(usize::from(branch))?.clone(), self.output(branch, late));
        self.outputs.retain(|(of, _)| *of != own.0);
        self.outputs.push(own);
        self.call(Verb::Undo, branch, false).ok().map(|call| call.body)
    }

    fn own_output(&self, branch: Index) -> Option<&(String, Proof)> {
        let name = self.names.get(usize::from(branch))?;
        self.outputs.iter().find(|(of, _)| of == name)
    }

    /// Checks the calls that must succeed once this step is done, or this reservation is made.
    pub(super) fn check_later_calls(&self, branch: Index) -> Result<(), Refusal> {
        if self.null_outputs.is_empty() && self.partial_outputs.is_empty() || self.is_repeated {
            return Ok(());
        }
        let follows = |point: Index, other: Index| self.plan.followers(point).any(|it| it == other);
        match self.plan.no_return() {
            Some(point) if point == branch => {
                let all = (0..).zip(&self.plan.branches);
                let all = all.filter(|(at, _)| self.rules(*at).is_none_or(|it| !it.on_abort));
                let mut later =
                    all.filter(|(at, it)| it.kind == Kind::Deliver || follows(point, *at));
                later.try_for_each(|(at, _)| self.check_ahead(at))
            }
            // It is never undone.
            Some(point) if follows(point, branch) => Ok(()),
            _ => {
                let Some(calls) = self.calls(branch) else { return Ok(()) };
                let undo = if self.plan.reserves(branch) { "`cancel`" } else { "`undo`" };
                if let Some(call) = &calls.undo
                    && let Err(unusable) = self.check_call(branch, undo, call)
                    && !self.may_run_without_undo(branch)
                {
                    return Err(self.refusal(branch, unusable));
                }
                let confirm = calls.confirm.iter().map(|call| ("`confirm`", call));
                let poll = calls.poll.iter().map(|poll| ("`poll`", &poll.call));
                let mut later = confirm.chain(poll);
                let checked =
                    later.try_for_each(|(field, call)| self.check_call(branch, field, call));
                checked.map_err(|unusable| self.refusal(branch, unusable))
            }
        }
    }

    /// Whether a branch is called although its undo or cancel lacks a field of a null output.
    ///
    /// Sagas of the first release rely on that after a skip or a timeout, and `lint` warns of it.
    /// Nothing warns the caller of a plain transaction, and that release had no fallbacks.
    fn may_run_without_undo(&self, branch: Index) -> bool {
        let has_fallback = |at: &Index| {
            self.null_outputs.contains(at)
                && self.rules(*at).is_some_and(|rules| rules.continues_on_refusal)
        };
        self.plan.terms.saga.is_some()
            && !self.uses_partial_output(branch)
            && !self.plan.branches[usize::from(branch)].uses.iter().any(has_fallback)
            && !self.must_fail_after(branch)
    }

    /// Whether the values that exist now show that a delivery, or a later branch, will fail.
    fn must_fail_after(&self, branch: Index) -> bool {
        (0..).zip(&self.plan.branches).any(|(at, planned): (Index, _)| {
            let rules = self.rules(at);
            let is_later = planned.kind == Kind::Deliver || planned.after.contains(&branch);
            is_later
                && rules.is_none_or(|rules| !rules.on_abort)
                && (self.check_ahead(at).is_err() || rules.is_some_and(|it| self.is_unmet(it)))
        })
    }

    /// Whether a `require` is certain to be evaluated, and to be false or to fail.
    fn is_unmet(&self, rules: &Rules) -> bool {
        rules.require.as_ref().is_some_and(|require| {
            rules.only_if.as_ref().is_none_or(|it| self.is_certainly_true(it) == Ok(true))
                && self.is_certainly_true(&format!("!({})", require.that)) != Ok(false)
        })
    }

    /// Refuses a do or try whose undo, cancel or confirm could not take the values that exist now.
    pub(super) fn check_values_of_later_calls(
        &self,
        branch: Index,
        resource_type: Option<&str>,
    ) -> Result<(), Refusal> {
        let Some(calls) = self.calls(branch).filter(|_| !self.is_repeated) else { return Ok(()) };
        let undo = if self.plan.reserves(branch) { "`cancel`" } else { "`undo`" };
        [(undo, &calls.undo), ("`confirm`", &calls.confirm)].into_iter().try_for_each(|later| {
            let (field, Some(call)) = later else { return Ok(()) };
            template::check_meaning(call, (&self.plan.terms.input, &self.outputs), resource_type)
                .map_err(|why| self.refusal(branch, (field, why)))
        })
    }

    /// Checks a branch whose turn comes when the run can no longer abort.
    pub(crate) fn check_ahead(&self, branch: Index) -> Result<(), Refusal> {
        let rules = self.rules(branch);
        let checked = || {
            if let Some(condition) = rules.and_then(|rules| rules.only_if.as_ref())
                && !self.is_certainly_true(condition)?
            {
                return Ok(());
            }
            if let Some(Time::Until(time)) = rules.and_then(|rules| rules.time.as_ref()) {
                self.check_time(time)?;
            }
            // Without a point of no return, a delivery's list has a check of its own.
            if self.plan.no_return().is_some() {
                self.check_partial_list(branch)?;
            }
            let is_empty = matches!(self.items(branch), Ok(Some(items)) if items.is_empty());
            let calls = self.calls(branch).filter(|_| !self.plan.is_wait(branch) && !is_empty);
            calls.map_or(Ok(()), |calls| self.check_call(branch, "call", &calls.act))
        };
        checked().map_err(|unusable| self.refusal(branch, unusable))
    }

    fn is_null(&self, name: &str) -> bool {
        self.null_names().any(|null| null == name)
    }

    fn null_names(&self) -> impl Iterator<Item = &String> {
        self.null_outputs.iter().filter_map(|at| self.names.get(usize::from(*at)))
    }

    /// Whether the output of the branch with this name is null, or kept only in part.
    fn is_incomplete(&self, name: &str) -> bool {
        let mut partial =
            self.partial_outputs.iter().filter_map(|at| self.names.get(usize::from(*at)));
        self.is_null(name) || partial.any(|it| it == name)
    }

    /// The names of those of the branches `among` whose outputs a branch uses.
    fn used_names(&self, branch: Index, among: &[Index]) -> Vec<&str> {
        let uses = self.plan.branches.get(usize::from(branch)).into_iter().flat_map(|it| &it.uses);
        let used = uses.filter(|at| among.contains(at));
        used.filter_map(|at| self.names.get(usize::from(*at))).map(String::as_str).collect()
    }

    fn uses_partial_output(&self, branch: Index) -> bool {
        !self.used_names(branch, &self.partial_outputs).is_empty()
    }

    fn is_known(&self, name: &str) -> bool {
        name == Name::INPUT || self.outputs.iter().any(|(known, _)| known == name)
    }

    fn is_certainly_true(&self, condition: &str) -> Result<bool, UnusablePart> {
        let Ok(expression) = Expression::compile(condition) else { return Ok(false) };
        let reads = expression.reads();
        // A condition may ask whether an output is null.
        let is_cause = |read: &Read| {
            self.is_incomplete(&read.root) && !(read.is_test && self.is_null(&read.root))
        };
        let is_final =
            reads.iter().all(|read| self.is_known(&read.root)) && reads.iter().any(is_cause);
        match catch_unwind(AssertUnwindSafe(|| self.evaluate(condition))) {
            Ok(Err(why)) if is_final => Err(("`if`", why)),
            value => Ok(matches!(value, Ok(Ok(true)))),
        }
    }

    fn check_time(&self, time: &str) -> Result<(), UnusablePart> {
        let roots = Vec::from_iter(placeholders(time).flat_map(Placeholder::roots));
        if !roots.iter().any(|it| self.is_incomplete(it))
            || !roots.iter().all(|it| self.is_known(it))
        {
            return Ok(());
        }
        let text = self.text(time).map_err(|refusal| refusal.message);
        text.and_then(|text| filled_time_ms(time, &text)).map(drop).map_err(|why| ("`until`", why))
    }

    fn check_partial_list(&self, branch: Index) -> Result<(), UnusablePart> {
        match self.uses_partial_output(branch) {
            true => self.items(branch).map(drop).map_err(|why| ("list", why)),
            false => Ok(()),
        }
    }

    fn check_with(&self, call: &Call, outputs: &[(String, Proof)]) -> Result<(), String> {
        match &call.sql {
            Some(sql) => template::check_parameters(sql, &self.plan.terms.input, outputs),
            None => template::check(call, &self.plan.terms.input, outputs),
        }
    }

    fn check_call(
        &self,
        branch: Index,
        field: &'static str,
        call: &Call,
    ) -> Result<(), UnusablePart> {
        if self.uses_partial_output(branch) {
            return self.check_with(call, &self.outputs).map_err(|why| (field, why));
        }
        let Some(sql) = &call.sql else {
            let nulls = self.null_names().map(|name| (name.clone(), Proof("null".into())));
            let nulls: Vec<_> = nulls.chain(self.strictness().as_output()).collect();
            return template::check(call, &self.plan.terms.input, &nulls)
                .map_err(|why| (field, why));
        };
        let mut params = sql.statements.iter().flat_map(|statement| &statement.params);
        let lacking = params.find_map(|param| match param {
            Param::Output(name) if matches!(Placeholder(name).expression(), Ok(None)) => {
                let name = Name::parse(name).filter(|_| !name.ends_with('?'));
                name.filter(|name| !name.path.is_empty() && self.is_null(name.root))
            }
            _ => None,
        });
        lacking.map_or(Ok(()), |name| Err((field, format!("`{{{{{name}}}}}` is missing"))))
    }

    fn refusal(&self, branch: Index, (part, why): UnusablePart) -> Refusal {
        let name = self.names.get(usize::from(branch)).map_or("", String::as_str);
        let mut message = format!("the {part} of {name} could never work: {why}");
        let [nulls, partial] = [&self.null_outputs, &self.partial_outputs]
            .map(|among| self.used_names(branch, among).join(" and "));
        if !nulls.is_empty() {
            message += &format!(
                "; the output of {nulls} is null, because it was skipped, was refused or got no \
                 signal; test for that in the `if` of {name}"
            );
        }
        if !partial.is_empty() {
            message += &format!(
                "; the output of {partial} was too long to be kept whole; use shorter fields of \
                 it, such as an id"
            );
        }
        message.truncate(message.floor_char_boundary(REASON_BYTES_MAX));
        missing_output(message)
    }
}
