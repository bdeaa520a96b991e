//! `handfast serve`: runs a node.

pub mod development;

use std::fmt::Display;

use handfast_node::config::Source;
use handfast_server::{
    Reloader,
    cluster::{self, ClusterError},
    serve_for_development, serve_reloading,
};
use tokio::signal::unix::{SignalKind, signal};

use crate::{
    args::Serve,
    exit::{Exit, Failure},
};

/// The settings that the command line gives.
pub fn flags(args: Serve) -> Result<Vec<(String, String)>, Failure> {
    let mut flags = Vec::new();
    if args.test_clock {
        flags.push(("test_clock".into(), "true".into()));
    }
    if let Some(directory) = args.data_dir {
        flags.push(("data_dir".into(), directory.to_string_lossy().into_owned()));
    }
    flags.extend(args.store.map(|url| ("store.url".into(), url)));
    if let Some(listen) = args.listen {
        flags.push(("listen".into(), listen));
    }
    for resource in args.resource {
        let (name, url) = resource.parts("--resource")?;
        flags.push((format!("resources.{name}.url"), url));
    }
    for setting in args.set {
        flags.push(setting.parts("--set")?);
    }
    Ok(flags)
}

pub async fn run(args: Serve) -> Result<Exit, Failure> {
    handfast_server::set_commit(env!("BUILT_FROM"));
    let file = args.config.clone();
    let is_development = args.dev;
    let flags = flags(args)?;
    let source = Source::new(file, super::settings(), flags);
    let loaded = source.load().map_err(|e| Failure::new(Exit::Usage, e.to_string()))?;
    if is_development {
        development::check(&loaded, Exit::Usage)?;
        development::mark(&loaded.config.data_dir)?;
    }
    handfast_server::logging::start(&loaded.config);
    let cluster = loaded.cluster.clone();
    let reloader = Reloader::new(source, loaded);
    reload_on_hangup(reloader.clone())?;
    let stop = super::stop_signal()?;
    let failed =
        |exit, error: &dyn Display| Failure::new(exit, format!("failed to serve: {error}"));
    match cluster {
        None if is_development => {
            serve_for_development(reloader, stop).await.map_err(|e| failed(Exit::No, &e))?
        }
        None => serve_reloading(reloader, stop).await.map_err(|e| failed(Exit::No, &e))?,
        Some(cluster) => {
            cluster::serve_reloading(reloader, cluster, stop).await.map_err(|e| match e {
                ClusterError::Setting { .. } => failed(Exit::Usage, &e),
                _ => failed(Exit::No, &e),
            })?
        }
    }
    Ok(Exit::Ok)
}

fn reload_on_hangup(reloader: Reloader) -> Result<(), Failure> {
    let mut hangups = signal(SignalKind::hangup())
        .map_err(|e| Failure::new(Exit::No, format!("failed to listen for signals: {e}")))?;
    tokio::spawn(async move {
        while hangups.recv().await.is_some() {
            reloader.reload_by("SIGHUP").await;
        }
    });
    Ok(())
}
