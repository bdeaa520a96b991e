//! Checks a branch that publishes a message to a broker or to the event store, and converts the
//! message into a call. A *delivery* is published after the decision. A *command* is a saga's step
//! at a broker, whose result comes back as a reply, so its broker must have a destination for
//! replies. `Rules::work` calls this module before anything is published.

use handfast_core::plan::{Call, Calls};
use handfast_node_base::{problem::Problem, template::PUBLISH};
use handfast_wire::{self as wire, BranchKind};

use super::{
    Rules,
    calls::{
        check_kind, check_no_broker_fields, check_word, message_id, prepare_fields, wrong_work,
    },
};

const CURE: &str = "Give a delivery a `message` with `type` and `to`. At a broker, a step has \
                    `\"do\": {\"message\": {…}}`.";

/// Whether a branch at the event store delivers a message, and does not prepare.
pub(super) fn is_delivery(branch: &wire::Branch) -> bool {
    branch.kind == Some(BranchKind::Deliver) && branch.message.is_some()
}

impl Rules {
    /// The messages of a branch at a broker or the event store.
    pub(super) fn messages(
        &self,
        gid: &str,
        branch: &wire::Branch,
        now_ms: u64,
    ) -> Result<Calls, Problem> {
        self.check_publishes(branch)?;
        let id = message_id(gid, branch);
        let (act, undo) = match &branch.message {
            Some(message) => (self.publish("message", id, message, now_ms)?, None),
            None => {
                let command = |field, id, call: &Option<wire::Call>| {
                    let message = call.as_ref().and_then(|call| call.message.as_deref());
                    message.map(|message| self.publish(field, id, message, now_ms)).transpose()
                };
                let act = command("do.message", id.clone(), &branch.act)?;
                let Some(act) = act else {
                    return wrong_work(
                        format!("`{}` is a broker: it takes no calls", branch.resource),
                        CURE,
                    );
                };
                (act, command("undo.message", id + "/undo", &branch.undo)?)
            }
        };
        let continues_without_output = branch.without_output == Some(wire::WithoutOutput::Continue);
        let order_key = branch.order_key.clone();
        Ok(Calls { act, undo, order_key, continues_without_output, ..Calls::default() })
    }

    fn check_publishes(&self, branch: &wire::Branch) -> Result<(), Problem> {
        let name = &branch.resource;
        let has_replies = self.brokers.get(name).copied();
        let others = [
            ("try", branch.attempt.is_some()),
            ("absent_is_undone", branch.absent_is_undone),
            ("isolation", branch.isolation.is_some()),
            ("statement_timeout", branch.statement_timeout_ms.is_some()),
            ("lock_timeout", branch.lock_timeout_ms.is_some()),
            // A broker passes it on, but the event store could not refuse what is decided.
            ("fence", branch.fence.is_some() && has_replies.is_none()),
        ];
        let other = others.iter().find(|(_, is_there)| *is_there).map(|(field, _)| *field);
        if let Some(field) = prepare_fields(branch).first().copied().or(other) {
            return wrong_work(
                format!("a message to `{name}` cannot be combined with `{field}`"),
                CURE,
            );
        }
        if branch.act.is_none() && branch.message.is_none() {
            return wrong_work(
                format!("`{name}` is a broker, and the branch has no message"),
                CURE,
            );
        }
        check_kind(branch)?;
        if let Some(message) = branch.message.as_ref().filter(|_| has_replies.is_none()) {
            check_no_broker_fields("message", message)?;
        }
        if branch.kind == Some(BranchKind::Step) && has_replies != Some(true) {
            let cure = format!("Set `resources.{name}.replies` to a destination at the broker.");
            return wrong_work(
                format!("`{name}` takes no steps: it has no destination for replies"),
                &cure,
            );
        }
        branch.order_key.iter().try_for_each(|key| check_word("order_key", key))
    }

    fn publish(
        &self,
        field: &str,
        id: String,
        message: &wire::Message,
        now_ms: u64,
    ) -> Result<Call, Problem> {
        let Some(to) = message.to.as_ref().filter(|_| message.path.is_none()) else {
            let cure =
                "Name the topic, subject, queue or stream in `to`. Only services have `path`.";
            return wrong_work(format!("`{field}` needs `to`, and no `path`"), cure);
        };
        check_word(&format!("{field}.to"), to)?;
        let event = self.cloud_event(field, id, message, now_ms)?;
        Ok(Call { method: PUBLISH.into(), path: to.clone(), ..event })
    }
}
