//! What your deployment would do: it sets things up, and restarts a process that is killed.

use std::{
    env, fs, net::TcpListener, os::unix::process::ExitStatusExt as _, path::Path, time::Duration,
};

use futures_util::future::try_join_all;
use handfast_brokers::{Settings, Start};
use handfast_client::Handfast;
use tokio::{
    process::Command,
    signal::unix::{SignalKind, signal},
};

use crate::service::{Result, Service, destination};

const SIGKILL: i32 = 9;
/// The name under which the node reads the broker: `handfast-CLUSTER-SUBSCRIPTION`.
const NODE_READS_AS: &str = "handfast-shop-events";

/// Runs the node and the services until SIGINT or SIGTERM comes.
pub async fn up(
    services: &[Service],
    directory: &Path,
    port: u16,
    broker: Option<&str>,
) -> Result<()> {
    let (mut int, mut term) = (signal(SignalKind::interrupt())?, signal(SignalKind::terminate())?);
    let address = format!("127.0.0.1:{port}");
    TcpListener::bind(&address).map_err(|error| format!("{address}: {error}; use --port"))?;
    fs::create_dir_all(directory)?;
    let mut node = handfast(directory);
    node.args(["serve", "--data-dir", "node", "--listen", &address, "--set", "cluster=shop"]);
    if let Some(url) = broker {
        fs::write(directory.join("broker.toml"), prepare(url, services).await?)?;
        node.args(["--config", "broker.toml"]).env("HANDFAST_RESOURCES_BUS_URL", url);
    }
    let mut processes = vec![keep_running("node", node, directory)];
    for service in services {
        service.database(directory)?;
        let mut command = Command::new(env::current_exe()?);
        command.args(["serve", service.name, "--port", &port.to_string(), "--data"]).arg(directory);
        command.envs(broker.map(|url| ("SHOP_BROKER", url)));
        processes.push(keep_running(service.name, command, directory));
    }
    let running = async { tokio::try_join!(try_join_all(processes), store_flow(directory, port)) };
    let ended = tokio::select! {
        biased;
        _ = int.recv() => Ok(()),
        _ = term.recv() => Ok(()),
        ended = running => ended.map(drop),
    };
    for name in services.iter().map(|service| service.name).chain(["node"]) {
        // A process that has ended by itself has no such file.
        let _ = fs::remove_file(directory.join(name).with_extension("pid"));
    }
    ended
}

/// The program `handfast`, without the settings of your own node.
fn handfast(directory: &Path) -> Command {
    let program = env::var_os("HANDFAST_BINARY").and_then(|path| std::path::absolute(path).ok());
    let mut command = Command::new(program.unwrap_or("handfast".into()));
    let others = env::vars_os().filter(|(name, _)| !name.to_string_lossy().starts_with("HANDFAST"));
    command.env_clear().envs(others).current_dir(directory);
    command
}

/// Creates the destination at the broker, and returns the node's settings for it.
async fn prepare(url: &str, services: &[Service]) -> Result<String> {
    let broker = handfast_brokers::open(Settings::new(url))?;
    let to = destination(&*broker);
    broker.create(to).await?;
    if broker.kind() == "rabbitmq" {
        // A queue gets only what is published after it is bound, so bind all before any order.
        for name in services.iter().map(|service| service.name).chain([NODE_READS_AS]) {
            broker.subscribe(to, name, Start::Oldest).await?;
        }
    }
    broker.close().await;
    Ok(include_str!("../broker.toml").replace("\"orders\"", &format!("\"{to}\"")))
}

async fn store_flow(directory: &Path, port: u16) -> Result<()> {
    let url = format!("http://127.0.0.1:{port}");
    let hf = Handfast::builder(&url).build()?;
    while hf.ready().await.is_err() {
        tokio::time::sleep(Duration::from_millis(50)).await;
    }
    fs::write(directory.join("flow.yaml"), include_str!("../flow.yaml"))?;
    let mut apply = handfast(directory);
    apply.args(["flow", "apply", "flow.yaml"]).env("HANDFAST_SERVER", &url);
    if !apply.status().await?.success() {
        return Err("the flow is not stored".into());
    }
    println!("ready at {url}");
    Ok(())
}

/// Its output goes to `NAME.log`, and its process id to `NAME.pid`.
async fn keep_running(name: &str, mut command: Command, directory: &Path) -> Result<()> {
    let [log, pid] = ["log", "pid"].map(|ending| directory.join(name).with_extension(ending));
    let output = fs::File::options().create(true).append(true).open(&log)?;
    command.stdout(output.try_clone()?).stderr(output).kill_on_drop(true);
    loop {
        let program = command.as_std().get_program().display().to_string();
        let mut child = command.spawn().map_err(|error| format!("{program}: {error}"))?;
        fs::write(&pid, format!("{}\n", child.id().ok_or("it has no process id")?))?;
        let status = child.wait().await?;
        fs::remove_file(&pid)?;
        if status.signal() != Some(SIGKILL) {
            return Err(format!("{name} has ended ({status}): see {}", log.display()).into());
        }
        println!("{name} was killed, and starts again");
    }
}
