//! The locks of a Handfast node, over its HTTP API.

use std::{mem, time::Duration};

use hyper::Method;
use tokio::runtime::Handle;

use super::{
    clock,
    system::{Granted, Guarantee, LockSystem, NotGranted, NotHeld, Pending, Renewed, Wanted},
};
use crate::{
    Error,
    connection::{
        backoff::Backoff,
        http::Ask,
        link::{Link, escape, json},
    },
    transactions::transaction::ms,
    wire::{AcquireLock, Lease, RenewLeases, RenewedLeases, whole_ms},
};

/// How long one request waits at most. Some proxies cut requests after a minute or sooner.
const WAIT_MAX: Duration = Duration::from_secs(25);
/// Most leases that the node renews with one request.
const RENEWED_MAX: usize = 1_000;

#[derive(Clone)]
pub(crate) struct Node {
    link: Link,
}

impl Node {
    pub fn new(link: Link) -> Self {
        Self { link }
    }

    /// Sends the same request until the lock is granted or the wait is over. The node keeps its
    /// place in the queue in the meantime.
    async fn wait_for(&self, wanted: &Wanted, wait: Duration) -> Result<Granted, NotGranted> {
        let begun = clock::now();
        let mut unanswered = Unanswered { node: self, wanted, may_be_granted: false };
        // Counts from the first of the failures in a row.
        let mut failing = None;
        loop {
            let sent = clock::now();
            let wait = wait.saturating_sub(sent.duration_since(begun)).min(WAIT_MAX);
            let was_lost = mem::replace(&mut unanswered.may_be_granted, true);
            // This loop repeats it, with the time that is left then.
            let call = self.link.transport.call(&self.ask(wanted, wait).once()).await;
            let is_lost = call.may_have_arrived;
            let answer = self.link.parsed(call).map_err(not_granted);
            let is_unknown = matches!(answer, Err(NotGranted::Failed(_)));
            unanswered.may_be_granted = is_unknown && (was_lost || is_lost);
            match answer {
                Ok(lease) => return Ok(granted(lease, sent.duration_since(begun))),
                Err(NotGranted::Held(_)) if wait == WAIT_MAX => {
                    failing = None;
                    Backoff::polling().wait().await;
                }
                Err(NotGranted::Failed(error)) => {
                    let backoff =
                        failing.get_or_insert_with(|| Backoff::polling().within(self.link.timeout));
                    let may_pass = matches!(error, Error::Unreachable { .. } | Error::Busy(_));
                    let fails_fast =
                        !unanswered.may_be_granted && self.link.transport.is_failing_fast();
                    if !(is_lost || may_pass)
                        || fails_fast
                        || self.link.is_closed(&error)
                        || !backoff.wait().await
                    {
                        return Err(error.into());
                    }
                }
                Err(refused) => return Err(refused),
            }
        }
    }

    /// The request for a lock.
    fn ask(&self, wanted: &Wanted, wait: Duration) -> Ask {
        let Wanted { lock, request, owner, mode, ttl, delay } = wanted;
        let body = AcquireLock {
            owner: Some(owner.clone()),
            ttl_ms: Some(ms(*ttl)),
            wait_ms: Some(whole_ms(wait)),
            mode: *mode,
            request: Some(request.clone()),
            delay_ms: Some(ms(*delay)).filter(|delay| *delay > 0),
        };
        let path = format!("/v1/locks/{}:acquire", escape(lock));
        Ask::new(Method::POST, path, Some(json(&body)), wait + self.link.attempt(), Duration::ZERO)
    }

    async fn let_go(&self, lease: &str) -> Result<(), NotHeld> {
        let path = format!("/v1/leases/{}", escape(lease));
        let call = self.link.call(Method::DELETE, path, None, self.link.timeout).await;
        self.link.done(call).map_err(|error| match error.problem() {
            Some(problem) if matches!(&*problem.code, "lease_lost" | "no_such_lease") => {
                NotHeld::Ended(problem.detail.clone())
            }
            _ => error.into(),
        })
    }
}

impl LockSystem for Node {
    fn guarantee(&self) -> Guarantee {
        Guarantee::Fenced
    }

    fn acquire<'a>(
        &'a self,
        wanted: &'a Wanted,
        wait: Duration,
    ) -> Pending<'a, Result<Granted, NotGranted>> {
        Box::pin(self.wait_for(wanted, wait))
    }

    fn renew<'a>(
        &'a self,
        wanted: &'a Wanted,
        lease: &'a str,
    ) -> Pending<'a, Result<Duration, NotHeld>> {
        Box::pin(async move {
            let renewed = self.renew_all(&[(wanted, lease)]).await?.pop();
            renewed.unwrap_or(Ok(Duration::ZERO))
        })
    }

    fn renewed_at_once(&self) -> usize {
        RENEWED_MAX
    }

    fn renew_all<'a>(
        &'a self,
        leases: &'a [(&'a Wanted, &'a str)],
    ) -> Pending<'a, Result<Renewed, Error>> {
        Box::pin(async move {
            let names = leases.iter().map(|(_, lease)| (*lease).into()).collect();
            let body = json(&RenewLeases { leases: names, ttl_ms: None });
            let path = "/v1/leases:renew".into();
            // A renewal that failed fast could lose its lease after the node is back.
            let link = self.link.with_retries();
            let call = link.call(Method::POST, path, Some(body), Duration::ZERO).await;
            let RenewedLeases { renewed, lost } = self.link.parsed(call)?;
            let result = |lease: &str| match (renewed.get(lease), lost.get(lease)) {
                (Some(ttl_ms), _) => Ok(Duration::from_millis(*ttl_ms)),
                (None, Some(why)) => Err(NotHeld::Ended(ended(why))),
                (None, None) => {
                    let url = self.link.url();
                    let why = "a lease is missing in it".into();
                    Err(Error::NotHandfast { url, why }.into())
                }
            };
            Ok(leases.iter().map(|(_, lease)| result(lease)).collect())
        })
    }

    fn release<'a>(&'a self, _: &'a Wanted, lease: &'a str) -> Pending<'a, Result<(), NotHeld>> {
        Box::pin(self.let_go(lease))
    }
}

/// A request for a lock whose answer may never be read. When this is dropped, the lock that it may
/// have been granted is released in the background.
struct Unanswered<'n> {
    node: &'n Node,
    wanted: &'n Wanted,
    may_be_granted: bool,
}

impl Drop for Unanswered<'_> {
    fn drop(&mut self) {
        if !self.may_be_granted {
            return;
        }
        let Ok(runtime) = Handle::try_current() else { return };
        let (node, wanted) = (self.node.clone(), self.wanted.clone());
        runtime.spawn(async move {
            // The same request gets the same lease.
            let ask = node.ask(&wanted, Duration::ZERO).keeping_retries(true);
            let call = node.link.transport.call(&ask).await;
            if let Ok(Lease { lease, .. }) = node.link.parsed(call) {
                drop(node.let_go(&lease).await);
            }
        });
    }
}

/// `before` is the time before this request was sent.
fn granted(Lease { lease, token, ttl_ms, waited_ms, .. }: Lease, before: Duration) -> Granted {
    let waited = Duration::from_millis(waited_ms);
    let waited = waited.saturating_sub(clock::margin(waited));
    let lasts = before + waited + Duration::from_millis(ttl_ms);
    Granted { lease, token: Some(token), lasts }
}

/// The reason why a lease is not held, for people.
fn ended(why: &str) -> String {
    match why {
        "released" => "it was released".into(),
        "lost" => "it was not renewed in time".into(),
        "taken_away" => "it was taken away by an operator".into(),
        "forgotten" => "it ended so long ago that the node does not know how".into(),
        "unknown" => "the node does not know it".into(),
        "damaged" => "the records of the lock are damaged".into(),
        other => format!("the node says `{other}`"),
    }
}

fn not_granted(error: Error) -> NotGranted {
    let Some(problem) = error.problem() else { return error.into() };
    let detail = problem.detail.clone();
    match &*problem.code {
        "lock_held" => NotGranted::Held(detail),
        "lock_deadlock" => NotGranted::Deadlock(detail),
        "lease_lost" => NotGranted::Ended(detail),
        _ => error.into(),
    }
}
