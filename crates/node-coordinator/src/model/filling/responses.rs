//! Makes the HTTP responses of earlier steps available to templates, as `response(step)`. Only the
//! parts of a response that the plan uses are recorded, which keeps the log small. A step that
//! starts a job and is then polled has two bodies, its first response and the job's result, which
//! this file merges into one output. `Filling` reads these values, and `model/responses.rs` asks
//! what to record.

use std::{borrow::Cow, collections::BTreeMap};

use handfast_core::{
    plan::{Call, Responses, Verb},
    transaction::{Index, Known},
    vote::Proof,
};
use handfast_node_base::template::{
    PlanReads, TemplateError, may_use_responses, reads_location, reads_the_same,
};
use handfast_participants::service::ServiceResponse;
use handfast_saga::{
    ABSENT_FIELDS, response_name, result_name,
    template::{GID, Placeholder},
};
use handfast_wire::template::escape;
use serde_json::{Value, json, value::RawValue};

use super::{Filling, has_undo_before_fallback};

/// A longer header is not kept.
const HEADER_BYTES_MAX: usize = 8 * 1024;
/// The field that marks an object that is kept in part.
const OMITTED_FIELD: &str = "handfast.omitted";
/// The field of a recorded response with its `Operation-Location`, if the polls go there.
const OPERATION: &str = "operation";

type Fields<'a> = BTreeMap<Cow<'a, str>, &'a RawValue>;

/// The values that templates can use besides the input and the outputs: responses, the results of
/// steps, and the gid.
pub fn other_values(gid: &str, known: Option<&Known>) -> impl Iterator<Item = (String, Proof)> {
    let branches = move || known.into_iter().flat_map(|known| (0..).zip(&known.branches));
    let responses = branches().filter_map(move |(at, branch)| {
        let known = known?;
        let skipped = || known.skipped(at).map(|_| Proof("null".into()));
        let recorded = known.response(at).filter(|_| !has_undo_before_fallback(known, at));
        let response = recorded.cloned().or_else(skipped)?;
        Some((response_name(&branch.name), response))
    });
    let gid =
        known.and_then(|it| it.plan.as_ref()).map_or(gid, |plan| plan.terms.gid_in_calls(gid));
    let is_taken = branches().any(|(_, branch)| branch.name == GID);
    // A gid has no character that JSON escapes.
    let responses = responses.chain(known.into_iter().flat_map(super::fallbacks::values));
    responses.chain((!is_taken).then(|| (GID.into(), Proof(["\"", gid, "\""].concat()))))
}

/// The steps whose results are polled, each with the body of its first response.
pub(super) fn polled(known: &Known) -> Box<[(Index, String)]> {
    let all = (0..).take(known.branches.len());
    all.filter_map(|at| Some((at, first_body(known, at)?))).collect()
}

/// The body of the first response of a step that is polled.
pub(crate) fn first_body(known: &Known, branch: Index) -> Option<String> {
    let response = known.polling(branch).and(known.response(branch))?;
    let fields: Fields<'_> = serde_json::from_str(&response.0).ok()?;
    Some(fields.get("body").map_or("", |body| body.get()).into())
}

/// Fills in a call of a step. `first` has the step's name and the body of its first response, if it
/// is polled.
///
/// In the step's own calls, its name stands for the first response until the job has a result. An
/// undo could then mean either, such as the id of the job or that of what the job has made. A
/// service may well report success for the wrong id, so nothing is guessed.
pub(crate) fn fill_own_call(
    verb: Verb,
    first: Option<(&str, &str)>,
    outputs: &[(String, Proof)],
    fill: impl Fn(&[(String, Proof)]) -> Result<Call, TemplateError>,
) -> Result<Call, TemplateError> {
    let Some((name, first)) = first else { return fill(outputs) };
    let last = outputs.iter().find(|(of, _)| of == name && verb == Verb::Undo);
    let last = last.map_or("", |(_, output)| &output.0);
    let fill_with = |own: String| {
        let own = [(name.into(), Proof(own)), (result_name(name), Proof(last.into()))];
        let others = outputs.iter().filter(|(of, _)| of != name).cloned();
        fill(&Vec::from_iter(own.into_iter().chain(others)))
    };
    match (fill_with(merged(first, last)), fill_with(merged(last, first))) {
        (Ok(by_first), Ok(by_last)) if by_first != by_last => Err(TemplateError::Other(format!(
            "it uses a field of {name} that differs between the first response and the job's \
             result; edit it to say `response({name}).body.FIELD` for the first response, or \
             `result({name}).FIELD` for the result"
        ))),
        (Ok(call), _) | (Err(_), Ok(call)) => Ok(call),
        (Err(error), Err(_)) => Err(error),
    }
}

/// The headers with these names. Those that are too long are left out, as fields of an output are.
fn kept_headers<'a>(
    all: &BTreeMap<String, String>,
    names: impl Iterator<Item = &'a String>,
) -> Value {
    let mut kept = serde_json::Map::new();
    let mut absent = Vec::new();
    for name in names {
        match all.get(&name.to_ascii_lowercase()) {
            Some(value) if value.len() > HEADER_BYTES_MAX => {
                _ = kept.insert(OMITTED_FIELD.into(), true.into())
            }
            Some(value) => _ = kept.insert(name.clone(), value.as_str().into()),
            None => absent.push(name.as_str()),
        }
    }
    if kept.contains_key(OMITTED_FIELD) {
        kept.insert(ABSENT_FIELDS.into(), absent.into());
    }
    kept.into()
}

/// The fields of one object, and those of another that it lacks.
fn merged(preferred: &str, other: &str) -> String {
    let fields = |json| serde_json::from_str::<Fields<'_>>(json);
    match (fields(preferred), fields(other)) {
        (Ok(preferred), Ok(mut all)) => {
            all.extend(preferred);
            // The mark of an object that is kept in part must stay its first field.
            let mark = all.remove(OMITTED_FIELD).map(|_| "\"handfast.omitted\":true");
            let json = serde_json::to_string(&all).expect("its keys are texts");
            let comma = if mark.is_some() && !all.is_empty() { "," } else { "" };
            ["{", mark.unwrap_or_default(), comma, &json[1..]].concat()
        }
        _ if ["", "null"].contains(&preferred) => other.into(),
        _ => preferred.into(),
    }
}

impl Filling {
    /// Whether the do of this step is a poll by now.
    pub fn is_polled(&self, branch: Index) -> bool {
        self.polled.iter().any(|(at, _)| *at == branch)
    }

    /// Whether this call of a step goes to the `Location` of the step's first response.
    pub(crate) fn needs_location(&self, branch: Index, call: &Call) -> bool {
        self.names.get(usize::from(branch)).is_some_and(|step| reads_location(&call.path, step))
    }

    /// The poll that replaces one to the `Location`, if the job has an address of its own.
    pub(super) fn poll_of_operation(&self, verb: Verb, branch: Index, poll: &Call) -> Option<Call> {
        let (step, _) = self.first_response(branch).filter(|_| verb == Verb::Do)?;
        Placeholder::whole(&poll.path).filter(|it| it.is_location())?;
        let name = reads_location(&poll.path, step).then_some(response_name(step))?;
        let (_, response) = self.outputs.iter().find(|(of, _)| *of == name)?;
        let fields: Fields<'_> = serde_json::from_str(&response.0).ok()?;
        let path: String = serde_json::from_str(fields.get(OPERATION)?.get()).ok()?;
        Some(Call { path: escape(&path), ..poll.clone() })
    }

    /// Whether its delivery is the `undo` of a wait, whose response is judged as an undo's.
    pub(crate) fn undoes_signal(&self) -> bool {
        self.plan.terms.unused_signal.is_some()
    }

    /// The run's input, as JSON; empty for none.
    pub fn input(&self) -> &str {
        &self.plan.terms.input
    }

    /// Whether the step is never given up, because it is the point of no return or follows it.
    pub(crate) fn must_succeed(&self, branch: Index) -> bool {
        let follows = |point| point == branch || self.plan.followers(point).any(|it| it == branch);
        self.plan.no_return().is_some_and(follows)
    }

    /// The rules of the call that is made now.
    pub fn responses(&self, verb: Verb, branch: Index) -> Option<&Responses> {
        self.template(verb, branch)?.responses.as_deref()
    }

    /// The name of a step that is polled, and the body of its first response.
    pub(super) fn first_response(&self, branch: Index) -> Option<(&str, &str)> {
        let (_, first) = self.polled.iter().find(|(at, _)| *at == branch)?;
        Some((self.names.get(usize::from(branch))?, first))
    }

    /// The output of a step whose last poll gave `last`.
    pub(crate) fn polled_output(&self, branch: Index, last: &Proof) -> Proof {
        let first = self.polled.iter().find(|(at, _)| *at == branch);
        Proof(merged(&last.0, first.map_or("", |(_, first)| first)))
    }

    /// Whether all later calls and conditions are the same with `other` in place of an output.
    pub(crate) fn can_replace_output(&self, branch: Index, output: &str, other: &str) -> bool {
        // A branch that is added later may use any value.
        !self.plan.terms.open
            && self.names.get(usize::from(branch)).is_none_or(|name| {
                // Later steps see an item's output in a list, so their paths do not fit it.
                let is_item_used = self.item.is_some() && self.is_used(branch);
                !is_item_used && reads_the_same(&self.plan, name, [output, other])
            })
    }

    /// What is to be recorded of the response to a do or try: what the plan uses, and with
    /// `begins_polling` the body. Empty if that is nothing.
    pub(crate) fn response_values(
        &self,
        branch: Index,
        response: &ServiceResponse<'_>,
        begins_polling: bool,
    ) -> Proof {
        let is_used =
            || self.item.is_none() && self.is_used(branch) && may_use_responses(&self.plan);
        let Some(name) =
            self.names.get(usize::from(branch)).filter(|_| is_used() || begins_polling)
        else {
            return Proof::default();
        };
        let used = PlanReads::in_plan(&self.plan);
        let paths = Vec::from_iter(used.response_reads(name).map(|read| &read.path));
        if paths.is_empty() && !begins_polling {
            return Proof::default();
        }
        let named = paths.iter().filter(|path| path[0] == "headers").filter_map(|path| path.get(1));
        let headers = kept_headers(&response.headers(), named);
        let status = response.status();
        let location = response.location();
        let mut values = json!({ "status": status, "location": location, "headers": headers });
        // Beside a `Location`, nothing tells which of the two the poll's rules were written for.
        if begins_polling
            && let Some(operation) = response.operation_location()
            && !response.headers().contains_key("location")
        {
            values[OPERATION] = operation.into();
        }
        let mut values = values.to_string();
        if begins_polling || paths.iter().any(|path| path[0] == "body") {
            // As text, so that no digit is lost.
            let Proof(body) = self.output(branch, Proof(response.body()));
            values.pop();
            values.extend([",\"body\":", if body.is_empty() { "null" } else { &body }, "}"]);
        }
        Proof(values)
    }
}
