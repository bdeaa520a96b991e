//! Builds and checks the *plan* of a transaction that is more than a plain two-phase commit, such
//! as a saga. The plan has the order of the branches, the outputs that each branch uses, and the
//! *terms* for the whole transaction, such as its deadline and input. Templates are tried with the
//! input now, so that no call turns out to be impossible after other steps are done. `Rules::begin`
//! calls this module, and so do the checks of added and edited branches.

use std::collections::BTreeSet;

use handfast_core::{
    plan::{Ask, Call, Calls, Kind, Planned, Terms},
    transaction::Index,
    vote::Proof,
    work::{Param, Sql, Work},
};
use handfast_node_base::{
    config::BranchContent,
    problem::{Problem, codes},
    template::{check, check_meaning, check_meaning_of_parameters, check_parameters, evaluate},
};
use handfast_saga::{
    Misplaced, Order, WAIT_MS_MAX, check_together, is_plain, known,
    template::{self, Use},
};
use handfast_wire::{self as wire, BeginTransaction, BranchKind, template::Name};
use serde_json::Value as Json;

use super::{Rules, Trace, retry, rules, sql_steps, within};
use crate::model::{items, messages::is_wanted, requests::Begin};

/// The maximum time in which a transaction must be decided.
pub(super) const DEADLINE_MS_MAX: u64 = WAIT_MS_MAX;
/// The default deadline of a transaction that waits for `:commit` or `:abort`.
const DEADLINE_MS: u64 = 60_000;

// Clients check their requests by their own table, which must not drift from the node's limits.
const _: () = {
    use handfast_core::limits as of_core;
    use handfast_saga::labels;
    use handfast_wire::limits as of_clients;

    assert!(of_clients::NAME_BYTES_MAX == of_core::NAME_BYTES_MAX);
    assert!(of_clients::SIGNAL_DATA_BYTES_MAX == of_core::OUTPUT_BYTES_MAX);
    assert!(of_clients::REASON_BYTES_MAX == of_core::REASON_BYTES_MAX);
    assert!(of_clients::LABELS_MAX == labels::LABELS_MAX);
    assert!(of_clients::LABEL_BYTES_MAX == labels::TEXT_BYTES_MAX);
    assert!(of_clients::DELAY_MS_MAX == WAIT_MS_MAX);
};

/// Whether a request needs a plan, because it has more than independent branches that prepare.
pub(super) fn is_needed(request: &BeginTransaction) -> bool {
    let BeginTransaction { open, deadline_ms, input, ask, branches, .. } = request;
    let needs_plan = |branch: &wire::Branch| {
        // Without steps and input, there is nothing that the data of events could name.
        let outputs = || {
            let uses = template::uses(branch);
            branch.events.is_none() && uses.map_or(true, |uses| !uses.is_empty())
        };
        kind(branch) != BranchKind::Prepare
            || !is_plain(branch)
            || branch.attempt.is_some()
            || branch.after.as_ref().is_some_and(|after| !after.is_empty())
            || outputs()
    };
    *open
        || deadline_ms.is_some()
        || input.is_some()
        || ask.is_some()
        || branches.iter().any(needs_plan)
}

pub(super) fn kind(branch: &wire::Branch) -> BranchKind {
    branch.kind.unwrap_or_default()
}

/// The order of branches, if there is a valid one.
pub(super) fn order(branches: &[wire::Branch]) -> Result<Order, Problem> {
    let order = Order::of(branches).map_err(|faults| {
        let fault = faults.first().expect("there is no order for a reason");
        let code = match fault {
            Misplaced::TooMany(_) => codes::TOO_MANY_BRANCHES,
            Misplaced::SameName(_) => codes::DUPLICATE_BRANCH,
            Misplaced::Unknown { .. } => codes::UNKNOWN_AFTER,
            Misplaced::AfterDelivery { .. } => codes::AFTER_DELIVERY,
            Misplaced::Cycle(_) | Misplaced::Unreachable { .. } => codes::CYCLE,
        };
        let problem = Problem::new(&code, fault.to_string());
        match fault.branch() {
            Some(branch) => problem.branch(branch),
            None => problem,
        }
    })?;
    check_together(branches, &order).map_err(rules::problem)?;
    Ok(order)
}

/// Whether a branch is the point of no return, or comes after it.
pub(super) fn must_succeed(branches: &[wire::Branch], at: usize, order: &Order) -> bool {
    let point = branches.iter().position(|branch| branch.no_return);
    point.is_some_and(|point| point == at || order.is_before(point, at))
}

/// A branch with its position in the plan. `input` is [its input](rules::input_for), as JSON.
pub(super) fn planned(
    branches: &[wire::Branch],
    at: usize,
    work: Work,
    order: &Order,
    input: Option<&str>,
) -> Result<Planned, Problem> {
    let branch = &branches[at];
    if has_personal_data(branch) {
        let detail = "`personal` cannot be used in a transaction with services or an input, or in \
                      an open one: the log keeps its request, where it could not be forgotten";
        let cure = "Append the personal data before the transaction, in an event of its own.";
        return Err(Problem::new(&codes::BAD_EVENTS, detail).cure(cure));
    }
    sql_steps::check_texts(branch, branches)?;
    let kind = match kind(branch) {
        BranchKind::Prepare => Kind::Prepare,
        BranchKind::Step => Kind::Step,
        BranchKind::Deliver => Kind::Deliver,
    };
    // A delivery always comes after what is done before the decision, so this is not stored.
    let counts = |before: &usize| {
        kind != Kind::Deliver || self::kind(&branches[*before]) == BranchKind::Deliver
    };
    let (patience, persistence) = retry::patience(branch, must_succeed(branches, at, order))?;
    Ok(Planned {
        kind,
        after: order.before(at).filter(counts).map(index).collect(),
        overtakes_commits: kind == Kind::Deliver
            && branch.after.as_ref().is_some_and(Vec::is_empty),
        uses: uses(branches, at, order, input)?,
        patience,
        persistence,
        work,
        joined_by: None,
    })
}

pub(super) fn has_personal_data(branch: &wire::Branch) -> bool {
    branch.events.iter().flatten().any(|event| !event.personal.is_empty())
}

/// The branches whose outputs a branch uses. Checks that every value is known by then.
pub(super) fn uses(
    branches: &[wire::Branch],
    at: usize,
    order: &Order,
    input: Option<&str>,
) -> Result<Vec<Index>, Problem> {
    let bad = |(field, why)| Problem::new(&codes::BAD_TEMPLATE, format!("`{field}`: {why}"));
    let is_branch = |name: &str| branches.iter().any(|branch| branch.name == name);
    let named = template::uses_among(&branches[at], &is_branch).map_err(bad)?;
    if named.is_empty() && branches[at].poll.is_none() {
        return Ok(Vec::new());
    }
    let input = input.map(|input| serde_json::from_str::<Json>(input).ok());
    // Polls use the first response.
    let mut uses = BTreeSet::from_iter(branches[at].poll.as_ref().map(|_| at));
    for used in &named {
        if used.name.root == Name::INPUT {
            input.iter().try_for_each(|input| check_input(used, input.as_ref()))?;
            continue;
        }
        known(branches, order, at, used).map_err(|(code, why)| {
            let code = match code {
                "no_output" => codes::NO_OUTPUT,
                "used_too_early" => codes::USED_TOO_EARLY,
                _ => codes::UNKNOWN_NAME,
            };
            let Use { field, name, .. } = used;
            Problem::new(&code, format!("`{field}` uses {{{{{name}}}}}, but {why}"))
        })?;
        uses.extend(branches.iter().position(|branch| branch.name == used.name.root));
    }
    Ok(uses.into_iter().map(index).collect())
}

fn check_input(used: &Use<'_>, input: Option<&Json>) -> Result<(), Problem> {
    if used.is_optional || has_value(input, &used.name) {
        return Ok(());
    }
    let Use { field, name, .. } = used;
    let detail = format!("`{field}` uses {{{{{name}}}}}, and the input has no such field");
    Err(Problem::new(&codes::MISSING_INPUT, detail))
}

/// Checks that the outputs that a branch uses exist, as far as this can be known. `outputs` are
/// those that will not change any more, by branch name.
pub(super) fn check_outputs(
    branch: &wire::Branch,
    outputs: &[(String, Proof)],
) -> Result<(), Problem> {
    let has_output = |name: &str| outputs.iter().any(|(branch, _)| branch == name);
    let named = template::uses_among(branch, &has_output).unwrap_or_default();
    // A condition may ask whether a field is there, and decides whether the others are needed.
    let is_needed = |used: &&Use<'_>| {
        let has_other_output = branch.poll.is_some() || branch.for_each.is_some();
        used.name.root != Name::INPUT
            && !used.is_optional
            && !(has_other_output && used.name.root == branch.name)
            && branch.only_if.is_none()
    };
    for Use { field, name, .. } in named.iter().filter(is_needed) {
        let output = outputs.iter().find(|(other, _)| other == name.root);
        let Some((_, Proof(output))) = output else { continue };
        if !has_value(serde_json::from_str(output).ok().as_ref(), name) {
            let detail = format!("`{field}` uses {{{{{name}}}}}, which is missing from the output");
            return Err(Problem::new(&codes::MISSING_OUTPUT, detail));
        }
    }
    Ok(())
}

/// Checks the calls of a branch as they will be made, so that none turns out to be impossible after
/// others are done. `outputs` are the known ones. For any other output, a fitting value is assumed.
pub(super) fn check_calls(
    branch: &wire::Branch,
    work: &Work,
    input: Option<&str>,
    outputs: &[(String, Proof)],
) -> Result<(), Problem> {
    let Some(input) = input else { return Ok(()) };
    check_statements(branch, work, input)?;
    let Work::Calls(calls) = work else { return Ok(()) };
    check_list(branch, calls, input)?;
    if branch.wait || calls.act.sql.is_some() {
        return Ok(());
    }
    // Its condition may be there to skip it if the outputs do not fit. Each item has its own.
    let outputs = if branch.only_if.is_some() || branch.for_each.is_some() { &[] } else { outputs };
    let act = match (&branch.message, &branch.attempt) {
        (Some(_), _) => "message",
        (None, Some(_)) => "try",
        (None, None) => "do",
    };
    let undo = if branch.cancel.is_some() { "cancel" } else { "undo" };
    let confirm = calls.confirm.as_ref().map(|call| ("confirm", call));
    let undo = calls.undo.as_ref().map(|call| (undo, call));
    let poll = calls.poll.as_ref().map(|poll| ("poll", &poll.call));
    let mut all = [Some((act, &calls.act)), confirm, undo, poll].into_iter().flatten();
    all.try_for_each(|(field, call)| check_call(field, call, input, outputs))
}

/// Checks the parameters that are calculated from the input.
fn check_statements(branch: &wire::Branch, work: &Work, input: &str) -> Result<(), Problem> {
    let is_certain = branch.only_if.is_none() && branch.for_each.is_none();
    let check = |field: &str, sql: Option<&Sql>| {
        let checked = sql.filter(|sql| calculates(sql)).map_or(Ok(()), |sql| {
            match is_certain && field != "undo" {
                true => check_parameters(sql, input, &[]),
                // It may never run, so it may lack values.
                false => check_meaning_of_parameters(sql, (input, &[])),
            }
        });
        checked.map_err(|why| Problem::new(&codes::BAD_TEMPLATE, format!("`{field}`: {why}")))
    };
    match work {
        Work::Sql(sql) => check("sql", Some(sql)),
        Work::Calls(calls) => check("do", calls.act.sql.as_deref())
            .and_then(|()| check("undo", calls.undo.as_ref().and_then(|it| it.sql.as_deref()))),
        Work::Keys(_) | Work::Events(_) => Ok(()),
    }
}

/// Whether a parameter is more than a plain name, which [`uses`] has checked.
fn calculates(sql: &Sql) -> bool {
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let mut params = sql.statements.iter().flat_map(|statement| &statement.params);
    params.any(|param| matches!(param, Param::Output(text) if !text.chars().all(is_in_name)))
}

/// Checks the bodies for resources that have a `Content-Type` among their headers.
///
/// # Errors
/// A body of that type cannot hold a value of the input.
pub fn check_bodies(
    begin: &Begin,
    content_type_of: impl Fn(&str) -> Option<String>,
) -> Result<(), Problem> {
    let Some(Terms { input, rules, .. }) = &begin.terms else { return Ok(()) };
    for (at, branch) in (0..).zip(&begin.branches) {
        let Work::Calls(calls) = &branch.planned.work else { continue };
        let Some(content_type) = content_type_of(&branch.resource) else { continue };
        let rules = rules.iter().find(|(of, _)| *of == at).map(|(_, rules)| rules);
        if is_wanted(rules, (input, &[])) == Some(false) {
            continue;
        }
        for call in calls.all() {
            check_meaning(call, (input, &[]), Some(&content_type)).map_err(|why| {
                uncallable("body", &format!("{} {}", call.method, call.path), why)
                    .branch(&branch.name)
            })?;
        }
    }
    Ok(())
}

/// Checks a list that comes from the input, unless an output may skip its branch.
fn check_list(branch: &wire::Branch, calls: &Calls, input: &str) -> Result<(), Problem> {
    let Some(list) = &branch.for_each else { return Ok(()) };
    let is_wanted = branch.only_if.as_ref().is_none_or(|it| evaluate(it, input, &[]) == Ok(true));
    match is_wanted.then(|| items::of(list, Some(calls), (input, &[]))) {
        Some(Err(why)) => Err(Problem::new(&codes::BAD_LIST, why)),
        Some(Ok(_)) | None => Ok(()),
    }
}

fn check_call(
    field: &str,
    call: &Call,
    input: &str,
    outputs: &[(String, Proof)],
) -> Result<(), Problem> {
    let line = || format!("{} {}", call.method, call.path);
    check(call, input, outputs).map_err(|why| uncallable(field, &line(), why))
}

fn uncallable(field: &str, text: &str, why: String) -> Problem {
    let detail = format!("`{field}`, {text:?}, cannot be called with these values: {why}");
    let cure = "Send other values, or change the call. A body in JSON takes any text.";
    Problem::new(&codes::BAD_CALL, detail).cure(cure)
}

fn has_value(value: Option<&Json>, name: &Name<'_>) -> bool {
    value.and_then(|value| name.value_in(value)).is_some()
}

pub(super) fn index(at: usize) -> Index {
    Index::try_from(at).expect("there are at most 64 branches")
}

impl Rules {
    /// The terms of the whole plan.
    pub(super) fn terms(
        &self,
        request: &BeginTransaction,
        timeout_ms: u64,
        trace: &Trace,
        now_ms: u64,
    ) -> Result<Terms, Problem> {
        if !request.decide.is_log() {
            let detail =
                "steps, deliveries, reservations and open transactions are decided by `log`";
            return Err(Problem::new(&codes::DECIDE_UNSUPPORTED, detail));
        }
        let BeginTransaction { open, hold, .. } = *request;
        let waits = (open || hold).then_some(DEADLINE_MS);
        let deadline_ms = within("deadline", request.deadline_ms, DEADLINE_MS_MAX)?.or(waits);
        Ok(Terms {
            open,
            hold,
            timeout_ms,
            deadline_ms: deadline_ms.map(|ms| now_ms.saturating_add(ms)),
            ask: request.ask.as_ref().map(|ask| self.ask(ask, request)).transpose()?,
            input: input(request)?,
            saga: None,
            trace: trace.parent.clone(),
            trace_state: trace.state.clone(),
            rules: rules::of_all(request)?,
            serializable: request.isolation == Some(wire::TransactionIsolation::Serializable),
            ticket_hash: String::new(),
            strict_values: true,
            has_uuid_keys: false,
            pausing_steps: Vec::new(),
            pausing_at_faults: Vec::new(),
            releases_locks_early: false,
            labels: Vec::new(),
            restart: None,
            has_starter: false,
            queue: None,
            queue_key: None,
            is_from_outbox: false,
            parent: None,
            unused_signal: None,
        })
    }

    fn ask(&self, ask: &wire::Ask, request: &BeginTransaction) -> Result<Box<Ask>, Problem> {
        let wrong = |detail: &str| Err(Problem::new(&codes::BAD_ASK, detail));
        if !request.open {
            return wrong(
                "`ask` needs `open`: other transactions do not wait for a commit or an abort",
            );
        }
        check_asking(&request.branches)?;
        match self.resources.get(&ask.resource) {
            None => return Err(self.unknown_resource(&ask.resource)),
            Some(BranchContent::Service) if !self.brokers.contains_key(&ask.resource) => {}
            Some(_) => return wrong("only a service can be asked"),
        }
        let asks = wire::Branch { act: Some(ask.call.clone()), ..wire::Branch::default() };
        let named = template::uses(&asks)
            .map_err(|(_, why)| Problem::new(&codes::BAD_TEMPLATE, format!("`ask`: {why}")))?;
        if named.iter().any(|used| ![Name::INPUT, template::GID].contains(&used.name.root)) {
            return wrong("its call may use the input and nothing else");
        }
        handfast_saga::responses::check_all_rules(&asks).map_err(rules::problem)?;
        let inputs = named.into_iter().filter(|used| used.name.root == Name::INPUT);
        let mut inputs = inputs.map(|used| Use { field: "ask", ..used });
        inputs.try_for_each(|used| check_input(&used, request.input.as_ref()))?;
        let mut call = self.call("ask", &ask.call)?;
        if let Some(written) = written_field(request, &["ask", "call"]) {
            crate::model::digits::restore_in_call(&mut call, written);
        }
        let input = request.input.as_ref().map(Json::to_string).unwrap_or_default();
        check_call("ask", &call, &input, &[])?;
        Ok(Ask { resource: ask.resource.clone(), call }.into())
    }
}

/// When `ask` is answered, the transaction continues by itself. If a branch then failed to prepare,
/// no caller would be there to run the transaction again.
pub(super) fn check_asking(branches: &[wire::Branch]) -> Result<(), Problem> {
    match branches.iter().find(|branch| kind(branch) == BranchKind::Prepare) {
        None => Ok(()),
        Some(branch) => {
            let detail = "`ask` goes with steps and deliveries: a branch that prepares may fail \
                          after the caller's own transaction has committed";
            Err(Problem::new(&codes::BAD_ASK, detail).branch(&branch.name))
        }
    }
}

/// A part of a request as it was written, if reading the request has changed a number.
pub(super) fn written_field<'a>(request: &'a BeginTransaction, names: &[&str]) -> Option<&'a str> {
    handfast_saga::digits::field(request.written.as_ref()?.text(), names)
}

/// Checks the input, and returns it as JSON.
fn input(request: &BeginTransaction) -> Result<String, Problem> {
    let Some(input) = &request.input else { return Ok(String::new()) };
    let bytes_max = handfast_wire::limits::INPUT_BYTES_MAX;
    let bad = |detail: String| Err(Problem::new(&codes::BAD_INPUT, detail));
    if !input.is_object() {
        return bad("`input` is not an object".into());
    }
    let mut text = input.to_string();
    if let Some(written) = written_field(request, &["input"]) {
        text = handfast_saga::digits::restored(&text, written);
    }
    match text.len() {
        length if length <= bytes_max => Ok(text),
        length => bad(format!("`input` has {length} bytes; the limit is {bytes_max}")),
    }
}
