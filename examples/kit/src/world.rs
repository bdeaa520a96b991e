//! The node and the services of an example, in a directory of their own.

use std::{ffi::OsString, fmt::Write as _, path::Path, time::Duration};

use handfast_server::Config;
use tempfile::TempDir;
use tokio::task::JoinSet;

use crate::{
    Options, Process, Role, ServiceArgs, fresh_name,
    process::{free_ports, wait_until_ready},
};

const STARTS: usize = 5;
const READY_WITHIN: Duration = Duration::from_secs(30);
/// The largest number of services in an example.
const ROLES_MAX: usize = 4;

/// What is to be started.
pub struct Setup {
    /// The word for the requests, such as `orders`.
    pub what: &'static str,
    /// The services, at most four.
    pub roles: &'static [Role],
    /// Other resources: name and address, which may hold a password.
    pub resources: Vec<(&'static str, String)>,
}

/// The arguments with which this program starts a node or a service.
pub struct Words {
    /// The arguments before the file with the node's settings.
    pub node: &'static [&'static str],
    /// The arguments before those of [`ServiceArgs`].
    pub service: &'static [&'static str],
}

/// The node and the services.
pub struct World {
    /// Declared first, so that all processes have ended when the directory is removed.
    running: Running,
    url: String,
    directory: TempDir,
}

enum Running {
    /// The node, then the services.
    Apart(Vec<Process>),
    Together(JoinSet<()>),
}

impl World {
    /// Starts them, and waits until they are ready.
    pub async fn start(setup: &Setup, words: &Words, options: &Options) -> Result<Self, String> {
        let mut why = String::new();
        for _ in 0..STARTS {
            // Another process may take a port after it was chosen and before it is used. Then
            // choose others.
            let ports = free_ports()?;
            let is_taken = |port| std::net::TcpListener::bind(("127.0.0.1", port)).is_err();
            match Self::start_once(setup, ports, words, options).await {
                Err(e) if ports.into_iter().any(is_taken) => why = e,
                started => return started,
            }
        }
        Err(why)
    }

    async fn start_once(
        setup: &Setup,
        [port, ports @ ..]: [u16; ROLES_MAX + 1],
        words: &Words,
        options: &Options,
    ) -> Result<Self, String> {
        let prefix = format!("handfast-{}-", setup.what);
        let directory = tempfile::Builder::new().prefix(&prefix).tempdir();
        let directory = directory.map_err(|e| format!("failed to make a directory: {e}"))?;
        let path = directory.path();

        let config = path.join("node.toml");
        std::fs::write(&config, settings(setup, path, port, ports))
            .map_err(|e| format!("failed to write settings: {e}"))?;
        let url = format!("http://127.0.0.1:{port}");
        let services = setup.roles.iter().zip(ports).map(|(role, port)| ServiceArgs {
            role: role.name.into(),
            listen: format!("127.0.0.1:{port}"),
            data: path.join(role.name).with_extension("db"),
            flaky: options.flaky,
            slow: options.slow,
        });
        let running = match options.together {
            true => together(&config, services, setup.roles, &url).await?,
            false => apart(words, &config, services, path, &url).await?,
        };
        Ok(Self { running, url, directory })
    }

    pub fn url(&self) -> &str {
        &self.url
    }

    pub fn directory(&self) -> &Path {
        self.directory.path()
    }

    /// The processes of the node and the services; none if they run in this process.
    pub fn processes(&mut self) -> &mut [Process] {
        match &mut self.running {
            Running::Apart(processes) => processes,
            Running::Together(_) => &mut [],
        }
    }

    /// Stops everything. Then removes it, or returns what is kept and where.
    pub async fn end(mut self, keep: bool) -> Option<String> {
        match &mut self.running {
            Running::Apart(processes) => {
                for process in processes {
                    process.kill().await;
                }
            }
            Running::Together(tasks) => tasks.shutdown().await,
        }
        if keep {
            // The directory stays, and this file may hold passwords.
            let _ = std::fs::remove_file(self.directory().join("node.toml"));
        }
        keep.then(|| format!("kept: {}", self.directory.keep().display()))
    }
}

/// The node's settings: each service is a resource.
fn settings(setup: &Setup, directory: &Path, port: u16, ports: [u16; ROLES_MAX]) -> String {
    // The debug format of a string is also a string in TOML.
    let (data, cluster) = (directory.join("node"), fresh_name());
    let mut text =
        format!("data_dir = {data:?}\nlisten = \"127.0.0.1:{port}\"\ncluster = \"{cluster}\"\n");
    let service =
        |(role, port): (&Role, u16)| (role.name, format!("service+http://127.0.0.1:{port}"));
    let services = setup.roles.iter().zip(ports).map(service);
    for (name, url) in services.chain(setup.resources.iter().cloned()) {
        let _ = write!(text, "\n[resources.{name}]\nurl = {url:?}\n");
    }
    text
}

async fn together(
    config: &Path,
    services: impl Iterator<Item = ServiceArgs>,
    roles: &'static [Role],
    url: &str,
) -> Result<Running, String> {
    let mut tasks = JoinSet::new();
    for service in services {
        let url = format!("http://{}", service.listen);
        tasks.spawn(say(service.serve(roles)));
        // The service must be ready before the node looks for it and finds that it is down.
        wait_until_ready(&url, READY_WITHIN).await?;
    }
    let config = Config::load(Some(config), std::iter::empty(), &[]).map_err(|e| e.to_string())?;
    let node = handfast_server::serve(config, std::future::pending());
    tasks.spawn(say(async { node.await.map_err(|e| e.to_string()) }));
    wait_until_ready(url, READY_WITHIN).await?;
    Ok(Running::Together(tasks))
}

/// Prints the error of a task that ends by itself.
async fn say(ends: impl Future<Output = Result<(), String>>) {
    if let Err(why) = ends.await {
        eprintln!("error: {why}");
    }
}

async fn apart(
    words: &Words,
    config: &Path,
    services: impl Iterator<Item = ServiceArgs>,
    directory: &Path,
    url: &str,
) -> Result<Running, String> {
    let mut args: Vec<OsString> = words.node.iter().map(Into::into).collect();
    args.push(config.into());
    let (name, log) = ("the node".into(), directory.join("node.log"));
    let node = Process { name, args, url: url.into(), log, child: None };
    let services = services.map(|service| process(words, service, directory));
    let mut processes: Vec<Process> = std::iter::once(node).chain(services).collect();
    for process in processes.iter_mut().rev() {
        process.start().await?;
    }
    Ok(Running::Apart(processes))
}

fn process(words: &Words, service: ServiceArgs, directory: &Path) -> Process {
    let ServiceArgs { role, listen, data, flaky, slow } = service;
    let url = format!("http://{listen}");
    let mut args: Vec<OsString> = words.service.iter().map(Into::into).collect();
    args.push(role.clone().into());
    let mut flag = |flag: &str, value: OsString| args.extend([flag.into(), value]);
    flag("--listen", listen.into());
    flag("--data", data.into());
    flag("--flaky", flaky.to_string().into());
    flag("--slow", slow.to_string().into());
    let log = directory.join(&role).with_extension("log");
    Process { name: role, args, url, log, child: None }
}
