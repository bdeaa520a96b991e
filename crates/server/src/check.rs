//! Finds the errors that a node would find at its start, before it connects or writes.

use std::{io::ErrorKind, path::Path};

use handfast_log::LogError;
use handfast_node::config::{Checked, ClusterConfig, Config, TlsFiles, Unusable};
use handfast_participants::{http::host_name, tls};
use handfast_postgres::Store;
use rustix::fs::{Access, access};

use crate::{
    cluster::{ClusterError, place, store_settings},
    http::listen::{CertificateError, read_pair},
};

/// Checks the settings and the files that they name. Opens no port, no connection and no data
/// directory, so it can run beside a node. Must run inside tokio.
pub fn check(
    file: Option<&Path>,
    env: impl Iterator<Item = (String, String)>,
    flags: &[(String, String)],
) -> Checked {
    Config::check(file, env, flags, |config, cluster| {
        let mut found = Vec::from_iter(config.tls.as_ref().and_then(of_certificate));
        match cluster {
            Some(cluster) => found.extend(of_cluster(config, cluster)),
            None => {
                found.extend(of_directory(&config.data_dir).map(|why| ("data_dir".into(), why)))
            }
        }
        found
    })
}

fn of_certificate(files: &TlsFiles) -> Option<Unusable> {
    let error = read_pair(files).err()?;
    let is_key = matches!(error, CertificateError::Key(_));
    Some((if is_key { "tls.key_file" } else { "tls.cert_file" }.into(), error.to_string()))
}

fn of_cluster(config: &Config, cluster: &ClusterConfig) -> Vec<Unusable> {
    let mut found = Vec::new();
    if let Err(why) = tls::trusting(cluster.ca_file.as_deref()) {
        found.push(("tls.ca_file".into(), why));
    }
    if cluster.advertise.is_none()
        && let Err(ClusterError::Setting { key, problem }) = place(config.listen, &host_name())
    {
        found.push((key.into(), problem));
    }
    match Store::check_settings(&store_settings(&cluster.store)) {
        Ok(_) => {}
        Err(LogError::Unusable { cause, .. }) => found.push(("store.url".into(), cause)),
        Err(other) => found.push(("store.url".into(), other.to_string())),
    }
    found
}

/// Why a data directory can be neither used nor made.
fn of_directory(directory: &Path) -> Option<String> {
    let named = directory.ancestors().filter(|path| !path.as_os_str().is_empty());
    for path in named.chain([Path::new(".")]) {
        let shown = path.display();
        match path.metadata() {
            Err(e) if matches!(e.kind(), ErrorKind::NotFound | ErrorKind::NotADirectory) => {}
            Err(error) => return Some(format!("{shown} cannot be reached: {error}")),
            Ok(found) if !found.is_dir() => return Some(format!("{shown} is not a directory")),
            Ok(_) => {
                let refused = access(path, Access::WRITE_OK | Access::EXEC_OK).err()?;
                return Some(format!("this user cannot write in {shown}: {refused}"));
            }
        }
    }
    None
}
