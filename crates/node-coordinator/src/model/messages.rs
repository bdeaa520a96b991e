//! Finds the messages in a plan, and checks a step's new output against the later branches that use
//! it. Deliveries and the steps after the point of no return run when the transaction can no longer
//! abort, so a value that they cannot send would leave them stuck. `execution` therefore checks
//! each such output with `NewOutput` as soon as it arrives.

use handfast_core::{
    limits::REASON_BYTES_MAX,
    plan::{Call, Kind, Plan, Planned},
    rules::Rules,
    transaction::{Index, Known, Live, Voted},
    vote::Proof,
    work::Work,
};
use handfast_node_base::{
    problem::{Problem, codes},
    template::{self, PUBLISH, Strictness},
};

use super::{next_try::own_condition, start_deliveries::start_of};

/// The input, and the outputs that exist, by the names of their branches.
pub(crate) type Values<'a> = (&'a str, &'a [(String, Proof)]);

/// The calls of a branch that are messages to a broker or the event store.
pub fn messages_of(work: &Work) -> impl Iterator<Item = &Call> {
    let calls = match work {
        Work::Calls(calls) => [Some(&calls.act), calls.undo.as_ref()],
        Work::Sql(_) | Work::Keys(_) | Work::Events(_) => [None, None],
    };
    calls.into_iter().flatten().filter(|call| call.method == PUBLISH)
}

pub(crate) fn publishes(work: &Work) -> bool {
    messages_of(work).next().is_some()
}

/// Whether it is a delivery without `order_key`. A command has its gid as the key.
pub(crate) fn is_keyless(planned: &Planned) -> bool {
    let has_none = matches!(&planned.work, Work::Calls(calls) if calls.order_key.is_none());
    has_none && planned.kind == Kind::Deliver
}

/// The branches that must be checked with this one's output, because their turn comes too late to
/// abort: starts, deliveries that publish it, and the calls in which it may change its meaning.
fn late_users(plan: &Plan, branch: Index) -> impl Iterator<Item = Index> {
    let users = (0..).zip(&plan.branches).filter(move |(_, it)| it.uses.contains(&branch));
    users.filter_map(move |(at, planned)| {
        let is_delivery = planned.kind == Kind::Deliver;
        let rules = plan.rules(at);
        let follows = |point| plan.followers(point).any(|it| it == at);
        let is_late = is_delivery || plan.no_return().is_some_and(follows);
        let only_if = rules.and_then(|rules| rules.only_if.as_deref());
        let calls = if let Work::Calls(calls) = &planned.work { Some(calls) } else { None };
        let is_at_risk = is_late
            && at != branch
            && rules.is_none_or(|rules| !rules.on_abort)
            && (only_if.is_some_and(template::has_operator_for_amounts)
                || calls.is_some_and(|calls| template::may_change_meaning(&calls.act)));
        let is_start = start_of(&planned.work).is_some() && rules.is_none_or(|it| !it.on_abort);
        (is_at_risk || is_start || is_delivery && publishes(&planned.work)).then_some(at)
    })
}

pub(crate) fn is_output_checked(plan: &Plan, branch: Index) -> bool {
    late_users(plan, branch).next().is_some()
}

/// An output that has just come, with the others that exist.
pub struct NewOutput<'a> {
    known: &'a Known,
    plan: &'a Plan,
    branch: Index,
    outputs: Vec<(String, Proof)>,
}

impl<'a> NewOutput<'a> {
    /// `None` if the branch was done before.
    pub fn of(known: &'a Known, branch: Index, output: &Proof) -> Option<Self> {
        let is_new = known.branches.get(usize::from(branch))?.vote != Voted::Yes;
        let plan = known.plan.as_deref().filter(|_| is_new)?;
        let outputs = (0..).zip(&known.branches).filter_map(|(at, other)| {
            let recorded = || known.output(at).filter(|output| !output.0.is_empty());
            Some((other.name.clone(), if at == branch { output } else { recorded()? }.clone()))
        });
        let outputs = outputs.chain(Strictness::of_run(&plan.terms).as_output()).collect();
        Some(Self { known, plan, branch, outputs })
    }

    /// Why a step pauses whose output has this problem; `None` if the run must abort. Only the
    /// response to a call can be asked for again, and a later reply cannot.
    pub fn reason_to_pause(
        known: &Known,
        live: &Live,
        branch: Index,
        problem: &Problem,
    ) -> Option<String> {
        let pauses = known.kind(branch) == Kind::Step
            && known.rules(branch).is_none_or(|rules| rules.reply_within_ms.is_none())
            && !known.is_past_no_return()
            && known.pauses_at_fault(live, branch);
        pauses.then(|| {
            let mut reason = format!(
                "it is done, but a later branch cannot use its output; let it return another and \
                 retry it, or resolve it as done with an `--output`: {}",
                problem.line()
            );
            reason.truncate(reason.floor_char_boundary(REASON_BYTES_MAX));
            reason
        })
    }

    /// The input and the outputs that templates can use.
    pub fn values(&self) -> Values<'_> {
        (&*self.plan.terms.input, &*self.outputs)
    }

    /// The starts for which this is the last output that they use.
    pub(crate) fn completed_starts(&self) -> Vec<Index> {
        let is_known = |used: &Index| *used == self.branch || self.known.output(*used).is_some();
        let is_complete = |at: &Index| {
            let planned = &self.plan.branches[usize::from(*at)];
            start_of(&planned.work).is_some() && planned.uses.iter().all(is_known)
        };
        late_users(self.plan, self.branch).filter(is_complete).collect()
    }

    /// Checks that the output keeps its meaning in the branches that use it too late to abort.
    /// Returns those that publish it, whose messages are still to be checked.
    pub fn check_users(
        &self,
        content_type_of: impl Fn(&str) -> Option<String>,
    ) -> Result<Vec<(Index, &'a Planned)>, Problem> {
        let known = self.known;
        let plan = self.plan;
        let branch = self.branch;
        let values = self.values();
        let mut messages = Vec::new();
        for at in late_users(plan, branch) {
            let user = &known.branches[usize::from(at)];
            let planned = &plan.branches[usize::from(at)];
            // An output that is still to come may change the value of a condition.
            let is_settled = plan.rules(at).and_then(own_condition).is_none()
                || planned.uses.iter().all(|used| *used == branch || known.output(*used).is_some());
            let unfit = |why| Problem::new(&codes::BAD_CALL, why).branch(&user.name);
            let rules = plan.rules(at).filter(|rules| !rules.on_abort);
            if let Some(only_if) = rules.and_then(|rules| rules.only_if.as_ref()) {
                template::check_meaning_of_condition(only_if, values)
                    .map_err(|why| unfit(format!("`if` cannot be evaluated: {why}")))?;
            }
            if !is_settled || is_wanted(plan.rules(at), values) != Some(true) {
                continue;
            }
            if planned.kind == Kind::Deliver && publishes(&planned.work) {
                messages.push((at, planned));
            } else if let Work::Calls(calls) = &planned.work {
                let resource_type = content_type_of(&user.resource);
                template::check_meaning(&calls.act, values, resource_type.as_deref())
                    .map_err(unfit)?;
            }
        }
        Ok(messages)
    }
}

/// The value of a branch's `if`, as far as it is known.
pub(crate) fn is_wanted(rules: Option<&Rules>, (input, outputs): Values<'_>) -> Option<bool> {
    let Some(only_if) = rules.and_then(own_condition) else { return Some(true) };
    let evaluate = std::panic::AssertUnwindSafe(|| template::evaluate(only_if, input, outputs));
    std::panic::catch_unwind(evaluate).ok()?.ok()
}
