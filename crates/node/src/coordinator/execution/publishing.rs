//! Checks messages before the decision. One that its destination cannot take would be stuck after
//! the commit, when nothing can be undone.
//!
//! Only what is known counts. An output that has not come yet is taken to be as short as can be,
//! and a broker that does not answer refuses nothing.

use std::sync::Arc;

use handfast_brokers::Broker;
use handfast_core::{
    id::RunId,
    plan::{Call, Kind, Plan, Planned},
    rules::Rules,
    transaction::{Branch, Command, Index, Known, Voted},
    vote::Proof,
    work::Work,
};
use handfast_wire as wire;

use crate::{
    brokers::{self, Destination, Publisher},
    coordinator::{
        Coordinator, Inner,
        api::commands,
        model::requests::Begin,
        resources::resource::MessageReceiver,
        runs::callers::{ResponseDetail, first_run_id},
        transactions::Transactions,
    },
    problem::{Problem, codes},
    template::{self, PUBLISH},
};

/// The input, and the outputs that exist, by the names of their branches.
type Values<'a> = (&'a str, &'a [(String, Proof)]);

/// The calls of a branch that are messages to a broker or the event store.
fn messages(work: &Work) -> impl Iterator<Item = &Call> {
    let calls = match work {
        Work::Calls(calls) => [Some(&calls.act), calls.undo.as_ref()],
        Work::Sql(_) | Work::Keys(_) | Work::Events(_) => [None, None],
    };
    calls.into_iter().flatten().filter(|call| call.method == PUBLISH)
}

pub(crate) fn publishes(work: &Work) -> bool {
    messages(work).next().is_some()
}

/// Whether it is a delivery without `order_key`. A command has its gid as the key.
fn is_keyless(planned: &Planned) -> bool {
    let has_none = matches!(&planned.work, Work::Calls(calls) if calls.order_key.is_none());
    has_none && planned.kind == Kind::Deliver
}

/// The deliveries that publish something of a branch's output.
fn users(plan: &Plan, branch: Index) -> impl Iterator<Item = Index> {
    (0..).zip(&plan.branches).filter_map(move |(at, planned)| {
        let uses = planned.kind == Kind::Deliver && planned.uses.contains(&branch);
        (uses && publishes(&planned.work)).then_some(at)
    })
}

pub(crate) fn is_published(plan: &Plan, branch: Index) -> bool {
    users(plan, branch).next().is_some()
}

/// The value of a branch's `if`, as far as it is known.
pub(crate) fn is_wanted(rules: Option<&Rules>, (input, outputs): Values<'_>) -> Option<bool> {
    let Some(only_if) = rules.and_then(|rules| rules.only_if.as_ref()) else { return Some(true) };
    let evaluate = std::panic::AssertUnwindSafe(|| template::evaluate(only_if, input, outputs));
    std::panic::catch_unwind(evaluate).ok()?.ok()
}

impl Coordinator {
    /// The broker of a resource, if it is one. It is closed with the resources.
    pub(crate) fn broker(&self, resource: &str) -> Option<Arc<dyn Broker>> {
        Some(Arc::clone(&self.inner.publisher(resource)?.broker))
    }

    /// Adds destinations to those that a check of a broker looks at.
    pub(crate) fn name_destinations(
        &self,
        resource: &str,
        names: impl IntoIterator<Item = String>,
    ) {
        if let Some(publisher) = self.inner.publisher(resource) {
            publisher.name(names);
        }
    }

    /// Refuses a new transaction with a message that cannot be published. A repeated request gets
    /// the answer of its transaction.
    pub(crate) async fn check_messages(&self, begin: &Begin) -> Result<(), Problem> {
        let Some(terms) = &begin.terms else { return Ok(()) };
        for (at, branch) in (0..).zip(&begin.branches) {
            let rules = terms.rules.iter().find(|(of, _)| *of == at).map(|(_, rules)| rules);
            let values = (&*terms.input, &[][..]);
            if let Err(refusal) = self.check_messages_of(branch, rules, values).await {
                let is_known = !begin.is_new && self.look(&begin.gid).await?.is_some();
                return if is_known { Ok(()) } else { Err(refusal) };
            }
        }
        Ok(())
    }

    /// Checks the messages of one branch, unless it is certainly skipped.
    pub(crate) async fn check_messages_of(
        &self,
        Branch { name, resource, planned }: &Branch,
        rules: Option<&Rules>,
        values: Values<'_>,
    ) -> Result<(), Problem> {
        if !publishes(&planned.work) {
            return Ok(());
        }
        // Its condition may be there to skip it if the values do not fit.
        let is_unfit = |call| template::foresee(call, values.0, values.1).is_err();
        if !is_wanted(rules, values).unwrap_or_else(|| !messages(&planned.work).any(is_unfit)) {
            return Ok(());
        }
        let checked =
            self.inner.check_work(resource, &planned.work, is_keyless(planned), values).await;
        checked.map_err(|problem| problem.branch(name))
    }
}

impl Transactions {
    /// The command for an edit, and its reason. New messages are checked as those of a request.
    pub(crate) async fn checked_edit(
        &self,
        gid: &str,
        edit: wire::Edit,
    ) -> Result<(Command, String), Problem> {
        let (coordinator, resource) = (self.coordinator(), edit.branch.resource.clone());
        let present = coordinator.present(gid).await?;
        let (command, reason) = self.rules().edit(&present, edit, coordinator.now_ms())?;
        if let Command::Edit { branch, work: Work::Calls(calls), .. } = &command {
            let mut calls = calls.clone();
            let values = (&*present.plan.terms.input, &*present.put_out());
            if is_wanted(calls.take_rules(&Rules::default()).as_ref(), values) == Some(false) {
                return Ok((command, reason));
            }
            let mut before = present.branches.iter().zip(&present.plan.branches);
            let is_keyless = calls.order_key.is_none()
                && before.any(|(known, planned)| known.name == *branch && is_keyless(planned));
            let work = Work::Calls(calls);
            let checked = coordinator.inner.check_work(&resource, &work, is_keyless, values);
            Box::pin(checked).await.map_err(|problem| problem.branch(branch))?;
        }
        Ok((command, reason))
    }
}

impl Inner {
    pub(crate) fn publisher(&self, resource: &str) -> Option<&Arc<Publisher>> {
        match self.resources.get(resource)?.receiver.as_ref()? {
            MessageReceiver::Broker(publisher) => Some(publisher),
            MessageReceiver::Store(_) | MessageReceiver::RemoteStore(_) => None,
        }
    }

    /// Aborts the run if a delivery cannot be published with this output. The output must reach the
    /// machine afterwards in any case, so that its branch is undone.
    pub(crate) async fn check_output(
        self: &Arc<Self>,
        (gid, run, branch): (&Arc<str>, RunId, Index),
        output: &Proof,
    ) {
        let name = gid.to_string();
        let Ok(Ok(Some((saved, _)))) = self.ask(move |partition| partition.look(&name)).await
        else {
            return;
        };
        let Some(known) = saved
            .known
            .filter(|it| first_run_id(it.run) == first_run_id(run) && it.decision.is_none())
        else {
            return;
        };
        if let Err(problem) = self.check_users(&known, branch, output).await
            && !self.loss.holds(gid, run)
        {
            let waiting = self.callers.wait(ResponseDetail::Answer);
            let input =
                commands::input(waiting.request, Command::Abort, &problem.line(), "the node");
            // Past the point of no return, the machine refuses this, and the delivery gets stuck.
            self.send(gid, input);
            // The machine must take the command before the output.
            self.ownership.unless_down(self.ask(|_| ())).await;
        }
    }

    async fn check_users(
        self: &Arc<Self>,
        known: &Known,
        branch: Index,
        output: &Proof,
    ) -> Result<(), Problem> {
        let is_new = |at: usize| known.branches.get(at).is_some_and(|it| it.vote != Voted::Yes);
        let Some(plan) = known.plan.as_ref().filter(|_| is_new(usize::from(branch))) else {
            return Ok(());
        };
        let outputs = (0..).zip(&known.branches).filter_map(|(at, other)| {
            let recorded = || known.output(at).filter(|output| !output.0.is_empty());
            Some((other.name.clone(), if at == branch { output } else { recorded()? }.clone()))
        });
        let outputs: Vec<_> = outputs.collect();
        let values = (&*plan.terms.input, &*outputs);
        for at in users(plan, branch) {
            let (user, planned) =
                (&known.branches[usize::from(at)], &plan.branches[usize::from(at)]);
            // An output that is still to come may change the value of a condition.
            let is_settled = plan.rules(at).is_none_or(|rules| rules.only_if.is_none())
                || planned.uses.iter().all(|used| *used == branch || known.output(*used).is_some());
            if is_settled && is_wanted(plan.rules(at), values) == Some(true) {
                let checked = self
                    .check_work(&user.resource, &planned.work, is_keyless(planned), values)
                    .await;
                checked.map_err(|problem| problem.branch(&user.name))?;
            }
        }
        Ok(())
    }

    async fn check_work(
        self: &Arc<Self>,
        resource: &str,
        work: &Work,
        is_keyless: bool,
        (input, outputs): Values<'_>,
    ) -> Result<(), Problem> {
        let Some(resource) = self.resources.get(resource) else { return Ok(()) };
        for call in messages(work) {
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
                        Destination::Unknown => resource.suspect(self),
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
    let (to, size) = (&message.path, brokers::size(message));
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
