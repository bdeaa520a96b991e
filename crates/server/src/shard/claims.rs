//! The claims of nodes on this shard, one for each cluster. They are in memory only: after a
//! restart, the living node claims the shard again before another node can.

use std::{
    collections::BTreeMap,
    sync::Arc,
    time::{Duration, Instant},
};

use axum::extract::{Request, State};
use handfast_core::id::Cluster;
use handfast_participants::{
    CLAIM_LASTS, Epoch,
    http::wire::{ClaimAnswer, ClaimWanted, EpochAnswer, EpochWanted},
};
use parking_lot::Mutex;
use tokio::sync::watch;

use super::{Shared, api::Answered};
use crate::http::{
    Problem,
    body::{self, Json},
    codes,
    path_param::PathParam,
};

/// Most clusters that have a claim at the same time.
const CLUSTERS_MAX: usize = 1_024;
/// Longest name of a session.
const SESSION_BYTES_MAX: usize = 256;
/// Most time for which a request is held open.
const HELD_MAX: Duration = Duration::from_secs(10);

/// The claims by cluster.
#[derive(Default)]
pub(super) struct Claims {
    claims: Mutex<BTreeMap<String, Claim>>,
    /// The newest epoch of each cluster that claims by epoch, and when it was last renewed.
    epochs: Mutex<BTreeMap<String, (Epoch, Instant)>>,
    stopping: watch::Sender<bool>,
}

struct Claim {
    session: String,
    until: Instant,
}

/// A claim with an open request. If the connection breaks, this is dropped before the request is
/// answered, and frees the claim.
struct Held<'a> {
    claims: &'a Claims,
    cluster: &'a str,
    session: &'a str,
    is_answered: bool,
}

/// Claims this shard for the node that asks, or renews its claim.
pub(super) async fn claim(
    State(shared): State<Arc<Shared>>,
    PathParam(cluster): PathParam,
    request: Request,
) -> Answered<ClaimAnswer> {
    let ClaimWanted { session, held_ms } = body::json(request).await?;
    if Cluster::new(&cluster).is_err() || session.len() > SESSION_BYTES_MAX {
        let why = "the path must end with a cluster's name, and `session` is at most 256 bytes";
        return Err(Problem::new(&codes::WRONG_SHAPE, why));
    }
    let mut holder = shared.claims.take(&cluster, &session)?;
    if held_ms > 0 && holder.is_none() {
        let (claims, cluster, session) = (&shared.claims, &*cluster, &*session);
        let mut held = Held { claims, cluster, session, is_answered: false };
        let mut stopping = claims.stopping.subscribe();
        let stops = stopping.wait_for(|stopping| *stopping);
        // Both a timeout and a stop end the wait.
        let _ = tokio::time::timeout(Duration::from_millis(held_ms).min(HELD_MAX), stops).await;
        holder = claims.take(cluster, session)?;
        held.is_answered = true;
    }
    Ok(Json(ClaimAnswer { holder }))
}

/// Frees the claim of a node that closes. To break its open request would not do: between two
/// requests, there is none.
pub(super) async fn release(
    State(shared): State<Arc<Shared>>,
    PathParam(cluster): PathParam,
    request: Request,
) -> Answered<ClaimAnswer> {
    let ClaimWanted { session, .. } = body::json(request).await?;
    shared.claims.release(&cluster, &session);
    Ok(Json(ClaimAnswer { holder: None }))
}

/// Claims this shard for the owner of a cluster's store, or renews its claim.
pub(super) async fn claim_epoch(
    State(shared): State<Arc<Shared>>,
    PathParam(cluster): PathParam,
    request: Request,
) -> Answered<EpochAnswer> {
    let wanted = body::json(request).await?;
    if Cluster::new(&cluster).is_err() {
        return Err(Problem::new(&codes::WRONG_SHAPE, "the path must have a cluster's name"));
    }
    Ok(Json(shared.claims.take_epoch(&cluster, &wanted)?))
}

/// Tells who has claimed this shard, to a node that works beside the owner.
pub(super) async fn read_epoch(
    State(shared): State<Arc<Shared>>,
    PathParam(cluster): PathParam,
) -> Answered<EpochAnswer> {
    let epoch = shared.claims.epochs.lock().get(&*cluster).map(|(epoch, _)| *epoch);
    Ok(Json(EpochAnswer { holder: shared.claims.holder(&cluster), epoch }))
}

impl Claims {
    fn holder(&self, cluster: &str) -> Option<String> {
        let claims = self.claims.lock();
        Some(claims.get(cluster).filter(|claim| claim.until > Instant::now())?.session.clone())
    }

    fn take_epoch(&self, cluster: &str, wanted: &EpochWanted) -> Result<EpochAnswer, Problem> {
        let now = Instant::now();
        if let holder @ Some(_) = self.holder(cluster) {
            return Ok(EpochAnswer { holder, epoch: None });
        }
        let mut epochs = self.epochs.lock();
        let kept = epochs.get(cluster).map(|(epoch, _)| *epoch);
        if let Some(other) = wanted.epoch.kept_out_by(kept.as_slice(), &wanted.replaces).pop() {
            return Ok(EpochAnswer { holder: None, epoch: Some(other) });
        }
        if kept.is_none() && epochs.len() >= CLUSTERS_MAX {
            epochs.retain(|_, (_, renewed)| now - *renewed < CLAIM_LASTS);
            if epochs.len() >= CLUSTERS_MAX {
                return Err(full());
            }
        }
        epochs.insert(cluster.into(), (wanted.epoch, now));
        Ok(EpochAnswer::default())
    }

    /// Answers the requests that are held open.
    pub(super) fn stop(&self) {
        self.stopping.send_replace(true);
    }

    /// Claims the shard for a session, or renews its claim. If another session has it, returns that
    /// session.
    fn take(&self, cluster: &str, session: &str) -> Result<Option<String>, Problem> {
        let (mut claims, now) = (self.claims.lock(), Instant::now());
        claims.retain(|_, claim| claim.until > now);
        match claims.get(cluster) {
            Some(claim) if claim.session != session => return Ok(Some(claim.session.clone())),
            None if claims.len() >= CLUSTERS_MAX => return Err(full()),
            _ => {}
        }
        let claim = Claim { session: session.into(), until: now + CLAIM_LASTS };
        claims.insert(cluster.into(), claim);
        Ok(None)
    }

    /// Frees the claim of a cluster, if this session has it.
    fn release(&self, cluster: &str, session: &str) {
        let mut claims = self.claims.lock();
        if claims.get(cluster).is_some_and(|claim| claim.session == session) {
            claims.remove(cluster);
        }
    }
}

impl Drop for Held<'_> {
    fn drop(&mut self) {
        if !self.is_answered {
            self.claims.release(self.cluster, self.session);
        }
    }
}

fn full() -> Problem {
    Problem::new(&codes::BUSY, "the limit of clusters that can claim this shard is reached")
}
