//! Whether this node is the only one of its cluster.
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

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::join_all;
use handfast_participants::{CLAIM_LASTS, Claim};
use tokio::sync::watch;

use super::{Inner, resource::Resource};
use crate::events::EVENTS;

/// Time between two renewals of a claim.
const RENEW_EVERY: Duration = Duration::from_secs(2);
/// Time between two attempts while another session has the resource. The attempts are frequent at
/// first, because it is then likely the session of a process that was killed just now.
const CONTEND_EVERY: [Duration; 2] = [Duration::from_millis(20), Duration::from_millis(500)];
/// A dead node's claim never lasts this long.
const FENCED_AFTER: Duration = CLAIM_LASTS.saturating_add(Duration::from_secs(5));
/// If a claim was not renewed for this long, another node may soon get it.
pub(super) const STALE_AFTER: Duration = Duration::from_secs(12);

/// Whether this node may act. Clones share their state.
#[derive(Clone, Default)]
pub(super) struct Alone(Arc<watch::Sender<Standing>>);

#[derive(Default)]
struct Standing {
    /// Every resource was asked for a claim once.
    is_asked: bool,
    /// How many resources keep claims.
    keepers: usize,
    /// Resources that another session has claimed.
    contested: BTreeMap<String, Contest>,
    /// Why this node touches nothing until it is restarted.
    fenced: Option<String>,
}

struct Contest {
    holder: String,
    /// This node had the resource before.
    was_ours: bool,
    since: Instant,
    /// The server that reported the other session.
    server: Option<String>,
}

impl Contest {
    fn doubt(&self, resource: &str) -> String {
        format!(
            "resource `{resource}` is claimed by {}: this node waits up to {} s to see whether \
             that is a dead node's claim",
            self.holder,
            FENCED_AFTER.as_secs()
        )
    }
}

impl Standing {
    fn doubt(&self) -> Option<String> {
        if self.fenced.is_some() {
            return self.fenced.clone();
        }
        let are_all = self.contested.len() >= self.keepers;
        let mut contested = self.contested.iter();
        if let Some((name, contest)) = contested.find(|(_, one)| are_all || !one.was_ours) {
            return Some(contest.doubt(name));
        }
        (!self.is_asked).then(|| "the resources are being claimed".into())
    }
}

impl Alone {
    /// Why this node must not act now; `None` if it may.
    pub(super) fn doubt(&self) -> Option<String> {
        self.0.borrow().doubt()
    }

    /// Why this node must not touch this resource now; `None` if it may.
    pub(super) fn doubt_of(&self, resource: &str) -> Option<String> {
        let standing = self.0.borrow();
        let contest = || Some(standing.contested.get(resource)?.doubt(resource));
        standing.doubt().or_else(contest)
    }

    /// Waits until every resource was asked once, then returns [`Alone::doubt`].
    pub(super) async fn asked(&self) -> Option<String> {
        let mut standing = self.0.subscribe();
        let asked = standing.wait_for(|standing| standing.is_asked || standing.fenced.is_some());
        asked.await.ok().and_then(|standing| standing.doubt())
    }

    /// Whether the answer to a claim changes anything.
    pub(super) fn is_news(&self, resource: &str, claim: &Claim) -> bool {
        let is_contested = self.0.borrow().contested.contains_key(resource);
        is_contested || *claim != Claim::Ours
    }

    /// Handles the answer of a resource to a claim; `server` is the server that answered.
    /// `was_ours` matters only when another session is first seen to have the resource.
    pub(super) fn told(
        &self,
        resource: &str,
        claim: Claim,
        server: Option<String>,
        was_ours: bool,
    ) {
        let mut fenced = None;
        self.0.send_modify(|standing| match claim {
            Claim::Ours => {
                let Some(contest) = standing.contested.remove(resource) else { return };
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
                let contest = standing.contested.entry(resource.into()).or_insert_with(|| {
                    tracing::warn!(resource, holder, "another session has claimed the resource");
                    Contest { holder: holder.clone(), was_ours, since: Instant::now(), server }
                });
                if contest.since.elapsed() >= FENCED_AFTER {
                    fenced = Some(format!("resource `{resource}` is claimed by {holder}"));
                }
            }
        });
        if let Some(known_by) = fenced {
            self.fence(&known_by);
        }
    }

    /// Fences this node because another one is at work; `known_by` says how that is known.
    pub(super) fn fence(&self, known_by: &str) {
        let what = "THIS NODE IS NOT THE ONLY ONE OF ITS CLUSTER";
        let why = format!(
            "another node of this cluster is at work ({known_by}), so this one touches nothing: \
             its data is a copy of that node's, or that one's of this. Stop the one that callers \
             do not use for good, then restart the other"
        );
        self.stop(what, why);
    }

    /// Fences this node because its log lacks a start of the node that has used this resource.
    pub(super) fn lacks_log(&self, resource: &str, start: u32) {
        let why = format!(
            "this node's log is lost or an old copy, so it touches nothing: start {start} of this \
             cluster's node has worked at the resource `{resource}`, and the log does not know it. \
             Restore the data directory; if it is gone for good, or if the database was copied \
             from another installation with the same `cluster`, do as \"A lost log\" in \
             docs/operating.md says"
        );
        self.stop("THE LOG OF THIS NODE IS LOST OR AN OLD COPY", why);
    }

    /// Fences this node until it is restarted, since it does not know what others have decided.
    fn stop(&self, what: &str, why: String) {
        let is_first = self.0.send_if_modified(|standing| {
            let is_first = standing.fenced.is_none();
            standing.fenced.get_or_insert(why);
            is_first
        });
        if is_first {
            tracing::error!(why = self.doubt(), "{what}");
        }
    }

    fn is_fenced(&self) -> bool {
        self.0.borrow().fenced.is_some()
    }

    /// How long to wait before the next claim.
    fn pause(&self, resource: &str) -> Duration {
        match self.0.borrow().contested.get(resource) {
            None => RENEW_EVERY,
            Some(contest) => {
                CONTEND_EVERY[usize::from(contest.since.elapsed() > Duration::from_secs(1))]
            }
        }
    }
}

/// Claims every resource, and goes on renewing the claims. Returns when this node may act: at once
/// if no other session has a claim; never if another node is at work.
pub(super) async fn settle(inner: &Arc<Inner>) {
    join_all(inner.resources.values().map(|resource| resource.claim())).await;
    // The node's own event store cannot be claimed by others, and a service keeps no claims.
    let keeps =
        |resource: &&Arc<Resource>| !matches!(resource.participant.kind(), "service" | EVENTS);
    let keepers = inner.resources.values().filter(keeps).count();
    inner.alone.0.send_modify(|standing| (standing.is_asked, standing.keepers) = (true, keepers));
    for resource in inner.resources.values() {
        tokio::spawn(keep(Arc::clone(inner), Arc::clone(resource)));
    }
    let mut standing = inner.alone.0.subscribe();
    // The sender lives as long as the node.
    let _ = standing.wait_for(|standing| standing.doubt().is_none()).await;
}

async fn keep(inner: Arc<Inner>, resource: Arc<Resource>) {
    while !inner.is_stopping() && !inner.alone.is_fenced() {
        tokio::time::sleep(inner.alone.pause(&resource.name)).await;
        if resource.claim().await.is_err() {
            // So the node knows that a resource is down before a call needs it.
            resource.suspect(&inner);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn settled(keepers: usize) -> Alone {
        let alone = Alone::default();
        alone.0.send_modify(|standing| (standing.is_asked, standing.keepers) = (true, keepers));
        alone
    }

    fn others() -> Claim {
        Claim::Others("session 7".into())
    }

    #[test]
    fn a_resource_that_was_ours_closes_only_itself() {
        let alone = settled(2);
        alone.told("a", others(), None, true);
        assert_eq!(alone.doubt(), None);
        assert!(alone.doubt_of("a").is_some_and(|why| why.contains("session 7")));
        assert_eq!(alone.doubt_of("b"), None);
        // If all are taken, another node may have taken over while this one slept.
        alone.told("b", others(), None, true);
        assert!(alone.doubt().is_some());
        alone.told("b", Claim::Ours, None, true);
        alone.told("a", Claim::Ours, None, true);
        assert_eq!((alone.doubt(), alone.doubt_of("a")), (None, None));
    }

    #[test]
    fn one_that_never_was_closes_all_and_one_that_is_kept_fences() {
        let alone = settled(2);
        alone.told("a", others(), None, false);
        assert!(alone.doubt_of("b").is_some());
        let alone = settled(2);
        alone.told("a", others(), None, true);
        alone.0.send_modify(|standing| {
            let contest = standing.contested.get_mut("a").expect("it is contested");
            contest.since = Instant::now().checked_sub(FENCED_AFTER).expect("the system is up");
        });
        assert_eq!(alone.doubt(), None);
        alone.told("a", others(), None, true);
        assert!(alone.is_fenced() && alone.doubt_of("b").is_some());
    }
}
