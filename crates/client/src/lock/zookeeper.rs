//! Locks over ZooKeeper.

use std::{collections::HashMap, time::Duration};

use tokio::{
    sync::{Mutex, watch},
    task::JoinHandle,
    time::{Instant, sleep, timeout_at},
};
use uuid::Uuid;
use zookeeper_client::{Acls, Client, CreateMode, Error as Fault};

use super::{
    common::{Can, in_time, leases::Leases, patience},
    system::{Granted, Guarantee, LockSystem, NotGranted, NotHeld, Pending, Wanted},
};
use crate::{Error, connection::link::escape, wire::LockMode};

const ROOT: &str = "/handfast/locks";
/// Most sessions of one client.
const SESSIONS_MAX: usize = 16;
/// Longer waits and TTLs are cut to this.
const LONGEST: Duration = Duration::from_secs(24 * 60 * 60);
/// The pause before a request whose answer was lost is sent again.
const REPEAT_AFTER: Duration = Duration::from_millis(10);

/// Locks over ZooKeeper 3.5 or newer: each request has an ephemeral node, and the lowest one holds
/// the lock. Requests are served in order. Who waits is woken only when the one before it is gone.
///
/// The fencing token is the transaction in which the node was created (`czxid`). Those who share a
/// lock may get it in another order than their tokens.
///
/// A lease lasts as long as the session of this client, which is kept alive in the background. When
/// the session is lost, because the client was cut off or did not run for longer than the TTL, its
/// leases are lost, too. Then others may hold the locks before this client knows. Only resources
/// that check the fencing token are safe from it in that time.
///
/// There is a session for each TTL, and at most 16. The cluster decides how long sessions last: by
/// default at least 4 s and at most 40 s, whatever the TTL is. Clusters that demand TLS or a login
/// are not supported, and the nodes are open to every client.
pub struct ZooKeeper {
    cluster: String,
    sessions: Mutex<HashMap<Duration, Client>>,
    leases: Leases<Held>,
}

crate::debug::by_name!(ZooKeeper);

/// A lease. It is given back when this is dropped.
struct Held {
    place: Place,
    /// The path of the node.
    node: String,
    /// When the lease ends. `None` if it has ended.
    until: watch::Sender<Option<Instant>>,
    /// Returns when the node is gone. An error means that it was gone before.
    keeping: JoinHandle<Result<(), Fault>>,
}

/// A request's place in the queue for a lock.
#[derive(Clone)]
struct Place {
    client: Client,
    /// The path of the lock.
    lock: String,
    /// How the names of the request's nodes begin. There are several if answers were lost; the
    /// first one counts.
    name: String,
    is_shared: bool,
}

/// A node in the queue for a lock.
struct Node {
    path: String,
    number: i64,
    is_shared: bool,
    is_own: bool,
}

impl ZooKeeper {
    /// Locks over a cluster, such as `10.0.0.1:2181,10.0.0.2:2181`. With a path at the end, all
    /// nodes are below that path, which must exist. It connects when a lock is acquired.
    pub fn new(cluster: impl Into<String>) -> Self {
        Self { cluster: cluster.into(), sessions: Mutex::default(), leases: Leases::default() }
    }

    /// The session for leases with this TTL.
    async fn session(&self, ttl: Duration) -> Result<Client, NotGranted> {
        let mut sessions = self.sessions.lock().await;
        sessions.retain(|_, client| !client.state().is_terminated());
        if let Some(client) = sessions.get(&ttl) {
            return Ok(client.clone());
        }
        if sessions.len() >= SESSIONS_MAX {
            let why = format!("locks over ZooKeeper have at most {SESSIONS_MAX} different TTLs");
            return Err(NotGranted::Unsupported(why));
        }
        let connector = Client::connector().with_session_timeout(ttl.min(LONGEST));
        let connecting = connector.with_fail_eagerly().connect(&self.cluster);
        let url = self.cluster.clone();
        let client =
            connecting.await.map_err(|e| Error::Unreachable { url, why: e.to_string() })?;
        sessions.insert(ttl, client.clone());
        Ok(client)
    }

    async fn lock(&self, wanted: &Wanted, wait: Duration) -> Result<Granted, NotGranted> {
        let begun = Instant::now();
        let lease = self.leases.place(wanted, Held::is_held);
        let mut lease = lease.lock().await;
        if let Some(held) = lease.as_ref().filter(|held| held.is_held()) {
            return self.granted(held, wanted, begun).await;
        }
        let place = Place::new(self.session(wanted.ttl).await?, wanted);
        let gives_up_at = begun + wait.min(LONGEST);
        let mut held = Held::new(place, gives_up_at + patience(wanted.ttl));
        match self.queue(&held.place, wanted, gives_up_at).await {
            Ok(node) => held.node = node,
            Err(e) => {
                drop(held.end().await);
                return Err(e);
            }
        }
        let granted = self.granted(&held, wanted, begun).await?;
        *lease = Some(held);
        Ok(granted)
    }

    async fn granted(
        &self,
        held: &Held,
        wanted: &Wanted,
        begun: Instant,
    ) -> Result<Granted, NotGranted> {
        let sent = Instant::now();
        let (lasts, token) = held.renew(wanted).await.map_err(|e| self.not_granted(&e))?;
        let lasts = sent.duration_since(begun) + lasts;
        Ok(Granted { lease: held.node.clone(), token: Some(token), lasts })
    }

    /// Waits until the request is the first in the queue. Returns the path of its node.
    async fn queue(
        &self,
        place: &Place,
        wanted: &Wanted,
        gives_up_at: Instant,
    ) -> Result<String, NotGranted> {
        place.create(&wanted.owner).await.map_err(|e| self.not_granted(&e))?;
        loop {
            let nodes = place.nodes().await.map_err(|e| self.not_granted(&e))?;
            let own = nodes.iter().filter(|node| node.is_own).min_by_key(|node| node.number);
            let own = own.ok_or_else(|| self.not_granted(&Fault::NoNode))?;
            let excludes = |node: &&Node| !(node.is_shared && place.is_shared);
            let before = nodes.iter().filter(|node| node.number < own.number).filter(excludes);
            let Some(before) = before.max_by_key(|node| node.number) else {
                return Ok(own.path.clone());
            };
            // It has no children. But unlike a watch of the node itself, this one is silent when
            // the holder renews its lease.
            let watch = sure(|| place.client.list_and_watch_children(&before.path)).await;
            let gone = match watch {
                Ok((_, gone)) => gone,
                Err(Fault::NoNode) => continue,
                Err(e) => return Err(self.not_granted(&e)),
            };
            if timeout_at(gives_up_at, gone.changed()).await.is_err() {
                let owner = place.client.get_data(&before.path).await;
                let owner = owner.map(|(owner, _)| String::from_utf8_lossy(&owner).into_owned());
                return Err(NotGranted::Held(owner.unwrap_or_else(|e| e.to_string())));
            }
        }
    }

    async fn extend(&self, wanted: &Wanted) -> Result<Duration, NotHeld> {
        let ended = || NotHeld::Ended("its session or its node has ended".into());
        let lease = self.leases.get(wanted).ok_or_else(ended)?;
        let lease = lease.lock().await;
        match lease.as_ref().ok_or_else(ended)?.renew(wanted).await {
            Ok((lasts, _)) => Ok(lasts),
            Err(e) if has_ended(&e) => Err(ended()),
            Err(e) => Err(self.failed(&e).into()),
        }
    }

    async fn unlock(&self, wanted: &Wanted) -> Result<(), NotHeld> {
        let Some(lease) = self.leases.remove(wanted) else { return Ok(()) };
        let Some(mut held) = lease.lock().await.take() else { return Ok(()) };
        held.end().await.map_err(|e| NotHeld::Ended(e.to_string()))
    }

    fn not_granted(&self, fault: &Fault) -> NotGranted {
        match has_ended(fault) {
            true => NotGranted::Ended(fault.to_string()),
            false => self.failed(fault).into(),
        }
    }

    fn failed(&self, fault: &Fault) -> Error {
        let (url, why) = (self.cluster.clone(), fault.to_string());
        match fault {
            Fault::NoAuth | Fault::AuthFailed | Fault::InvalidAcl | Fault::QuotaExceeded => {
                Error::SystemRefused { url, why }
            }
            _ => Error::NoAnswer { url, why },
        }
    }
}

impl Held {
    fn new(place: Place, until: Instant) -> Self {
        let until = watch::Sender::new(Some(until));
        let keeping = tokio::spawn(keep(place.clone(), until.clone()));
        Self { place, node: String::new(), until, keeping }
    }

    fn is_held(&self) -> bool {
        self.until.borrow().is_some()
    }

    /// Returns how long the lease lasts from now on, and its fencing token.
    async fn renew(&self, wanted: &Wanted) -> Result<(Duration, u64), Fault> {
        let until = Instant::now() + wanted.ttl.min(LONGEST);
        let client = &self.place.client;
        // Only a write proves that the session still exists, and the node with it. A server that is
        // cut off from the others answers reads.
        let stat = client.set_data(&self.node, wanted.owner.as_bytes(), None).await?;
        let is_held = self.until.send_if_modified(|current| {
            *current = current.map(|_| until);
            current.is_some()
        });
        // If the server to which this client is connected dies, the others do not know that it was
        // there in the last half tick. No session is shorter than two ticks.
        let session = client.session_timeout() * 3 / 4;
        match is_held {
            true => Ok((session.min(wanted.ttl), stat.czxid.unsigned_abs())),
            false => Err(Fault::NoNode),
        }
    }

    /// Gives the lease back. If the returned future is dropped, that goes on in the background.
    async fn end(&mut self) -> Result<(), Fault> {
        self.until.send_replace(None);
        (&mut self.keeping).await.unwrap_or(Err(Fault::ClientClosed))
    }
}

impl Drop for Held {
    fn drop(&mut self) {
        self.until.send_replace(None);
    }
}

/// Gives a lease back when it has ended. Otherwise it would last as long as the session, which is
/// shared.
async fn keep(place: Place, until: watch::Sender<Option<Instant>>) -> Result<(), Fault> {
    let mut changes = until.subscribe();
    let mut is_over = false;
    while let Some(end) = { *changes.borrow_and_update() } {
        if timeout_at(end, changes.changed()).await.is_err() {
            // It may have been renewed in this moment.
            until.send_if_modified(|until| {
                *until = until.filter(|until| *until > end);
                is_over = until.is_none();
                false
            });
        }
    }
    // If this fails, the session has ended, and the nodes with it.
    let left = place.leave().await;
    if is_over { Err(Fault::SessionExpired) } else { left }
}

impl Place {
    fn new(client: Client, wanted: &Wanted) -> Self {
        // A path must not have a part that is only dots.
        let lock = format!("{ROOT}/{}", escape(&wanted.lock).replace('.', "%2E"));
        let name = format!("{}-{}-", escape(&wanted.request), Uuid::now_v7().simple());
        Self { client, lock, name, is_shared: wanted.mode == LockMode::Shared }
    }

    async fn create(&self, owner: &str) -> Result<(), Fault> {
        let kind = if self.is_shared { "s" } else { "x" };
        let path = format!("{}/{}{kind}", self.lock, self.name);
        let node = CreateMode::EphemeralSequential.with_acls(Acls::anyone_all());
        // The cluster removes locks that nobody uses.
        let lock = CreateMode::Container.with_acls(Acls::anyone_all());
        loop {
            match sure(|| self.client.create(&path, owner.as_bytes(), &node)).await {
                Err(Fault::NoNode) => sure(|| self.client.mkdir(&self.lock, &lock)).await?,
                created => return created.map(drop),
            }
        }
    }

    /// The queue for the lock. Other nodes are ignored.
    async fn nodes(&self) -> Result<Vec<Node>, Fault> {
        let names = sure(|| self.client.list_children(&self.lock)).await?;
        let node = |name: String| {
            let (_, end) = name.rsplit_once('-')?;
            let (kind, number) = end.split_at_checked(1)?;
            Some(Node {
                path: format!("{}/{name}", self.lock),
                number: number.parse().ok()?,
                is_shared: kind == "s",
                is_own: name.starts_with(&self.name),
            })
        };
        Ok(names.into_iter().filter_map(node).collect())
    }

    /// Removes all nodes of the request.
    async fn leave(&self) -> Result<(), Fault> {
        // After this, the server knows what was created over an earlier connection.
        sure(|| self.client.sync(&self.lock)).await?;
        let mut left = Err(Fault::NoNode);
        for node in self.nodes().await?.iter().filter(|node| node.is_own) {
            left = sure(|| self.client.delete(&node.path, None)).await;
        }
        left
    }
}

/// Whether the session or the node of a request is gone.
fn has_ended(fault: &Fault) -> bool {
    matches!(fault, Fault::NoNode | Fault::SessionExpired | Fault::ClientClosed)
}

/// Repeats a request if its answer is lost, until the session ends. The client waits for a new
/// connection by itself.
///
/// A runtime that shuts down drops the client's task, after which each request fails at once.
/// Without the pause this would never yield, and the process could not end.
async fn sure<T, F: Future<Output = Result<T, Fault>>>(
    request: impl Fn() -> F,
) -> Result<T, Fault> {
    loop {
        match request().await {
            Err(Fault::ConnectionLoss | Fault::Custom(_)) => sleep(REPEAT_AFTER).await,
            answer => return answer,
        }
    }
}

impl LockSystem for ZooKeeper {
    fn guarantee(&self) -> Guarantee {
        Guarantee::Fenced
    }

    fn acquire<'a>(
        &'a self,
        wanted: &'a Wanted,
        wait: Duration,
    ) -> Pending<'a, Result<Granted, NotGranted>> {
        Box::pin(async move {
            Can { share: true, delay: false }.check("ZooKeeper", wanted)?;
            in_time(&self.cluster, wanted, wait, self.lock(wanted, wait)).await
        })
    }

    fn renew<'a>(
        &'a self,
        wanted: &'a Wanted,
        _: &'a str,
    ) -> Pending<'a, Result<Duration, NotHeld>> {
        Box::pin(in_time(&self.cluster, wanted, Duration::ZERO, self.extend(wanted)))
    }

    fn release<'a>(&'a self, wanted: &'a Wanted, _: &'a str) -> Pending<'a, Result<(), NotHeld>> {
        Box::pin(in_time(&self.cluster, wanted, Duration::ZERO, self.unlock(wanted)))
    }
}

#[cfg(test)]
mod tests {
    use std::{cell::Cell, future::ready, pin::pin, task::Context, task::Waker};

    use super::{Fault, sure};

    #[tokio::test]
    async fn a_request_that_fails_at_once_lets_its_task_be_dropped() {
        let sent = Cell::new(0);
        let request = || {
            sent.set(sent.get() + 1);
            ready(if sent.get() < 1000 { Err(Fault::ConnectionLoss) } else { Ok(()) })
        };
        let mut repeating = pin!(sure(request));
        assert!(repeating.as_mut().poll(&mut Context::from_waker(Waker::noop())).is_pending());
    }
}
