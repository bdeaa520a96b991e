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
    wire::{ClaimAnswer, ClaimWanted},
};
use crate::{Claim, Unreachable, refusal::bounded};

/// How long the open request stays open.
const HELD: Duration = Duration::from_secs(5);
/// Most time for an answer beyond that.
const ANSWERED_WITHIN: Duration = Duration::from_secs(5);
/// Before the open request is sent again after a fault.
const PAUSE: Duration = Duration::from_millis(250);

/// Names this process, for the service and its operators.
static SESSION: LazyLock<String> = LazyLock::new(|| {
    let host: String = host_name().chars().filter(char::is_ascii_graphic).take(64).collect();
    let chance = RandomState::new().hash_one(std::process::id());
    format!("process {} on host {host:?}, {chance:016x}", std::process::id())
});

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
    is_held: AtomicBool,
}

impl Claimer {
    pub(super) fn new(caller: Caller, cluster: &Cluster) -> Self {
        let path = format!("/v1/claims/{cluster}");
        Self(Arc::new(Shared { caller, path, is_held: AtomicBool::new(false) }))
    }

    pub(super) async fn claim(&self) -> Result<Claim, Unreachable> {
        let claim = self.0.ask(Duration::ZERO).await?;
        if claim == Claim::Ours && !self.0.is_held.swap(true, Ordering::AcqRel) {
            let held = Arc::downgrade(&self.0);
            tokio::spawn(async move {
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
}

impl Shared {
    async fn ask(&self, held: Duration) -> Result<Claim, Unreachable> {
        let held_ms = u64::try_from(held.as_millis()).unwrap_or(u64::MAX);
        let body = serde_json::to_vec(&ClaimWanted { session: SESSION.clone(), held_ms });
        let body = body.expect("text and a number are JSON");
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
