//! Gids and statements that a client has leased, to begin blocks without a request.
//! `docs/internals/session-protocol.md` has the procedure.

use std::{
    collections::{BTreeMap, BTreeSet},
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use futures_util::FutureExt as _;
use hyper::Method;
use parking_lot::Mutex;

use crate::{
    http::Ask,
    link::{Link, json},
    wire::{BeginTransaction, ReportDecided, SessionLease, TakeSessionLease},
};

const DEADLINE_MS: u64 = 60_000;
const DEADLINES_MS: std::ops::RangeInclusive<u64> = 4_000..=3_600_000;
const DEADLINES_MAX: usize = 16;
const RESOURCES_MAX: usize = 26;
/// A client whose sessions are rarer takes no lease.
const RECENT: Duration = Duration::from_secs(10);
const RESOURCE_REMEMBERED: Duration = Duration::from_secs(60);
const TAKEN_WITHIN: Duration = Duration::from_secs(1);
const PAUSE: Duration = Duration::from_secs(5);
const REPORT_AFTER: Duration = Duration::from_millis(250);
const REPORT_WITHIN: Duration = Duration::from_secs(2);

/// The leases of a client and its clones, by their deadline in ms.
#[derive(Default)]
pub(crate) struct Leases(Mutex<BTreeMap<u64, Demand>>);

/// What the blocks with one deadline need and have.
#[derive(Default)]
struct Demand {
    /// When each resource was last joined.
    resources: BTreeMap<String, Instant>,
    lease: Option<(Arc<Lease>, std::ops::RangeInclusive<u16>)>,
    /// When a request for a lease was sent that has brought none so far, or a lease has failed.
    paused_at: Option<Instant>,
}

pub(crate) struct Lease {
    pub terms: SessionLease,
    asked: BTreeSet<String>,
    pub arrived: Instant,
    /// The other clock may stand still while the machine is suspended.
    arrived_by_wall: SystemTime,
    process: u32,
    unreported: Mutex<BTreeMap<String, Vec<u16>>>,
}

/// The deadline of a transaction in ms, if a lease can have it.
pub(crate) fn deadline_ms(begin: &BeginTransaction) -> Option<u64> {
    Some(begin.deadline_ms.unwrap_or(DEADLINE_MS)).filter(|ms| DEADLINES_MS.contains(ms))
}

/// A lease and an unused number of it, if this block can have them.
pub(crate) async fn take(link: &Link, begin: &BeginTransaction) -> Option<(Arc<Lease>, u16)> {
    let BeginTransaction { gid, sessions, ack, .. } = begin;
    let plain = BeginTransaction {
        gid: gid.clone(),
        sessions: sessions.clone(),
        ack: *ack,
        deadline_ms: begin.deadline_ms,
        ..BeginTransaction::default()
    };
    let flags = link.headers.get("traceparent").and_then(|it| it.as_bytes().get(54));
    if *begin != plain || flags.is_some_and(|digit| b"13579bdf".contains(digit)) {
        return None;
    }
    let (deadline_ms, leases) = (deadline_ms(begin)?, &link.transport.leases.0);
    let asked = {
        let mut leases = leases.lock();
        let demand = leases.get_mut(&deadline_ms)?;
        if let Some(taken) = demand.next(sessions) {
            return Some(taken);
        }
        demand.start_asking(sessions)?
    };
    let lease = Lease::ask(link, deadline_ms, asked).boxed().await;
    let mut leases = leases.lock();
    let demand = leases.get_mut(&deadline_ms)?;
    let Some(lease) = lease else {
        // One of them may be the reason.
        demand.resources.clear();
        demand.pause();
        return None;
    };
    let numbers = lease.terms.first_number..=lease.terms.last_number;
    (demand.lease, demand.paused_at) = (Some((Arc::new(lease), numbers)), None);
    demand.next(sessions)
}

impl Leases {
    pub fn note_session(&self, deadline_ms: u64, resource: &str) {
        let mut leases = self.0.lock();
        if !leases.contains_key(&deadline_ms) {
            leases.retain(|_, demand| demand.is_recent());
            if leases.len() == DEADLINES_MAX {
                return;
            }
        }
        let resources = &mut leases.entry(deadline_ms).or_default().resources;
        resources.retain(|_, joined| joined.elapsed() < RESOURCE_REMEMBERED);
        if resources.len() < RESOURCES_MAX || resources.contains_key(resource) {
            resources.insert(resource.into(), Instant::now());
        }
    }

    /// Drops the lease, and asks for none for a while.
    pub fn pause(&self, lease: &Lease) {
        if let Some(demand) = self.0.lock().get_mut(&lease.terms.deadline_ms) {
            demand.pause();
        }
    }
}

impl Demand {
    fn is_recent(&self) -> bool {
        self.resources.values().any(|joined| joined.elapsed() < RECENT)
    }

    fn pause(&mut self) {
        (self.lease, self.paused_at) = (None, Some(Instant::now()));
    }

    fn next(&mut self, named: &BTreeMap<String, String>) -> Option<(Arc<Lease>, u16)> {
        let (lease, numbers) = self.lease.as_mut()?;
        let has_all =
            self.resources.keys().chain(named.values()).all(|it| lease.asked.contains(it));
        (has_all && lease.is_usable()).then(|| Some((Arc::clone(lease), numbers.next()?)))?
    }

    /// Returns the resources to ask for, if it is time to ask.
    fn start_asking(&mut self, named: &BTreeMap<String, String>) -> Option<BTreeSet<String>> {
        if !self.is_recent() || self.paused_at.is_some_and(|at| at.elapsed() < PAUSE) {
            return None;
        }
        let asked: BTreeSet<_> = self.resources.keys().chain(named.values()).cloned().collect();
        (asked.len() <= RESOURCES_MAX).then(|| self.paused_at = Some(Instant::now()))?;
        Some(asked)
    }
}

impl Lease {
    async fn ask(link: &Link, deadline_ms: u64, asked: BTreeSet<String>) -> Option<Self> {
        let mut wanted = TakeSessionLease::default();
        wanted.resources = asked.iter().cloned().collect();
        wanted.deadline_ms = Some(deadline_ms);
        let (path, body) = ("/v1/session-leases".into(), Some(json(&wanted)));
        let ask = Ask::new(Method::POST, path, body, link.attempt(), Duration::ZERO).once();
        let call = tokio::time::timeout(TAKEN_WITHIN, link.transport.call(&ask)).await.ok()?;
        Some(Self {
            terms: link.parsed(call).ok()?,
            asked,
            arrived: Instant::now(),
            arrived_by_wall: SystemTime::now(),
            process: std::process::id(),
            unreported: Mutex::default(),
        })
    }

    fn is_usable(&self) -> bool {
        let usable = Duration::from_millis(self.terms.usable_ms);
        self.arrived.elapsed() < usable
            && self.arrived_by_wall.elapsed().is_ok_and(|age| age < usable)
            && self.process == std::process::id()
    }

    /// Tells the node soon, in the background, that `resource` has committed this number.
    pub fn report(self: &Arc<Self>, link: &Link, resource: &str, number: u16) {
        let mut unreported = self.unreported.lock();
        if unreported.is_empty() {
            tokio::spawn(Arc::clone(self).send_report(link.clone()));
        }
        unreported.entry(resource.into()).or_default().push(number);
    }

    async fn send_report(self: Arc<Self>, link: Link) {
        tokio::time::sleep(REPORT_AFTER).await;
        let mut report = ReportDecided::default();
        report.gid_prefix.clone_from(&self.terms.gid_prefix);
        report.secret.clone_from(&self.terms.secret);
        report.decided = std::mem::take(&mut *self.unreported.lock());
        let path = "/v1/session-leases:report".into();
        if link.call(Method::POST, path, Some(json(&report)), REPORT_WITHIN).await.last.is_err() {
            link.transport.leases.pause(&self);
        }
    }
}
