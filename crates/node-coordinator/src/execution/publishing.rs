//! Checks a transaction's messages to brokers and to the event store before the decision. A message
//! that its destination cannot take would be stuck after the commit, when nothing can be undone.
//! `api` calls this for a new transaction or branch, and the calls do so when they get an output
//! that a message uses.
//!
//! Only known facts can refuse a message. An output that has not come yet is taken to be as short
//! as possible, and a broker that does not answer refuses nothing.

use std::sync::Arc;

use handfast_core::{
    id::RunId,
    plan::Call,
    rules::Rules,
    transaction::{Branch, Command, Index, Known},
    vote::Proof,
    work::Work,
};
use handfast_node_base::{
    problem::{Problem, codes},
    template,
};

use super::Execution;
use crate::resources::brokers::{self, Destination};
use crate::{
    model::{
        Begin, NewOutput, Values, command_input, first_run_id, is_keyless, is_wanted, messages_of,
        publishes,
    },
    resources::MessageReceiver,
    runs::ResponseDetail,
};

impl Execution {
    /// Refuses a new transaction with a message that cannot be published. A repeated request gets
    /// the answer of its transaction.
    pub(crate) async fn check_messages(self: &Arc<Self>, begin: &Begin) -> Result<(), Problem> {
        let Some(terms) = &begin.terms else { return Ok(()) };
        for (at, branch) in (0..).zip(&begin.branches) {
            let rules = terms.rules.iter().find(|(of, _)| *of == at).map(|(_, rules)| rules);
            let values = (&*terms.input, &[][..]);
            if let Err(refusal) = self.check_messages_of(branch, rules, values).await {
                return if self.runs.is_repeated(begin).await? { Ok(()) } else { Err(refusal) };
            }
        }
        Ok(())
    }

    /// Checks the messages of one branch, unless it is certainly skipped.
    pub(crate) async fn check_messages_of(
        self: &Arc<Self>,
        Branch { name, resource, planned }: &Branch,
        rules: Option<&Rules>,
        values: Values<'_>,
    ) -> Result<(), Problem> {
        if !publishes(&planned.work) {
            return Ok(());
        }
        // Its condition may be there to skip it if the values do not fit.
        let is_unfit = |call| template::foresee(call, values.0, values.1).is_err();
        if !is_wanted(rules, values).unwrap_or_else(|| !messages_of(&planned.work).any(is_unfit)) {
            return Ok(());
        }
        let checked = self.check_work(resource, &planned.work, is_keyless(planned), values).await;
        checked.map_err(|problem| problem.branch(name))
    }

    /// Aborts the run if a call after the commit cannot take this output. The output must reach the
    /// machine afterwards in any case, so that its branch is undone.
    /// If the step is to pause instead, returns the reason.
    pub(crate) async fn check_output(
        self: &Arc<Self>,
        (gid, run, branch): (&Arc<str>, RunId, Index),
        output: &Proof,
    ) -> Option<String> {
        let name = gid.to_string();
        let (saved, live) =
            self.runs.ask(move |partition| partition.look(&name)).await.ok()?.ok()??;
        let known = saved
            .known
            .filter(|it| first_run_id(it.run) == first_run_id(run) && it.decision.is_none())?;
        let problem = self.check_users(gid, &known, branch, output).await.err()?;
        if let Some(reason) = NewOutput::reason_to_pause(&known, &live, branch, &problem) {
            return Some(reason);
        }
        if !self.runs.loss().holds(gid, run) {
            let waiting = self.runs.callers().wait(ResponseDetail::AnswerOnly);
            let input = command_input(waiting.request, Command::Abort, &problem.line(), "the node");
            // Past the point of no return, the machine refuses this, and the delivery gets stuck.
            self.runs.send(gid, input);
            // The machine must take the command before the output.
            self.role.ownership().unless_down(self.runs.ask(|_| ())).await;
        }
        None
    }

    async fn check_users(
        self: &Arc<Self>,
        gid: &str,
        known: &Known,
        branch: Index,
        output: &Proof,
    ) -> Result<(), Problem> {
        let Some(new) = NewOutput::of(known, branch, output) else { return Ok(()) };
        let messages = new.check_users(|name| self.resources.get(name)?.content_type())?;
        for (at, planned) in messages {
            let user = &known.branches[usize::from(at)];
            let is_keyless = is_keyless(planned);
            let checked = self.check_work(&user.resource, &planned.work, is_keyless, new.values());
            checked.await.map_err(|problem| problem.branch(&user.name))?;
        }
        self.check_completed_starts(gid, known, &new).await
    }

    pub(crate) async fn check_work(
        self: &Arc<Self>,
        resource: &str,
        work: &Work,
        is_keyless: bool,
        (input, outputs): Values<'_>,
    ) -> Result<(), Problem> {
        let Some(resource) = self.resources.get(resource) else { return Ok(()) };
        for call in messages_of(work) {
            let least = template::foresee(call, input, outputs);
            let least = least.map_err(|why| Problem::new(&codes::BAD_CALL, why))?;
            let is_complete = || template::render(call, input, outputs).is_ok();
            let unless_passing =
                |why: Problem| if why.wire().retryable { Ok(()) } else { Err(why) };
            match &resource.receiver {
                Some(MessageReceiver::Store(events)) => {
                    events.check_delivery(&least, is_complete()).await.or_else(unless_passing)?;
                }
                Some(MessageReceiver::RemoteStore(store)) => {
                    // Only the owner has the schemas. While it is away, nobody waits for it.
                    let may_ask = !resource.is_down() && is_complete();
                    store.check_delivery(&least, may_ask).await.or_else(unless_passing)?;
                }
                Some(MessageReceiver::Broker(publisher)) => {
                    let Ok(to) = template::text(&call.path, input, outputs) else { continue };
                    match publisher.destination(&to, resource.is_down()).await {
                        Destination::Unknown => resource.start_probe(),
                        found => check_fits(&resource.name, &least, is_keyless, found)?,
                    }
                }
                None => {}
            }
        }
        Ok(())
    }
}

fn check_fits(
    broker: &str,
    message: &Call,
    is_keyless: bool,
    destination: Destination,
) -> Result<(), Problem> {
    let to = &message.path;
    let size = brokers::size(message);
    match destination {
        Destination::Takes { bytes_max: max, .. } if size > max => {
            let detail = format!(
                "the message needs {size} bytes with its headers; {to:?} at `{broker}` takes {max}"
            );
            let cure = "Send less, such as a link to the data, or raise the limit at the broker.";
            Err(Problem::new(&codes::BAD_CALL, detail).cure(cure))
        }
        Destination::Takes { needs_key: true, .. } if is_keyless && !brokers::has_key(message) => {
            let detail =
                format!("{to:?} at `{broker}` is compacted, and takes no message without a key");
            let cure = "Give the message a `key`, or the delivery an `order_key`.";
            Err(Problem::new(&codes::BAD_CALL, detail).cure(cure))
        }
        Destination::Refuses(why) => {
            let detail = format!("`to` is {to:?}, which `{broker}` does not take: {why}");
            let cure = "Create the destination at the broker and let the node write to it, or name \
                        another one.";
            Err(Problem::new(&codes::BAD_CALL, detail).cure(cure))
        }
        Destination::Takes { .. } | Destination::Unknown => Ok(()),
    }
}
