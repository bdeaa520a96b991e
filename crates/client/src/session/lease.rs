//! Gids and statements that a client has leased, to begin blocks without a request.
//! `docs/internals/session-protocol.md` has the procedure.

use std::{
    collections::{BTreeMap, VecDeque},
    ops::RangeInclusive,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use futures_util::FutureExt as _;
use hyper::Method;
use parking_lot::Mutex;

use crate::{
    Error,
    client::TRANSACTION_TIMEOUT_MS,
    connection::{
        http::{Answer, Fault},
        link::{Link, json},
    },
    wire::{BeginTransaction, ReportDecided, SessionLease, TakeSessionLease},
};

const DEADLINE_MS: u64 = 60_000;
const DEADLINES_MS: RangeInclusive<u64> = 4_000..=3_600_000;
const DEADLINES_MAX: usize = 16;
const REFUSAL_LASTS: Duration = Duration::from_secs(5);
const REPORT_AFTER: Duration = Duration::from_millis(250);
const REPORT_WITHIN: Duration = Duration::from_secs(2);

/// The leases of a client and its clones.
#[derive(Default)]
pub(crate) struct Leases {
    /// One for each deadline, the oldest first.
    demands: Mutex<VecDeque<Arc<Demand>>>,
    offer: Mutex<Offer>,
}

/// What the node has last said about leases.
#[derive(Clone, Copy, Default)]
enum Offer {
    #[default]
    None,
    Made,
    Refused(Instant),
}

/// What the blocks with one deadline share.
#[derive(Default)]
struct Demand {
    deadline_ms: u64,
    lease: Mutex<Option<Arc<Lease>>>,
    /// It is held during a request, and passes that request's failure to the blocks that wait.
    asking: tokio::sync::Mutex<Option<Failure>>,
}

/// A request for a lease that the node has neither granted nor refused.
struct Failure {
    at: Instant,
    last: Result<Answer, Fault>,
}

pub(crate) struct Lease {
    pub terms: SessionLease,
    /// The unused numbers, or `None` if the lease is given up.
    numbers: Mutex<Option<RangeInclusive<u16>>>,
    pub arrived: Instant,
    /// The other clock may stand still while the machine is suspended.
    arrived_by_wall: SystemTime,
    process: u32,
    unreported: Mutex<BTreeMap<String, Vec<u16>>>,
}

/// How a block begins.
pub(crate) enum Start {
    Leased(Arc<Lease>, u16),
    AtNode,
    /// At the node, unless that tells the client to take a lease.
    AsNodeSays,
}

/// The deadline of a block in ms, if all its options fit a lease.
fn plain_deadline_ms(begin: &BeginTransaction) -> Option<u64> {
    let plain = BeginTransaction {
        gid: begin.gid.clone(),
        sessions: begin.sessions.clone(),
        ack: begin.ack,
        deadline_ms: begin.deadline_ms,
        ..BeginTransaction::default()
    };
    let deadline_ms = begin.deadline_ms.unwrap_or(DEADLINE_MS);
    (*begin == plain && DEADLINES_MS.contains(&deadline_ms)).then_some(deadline_ms)
}

/// Waits for a lease if the block needs one, so that timing never chooses how it commits.
pub(crate) async fn start(link: &Link, begin: &BeginTransaction) -> Result<Start, Error> {
    let Some(deadline_ms) = plain_deadline_ms(begin) else { return Ok(Start::AtNode) };
    let leases = &link.transport.leases;
    let demand = leases.demand(deadline_ms);
    let start = match leases.start_at_once(&demand) {
        Some(start) => start,
        None => leases.ask(link, &demand).boxed().await?,
    };
    Ok(match start {
        Start::Leased(lease, _) if !begin.sessions.values().all(|it| lease.has(it)) => {
            Start::AtNode
        }
        start => start,
    })
}

impl Leases {
    /// Notes that the node has told the client to take a lease.
    pub fn note_offer(&self) {
        let mut offer = self.offer.lock();
        if !offer.is_refused() {
            *offer = Offer::Made;
        }
    }

    /// Gives up the leases that were made while `resource` was away.
    pub fn note_available(&self, resource: &str) {
        let lacks =
            |lease: &mut Arc<Lease>| lease.terms.unavailable.iter().any(|it| it == resource);
        for demand in &*self.demands.lock() {
            demand.lease.lock().take_if(lacks);
        }
    }

    fn demand(&self, deadline_ms: u64) -> Arc<Demand> {
        let mut demands = self.demands.lock();
        if let Some(demand) = demands.iter().find(|it| it.deadline_ms == deadline_ms) {
            return Arc::clone(demand);
        }
        if demands.len() == DEADLINES_MAX {
            demands.pop_front();
        }
        let demand = Arc::new(Demand { deadline_ms, ..Demand::default() });
        demands.push_back(Arc::clone(&demand));
        demand
    }

    /// Returns `None` if a new lease is needed.
    fn start_at_once(&self, demand: &Demand) -> Option<Start> {
        let lease = demand.lease.lock().clone().filter(|lease| lease.is_usable());
        let offer = *self.offer.lock();
        lease.and_then(Lease::next_start).or_else(|| match offer {
            Offer::Made => None,
            _ if offer.is_refused() => Some(Start::AtNode),
            _ => Some(Start::AsNodeSays),
        })
    }

    async fn ask(&self, link: &Link, demand: &Demand) -> Result<Start, Error> {
        let since = Instant::now();
        let mut failure = demand.asking.lock().await;
        if let Some(start) = self.start_at_once(demand) {
            return Ok(start);
        }
        if let Some(failure) = failure.as_ref().filter(|failure| failure.at > since) {
            return Err(failure.error(link));
        }
        let wanted =
            TakeSessionLease { deadline_ms: Some(demand.deadline_ms), ..Default::default() };
        let path = "/v1/session-leases".into();
        let within = Duration::from_millis(TRANSACTION_TIMEOUT_MS);
        let call = link.call_within(Method::POST, path, Some(json(&wanted)), within).await;
        if !call.last.as_ref().is_ok_and(|answer| answer.status < 500) {
            let failed = Failure { at: Instant::now(), last: call.last };
            return Err(failure.insert(failed).error(link));
        }
        let lease = link.parsed(call).ok().map(Lease::new).map(Arc::new);
        // This block takes its number before others can, and however soon the lease ends.
        let Some(start) = lease.clone().and_then(Lease::next_start) else {
            *self.offer.lock() = Offer::Refused(Instant::now());
            return Ok(Start::AtNode);
        };
        *demand.lease.lock() = lease;
        Ok(start)
    }
}

impl Offer {
    fn is_refused(self) -> bool {
        matches!(self, Self::Refused(at) if at.elapsed() < REFUSAL_LASTS)
    }
}

impl Failure {
    /// Even if the request has arrived, nothing of the block's transaction was sent.
    fn error(&self, link: &Link) -> Error {
        let why = match &self.last {
            Ok(answer) => match link.error(answer, answer.status) {
                busy @ Error::Busy(_) => return busy,
                other => other.to_string(),
            },
            Err(Fault::NotSent(why) | Fault::Lost(why)) => why.clone(),
        };
        Error::Unreachable { url: link.url(), why }
    }
}

impl Lease {
    fn new(terms: SessionLease) -> Self {
        Self {
            numbers: Mutex::new(Some(terms.first_number..=terms.last_number)),
            terms,
            arrived: Instant::now(),
            arrived_by_wall: SystemTime::now(),
            process: std::process::id(),
            unreported: Mutex::default(),
        }
    }

    pub fn has(&self, resource: &str) -> bool {
        self.terms.sessions.contains_key(resource)
    }

    /// Makes the next block ask for a new lease.
    pub fn give_up(&self) {
        *self.numbers.lock() = None;
    }

    fn next_start(self: Arc<Self>) -> Option<Start> {
        let number = self.numbers.lock().as_mut()?.next()?;
        Some(Start::Leased(self, number))
    }

    fn is_usable(&self) -> bool {
        let usable = Duration::from_millis(self.terms.usable_ms);
        let age_by_wall = self.arrived_by_wall.elapsed().unwrap_or_else(|back| back.duration());
        self.arrived.elapsed().max(age_by_wall) < usable && self.process == std::process::id()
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
        let report = ReportDecided {
            gid_prefix: self.terms.gid_prefix.clone(),
            secret: self.terms.secret.clone(),
            decided: std::mem::take(&mut *self.unreported.lock()),
        };
        let path = "/v1/session-leases:report".into();
        // If this fails, the node finds the commits by their marks.
        link.call(Method::POST, path, Some(json(&report)), REPORT_WITHIN).await;
    }
}
