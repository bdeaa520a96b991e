//! Finds out which parts of the steps' outputs and responses a transaction's plan reads, by
//! collecting the placeholders and expressions of all its steps.
//!
//! Only a limited part of a response can be stored. With this list, `shorten.rs` and the
//! coordinator keep the values that later steps need.

use std::{collections::BTreeSet, sync::Arc};

use handfast_core::{
    plan::Plan,
    rules::Time,
    work::{Param, Sql, Work},
};
use handfast_saga::{
    Expression, Read,
    template::{Placeholder, placeholders, strings_in},
};
use handfast_wire::template::Name;

use super::has_template;

/// The placeholders and the expressions of a plan.
pub struct PlanReads {
    placeholders: BTreeSet<String>,
    expressions: Vec<Arc<Expression>>,
}

impl PlanReads {
    /// Collects the values that the plan's templates and conditions read.
    pub fn in_plan(plan: &Plan) -> Self {
        let mut all = BTreeSet::new();
        let mut texts = Vec::new();
        for branch in &plan.branches {
            match &branch.work {
                Work::Calls(calls) => {
                    for call in calls.all() {
                        texts.push(call.path.clone());
                        texts.extend(call.headers.iter().map(|(_, value)| value.clone()));
                        texts.extend(templates_in(&call.body));
                        all.extend(call.sql.as_deref().into_iter().flat_map(parameters));
                    }
                }
                Work::Sql(sql) => all.extend(parameters(sql)),
                Work::Events(append) => texts.extend(templates_in(append)),
                Work::Keys(_) => {}
            }
        }
        let mut expressions = Vec::new();
        for (_, rules) in &plan.terms.rules {
            if let Some(Time::Until(time)) = &rules.time {
                texts.push(time.clone());
            }
            let conditions = rules.only_if.iter().chain(rules.require.iter().map(|it| &it.that));
            let all = conditions.chain(rules.for_each.iter().map(|it| &it.list));
            expressions.extend(all.filter_map(|text| Expression::compile_value(text).ok()));
        }
        all.extend(texts.iter().flat_map(|text| placeholders(text)).map(|it| it.0.to_owned()));
        expressions.extend(all.iter().filter_map(|text| Placeholder(text).expression().ok()?));
        Self { placeholders: all, expressions }
    }

    /// The paths into a branch's output that templates name.
    pub(super) fn named_paths<'a>(&'a self, branch: &'a str) -> impl Iterator<Item = Vec<&'a str>> {
        self.paths(branch, Placeholder::name)
    }

    /// The paths into a branch's output for which it matters whether they exist.
    pub(super) fn tested_paths<'a>(
        &'a self,
        branch: &'a str,
    ) -> impl Iterator<Item = Vec<&'a str>> {
        let reads = self.expressions.iter().flat_map(|it| it.reads().iter().chain(it.key_tests()));
        let reads = reads.filter(move |read| read.root == branch);
        let read = reads.map(|read| read.path.iter().map(String::as_str).collect());
        read.chain(self.paths(branch, Placeholder::optional_name))
    }

    /// What is read of `response(branch)`.
    pub fn response_reads<'a>(&'a self, branch: &'a str) -> impl Iterator<Item = &'a Read> {
        let reads = self.expressions.iter().flat_map(|expression| expression.response_reads());
        reads.filter(move |read| read.root == branch)
    }

    fn paths<'a>(
        &'a self,
        branch: &'a str,
        as_name: fn(Placeholder<'a>) -> Option<Name<'a>>,
    ) -> impl Iterator<Item = Vec<&'a str>> {
        let names = self.placeholders.iter().filter_map(move |text| as_name(Placeholder(text)));
        names.filter(move |name| name.root == branch).map(|name| name.path)
    }
}

/// Whether a plan may use `response(…)`. This is far cheaper than to find out what it uses.
pub fn may_use_responses(plan: &Plan) -> bool {
    let has = |text: &str| text.contains("response");
    let in_sql = |sql: &Sql| parameters(sql).any(|text| has(&text));
    plan.has_rules()
        || plan.branches.iter().any(|branch| match &branch.work {
            Work::Calls(calls) => calls.all().any(|call| {
                has(&call.path)
                    || has(&call.body)
                    || call.headers.iter().any(|(_, value)| has(value))
                    || call.sql.as_deref().is_some_and(in_sql)
            }),
            Work::Sql(sql) => in_sql(sql),
            Work::Events(_) | Work::Keys(_) => false,
        })
}

/// Whether a template reads the `Location` of `response(step)`, as a path or as a header.
pub fn reads_location(template: &str, step: &str) -> bool {
    let is_location = |read: &Read| match read.path.as_slice() {
        [_, header, ..] if !header.eq_ignore_ascii_case("location") => false,
        _ => is_location_read(read),
    };
    let mut expressions = placeholders(template).filter_map(|it| it.expression().ok()?);
    expressions.any(|it| it.response_reads().iter().any(|it| it.root == step && is_location(it)))
}

/// Whether it reads an address of a response: `Location`, `Operation-Location` or the like.
pub(super) fn is_location_read(read: &Read) -> bool {
    match read.path.as_slice() {
        [field, header, ..] if field == "headers" => header.to_lowercase().ends_with("location"),
        path => path.first().is_some_and(|field| field == "location"),
    }
}

/// The placeholders among the parameters of statements.
fn parameters(sql: &Sql) -> impl Iterator<Item = String> {
    let params = sql.statements.iter().flat_map(|statement| &statement.params);
    params.filter_map(|param| match param {
        Param::Output(name) => Some(name.clone()),
        _ => None,
    })
}

fn templates_in(json: &str) -> impl Iterator<Item = String> {
    let strings = strings_in(json).map(|place| &json[place]).filter(|text| has_template(text));
    strings.filter_map(|string| serde_json::from_str(string).ok())
}
