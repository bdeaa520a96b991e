//! One connection to NATS. It is not used again after a failure, so that each new one reads the
//! secret and the certificates anew.

use std::{collections::HashMap, sync::Arc, time::Duration};

use async_nats::{
    Client, ConnectErrorKind, ConnectOptions, Event, Message, Request, RequestErrorKind,
    ServerError,
};
use parking_lot::Mutex;
use serde_json::{Value, json};
use tokio::{
    sync::watch,
    time::{Instant, timeout_at},
};

use super::stream::Stream;
use crate::{Failure, Settings, address::Address, tls};

/// How long a stream's settings are remembered, and for how many subjects.
const REMEMBERED: (Duration, usize) = (Duration::from_secs(2), 1024);
/// How many refusals of rights are kept for the requests that wait.
const DENIALS: usize = 64;

pub(super) struct Link {
    pub client: Client,
    pub timeout: Duration,
    health: watch::Sender<Health>,
    streams: Mutex<HashMap<String, (Instant, Arc<Stream>)>>,
}

#[derive(Default)]
struct Health {
    is_lost: bool,
    /// A request got no answer. Those that wait may still get theirs.
    is_doubted: bool,
    /// The server tells of a missing right beside the request, and never answers that.
    denials: Vec<String>,
}

/// Why a request has no answer.
pub(super) enum Silence {
    /// Nobody listens on its subject.
    Nobody,
    Failed(Failure),
}

impl Link {
    pub async fn connect(address: &Address, settings: &Settings) -> Result<Self, Failure> {
        let (health, hosts) = (watch::Sender::new(Health::default()), &address.hosts);
        let told = health.clone();
        let mut options = login(address, settings)?
            .name("handfast")
            .ignore_discovered_servers()
            .connection_timeout(settings.timeout / u32::try_from(hosts.len()).unwrap_or(u32::MAX))
            .max_reconnects(hosts.len())
            .reconnect_delay_callback(|_| Duration::ZERO)
            .request_timeout(None)
            .event_callback(move |event| {
                told.send_modify(|health| health.note(event));
                std::future::ready(())
            });
        let begins_with_tls = address.options.iter().any(super::is_handshake_first);
        if begins_with_tls {
            options = options.tls_first();
        }
        if begins_with_tls || tls::is_wanted(settings) {
            let config = tls::config(settings).map_err(Failure::Unavailable)?;
            options = options.require_tls(true).tls_client_config(config);
        }
        let client = options.connect(hosts).await.map_err(|error| match error.kind() {
            ConnectErrorKind::AuthorizationViolation | ConnectErrorKind::Authentication => {
                Failure::Refused("NATS refuses the login: check the user and the secret".into())
            }
            _ => Failure::Unavailable(format!("no connection to {}: {error}", hosts.join(","))),
        })?;
        Ok(Self { client, timeout: settings.timeout, health, streams: Mutex::default() })
    }

    pub fn is_sound(&self) -> bool {
        let health = self.health.borrow();
        !health.is_lost && !health.is_doubted && health.denials.is_empty()
    }

    pub async fn close(&self) {
        self.health.send_modify(|health| health.is_lost = true);
        // An error means that it has ended already.
        let _ = self.client.drain().await;
    }

    /// Waits until a request to this subject cannot be answered any more.
    pub async fn failure(&self, subject: &str) -> Failure {
        let (mut health, mut found) = (self.health.subscribe(), None);
        // The sender is in `self`, so the wait ends only with a failure.
        let _ = health
            .wait_for(|health| {
                found = health.failure(subject);
                found.is_some()
            })
            .await;
        found.unwrap_or_else(lost)
    }

    pub async fn request(
        &self,
        subject: &str,
        request: Request,
        until: Instant,
    ) -> Result<Message, Silence> {
        if self.health.borrow().is_lost {
            return Err(Silence::Failed(nothing_stored(lost())));
        }
        let answer = timeout_at(until, self.client.send_request(subject.to_owned(), request));
        let answer = tokio::select! {
            biased;
            answer = answer => answer,
            failure = self.failure(subject) => return Err(Silence::Failed(failure)),
        };
        let why = match answer {
            Ok(Ok(message)) => return Ok(message),
            Ok(Err(error)) if error.kind() == RequestErrorKind::NoResponders => {
                return Err(Silence::Nobody);
            }
            Ok(Err(error)) if error.kind() == RequestErrorKind::MaxPayloadExceeded => {
                return Err(Silence::Failed(Failure::Refused(format!("NATS: {error}"))));
            }
            Ok(Err(error)) => format!("NATS: {error}"),
            Err(_) => format!("NATS does not answer within {:?}", self.timeout),
        };
        self.health.send_modify(|health| health.is_doubted = true);
        Err(Silence::Failed(Failure::Unknown(why)))
    }

    /// Asks JetStream. `None` if it does not have the stream or the consumer.
    pub async fn ask(&self, what: &str, body: &Value) -> Result<Option<Value>, Failure> {
        let body = if body.is_null() { String::new() } else { body.to_string() };
        let (request, until) = (Request::new().payload(body.into()), Instant::now() + self.timeout);
        let answer = match self.request(&format!("$JS.API.{what}"), request, until).await {
            Ok(answer) => answer,
            Err(Silence::Failed(failure)) => return Err(nothing_stored(failure)),
            Err(Silence::Nobody) => {
                let why = "JetStream does not answer: it is starting, or is not enabled";
                return Err(Failure::Unavailable(why.into()));
            }
        };
        let answer: Value = serde_json::from_slice(&answer.payload)
            .map_err(|_| Failure::Unavailable("JetStream's answer is not JSON".into()))?;
        let Some(error) = answer.get("error") else { return Ok(Some(answer)) };
        let why = format!("JetStream: {}", error["description"].as_str().unwrap_or_default());
        match error["code"].as_u64() {
            Some(404) => Ok(None),
            Some(400) => Err(Failure::Refused(why)),
            _ => Err(Failure::Unavailable(why)),
        }
    }

    /// Asks what publishing asks, so it needs no further right.
    pub async fn ping(&self) -> Result<(), Failure> {
        self.ask("STREAM.NAMES", &json!({ "subject": "handfast.ping" })).await.map(drop)
    }

    /// The stream that holds a subject, as it was a moment ago.
    pub async fn stream(&self, subject: &str) -> Result<Arc<Stream>, Failure> {
        let (time, most) = REMEMBERED;
        let known = self.streams.lock().get(subject).cloned();
        if let Some((_, stream)) = known.filter(|(asked, _)| asked.elapsed() < time) {
            return Ok(stream);
        }
        let stream = Arc::new(Stream::of(self, subject).await?);
        let mut streams = self.streams.lock();
        if streams.len() >= most {
            streams.clear();
        }
        streams.insert(subject.into(), (Instant::now(), Arc::clone(&stream)));
        Ok(stream)
    }
}

impl Health {
    fn note(&mut self, event: Event) {
        match event {
            Event::Disconnected | Event::Closed => self.is_lost = true,
            Event::LameDuckMode => self.is_doubted = true,
            Event::ServerError(ServerError::Other(text))
                if text.contains("Permissions Violation")
                    && self.denials.len() < DENIALS
                    && !self.denials.contains(&text) =>
            {
                self.denials.push(text);
            }
            _ => {}
        }
    }

    fn failure(&self, subject: &str) -> Option<Failure> {
        let denial = |part: &str| self.denials.iter().find(|text| text.contains(part));
        if !self.denials.is_empty() {
            if let Some(text) = denial(&format!("Publish to \"{subject}\"")) {
                return Some(Failure::Refused(format!("NATS: {text}: give the user this right")));
            }
            if denial("Subscription to").is_some() {
                let why = "NATS cannot answer: give the user the right to subscribe to `_INBOX.>`";
                return Some(Failure::Unknown(why.into()));
            }
        }
        self.is_lost.then(lost)
    }
}

fn lost() -> Failure {
    Failure::Unknown("the connection to NATS is lost".into())
}

/// The failure of a request that was not to store a message.
pub(super) fn nothing_stored(failure: Failure) -> Failure {
    match failure {
        Failure::Unknown(why) => Failure::Unavailable(why),
        other => other,
    }
}

/// With a user the secret is a password. Without one it is a credentials file, a seed or a token.
fn login(address: &Address, settings: &Settings) -> Result<ConnectOptions, Failure> {
    const SEED_LENGTH: usize = 58;
    let options = ConnectOptions::new();
    Ok(match (&address.user, address.secret(settings).map_err(Failure::Unavailable)?) {
        (_, None) => options,
        (Some(user), Some(password)) => options.user_and_password(user.clone(), password),
        (None, Some(file)) if file.contains("BEGIN NATS USER JWT") => {
            let bad = |_| Failure::Refused("the secret is no whole credentials file".into());
            options.credentials(&format!("{file}\n")).map_err(bad)?
        }
        (None, Some(seed)) if seed.starts_with("SU") && seed.len() == SEED_LENGTH => {
            options.nkey(seed)
        }
        (None, Some(token)) => options.token(token),
    })
}
