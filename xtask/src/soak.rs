//! The task `soak`: a real cluster under load and faults, and then a check of all that it has said
//! and done. It knows the product only by its program, its HTTP API, and what arrives elsewhere.

mod check;
mod faults;
mod history;
mod http;
mod load;
mod network;
mod nodes;
mod random;
mod report;
mod service;
mod truth;
mod world;

use std::{
    fs,
    path::{Path, PathBuf},
    sync::atomic::Ordering,
    thread,
    time::{Duration, Instant, SystemTime, UNIX_EPOCH},
};

use xtask::{
    Result,
    install::{Needs, install},
    process::{Interrupt, follow},
};

use self::{faults::Faults, load::Load, nodes::Nodes, world::World};
use crate::repo;

/// What it needs beside the servers.
pub const NEEDS: Needs =
    Needs { programs: &["ip", "faketime"], packages: &["iproute2", "faketime"] };

const BUILD_WITHIN: Duration = Duration::from_secs(60 * 60);
/// The longest wait for anything that a healthy cluster must do.
const PATIENCE: Duration = Duration::from_secs(90);

/// Options of the task.
#[derive(clap::Args)]
pub struct Options {
    /// How long the load runs. A fault that has begun, and an upgrade, run to their end.
    #[arg(long, default_value_t = 120)]
    seconds: u64,
    /// Chooses the faults, the clocks and the work; a new one by default.
    #[arg(long)]
    seed: Option<u64>,
    /// Pieces of work that begin in a second.
    #[arg(long, default_value_t = 20, value_parser = clap::value_parser!(u32).range(1..=1000))]
    rate: u32,
    /// A `handfast` to test instead of the one that is built.
    #[arg(long)]
    binary: Option<PathBuf>,
    /// An older `handfast` to begin with; the nodes are upgraded one by one under load.
    #[arg(long)]
    from: Option<PathBuf>,
    /// Leave out `handfast cluster spread`, so that the owner does all the work.
    #[arg(long)]
    no_spread: bool,
    /// Let the nodes forget a finished transaction after so many seconds. Below a minute, that
    /// takes a program with the feature `kill-points`.
    #[arg(long, value_name = "SECONDS")]
    retention: Option<u64>,
    /// This process is in the new network namespace.
    #[arg(long, hide = true, requires = "binary")]
    inside: bool,
}

/// Runs the task.
pub fn run(options: &Options) -> Result<()> {
    let binary = options.binary.clone().map_or_else(build, Ok)?;
    if !options.inside {
        // Nothing can be installed from inside.
        install(&world::KINDS.iter().map(|kind| kind.needs).chain([NEEDS]).collect::<Vec<_>>())?;
        let built = options.binary.is_none().then(|| format!("--binary={}", binary.display()));
        return network::run_again_inside(built.into_iter().chain(["--inside".into()]));
    }
    let new_seed = SystemTime::now().duration_since(UNIX_EPOCH)?.subsec_nanos().into();
    let seed = options.seed.unwrap_or(new_seed);
    let directory = tempfile::Builder::new().prefix("handfast-soak-").tempdir()?.keep();
    println!("seed {seed}; logs in {}", directory.display());
    let interrupt = Interrupt::listen()?;
    network::make_hub()?;
    let world = World::start(&interrupt)?;
    match soak(options, &binary, seed, &world, &directory, &interrupt) {
        Ok(()) => Ok(fs::remove_dir_all(directory)?),
        Err(error) => {
            world.keep_logs(&directory)?;
            Err(format!("{error}\nseed {seed}; the logs are in {}", directory.display()).into())
        }
    }
}

fn build() -> Result<PathBuf> {
    let mut build = repo::cargo();
    build.args(["build", "--package=handfast-cli", "--features=kill-points"]);
    let show = |_, line: &str| eprintln!("{line}");
    if !follow(&mut build, &Interrupt::listen()?, BUILD_WITHIN, show)?.success() {
        return Err("handfast does not build".into());
    }
    Ok(repo::target_directory()?.join("debug/handfast"))
}

fn soak(
    options: &Options,
    binary: &Path,
    seed: u64,
    world: &World,
    directory: &Path,
    interrupt: &Interrupt,
) -> Result<()> {
    let load = Load::new(seed, options.retention.map(Duration::from_secs));
    let first = options.from.as_deref().unwrap_or(binary);
    let nodes = Nodes::start(world, &load, first, directory, interrupt)?;
    load.define_saga()?;
    let mut faults = Faults::new(nodes, &load, seed, interrupt);
    if options.from.is_none() && !options.no_spread {
        faults.nodes.spread()?;
    }
    let until = Instant::now() + Duration::from_secs(options.seconds);
    // The faults stay on this thread, because the nodes end with the thread that started them.
    let ran = thread::scope(|scope| {
        scope.spawn(|| load.run(options.rate));
        let upgraded = match options.from {
            Some(_) => faults.upgrade(binary, !options.no_spread),
            None => Ok(()),
        };
        let ran = upgraded.and_then(|()| faults.run(until));
        load.stop.store(true, Ordering::SeqCst);
        ran
    });
    let works = std::mem::take(&mut *load.works.lock());
    report::write_history(&directory.join("history"), &works, &faults.windows)?;
    println!("\n{}", report::counts(&works, &faults.windows));
    ran?;
    let truth = truth::gather(world, &load, &works, interrupt)?;
    faults.nodes.check_alive()?;
    let findings = check::all(&works, &faults.windows, &truth);
    if findings.is_empty() {
        println!("passed: {} pieces of work, {} events", works.len(), faults.windows.len());
        return Ok(());
    }
    fs::write(directory.join("findings"), findings.join("\n") + "\n")?;
    let first = findings[..findings.len().min(20)].join("\n");
    Err(format!("{} findings:\n{first}", findings.len()).into())
}

/// Repeats `look` until it succeeds, or fails with its last error.
fn wait_for<T>(interrupt: &Interrupt, mut look: impl FnMut() -> Result<T>) -> Result<T> {
    let until = Instant::now() + PATIENCE;
    loop {
        interrupt.check()?;
        match look() {
            Ok(found) => return Ok(found),
            Err(error) if Instant::now() > until => {
                return Err(format!("after {} s: {error}", PATIENCE.as_secs()).into());
            }
            Err(_) => thread::sleep(Duration::from_millis(200)),
        }
    }
}
