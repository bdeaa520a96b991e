//! Reads and writes *starts*: deliveries with which one transaction starts a saga. A start may be
//! delivered long after it was added, so its *terms*, such as the saga's version and the token's
//! scope, are fixed when it is added. The API writes the terms, and the resource `sagas` reads them
//! at the delivery.
//!
//! The terms are a header of the planned call, so the log needs no field for them. A request can
//! give a start no header of its own choice, and no view shows its headers.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
};

use handfast_core::{
    plan::{Call, Planned, Terms},
    rules::Rules,
    transaction::{Branch, Known},
    vote::Proof,
    work::Work,
};
use handfast_node_base::{
    platform::scope::Scope,
    problem::{Problem, codes},
    template,
};
use handfast_saga::{REASON, START};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};
use serde_json::{Value as Json, json};
use sha2::{Digest as _, Sha256};

use super::{
    checks::hex,
    filling::other_values,
    items,
    messages::{Values, is_wanted},
    requests::Begin,
};

/// The method of the call that carries out the request of an outbox row.
pub const OUTBOX: &str = "OUTBOX";
/// The label of a transaction that keeps a row which the node took in the lost period of its log.
pub const LOST_ROW: &str = "lost_row";
/// The method of the call that shows an unused signal to an operator. It is always stuck, with its
/// body as the reason.
pub(crate) const SIGNAL: &str = "SIGNAL";
/// The header with the [`StartTerms`]. They are JSON in hexadecimal, which is never a template.
const TERMS: &str = "start-terms";
/// The beginning of the order key that a start gets from the locks of its run.
const LOCKS_KEY: &str = "@locks:";
/// The header with the prefix of the route whose responses the caller's SDK marks.
pub(super) const MARKED_ROUTE: &str = "start-route";

/// The values that are fixed when a start is added, so that a later deployment changes nothing.
#[derive(Clone, Debug, Serialize, Deserialize)]
pub struct StartTerms {
    /// The version of the saga that the run uses.
    pub version: u32,
    /// Whether another version was the last one then.
    pub is_older: bool,
    /// The length of the chain of starts that ends with this one. The delivery sets it back to 1 if
    /// its transaction has waited.
    pub depth: u32,
    /// The scope of the token that has added the start.
    pub scope: Scope,
}

impl StartTerms {
    pub(crate) fn of(call: &Call) -> Option<Self> {
        let text = header(call, TERMS)?;
        let byte = |at: usize| u8::from_str_radix(text.get(at..at + 2)?, 16).ok();
        let bytes: Option<Vec<u8>> = (0..text.len()).step_by(2).map(byte).collect();
        serde_json::from_slice(&bytes?).ok()
    }

    pub(crate) fn write_to(&self, work: &mut Work) {
        let Work::Calls(calls) = work else { return };
        let json = serde_json::to_vec(self).expect("text keys only");
        calls.act.headers.retain(|(name, _)| name != TERMS);
        calls.act.headers.push((TERMS.into(), hex(&json)));
    }
}

/// A start whose templates are filled in.
#[derive(Clone, Serialize, Deserialize)]
pub struct SagaStart {
    /// The saga's name, without a version.
    pub saga: String,
    /// The gid of the new run.
    pub gid: String,
    /// As JSON, so that it has the same digits at every node.
    pub input: Option<String>,
    /// The version as the caller has written it.
    pub version: Option<u32>,
    /// Labels that replace the definition's labels of the same names.
    pub labels: wire::Labels,
    /// The prefix of the route whose responses the SDK marks, if there is one.
    pub marked_route: Option<String>,
    /// What was fixed when the start was added.
    pub terms: StartTerms,
}

#[derive(Deserialize)]
struct StartBody {
    gid: Json,
    input: Option<Box<serde_json::value::RawValue>>,
    version: Option<u32>,
    labels: Option<Json>,
}

impl StartBody {
    fn of(call: &Call) -> Result<Self, Problem> {
        serde_json::from_str(&call.body).map_err(|why| bad_start(format!("`do.body`: {why}")))
    }
}

impl SagaStart {
    /// Reads a filled call of the transaction `parent`.
    pub(crate) fn of(call: &Call, parent: &str) -> Result<Self, Problem> {
        let terms = StartTerms::of(call).ok_or_else(|| {
            Problem::new(&codes::WRONG_STATE, "the start was not checked when it was added")
                .cure("Give the branch again with `handfast tx edit`.")
        })?;
        let StartBody { gid, input, version, labels } = StartBody::of(call)?;
        let gid = as_text(gid).ok_or_else(|| bad_start("`do.body.gid` is no text".into()))?;
        if gid == parent {
            return Err(bad_start("`do.body.gid` is the gid of this transaction".into()));
        }
        Ok(Self {
            saga: saga_of(call).into(),
            gid,
            input: input.map(|input| input.get().to_owned()),
            version,
            labels: labels.map(labels_of).transpose()?.unwrap_or_default(),
            marked_route: header(call, MARKED_ROUTE).map(String::from),
            terms,
        })
    }
}

fn bad_start(detail: String) -> Problem {
    Problem::new(&codes::BAD_CALL, detail).cure("Give the run a `gid` of its own, as a text.")
}

/// A string that is only a template has become its value, which may be a number.
fn as_text(value: Json) -> Option<String> {
    match value {
        Json::String(text) => Some(text),
        Json::Number(number) if !number.is_f64() => Some(number.to_string()),
        Json::Bool(truth) => Some(truth.to_string()),
        _ => None,
    }
}

fn labels_of(labels: Json) -> Result<wire::Labels, Problem> {
    let bad = || Problem::new(&codes::BAD_LABEL, "`do.body.labels` is no object of texts");
    let labels: BTreeMap<String, Json> = serde_json::from_value(labels).map_err(|_| bad())?;
    let given = labels.into_iter().filter(|(_, value)| !value.is_null());
    given.map(|(name, value)| Ok((name, as_text(value).ok_or_else(bad)?))).collect()
}

fn header<'a>(call: &'a Call, wanted: &str) -> Option<&'a str> {
    call.headers.iter().find(|(name, _)| name == wanted).map(|(_, value)| value.as_str())
}

/// The call of a branch, if it is a start.
pub(crate) fn start_of(work: &Work) -> Option<&Call> {
    match work {
        Work::Calls(calls) if calls.act.method == START => Some(&calls.act),
        _ => None,
    }
}

pub(crate) fn is_outbox_call(work: &Work) -> bool {
    matches!(work, Work::Calls(calls) if calls.act.method == OUTBOX)
}

impl Begin {
    /// Whether it keeps an outbox row, which only the node's own transactions may.
    pub(crate) fn keeps_outbox_row(&self) -> bool {
        // A row's own delivery has no input, so it cannot pass for such a transaction.
        let is_own = |terms: &Terms| terms.is_from_outbox && !terms.input.is_empty();
        self.terms.as_ref().is_some_and(is_own)
            && matches!(&self.branches[..], [only] if is_outbox_call(&only.planned.work))
    }

    pub(crate) fn keeps_lost_row(&self) -> bool {
        let mut labels = self.terms.iter().flat_map(|terms| &terms.labels);
        self.keeps_outbox_row() && labels.any(|(name, _)| name == LOST_ROW)
    }
}

pub(crate) fn has_starts(begin: &Begin) -> bool {
    begin.branches.iter().any(|branch| start_of(&branch.planned.work).is_some())
}

pub(crate) fn saga_of(start: &Call) -> &str {
    start.path.trim_start_matches('/')
}

pub(crate) fn written_version(start: &Call) -> Option<u32> {
    StartBody::of(start).ok()?.version
}

/// Gives a start whose run needs locks or a slot an order key, so that such runs are queued in the
/// order of the decisions that start them. A start for each item, or after an abort, cannot have
/// one.
pub(crate) fn keep_order_under(locks: &BTreeSet<Arc<str>>, work: &mut Work, rules: Option<&Rules>) {
    let may_have_key = rules.is_none_or(|rules| rules.for_each.is_none() && !rules.on_abort);
    let Work::Calls(calls) = work else { return };
    if may_have_key && !locks.is_empty() && calls.order_key.is_none() {
        let names = serde_json::to_vec(locks).expect("a list of texts");
        calls.order_key = Some(format!("{LOCKS_KEY}{}", hex(&Sha256::digest(names)[..12])));
        calls.leaves_order_if_stuck = true;
    }
}

/// Gives a start the terms of an earlier one, if both name the same saga and version.
pub(crate) fn keep_terms(work: &mut Work, earlier: &Work) {
    if let Some((new, old)) = start_of(work).zip(start_of(earlier))
        && new.path == old.path
        && written_version(new) == written_version(old)
        && let Some(terms) = StartTerms::of(old)
    {
        terms.write_to(work);
        if let (Work::Calls(new), Work::Calls(old)) = (work, earlier)
            && new.order_key.is_none()
            && old.leaves_order_if_stuck
        {
            new.order_key.clone_from(&old.order_key);
            new.leaves_order_if_stuck = true;
        }
    }
}

/// The terms that a start of a restarted run had in its earlier try, if that named the same saga.
pub(crate) fn terms_in_try(branch: &Branch, earlier: &Known) -> Option<StartTerms> {
    let at = earlier.branches.iter().position(|old| old.name == branch.name)?;
    let old = start_of(&earlier.plan.as_ref()?.branches.get(at)?.work)?;
    StartTerms::of(old)
        .filter(|_| start_of(&branch.planned.work).is_some_and(|new| new.path == old.path))
}

/// No view shows the marked route, so an edit that starts the same saga keeps it.
pub(super) fn keep_route(work: &mut Work, earlier: &Call) {
    if let Work::Calls(calls) = work
        && calls.act.method == START
        && calls.act.path == earlier.path
        && header(&calls.act, MARKED_ROUTE).is_none()
        && let Some(route) = header(earlier, MARKED_ROUTE)
    {
        calls.act.headers.push((MARKED_ROUTE.into(), route.into()));
    }
}

/// The filled calls of a start that is known to be made: one, or one for each item. All outputs
/// that it uses must be among the values.
pub(crate) fn filled_starts(
    planned: &Planned,
    rules: Option<&Rules>,
    values: Values<'_>,
) -> Result<Vec<Call>, String> {
    let Work::Calls(calls) = &planned.work else { return Ok(Vec::new()) };
    // An abort brings its reason, and may leave outputs missing.
    let needs_abort = rules.is_some_and(|rules| rules.on_abort)
        && (!planned.uses.is_empty()
            || calls.act.body.split("{{").skip(1).any(|it| it.contains(REASON)));
    if needs_abort || is_wanted(rules, values) != Some(true) {
        return Ok(Vec::new());
    }
    let (input, outputs) = values;
    let fill = |outputs: &[(String, Proof)]| match template::render(&calls.act, input, outputs) {
        Ok(call) => Ok(Some(call)),
        // The value may be one that is not recorded yet, such as a header of a response.
        Err(_) => template::foresee(&calls.act, input, outputs).map(|_| None),
    };
    let Some(for_each) = rules.and_then(|rules| rules.for_each.as_ref()) else {
        return fill(outputs).map(Vec::from_iter);
    };
    let list = items::of(&for_each.list, Some(&**calls), values)?.unwrap_or_default();
    let mut filled = Vec::new();
    for (index, item) in list.iter().enumerate() {
        let mut outputs = outputs.to_vec();
        outputs.extend(items::values(index, item.clone()));
        filled.extend(fill(&outputs)?);
    }
    Ok(filled)
}

/// The output of a start that is done. The log has none for a delivery, so it is derived.
pub(super) fn output(start: &Call, input: &str, parent: &wire::Transaction) -> Option<Json> {
    let output_of = |branch: &wire::BranchView| {
        let json = branch.output_json.clone().or(branch.output.as_ref().map(Json::to_string))?;
        Some((branch.name.clone(), Proof(json)))
    };
    let outputs = parent.branches.iter().filter_map(output_of);
    let outputs = Vec::from_iter(outputs.chain(other_values(&parent.gid, None)));
    let gid = template::text(StartBody::of(start).ok()?.gid.as_str()?, input, &outputs).ok()?;
    Some(json!({ "gid": gid }))
}
