//! Services that speak Handfast's participant protocol over HTTP, such as its own shards.
//!
//! `docs/internals/participant-protocol.md` says what a service must promise. A call that may have
//! arrived and has no answer is *unknown*: the vote is lost, the acknowledgement is to be asked for
//! again.

mod call;
pub(crate) mod claim;
mod connector;
pub mod content;
pub(crate) mod credentials;
mod early_answer;
mod outbound_proxy;
mod pool;
mod reader;
pub mod wire;

pub use call::{Answer, BODY_BYTES_MAX, CallError, CallSettings, Caller};
pub use credentials::{HeaderSecrecy, is_credential_header};
pub use outbound_proxy::{DirectHosts, OutboundProxy};
pub use pool::Pool;

use std::{sync::Arc, time::Duration};

use bytes::Bytes;
use handfast_core::{
    id::{BranchId, Cluster, check_name},
    protocol::Protocol,
    vote::{Ack, Cause, Proof, Refusal, Vote},
    work::Work,
};
use hyper::{Method, StatusCode};
use serde::de::DeserializeOwned;

pub use self::claim::host_name;
use self::{
    claim::Claimer,
    reader::{READERS_MAX, Readers},
    wire::{AckWord, Acked, Branches, Check, InDoubtBranch, PROTOCOL, Prepare, VoteWord, Voted},
};
use crate::{
    Asked, Branch, Capabilities, Capacity, Claim, Claimant, Epoch, EpochClaim, Finding, InDoubt,
    Level, Participant, Pending, Prepared, Reader, Settings, Unreachable, fence,
    refusal::{LOGIN_REFUSED, UNREACHABLE, bounded, refusal},
    tls,
};

/// The service answers what the protocol does not know.
const BAD_ANSWER: &str = "bad_answer";
/// The service refuses the request as wrong.
const REQUEST_REFUSED: &str = "request_refused";
/// The call was sent and has no answer.
const NO_ANSWER: &str = "no_answer";
/// The work, or what it reads, does not fit into the protocol.
const TOO_MUCH_DATA: &str = "too_much_data";
/// Most pages of branches in doubt that are read at once; what is left is read the next time.
const PAGES_MAX: usize = 64;

/// Makes the adapter. Does not connect yet.
pub(crate) fn open(
    settings: Settings,
    claimant: &Claimant,
) -> Result<Arc<dyn Participant>, String> {
    let tls = tls::client_config(&settings)?;
    let connections = settings.connections_max.max(2);
    let caller = Caller::of(&settings, tls.clone(), connections)?;
    let readers = Readers::new(Caller::of(&settings, tls.clone(), READERS_MAX)?);
    // One connection for the claim that is held, and one to renew it.
    let claimer = Claimer::new(Caller::of(&settings, tls, 2)?, &settings.cluster, claimant);
    let (within, cluster) = (settings.statement_timeout, settings.cluster);
    Ok(Arc::new(Http { caller, claimer, readers, within, cluster, connections }))
}

/// Calls the service, with at most so many connections.
///
/// # Errors
/// What is wrong with the settings, without secrets.
pub fn caller(settings: &Settings, connections_max: usize) -> Result<Caller, String> {
    tls::client_config(settings)
        .and_then(|tls| Caller::of(settings, tls, connections_max))
        .map_err(|why| format!("resource `{}`: {why}", settings.name))
}

struct Http {
    caller: Caller,
    claimer: Claimer,
    readers: Readers,
    /// Most time of a call that has no limit of its own.
    within: Duration,
    cluster: Cluster,
    /// Most at once, while this node works alone.
    connections: usize,
}

impl crate::Sharing for Http {
    fn know_epochs(&self, _: u32) {}

    fn read_claim(&self) -> Asked<'_, EpochClaim> {
        Box::pin(self.claimer.read_epoch())
    }

    fn limit_connections(&self, most: usize) {
        self.caller.places.limit(most.clamp(2, self.connections));
    }
}

impl Http {
    /// What is prepared there, and the branches of all clusters among it.
    async fn list(&self) -> Result<(InDoubt, Vec<BranchId>), Unreachable> {
        let (mut found, mut all, mut foreign) = (InDoubt::default(), Vec::new(), 0);
        let mut path = "/v1/branches".to_owned();
        for _ in 0..PAGES_MAX {
            let page: Branches = self.get(&path).await?;
            foreign = page.foreign;
            found.peer = page.peer.filter(|name| check_name(name).is_ok());
            for InDoubtBranch { branch, age_ms, .. } in page.in_doubt {
                let branch = BranchId::parse(&branch);
                all.extend(branch.clone());
                found.add(&self.cluster, branch, age_ms);
            }
            // Only an id of ours may become part of a path.
            match page.next.and_then(|next| BranchId::parse(&next)) {
                Some(next) => path = format!("/v1/branches?after={next}"),
                None => break,
            }
        }
        found.foreign += foreign;
        Ok((found, all))
    }
}

impl Participant for Http {
    fn kind(&self) -> &'static str {
        "http"
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities::HTTP
    }

    fn capacity(&self) -> Option<Capacity> {
        // Prepares that wait for a lock must leave connections for the commit that frees it.
        let all = self.caller.places.most();
        Some(Capacity { branches: all - (all / 4).max(1), keeps_connections: false })
    }

    fn prepare(&self, branch: Branch, work: Work, within: Duration) -> Pending<'_, Prepared> {
        Box::pin(self.ask_to_prepare(branch.id, work, within, None))
    }

    fn prepare_in(
        &self,
        protocol: Protocol,
        branch: Branch,
        work: Work,
        within: Duration,
    ) -> Pending<'_, Prepared> {
        Box::pin(self.ask_to_prepare(branch.id, work, within, Some(protocol)))
    }

    fn commit(&self, branch: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async move { self.tell(&branch, "commit").await })
    }

    fn abort(&self, branch: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async move { self.tell(&branch, "abort").await })
    }

    fn readers_max(&self) -> Option<usize> {
        Some(READERS_MAX)
    }

    fn reader(&self, within: Duration) -> Pending<'_, Result<Box<dyn Reader>, Refusal>> {
        Box::pin(self.readers.reader(within))
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async move { Ok(self.list().await?.0) })
    }

    fn all_prepared(&self) -> Asked<'_, Vec<BranchId>> {
        Box::pin(async move { Ok(self.list().await?.1) })
    }

    fn claim(&self) -> Asked<'_, Claim> {
        Box::pin(self.claimer.claim())
    }

    fn claim_epoch(&self, epoch: Epoch, replaces: Vec<Epoch>) -> Asked<'_, EpochClaim> {
        Box::pin(self.claimer.claim_epoch(wire::EpochWanted { epoch, replaces }))
    }

    fn sharing(&self) -> Option<&dyn crate::Sharing> {
        Some(self)
    }

    fn close(&self) -> Pending<'_, ()> {
        Box::pin(async {
            self.caller.close().await;
            self.claimer.close().await;
            self.readers.close().await;
        })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(async move {
            vec![match self.get::<Check>("/v1/check").await {
                Ok(check) if check.protocol == PROTOCOL => {
                    Finding::new(Level::Ok, "protocol", format!("it speaks {PROTOCOL}"), "")
                }
                Ok(check) => {
                    let said = bounded(format!("it speaks {}, not {PROTOCOL}", check.protocol));
                    Finding::new(Level::Error, "protocol", said, "update the service")
                }
                Err(Unreachable(why)) => {
                    let cure = "check the address, the token, and that the service runs. A \
                                plain service, which is not a shard, needs `service+http://`";
                    Finding::new(Level::Error, "unreachable", why, cure)
                }
            }]
        })
    }
}

impl Http {
    async fn ask_to_prepare(
        &self,
        branch: BranchId,
        work: Work,
        within: Duration,
        protocol: Option<Protocol>,
    ) -> Prepared {
        let within_ms = u64::try_from(within.as_millis()).unwrap_or(u64::MAX);
        let scans = matches!(&work, Work::Keys(ops) if ops.iter().any(|op| op.scan().is_some()));
        let body = serde_json::to_vec(&Prepare { work, within_ms, protocol });
        let body = body.expect("work is made of what JSON can say");
        if body.len() > BODY_BYTES_MAX {
            let why = format!("its work takes {} bytes; {BODY_BYTES_MAX} can be sent", body.len());
            return Prepared::no(refusal(TOO_MUCH_DATA, Cause::Request, why));
        }
        let path = format!("/v1/branches/{branch}/prepare");
        match self.caller.call(Method::POST, &path, body, within).await {
            Ok((status @ (StatusCode::BAD_REQUEST | StatusCode::UNPROCESSABLE_ENTITY), body))
                if scans && String::from_utf8_lossy(&body).contains("scan") =>
            {
                let why = format!("it cannot `scan`; update the shard ({})", said(status, &body));
                Prepared::no(refusal(REQUEST_REFUSED, Cause::Request, why))
            }
            Ok((status, body)) => prepared(status, &body),
            Err(error @ (CallError::NotSent(_) | CallError::Busy)) => {
                Prepared::no(refusal(UNREACHABLE, Cause::Passing, error.to_string()))
            }
            Err(CallError::NoAnswer(why)) => {
                Prepared::lost(refusal(NO_ANSWER, Cause::Passing, why))
            }
            Err(error @ CallError::TooLong) => {
                Prepared::lost(refusal(TOO_MUCH_DATA, Cause::Request, error.to_string()))
            }
        }
    }

    async fn tell(&self, branch: &BranchId, what: &str) -> Ack {
        let path = format!("/v1/branches/{branch}/{what}");
        match self.caller.call(Method::POST, &path, Vec::new(), self.within).await {
            Ok((status, body)) => acked(status, &body),
            Err(error) => Ack::Unknown(bounded(error.to_string())),
        }
    }

    async fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Unreachable> {
        let answer = self.caller.call(Method::GET, path, Vec::new(), self.within).await;
        let (status, body) = answer.map_err(|error| Unreachable(bounded(error.to_string())))?;
        match status {
            StatusCode::OK => read(&body).map_err(Unreachable),
            _ => Err(Unreachable(said(status, &body))),
        }
    }
}

/// A 4xx refuses the request for good. After any other answer without a vote, the branch may be
/// prepared.
fn prepared(status: StatusCode, body: &Bytes) -> Prepared {
    crate::status::note_http(status);
    let lost = |why| Prepared::lost(refusal(BAD_ANSWER, Cause::Passing, why));
    match status {
        StatusCode::OK => match read::<Voted>(body) {
            Ok(Voted { vote: VoteWord::Yes, rows, .. }) => {
                Prepared { vote: Vote::Yes(Proof::default()), rows }
            }
            Ok(Voted { vote: VoteWord::ReadOnly, rows, .. }) => {
                Prepared { vote: Vote::ReadOnly, rows }
            }
            Ok(Voted { vote: VoteWord::No, refusal: why, .. }) => Prepared::no(match why {
                Some(why) if fence::is_in_shard(&why) => fence::fenced_off(&why.message),
                Some(why) => refusal(&bounded(why.code), why.cause, why.message),
                None => refusal(BAD_ANSWER, Cause::Business, "it voted no without a reason"),
            }),
            Err(why) => lost(why),
        },
        StatusCode::UNAUTHORIZED | StatusCode::FORBIDDEN => {
            Prepared::no(refusal(LOGIN_REFUSED, Cause::Passing, said(status, body)))
        }
        // A proxy may answer so after it has passed the request on.
        StatusCode::REQUEST_TIMEOUT | StatusCode::TOO_EARLY | StatusCode::TOO_MANY_REQUESTS => {
            lost(said(status, body))
        }
        _ if status.is_client_error() => {
            Prepared::no(refusal(REQUEST_REFUSED, Cause::Request, said(status, body)))
        }
        _ => lost(said(status, body)),
    }
}

fn acked(status: StatusCode, body: &Bytes) -> Ack {
    crate::status::note_http(status);
    match status {
        StatusCode::OK => match read::<Acked>(body) {
            Ok(Acked { ack: AckWord::Finished, .. }) => Ack::Finished,
            Ok(Acked { ack: AckWord::Heuristic, detail }) => Ack::Heuristic(bounded(detail)),
            Ok(Acked { ack: AckWord::Forgotten, .. }) => {
                Ack::Broken("it no longer knows the outcome of the branch".into())
            }
            Err(why) => Ack::Broken(why),
        },
        _ if status.is_client_error() => Ack::Broken(said(status, body)),
        _ => Ack::Unknown(said(status, body)),
    }
}

fn read<T: DeserializeOwned>(body: &Bytes) -> Result<T, String> {
    serde_json::from_slice(body).map_err(|why| bounded(format!("its response is invalid: {why}")))
}

fn said(status: StatusCode, body: &Bytes) -> String {
    bounded(format!("it answered {status}: {}", String::from_utf8_lossy(body)))
}
