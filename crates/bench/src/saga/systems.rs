//! The measured coordinators: Handfast, dtmrs over each of its stores, Restate and DBOS.
//!
//! dtmrs runs with its defaults, but without its log. Each run begins with an empty store, because
//! old rows would slow it down.

use std::{path::Path, process::Command};

use tempfile::TempDir;

use super::{
    WARM_UP_SECONDS,
    load::{Answers, Ask, Gid},
    peers,
};
use crate::{Args, Result, link::connect, node};

/// Node.js optimizes code only after it has run often, so it warms up for this many rounds' time.
const NODE_JS_WARM_UP_ROUNDS: f64 = 5.0;

/// A coordinator and its store.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum System {
    /// Handfast, with its own log.
    Handfast,
    /// dtmrs with a Redis that keeps everything in memory only.
    RedisMemory,
    /// dtmrs with a Redis that syncs every write.
    RedisSynced,
    /// dtmrs with SQLite, as it opens it: `synchronous = NORMAL`, synced at checkpoints only.
    Sqlite,
    /// dtmrs with PostgreSQL, which syncs every commit.
    Postgres,
    /// Restate, with its own log, which it syncs.
    Restate,
    /// DBOS with PostgreSQL.
    Dbos,
}

/// A running system with an empty store.
pub struct Running {
    /// The coordinator.
    pub process: node::Process,
    /// The request for a saga.
    pub ask: Ask,
    /// The user's code, if the coordinator calls it in another process.
    application: Option<node::Process>,
    _redis: Option<node::Process>,
    _dir: TempDir,
}

impl Running {
    fn new(process: node::Process, ask: Ask, dir: TempDir) -> Self {
        Self { process, ask, application: None, _redis: None, _dir: dir }
    }

    /// The sum of a figure over the coordinator and its application. A separate store is left out.
    pub fn total(&self, figure: fn(&node::Process) -> Result<f64>) -> Result<f64> {
        std::iter::once(&self.process).chain(&self.application).map(figure).sum()
    }
}

impl System {
    /// All of them, Handfast first.
    pub const ALL: [Self; 7] = [
        Self::Handfast,
        Self::RedisMemory,
        Self::RedisSynced,
        Self::Sqlite,
        Self::Postgres,
        Self::Restate,
        Self::Dbos,
    ];

    /// Its name in the report.
    pub fn name(self) -> &'static str {
        match self {
            Self::Handfast => "Handfast",
            Self::RedisMemory => "dtmrs, Redis in memory only",
            Self::RedisSynced => "dtmrs, Redis synced",
            Self::Sqlite => "dtmrs, SQLite (not synced)",
            Self::Postgres => "dtmrs, PostgreSQL",
            Self::Restate => "Restate, TypeScript",
            Self::Dbos => "DBOS, TypeScript, PostgreSQL",
        }
    }

    /// The unit of its figure in the report.
    pub fn unit(self) -> &'static str {
        match self {
            Self::Handfast => "sagas/s",
            Self::RedisMemory => "sagas/s, against dtmrs, Redis in memory only",
            Self::RedisSynced => "sagas/s, against dtmrs, Redis synced",
            Self::Sqlite => "sagas/s, against dtmrs, SQLite (not synced)",
            Self::Postgres => "sagas/s, against dtmrs, PostgreSQL",
            Self::Restate => "sagas/s, against Restate, TypeScript",
            Self::Dbos => "sagas/s, against DBOS, TypeScript, PostgreSQL",
        }
    }

    /// The aim for Handfast's ratio to it.
    pub fn aim(self) -> &'static str {
        if self == Self::RedisMemory { "≥ 2.5" } else { "≥ 10" }
    }

    /// How long it runs before a round of `seconds` is measured.
    pub fn warm_up_seconds(self, seconds: f64) -> f64 {
        if self.is_peer() {
            WARM_UP_SECONDS.max(NODE_JS_WARM_UP_ROUNDS * seconds)
        } else {
            WARM_UP_SECONDS
        }
    }

    fn is_peer(self) -> bool {
        matches!(self, Self::Restate | Self::Dbos)
    }

    /// What is missing to run it, if anything.
    pub fn missing(self, args: &Args) -> Option<&'static str> {
        let redis = matches!(self, Self::RedisMemory | Self::RedisSynced);
        match self {
            Self::Handfast => None,
            _ if self.is_peer() && args.peers.is_none() => Some("it is not installed"),
            _ if !self.is_peer() && args.dtmrs.is_none() => Some("dtmrs is not installed"),
            _ if redis && args.redis.is_none() => Some("redis-server is not on the PATH"),
            Self::Postgres | Self::Dbos if args.postgres.is_empty() => {
                Some("no PostgreSQL server is given")
            }
            _ => None,
        }
    }

    /// Starts it; `service` is the port of the service that its sagas call.
    pub async fn start(self, args: &Args, service: u16) -> Result<Running> {
        let dir = node::directory()?;
        let mut redis = None;
        let store = match self {
            Self::Handfast => return handfast(args, dir, service).await,
            Self::Restate => return restate(args, dir, service).await,
            Self::Dbos => return dbos(args, dir, service).await,
            Self::RedisMemory | Self::RedisSynced => {
                let process = start_redis(args, dir.path(), self == Self::RedisSynced).await?;
                let url = format!("redis://127.0.0.1:{}", process.port);
                redis = Some(process);
                url
            }
            Self::Sqlite => format!("sqlite:{}", dir.path().join("dtmrs.db").display()),
            Self::Postgres => empty_database(postgres(args)?, "handfast_bench_dtmrs").await?,
        };
        let process = start_dtmrs(args, &store, dir.path()).await?;
        Ok(Running { _redis: redis, ..Running::new(process, DTMRS, dir) })
    }
}

/// Starts dtmrs over this store.
pub async fn start_dtmrs(args: &Args, store: &str, dir: &Path) -> Result<node::Process> {
    let (port, grpc) = (node::free_port()?, node::free_port()?);
    let mut program = Command::new(args.dtmrs.as_ref().ok_or("no dtmrs")?);
    program.env("DTMRS_DB", store);
    program.env("DTMRS_ADDR", format!("127.0.0.1:{port}"));
    program.env("DTMRS_GRPC_ADDR", format!("127.0.0.1:{grpc}"));
    program.env("RUST_LOG", "off").current_dir(dir);
    node::Process::listening(&mut program, port).await
}

/// The request to dtmrs for a saga of two steps.
pub const DTMRS: Ask = Ask {
    path: "/api/dtmsvr/submit",
    body: |gid: Gid, service: u16| {
        let step = |name: &str| {
            format!(
                "{{\"action\":\"http://127.0.0.1:{service}/{name}\",\
                 \"compensate\":\"http://127.0.0.1:{service}/{name}-undo\"}}"
            )
        };
        format!(
            "{{\"gid\":\"{gid}\",\"trans_type\":\"saga\",\"steps\":[{},{}]}}",
            step("one"),
            step("two")
        )
    },
    fine: "SUCCESS",
    answers: Answers::Accepted,
};

/// The request to Handfast for the same saga.
pub const HANDFAST: Ask = Ask {
    path: "/v1/transactions",
    body: |gid: Gid, _| {
        let step = |name: &str| {
            format!(
                "{{\"name\":\"{name}\",\"resource\":\"noop\",\"kind\":\"step\",\
                 \"do\":\"POST /{name}\",\"undo\":\"POST /{name}-undo\"}}"
            )
        };
        format!("{{\"gid\":\"{gid}\",\"branches\":[{},{}]}}", step("one"), step("two"))
    },
    fine: "\"outcome\":\"committed\"",
    answers: Answers::Done,
};

async fn handfast(args: &Args, dir: TempDir, service: u16) -> Result<Running> {
    let process = start_handfast(args, &dir.path().join("node"), service, &[]).await?;
    Ok(Running::new(process, HANDFAST, dir))
}

async fn restate(args: &Args, dir: TempDir, service: u16) -> Result<Running> {
    let installed = args.peers.as_ref().ok_or("no Restate")?;
    let (server, application) = peers::start_restate(installed, dir.path(), service).await?;
    Ok(Running { application: Some(application), ..Running::new(server, peers::ASK, dir) })
}

async fn dbos(args: &Args, dir: TempDir, service: u16) -> Result<Running> {
    let installed = args.peers.as_ref().ok_or("no DBOS")?;
    let database = empty_database(postgres(args)?, "handfast_bench_dbos").await?;
    let process = peers::start_dbos(installed, &database, service).await?;
    Ok(Running::new(process, peers::ASK, dir))
}

/// Starts Handfast with the service as the resource `noop`, and with further flags.
pub async fn start_handfast(
    args: &Args,
    data: &Path,
    service: u16,
    flags: &[String],
) -> Result<node::Process> {
    let resource = format!("noop=service+http://127.0.0.1:{service}");
    let mut all = vec!["--resource".to_owned(), resource];
    all.extend_from_slice(flags);
    node::Process::start(&args.binary, "serve", data, &all).await
}

async fn start_redis(args: &Args, dir: &Path, synced: bool) -> Result<node::Process> {
    let port = node::free_port()?;
    let mut program = Command::new(args.redis.as_ref().ok_or("no Redis")?);
    program.args(["--bind", "127.0.0.1", "--port", &port.to_string()]).arg("--dir").arg(dir);
    program.args(["--save", "", "--tcp-backlog", "4096"]);
    if synced {
        program.args(["--appendonly", "yes", "--appendfsync", "always"]);
    }
    node::Process::listening(&mut program, port).await
}

fn postgres(args: &Args) -> Result<&str> {
    Ok(args.postgres.first().ok_or("no PostgreSQL server is given")?)
}

/// Makes an empty database on the server at `url`, and returns its address.
pub async fn empty_database(url: &str, name: &str) -> Result<String> {
    let client = connect(url).await?;
    client.batch_execute(&format!("DROP DATABASE IF EXISTS {name} WITH (FORCE)")).await?;
    client.batch_execute(&format!("CREATE DATABASE {name}")).await?;
    let (server, _) = url.rsplit_once('/').ok_or("the server's address has no database")?;
    Ok(format!("{server}/{name}"))
}
