//! Converts the state of one branch into the API's `BranchView`. It shows an operator how far the
//! branch has come, what it last answered, and which calls it makes. The values of headers are left
//! out, because they may be secrets. `view.rs` calls it for each branch of a transaction.

use handfast_core::{
    plan::{Call, Calls, Kind, Plan, Verb},
    transaction::{BranchState, Index, Known, Live, NotDone, Progress, Voter},
    vote::{Proof, Vote},
    work::Work,
};
use handfast_node_base::platform::stored_texts::{self, FailureKind};
use handfast_wire::{self as wire, BranchKind, BranchView, CallView, Transaction};

use crate::model::{
    checks::described_responses,
    functions::is_in_workers,
    start_deliveries::{self, start_of},
};

/// A branch of a run without records.
pub(super) fn voting(voter: &Voter, id: String) -> BranchView {
    bare(&voter.name, &voter.resource, id, BranchState::voted(voter.vote.as_ref()))
}

/// A branch of a run with records.
pub(super) fn known(known: &Known, live: &Live, at: Index, id: String) -> BranchView {
    let branch = &known.branches[usize::from(at)];
    let mut view = bare(&branch.name, &branch.resource, id, known.branch_state(live, at));
    // The only unsent call of a function is one that has waited for a worker.
    let attempts = |it: &Progress| if is_in_workers(known, at) { it.tries } else { it.calls() };
    view.attempts = live.progress.get(usize::from(at)).map_or(0, attempts);
    view.session = known.is_session(at);
    let holds_up_decision = known.is_paused(at) && known.decision.is_none();
    view.waits_for = holds_up_decision.then(|| BranchView::OPERATOR.into());
    let answer = known.last_answer(live, at);
    view.last_answer = answer.map(String::from);
    let is_at_rules = known.rules(at).is_some_and(|it| branch.is_stuck_at_rules(it));
    let is_call_at_fault = known.is_paused_at_fault(at) && !is_at_rules;
    let lack = answer.filter(|_| is_call_at_fault).and_then(|it| FailureKind::Lack.read(it));
    view.not_called =
        answer.and_then(|it| FailureKind::NotCalled.read(it)).or(lack).map(String::from);
    if let Some(plan) = &known.plan {
        let voted = match live.voting.as_ref().and_then(|voting| voting.vote(at)) {
            Some(Vote::Yes(proof)) => Some(proof),
            _ => None,
        };
        add_plan_fields(&mut view, known, plan, at);
        if let Some(rules) = plan.rules(at) {
            super::rules::add(&mut view, known, at, rules);
            view.items = super::items::view(known, live, at, &view.id);
            let answer =
                answer.filter(|_| view.state == wire::BranchState::Stuck && lack.is_none());
            let rule = answer.and_then(|it| stored_texts::failed_rule(it, view.only_if.is_some()));
            view.failed_rule = rule.map(String::from);
        }
        let proof = voted.unwrap_or(&branch.proof);
        if let Some(text) = output(known, at, proof).filter(|_| known.skipped(at).is_none()) {
            view.output = serde_json::from_str(text).ok();
            let is_kept = view.output.is_some() && handfast_saga::is_kept(text);
            view.output_json = (!is_kept).then(|| text.into());
        }
    }
    view
}

fn state(state: BranchState) -> wire::BranchState {
    match state {
        BranchState::Waiting => wire::BranchState::Waiting,
        BranchState::Working => wire::BranchState::Working,
        BranchState::Prepared => wire::BranchState::Prepared,
        BranchState::ReadOnly => wire::BranchState::ReadOnly,
        BranchState::Done => wire::BranchState::Done,
        BranchState::Undone => wire::BranchState::Undone,
        BranchState::NotDone(NotDone::Refused) => wire::BranchState::Refused,
        BranchState::NotDone(NotDone::NotBegun) => wire::BranchState::Skipped,
        BranchState::NotDone(_) => wire::BranchState::NotDone,
        BranchState::InDoubt => wire::BranchState::InDoubt,
        BranchState::Stuck => wire::BranchState::Stuck,
        BranchState::Finished => wire::BranchState::Finished,
        BranchState::Heuristic => wire::BranchState::Heuristic,
        BranchState::Resolved => wire::BranchState::Resolved,
    }
}

fn add_plan_fields(view: &mut BranchView, known: &Known, plan: &Plan, at: Index) {
    let Some(planned) = plan.branches.get(usize::from(at)) else { return };
    view.kind = match planned.kind {
        Kind::Prepare => BranchKind::Prepare,
        Kind::Step => BranchKind::Step,
        Kind::Deliver => BranchKind::Deliver,
    };
    view.joined_by = planned.joined_by.as_ref().map(|joiner| joiner.call.clone());
    view.without_output = known.is_passed_over(at).then_some(wire::WithoutOutput::Continue);
    let name = |at: &Index| Some(known.branches.get(usize::from(*at))?.name.clone());
    view.after = planned.after.iter().filter_map(name).collect();
}

/// The output of a branch. The proof of a database's vote is not one: its rows are recorded apart.
pub(super) fn output<'k>(known: &'k Known, at: Index, proof: &'k Proof) -> Option<&'k str> {
    let output = match known.plan.as_ref()?.branches.get(usize::from(at))?.work {
        Work::Calls(_) => proof,
        Work::Sql(_) => known.output(at)?,
        Work::Keys(_) | Work::Events(_) => return None,
    };
    Some(&*output.0).filter(|text| !text.is_empty())
}

pub(super) fn bare(name: &str, resource: &str, id: String, state: BranchState) -> BranchView {
    BranchView {
        name: name.into(),
        resource: resource.into(),
        kind: BranchKind::Prepare,
        session: false,
        joined_by: None,
        after: Vec::new(),
        id,
        state: self::state(state),
        attempts: 0,
        output: None,
        output_json: None,
        last_answer: None,
        not_called: None,
        failed_rule: None,
        last_status: None,
        cure: None,
        warning: None,
        without_output: None,
        next_attempt_at_ms: None,
        waits_for: None,
        calls: Vec::new(),
        wait: false,
        no_return: false,
        signal: None,
        signals: Vec::new(),
        accept: None,
        for_each: None,
        items: None,
        on_refusal: None,
        refusal: None,
        when: None,
        only_if: None,
        require: None,
        waiting: None,
        skipped: None,
    }
}

/// Adds the calls that each branch makes to its service or database.
pub(crate) fn add_calls(view: &mut Transaction, plan: &Plan) {
    for (at, branch) in view.branches.iter_mut().enumerate().filter(|(_, branch)| !branch.wait) {
        branch.calls = calls(plan, at);
    }
    for (at, planned) in plan.branches.iter().enumerate().take(view.branches.len()) {
        let Some(start) = start_of(&planned.work) else { continue };
        let branch = &mut view.branches[at];
        branch.calls.iter_mut().for_each(|call| call.headers.clear());
        if branch.state == wire::BranchState::Finished && branch.for_each.is_none() {
            view.branches[at].output = start_deliveries::output(start, &plan.terms.input, view);
        }
    }
}

/// The calls of a branch. The values of headers are left out: they may be secrets.
fn calls(plan: &Plan, at: usize) -> Vec<CallView> {
    let Some(planned) = plan.branches.get(at) else { return Vec::new() };
    let Work::Calls(calls) = &planned.work else { return Vec::new() };
    let view = |(verb, call): (&str, &Call)| CallView {
        verb: verb.into(),
        responses: described_responses(call),
        call: line(call),
        headers: call.headers.iter().map(|(name, _)| name.clone()).collect(),
        body: serde_json::from_str(&call.body).ok(),
        sql: call.sql.iter().flat_map(|sql| &sql.statements).map(|it| it.text.clone()).collect(),
        ..CallView::default()
    };
    let all = each_call(planned.kind, calls).map(|(verb, call)| (verb_word(verb), call));
    all.chain(calls.poll.as_ref().map(|poll| ("poll", &poll.call))).map(view).collect()
}

/// Method and path; for statements, the word `SQL`.
pub(super) fn line(call: &Call) -> String {
    if call.sql.is_some() { "SQL".into() } else { format!("{} {}", call.method, call.path) }
}

/// The calls that a branch has, each with its purpose.
pub(super) fn each_call(kind: Kind, calls: &Calls) -> impl Iterator<Item = (Verb, &Call)> {
    let (act, undo) = match kind {
        Kind::Prepare => (Verb::Try, Verb::Cancel),
        Kind::Step => (Verb::Do, Verb::Undo),
        Kind::Deliver => (Verb::Deliver, Verb::Undo),
    };
    let confirm = calls.confirm.as_ref();
    let taken_back = calls.undo.as_ref();
    let all = [(act, Some(&calls.act)), (Verb::Confirm, confirm), (undo, taken_back)];
    all.into_iter().filter_map(|(verb, call)| Some((verb, call?)))
}

/// Unlike the service, the API tells a delivery from a do.
pub(super) fn verb_word(verb: Verb) -> &'static str {
    if verb == Verb::Deliver { "deliver" } else { verb.name() }
}
