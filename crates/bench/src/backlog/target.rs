//! The service or the workers that take a backlog, and check each call that arrives.

use std::{
    net::Ipv4Addr,
    sync::{
        Arc,
        atomic::{AtomicBool, AtomicUsize, Ordering::Relaxed},
    },
    time::{Duration, Instant},
};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use serde::Deserialize;
use serde_json::{Value, json};
use tokio::{net::TcpListener, task::JoinSet};

use crate::{
    Result,
    saga::{CLIENTS, Connection},
    site::Site,
};

/// A multiple of the callers, so that each key belongs to one of them.
pub const ORDER_KEYS: usize = 64 * CLIENTS;
const WORKERS: usize = 6;
const WORKER_CAPACITY: usize = 32;
/// The longest time without a new call.
const SILENCE_MAX: Duration = Duration::from_secs(90);

/// The calls of a backlog.
#[derive(Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Kind {
    /// Ordered deliveries to a service.
    Deliveries,
    /// Steps that workers run.
    Workers,
}

impl Kind {
    /// Its name in the report.
    pub fn name(self) -> &'static str {
        match self {
            Self::Deliveries => "deliveries",
            Self::Workers => "workers' calls",
        }
    }

    /// The report's text for the check of [`Target::until_arrived`].
    pub fn arrival(self) -> &'static str {
        match self {
            Self::Deliveries => "arrived in order after a kill",
            Self::Workers => "arrived after a kill",
        }
    }

    /// The branch of a saga that makes such a call.
    pub fn branch(self) -> Value {
        let call = |call| json!({ "call": call, "body": { "input": "{{input}}" } });
        match self {
            Self::Deliveries => json!({ "name": "mail", "resource": "mail", "kind": "deliver",
                "do": call("POST /mail"), "order_key": "customer-{{input.key}}" }),
            Self::Workers => json!({ "name": "mail", "resource": "workers", "kind": "step",
                "do": call("RUN /backlog/1/mail"), "undo": call("RUN /backlog/1/mail") }),
        }
    }
}

/// The gid of the run with this number.
pub fn gid(number: usize) -> String {
    format!("backlog-{number:012}")
}

struct Arrivals {
    is_ordered: bool,
    /// By the number of the run.
    has_arrived: Vec<AtomicBool>,
    /// Repeats are not counted.
    count: AtomicUsize,
    out_of_order: AtomicUsize,
}

impl Arrivals {
    fn note(&self, gid: &str) -> Result<()> {
        let number: usize =
            gid.strip_prefix("backlog-").ok_or("a call of another saga")?.parse()?;
        let earlier = number.checked_sub(ORDER_KEYS).filter(|_| self.is_ordered);
        if earlier.is_some_and(|earlier| !self.has_arrived[earlier].load(Relaxed)) {
            self.out_of_order.fetch_add(1, Relaxed);
        }
        if !self.has_arrived[number].swap(true, Relaxed) {
            self.count.fetch_add(1, Relaxed);
        }
        Ok(())
    }
}

/// It takes calls until it is dropped.
pub struct Target {
    arrivals: Arc<Arrivals>,
    tasks: JoinSet<Result<()>>,
}

impl Target {
    /// Begins to take the calls of the runs whose numbers are below `runs`.
    pub async fn start(kind: Kind, site: &Site, mail_port: u16, runs: usize) -> Result<Self> {
        let arrivals = Arc::new(Arrivals {
            is_ordered: kind == Kind::Deliveries,
            has_arrived: (0..runs).map(|_| AtomicBool::new(false)).collect(),
            count: AtomicUsize::new(0),
            out_of_order: AtomicUsize::new(0),
        });
        let mut tasks = JoinSet::new();
        match kind {
            Kind::Deliveries => {
                let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, mail_port)).await?;
                tasks.spawn(serve(listener, Arc::clone(&arrivals)));
            }
            Kind::Workers => {
                for worker in 0..WORKERS {
                    tasks.spawn(work(worker, site.connect(worker).await?, Arc::clone(&arrivals)));
                }
            }
        }
        Ok(Self { arrivals, tasks })
    }

    /// Waits until the calls of at least so many runs have arrived, and returns their number.
    pub async fn until_arrived(&mut self, runs: usize) -> Result<usize> {
        let mut arrived = 0;
        let mut last_arrival = Instant::now();
        while arrived < runs {
            tokio::time::sleep(Duration::from_millis(5)).await;
            if let Some(ended) = self.tasks.try_join_next() {
                ended??;
            }
            let count = self.arrivals.count.load(Relaxed);
            if count > arrived {
                arrived = count;
                last_arrival = Instant::now();
            } else if last_arrival.elapsed() > SILENCE_MAX {
                return Err(format!("{arrived} of {runs} calls have arrived").into());
            }
        }
        match self.arrivals.out_of_order.load(Relaxed) {
            0 => Ok(arrived),
            count => Err(format!("{count} deliveries have overtaken an earlier one").into()),
        }
    }
}

async fn serve(listener: TcpListener, arrivals: Arc<Arrivals>) -> Result<()> {
    loop {
        let (stream, _) = listener.accept().await?;
        stream.set_nodelay(true)?;
        let arrivals = Arc::clone(&arrivals);
        let service = service_fn(move |request| respond(request, Arc::clone(&arrivals)));
        tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), service));
    }
}

async fn respond(
    request: Request<Incoming>,
    arrivals: Arc<Arrivals>,
) -> Result<Response<Full<Bytes>>> {
    let (head, body) = request.into_parts();
    body.collect().await?;
    if let Some(gid) = head.headers.get("handfast-transaction") {
        arrivals.note(gid.to_str()?)?;
    }
    Ok(Response::new(Full::from("{}")))
}

#[derive(Deserialize)]
struct PollResponse {
    calls: Vec<WorkerCall>,
    send_again: Vec<String>,
}

#[derive(Deserialize)]
struct WorkerCall {
    gid: String,
    lease: String,
    verb: String,
}

/// A worker whose functions return at once, so each poll reports the calls of the one before.
async fn work(worker: usize, mut connection: Connection, arrivals: Arc<Arrivals>) -> Result<()> {
    let mut finished = Vec::<String>::new();
    loop {
        let result = |lease| json!({ "lease": lease, "outcome": "done", "body": "null" });
        let poll = json!({ "worker": format!("bench-{worker}"), "sagas": ["backlog@1"],
            "capacity": WORKER_CAPACITY, "take": WORKER_CAPACITY, "wait_ms": 1_000,
            "results": Vec::from_iter(finished.iter().map(result)) });
        let response = connection.post("/v1/workers/workers:poll", poll.to_string()).await?;
        let response: PollResponse = serde_json::from_slice(&response)?;
        finished = response.send_again;
        for call in response.calls {
            if call.verb != "do" {
                return Err(format!("{} has aborted", call.gid).into());
            }
            arrivals.note(&call.gid)?;
            finished.push(call.lease);
        }
    }
}
