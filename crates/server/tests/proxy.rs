//! The proxy before real services on loopback.

mod browsers;
mod forward;
mod keys;
mod streams;
mod wire;

use std::net::SocketAddr;

use handfast_server::proxy::{KeysAt, Proxy, ProxyConfig, Settings};

/// A proxy without keys before the service at this address.
fn config(upstream: String, settings: Settings) -> ProxyConfig {
    let settings = Settings { caller: vec!["authorization".into(), "cookie".into()], ..settings };
    let free: SocketAddr = "127.0.0.1:0".parse().unwrap();
    ProxyConfig {
        upstream,
        ca_file: None,
        listen: free,
        tls: None,
        admin: free,
        keys: KeysAt::Nowhere,
        data_dir: std::env::temp_dir(),
        settings,
    }
}

/// Starts a proxy. It runs until the test ends.
async fn start(config: ProxyConfig) -> SocketAddr {
    let proxy = Proxy::open(config).await.unwrap();
    let [address, _] = proxy.addresses();
    tokio::spawn(proxy.serve(std::future::pending()));
    address
}

async fn before(upstream: String, settings: Settings) -> SocketAddr {
    start(config(upstream, settings)).await
}
