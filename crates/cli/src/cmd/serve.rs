//! `handfast serve`: runs a node.

use std::fmt::Display;

use handfast_server::{
    cluster::{self, ClusterError},
    config::Config,
};

use crate::{
    args::Serve,
    exit::{Exit, Failure},
};

pub async fn run(args: Serve) -> Result<Exit, Failure> {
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
    let (config, cluster) =
        Config::load_with_store(args.config.as_deref(), super::settings(), &flags)
            .map_err(|e| Failure::new(Exit::Usage, e.to_string()))?;
    handfast_server::logging::start(&config);
    let stop = super::stop_signal()?;
    let failed =
        |exit, error: &dyn Display| Failure::new(exit, format!("failed to serve: {error}"));
    match cluster {
        None => handfast_server::serve(config, stop).await.map_err(|e| failed(Exit::No, &e))?,
        Some(cluster) => cluster::serve(config, cluster, stop).await.map_err(|e| match e {
            ClusterError::Setting { .. } => failed(Exit::Usage, &e),
            _ => failed(Exit::No, &e),
        })?,
    }
    Ok(Exit::Ok)
}
