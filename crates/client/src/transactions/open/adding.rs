//! The requests that add a branch to an open transaction.

use std::{pin::Pin, time::Duration};

use bytes::Bytes;
use futures_util::FutureExt as _;
use hyper::Method;

use super::{
    NotDone, Open, Role,
    progress::{self, Unconfirmed},
};
use crate::{
    Error, Outcome, Value,
    connection::{
        backoff::Backoff,
        http::Call,
        link::{escape, json},
    },
    join::CallRefusal,
    transactions::newest_try::Tries,
    transactions::outcome::put_out,
    wire::{self, Branch, BranchKind, BranchState},
};

impl Open {
    /// Adds a session branch, and returns the statements to send for it. This is for drivers that
    /// [`join`](Self::join) does not take; `docs/reference/sessions.md` has the rules.
    ///
    /// # Errors
    /// The node has not handed out the branch. [`NotDone`] says why.
    pub async fn session(&self, branch: &str, resource: &str) -> Result<wire::Session, NotDone> {
        if let Some(session) = self.progress.lock().start_session(branch, resource) {
            return Ok(session);
        }
        let name = self.full_name(branch);
        let body = json(&wire::SessionBranch::new(&name, resource));
        let addition = Unconfirmed::Addition(body.clone());
        self.progress.lock().start(&addition);
        self.open_at_node().await?;
        let call = self.add_until_known(&name, body).boxed().await;
        let answer = call.last.as_ref().ok().filter(|answer| answer.status == 200);
        match answer.and_then(|answer| serde_json::from_slice(&answer.body).ok()) {
            Some(session) => {
                self.progress.lock().confirm(&addition);
                Ok(session)
            }
            None => Err(NotDone::of(self.handfast.outcome_of(&self.gid, call)?)),
        }
    }

    /// Repeats the request while it gets 202. A called service may not read the transaction.
    async fn add_until_known(&self, name: &str, body: Bytes) -> Call {
        let within = Duration::from_millis(self.timeout_ms);
        let mut backoff = Backoff::polling().within(self.handfast.link.timeout);
        let mut may_have_arrived = false;
        self.progress.lock().unrefused_additions += 1;
        let mut call = loop {
            let call = self.post_branch(body.clone(), within).await;
            let is_pending = call.last.as_ref().is_ok_and(|answer| answer.status == 202);
            may_have_arrived |= is_pending;
            if !is_pending || !backoff.wait().await {
                break call;
            }
        };
        call.may_have_arrived |= may_have_arrived;
        if let Role::Callee(_) = *self.role {
            let mut progress = self.progress.lock();
            progress.refusal = progress.refusal.or(CallRefusal::of(&call));
            if call.last.as_ref().is_ok_and(|answer| answer.status == 200) {
                progress.reported.insert(name.into());
            } else if !call.may_have_arrived {
                progress.unrefused_additions -= 1;
            }
        }
        call
    }

    async fn post_branch(&self, body: Bytes, within: Duration) -> Call {
        let path = format!("/v1/transactions/{}/branches", escape(&self.gid));
        self.handfast.link.call_within(Method::POST, path, Some(body), within).await
    }
}

/// A branch that is added to an open transaction when you await this value.
///
/// For a step, the result is its output. It comes when the step is done, so that the next branch
/// can use it. For any other branch the result is null, and means that the branch is added. If a
/// branch is added again under the same name with the same content, it is still one branch.
#[must_use = "a branch is added when this is awaited"]
pub struct Adding<'o> {
    pub(super) open: &'o Open,
    pub(super) branch: Branch,
}

crate::debug::by_name!([] Adding<'_>);

impl Adding<'_> {
    fn last_branch(&mut self) -> Option<&mut Branch> {
        Some(&mut self.branch)
    }

    async fn done(self) -> Result<Value, NotDone> {
        let Self { open, mut branch } = self;
        // A delivery for an abort cannot wait, because the node takes no branch after the abort.
        let can_wait = branch.kind != Some(BranchKind::Step) && !branch.is_on_abort();
        if can_wait && progress::hold(open, &branch) {
            return Ok(Value::Null);
        }
        let addition = Unconfirmed::Addition(json(&branch));
        open.progress.lock().start(&addition);
        open.handfast.link.strings.encode_branch(&mut branch)?;
        open.progress.lock().has_database |= branch.sql.is_some();
        open.open_at_node().await?;
        let output = match *open.role {
            Role::Opener { .. } => Self::send(open, branch).await?,
            Role::Callee(_) => Self::send_with_ticket(open, branch).await?,
        };
        open.progress.lock().confirm(&addition);
        Ok(output)
    }

    async fn send_with_ticket(open: &Open, mut branch: Branch) -> Result<Value, NotDone> {
        for name in branch.after.iter_mut().flatten().chain([&mut branch.name]) {
            *name = open.full_name(name);
        }
        let call = open.add_until_known(&branch.name, json(&branch)).await;
        match call.last.as_ref().is_ok_and(|answer| answer.status == 200) {
            true => Ok(Value::Null),
            false => Err(NotDone::of(open.handfast.outcome_of(&open.gid, call)?)),
        }
    }

    async fn send(open: &Open, branch: Branch) -> Result<Value, NotDone> {
        let Open { handfast, gid, .. } = open;
        let within = crate::client::step_time(&branch);
        let patience = within.saturating_add(handfast.link.timeout);
        let mut backoff = Backoff::polling().within(patience);
        let call = open.post_branch(json(&branch), within).await;
        let mut seen = handfast.outcome_of(gid, call)?;
        while let Outcome::Unknown(unknown) = &seen {
            if let Some(output) = unknown.transaction.as_ref().and_then(|t| output(t, &branch)) {
                return Ok(output);
            }
            if !backoff.wait().await {
                break;
            }
            match handfast.newest_outcome(gid, &mut gid.to_string(), Tries::Restarts).await {
                Ok(outcome) => {
                    // The transaction's deadline ends a wait, so only a silent node ends this one.
                    if outcome.transaction().is_some_and(|t| !t.waiting.is_empty()) {
                        backoff = backoff.within(patience);
                    }
                    seen = outcome;
                }
                // The node may have received the branch before it became unreachable.
                Err(Error::Unreachable { .. } | Error::NoAnswer { .. } | Error::Busy(_)) => {}
                Err(_) => break,
            }
        }
        Err(NotDone::of(seen))
    }
}

handfast_wire::branch_methods!(Adding<'_>);

impl<'o> IntoFuture for Adding<'o> {
    type Output = Result<Value, NotDone>;
    type IntoFuture = Pin<Box<dyn Future<Output = Self::Output> + Send + 'o>>;

    fn into_future(self) -> Self::IntoFuture {
        Box::pin(self.done())
    }
}

/// The branch's output, if the branch is as far as the caller waits for: a step is done, any other
/// branch is accepted. So is a step behind a branch that prepares: its turn comes after `commit`.
fn output(transaction: &wire::Transaction, branch: &Branch) -> Option<Value> {
    let named = |name: &str| transaction.branches.iter().find(|view| view.name == name);
    let view = named(&branch.name)?;
    let prepares = |name: &String| named(name).is_some_and(|v| v.kind == BranchKind::Prepare);
    let is_now = branch.kind == Some(BranchKind::Step) && !view.after.iter().any(prepares);
    let is_left_out = view.skipped.is_some() || view.refusal.is_some();
    let done = matches!(view.state, BranchState::Done | BranchState::Resolved) || is_left_out;
    (done || !is_now).then(|| put_out(view))
}
