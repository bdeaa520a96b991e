//! The `handfast` command.

mod args;
mod cmd;
mod exit;
mod output;

use std::{panic::AssertUnwindSafe, process::ExitCode};

use crate::{
    args::{CheckCommand, Checks, Cli, Command},
    exit::{Exit, Failure},
    output::Output,
};

/// Transactions make many small allocations on several threads. There, the system's allocator takes
/// a sixth of the processor's time, and this one a third of that.
#[global_allocator]
static ALLOCATOR: mimalloc::MiMalloc = mimalloc::MiMalloc;

fn main() -> ExitCode {
    let cli = match Cli::read(&Vec::from_iter(std::env::args_os())) {
        Ok(cli) => cli,
        Err(e) => {
            let _ = e.print();
            return if e.use_stderr() { Exit::Usage } else { Exit::Ok }.into();
        }
    };
    let output = Output::new(cli.json);
    let ended = std::panic::catch_unwind(AssertUnwindSafe(|| run(cli.command, &output)));
    match ended {
        Ok(Ok(exit)) => exit.into(),
        Ok(Err(failure)) => {
            output.failure(&failure);
            failure.exit.into()
        }
        // The panic's message is on stderr already.
        Err(_) => Exit::Bug.into(),
    }
}

fn run(command: Command, output: &Output) -> Result<Exit, Failure> {
    let runtime = tokio::runtime::Builder::new_multi_thread()
        .enable_all()
        .build()
        .map_err(|e| Failure::new(Exit::No, format!("failed to start: {e}")))?;
    runtime.block_on(async {
        match command {
            Command::Serve(args) => cmd::serve::run(args).await,
            Command::Config(args) => cmd::config::run(args, output).await,
            Command::Init(args) => cmd::init::run(args, output),
            Command::Shard(args) => cmd::shard::run(args).await,
            #[cfg(feature = "demo")]
            Command::Demo(args) => cmd::demo::run(args, output).await,
            Command::Status(args) => cmd::status::run(args, output).await,
            Command::Workers(args) => cmd::workers::run(args, output).await,
            Command::Tx(args) => cmd::tx::run(args, output).await,
            Command::Cut(args) => cmd::cut::run(args, output).await,
            Command::Audit(args) => cmd::audit::run(args, output).await,
            Command::Search(args) => cmd::search::run(args, output).await,
            Command::Saga(args) => cmd::saga::run(args, output).await,
            Command::Lock(args) => cmd::lock::run(args, output).await,
            Command::Proxy(args) => cmd::proxy::run(args).await,
            Command::Key(args) => cmd::key::run(args, output).await,
            Command::Stream(args) => cmd::stream::run(args, output).await,
            Command::Group(args) => cmd::group::run(args, output).await,
            Command::Flow(args) => cmd::flow::run(args, output).await,
            Command::Schema(args) => cmd::schema::run(args, output).await,
            Command::Projection(args) => cmd::projection::run(args, output).await,
            Command::Subject(args) => cmd::subject::run(args, output).await,
            Command::Backup(args) => cmd::backup::run(args, output),
            Command::Restore(args) => cmd::backup::restore::run(args, output),
            Command::Loss(args) => cmd::loss::run(args, output).await,
            Command::Cluster(args) => cmd::cluster::run(args, output).await,
            Command::Store(args) => cmd::store::run(args, output),
            Command::Resource(args) => cmd::resource::run(args, output).await,
            #[cfg(feature = "demos")]
            Command::Sim(args) => cmd::sim::run(args, output),
            Command::Check(Checks { other: Some(CheckCommand::Service(args)), .. }) => {
                cmd::check_service::run(args, output).await
            }
            #[cfg(feature = "demos")]
            Command::Check(Checks { world, .. }) => {
                cmd::check::run(world.expect("clap wants what to check"), output)
            }
            #[cfg(feature = "demos")]
            Command::Lab(args) => cmd::lab::run(args, output),
            #[cfg(not(feature = "demos"))]
            Command::Check(_) => unreachable!("clap wants what to check"),
            Command::Tables { database } => Ok(cmd::tables::run(database, output)),
            Command::Outbox(args) => cmd::outbox::run(args, output).await,
            Command::Barrier(args) => cmd::barrier::run(args, output).await,
            Command::Completions { shell } => Ok(cmd::generate::completions(shell, output)),
            Command::Man { dir } => cmd::generate::man(&dir),
            Command::Reference => cmd::generate::reference(output),
        }
    })
}
