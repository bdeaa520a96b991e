//! Keeps `serve --dev` away from the data and the callers of a real node.

use std::{
    fs::{self, DirBuilder},
    io::ErrorKind,
    os::unix::fs::DirBuilderExt as _,
    path::Path,
};

use handfast_node::config::Loaded;

use crate::exit::{Exit, Failure};

/// The empty file in a data directory that `--dev` has made.
const MARKER: &str = "development";

/// Fails with `exit` unless these settings are fit for development. It changes nothing.
pub fn check(Loaded { config, cluster, .. }: &Loaded, exit: Exit) -> Result<(), Failure> {
    if cluster.is_some() {
        return Err(Failure::new(exit, "--dev cannot use a store, and `store.url` is set")
            .cure("use --data-dir instead, or leave out --dev"));
    }
    if !config.listen.ip().is_loopback() {
        let cause = format!("--dev listens only on loopback, and `listen` is {}", config.listen);
        return Err(Failure::new(exit, cause).cure("use --listen 127.0.0.1:7400"));
    }
    let directory = config.data_dir.display();
    let is_empty = match fs::read_dir(&config.data_dir) {
        Ok(mut entries) => entries.next().is_none(),
        Err(error) if error.kind() == ErrorKind::NotFound => true,
        Err(error) => {
            return Err(Failure::new(exit, format!("failed to read {directory}: {error}")));
        }
    };
    if !is_empty && !config.data_dir.join(MARKER).is_file() {
        let cause = format!("the data directory {directory} was not made with --dev");
        return Err(Failure::new(exit, cause).cure("name a new or empty one with --data-dir"));
    }
    Ok(())
}

/// Marks the directory before the node writes there, so that a start that fails can be repeated.
pub fn mark(directory: &Path) -> Result<(), Failure> {
    let made = DirBuilder::new().recursive(true).mode(0o700).create(directory);
    made.and_then(|()| fs::write(directory.join(MARKER), "")).map_err(|error| {
        Failure::new(Exit::No, format!("failed to write in {}: {error}", directory.display()))
    })
}
