//! Services that are called: steps, reservations and deliveries.
//!
//! `docs/reference/services.md` says what a service must do. What its answers mean is one table, in
//! `service/answer.rs`; an answer that is missing is *unknown*, and never guessed.

mod answer;
mod marks;
mod oauth2;
mod probe;
mod request;
mod response;
mod signature;
mod simulated;
pub(crate) mod valid_json;

pub use oauth2::OAuth2Settings;
pub use request::item_id;
pub use request::{check_call, check_rendered_call, function_key, idempotency_key, uuid_key};
pub use response::ServiceResponse;
pub use simulated::check_sendable;

use std::{borrow::Cow, path::PathBuf, sync::Arc, time::Duration};

use handfast_core::{
    id::BranchId,
    limits::OUTPUT_BYTES_MAX,
    plan::{Call, Responses, Verb},
    vote::{Ack, Cause, Proof, Reply},
    work::Work,
};
use hyper::{
    HeaderMap, StatusCode,
    header::{HeaderValue, LOCATION},
};
use parking_lot::RwLock;
use tokio::time::Instant;

use self::{
    answer::Question,
    marks::HandlerMark,
    oauth2::AccessTokens,
    request::{check_path, headers, is_reserved},
    signature::Signer,
};
use crate::{
    Asked, Branch, Capabilities, Finding, InDoubt, Participant, Pending, Prepared, Secret,
    Settings,
    http::{
        Answer, CallError, Caller, OutboundProxy,
        credentials::{HeaderSecrecy, Source, TextKind},
    },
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
    /// Its idempotency key is sent as a UUID.
    pub has_uuid_key: bool,
}

/// What a service that may answer later must know to do so.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LaterReply {
    /// The name of the branch, which its reply must give.
    pub branch: String,
    /// How long the reply is waited for, in ms.
    pub within_ms: u64,
}

/// What sets a call apart from the usual ones.
#[derive(Default)]
pub struct CallOptions {
    /// Given if the service may answer 202, and reply later.
    pub later: Option<LaterReply>,
    /// Whether it only asks how the work of the do is going.
    pub is_poll: bool,
    /// Whether rules look at the response, so that its body is read even if it is no output.
    pub has_rules: bool,
    /// Whether only a response that the handler has marked is a result.
    pub needs_mark: bool,
    /// Whether the run goes on after a refusal, so that later steps may compute with its body.
    pub uses_refusal: bool,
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
    /// Which of them are secret, and which are not.
    pub header_secrecy: HeaderSecrecy,
    /// The key that signs calls, at least 16 bytes; unsigned if absent.
    pub signing_secret: Option<Secret>,
    /// PEM file of the certificate that we show, with its chain.
    pub certificate_file: Option<PathBuf>,
    /// PEM file of its private key.
    pub key_file: Option<PathBuf>,
    /// What to `GET` to see whether the service is well: 2xx. If absent, that it takes a
    /// connection is enough.
    pub health_path: Option<String>,
    /// Where the bearer token is fetched.
    pub oauth2: Option<OAuth2Settings>,
    /// The rules for responses that a call's own rules do not match. The node applies them.
    pub responses: Responses,
    /// The least time between two calls. The node keeps it.
    pub interval: Option<Duration>,
    /// Whether a branch may allow a call more time than the resource's timeout, which nobody has
    /// chosen.
    pub has_default_timeout: bool,
    /// The proxy for its calls and its token endpoint.
    pub proxy: Option<OutboundProxy>,
}

impl ServiceSettings {
    /// Tells the operator whose values the outputs of this resource will lack.
    pub fn log_secret_headers(&self, resource: &str) {
        let headers = self.header_secrecy.secret_names(&self.headers).join(", ");
        if !headers.is_empty() {
            tracing::info!(
                resource,
                headers,
                "these headers count as secret, so their values are hidden in responses; \
                 `secret_headers` adds a name, and `public_headers` exempts one"
            );
        }
    }
}

/// Makes the adapter. Does not connect yet.
pub(crate) fn open(settings: Settings) -> Result<Arc<dyn Participant>, String> {
    let service = &settings.service;
    if service.certificate_file.is_some() && settings.url.starts_with("service+http://") {
        return Err("a client certificate is shown over `service+https` only".into());
    }
    let tls = tls::client_config(&settings)?;
    let proxy = service.proxy.as_ref();
    let caller = Caller::of(&settings, tls.clone(), settings.connections_max)?.through(proxy);
    let credentials = &caller.credentials;
    let signer = |it| FromSecret::hidden_by(credentials, Source::SigningSecret, it, Signer::new);
    let tokens = |oauth2| {
        AccessTokens::new(oauth2, (tls.clone(), settings.connect_timeout, proxy), credentials)
    };
    let tokens = service.oauth2.clone().map(tokens).transpose();
    let configured_headers = &service.headers;
    let service = Service {
        tokens: tokens.map_err(|why| format!("oauth2.token_url: {why}"))?,
        headers: RwLock::default(),
        header_secrecy: service.header_secrecy.clone(),
        signer: service.signing_secret.clone().map(signer).transpose()?,
        prober: Caller::of(&settings, tls, 1)?.through(proxy),
        caller,
        health_path: service.health_path.clone(),
        connect_timeout: settings.connect_timeout,
        probe_timeout: settings.statement_timeout,
    };
    service.set_headers(configured_headers)?;
    if let Some(path) = &service.health_path {
        check_path(path).map_err(|why| format!("health_path: {why}"))?;
    }
    Ok(Arc::new(service))
}

/// The adapter of a service.
pub struct Service {
    caller: Caller,
    tokens: Option<AccessTokens>,
    /// The resource's own, which are sent with every request.
    headers: RwLock<HeaderMap>,
    header_secrecy: HeaderSecrecy,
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
        Box::pin(async {
            let sent = self.send(call, &CallOptions::default()).await;
            sent.map_or_else(|reply| reply, |response| response.usual_reply())
        })
    }

    fn call_or_accept(&self, call: ServiceCall, later: LaterReply) -> Pending<'_, Option<Reply>> {
        Box::pin(async {
            let options = CallOptions { later: Some(later), ..CallOptions::default() };
            match self.send(call, &options).await {
                Ok(response) if response.status() == StatusCode::ACCEPTED => None,
                sent => Some(sent.map_or_else(|reply| reply, |response| response.usual_reply())),
            }
        })
    }

    fn as_service(&self) -> Option<&Service> {
        Some(self)
    }

    fn in_doubt(&self) -> Asked<'_, InDoubt> {
        Box::pin(async { self.probe().await.map(|()| InDoubt::default()) })
    }

    fn check(&self) -> Pending<'_, Vec<Finding>> {
        Box::pin(self.findings())
    }

    fn set_headers(&self, new: &[(String, String)]) -> Result<(), String> {
        let checked = headers(new, is_reserved)?;
        let all = String::from_iter(new.iter().flat_map(|(name, value)| [name, ":", value, "\n"]));
        let found = || new.iter().flat_map(|it| self.header_secrecy.credentials_in(it)).collect();
        self.caller.credentials.add(Source::Headers, &all, &found);
        *self.headers.write() = checked;
        Ok(())
    }

    fn close(&self) -> Pending<'_, ()> {
        Box::pin(async {
            self.caller.close().await;
            self.prober.close().await;
            if let Some(tokens) = &self.tokens {
                tokens.close().await;
            }
        })
    }
}

impl Service {
    /// Makes a call.
    ///
    /// # Errors
    /// There is no response, or none from the handler; what that means.
    pub async fn send(
        &self,
        call: ServiceCall,
        options: &CallOptions,
    ) -> Result<ServiceResponse<'_>, Reply> {
        let response = match &self.tokens {
            None => self.send_once(call, options, None).await?,
            Some(tokens) => Box::pin(self.send_with_token(call, options, tokens)).await?,
        };
        if options.needs_mark && !response.is_marked() {
            return Err(answer::unmarked(&response.answer));
        }
        Ok(response)
    }

    /// Whether the settings have anything that a response must not repeat.
    pub fn has_credentials(&self) -> bool {
        !self.caller.credentials.known().is_empty()
    }

    /// A value, as JSON or as text, without the credentials in it; `None` if it has none.
    pub fn without_credentials(&self, value: &str) -> Option<String> {
        match self.caller.credentials.known().hide(value, TextKind::Value) {
            Cow::Owned(hidden) => Some(hidden),
            Cow::Borrowed(_) => None,
        }
    }

    /// A token can be revoked, or expire on its way, so a denial may be worth one call with a new
    /// one.
    async fn send_with_token(
        &self,
        call: ServiceCall,
        options: &CallOptions,
        tokens: &AccessTokens,
    ) -> Result<ServiceResponse<'_>, Reply> {
        let began = Instant::now();
        let token = tokens.get().await.map_err(Reply::Unsent)?;
        let first =
            self.send_once(call.clone(), options, Some(token.authorization.clone())).await?;
        if !token.may_explain(first.answer.status, token.asked_at < began) {
            return Ok(first);
        }
        tokens.reject(&token);
        let new = tokens.get().await.map_err(Reply::Unsent)?;
        match new.authorization == token.authorization {
            // The endpoint repeats a token until it has expired. A later attempt gets the next one.
            true if new.is_expiring() => Err(Reply::Unsent(bounded(format!(
                "`oauth2.token_url` gives only a token that is expiring; {}",
                first.described()
            )))),
            true if first.status() == StatusCode::FORBIDDEN => Ok(first),
            _ => self.send_once(call, options, Some(new.authorization)).await,
        }
    }

    async fn send_once(
        &self,
        call: ServiceCall,
        options: &CallOptions,
        authorization: Option<HeaderValue>,
    ) -> Result<ServiceResponse<'_>, Reply> {
        let ServiceCall { verb, within, absent, is_repeated, .. } = call;
        let question = Question { verb, absent, is_repeated, uses_refusal: options.uses_refusal };
        let own_headers = call.call.headers.clone();
        let request = self.request(call, options, authorization);
        let request = request.map_err(|why| unsendable(verb, why))?;
        let (base, uri) = (self.caller.address(), request.uri().clone());
        let reads_all = answer::has_output(verb) || options.has_rules;
        let bytes_max = if reads_all { ANSWER_BYTES_MAX } else { OUTPUT_BYTES_MAX };
        // Behind a balancer of connections, only a new connection can reach another instance.
        let closes = |status, headers: &_| {
            options.needs_mark && !marks::is_marked(status, headers)
                || HandlerMark::of(headers) == Some(HandlerMark::NotStarted)
        };
        let mut answer =
            match self.caller.send_and_close_if(request, bytes_max, within, &closes).await {
                Ok(answer) => answer,
                Err(error @ (CallError::NotSent(_) | CallError::Busy)) => {
                    return Err(Reply::Unsent(bounded(error.to_string())));
                }
                Err(error) => return Err(Reply::Unknown(bounded(error.to_string()))),
            };
        shorten_error(&mut answer);
        answer.credentials.add_of_branch(&own_headers);
        let address = answer.headers.get(LOCATION).or(answer.headers.get("operation-location"));
        let path = address.and_then(|_| {
            uri.path().strip_prefix(base.path().trim_end_matches('/')).map(String::from)
        });
        Ok(ServiceResponse { question, answer, base, path: path.unwrap_or_default() })
    }
}

/// Only a success may be longer than an output, because the node keeps the fields that it needs.
fn shorten_error(answer: &mut Answer) {
    if !answer.status.is_success() && answer.body.len() > OUTPUT_BYTES_MAX {
        answer.body.truncate(OUTPUT_BYTES_MAX);
        answer.is_whole = false;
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
