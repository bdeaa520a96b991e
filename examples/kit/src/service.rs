//! A service: its own SQLite database, with the barrier's table in it.

use std::{
    path::{Path, PathBuf},
    sync::{Arc, Mutex, PoisonError},
    time::Duration,
};

use axum::{
    Router,
    http::StatusCode,
    middleware,
    response::{IntoResponse, Response},
    routing::get,
};
use clap::Args;
use handfast_client::{
    barrier::{self, Call, Dialect, Settled, Verdict, blocking},
    signature::SignatureLayer,
};
use handfast_server::stop_point;
use rusqlite::{Connection, TransactionBehavior};
use serde_json::{Value, json};
use tokio::net::TcpListener;

use crate::{
    share,
    trouble::{self, Trouble},
};

const BUSY_FOR: Duration = Duration::from_secs(5);

/// The state that a service's handlers share. It is cheap to clone.
#[derive(Clone)]
pub struct Service {
    database: Arc<Mutex<Connection>>,
}

/// A service: its name, which is also the name of its resource, its tables, and its routes.
pub struct Role {
    /// Its name.
    pub name: &'static str,
    /// The SQL that creates its tables.
    pub schema: &'static str,
    /// Its routes.
    pub routes: fn() -> Router<Service>,
}

/// The arguments of a service's process.
#[derive(Args, Clone, Debug)]
pub struct ServiceArgs {
    /// The name of the service.
    pub role: String,
    /// The address to listen on.
    #[arg(long)]
    pub listen: String,
    /// The file with its database.
    #[arg(long)]
    pub data: PathBuf,
    /// The share of calls that it answers with 500.
    #[arg(long, default_value_t = 0.0, value_parser = share)]
    pub flaky: f64,
    /// The longest delay before a call, in ms.
    #[arg(long, default_value_t = 0)]
    pub slow: u64,
}

impl ServiceArgs {
    /// Runs that service, which is one of the roles, until the process ends.
    ///
    /// # Errors
    /// Its database or its port cannot be used.
    pub async fn serve(self, roles: &[Role]) -> Result<(), String> {
        let failed = |e: &dyn std::fmt::Display| format!("failed to run {}: {e}", self.role);
        let role = roles.iter().find(|role| role.name == self.role);
        let role = role.ok_or_else(|| failed(&"there is no such service"))?;
        let service = Service::open(&self.data, role.schema).map_err(|e| failed(&e))?;
        let listener = TcpListener::bind(&self.listen).await.map_err(|e| failed(&e))?;
        let trouble = Trouble { flaky: self.flaky, slow_ms: self.slow };
        service.serve(listener, (role.routes)(), trouble).await.map_err(|e| failed(&e))
    }
}

/// Why a call failed. It had no effect, and Handfast will repeat it.
#[derive(Debug, thiserror::Error)]
pub enum Failure {
    /// The barrier or its table failed.
    #[error(transparent)]
    Barrier(#[from] barrier::Error),
    /// The service's own tables failed.
    #[error("failed to use the database: {0}")]
    Database(#[from] rusqlite::Error),
    /// The work panicked.
    #[error("the work broke: {0}")]
    Broken(#[from] tokio::task::JoinError),
}

impl IntoResponse for Failure {
    fn into_response(self) -> Response {
        (StatusCode::INTERNAL_SERVER_ERROR, self.to_string()).into_response()
    }
}

/// The work is done. The branches after it in the saga may use this answer.
pub fn done(answer: Value) -> Verdict {
    Verdict::Done(answer.to_string().into_bytes())
}

/// The service refuses the call for a business reason.
pub fn refused(why: &str) -> Verdict {
    Verdict::Refused(json!({ "why": why }).to_string().into_bytes())
}

impl Service {
    /// Opens its database, and creates the tables that are missing.
    ///
    /// # Errors
    /// SQLite fails or refuses.
    pub fn open(file: &Path, schema: &str) -> Result<Self, rusqlite::Error> {
        let database = Connection::open(file)?;
        database.busy_timeout(BUSY_FOR)?;
        // Each commit is synced, because answered work must survive a power failure.
        database.pragma_update(None, "journal_mode", "wal")?;
        database.pragma_update(None, "synchronous", "full")?;
        database.pragma_update(None, "fullfsync", true)?;
        database.execute_batch(barrier::schema(Dialect::Sqlite))?;
        database.execute_batch(schema)?;
        Ok(Self { database: Arc::new(Mutex::new(database)) })
    }

    /// Does the work of a call behind the barrier. The work and the barrier are one local
    /// transaction, which is committed before the answer leaves.
    ///
    /// Tests kill the process at the points `before_local.do`, `in_local.do` and `after_local.do`,
    /// and so on for each kind of call.
    ///
    /// # Errors
    /// Everything is rolled back.
    pub async fn settle<W>(&self, call: Call, work: W) -> Result<Settled, Failure>
    where
        W: FnOnce(&Connection) -> Result<Verdict, rusqlite::Error> + Send + 'static,
    {
        let kind = call.kind().name();
        stop_point::reach(format_args!("before_local.{kind}"));
        let work = move |local: &mut rusqlite::Transaction<'_>| {
            let settled = blocking::run(&call, local, |db| work(db).map_err(Failure::from))?;
            stop_point::reach(format_args!("in_local.{kind}"));
            Ok(settled)
        };
        let settled = self.transaction(work).await?;
        stop_point::reach(format_args!("after_local.{kind}"));
        Ok(settled)
    }

    /// Does work in a local transaction, which is committed before this returns.
    ///
    /// # Errors
    /// Everything is rolled back.
    pub async fn transaction<T, W>(&self, work: W) -> Result<T, Failure>
    where
        T: Send + 'static,
        W: FnOnce(&mut rusqlite::Transaction<'_>) -> Result<T, Failure> + Send + 'static,
    {
        let service = self.clone();
        let done = tokio::task::spawn_blocking(move || {
            // A panic while the lock was held has rolled back the open transaction, so the
            // connection is usable.
            let mut database = service.database.lock().unwrap_or_else(PoisonError::into_inner);
            let mut local = database.transaction_with_behavior(TransactionBehavior::Immediate)?;
            let done = work(&mut local)?;
            local.commit()?;
            Ok(done)
        });
        done.await?
    }

    /// Serves its routes, and `/readyz`.
    async fn serve(
        self,
        listener: TcpListener,
        routes: Router<Self>,
        trouble: Trouble,
    ) -> std::io::Result<()> {
        // Outside a demo, use `SignatureLayer::new` with the resource's signing secret.
        let routes = routes.layer(SignatureLayer::unsigned());
        let routes = routes.layer(middleware::from_fn_with_state(trouble, trouble::make));
        let app = routes.route("/readyz", get(|| async {})).with_state(self);
        axum::serve(listener, app).await
    }
}
