//! The claim of a node on a service.
//!
//! A service cannot see a session that ends with its process, as a database does. So one request is
//! always open: when the node dies its connection breaks, and the service frees the claim at once.

use std::{
    hash::{BuildHasher, RandomState},
    sync::{
        Arc, LazyLock,
        atomic::{AtomicBool, Ordering},
    },
    time::Duration,
};

use handfast_core::id::Cluster;
use hyper::{Method, StatusCode};
use tokio::time::Instant;

use super::{
    Caller, read, said,
    wire::{ClaimAnswer, ClaimWanted, EpochAnswer, EpochWanted},
};
use crate::{
    Claim, EpochClaim, Unreachable,
    background::{CLOSE_STEP, CLOSED, TaskGroup},
    refusal::bounded,
};

/// How long the open request stays open.
const HELD: Duration = Duration::from_secs(5);
/// Most time for an answer beyond that.
const ANSWERED_WITHIN: Duration = Duration::from_secs(5);
/// Before the open request is sent again after a fault.
const PAUSE: Duration = Duration::from_millis(250);

/// One open node, as the services that it claims and their operators know it.
///
/// A database knows a node by its connection. A service needs a name: the same from all resources
/// of a node, which may lead to one service, and another from every other node, even from a copy
/// in the same process.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Claimant(Arc<str>);

impl Claimant {
    /// One that no other is equal to.
    pub fn new() -> Self {
        let host: String = host_name().chars().filter(char::is_ascii_graphic).take(64).collect();
        let process = std::process::id();
        let chance = RandomState::new().hash_one(process);
        Self(format!("process {process} on host {host:?}, {chance:016x}").into())
    }

    /// For a process with only one node.
    pub(crate) fn of_process() -> &'static Self {
        static ONLY: LazyLock<Claimant> = LazyLock::new(Claimant::new);
        &ONLY
    }
}

impl Default for Claimant {
    fn default() -> Self {
        Self::new()
    }
}

/// The name of this machine; empty if it is not known. It is never looked up on the network.
pub fn host_name() -> String {
    #[cfg(target_vendor = "apple")]
    let name = rustix::system::uname().nodename().to_string_lossy().into_owned();
    #[cfg(not(target_vendor = "apple"))]
    let name = std::fs::read_to_string("/proc/sys/kernel/hostname").unwrap_or_default();
    name.trim().into()
}

/// Claims a service, and keeps a request open there.
pub(super) struct Claimer(Arc<Shared>);

struct Shared {
    /// Of its own, so that calls never wait for the open request.
    caller: Caller,
    path: String,
    claimant: Claimant,
    is_held: AtomicBool,
    /// Whether the service may have given the claim, so that it is to be given up.
    was_asked: AtomicBool,
    background: TaskGroup,
}

impl Claimer {
    pub(super) fn new(caller: Caller, cluster: &Cluster, claimant: &Claimant) -> Self {
        Self(Arc::new(Shared {
            caller,
            path: format!("/v1/claims/{cluster}"),
            claimant: claimant.clone(),
            is_held: AtomicBool::new(false),
            was_asked: AtomicBool::new(false),
            background: TaskGroup::default(),
        }))
    }

    pub(super) async fn claim(&self) -> Result<Claim, Unreachable> {
        let claim = self.0.background.until_closed(self.0.ask(Duration::ZERO)).await;
        let claim = claim.ok_or_else(|| Unreachable(CLOSED.into()))??;
        if claim == Claim::Ours && !self.0.is_held.swap(true, Ordering::AcqRel) {
            let held = Arc::downgrade(&self.0);
            self.0.background.spawn(async move {
                while let Some(shared) = held.upgrade() {
                    let asked = Instant::now();
                    let pause = match shared.ask(HELD).await {
                        // It holds no request open, perhaps because it knows of no claims.
                        Ok(Claim::Ours) if asked.elapsed() < HELD / 2 => HELD,
                        Ok(Claim::Ours) => Duration::ZERO,
                        Ok(Claim::Others(_)) => {
                            return shared.is_held.store(false, Ordering::Release);
                        }
                        Err(_) => PAUSE,
                    };
                    drop(shared);
                    tokio::time::sleep(pause).await;
                }
            });
        }
        Ok(claim)
    }

    /// Claims the service by epoch. That needs no open request, and is never given up.
    pub(super) async fn claim_epoch(&self, wanted: EpochWanted) -> Result<EpochClaim, Unreachable> {
        let body = serde_json::to_vec(&wanted).expect("numbers are JSON");
        self.ask_epoch(Method::POST, body).await
    }

    /// See [`crate::Sharing::read_claim`].
    pub(super) async fn read_epoch(&self) -> Result<EpochClaim, Unreachable> {
        self.ask_epoch(Method::GET, Vec::new()).await
    }

    async fn ask_epoch(&self, method: Method, body: Vec<u8>) -> Result<EpochClaim, Unreachable> {
        let path = format!("{}/epoch", self.0.path);
        let answer = self.0.caller.call(method, &path, body, ANSWERED_WITHIN).await;
        let (status, body) = answer.map_err(|error| Unreachable(bounded(error.to_string())))?;
        match status {
            StatusCode::OK => Ok(match read(&body).map_err(Unreachable)? {
                EpochAnswer { holder: Some(holder), .. } => EpochClaim::Session(bounded(holder)),
                EpochAnswer { epoch: Some(other), .. } => EpochClaim::Others(vec![other]),
                EpochAnswer { .. } => EpochClaim::Ours,
            }),
            status if is_unknown(status) => Ok(EpochClaim::Ours),
            _ => Err(Unreachable(said(status, &body))),
        }
    }

    /// Gives the claim up. Breaking the open request does that too, but only if the service has
    /// it at this moment, and nobody tells when.
    pub(super) async fn close(&self) {
        let Shared { caller, path, was_asked, background, .. } = &*self.0;
        background.close().await;
        if was_asked.swap(false, Ordering::AcqRel) {
            let (path, body) = (format!("{path}/release"), self.0.body(Duration::ZERO));
            drop(caller.call(Method::POST, &path, body, CLOSE_STEP).await);
        }
        caller.close().await;
    }
}

impl Shared {
    fn body(&self, held: Duration) -> Vec<u8> {
        let held_ms = u64::try_from(held.as_millis()).unwrap_or(u64::MAX);
        let wanted = ClaimWanted { session: self.claimant.0.to_string(), held_ms };
        serde_json::to_vec(&wanted).expect("text and a number are JSON")
    }

    async fn ask(&self, held: Duration) -> Result<Claim, Unreachable> {
        self.was_asked.store(true, Ordering::Release);
        let body = self.body(held);
        let answer = self.caller.call(Method::POST, &self.path, body, held + ANSWERED_WITHIN).await;
        let (status, body) = answer.map_err(|error| Unreachable(bounded(error.to_string())))?;
        match status {
            StatusCode::OK => match read(&body).map_err(Unreachable)? {
                ClaimAnswer { holder: None } => Ok(Claim::Ours),
                ClaimAnswer { holder: Some(holder) } => Ok(Claim::Others(bounded(holder))),
            },
            // A service need not know of claims, and each answers an unknown path in its own way.
            status if is_unknown(status) => Ok(Claim::Ours),
            _ => Err(Unreachable(said(status, &body))),
        }
    }
}

/// Whether this status means that the service keeps no claims, and not that it cannot answer now.
fn is_unknown(status: StatusCode) -> bool {
    let passing = [StatusCode::REQUEST_TIMEOUT, StatusCode::TOO_MANY_REQUESTS];
    status == StatusCode::NOT_IMPLEMENTED || status.is_client_error() && !passing.contains(&status)
}
