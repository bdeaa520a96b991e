//! Turns the effects that the state machine returns in a dry run into the steps that the operator
//! sees, such as a call with its method and path.
//!
//! It fills in each call's templates and looks whether the resource is down, but calls nothing. If
//! a call could not be made, it also returns the input that the machine would then get, so that
//! `dry_run.rs` can go on.

use handfast_core::{
    id::RunId,
    plan,
    protocol::{Content, Message, Peer},
    transaction::{Effect, Index, Input, Known},
    vote::{Refusal, Vote},
    work::Sql,
};
use handfast_wire::{DryStep, DryWhen};

use crate::{
    api::Api,
    model::{CallKind, Filling, refusal, reply_input, unfilled},
};

/// An effect that would be visible outside of the node.
pub(super) struct PredictedEffect {
    /// `None` for an effect of the whole transaction, such as a message to a peer.
    pub(super) branch: Option<Index>,
    pub(super) step: DryStep,
    /// The machine's next input if the call cannot be made: a value is missing, or a branch that
    /// prepares finds its resource down.
    pub(super) instead: Option<Input>,
}

impl PredictedEffect {
    /// `None` for timers, answers and notes of the node itself.
    pub(super) fn of(api: &Api, gid: &str, known: Option<&Known>, effect: Effect) -> Option<Self> {
        let down = |name: &str| api.resources.get(name)?.down();
        let to = |action: &str, branch: Index, resource: String| {
            let known = known.and_then(|known| known.branches.get(usize::from(branch)));
            let name = known.map_or("a branch", |known| known.name.as_str());
            let step = DryStep { branch: Some(name.into()), ..step(api, action, resource) };
            Self { branch: Some(branch), step, instead: None }
        };
        let of_no_branch = |step| Self { branch: None, step, instead: None };
        Some(match effect {
            Effect::Call { run, branch, resource, verb, context, .. } => {
                let filling = Filling::of(gid, known, context).at(known, branch, None);
                let leaving = to(CallKind::from(verb).name(), branch, resource);
                leaving.call(api, &filling, run, branch, verb)
            }
            Effect::CallItem { run, branch, item, resource, verb, context, .. } => {
                let leaving = to(CallKind::from(verb).name(), branch, resource);
                let detail = format!("item {} and those that follow", item.index);
                let filling = Filling::of(gid, known, context).at(known, branch, Some(item));
                leaving.call(api, &filling, run, branch, verb).detail(detail)
            }
            Effect::Prepare { run, branch, resource, work, context, .. } => {
                let away = down(&resource).map(|fault| refusal("resource_down", &fault));
                let mut leaving = to(CallKind::Prepare.name(), branch, resource);
                // A branch that prepares does not wait for a resource that is down: it votes no.
                leaving.step.when = DryWhen::Now;
                let filling = context.map(|context| Filling::of(gid, known, context));
                match filling.and_then(|filling| filling.work(work, false).err()).or(away) {
                    None => leaving,
                    Some(missing) => leaving.not_called(missing, |why| voted_no(run, branch, why)),
                }
            }
            Effect::Commit { branch, resource, .. } => {
                to(CallKind::Commit.name(), branch, resource)
            }
            Effect::Abort { branch, resource, .. } => to(CallKind::Abort.name(), branch, resource),
            Effect::Rerun { branch, resource, sql, .. } => {
                to("rerun", branch, resource).detail(statement_count(&sql))
            }
            Effect::HandOver { branch, .. } => to("hand over", branch, String::new())
                .detail("its signal is undone, or shown to an operator".into()),
            Effect::Ask { resource, .. } => of_no_branch(step(api, CallKind::Ask.name(), resource)),
            Effect::Send { to, message } => {
                let action = "inform".into();
                let detail = describe_message(&to, &message);
                of_no_branch(DryStep { action, detail, ..DryStep::default() })
            }
            Effect::Reply { .. }
            | Effect::Arm { .. }
            | Effect::ArmAt { .. }
            | Effect::Check { .. }
            | Effect::Again { .. }
            | Effect::KeepPlace { .. }
            | Effect::Recall { .. }
            | Effect::Alarm { .. }
            | Effect::Close { .. } => return None,
        })
    }

    fn call(
        self,
        api: &Api,
        filling: &Filling,
        run: RunId,
        branch: Index,
        verb: plan::Verb,
    ) -> Self {
        let resource = self.step.resource.as_deref();
        let content_type = resource.and_then(|name| api.resources.get(name)?.content_type());
        match filling.call_with_type(verb, branch, false, content_type.as_deref()) {
            Ok(plan::Call { sql: Some(sql), .. }) => self.detail(statement_count(&sql)),
            Ok(call) => self.calls(format!("{} {}", call.method, call.path)),
            Err(missing) => self.not_called(missing, |missing| {
                let reply = unfilled(verb, filling.is_polled(branch), missing);
                reply_input(verb, run, (branch, filling.item()), reply, 0)
            }),
        }
    }

    fn detail(mut self, detail: String) -> Self {
        self.step.detail = detail;
        self
    }

    fn calls(mut self, call: String) -> Self {
        self.step.call = Some(call);
        self
    }

    /// Marks the step as a call that cannot be made, and notes the machine's input for that.
    fn not_called(mut self, missing: Refusal, told: impl FnOnce(Refusal) -> Input) -> Self {
        (self.step.when, self.step.fault) = (DryWhen::Now, Some(missing.message.clone()));
        Self { instead: Some(told(missing)), ..self }
    }
}

fn voted_no(run: RunId, branch: Index, why: Refusal) -> Input {
    Input::Voted { run, branch, vote: Vote::No(why), tried: None }
}

fn statement_count(sql: &Sql) -> String {
    match sql.statements.len() {
        1 => "1 statement".into(),
        many => format!("{many} statements"),
    }
}

/// A step at a resource. If the resource is down, the step waits until it answers again.
pub(super) fn step(api: &Api, action: &str, resource: String) -> DryStep {
    let is_down = api.resources.get(&resource).is_some_and(|known| known.down().is_some());
    let when = if is_down { DryWhen::Reachable } else { DryWhen::Now };
    DryStep { action: action.into(), when, resource: Some(resource), ..DryStep::default() }
}

/// Describes a message to a peer. Only a decision is named: the other messages mean nothing without
/// knowledge of the protocol.
fn describe_message(to: &Peer, message: &Message) -> String {
    let Content::Decided { commit, .. } = message.content else {
        return format!("ask {to} for the outcome");
    };
    format!("tell {to} to {}", if commit { "commit" } else { "abort" })
}
