//! Locks over several Redis servers: Redlock.

use std::{sync::Arc, time::Duration};

use tokio::{task::JoinSet, time::Instant};

use super::{
    common::{Can, in_time, patience},
    system::{Granted, Guarantee, LockSystem, NotGranted, NotHeld, Pending, Wanted},
};
use crate::{Error, connection::backoff::Backoff, redis_server::RedisServer, undo::Undo};

const FIRST_WAIT: Duration = Duration::from_millis(20);
const LONGEST_WAIT: Duration = Duration::from_millis(200);

/// Sets the key, unless it has another value. Returns that value, or nil.
const ACQUIRE: &str = "local holder = redis.call('GET', KEYS[1])
    if holder and holder ~= ARGV[1] then return holder end
    redis.call('SET', KEYS[1], ARGV[1], 'PX', ARGV[2])
    return false";
/// Extends the time of the key if it still has this value. Returns nil, or what it has instead.
const RENEW: &str = "local holder = redis.call('GET', KEYS[1])
    if holder ~= ARGV[1] then return holder or 'nobody' end
    redis.call('PEXPIRE', KEYS[1], ARGV[2])
    return false";
/// Deletes the key if it still has this value.
const RELEASE: &str = "if redis.call('GET', KEYS[1]) == ARGV[1] then redis.call('DEL', KEYS[1]) end
    return false";

/// Locks over independent Redis servers: Redlock. Whoever has the lock on most of them holds it.
///
/// This is best effort. It relies on clocks that run at the same speed and on servers that keep
/// what they have answered. There may be two holders if a server restarts without its data, if a
/// replica takes its place, or if a clock jumps. There is no fencing token, so a resource cannot
/// tell them apart. Use it where two holders cost only time.
///
/// Use an odd number of servers, such as three, that do not replicate each other. With one server
/// the lock is as good as that server. Those who wait for a lock try again at random intervals of
/// up to 200 ms, in no order.
///
/// Addresses with `rediss://` need a feature for TLS of the crate `redis`.
pub struct Redis {
    servers: Arc<[RedisServer]>,
    url: String,
}

crate::debug::by_name!(Redis);

/// What the servers answered to a script.
#[derive(Default)]
struct Answers {
    done: usize,
    /// The value of the key where it is another one.
    others: Vec<String>,
    /// The servers that did not answer, and why.
    failed: Vec<String>,
}

impl Redis {
    /// Locks over the servers at these addresses, such as `redis://10.0.0.1:6379`. It connects when
    /// a lock is acquired.
    ///
    /// # Errors
    /// An address is wrong, or there is none.
    pub fn new<A: AsRef<str>>(addresses: impl IntoIterator<Item = A>) -> Result<Self, Error> {
        let servers = addresses.into_iter().map(|address| RedisServer::new(address.as_ref()));
        let servers: Arc<[_]> = servers.collect::<Result<_, Error>>()?;
        if servers.is_empty() {
            return Err(Error::Setup("locks over Redis need a server".into()));
        }
        let url = servers.iter().map(RedisServer::address).collect::<Vec<_>>().join(",");
        Ok(Self { servers, url })
    }

    async fn lock(&self, wanted: &Wanted, wait: Duration) -> Result<Granted, NotGranted> {
        let begun = Instant::now();
        let value = format!("{} {}", wanted.request, wanted.owner);
        let mut backoff = Backoff::new(FIRST_WAIT, LONGEST_WAIT).within(wait);
        loop {
            let ask = Ask::new(wanted, &value);
            let undo = Undo::new(ask.clone().send(RELEASE, Arc::clone(&self.servers)));
            let sent = Instant::now();
            let answers = ask.send(ACQUIRE, Arc::clone(&self.servers)).await;
            let lasts = lasts(wanted.ttl);
            if answers.done >= self.majority() && sent.elapsed() < lasts {
                undo.call_off();
                let lasts = sent.duration_since(begun) + lasts;
                return Ok(Granted { lease: value, token: None, lasts });
            }
            // Nobody else would get a majority if several kept what they got.
            undo.run().await;
            if answers.failed.len() > self.minority() {
                return Err(self.no_answer(answers).into());
            }
            if !backoff.wait().await {
                let holder = answers.others.into_iter().next();
                return Err(NotGranted::Held(holder.unwrap_or_else(|| "others try, too".into())));
            }
        }
    }

    async fn extend(&self, wanted: &Wanted, lease: &str) -> Result<Duration, NotHeld> {
        let answers = Ask::new(wanted, lease).send(RENEW, Arc::clone(&self.servers)).await;
        match answers.done >= self.majority() {
            true => Ok(lasts(wanted.ttl)),
            // The servers that did not answer may have it still.
            false if answers.others.len() <= self.minority() => Err(self.no_answer(answers).into()),
            false => {
                Err(NotHeld::Ended(format!("it is held by {} now", answers.others.join(", "))))
            }
        }
    }

    async fn unlock(&self, wanted: &Wanted, lease: &str) -> Result<(), NotHeld> {
        let answers = Ask::new(wanted, lease).send(RELEASE, Arc::clone(&self.servers)).await;
        match answers.done >= self.majority() {
            true => Ok(()),
            false => Err(self.no_answer(answers).into()),
        }
    }

    fn majority(&self) -> usize {
        self.servers.len() / 2 + 1
    }

    /// The most servers that can be missing in a majority.
    fn minority(&self) -> usize {
        self.servers.len() - self.majority()
    }

    fn no_answer(&self, answers: Answers) -> Error {
        Error::NoAnswer { url: self.url.clone(), why: answers.failed.join("; ") }
    }
}

/// How long a lease lasts that servers keep for `ttl`. Their clocks may be a little faster.
fn lasts(ttl: Duration) -> Duration {
    ttl.saturating_sub(ttl / 100 + Duration::from_millis(2))
}

/// The arguments of the scripts.
#[derive(Clone)]
struct Ask {
    key: String,
    /// The value, and how long it lasts in milliseconds.
    arguments: [String; 2],
    /// How long one server may take.
    within: Duration,
}

impl Ask {
    fn new(Wanted { lock, ttl, delay, .. }: &Wanted, value: &str) -> Self {
        let milliseconds = ttl.saturating_add(*delay).as_millis().clamp(1, i64::MAX as u128 / 2);
        Self {
            key: format!("handfast:lock:{lock}"),
            arguments: [value.into(), milliseconds.to_string()],
            within: patience(*ttl) / 4,
        }
    }

    /// Runs a script on all servers at the same time. Returns as soon as a majority has done it, or
    /// has refused.
    async fn send(self, script: &'static str, servers: Arc<[RedisServer]>) -> Answers {
        let mut asked = JoinSet::new();
        for number in 0..servers.len() {
            let (Self { key, arguments, within }, servers) = (self.clone(), Arc::clone(&servers));
            asked.spawn(async move {
                servers[number].run::<Option<String>>(script, &key, &arguments, within).await
            });
        }
        let mut answers = Answers::default();
        while let Some(answer) = asked.join_next().await {
            match answer.unwrap_or_else(|e| Err(e.to_string())) {
                Ok(None) => answers.done += 1,
                Ok(Some(other)) => answers.others.push(other),
                Err(why) => answers.failed.push(why),
            }
            if answers.done.max(answers.others.len()) > servers.len() / 2 {
                break;
            }
        }
        asked.detach_all();
        answers
    }
}

impl LockSystem for Redis {
    fn guarantee(&self) -> Guarantee {
        Guarantee::BestEffort
    }

    fn acquire<'a>(
        &'a self,
        wanted: &'a Wanted,
        wait: Duration,
    ) -> Pending<'a, Result<Granted, NotGranted>> {
        Box::pin(async move {
            Can { share: false, delay: true }.check("Redis", wanted)?;
            in_time(&self.url, wanted, wait, self.lock(wanted, wait)).await
        })
    }

    fn renew<'a>(
        &'a self,
        wanted: &'a Wanted,
        lease: &'a str,
    ) -> Pending<'a, Result<Duration, NotHeld>> {
        Box::pin(in_time(&self.url, wanted, Duration::ZERO, self.extend(wanted, lease)))
    }

    fn release<'a>(
        &'a self,
        wanted: &'a Wanted,
        lease: &'a str,
    ) -> Pending<'a, Result<(), NotHeld>> {
        Box::pin(in_time(&self.url, wanted, Duration::ZERO, self.unlock(wanted, lease)))
    }
}
