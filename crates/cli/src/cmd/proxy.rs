//! `handfast proxy`: idempotency keys for any HTTP service.

use std::time::Duration;

use handfast_node::config::warn_if_open;
use handfast_server::{
    http::listen::ListenError,
    proxy::{KeysAt, Proxy, ProxyConfig, ProxyError, Settings},
};

use super::shard;
use crate::{
    args,
    exit::{Exit, Failure},
};

const DATA_DIR: &str = "./handfast-keys";
/// How long a request may wait for the node that keeps the keys.
const NODE_PATIENCE: Duration = Duration::from_secs(5);

pub async fn run(args: args::Proxy) -> Result<Exit, Failure> {
    super::start_logging()?;
    args.tls_key_file.iter().for_each(|file| warn_if_open(file));
    let keys = keys(&args)?;
    let settings = args.config.as_deref().map(|file| Settings::read(file, &keys)).transpose();
    let mut settings = settings.map_err(|why| Failure::new(Exit::Usage, why))?.unwrap_or_default();
    if !args.caller.is_empty() {
        settings.caller = args.caller;
    }
    let config = ProxyConfig {
        listen: shard::address(&args.listen)?,
        admin: shard::address(&args.admin)?,
        keys,
        data_dir: args.data_dir.unwrap_or_else(|| match args.server {
            Some(_) => std::env::temp_dir(),
            None => DATA_DIR.into(),
        }),
        upstream: args.upstream,
        ca_file: args.upstream_ca_file,
        tls: args.tls_cert_file.zip(args.tls_key_file).map(shard::files),
        settings,
    };
    let stop = super::stop_signal()?;
    let admin = config.admin;
    let failed = |error| match error {
        // The listener does not know which flag its address came from.
        ProxyError::Listen(ListenError::Bind { address, .. }) if address == admin => {
            let why = error.to_string().replace("--listen", "--admin");
            Failure::new(Exit::No, format!("failed to serve: {why}"))
        }
        ProxyError::Config(why) => Failure::new(Exit::Usage, why),
        error => Failure::new(Exit::No, format!("failed to serve: {error}")),
    };
    let proxy = Proxy::open(config).await.map_err(failed)?;
    proxy.serve(stop).await.map_err(failed)?;
    Ok(Exit::Ok)
}

fn keys(args: &args::Proxy) -> Result<KeysAt, Failure> {
    let (token_file, ca_file) = (args.token_file.clone(), args.ca_file.clone());
    match (&args.server, &args.scope) {
        _ if args.without_keys => Ok(KeysAt::Nowhere),
        (Some(server), Some(scope)) => {
            let node = args::Node { server: server.clone(), token_file, ca_file };
            let node = super::client(&node)?.with_timeout(NODE_PATIENCE);
            Ok(KeysAt::Node(node, scope.clone()))
        }
        _ => Ok(KeysAt::Own),
    }
}
