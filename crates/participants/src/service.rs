//! Services that are called: steps, reservations and deliveries.
//!
//! `docs/services.md` says what a service must do. What its answers mean is one table, in
//! `service/answer.rs`; an answer that is missing is *unknown*, and never guessed.

mod answer;
mod probe;
mod request;
mod signature;
pub(crate) mod valid_json;

pub use request::{check_call, check_rendered_call, idempotency_key};

use std::{path::PathBuf, sync::Arc, time::Duration};

use handfast_core::{
    id::BranchId,
    limits::OUTPUT_BYTES_MAX,
    plan::{Call, Verb},
    vote::{Ack, Cause, Proof, Reply},
    work::Work,
};
use hyper::{HeaderMap, StatusCode};
use parking_lot::RwLock;

use self::{
    answer::Question,
    request::{check_path, headers, is_reserved},
    signature::Signer,
};
use crate::{
    Asked, Branch, Capabilities, Finding, InDoubt, Participant, Pending, Prepared, Secret,
    Settings,
    http::{CallError, Caller},
    refusal::{WRONG_WORK, bounded, refusal},
    secret::FromSecret,
    tls,
};

/// The call cannot be sent: its path or a header is not valid.
const BAD_CALL: &str = "bad_call";
/// Most bytes that are read of a successful answer to a do or try.
pub const ANSWER_BYTES_MAX: usize = 8 << 20;
/// The output in place of an answer that is not kept. An object that is kept in part begins with
/// the same field. Templates cannot name it, because of its dot.
pub const OMITTED: &str = r#"{"handfast.omitted":true}"#;

/// One call of a service.
#[derive(Clone)]
pub struct ServiceCall {
    /// The transaction's name.
    pub gid: String,
    /// The branch.
    pub branch: BranchId,
    /// What is asked.
    pub verb: Verb,
    /// Which try it is, from 1.
    pub attempt: u32,
    /// The request, with its templates filled in.
    pub call: Call,
    /// The transaction's `traceparent`; empty for none.
    pub trace: String,
    /// Its `tracestate`; empty for none.
    pub trace_state: String,
    /// Most time, waiting for a free connection included.
    pub within: Duration,
    /// The meaning of 404 and 410 as answers to undo and cancel.
    pub absent: Absent,
    /// An earlier try of the same call may have arrived, and was not answered for good.
    pub is_repeated: bool,
}

/// What a service that may answer later must know to do so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaterReply {
    /// The name of the branch, which its reply must give.
    pub branch: String,
    /// How long the reply is waited for, in ms.
    pub within_ms: u64,
}

/// The meaning of 404 and 410 as answers to undo and cancel.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Absent {
    /// Nothing: the branch does not say that it may be so.
    Nonsense,
    /// That it is undone, or never was done.
    Undone,
    /// As [`Absent::Undone`], but only for now: what would do it may still arrive.
    TooEarly,
}

/// Settings of services alone.
#[derive(Clone, Default)]
pub struct ServiceSettings {
    /// Sent with every call; may hold secrets.
    pub headers: Vec<(String, String)>,
    /// The key that signs calls, at least 16 bytes; unsigned if absent.
    pub signing_secret: Option<Secret>,
    /// PEM file of the certificate that we show, with its chain.
    pub certificate_file: Option<PathBuf>,
    /// PEM file of its private key.
    pub key_file: Option<PathBuf>,
    /// What to `GET` to see whether the service is well: 2xx. If absent, that it takes a
    /// connection is enough.
    pub health_path: Option<String>,
}

/// Makes the adapter. Does not connect yet.
pub(crate) fn open(settings: Settings) -> Result<Arc<dyn Participant>, String> {
    let service = &settings.service;
    let identity = match (&service.certificate_file, &service.key_file) {
        (None, None) => None,
        (Some(_), Some(_)) if settings.url.starts_with("service+http://") => {
            return Err("a client certificate is shown over `service+https` only".into());
        }
        (Some(certificate), Some(key)) => Some((&**certificate, &**key)),
        _ => return Err("a client certificate needs both its file and its key's".into()),
    };
    let tls = tls::client_config(&settings, identity)?;
    let signer = |secret| FromSecret::new(secret, Signer::new);
    let service = Service {
        caller: Caller::of(&settings, tls.clone(), settings.connections_max)?,
        headers: RwLock::new(headers(&service.headers, is_reserved)?),
        signer: service.signing_secret.clone().map(signer).transpose()?,
        prober: Caller::of(&settings, tls, 1)?,
        health_path: service.health_path.clone(),
        connect_timeout: settings.connect_timeout,
        probe_timeout: settings.statement_timeout,
    };
    if let Some(path) = &service.health_path {
        check_path(path).map_err(|why| format!("health_path: {why}"))?;
    }
    Ok(Arc::new(service))
}

struct Service {
    caller: Caller,
    /// The resource's own, which are sent with every request.
    headers: RwLock<HeaderMap>,
    signer: Option<FromSecret<Signer>>,
    /// With a connection of its own: a service that is busy is not away.
    prober: Caller,
    health_path: Option<String>,
    connect_timeout: Duration,
    probe_timeout: Duration,
}

impl Participant for Service {
    fn kind(&self) -> &'static str {
        "service"
    }

    fn capabilities(&self) -> Capabilities {
        Capabilities::SERVICE
    }

    fn prepare(&self, _: Branch, _: Work, _: Duration) -> Pending<'_, Prepared> {
        Box::pin(async { Prepared::no(refusal(WRONG_WORK, Cause::Request, ONLY_CALLED)) })
    }

    fn commit(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async { Ack::Broken(ONLY_CALLED.into()) })
    }

    fn abort(&self, _: BranchId, _: Proof) -> Pending<'_, Ack> {
        Box::pin(async { Ack::Broken(ONLY_CALLED.into()) })
    }

    fn call(&self, call: ServiceCall) -> Pending<'_, Reply> {
        Box::pin(async { self.answer_to(call, None).await.0 })
    }

    fn call_or_accept(&self, call: ServiceCall, later: LaterReply) -> Pending<'_, Option<Reply>> {
        Box::pin(async {
            let (reply, status) = self.answer_to(call, Some(later)).await;
            (status != Some(StatusCode::ACCEPTED)).then_some(reply)
        })
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async { self.probe().await.map(|()| InDoubt::default()) })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(self.findings())
    }

    fn set_headers(&self, new: &[(String, String)]) -> Result<(), String> {
        *self.headers.write() = headers(new, is_reserved)?;
        Ok(())
    }

    fn close(&self) -> Pending<'_, ()> {
        Box::pin(async {
            self.caller.close().await;
            self.prober.close().await;
        })
    }
}

impl Service {
    /// What the answer means, and its status if there is one.
    async fn answer_to(
        &self,
        call: ServiceCall,
        later: Option<LaterReply>,
    ) -> (Reply, Option<StatusCode>) {
        let ServiceCall { verb, within, absent, is_repeated, .. } = call;
        let question = Question { verb, absent, is_repeated };
        let request = match self.request(call, later.as_ref()) {
            Ok(request) => request,
            Err(why) => return (unsendable(verb, why), None),
        };
        let bytes_max = if answer::has_output(verb) { ANSWER_BYTES_MAX } else { OUTPUT_BYTES_MAX };
        match self.caller.send(request, bytes_max, within).await {
            Ok(mut answer) => {
                if !answer.status.is_success() && answer.body.len() > OUTPUT_BYTES_MAX {
                    answer.body.truncate(OUTPUT_BYTES_MAX);
                    answer.is_whole = false;
                }
                (answer::reply(question, &answer), Some(answer.status))
            }
            Err(error @ (CallError::NotSent(_) | CallError::Busy)) => {
                (Reply::Unsent(bounded(error.to_string())), None)
            }
            Err(error) => (Reply::Unknown(bounded(error.to_string())), None),
        }
    }
}

/// A call that can never be sent is never done. If it must be done, or asked, the branch is stuck.
fn unsendable(verb: Verb, why: String) -> Reply {
    match verb {
        Verb::Do | Verb::Try => Reply::Refused(refusal(BAD_CALL, Cause::Request, why)),
        Verb::Undo | Verb::Deliver | Verb::Confirm | Verb::Cancel | Verb::Ask => {
            Reply::Broken(bounded(format!("{BAD_CALL}: {why}")))
        }
    }
}

const ONLY_CALLED: &str = "this resource is a service: it takes calls, neither `sql` nor `keys`";
