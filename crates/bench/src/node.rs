//! Measured processes, each with a directory of its own.

use std::{
    fs::File,
    net::Ipv4Addr,
    os::unix::fs::FileExt as _,
    path::Path,
    process::{Command, Stdio},
    time::{Duration, Instant},
};

use handfast_client::Handfast;
use handfast_testkit::Signal;
pub use handfast_testkit::free_port;
use tempfile::TempDir;

use crate::Result;

/// A node reads its whole backlog before it is ready.
const START_WITHIN: Duration = Duration::from_secs(300);

/// A running process; killed with SIGKILL when dropped.
pub struct Process {
    process: handfast_testkit::Process,
    /// The port that it listens on.
    pub port: u16,
    /// Its base address.
    pub url: String,
}

impl Process {
    /// Starts `handfast <command> --data-dir dir --listen … args`, and waits until it is ready.
    pub async fn start(binary: &Path, command: &str, dir: &Path, args: &[String]) -> Result<Self> {
        Self::start_as(Command::new(binary), command, dir, args).await
    }

    /// The same with a program that runs `handfast`, such as valgrind.
    pub async fn start_as(
        mut program: Command,
        command: &str,
        dir: &Path,
        args: &[String],
    ) -> Result<Self> {
        let port = free_port()?;
        program.arg(command).arg("--data-dir").arg(dir);
        program.args(["--listen", &format!("127.0.0.1:{port}")]).args(args);
        Self::ready(&mut program, port).await
    }

    /// Starts `handfast` with all its arguments, and waits until it is ready at `port`.
    pub async fn ready(program: &mut Command, port: u16) -> Result<Self> {
        let mut process = Self::listening(program.env("HANDFAST_LOG_LEVEL", "warn"), port).await?;
        let client = Handfast::builder(&process.url).timeout(Duration::from_secs(1)).build()?;
        let start = Instant::now();
        while client.ready().await.is_err() {
            if let Some(status) = process.process.ended()? {
                return Err(format!("{} ended: {status}", process.url).into());
            }
            if start.elapsed() > START_WITHIN {
                return Err(format!("{} did not become ready", process.url).into());
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        Ok(process)
    }

    /// Starts any program, and waits until it takes connections at `port`.
    pub async fn listening(program: &mut Command, port: u16) -> Result<Self> {
        let name = program.get_program().display().to_string();
        let process =
            handfast_testkit::Process::spawn(program.stdin(Stdio::null()).stdout(Stdio::null()))?;
        let mut process = Self { process, port, url: format!("http://127.0.0.1:{port}") };
        let start = Instant::now();
        while tokio::net::TcpStream::connect((Ipv4Addr::LOCALHOST, port)).await.is_err() {
            if let Some(status) = process.process.ended()? {
                return Err(format!("{name} ended: {status}").into());
            }
            if start.elapsed() > START_WITHIN {
                return Err(format!("{name} takes no connections").into());
            }
            tokio::time::sleep(Duration::from_millis(2)).await;
        }
        Ok(process)
    }

    /// Sends SIGTERM, and waits until it has ended with success.
    pub async fn terminate(mut self) -> Result<()> {
        self.process.signal(Signal::TERM)?;
        let start = Instant::now();
        while start.elapsed() < Duration::from_secs(60) {
            match self.process.ended()? {
                Some(status) if status.success() => return Ok(()),
                Some(status) => return Err(format!("{} ended: {status}", self.url).into()),
                None => tokio::time::sleep(Duration::from_millis(2)).await,
            }
        }
        Err(format!("{} does not end", self.url).into())
    }

    /// Its process id.
    pub fn id(&self) -> u32 {
        self.process.child.id()
    }

    /// Resident memory, in MiB.
    pub fn resident_mib(&self) -> Result<f64> {
        self.status_mib("VmRSS:")
    }

    /// The most resident memory that it has had, in MiB.
    pub fn peak_mib(&self) -> Result<f64> {
        self.status_mib("VmHWM:")
    }

    fn status_mib(&self, key: &str) -> Result<f64> {
        let status = std::fs::read_to_string(format!("/proc/{}/status", self.id()))?;
        let line = status.lines().find(|line| line.starts_with(key));
        let kib = line.and_then(|line| line.split_whitespace().nth(1)).ok_or(key)?;
        Ok(kib.parse::<f64>()? / 1024.0)
    }

    /// Processor time that it has used so far, in seconds.
    pub fn cpu_seconds(&self) -> Result<f64> {
        Ok(usage(self.id())?.seconds)
    }
}

/// What Linux has counted for a process.
pub struct Usage {
    /// The id of its parent.
    pub parent: u32,
    /// Its processor time.
    pub seconds: f64,
    /// That of the children that it has waited for.
    pub seconds_of_ended_children: f64,
}

/// The usage of any process.
pub fn usage(id: u32) -> Result<Usage> {
    /// The unit in which Linux counts, for every program and on every machine.
    const TICKS_PER_SECOND: f64 = 100.0;
    let stat = std::fs::read_to_string(format!("/proc/{id}/stat"))?;
    // The name is in parentheses and may have spaces. The parent is the 2nd field after it. User
    // and system time are the 12th and 13th, and those of the children follow.
    let (_, fields) = stat.rsplit_once(')').ok_or("no name in stat")?;
    let field = |index| Result::Ok(fields.split_whitespace().nth(index).ok_or("a short stat")?);
    let seconds = |index| Result::Ok(field(index)?.parse::<f64>()? / TICKS_PER_SECOND);
    Ok(Usage {
        parent: field(1)?.parse()?,
        seconds: seconds(11)? + seconds(12)?,
        seconds_of_ended_children: seconds(13)? + seconds(14)?,
    })
}

/// A directory for one process.
pub fn directory() -> Result<TempDir> {
    Ok(tempfile::Builder::new().prefix("handfast-bench-").tempdir()?)
}

/// The length of a [`preallocated`] file.
pub const PREALLOCATED: u64 = 64 << 20;

/// A file for bare syncs: its blocks are on disk already.
pub fn preallocated(path: &Path) -> Result<File> {
    let file = File::create_new(path)?;
    // In pieces as small as the journal's, which makes later syncs quicker.
    let zeros = [0; 16 << 10];
    for at in (0..PREALLOCATED).step_by(zeros.len()) {
        file.write_all_at(&zeros, at)?;
    }
    file.sync_all()?;
    Ok(file)
}
