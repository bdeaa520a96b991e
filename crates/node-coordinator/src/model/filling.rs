//! Fills in the templates of a branch's calls and SQL just before they are sent. Templates can use
//! the run's input and the outputs of earlier branches, which exist only at run time. A `Filling`
//! is a copy of these values and of the plan, so that a call can be built away from the partition's
//! thread. `execution` makes one for each attempt, and dry runs and `saga test` use it too.

mod fallbacks;
mod later_calls;
mod responses;
mod retry_waits;

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::BranchId,
    limits::OUTPUT_BYTES_MAX,
    plan::{self, Ask, CallContext, Calls, Kind, Plan, Verb},
    rules::{Rules, Time},
    transaction::{Index, Item, ItemIndex, Known, Transaction, Voted},
    vote::{Proof, Refusal},
    work::{Sql, Work},
};
use handfast_node_base::{
    platform::partition_host::Partition,
    template::{self, CallTerms, Strictness},
};
use handfast_node_features::events::BranchWork;
use handfast_participants::{Absent, Branch, LaterReply, ServiceCall, SqlStep, service::OMITTED};
use handfast_saga::WAIT_MS_MAX;

pub use self::responses::other_values;
pub(crate) use self::responses::{fill_own_call, first_body};
use super::{
    functions::{has_step_in_workers, has_undo_before_fallback},
    items,
    marked_calls::is_function_of,
    messages,
    output_users::{Certainty, first_lack},
    replies::missing_output,
    trace_id::traceparent,
};

/// The least time for which a service is asked to remember a step. It does so that long anyway.
const KEEP_MS_MIN: u64 = 3_600_000;
/// The wait for workers that a barrier's rows outlast. It applies to every saga in workers, so a
/// longer one would multiply the size of their tables.
const WORKER_OUTAGE_MS: u64 = 7 * 24 * 3_600_000;

/// The values that the calls of a branch may use now.
#[derive(Clone, Default)]
pub struct Filling {
    plan: Arc<Plan>,
    /// Outputs, by the names of their branches; then the other values that templates can name.
    outputs: Vec<(String, Proof)>,
    /// The steps whose results are polled, each with the body of its first response.
    polled: Box<[(Index, String)]>,
    /// The names of all branches, if one of them uses an output or has rules.
    names: Vec<String>,
    /// The branches that were skipped, and the waits that ended without a signal.
    null_outputs: Box<[Index]>,
    /// The branches with an output or a response of which a part was too long to be kept.
    partial_outputs: Box<[Index]>,
    /// The refused steps whose undo before their fallback may have begun.
    undone_before_fallback: Box<[Index]>,
    is_undecided: bool,
    cannot_abort: bool,
    /// The call undoes a SQL step that is recorded as done.
    is_known_done: bool,
    /// The item that is called, if the branch has a list.
    item: Option<ItemIndex>,
    attempt: u32,
    /// The least wait after this attempt, if it fails.
    least_wait_ms: u32,
    is_early: bool,
    is_repeated: bool,
}

/// Whether a run is decided, or its point of no return is done and so can no longer be refused.
fn cannot_abort(known: &Known) -> bool {
    let point = known.plan.as_ref().and_then(|plan| plan.no_return());
    let is_done = |at: Index| known.branches[usize::from(at)].vote == Voted::Yes;
    known.decision.is_some() || point.is_some_and(is_done) && known.is_past_no_return()
}

/// Marks the outputs of `for_each` branches that were too long for the log. They must not pass for
/// null, which is the output of a skipped branch.
fn mark_too_long_lists(outputs: &mut Vec<(Index, Proof)>, known: &Known, plan: &Plan) {
    for (at, _) in plan.terms.rules.iter().filter(|(_, rules)| rules.for_each.is_some()) {
        if known.output(*at).is_none() && items::has_too_long_outputs(known, *at) {
            outputs.retain(|(of, _)| of != at);
            outputs.push((*at, Proof(OMITTED.into())));
        }
    }
}

impl Filling {
    /// Reads the names of the branches from the transaction's recorded state in the partition.
    pub(crate) fn new(partition: &Partition<Transaction>, gid: &str, context: CallContext) -> Self {
        let uses_none = context.plan.branches.iter().all(|branch| branch.uses.is_empty());
        let known = match uses_none && !context.plan.has_rules() {
            true => None,
            false => partition.machine(gid).and_then(|(saved, _)| saved.known.as_ref()),
        };
        Self::of(gid, known, context)
    }

    /// `known` is the recorded state of the transaction. It names the branches, so without it there
    /// are no outputs.
    pub fn of(gid: &str, known: Option<&Known>, context: CallContext) -> Self {
        let CallContext { plan, mut outputs, attempt, is_early, is_repeated } = context;
        let all = || (0..).zip(&plan.branches).map(|(at, _): (Index, _)| at);
        let is_null = |at: &Index| known.is_some_and(|known| known.has_null_output(*at));
        let null_outputs: Box<[_]> = all().filter(is_null).collect();
        if let Some(known) = known.filter(|_| plan.terms.strict_values) {
            mark_too_long_lists(&mut outputs, known, &plan);
        }
        let is_partial = |at: &Index| {
            known.is_some_and(|known| known.has_partial_output(*at))
                || outputs.iter().any(|(of, output)| of == at && output.is_partial())
        };
        let partial_outputs: Box<[_]> = all().filter(is_partial).collect();
        let is_undone = |at: &Index| known.is_some_and(|it| has_undo_before_fallback(it, *at));
        let undone_before_fallback = all().filter(is_undone).collect();
        // The point of no return checks all later branches, with the outputs that they use.
        if null_outputs.len() + partial_outputs.len() > 0 && plan.no_return().is_some() {
            let output = |at: Index| {
                let not_kept = || partial_outputs.contains(&at).then(Proof::default);
                Some((at, known?.output(at).cloned().or_else(not_kept)?))
            };
            let others = all().filter(|at| outputs.iter().all(|(used, _)| used != at));
            let others: Vec<_> = others.filter_map(output).collect();
            outputs.extend(others);
        }
        let named = |(branch, output): (Index, Proof)| {
            Some((known?.branches.get(usize::from(branch))?.name.clone(), output))
        };
        let mut outputs: Vec<_> = outputs.into_iter().filter_map(named).collect();
        if let Some(known) = known {
            items::mark_partial_lists(&mut outputs, known, &plan);
        }
        outputs.extend(responses::other_values(gid, known));
        outputs.extend(Strictness::of_run(&plan.terms).as_output());
        let names = known.iter().flat_map(|known| &known.branches);
        let names = names.map(|branch| branch.name.clone()).collect();
        let is_undecided = known.is_some_and(|known| known.decision.is_none());
        Self {
            plan,
            outputs,
            polled: known.map(responses::polled).unwrap_or_default(),
            names,
            null_outputs,
            partial_outputs,
            undone_before_fallback,
            is_undecided,
            cannot_abort: known.is_some_and(cannot_abort),
            is_known_done: false,
            item: None,
            attempt,
            least_wait_ms: 0,
            is_early,
            is_repeated,
        }
    }

    /// The values for evaluating the rules of a branch whose turn has come.
    pub(super) fn for_rules(plan: Plan, mut outputs: Vec<(String, Proof)>) -> Self {
        outputs.extend(Strictness::of_run(&plan.terms).as_output());
        Self { plan: Arc::new(plan), outputs, ..Self::default() }
    }

    /// Adds the values that only one branch sees, or only one of its items.
    pub fn at(mut self, known: Option<&Known>, branch: Index, item: Option<Item>) -> Self {
        let Some(known) = known else { return self };
        let step = &known.branches[usize::from(branch)];
        // Also if an operator declared it. An undo that finds no mark must not pass for done then.
        self.is_known_done = step.vote == Voted::Yes;
        if known.is_on_abort(branch) {
            fallbacks::add_nulls(&mut self.outputs, known);
        }
        if let Some(Item { index, value, output, .. }) = item {
            (self.item, self.is_known_done) = (Some(index), output.is_some());
            self.outputs.retain(|(name, _)| *name != step.name);
            self.outputs.extend(output.map(|output| (step.name.clone(), output)));
            self.outputs.extend(items::values(index.into(), value));
        }
        self
    }

    pub(crate) fn strictness(&self) -> Strictness {
        Strictness::among(&self.outputs)
    }

    /// Whether an earlier attempt of this call may have arrived, and has had no final answer.
    pub(crate) fn is_repeated(&self) -> bool {
        self.is_repeated
    }

    pub(crate) fn has_undo_before_fallback(&self, branch: Index) -> bool {
        self.undone_before_fallback.contains(&branch)
    }

    /// The position of the call's item, if the branch has `for_each`.
    pub fn item(&self) -> Option<ItemIndex> {
        self.item
    }

    /// The items of a branch; `None` if it has no list, or that needs an output that is not there.
    pub(super) fn items(&self, branch: Index) -> Result<Option<Arc<[Proof]>>, String> {
        let Some(for_each) = self.rules(branch).and_then(|rules| rules.for_each.as_ref()) else {
            return Ok(None);
        };
        items::of(&for_each.list, self.calls(branch), (&self.plan.terms.input, &self.outputs))
    }

    pub(crate) fn rules(&self, branch: Index) -> Option<&Rules> {
        self.plan.rules(branch)
    }

    /// The run's saga, as `name@version`.
    pub(crate) fn saga(&self) -> Option<&str> {
        self.plan.terms.saga.as_deref()
    }

    /// Whether another branch uses the output of this one.
    pub fn is_used(&self, branch: Index) -> bool {
        self.plan.branches.iter().any(|planned| planned.uses.contains(&branch))
    }

    /// The value of a condition.
    pub(crate) fn evaluate(&self, expression: &str) -> Result<bool, String> {
        template::evaluate(expression, &self.plan.terms.input, &self.outputs)
    }

    /// Whether the output of this branch is checked for calls that come too late to abort.
    pub fn is_output_checked(&self, branch: Index) -> bool {
        self.item.is_none() && messages::is_output_checked(&self.plan, branch)
    }

    /// A short text, with its templates filled in.
    pub(crate) fn text(&self, text: &str) -> Result<String, Refusal> {
        template::text(text, &self.plan.terms.input, &self.outputs).map_err(missing_output)
    }

    /// The header that tells a service how much later an undo may come, because the run waits. A
    /// barrier (the service's deduplication table) that had forgotten the step by then would undo
    /// nothing.
    pub(crate) fn keep_header(
        &self,
        verb: Verb,
        now_ms: impl FnOnce() -> u64,
    ) -> Option<(String, String)> {
        let terms = &self.plan.terms;
        let outlasts_outages = !terms.pausing_steps.is_empty() || has_step_in_workers(&self.plan);
        let may_wait = self.plan.has_rules() || terms.open || terms.hold || outlasts_outages;
        if !may_wait || !matches!(verb, Verb::Do | Verb::Try) {
            return None;
        }
        let longest_ms = |(at, rules): &(Index, Rules)| match &rules.time {
            _ if self.plan.kind(*at) == Kind::Deliver => 0,
            Some(Time::AfterMs(ms)) => *ms,
            Some(Time::Until(_)) => WAIT_MS_MAX,
            None if rules.signal.is_some() => WAIT_MS_MAX,
            // Both its do and its undo may take so long.
            None => 2 * rules.reply_within_ms.unwrap_or(0),
        };
        // Only the deadline limits the wait for a caller, an operator or a worker.
        let for_others_ms = match terms.deadline_ms {
            Some(at_ms) if terms.open || terms.hold || outlasts_outages => {
                at_ms.saturating_sub(now_ms())
            }
            None if !terms.pausing_steps.is_empty() => WAIT_MS_MAX,
            None if outlasts_outages => WORKER_OUTAGE_MS,
            _ => 0,
        };
        let keep_ms = for_others_ms + terms.rules.iter().map(longest_ms).sum::<u64>();
        (keep_ms >= KEEP_MS_MIN).then(|| ("handfast-keep-ms".into(), keep_ms.to_string()))
    }

    /// What the service must know if it may accept this call and reply later.
    pub fn later_reply(&self, verb: Verb, branch: Index) -> Option<LaterReply> {
        let within_ms = self.plan.reply_within_ms(branch).filter(|_| verb != Verb::Ask)?;
        Some(LaterReply { branch: self.names.get(usize::from(branch))?.clone(), within_ms })
    }

    /// The calls of a branch, if it has any.
    pub fn calls(&self, branch: Index) -> Option<&Calls> {
        match &self.plan.branches.get(usize::from(branch))?.work {
            Work::Calls(calls) => Some(calls),
            Work::Sql(_) | Work::Keys(_) | Work::Events(_) => None,
        }
    }

    /// The saga, as `NAME@VERSION`, if this call goes to one of its functions.
    pub(crate) fn saga_of_function(&self, verb: Verb, branch: Index) -> Option<&str> {
        let saga = self.plan.terms.saga.as_deref()?;
        is_function_of(self.template(verb, branch)?, saga).then_some(saga)
    }

    /// The call as the plan has it, with its templates not yet filled in.
    pub(crate) fn template(&self, verb: Verb, branch: Index) -> Option<&plan::Call> {
        match verb {
            Verb::Do if self.is_polled(branch) => Some(&self.calls(branch)?.poll.as_ref()?.call),
            Verb::Do | Verb::Deliver | Verb::Try => self.calls(branch).map(|calls| &calls.act),
            Verb::Undo | Verb::Cancel => self.calls(branch)?.undo.as_ref(),
            Verb::Confirm => self.calls(branch)?.confirm.as_ref(),
            Verb::Ask => self.plan.terms.ask.as_ref().map(|ask| &ask.call),
        }
    }

    /// The call, with its templates filled in.
    pub(crate) fn call(
        &self,
        verb: Verb,
        branch: Index,
        as_texts: bool,
    ) -> Result<plan::Call, Refusal> {
        self.call_with_type(verb, branch, as_texts, None)
    }

    /// As [`Self::call`], at a resource that may have a `Content-Type` among its headers.
    pub fn call_with_type(
        &self,
        verb: Verb,
        branch: Index,
        as_texts: bool,
        resource_type: Option<&str>,
    ) -> Result<plan::Call, Refusal> {
        if matches!(verb, Verb::Do | Verb::Try) && !self.is_polled(branch) {
            self.check_later_calls(branch)?;
            self.check_values_of_later_calls(branch, resource_type)?;
        }
        let call = self.template(verb, branch);
        let call = call.ok_or_else(|| missing_output("the plan has no such call".into()))?;
        if let Some(sql) = call.sql.clone() {
            let sql = Some(self.filled_sql(*sql, as_texts)?.into());
            return Ok(plan::Call { sql, ..plan::Call::default() });
        }
        let at_operation = self.poll_of_operation(verb, branch, call);
        let call = at_operation.as_ref().unwrap_or(call);
        let input = &*self.plan.terms.input;
        let cannot_abort = self.cannot_abort || matches!(verb, Verb::Undo | Verb::Cancel);
        let terms = CallTerms { resource_type, cannot_abort };
        let fill = |outputs: &[_]| template::render_with(call, (input, outputs), terms);
        fill_own_call(verb, self.first_response(branch), &self.outputs, fill)
            .map_err(|error| missing_output(error.into()))
    }

    /// The output to record for the answer of a branch.
    pub fn output(&self, branch: Index, answer: Proof) -> Proof {
        if answer.0.len() <= OUTPUT_BYTES_MAX {
            return answer;
        }
        let name = self.names.get(usize::from(branch)).map_or("", String::as_str);
        Proof(template::shorten(&answer.0, name, &self.plan))
    }

    /// Why a step that can pause should do so, although it is done with this shortened output.
    pub fn reason_to_pause(&self, branch: Index, output: &Proof) -> Option<String> {
        let may_pause = self.plan.terms.pauses_at_fault(branch) && self.item.is_none();
        if !may_pause || !output.is_partial() {
            return None;
        }
        let mut outputs = self.outputs.clone();
        outputs.push((self.names.get(usize::from(branch))?.clone(), output.clone()));
        let lack = first_lack(&self.plan, &self.names, branch, &outputs, Certainty::Certain)?;
        Some(format!(
            "it is done, but its output is longer than {OUTPUT_BYTES_MAX} bytes or was blanked, \
             and {lack}; let it return less and retry it, or resolve it as done with a shorter \
             `--output`"
        ))
    }

    /// Adds to a refusal which service was asked, and by which call, whether the caller's local
    /// transaction committed.
    pub(crate) fn asked_back(&self, refusal: Refusal) -> Refusal {
        let Some(Ask { resource, call }) = self.plan.terms.ask.as_deref() else { return refusal };
        let plan::Call { method, path, .. } = call;
        let said = &refusal.message;
        let message = format!(
            "{resource} was asked `{method} {path}` whether its caller's local transaction \
             committed, and it never will: {said}"
        );
        Refusal { message, ..refusal }
    }

    /// The work of a branch that prepares, with the values that it uses.
    pub fn work(&self, work: Work, as_texts: bool) -> Result<Work, Refusal> {
        Ok(match work {
            Work::Sql(sql) => Work::Sql(self.sql(sql, as_texts)?),
            Work::Events(append) if append.contains("{{") => Work::Events(self.events(&append)?),
            work => work,
        })
    }

    fn events(&self, append: &str) -> Result<String, Refusal> {
        let filled = || {
            let mut append: BranchWork = serde_json::from_str(append).map_err(unreadable_events)?;
            template::fill_events(&mut append.events, &self.plan.terms.input, &self.outputs)?;
            serde_json::to_string(&append).map_err(unreadable_events)
        };
        filled().map_err(missing_output)
    }

    /// The statements, with the outputs of other branches as parameters.
    pub(crate) fn sql(&self, sql: Sql, as_texts: bool) -> Result<Sql, Refusal> {
        self.filled_sql(sql, as_texts)
    }

    fn filled_sql(&self, mut sql: Sql, as_texts: bool) -> Result<Sql, Refusal> {
        let has_rows = |name: &str| {
            let mut branches = self.names.iter().zip(&self.plan.branches);
            branches.find(|(other, _)| *other == name).is_some_and(|(_, planned)| {
                match &planned.work {
                    Work::Calls(calls) => calls.act.sql.is_some(),
                    work => matches!(work, Work::Sql(_)),
                }
            })
        };
        let values = (&*self.plan.terms.input, &*self.outputs);
        template::fill_from_rows(&mut sql, values, as_texts, has_rows)
            .map_err(|error| missing_output(error.into()))?;
        Ok(sql)
    }

    /// One attempt of a SQL step or delivery. `epoch` is that of this start of the node.
    pub(crate) fn sql_step(
        &self,
        branch: Branch,
        verb: Verb,
        sql: Sql,
        (within, epoch): (Duration, u32),
    ) -> SqlStep {
        let BranchId { run, index, .. } = branch.id;
        // From the point of no return on, a step that is refused in a repeat is tried again.
        let point = self.plan.no_return();
        let precedes_no_return =
            point.is_none_or(|at| at != index && self.plan.followers(at).all(|it| it != index));
        let is_repeated = self.is_repeated || run.epoch < epoch;
        let mut step = SqlStep::new(branch, verb, sql, within);
        step.refusal_is_final = verb == Verb::Do && is_repeated && precedes_no_return;
        step.pauses_at_fault = self.plan.terms.pauses_at_fault(index);
        (step.is_known_done, step.item) = (verb == Verb::Undo && self.is_known_done, self.item);
        step
    }

    /// One attempt of a filled call to a service. `epoch` is that of this start of the node.
    pub fn service_call(
        &self,
        gid: &str,
        branch: BranchId,
        verb: Verb,
        call: plan::Call,
        (within, epoch): (Duration, u32),
    ) -> ServiceCall {
        let absent = match self.calls(branch.index) {
            Some(calls) if calls.absent_is_undone && self.is_early => Absent::TooEarly,
            Some(calls) if calls.absent_is_undone => Absent::Undone,
            _ => Absent::Nonsense,
        };
        let trace = match &*self.plan.terms.trace {
            "" => traceparent(gid, &branch),
            callers => callers.into(),
        };
        // This process does not know which calls an earlier start of the node has made.
        let is_act = matches!(verb, Verb::Do | Verb::Try);
        let is_repeated = self.is_repeated || !is_act && branch.run.epoch < epoch;
        let mut call = ServiceCall {
            gid: self.plan.terms.gid_in_calls(gid).into(),
            branch,
            verb,
            attempt: self.attempt,
            call,
            trace,
            trace_state: self.plan.terms.trace_state.clone(),
            within,
            absent,
            is_repeated,
            has_uuid_key: self.plan.terms.has_uuid_keys,
        };
        self.item.into_iter().for_each(|item| call.set_item(item));
        call
    }
}

fn unreadable_events(error: serde_json::Error) -> String {
    format!("the events cannot be read: {error}")
}
