//! Finds calls that can never be made because an output is null, while the run can still abort.
//!
//! Only that cause counts. If a service's response lacks a field, the template is probably wrong,
//! and so are the undos that an abort would need. An operator can edit such a call.

use std::panic::{AssertUnwindSafe, catch_unwind};

use handfast_core::{
    limits::REASON_BYTES_MAX,
    plan::{Call, Kind},
    rules::Time,
    transaction::Index,
    vote::{Proof, Refusal},
    work::Param,
};
use handfast_saga::{
    Expression,
    template::{Placeholder, placeholders},
    time_ms,
};
use handfast_wire::template::Name;

use super::Filling;
use crate::{coordinator::model::replies::missing_output, template};

/// The part of a branch that cannot work, and why.
type Unusable = (&'static str, String);

impl Filling {
    /// Whether this is a delivery, and the run is not decided yet.
    pub(crate) fn is_delivery_before_commit(&self, branch: Index) -> bool {
        self.is_undecided && self.plan.kind(branch) == Kind::Deliver
    }

    /// Checks the calls that must succeed once this step is done, or this reservation is made.
    pub(super) fn check_later_calls(&self, branch: Index) -> Result<(), Refusal> {
        if self.null_outputs.is_empty() || self.is_repeated {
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
                let undo = calls.undo.iter().map(|call| (undo, call));
                let mut later = undo.chain(calls.confirm.iter().map(|call| ("`confirm`", call)));
                let checked = later.try_for_each(|(field, call)| self.check_call(field, call));
                checked.map_err(|unusable| self.refusal(branch, unusable))
            }
        }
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
            let calls = self.calls(branch).filter(|_| !self.plan.is_wait(branch));
            calls.map_or(Ok(()), |calls| self.check_call("call", &calls.act))
        };
        checked().map_err(|unusable| self.refusal(branch, unusable))
    }

    fn is_null(&self, name: &str) -> bool {
        self.null_names().any(|null| null == name)
    }

    fn null_names(&self) -> impl Iterator<Item = &String> {
        self.null_outputs.iter().filter_map(|at| self.names.get(usize::from(*at)))
    }

    fn is_known(&self, name: &str) -> bool {
        name == Name::INPUT || self.outputs.iter().any(|(known, _)| known == name)
    }

    fn is_certainly_true(&self, condition: &str) -> Result<bool, Unusable> {
        let Ok(expression) = Expression::compile(condition) else { return Ok(false) };
        let reads = expression.reads();
        let is_due_to_null = reads.iter().all(|read| self.is_known(&read.root))
            && reads.iter().any(|read| !read.is_test && self.is_null(&read.root));
        match catch_unwind(AssertUnwindSafe(|| self.evaluate(condition))) {
            Ok(Err(why)) if is_due_to_null => Err(("`if`", why)),
            value => Ok(matches!(value, Ok(Ok(true)))),
        }
    }

    fn check_time(&self, time: &str) -> Result<(), Unusable> {
        let roots = Vec::from_iter(placeholders(time).flat_map(Placeholder::roots));
        if !roots.iter().any(|it| self.is_null(it)) || !roots.iter().all(|it| self.is_known(it)) {
            return Ok(());
        }
        let text = self.text(time).map_err(|refusal| refusal.message);
        text.and_then(|text| time_ms(&text)).map(drop).map_err(|why| ("`until`", why))
    }

    fn check_call(&self, field: &'static str, call: &Call) -> Result<(), Unusable> {
        let Some(sql) = &call.sql else {
            let nulls = self.null_names().map(|name| (name.clone(), Proof("null".into())));
            let nulls: Vec<_> = nulls.collect();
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

    fn refusal(&self, branch: Index, (part, why): Unusable) -> Refusal {
        let name = |at: &Index| self.names.get(usize::from(*at)).map_or("", String::as_str);
        let uses = self.plan.branches.get(usize::from(branch)).into_iter().flat_map(|it| &it.uses);
        let nulls: Vec<_> = uses.filter(|at| self.null_outputs.contains(at)).map(name).collect();
        let (name, nulls) = (name(&branch), nulls.join(" and "));
        let mut message = format!(
            "the {part} of {name} could never work: {why}; the output of {nulls} is null, because \
             it was skipped, was refused or got no signal; test for that in the `if` of {name}"
        );
        message.truncate(message.floor_char_boundary(REASON_BYTES_MAX));
        missing_output(message)
    }
}
