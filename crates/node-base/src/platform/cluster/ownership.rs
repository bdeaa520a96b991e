//! Decides whether this node may act, which it may only while it is the only one at work for its
//! cluster. Requests and calls to resources check [`Ownership`] first.
//!
//! A node that runs from a copy of a data directory (a cloned machine, an old host that comes back)
//! does not know what the other node has decided since. Each would roll back the other's prepared
//! branches. So a node claims every resource before it does anything, and renews the claims while
//! it runs. A dead node's claims expire; those of a living one do not.
//!
//! This node is **fenced** if another session keeps a resource for longer than a dead node could.
//! It is also fenced if a database was used by a start of the node that this node's log does not
//! know. A fenced node touches nothing and takes no requests until a person has stopped one of the
//! two nodes and restarted the other.
//!
//! If this node had a resource, and another session has it now, that is most likely an old session
//! of this node: after an interruption, the server has not noticed its end yet. So until the node
//! is fenced, it avoids this resource and uses the others. If all are taken, as after a long sleep
//! of this machine, it uses none.
//!
//! The owner of a cluster's store claims by epoch instead, and its store tells whether it may act.

mod store;

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use handfast_participants::{CLAIM_LASTS, Claim};
use tokio::sync::watch;

pub use self::store::ClusterRole;
use self::store::Store;
use crate::problem::{Problem, codes};

/// Time between two renewals of a claim.
const RENEW_EVERY: Duration = Duration::from_secs(2);
/// Time between two attempts while another session has the resource. The attempts are frequent at
/// first, because it is then likely the session of a process that was killed just now.
const CONTEND_EVERY: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(500)];
/// A dead node's claim never lasts this long.
const FENCED_AFTER: Duration = CLAIM_LASTS.saturating_add(Duration::from_secs(5));

/// Whether this node may act. Clones share their state. The default waits for the claims of the
/// coordinator.
#[derive(Clone, Default)]
pub struct Ownership(Arc<watch::Sender<OwnershipState>>, Option<Arc<Store>>);

#[derive(Default)]
struct OwnershipState {
    /// Every resource was asked for a claim once.
    has_tried_all_claims: bool,
    /// The node is stopping, so nobody waits for the first claims any more.
    is_stopping: bool,
    /// The node has given up its claims.
    is_closed: bool,
    /// The node takes no new work, because another one is to take over.
    is_handing_over: bool,
    /// Another node has taken over the storage.
    is_deposed: bool,
    /// How many resources keep claims.
    claimable_resources: usize,
    /// Resources that another session has claimed.
    contested: BTreeMap<String, RivalClaim>,
    /// Why this node touches nothing until it is restarted.
    fenced: Option<String>,
}

/// Another database session's claim on a resource.
struct RivalClaim {
    holder: String,
    /// This node had the resource before.
    was_ours: bool,
    since: Instant,
    /// The server that reported the other session.
    server: Option<String>,
}

impl RivalClaim {
    fn describe(&self, resource: &str) -> String {
        format!(
            "resource `{resource}` is claimed by {}: this node waits up to {} s to see whether \
             that is a dead node's claim",
            self.holder,
            FENCED_AFTER.as_secs()
        )
    }
}

impl OwnershipState {
    /// Whether the node is running, and its first claims have shown whether it may act.
    fn is_known(&self) -> bool {
        !self.is_closed && !self.is_deposed && (self.has_tried_all_claims || self.fenced.is_some())
    }

    fn why_inactive(&self) -> Option<String> {
        if self.is_deposed {
            return Some("another node has taken over".into());
        }
        if self.fenced.is_some() {
            return self.fenced.clone();
        }
        if self.is_closed {
            return Some("the node is closed".into());
        }
        let are_all_contested = self.contested.len() >= self.claimable_resources;
        let mut contested = self.contested.iter();
        if let Some((name, contest)) = contested.find(|(_, one)| are_all_contested || !one.was_ours)
        {
            return Some(contest.describe(name));
        }
        (!self.has_tried_all_claims).then(|| "the resources are being claimed".into())
    }
}

impl Ownership {
    /// For a feature that runs without a coordinator: it may always act.
    pub fn sole() -> Self {
        let ownership = Self::default();
        ownership.all_asked(0);
        ownership
    }

    /// Checks that this node takes new requests. Right after the start, waits until that is known.
    ///
    /// # Errors
    /// Another node of its cluster may be at work, this one is closed or hands over, or its store
    /// does not answer. Nothing has happened.
    pub async fn check(&self) -> Result<(), Problem> {
        if self.is_handing_over() {
            return Err(Problem::new(&codes::STOPPING, "the node hands over to another one"));
        }
        self.check_for_open_work().await
    }

    /// As [`Ownership::check`], for a request that open work may need to end. It is still taken
    /// during a hand-over.
    pub async fn check_for_open_work(&self) -> Result<(), Problem> {
        self.check_available()?;
        self.check_alone().await
    }

    /// Checks that this node is not fenced, before it gives an answer that its log has confirmed.
    pub async fn check_not_fenced(&self) -> Result<(), Problem> {
        match self.check_alone().await {
            Err(problem) if problem.wire().code == codes::NOT_ALONE.name => Err(problem),
            _ => Ok(()),
        }
    }

    async fn check_alone(&self) -> Result<(), Problem> {
        let Some(why) = self.why_inactive().await else { return Ok(()) };
        Err(match self.0.borrow().is_known() {
            true => Problem::new(&codes::NOT_ALONE, why),
            false => Problem::new(&codes::STOPPING, "the node is stopping"),
        })
    }

    /// Why this node must neither act nor answer; `None` if it may. Right after the start, waits
    /// until every resource was asked for a claim.
    pub async fn why_inactive(&self) -> Option<String> {
        self.why_inactive_now()?;
        // Boxed, because every request holds this future, and few come here.
        Box::pin(self.wait_for(|state| state.is_known() || state.is_stopping)).await;
        self.why_inactive_now()
    }

    /// Why this node must not act now; `None` if it may.
    pub fn why_inactive_now(&self) -> Option<String> {
        self.0.borrow().why_inactive()
    }

    /// Returns when this node may act; never if another node is at work.
    pub async fn until_active(&self) {
        self.wait_for(|state| state.why_inactive().is_none()).await;
    }

    async fn wait_for(&self, is_reached: impl FnMut(&OwnershipState) -> bool) {
        // It fails only without a sender, and `self` is one.
        let _ = self.0.subscribe().wait_for(is_reached).await;
    }

    /// Notes that every resource was asked for a claim once. Adds `claimable_resources` to the
    /// number of resources that keep claims.
    pub fn all_asked(&self, claimable_resources: usize) {
        self.0.send_modify(|state| {
            state.has_tried_all_claims = true;
            state.claimable_resources += claimable_resources;
        });
    }

    /// Ends the waits for the first claims, because the node is stopping.
    pub fn end_waits(&self) {
        self.0.send_modify(|state| state.is_stopping = true);
    }

    /// Waits for something that other callers bring about. `None` if the node stops first.
    pub async fn unless_stopping<T>(&self, wait: impl Future<Output = T>) -> Option<T> {
        let mut state = self.0.subscribe();
        tokio::select! {
            biased;
            done = wait => Some(done),
            _ = state.wait_for(|state| state.is_stopping) => None,
        }
    }

    /// Notes that the claims are given up. The node never acts again.
    pub fn close(&self) {
        self.0.send_modify(|state| (state.is_stopping, state.is_closed) = (true, true));
    }

    /// Why this node must not touch this resource now; `None` if it may.
    pub fn why_resource_is_barred(&self, resource: &str) -> Option<String> {
        let state = self.0.borrow();
        let contest = || Some(state.contested.get(resource)?.describe(resource));
        state.why_inactive().or_else(contest)
    }

    /// Whether [`Ownership::told`] must get this answer to a claim. A plain renewal changes
    /// nothing.
    pub fn is_news(&self, resource: &str, claim: &Claim) -> bool {
        let is_contested = self.0.borrow().contested.contains_key(resource);
        is_contested || *claim != Claim::Ours
    }

    /// Handles the answer of a resource to a claim; `server` is the server that answered.
    /// `was_ours` matters only when another session is first seen to have the resource.
    pub fn told(&self, resource: &str, claim: Claim, server: Option<String>, was_ours: bool) {
        let mut fenced = None;
        self.0.send_modify(|state| match claim {
            Claim::Ours => {
                let Some(contest) = state.contested.remove(resource) else { return };
                // A restart of the server ends every claim, a living node's too.
                if contest.server.is_some() && contest.server != server {
                    fenced = Some(format!(
                        "resource `{resource}` was restarted while {} had claimed it, so nobody \
                         can tell whether that node is dead",
                        contest.holder
                    ));
                }
            }
            Claim::Others(holder) => {
                let contest = state.contested.entry(resource.into()).or_insert_with(|| {
                    tracing::warn!(resource, holder, "another session has claimed the resource");
                    RivalClaim { holder: holder.clone(), was_ours, since: Instant::now(), server }
                });
                if contest.since.elapsed() >= FENCED_AFTER {
                    fenced = Some(format!("resource `{resource}` is claimed by {holder}"));
                }
            }
        });
        if let Some(known_by) = fenced {
            self.has_rival(&known_by);
        }
    }

    /// Fences this node because a resource shows work that the node does not know. `known_by`
    /// describes the evidence.
    pub fn fence(&self, known_by: &str) {
        if self.has_epochs() { self.lacks_history(known_by) } else { self.has_rival(known_by) }
    }

    /// Fences this node because another one is at work.
    fn has_rival(&self, known_by: &str) {
        let what = "THIS NODE IS NOT THE ONLY ONE OF ITS CLUSTER";
        let why = format!(
            "another node of this cluster is at work ({known_by}), so this one touches nothing: \
             one node's data is a copy of the other's. Permanently stop the node that callers \
             do not use, then restart the other"
        );
        self.set_fenced(what, why);
    }

    /// Fences this node because its log lacks a start of the node that has used this resource.
    pub fn lacks_log(&self, resource: &str, start: u32) {
        if self.has_epochs() {
            let known_by = format!("epoch {start} has worked at the resource `{resource}`");
            return self.lacks_history(&known_by);
        }
        let why = format!(
            "this node's log is lost or an old copy, so it touches nothing: start {start} of this \
             cluster's node has worked at the resource `{resource}`, and the log does not know it. \
             Restore the data directory; if it is gone for good, or if the database was copied \
             from another installation with the same `cluster`, do as \"A lost log\" in \
             docs/how-to/recover.md says"
        );
        self.set_fenced("THE LOG OF THIS NODE IS LOST OR AN OLD COPY", why);
    }

    /// Fences a node of a cluster. The store orders all nodes that use it, so work that the store
    /// lacks was either lost, or done from a copy.
    fn lacks_history(&self, known_by: &str) {
        let why = format!(
            "the store lacks work that this cluster has done ({known_by}), so this node touches \
             nothing: the store was put back to an older state, or is a copy. Stop all nodes, and \
             bring back the newest store, or correct `store.url`. If it is gone for good, do as \
             \"A lost log\" in docs/how-to/recover.md says"
        );
        self.set_fenced("THE STORE OF THIS NODE IS AN OLDER STATE OR A COPY", why);
    }

    /// Fences this node until it is restarted, since it does not know what others have decided.
    fn set_fenced(&self, what: &str, why: String) {
        let is_first = self.0.send_if_modified(|state| {
            let is_first = state.fenced.is_none();
            state.fenced.get_or_insert(why);
            is_first
        });
        if is_first {
            tracing::error!(why = self.why_inactive_now(), "{what}");
        }
    }

    /// Whether this node must change nothing until it is restarted.
    pub fn is_fenced(&self) -> bool {
        self.0.borrow().fenced.is_some()
    }

    /// How long to wait before the next claim.
    pub fn pause(&self, resource: &str) -> Duration {
        match self.0.borrow().contested.get(resource) {
            None => RENEW_EVERY,
            Some(contest) => {
                CONTEND_EVERY[usize::from(contest.since.elapsed() > Duration::from_secs(1))]
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settled(claimable_resources: usize) -> Ownership {
        let ownership = Ownership::default();
        ownership.all_asked(claimable_resources);
        ownership
    }

    fn others() -> Claim {
        Claim::Others("session 7".into())
    }

    #[tokio::test]
    async fn a_request_waits_for_the_first_claims_or_the_stop() {
        use futures_util::FutureExt as _;
        let refusal = |checked: Result<(), Problem>| checked.err().map(|problem| problem.json());
        assert_eq!(refusal(Ownership::sole().check().await), None);
        let after = async |event: fn(&Ownership)| {
            let ownership = Ownership::default();
            let mut checked = Box::pin(ownership.check());
            assert!((&mut checked).now_or_never().is_none(), "it waits");
            event(&ownership);
            refusal(checked.await)
        };
        assert_eq!(after(|ownership| ownership.all_asked(1)).await, None);
        let fenced = after(|ownership| ownership.fence("a test")).await;
        assert!(fenced.is_some_and(|problem| problem.contains(r#""code":"not_alone""#)));
        let claim_and_close = |ownership: &Ownership| {
            ownership.all_asked(1);
            ownership.close();
        };
        for end in [Ownership::end_waits, claim_and_close] {
            let stopped = after(end).await;
            assert!(stopped.is_some_and(|problem| problem.contains(r#""code":"stopping""#)));
        }
    }

    #[test]
    fn a_resource_that_was_ours_closes_only_itself() {
        let ownership = settled(2);
        ownership.told("a", others(), None, true);
        assert_eq!(ownership.why_inactive_now(), None);
        assert!(ownership.why_resource_is_barred("a").is_some_and(|why| why.contains("session 7")));
        assert_eq!(ownership.why_resource_is_barred("b"), None);
        // If all are taken, another node may have taken over while this one slept.
        ownership.told("b", others(), None, true);
        assert!(ownership.why_inactive_now().is_some());
        ownership.told("b", Claim::Ours, None, true);
        ownership.told("a", Claim::Ours, None, true);
        assert_eq!(
            (ownership.why_inactive_now(), ownership.why_resource_is_barred("a")),
            (None, None)
        );
    }

    #[test]
    fn one_that_never_was_closes_all_and_one_that_is_kept_fences() {
        let ownership = settled(2);
        ownership.told("a", others(), None, false);
        assert!(ownership.why_resource_is_barred("b").is_some());
        let ownership = settled(2);
        ownership.told("a", others(), None, true);
        ownership.0.send_modify(|state| {
            let contest = state.contested.get_mut("a").expect("it is contested");
            contest.since = Instant::now().checked_sub(FENCED_AFTER).expect("the system is up");
        });
        assert_eq!(ownership.why_inactive_now(), None);
        ownership.told("a", others(), None, true);
        assert!(ownership.is_fenced() && ownership.why_resource_is_barred("b").is_some());
    }
}
