//! Servers of a test's own, which may crash, be copied and fail over.

use std::{
    fs,
    os::unix::fs::MetadataExt,
    path::{Path, PathBuf},
    process::{Command, Stdio},
    time::Duration,
};

use handfast_testkit::{Process, Signal, free_port};
use tempfile::TempDir;
use tokio_postgres::Client;

use super::bed;

/// A PostgreSQL server. Dropping it ends it at once.
pub struct Server {
    programs: PathBuf,
    directory: TempDir,
    port: u16,
    process: Option<Process>,
}

impl Server {
    /// A new server with these settings; `None` if there is no PostgreSQL to take it from.
    pub async fn new(case: &str, settings: &[&str]) -> Option<Self> {
        let running = bed::bed(case).await?;
        const PROGRAMS: &str = "SELECT setting FROM pg_config WHERE name = 'BINDIR'";
        let programs: String = running.client.query_one_scalar(PROGRAMS, &[]).await.unwrap();
        let mut server = Self::empty(programs.into());
        let initdb = ["-U", "postgres", "-A", "trust", "--locale=C", "-E", "UTF8", "--no-sync"];
        server.run("initdb", &initdb);
        let mut config = fs::read_to_string(server.data().join("postgresql.conf")).unwrap();
        for setting in ["max_prepared_transactions = 50", "max_connections = 50"] {
            config.push_str(&format!("{setting}\n"));
        }
        for setting in settings {
            config.push_str(&format!("{setting}\n"));
        }
        fs::write(server.data().join("postgresql.conf"), config).unwrap();
        server.start().await;
        Some(server)
    }

    fn empty(programs: PathBuf) -> Self {
        let directory = tempfile::Builder::new().prefix("handfast-").tempdir().unwrap();
        if is_root() {
            let own = Command::new("chown").arg("nobody").arg(directory.path()).status();
            assert!(own.unwrap().success());
        }
        Self { programs, directory, port: free_port().unwrap(), process: None }
    }

    fn data(&self) -> PathBuf {
        self.directory.path().join("data")
    }

    pub fn url(&self) -> String {
        format!("postgres://postgres@127.0.0.1:{}/postgres", self.port)
    }

    pub fn port(&self) -> u16 {
        self.port
    }

    pub async fn client(&self) -> Client {
        bed::connect(&self.url()).await
    }

    /// A directory for files of others that belong to this server.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// A program of PostgreSQL over this server's data.
    fn command(&self, program: &str) -> Command {
        let mut command = self.program(&self.programs.join(program));
        command.arg("-D").arg(self.data());
        command
    }

    /// A program in this server's directory, as a user that is not root.
    pub fn program(&self, program: &Path) -> Command {
        let mut command = match is_root() {
            true => {
                let mut command = Command::new("setpriv");
                command.args(["--reuid=nobody", "--clear-groups", "--pdeathsig=KILL", "--"]);
                command.arg(program);
                command
            }
            false => Command::new(program),
        };
        command.current_dir(self.directory.path()).env("LC_ALL", "C").stdin(Stdio::null());
        command
    }

    fn run(&self, program: &str, args: &[&str]) {
        let output = self.command(program).args(args).output().unwrap();
        assert!(output.status.success(), "{program}: {}", String::from_utf8_lossy(&output.stderr));
    }

    /// Starts it over the data that are there, and waits until it answers.
    pub async fn start(&mut self) {
        let path = self.directory.path().join("log");
        let log = fs::File::options().create(true).append(true).open(&path).unwrap();
        let mut command = self.command("postgres");
        command.arg("-k").arg(self.directory.path()).args(["-p", &self.port.to_string()]);
        command.args(["-c", "listen_addresses=127.0.0.1"]);
        command.stdout(log.try_clone().unwrap()).stderr(log);
        self.process = Some(Process::spawn(&mut command).unwrap());
        let url = self.url();
        let answers = async {
            while tokio_postgres::connect(&url, tokio_postgres::NoTls).await.is_err() {
                tokio::time::sleep(Duration::from_millis(20)).await;
            }
        };
        let answers = tokio::time::timeout(Duration::from_secs(60), answers).await;
        assert!(answers.is_ok(), "{}", fs::read_to_string(path).unwrap_or_default());
    }

    /// Ends it as a crash would: nothing more is written.
    pub fn crash(&mut self) {
        let Some(mut process) = self.process.take() else { return };
        process.signal(Signal::QUIT).unwrap();
        process.child.wait().unwrap();
    }

    /// A base backup, as a server that is not started yet. A standby follows this server.
    pub fn backup(&self, standby: bool) -> Self {
        let copy = Self::empty(self.programs.clone());
        let port = self.port.to_string();
        let mut args = vec!["-h", "127.0.0.1", "-p", &port, "-U", "postgres"];
        args.extend(["--no-sync", "-c", "fast"]);
        args.extend(standby.then_some("-R"));
        copy.run("pg_basebackup", &args);
        copy
    }

    /// Makes a standby the primary.
    pub async fn promote(&self) {
        let promoted = "SELECT pg_promote()";
        assert!(self.client().await.query_one_scalar::<bool, _>(promoted, &[]).await.unwrap());
    }

    /// Answers under the address of another server, which has ended.
    pub fn take_address_of(&mut self, other: &Self) {
        self.port = other.port;
    }
}

impl Drop for Server {
    fn drop(&mut self) {
        self.crash();
    }
}

fn is_root() -> bool {
    fs::metadata("/proc/self").is_ok_and(|own| own.uid() == 0)
}
