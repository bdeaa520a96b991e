//! Locks over etcd, by its JSON gateway.

use std::{
    future::pending,
    path::PathBuf,
    sync::{
        Arc,
        atomic::{AtomicUsize, Ordering},
    },
    time::Duration,
};

use base64::{Engine as _, prelude::BASE64_STANDARD};
use http_body_util::BodyExt as _;
use hyper::Method;
use serde_json::{Value, json};
use tokio::time::{Instant, timeout};

use super::{
    common::{Can, in_time, patience},
    system::{Granted, Guarantee, LockSystem, NotGranted, NotHeld, Pending, Wanted},
};
use crate::{
    Error,
    connection::{
        http::{self, Ask, Carrier, Fault, Transport},
        link::{address, connector, escape},
    },
    undo::Undo,
    wire::LockMode,
};

/// Locks over etcd 3.4 or newer: each request has a key, and the oldest key holds the lock.
/// Requests are served in order. Who waits is woken only when the one before it is gone.
///
/// The fencing token is the revision in which the key was created. Those who share a lock may get
/// it in another order than their tokens.
///
/// A key vanishes when its lease in etcd ends. If a client was cut off or did not run, others may
/// hold the lock before it knows. Only resources that check the fencing token are safe from it in
/// that time.
///
/// If somebody deletes the key, its holder learns that with the next renewal.
///
/// etcd counts leases in whole seconds, and makes short ones longer: by default they last at least
/// 2 s. Clusters that demand a password or a client certificate are not supported.
#[derive(Clone)]
pub struct Etcd(Arc<Cluster>);

crate::debug::by_name!(Etcd);

struct Cluster {
    members: Vec<Arc<Transport>>,
    /// The addresses of all members.
    url: String,
    /// The member that answered last.
    first: AtomicUsize,
}

/// A request's key, and the keys that must be gone before it holds the lock.
struct Place {
    key: String,
    excluding: String,
}

/// A key in the queue for a lock.
struct Key {
    name: String,
    owner: String,
    lease: String,
    /// The revision in which it was created.
    created: u64,
    /// The revision of the answer.
    seen: u64,
}

impl Etcd {
    /// Locks over the members at these addresses, such as `http://10.0.0.1:2379`. It connects when
    /// a lock is acquired.
    ///
    /// # Errors
    /// An address is wrong, or there is none.
    pub fn new<A: AsRef<str>>(members: impl IntoIterator<Item = A>) -> Result<Self, Error> {
        Self::connecting(members, None)
    }

    /// As [`new`](Self::new), but trusts the certificate authorities in a PEM file instead of the
    /// public ones.
    ///
    /// # Errors
    /// As [`new`](Self::new), or the file cannot be used.
    pub fn with_ca_file<A: AsRef<str>>(
        members: impl IntoIterator<Item = A>,
        file: impl Into<PathBuf>,
    ) -> Result<Self, Error> {
        Self::connecting(members, Some(file.into()))
    }

    fn connecting<A: AsRef<str>>(
        members: impl IntoIterator<Item = A>,
        ca_file: Option<PathBuf>,
    ) -> Result<Self, Error> {
        let carrier = Carrier::network(connector(ca_file)?);
        let member = |url: A| {
            let base = address(url.as_ref())?;
            Ok(Transport::new(carrier.clone(), vec![base], None, false))
        };
        let members: Vec<_> = members.into_iter().map(member).collect::<Result<_, Error>>()?;
        if members.is_empty() {
            return Err(Error::Setup("locks over etcd need a member".into()));
        }
        let url =
            members.iter().map(|member| member.addresses.base(0)).collect::<Vec<_>>().join(",");
        Ok(Self(Arc::new(Cluster { members, url, first: AtomicUsize::new(0) })))
    }

    async fn lock(&self, wanted: &Wanted, wait: Duration) -> Result<Granted, NotGranted> {
        let begun = Instant::now();
        let place = Place::new(wanted);
        let lease = self.grant(wanted).await?;
        let undo = Undo::new({
            let (etcd, wanted, lease) = (self.clone(), wanted.clone(), lease.clone());
            async move { etcd.revoke(&wanted, &lease).await }
        });
        let own = self.join(wanted, &place, &lease).await?;
        while let Some(before) = self.before(wanted, &place, &own).await? {
            let left = wait.saturating_sub(begun.elapsed());
            if left.is_zero() {
                undo.run().await;
                return Err(NotGranted::Held(before.owner));
            }
            // The lease of the key must be renewed during the wait, too.
            let pause = left.min(wanted.ttl / 3);
            drop(timeout(pause, self.gone(&before)).await);
            self.extend(wanted, &own.lease).await.map_err(not_granted)?;
        }
        // The key may have vanished while others went. Only a renewal proves that it is held.
        let sent = Instant::now();
        let lasts = self.extend(wanted, &own.lease).await.map_err(not_granted)?;
        // If the same request was sent before, it has an earlier lease.
        if own.lease == lease {
            undo.call_off();
        }
        let lasts = sent.duration_since(begun) + lasts;
        Ok(Granted { lease: own.lease, token: Some(own.created), lasts })
    }

    async fn grant(&self, wanted: &Wanted) -> Result<String, Error> {
        let time = wanted.ttl.saturating_add(wanted.delay);
        let seconds = time.as_secs() + u64::from(time.subsec_nanos() > 0);
        let answer = self.ask(wanted, "lease/grant", &json!({ "TTL": seconds })).await?;
        answer["ID"].as_str().map(Into::into).ok_or_else(|| self.odd(&answer))
    }

    /// Creates the key of a request, unless it exists. Returns it.
    async fn join(&self, wanted: &Wanted, place: &Place, lease: &str) -> Result<Key, Error> {
        let (key, value) = (encode(&place.key), encode(&wanted.owner));
        let get = json!({ "request_range": { "key": key } });
        let put = json!({ "request_put": { "key": key, "value": value, "lease": lease } });
        let is_new =
            json!({ "key": key, "target": "CREATE", "result": "EQUAL", "create_revision": 0 });
        let transaction = json!({ "compare": [is_new], "success": [put, get], "failure": [get] });
        let answer = self.ask(wanted, "kv/txn", &transaction).await?;
        let results = answer["responses"].as_array();
        let result = results.and_then(|results| results.last()?.get("response_range"));
        result.and_then(Key::first).ok_or_else(|| self.odd(&answer))
    }

    /// The last key before `own` in the queue that excludes it.
    async fn before(
        &self,
        wanted: &Wanted,
        place: &Place,
        own: &Key,
    ) -> Result<Option<Key>, Error> {
        // The character after `/` is `0`.
        let end = format!("{}0", place.excluding.trim_end_matches('/'));
        let range = json!({
            "key": encode(&place.excluding),
            "range_end": encode(&end),
            "max_create_revision": own.created - 1,
            "sort_target": "CREATE",
            "sort_order": "DESCEND",
            "limit": 1,
        });
        self.first_of(wanted, &range).await
    }

    /// Whether the request's key exists, and belongs to this lease.
    async fn has_key(&self, wanted: &Wanted, lease: &str) -> Result<bool, Error> {
        let key = self.first_of(wanted, &json!({ "key": encode(&Place::new(wanted).key) })).await?;
        Ok(key.is_some_and(|key| key.lease == lease))
    }

    async fn first_of(&self, wanted: &Wanted, range: &Value) -> Result<Option<Key>, Error> {
        let answer = self.ask(wanted, "kv/range", range).await?;
        // Another answer must not pass for an empty queue.
        match answer.get("header") {
            Some(_) => Ok(Key::first(&answer)),
            None => Err(self.odd(&answer)),
        }
    }

    /// Returns when a key is gone; never, if that cannot be watched.
    async fn gone(&self, key: &Key) {
        let watch = json!({ "create_request": {
            "key": key.name,
            "start_revision": key.seen + 1,
            "filters": ["NOPUT"],
        }});
        let Cluster { members, first, .. } = &*self.0;
        let member = &members[first.load(Ordering::Relaxed)];
        if let Ok(request) = member.request(0, &post("watch", &watch, Duration::ZERO))
            && let Ok(answer) = member.carrier.send(request).await
        {
            let mut messages = answer.into_body();
            while let Some(Ok(message)) = messages.frame().await {
                // The first message only says that the watch exists.
                let text = message.data_ref().map(|data| String::from_utf8_lossy(data));
                if text.is_some_and(|text| text.contains("\"events\"")) {
                    return;
                }
            }
        }
        pending().await
    }

    /// Renews a lease. It outlives a key that is deleted, so the key is checked, too.
    async fn extend(&self, wanted: &Wanted, lease: &str) -> Result<Duration, NotHeld> {
        let answer = self.ask(wanted, "lease/keepalive", &json!({ "ID": lease })).await?;
        let Some(seconds) = number(&answer["result"]["TTL"]) else {
            return Err(NotHeld::Ended("etcd does not know the lease any more".into()));
        };
        match self.has_key(wanted, lease).await? {
            true => Ok(Duration::from_secs(seconds).saturating_sub(wanted.delay)),
            false => Err(deleted()),
        }
    }

    async fn unlock(&self, wanted: &Wanted, lease: &str) -> Result<(), NotHeld> {
        let had_key = self.has_key(wanted, lease).await?;
        // Without the lease, this is a repeated release.
        match self.revoke(wanted, lease).await? && !had_key {
            true => Err(deleted()),
            false => Ok(()),
        }
    }

    /// Ends a lease, and so deletes the request's key and no other. False if it had ended before.
    async fn revoke(&self, wanted: &Wanted, lease: &str) -> Result<bool, Error> {
        Ok(!self.ask(wanted, "lease/revoke", &json!({ "ID": lease })).await?.is_null())
    }

    /// Asks one member after the other, until one answers. All requests can be repeated. The answer
    /// is null if the lease was not found.
    async fn ask(&self, wanted: &Wanted, path: &str, request: &Value) -> Result<Value, Error> {
        let Cluster { members, url, first } = &*self.0;
        let ask = post(path, request, patience(wanted.ttl) / members.len() as u32);
        let mut failed = Vec::new();
        let start = first.load(Ordering::Relaxed);
        for number in (start..start + members.len()).map(|number| number % members.len()) {
            let member = &members[number];
            let why = match member.call(&ask).await.last {
                Ok(answer) => match read(&answer) {
                    Ok(value) => {
                        first.store(number, Ordering::Relaxed);
                        return Ok(value);
                    }
                    Err(why) if (300..500).contains(&answer.status) => {
                        return Err(Error::SystemRefused { url: url.clone(), why });
                    }
                    Err(why) => why,
                },
                Err(Fault::NotSent(why) | Fault::Lost(why)) => why,
            };
            failed.push(format!("{}: {why}", member.addresses.base(0)));
        }
        Err(Error::NoAnswer { url: url.clone(), why: failed.join("; ") })
    }

    fn odd(&self, answer: &Value) -> Error {
        let why = format!("this is not the answer of etcd 3.4: {answer}");
        Error::SystemRefused { url: self.0.url.clone(), why }
    }
}

impl Place {
    fn new(wanted: &Wanted) -> Self {
        let lock = format!("handfast/locks/{}/", escape(&wanted.lock));
        let exclusive = format!("{lock}x/");
        let request = escape(&wanted.request);
        match wanted.mode {
            LockMode::Shared => Self { key: format!("{lock}s/{request}"), excluding: exclusive },
            _ => Self { key: format!("{exclusive}{request}"), excluding: lock },
        }
    }
}

impl Key {
    /// The first key of an answer.
    fn first(answer: &Value) -> Option<Self> {
        let key = answer["kvs"].get(0)?;
        let owner = BASE64_STANDARD.decode(key["value"].as_str().unwrap_or_default());
        Some(Self {
            name: key["key"].as_str()?.into(),
            owner: String::from_utf8_lossy(&owner.unwrap_or_default()).into_owned(),
            lease: key["lease"].as_str().unwrap_or_default().into(),
            created: number(&key["create_revision"])?,
            seen: number(&answer["header"]["revision"])?,
        })
    }
}

/// The value of an answer, or the text of its error. That is in `error` up to etcd 3.5, and in
/// `message` from 3.6 on. A stream, such as that of renewals, has an object in `error`.
fn read(answer: &http::Answer) -> Result<Value, String> {
    let value: Value = serde_json::from_slice(&answer.body).unwrap_or_default();
    let texts = [&value["error"], &value["message"], &value["error"]["message"]];
    let error = texts.into_iter().find_map(Value::as_str);
    match error {
        Some(why) if why.contains("lease not found") => Ok(Value::Null),
        Some(why) => Err(why.into()),
        None if answer.status == 200 && value.is_object() => Ok(value),
        None => Err(format!("HTTP status {}, and no answer of etcd", answer.status)),
    }
}

fn deleted() -> NotHeld {
    NotHeld::Ended("its key in etcd was deleted".into())
}

fn post(path: &str, request: &Value, attempt: Duration) -> Ask {
    let body = Some(request.to_string().into());
    Ask::new(Method::POST, format!("/v3/{path}"), body, attempt, Duration::ZERO)
}

fn encode(text: &str) -> String {
    BASE64_STANDARD.encode(text)
}

/// In JSON, etcd writes numbers as strings, and leaves out zeros.
fn number(value: &Value) -> Option<u64> {
    value.as_str()?.parse().ok()
}

/// The lease ended, or may have ended, during the wait.
fn not_granted(error: NotHeld) -> NotGranted {
    match error {
        NotHeld::Ended(why) => NotGranted::Ended(why),
        NotHeld::Failed(e) => e.into(),
    }
}

impl LockSystem for Etcd {
    fn guarantee(&self) -> Guarantee {
        Guarantee::Fenced
    }

    fn acquire<'a>(
        &'a self,
        wanted: &'a Wanted,
        wait: Duration,
    ) -> Pending<'a, Result<Granted, NotGranted>> {
        Box::pin(async move {
            Can { share: true, delay: true }.check("etcd", wanted)?;
            in_time(&self.0.url, wanted, wait, self.lock(wanted, wait)).await
        })
    }

    fn renew<'a>(
        &'a self,
        wanted: &'a Wanted,
        lease: &'a str,
    ) -> Pending<'a, Result<Duration, NotHeld>> {
        Box::pin(self.extend(wanted, lease))
    }

    fn release<'a>(
        &'a self,
        wanted: &'a Wanted,
        lease: &'a str,
    ) -> Pending<'a, Result<(), NotHeld>> {
        Box::pin(self.unlock(wanted, lease))
    }
}
