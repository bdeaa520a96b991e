//! A service that takes orders. Its work is to count them.
//!
//! With a [`Table`], it does what careful services do by hand: it claims the key with an `INSERT`,
//! does the work, and stores the answer with an `UPDATE`.

use std::{
    collections::HashSet,
    convert::Infallible,
    net::Ipv4Addr,
    sync::{Arc, Mutex, PoisonError},
};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use hyper::{Request, Response, body::Incoming, server::conn::http1, service::service_fn};
use hyper_util::rt::TokioIo;
use serde_json::Value;
use tokio::{
    net::TcpListener,
    sync::{Semaphore, SemaphorePermit},
};
use tokio_postgres::{Client, Statement};

use crate::{Result, link::connect, node};

/// The running service.
pub struct Orders {
    /// The port that it listens on.
    pub port: u16,
    done: Mutex<HashSet<u64>>,
    table: Option<Table>,
}

/// The answer to an order.
pub fn answer(number: u64) -> Bytes {
    format!(r#"{{"state":"taken","order":{number}}}"#).into()
}

impl Orders {
    /// Starts it.
    pub fn start(table: Option<Table>) -> Result<Arc<Self>> {
        let port = node::free_port()?;
        let listener = std::net::TcpListener::bind((Ipv4Addr::LOCALHOST, port))?;
        listener.set_nonblocking(true)?;
        let listener = TcpListener::from_std(listener)?;
        let orders = Arc::new(Self { port, done: Mutex::default(), table });
        let serving = Arc::clone(&orders);
        tokio::spawn(async move {
            while let Ok((stream, _)) = listener.accept().await {
                let orders = Arc::clone(&serving);
                let take = service_fn(move |request| {
                    let orders = Arc::clone(&orders);
                    async move { Ok::<_, Infallible>(orders.take(request).await) }
                });
                let _ = stream.set_nodelay(true);
                tokio::spawn(http1::Builder::new().serve_connection(TokioIo::new(stream), take));
            }
        });
        Ok(orders)
    }

    /// The number of orders since the last call.
    pub fn take_done(&self) -> u64 {
        let mut done = self.done.lock().unwrap_or_else(PoisonError::into_inner);
        std::mem::take(&mut *done).len() as u64
    }

    async fn take(&self, request: Request<Incoming>) -> Response<Full<Bytes>> {
        match self.answer(request).await {
            Ok(answer) => Response::new(Full::new(answer)),
            Err(why) => {
                let mut response = Response::new(Full::new(why.to_string().into()));
                *response.status_mut() = hyper::StatusCode::INTERNAL_SERVER_ERROR;
                response
            }
        }
    }

    async fn answer(&self, request: Request<Incoming>) -> Result<Bytes> {
        if request.method() == hyper::Method::GET {
            return Ok(Bytes::new());
        }
        let (head, body) = request.into_parts();
        let body = body.collect().await?.to_bytes();
        let key = head.headers.get("idempotency-key").ok_or("no key")?.to_str()?;
        let order: Value = serde_json::from_slice(&body)?;
        let number = order["order"].as_u64().ok_or("no number")?;
        match &self.table {
            Some(table) => table.once(key, &body, || self.work(number)).await,
            None => self.work(number),
        }
    }

    fn work(&self, number: u64) -> Result<Bytes> {
        let mut done = self.done.lock().unwrap_or_else(PoisonError::into_inner);
        match done.insert(number) {
            true => Ok(answer(number)),
            false => Err(format!("order {number} came twice").into()),
        }
    }
}

/// Idempotency keys in a table.
pub struct Table {
    sessions: Mutex<Vec<Session>>,
    free: Semaphore,
}

struct Session {
    client: Client,
    claim: Statement,
    find: Statement,
    store: Statement,
}

const CREATE: &str = "DROP TABLE IF EXISTS bench_idempotency_key;
    CREATE TABLE bench_idempotency_key (
        key text PRIMARY KEY,
        request_hash bytea NOT NULL,
        locked_at timestamptz NOT NULL DEFAULT now(),
        status smallint,
        answer bytea)";
const CLAIM: &str = "INSERT INTO bench_idempotency_key (key, request_hash)
    VALUES ($1, sha256($2)) ON CONFLICT (key) DO NOTHING";
const FIND: &str =
    "SELECT request_hash = sha256($2), answer FROM bench_idempotency_key WHERE key = $1";
const STORE: &str = "UPDATE bench_idempotency_key SET status = 200, answer = $2 WHERE key = $1";

impl Table {
    /// Creates it empty, with this many connections.
    pub async fn create(url: &str, connections: usize) -> Result<Self> {
        let mut sessions = Vec::new();
        for _ in 0..connections {
            let client = connect(url).await?;
            if sessions.is_empty() {
                client.batch_execute(CREATE).await?;
            }
            let [claim, find, store] = [CLAIM, FIND, STORE].map(|text| client.prepare(text));
            let (claim, find, store) = (claim.await?, find.await?, store.await?);
            sessions.push(Session { client, claim, find, store });
        }
        Ok(Self { free: Semaphore::new(connections), sessions: Mutex::new(sessions) })
    }

    /// Does the work of a request, unless it was done before.
    async fn once(
        &self,
        key: &str,
        request: &Bytes,
        work: impl FnOnce() -> Result<Bytes>,
    ) -> Result<Bytes> {
        let (session, _permit) = self.session().await?;
        let answer = session.once(key, request, work).await;
        self.sessions.lock().unwrap_or_else(PoisonError::into_inner).push(session);
        answer
    }

    async fn session(&self) -> Result<(Session, SemaphorePermit<'_>)> {
        let permit = self.free.acquire().await?;
        let mut sessions = self.sessions.lock().unwrap_or_else(PoisonError::into_inner);
        Ok((sessions.pop().ok_or("no session is free")?, permit))
    }
}

impl Session {
    async fn once(
        &self,
        key: &str,
        request: &Bytes,
        work: impl FnOnce() -> Result<Bytes>,
    ) -> Result<Bytes> {
        let Self { client, claim, find, store } = self;
        if client.execute(claim, &[&key, &&**request]).await? == 0 {
            let row = client.query_one(find, &[&key, &&**request]).await?;
            return match (row.get(0), row.get::<_, Option<Vec<u8>>>(1)) {
                (false, _) => Err("the key was used for another request".into()),
                (true, None) => Err("the request is running".into()),
                (true, Some(answer)) => Ok(answer.into()),
            };
        }
        let answer = work()?;
        client.execute(store, &[&key, &&*answer]).await?;
        Ok(answer)
    }
}
