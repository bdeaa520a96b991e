//! Restate and DBOS, with the saga written in TypeScript: see `crates/bench/peers`.
//!
//! Unlike Handfast and dtmrs, they run the user's code, so each has a Node.js process. Both run
//! with their default durability, without telemetry, and log only errors.
//!
//! At its start, Restate's server asks GitHub for its latest release. No setting turns that off,
//! and it works without an answer.

use std::{
    env::consts::ARCH,
    path::Path,
    process::Command,
    time::{Duration, Instant},
};

use serde_json::json;

use super::{
    CLIENTS,
    load::{Answers, Ask, Connection, Gid, contains},
};
use crate::{
    Result,
    node::{self, Process},
};

const READY_WITHIN: Duration = Duration::from_secs(60);

/// The request to either peer for a saga of two steps.
pub const ASK: Ask = Ask {
    path: "/saga/run",
    body: |gid: Gid, _| format!("{{\"gid\":\"{gid}\"}}"),
    fine: "\"committed\"",
    answers: Answers::Done,
};

/// Starts DBOS over an empty database. `peers` is the directory of the installed programs.
pub async fn start_dbos(peers: &Path, database: &str, service: u16) -> Result<Process> {
    // A connection for each client. With the default of 10, workflows would wait for the pool.
    let settings = [("DATABASE_URL", database), ("POOL_SIZE", &CLIENTS.to_string())];
    start_application(&peers.join("dist/dbos.js"), service, &settings).await
}

/// Starts Restate's server, which keeps its data in `dir`, and the application that it calls.
/// Returns them in this order.
pub async fn start_restate(peers: &Path, dir: &Path, service: u16) -> Result<(Process, Process)> {
    let application = start_application(&peers.join("dist/restate.js"), service, &[]).await?;
    let (ingress, admin, cluster) = (node::free_port()?, node::free_port()?, node::free_port()?);
    // The package's launcher is not used, because the server would survive when that is killed.
    let arch = if ARCH == "aarch64" { "arm64" } else { "x64" };
    let package = peers.join(format!("node_modules/@restatedev/restate-server-linux-{arch}"));
    let mut program = Command::new(package.join("bin/restate-server"));
    program.args(["--listen-mode", "tcp", "--bind-ip", "127.0.0.1"]);
    program.args(["--bind-port", &cluster.to_string(), "--advertised-host", "127.0.0.1"]);
    program.args(["--log-filter", "error", "--base-dir"]).arg(dir);
    program.env("RESTATE_INGRESS__BIND_ADDRESS", format!("127.0.0.1:{ingress}"));
    program.env("RESTATE_ADMIN__BIND_ADDRESS", format!("127.0.0.1:{admin}"));
    program.env("DO_NOT_TRACK", "1").env("RESTATE_DISABLE_TELEMETRY", "true");
    let server = Process::listening(&mut program, ingress).await?;
    let deployment = json!({ "uri": application.url }).to_string();
    retry(async || Connection::open(admin).await?.post("/deployments", deployment.clone()).await)
        .await?;
    // The ingress learns of the deployment a moment later.
    retry(async || {
        let health = Connection::open(ingress).await?.get("/restate/health").await?;
        match contains(&health, "\"saga\"") {
            true => Ok(()),
            false => Err("its ingress does not know the saga".into()),
        }
    })
    .await?;
    Ok((server, application))
}

async fn start_application(
    script: &Path,
    service: u16,
    settings: &[(&str, &str)],
) -> Result<Process> {
    let port = node::free_port()?;
    let mut program = Command::new("node");
    program.arg(script).envs(settings.iter().copied());
    program.env("PORT", port.to_string()).env("SERVICE_PORT", service.to_string());
    program.env("NODE_ENV", "production").env("RESTATE_LOGGING", "ERROR");
    Process::listening(&mut program, port).await
}

/// Repeats a request until it succeeds: Restate takes connections before it is ready.
async fn retry<T>(request: impl AsyncFn() -> Result<T>) -> Result<T> {
    let attempts = async {
        let start = Instant::now();
        loop {
            match request().await {
                Err(_) if start.elapsed() < READY_WITHIN => {
                    tokio::time::sleep(Duration::from_millis(50)).await;
                }
                result => return result,
            }
        }
    };
    tokio::time::timeout(2 * READY_WITHIN, attempts).await.map_err(|_| "it does not respond")?
}
