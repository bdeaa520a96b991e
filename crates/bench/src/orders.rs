//! The stored sagas of `queues` and `outbox`: orders of two steps, at a service that checks them.

use std::{
    cell::Cell,
    ops::Range,
    sync::Arc,
    time::{Duration, Instant},
};

use futures_util::future::try_join_all;
use serde_json::{Value, json};

use crate::{
    Args, Result,
    saga::{CLIENTS, Connection, Gid, Ledger, Service, stored::customer},
    site::{Site, Topology},
};

/// The name of the saga without a queue.
pub const PLAIN: &str = "order";
/// The name of the same saga with a queue.
pub const QUEUED: &str = "queued-order";
/// The number of customers, unless a measurement is about that number.
pub const CUSTOMERS: u64 = 100_000;

/// A saga of two steps, which send their input to the service.
pub fn saga(name: &str) -> Value {
    let steps = ["one", "two"].map(|step| {
        json!({ "name": step, "resource": "noop", "kind": "step",
            "do": { "call": format!("POST /{step}"), "body": { "order": "{{input}}" } },
            "undo": format!("POST /{step}-undo") })
    });
    json!({ "name": name, "version": 1, "branches": steps })
}

/// An input of about 200 bytes. The programs in `peers/outbox` have a type with its fields.
pub fn input(customer: &str) -> Value {
    json!({ "customer": customer, "seat": "14C", "amount": 12_900, "currency": "EUR",
        "card": "pm_1Nq4xK2eZvKYlo2C8hT0aBcD",
        "address": "Ann Example, 12 Station Road, Flat 3, 10115 Springfield" })
}

/// The gid of the run with this number.
pub fn gid(number: u64) -> String {
    Gid { client: 0, number }.to_string()
}

/// What the response to a direct start waits for.
#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Wait {
    Stored,
    Outcome,
}

/// Direct starts of one saga.
#[derive(Clone, Copy)]
pub struct Starts {
    pub saga: &'static str,
    /// A run belongs to the customer whose index is its number modulo this.
    pub customers: u64,
    pub wait: Wait,
}

impl Starts {
    /// Of the saga without a queue, by callers that wait for each run.
    pub const PLAIN: Self = Self { saga: PLAIN, customers: CUSTOMERS, wait: Wait::Outcome };

    /// Starts the run with this number.
    pub async fn send(self, connection: &mut Connection, number: u64) -> Result<()> {
        let input = input(&customer(number % self.customers));
        let mut run = json!({ "gid": gid(number), "input": input });
        if self.wait == Wait::Stored {
            run["wait"] = "none".into();
        }
        connection.post(&format!("/v1/sagas/{}:run", self.saga), run.to_string()).await.map(drop)
    }
}

/// Nodes, and the service that their sagas call.
pub struct Shop {
    pub site: Site,
    pub service: Arc<Service>,
    /// The runs that have been checked.
    finished: Cell<u64>,
}

impl Shop {
    /// Starts empty nodes with these sagas, and with further flags of `serve`.
    pub async fn start(
        args: &Args,
        topology: Topology,
        mut flags: Vec<String>,
        sagas: &[Value],
    ) -> Result<Self> {
        let service = Service::start(0)?;
        *service.ledger() = Some(Ledger::unlimited());
        flags.push(format!("--resource={}", service.resource()));
        let site = Site::start(args, topology, flags, sagas).await?;
        Ok(Self { site, service, finished: Cell::new(0) })
    }

    /// Makes the service check this limit until the next [`Self::finish`].
    pub fn expect_limit(&self, keys: u64, concurrency: u64) {
        *self.service.ledger() = Some(Ledger::with_limit(keys, concurrency));
    }

    /// Starts so many runs, from all callers.
    pub async fn start_runs(&self, starts: Starts, runs: u64) -> Result<()> {
        let numbers: &Range<u64> = &Gid::reserve(runs);
        let callers = (0..CLIENTS).map(|caller| async move {
            let mut connection = self.site.connect(caller).await?;
            for number in numbers.clone().skip(caller).step_by(CLIENTS) {
                starts.send(&mut connection, number).await?;
            }
            Result::Ok(())
        });
        try_join_all(callers).await.map(drop)
    }

    /// Starts runs for this time, and returns their number.
    pub async fn start_for(&self, starts: Starts, callers: usize, seconds: f64) -> Result<u64> {
        let until = Instant::now() + Duration::from_secs_f64(seconds);
        let callers = (0..callers).map(|caller| async move {
            let mut connection = self.site.connect(caller).await?;
            let mut runs = 0;
            while Instant::now() < until {
                starts.send(&mut connection, Gid::next(caller).number).await?;
                runs += 1;
            }
            Result::<u64>::Ok(runs)
        });
        Ok(try_join_all(callers).await?.iter().sum())
    }

    /// Waits until so many further runs have called each step once, and the nodes count them as
    /// committed. Returns their ledger.
    pub async fn finish(&self, runs: u64) -> Result<Ledger> {
        let ledger = self.service.finished_ledger(runs).await?;
        *self.service.ledger() = Some(Ledger::unlimited());
        self.finished.set(self.finished.get() + runs);
        self.site.until_metric("handfast_saga_runs_total{", self.finished.get()).await?;
        for saga in [PLAIN, QUEUED] {
            for outcome in ["aborted", "mixed"] {
                let series =
                    format!(r#"handfast_saga_runs_total{{saga="{saga}",outcome="{outcome}"}}"#);
                self.site.until_metric(&series, 0).await?;
            }
        }
        self.service.verify(self.finished.get()).await?;
        Ok(ledger)
    }
}
