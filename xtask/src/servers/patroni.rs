//! A replicated PostgreSQL that fails over by itself: three members of Patroni, and their etcd.

use std::{
    fs,
    io::{Read as _, Write as _},
    net::TcpStream,
    os::unix::process::CommandExt as _,
    process::{Child, Command, Stdio},
    thread,
    time::{Duration, Instant},
};

use handfast_testkit::{Process, free_port};
use rustix::process::Signal;
use serde_json::{Value, json};
use tempfile::TempDir;

use super::{ETCD, Options, Servers, kinds::Site, spawn, tail, user::User};
use crate::{Result, install::Needs, process::Interrupt};

/// The longest time until there is a primary with a synchronous standby.
const FORMED_WITHIN: Duration = Duration::from_secs(180);

/// Stops a member's PostgreSQL when its input ends, and waits until it has. Patroni detaches the
/// server, so it would survive both Patroni and this process.
const WARDEN: &str = r#"
read -r _
pid=$(head -n 1 data/postmaster.pid) && kill -QUIT "$pid" || exit
while [ -e data/postmaster.pid ] && kill -0 "$pid"; do sleep 0.05; done
"#;

/// The members. Dropping them stops them and removes their directories.
pub struct Patroni {
    members: Vec<Member>,
    _etcd: Servers,
}

/// Its fields are dropped in order: Patroni first, which would start its server again.
struct Member {
    _patroni: Process,
    _warden: Warden,
    address: String,
    api: String,
    directory: TempDir,
}

struct Warden(Child);

impl Patroni {
    /// What must be installed. Debian lets the user choose the library for etcd or another one.
    pub const NEEDS: Needs = Needs {
        programs: &["patroni", "etcd", "/usr/lib/python3/dist-packages/etcd/__init__.py"],
        packages: &["patroni", "etcd-server", "python3-etcd"],
    };

    /// Returns when a primary has two standbys, one of them synchronous. The ports are bound only
    /// after seconds, so they must not be from the range of outgoing connections.
    ///
    /// Must be called on a thread that lives as long as the members.
    pub fn start() -> Result<Self> {
        Self::NEEDS.check()?;
        let etcd = Servers::start(&Options::of([&ETCD]), &Interrupt::default())?;
        let (user, host) = (User::choose()?, etcd.0[0].url.trim_start_matches("http://"));
        let members = (0..3).map(|_| Member::start(&user, host, [free_port()?, free_port()?]));
        let patroni = Self { members: members.collect::<Result<_>>()?, _etcd: etcd };
        patroni.primary()?;
        Ok(patroni)
    }

    /// An address with all members.
    pub fn url(&self) -> String {
        let hosts: Vec<&str> = self.members.iter().map(|member| &*member.address).collect();
        format!("postgres://postgres@{}/postgres", hosts.join(","))
    }

    /// Ends the primary and its Patroni at once and for good, and returns its host and port. The
    /// others notice that when its lease in etcd runs out.
    pub fn kill_primary(&mut self) -> Result<String> {
        let primary = self.primary()?;
        Ok(self.members.remove(primary).address)
    }

    /// The last lines of each member's log.
    pub fn said(&self) -> String {
        let said = |member: &Member| format!("{}:\n{}\n", member.address, tail(member.path()));
        self.members.iter().map(said).collect()
    }

    /// Waits until all others follow one member, and one of them could take its place.
    fn primary(&self) -> Result<usize> {
        let until = Instant::now() + FORMED_WITHIN;
        while Instant::now() < until {
            let count = |role| self.members.iter().filter(|member| member.is(role)).count();
            if count("sync") == 1
                && count("replica") == self.members.len() - 1
                && let Some(primary) = self.members.iter().position(|member| member.is("primary"))
            {
                return Ok(primary);
            }
            thread::sleep(Duration::from_millis(200));
        }
        Err(format!("Patroni has no primary with a synchronous standby\n{}", self.said()).into())
    }
}

impl Member {
    fn start(user: &User, etcd: &str, [port, api]: [u16; 2]) -> Result<Self> {
        let directory = user.directory(false)?;
        let site = Site { directory: directory.path(), port, programs: None, user };
        let [address, api] = [port, api].map(|port| format!("127.0.0.1:{port}"));
        // JSON is YAML.
        let settings = settings(&site, etcd, &address, &api)?;
        fs::write(site.directory.join("patroni.yml"), settings.to_string())?;
        let mut warden = Command::new("sh");
        warden.args(["-c", WARDEN]).current_dir(site.directory).process_group(0);
        warden.stdin(Stdio::piped()).stdout(Stdio::null()).stderr(Stdio::null());
        let warden = Warden(warden.spawn()?);
        let mut patroni = site.command("patroni")?;
        let patroni = spawn(patroni.arg("patroni.yml"), site.directory, Signal::KILL)?;
        Ok(Self { _patroni: patroni, _warden: warden, address, api, directory })
    }

    fn path(&self) -> &std::path::Path {
        self.directory.path()
    }

    /// Whether it says that it has this role.
    fn is(&self, role: &str) -> bool {
        let ask = || {
            let (mut socket, mut answer) = (TcpStream::connect(&self.api)?, String::new());
            socket.set_read_timeout(Some(Duration::from_secs(5)))?;
            socket.write_all(format!("GET /{role} HTTP/1.0\r\n\r\n").as_bytes())?;
            socket.read_to_string(&mut answer).map(|_| answer)
        };
        ask().is_ok_and(|answer| answer.starts_with("HTTP/1.0 200"))
    }
}

impl Drop for Warden {
    fn drop(&mut self) {
        // This closes its input first.
        let _ = self.0.wait();
    }
}

fn settings(site: &Site, etcd: &str, address: &str, api: &str) -> Result<Value> {
    let Site { directory, port, .. } = site;
    Ok(json!({
        "scope": "store",
        "name": format!("m{port}"),
        "restapi": { "listen": api, "connect_address": api },
        "etcd3": { "host": etcd },
        "watchdog": { "mode": "off" },
        "bootstrap": {
            // The shortest lease that Patroni allows.
            "dcs": {
                "ttl": 20, "loop_wait": 2, "retry_timeout": 9,
                "synchronous_mode": true, "synchronous_mode_strict": true,
            },
            "initdb": ["no-sync", { "auth": "trust" }, { "locale": "C" }, { "encoding": "UTF8" }],
        },
        "postgresql": {
            "listen": address,
            "connect_address": address,
            "data_dir": directory.join("data"),
            "bin_dir": site.program("postgres")?.parent(),
            "pgpass": directory.join("pgpass"),
            "parameters": { "unix_socket_directories": directory },
            "basebackup": ["no-sync", { "checkpoint": "fast" }],
            // The other standby can be ahead of the promoted one. It must then be copied anew, or
            // the new primary never gets a synchronous standby.
            "remove_data_directory_on_diverged_timelines": true,
            "authentication": {
                "superuser": { "username": "postgres" },
                "replication": { "username": "replication", "password": "test" },
            },
        },
    }))
}
