//! Private servers of every kind that tests use. They have temporary directories and free loopback
//! ports, and end with the process that started them.
//!
//! They sync to disk as in production, so what is tested and measured here is durable.

mod clusters;
mod collector;
mod kafka;
mod kinds;
mod nats;
mod patroni;
mod pooler;
mod rabbitmq;
mod standby;
mod user;

use std::{
    fs::{self, File},
    os::unix::fs::PermissionsExt as _,
    path::Path,
    process::{Command, ExitStatus, Stdio},
    thread,
    time::{Duration, Instant},
};

use handfast_testkit::{Process, free_port};
use rustix::process::{Pid, Signal, kill_process, kill_process_group};
use tempfile::TempDir;

use self::{
    kinds::{NEWEST_VARIABLE, Recipe, SHARED, Site},
    user::User,
};
use crate::{
    Result,
    process::{Interrupt, output},
};

pub use self::{
    collector::COLLECTOR,
    kafka::{KAFKA, jars as kafka_jars},
    kinds::{
        BROKERS, DATABASES, ETCD, HANDFAST, Kind, MARIADB, MYSQL, NEWEST, OPTIONAL, POSTGRES,
        REDIS, ZOOKEEPER,
    },
    nats::NATS,
    patroni::Patroni,
    pooler::POOLER,
    rabbitmq::RABBITMQ,
};

/// The longest time from the start of a server to its first answer. Beside other work on two cores,
/// RabbitMQ can need more than a minute.
const READY_WITHIN: Duration = Duration::from_secs(180);
/// How often a server is started, because its port may be taken after it was chosen.
const TRIES: u32 = 3;
/// A file that asks the task `servers` for a crash. It is removed when the server answers again.
const CRASH: &str = "crash";
/// Files that ask it to kill a server, to stop it with SIGTERM, and to start it again. Each is
/// removed when that is done.
const KILL: &str = "kill";
const STOP: &str = "stop";
const START: &str = "start";

/// What to start.
pub struct Options {
    /// One server for each entry.
    pub kinds: Vec<&'static Kind>,
    /// Further arguments of each server.
    pub arguments: Vec<String>,
    /// Names and texts of files for each server's directory. `{directory}` and `{port}` in a text
    /// become the server's. A broker adds the file `extra` to its settings.
    pub files: Vec<(String, String)>,
    /// Further such files for each server alone, in the order of [`Self::kinds`].
    pub own_files: Vec<Vec<(String, String)>>,
    /// Keep the directories and logs.
    pub keep: bool,
}

/// What all tests together need, but the brokers.
impl Default for Options {
    fn default() -> Self {
        Self::for_tests(&[&DATABASES[..], &SHARED].concat())
    }
}

impl Options {
    /// MySQL and the newest PostgreSQL.
    pub fn newest() -> Self {
        Self::for_tests(&NEWEST)
    }

    /// As many servers of each kind as the tests need.
    pub fn for_tests(kinds: &[&'static Kind]) -> Self {
        Self::of(kinds.iter().flat_map(|kind| vec![*kind; kind.count]))
    }

    /// Only these servers.
    pub fn of(kinds: impl IntoIterator<Item = &'static Kind>) -> Self {
        let kinds = kinds.into_iter().collect();
        Self { kinds, arguments: Vec::new(), files: Vec::new(), own_files: Vec::new(), keep: false }
    }
}

/// Running servers, in the order of [`Options::kinds`]. Dropping them stops them and removes their
/// directories.
pub struct Servers(pub Vec<Server>);

/// One server. The process is dropped, and so stopped, before its directory is.
pub struct Server {
    /// Product and version, as the server reports them.
    pub version: String,
    /// Its address.
    pub url: String,
    kind: &'static Kind,
    recipe: Recipe,
    /// The task `servers` was asked to end it.
    is_kept_down: bool,
    process: Process,
    directory: TempDir,
}

impl Servers {
    /// Starts the servers side by side, and returns when all of them answer.
    ///
    /// Must be called on a thread that lives as long as the servers. The kernel kills them when
    /// that thread ends, so that they end even if this process is killed.
    pub fn start(options: &Options, interrupt: &Interrupt) -> Result<Self> {
        Self::start_each(options, interrupt)?.into_iter().collect::<Result<_>>().map(Self)
    }

    /// As [`Self::start`], with a result for each server: one that fails does not stop the others.
    pub fn start_each(options: &Options, interrupt: &Interrupt) -> Result<Vec<Result<Server>>> {
        let Options { kinds, .. } = options;
        let user = User::choose()?;
        let begin = |(number, kind): (usize, &&'static Kind)| {
            kind.needs
                .check()
                .map_err(|why| format!("{why}; `cargo xtask prepare` installs it"))?;
            Beginning::new(kind, &user, options, number)
        };
        let beginnings: Vec<_> = kinds.iter().enumerate().map(begin).collect();
        let started: Vec<_> = beginnings.into_iter().map(|new| new?.serve(interrupt)).collect();
        let answering = kinds.iter().enumerate().zip(started).map(|((number, kind), started)| {
            let mut server = started.and_then(|server| server.answering(interrupt));
            for _ in 1..TRIES {
                let Err(error) = &server else { break };
                if kind.needs.check().is_err() {
                    break;
                }
                interrupt.check()?;
                eprintln!("{error}\ntrying again");
                let again = begin((number, kind)).and_then(|new| new.serve(interrupt));
                server = again.and_then(|server| server.answering(interrupt));
            }
            server
        });
        Ok(answering.collect())
    }

    /// Adds a pooler in front of the first PostgreSQL, if there is one and PgBouncer is installed.
    pub fn add_pooler(&mut self) -> Result<()> {
        let postgres = self.0.iter().find(|server| server.kind.name == POSTGRES.name);
        if let Some(postgres) = postgres.filter(|_| POOLER.needs.check().is_ok()) {
            self.0.push(postgres.pooler("")?);
        }
        Ok(())
    }

    /// The environment variables from which tests read the addresses.
    pub fn variables(&self) -> Vec<(&'static str, String)> {
        let mut variables = Vec::new();
        let is_newest = |kind: &Kind| NEWEST.iter().any(|newest| newest.name == kind.name);
        if self.0.iter().any(|server| server.kind.conda.is_some() && is_newest(server.kind)) {
            variables.push((NEWEST_VARIABLE, "1".to_owned()));
        }
        for Server { kind, url, .. } in &self.0 {
            match variables.iter_mut().find(|(name, _)| *name == kind.variable) {
                Some((_, urls)) => *urls += &format!(",{url}"),
                None => variables.push((kind.variable, url.clone())),
            }
        }
        variables
    }
}

/// The task `servers`, for developers who run single tests again and again.
pub fn run(keep: bool, wanted: Options) -> Result<()> {
    let interrupt = Interrupt::listen()?;
    serve(Servers::start(&Options { keep, ..wanted }, &interrupt)?, &interrupt)
}

/// The same for a cluster of three brokers.
pub fn run_cluster(keep: bool, kind: &'static Kind) -> Result<()> {
    let interrupt = Interrupt::listen()?;
    serve(clusters::start(kind, keep, &interrupt)?, &interrupt)
}

fn serve(mut servers: Servers, interrupt: &Interrupt) -> Result<()> {
    for server in &servers.0 {
        println!("# {} in {}", server.version, server.directory.path().display());
    }
    for (name, value) in servers.variables() {
        println!("export {name}='{value}'");
    }
    eprintln!(
        "running until Ctrl-C; a file `{KILL}`, `{STOP}` or `{START}` in a server's directory does \
         that, and `{CRASH}` kills and starts it"
    );
    let mut dead = None;
    interrupt.wait_while(|| {
        dead = servers.0.iter_mut().find_map(|server| match server.do_as_asked() {
            Ok(None) => None,
            Ok(Some(status)) => Some(format!("{} ended: {status}", server.version)),
            Err(error) => Some(error.to_string()),
        });
        dead.is_none()
    });
    dead.map_or(Ok(()), |dead| Err(dead.into()))
}

/// A server whose data are being made.
struct Beginning {
    kind: &'static Kind,
    recipe: Recipe,
    initializing: Option<Process>,
    directory: TempDir,
}

impl Beginning {
    fn new(kind: &'static Kind, user: &User, options: &Options, number: usize) -> Result<Self> {
        let directory = user.directory(options.keep)?;
        let programs = kind.conda.map(|conda| conda.install()).transpose()?;
        let (programs, port) = (programs.as_deref(), free_port()?);
        for (name, text) in
            options.files.iter().chain(options.own_files.get(number).into_iter().flatten())
        {
            let text = text.replace("{directory}", &directory.path().to_string_lossy());
            let path = directory.path().join(name);
            fs::write(&path, text.replace("{port}", &port.to_string()))?;
            // The server may run as another user.
            fs::set_permissions(path, fs::Permissions::from_mode(0o644))?;
        }
        let site = Site { directory: directory.path(), port, programs, user };
        let mut recipe = (kind.recipe)(&site)?;
        recipe.serve.args(&options.arguments);
        let initialize = recipe.initialize.take();
        let initializing =
            initialize.map(|mut command| spawn(&mut command, directory.path(), Signal::KILL));
        Ok(Self { kind, recipe, initializing: initializing.transpose()?, directory })
    }

    /// Starts it when its data are made.
    fn serve(mut self, interrupt: &Interrupt) -> Result<Server> {
        let path = self.directory.path();
        while let Some(initializing) = &mut self.initializing {
            interrupt.check()?;
            match initializing.ended()? {
                None => thread::sleep(Duration::from_millis(5)),
                Some(status) if status.success() => self.initializing = None,
                Some(status) => {
                    let name = self.kind.name;
                    return Err(format!("{name} cannot make data: {status}\n{}", tail(path)).into());
                }
            }
        }
        let Self { kind, mut recipe, directory, .. } = self;
        let process = spawn(&mut recipe.serve, directory.path(), recipe.stop)?;
        let (version, url) = (kind.name.into(), recipe.url.clone());
        Ok(Server { version, url, kind, recipe, is_kept_down: false, process, directory })
    }
}

fn spawn(command: &mut Command, directory: &Path, stop: Signal) -> Result<Process> {
    let log = File::options().create(true).append(true).open(directory.join("log"))?;
    command.stdin(Stdio::null()).stdout(log.try_clone()?).stderr(log);
    Ok(Process::spawn_group(command, stop)?)
}

/// The last lines of a server's log.
fn tail(directory: &Path) -> String {
    let log = fs::read_to_string(directory.join("log")).unwrap_or_default();
    let lines: Vec<&str> = log.lines().collect();
    lines[lines.len().saturating_sub(10)..].join("\n")
}

impl Server {
    /// Its directory, which holds its data in `data`.
    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// Its process id.
    pub fn pid(&self) -> Pid {
        self.process.pid()
    }

    /// How its process ended, if it did.
    pub fn ended(&mut self) -> Result<Option<ExitStatus>> {
        Ok(self.process.ended()?)
    }

    /// Starts a server that has ended, with the data that it left on disk, and returns when it
    /// answers. Must be called on the thread that first started it.
    pub fn restart(&mut self) -> Result<()> {
        self.process = Process::spawn_group(&mut self.recipe.serve, self.recipe.stop)?;
        self.first_answer(&Interrupt::default()).map(drop)
    }

    /// Copies its data, as they are after a crash. Must be called on the thread that started it.
    pub fn back_up(&mut self) -> Result<()> {
        self.crash()?;
        self.copy("data", "backup")?;
        self.restart()
    }

    /// Crashes it, and starts it again with the data of the [backup](Self::back_up) instead of its
    /// own. Must be called on the thread that started it.
    pub fn restore(&mut self) -> Result<()> {
        self.crash()?;
        fs::remove_dir_all(self.directory.path().join("data"))?;
        self.copy("backup", "data")?;
        self.restart()
    }

    /// Stops it at once, without a last checkpoint.
    pub fn crash(&mut self) -> Result<()> {
        self.end_by(self.recipe.stop)
    }

    fn end_by(&mut self, signal: Signal) -> Result<()> {
        kill_process(self.pid(), signal)?;
        let until = Instant::now() + READY_WITHIN;
        while self.ended()?.is_none() {
            if Instant::now() > until {
                return Err(format!("{} does not end", self.url).into());
            }
            thread::sleep(Duration::from_millis(20));
        }
        // An error means that it has left no helper behind.
        let _ = kill_process_group(self.pid(), Signal::KILL);
        Ok(())
    }

    /// Returns how its process has ended, if it has without being asked.
    fn do_as_asked(&mut self) -> Result<Option<ExitStatus>> {
        for wish in [CRASH, KILL, STOP, START] {
            let file = self.directory().join(wish);
            if !file.exists() {
                continue;
            }
            match wish {
                CRASH => self.crash().and_then(|()| self.restart())?,
                KILL => self.crash()?,
                STOP => self.end_by(Signal::TERM)?,
                _ => self.restart()?,
            }
            self.is_kept_down = matches!(wish, KILL | STOP);
            fs::remove_file(file)?;
        }
        Ok(self.ended()?.filter(|_| !self.is_kept_down))
    }

    fn copy(&self, from: &str, to: &str) -> Result<()> {
        let directory = self.directory.path();
        let mut copy = handfast_testkit::system_command("cp");
        output(copy.arg("-a").arg(directory.join(from)).arg(directory.join(to))).map(drop)
    }

    /// Waits for its first answer, and stores the version.
    fn answering(mut self, interrupt: &Interrupt) -> Result<Self> {
        let version = self.first_answer(interrupt)?;
        self.version = format!("{} {version}", self.kind.name);
        Ok(self)
    }

    /// Repeats the question until the server answers, and returns its version.
    fn first_answer(&mut self, interrupt: &Interrupt) -> Result<String> {
        let until = Instant::now() + READY_WITHIN;
        loop {
            interrupt.check()?;
            let failed = match (self.recipe.ask)() {
                Ok(version) => return Ok(version),
                Err(error) => error,
            };
            let ended = self.process.ended()?;
            if ended.is_some() || Instant::now() > until {
                let what = ended.map_or("does not answer".into(), |status| status.to_string());
                let log = tail(self.directory.path());
                return Err(format!("{}: {what}; {failed}\n{log}", self.url).into());
            }
            thread::sleep(Duration::from_millis(20));
        }
    }
}
