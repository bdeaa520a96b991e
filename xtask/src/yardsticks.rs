//! Other programs with which sagas, locks and events are compared: found, or installed under
//! `target`.

use std::{
    fs,
    path::{Path, PathBuf},
    process::Command,
    time::Duration,
};

use serde_json::Value;
use xtask::install::{self, Needs, find_in_path};

use crate::{
    Result,
    process::{Interrupt, follow, output},
    repo,
};

const DTMRS_VERSION: &str = "0.13.0";
const UMADB_VERSION: &str = "0.7.8";
const MESSAGE_DB_VERSION: &str = "1.3.1";
const INSTALL_WITHIN: Duration = Duration::from_secs(30 * 60);

/// The programs that were found.
#[derive(Default)]
pub struct Yardsticks {
    dtmrs: Option<PathBuf>,
    redis: Option<PathBuf>,
    /// The directory of Restate, DBOS and their sagas.
    peers: Option<PathBuf>,
    etcd: Option<PathBuf>,
    umadb: Option<PathBuf>,
    /// A directory of SQL files.
    message_db: Option<PathBuf>,
}

impl Yardsticks {
    /// Finds those of the benchmarks that are wanted. What is not available is reported, and not
    /// measured.
    pub fn find(
        target: &Path,
        wanted: impl Fn(&str) -> bool,
        interrupt: &Interrupt,
    ) -> Result<Self> {
        let installed = |name: &str, done: Result<PathBuf>| {
            interrupt.check()?;
            let report = |error| eprintln!("NO YARDSTICK: {name} is not measured: {error}");
            Result::Ok(done.map_err(report).ok())
        };
        let mut found = Self::default();
        let has_sagas = wanted("saga") || wanted("saga-systems");
        if has_sagas || wanted("cluster") || wanted("cluster/sagas") {
            let dtmrs = built(target, "dtmrs", DTMRS_VERSION, &["--features", "full"], interrupt);
            found.dtmrs = installed("dtmrs", dtmrs)?;
        }
        if has_sagas {
            found.redis = find_in_path("redis-server");
            if found.redis.is_none() {
                eprintln!(
                    "NO YARDSTICK: dtmrs with Redis is not measured: redis-server is not on the \
                     PATH; on Debian: apt-get install redis-server"
                );
            }
            found.peers = installed("the saga of Restate and DBOS", peers(target, interrupt))?;
        }
        if wanted("locks") {
            found.etcd = find_in_path("etcd");
            if found.etcd.is_none() {
                eprintln!(
                    "NO YARDSTICK: locks are not compared: etcd is not on the PATH; on Debian: \
                     apt-get install etcd-server"
                );
            }
        }
        if wanted("events") {
            found.umadb = installed("UmaDB", umadb(target, interrupt))?;
            found.message_db = installed("Message DB", message_db(target, interrupt))?;
        }
        Ok(found)
    }

    /// The flags that pass them to `handfast-bench`.
    pub fn flags(&self) -> Vec<PathBuf> {
        let flags = [
            ("--dtmrs", &self.dtmrs),
            ("--redis", &self.redis),
            ("--peers", &self.peers),
            ("--etcd", &self.etcd),
            ("--umadb", &self.umadb),
            ("--message-db", &self.message_db),
        ];
        let given = |(flag, path): (&str, &Option<PathBuf>)| Some([flag.into(), path.clone()?]);
        flags.into_iter().filter_map(given).flatten().collect()
    }

    /// Their names and versions.
    pub fn versions(&self) -> Result<Vec<String>> {
        let mut versions = Vec::new();
        versions.extend(self.dtmrs.as_ref().map(|_| format!("dtmrs {DTMRS_VERSION}")));
        if let Some(redis) = &self.redis {
            let said = output(Command::new(redis).arg("--version"))?;
            let version = said.split_whitespace().find_map(|word| word.strip_prefix("v="));
            versions.push(format!("Redis {}", version.unwrap_or("of unknown version")));
        }
        if let Some(peers) = &self.peers {
            versions.extend(peer_versions(peers)?);
        }
        if let Some(etcd) = &self.etcd {
            let said = output(Command::new(etcd).arg("--version"))?;
            let version = said.lines().next().unwrap_or_default().replace(" Version:", "");
            versions.push(version);
        }
        versions.extend(self.umadb.as_ref().map(|_| format!("UmaDB {UMADB_VERSION}")));
        let message_db = self.message_db.as_ref();
        versions.extend(message_db.map(|_| format!("Message DB {MESSAGE_DB_VERSION}")));
        Ok(versions)
    }
}

/// UmaDB, whose build needs the compiler of Protocol Buffers.
fn umadb(target: &Path, interrupt: &Interrupt) -> Result<PathBuf> {
    install::install(&[Needs { programs: &["protoc"], packages: &["protobuf-compiler"] }])?;
    built(target, "umadb", UMADB_VERSION, &[], interrupt)
}

/// A published program with the name of its crate, in a directory for its version. It is built the
/// first time.
fn built(
    target: &Path,
    name: &str,
    version: &str,
    flags: &[&str],
    interrupt: &Interrupt,
) -> Result<PathBuf> {
    let root = target.join("yardsticks").join(format!("{name}-{version}"));
    let program = root.join("bin").join(name);
    if !program.is_file() {
        let mut install = repo::cargo();
        install.args(["install", name, "--locked", "--version", version]).args(flags);
        // A separate directory, so that it does not mix with Handfast's own build.
        install.arg("--root").arg(&root).arg("--target-dir").arg(target.join("yardsticks/build"));
        run(&mut install, interrupt)?;
    }
    Ok(program)
}

/// The SQL files of Message DB, from its package.
fn message_db(target: &Path, interrupt: &Interrupt) -> Result<PathBuf> {
    let root = target.join("yardsticks").join(format!("message-db-{MESSAGE_DB_VERSION}"));
    let sql = root.join("node_modules/@eventide/message-db/database");
    if !sql.is_dir() {
        let mut install = Command::new(find_in_path("npm").ok_or("npm is not on the PATH")?);
        install.args(["install", "--ignore-scripts", "--no-audit", "--no-fund", "--prefix"]);
        install.arg(&root).arg(format!("@eventide/message-db@{MESSAGE_DB_VERSION}"));
        run(&mut install, interrupt)?;
    }
    Ok(sql)
}

/// Restate and DBOS with their sagas: a copy of `crates/bench/peers`, installed and compiled. It is
/// made anew each time, from npm's cache, so that it always matches the sources.
fn peers(target: &Path, interrupt: &Interrupt) -> Result<PathBuf> {
    find_in_path("node").ok_or("Node.js is not on the PATH")?;
    let npm = find_in_path("npm").ok_or("npm is not on the PATH")?;
    let root = target.join("yardsticks/peers");
    if root.exists() {
        fs::remove_dir_all(&root)?;
    }
    fs::create_dir_all(&root)?;
    for entry in fs::read_dir(repo::root().join("crates/bench/peers"))? {
        let entry = entry?;
        if entry.file_type()?.is_file() {
            fs::copy(entry.path(), root.join(entry.file_name()))?;
        }
    }
    let npm = |args: &[&str]| run(Command::new(&npm).args(args).current_dir(&root), interrupt);
    npm(&["ci", "--engine-strict", "--prefer-offline", "--omit=dev", "--include=optional"])?;
    npm(&["run", "build"])?;
    // Restate's server is in an optional package for each platform, and npm ignores their failures.
    let server = |arch| root.join(format!("node_modules/@restatedev/restate-server-linux-{arch}"));
    if !["x64", "arm64"].map(server).iter().any(|package| package.is_dir()) {
        return Err("Restate's server was not installed for this platform".into());
    }
    Ok(root)
}

fn peer_versions(peers: &Path) -> Result<[String; 3]> {
    let package: Value = serde_json::from_slice(&fs::read(peers.join("package.json"))?)?;
    let pinned = |list: &str, name: &str| {
        package[list][name].as_str().ok_or_else(|| format!("package.json does not list {name}"))
    };
    let server = pinned("optionalDependencies", "@restatedev/restate-server-linux-x64")?;
    let sdk = pinned("dependencies", "@restatedev/restate-sdk")?;
    let dbos = pinned("dependencies", "@dbos-inc/dbos-sdk")?;
    let node = output(Command::new("node").arg("--version"))?;
    Ok([
        format!("Restate {server} with SDK {sdk}"),
        format!("DBOS {dbos}"),
        format!("Node.js {}", node.trim().trim_start_matches('v')),
    ])
}

fn run(install: &mut Command, interrupt: &Interrupt) -> Result<()> {
    let done = follow(install, interrupt, INSTALL_WITHIN, |_, line| eprintln!("{line}"))?;
    if done.success() { Ok(()) } else { Err("its installation failed".into()) }
}
