//! Idempotency keys in Redis.

use std::{collections::BTreeMap, slice, sync::Arc, time::Duration};

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use sha2::{Digest as _, Sha256};
use tokio::time::sleep;
use uuid::Uuid;

use super::{
    Begun, StoreError,
    fingerprint::differing,
    former_caller::{Chosen, KeyUse, choose},
    system::{KeySystem, LEASE_MS, Pending, RETAIN_MS},
};
use crate::{
    Error,
    connection::backoff::Backoff,
    redis_server::RedisServer,
    undo::Undo,
    wire::{BeginKey, KeyEnd, KeyReplay, KeyRun, RecoveryPoint, StoredResponse},
};

const BEGIN: &str = include_str!("redis/begin.lua");
const READ: &str = include_str!("redis/read.lua");
const RENEW: &str = include_str!("redis/renew.lua");
const COMPLETE: &str = include_str!("redis/complete.lua");

/// How long an answer may take.
const ANSWER: Duration = Duration::from_secs(3);
const FIRST_PAUSE: Duration = Duration::from_millis(10);
const LONGEST_PAUSE: Duration = Duration::from_millis(200);

/// Keeps idempotency keys in a Redis server, 5 or newer.
///
/// It is as good as that server. What Redis loses, it does not know: after a fail-over to a replica
/// that lacks the last writes, or a restart without `appendfsync always`, a request may run again.
/// Set `maxmemory-policy noeviction`: otherwise Redis forgets keys when its memory is full. Leases
/// are measured by the clock of the server, so they end too early if that is set forward.
///
/// Neither the key nor the caller can be read in Redis. One hash of both names the record. Answers
/// are stored as they are.
///
/// Addresses with `rediss://` need a feature for TLS of the crate `redis`.
#[derive(Clone)]
pub struct Redis {
    server: Arc<RedisServer>,
    /// What the names of all keys begin with.
    prefix: Arc<str>,
}

crate::debug::by_name!(Redis);

impl Redis {
    /// Keys in the server at this address, such as `redis://10.0.0.1:6379`. It connects with the
    /// first request.
    ///
    /// `service` is the name of your service. Services with different names can share a server.
    ///
    /// # Errors
    /// The address is wrong.
    pub fn new(address: &str, service: &str) -> Result<Self, Error> {
        let server = Arc::new(RedisServer::new(address)?);
        Ok(Self { server, prefix: format!("handfast:key:{service}:").into() })
    }

    fn name(&self, key: &str, caller: Option<&str>) -> String {
        let mut digest = Sha256::new();
        digest.update(caller.unwrap_or_default());
        digest.update([0]);
        digest.update(key);
        format!("{}{}", self.prefix, URL_SAFE_NO_PAD.encode(digest.finalize()))
    }

    /// Runs a script that says whether the run still has its place.
    async fn change(&self, script: &str, run: &KeyRun, rest: &[String]) -> Result<(), StoreError> {
        let arguments = [slice::from_ref(&run.owner), rest].concat();
        match self.server.run(script, &run.scope, &arguments, ANSWER).await {
            Ok(true) => Ok(()),
            Ok(false) => Err(StoreError::Superseded),
            Err(why) => Err(away(why)),
        }
    }

    async fn key_use(&self, name: String, begin: &BeginKey) -> Result<Option<KeyUse>, StoreError> {
        let fields = self.server.run(READ, &name, &[], ANSWER).await;
        let fields: BTreeMap<String, String> = fields.map_err(away)?;
        let Some(state) = fields.get("state") else { return Ok(None) };
        let parts = fields.iter().filter_map(|(name, digest)| {
            Some((name.strip_prefix("part ")?.to_owned(), digest.clone()))
        });
        Ok(Some(KeyUse {
            is_same_request: differing(&parts.collect(), &begin.fingerprint).is_empty(),
            has_effect: state != "retry" || fields.contains_key("steps"),
        }))
    }

    async fn wait_to_begin(
        &self,
        key: &str,
        mut begin: BeginKey,
    ) -> Result<Begun<KeyRun>, StoreError> {
        let key_use =
            |caller: Option<String>| self.key_use(self.name(key, caller.as_deref()), &begin);
        let Chosen::Caller(caller) = choose(&begin, key_use).await? else {
            return Ok(Begun::Unknown);
        };
        if caller != begin.caller {
            begin.fingerprint.remove(crate::wire::GUEST_PART);
        }
        let lease_ms = begin.lease_ms.unwrap_or(LEASE_MS);
        let run = KeyRun {
            scope: self.name(key, caller.as_deref()),
            owner: Uuid::now_v7().to_string(),
            lease_ms,
            ..KeyRun::default()
        };
        let mode = match begin.if_unknown.is_run() {
            _ if begin.look => "look",
            true => "run",
            false => "refuse",
        };
        let mut arguments = vec![
            run.owner.clone(),
            lease_ms.to_string(),
            begin.retain_ms.unwrap_or(RETAIN_MS).to_string(),
            mode.into(),
        ];
        arguments.extend(begin.fingerprint.into_iter().flat_map(|(part, digest)| [part, digest]));
        if begin.look {
            let found = self.server.run(BEGIN, &run.scope, &arguments, ANSWER).await;
            return read(found.map_err(away)?, &run);
        }
        let wait = Duration::from_millis(begin.wait_ms.unwrap_or_default());
        let mut backoff = Backoff::new(FIRST_PAUSE, LONGEST_PAUSE).within(wait);
        loop {
            // If the answer is lost, the run may have begun.
            let undo = Undo::new(self.clone().give_back(run.clone()));
            let begun = self.server.run(BEGIN, &run.scope, &arguments, ANSWER).await;
            let begun = begun.map_err(away).and_then(|answer| read(answer, &run))?;
            undo.call_off();
            let left = backoff.left();
            if !matches!(begun, Begun::Busy) || left.is_zero() {
                return Ok(begun);
            }
            sleep(backoff.pause().min(left)).await;
        }
    }

    /// Ends a run that has not done anything.
    async fn give_back(self, run: KeyRun) {
        let mut backoff = Backoff::steady(ANSWER).within(Duration::from_millis(run.lease_ms));
        while !backoff.left().is_zero() {
            let ended = self.change(COMPLETE, &run, &["retry".into(), String::new()]).await;
            if !matches!(ended, Err(StoreError::Unavailable(_))) {
                break;
            }
            sleep(backoff.pause()).await;
        }
    }
}

/// The answer to [`BEGIN`]: a word, and what belongs to it.
fn read(answer: Vec<String>, run: &KeyRun) -> Result<Begun<KeyRun>, StoreError> {
    let odd = || away(format!("an odd answer: {answer:?}"));
    let number = |text: &String| text.parse().map_err(|_| odd());
    Ok(match &*answer {
        [word, attempt, points @ ..] if word == "running" => {
            let mut points = points.to_vec();
            points.sort();
            let point = |text: &String| serde_json::from_str(text.get(6..)?).ok();
            let points = points.iter().map(point).collect::<Option<_>>().ok_or_else(odd)?;
            Begun::Running(KeyRun { attempt: number(attempt)? as u32, points, ..run.clone() })
        }
        [word, response, done_at, expires_at] if word == "done" => Begun::Done(KeyReplay {
            response: serde_json::from_str(response).map_err(|_| odd())?,
            done_at_ms: number(done_at)?,
            expires_at_ms: number(expires_at)?,
        }),
        [word] if word == "busy" => Begun::Busy,
        [word, parts @ ..] if word == "differs" => Begun::Differs(parts.into()),
        [word] if word == "unknown" => Begun::Unknown,
        [word] if word == "absent" => Begun::Absent,
        _ => return Err(odd()),
    })
}

fn away(why: String) -> StoreError {
    StoreError::Unavailable(why.into())
}

impl KeySystem for Redis {
    fn begin<'a>(&'a self, key: &'a str, begin: BeginKey) -> Pending<'a, Begun<KeyRun>> {
        Box::pin(self.wait_to_begin(key, begin))
    }

    fn renew<'a>(&'a self, _: &'a str, run: &'a KeyRun) -> Pending<'a, ()> {
        Box::pin(self.change(RENEW, run, &[]))
    }

    fn checkpoint<'a>(
        &'a self,
        _: &'a str,
        run: &'a KeyRun,
        point: RecoveryPoint,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let whole = serde_json::to_string(&point).expect("a JSON value is JSON");
            self.change(RENEW, run, &[point.name, whole]).await
        })
    }

    fn complete<'a>(
        &'a self,
        _: &'a str,
        run: &'a KeyRun,
        end: KeyEnd,
        response: Option<StoredResponse>,
    ) -> Pending<'a, ()> {
        Box::pin(async move {
            let word = match end {
                KeyEnd::Done => "done",
                KeyEnd::Failed => "failed",
                KeyEnd::Retry => "retry",
                KeyEnd::Unknown => "unknown",
            };
            let response = serde_json::to_string(&response.unwrap_or_default());
            let response = response.expect("its maps have texts as keys");
            self.change(COMPLETE, run, &[word.into(), response]).await
        })
    }
}
