//! The command line of `handfast proxy`.

use std::path::PathBuf;

use clap::Args;

#[derive(Args)]
pub struct Proxy {
    /// The address of the service, such as http://127.0.0.1:8080.
    #[arg(long, value_name = "URL")]
    pub upstream: String,
    /// A header that identifies the caller and stays the same in a retry, such as x-api-key or
    /// cookie:session; or `nobody`, for one shared set of keys. May be repeated. Required, unless
    /// --config names the callers.
    #[arg(long, value_name = "HEADER", value_delimiter = ',')]
    pub caller: Vec<String>,
    /// The address to listen on.
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "127.0.0.1:8081")]
    pub listen: String,
    /// The directory of the keys, with the responses: ./handfast-keys by default. Each proxy needs
    /// its own. Large requests wait there, too; with --server, in the system's temporary directory.
    #[arg(long, value_name = "DIR")]
    pub data_dir: Option<PathBuf>,
    /// A TOML file of rules: the requests that need a key, and how to compare callers and requests.
    #[arg(long, value_name = "FILE")]
    pub config: Option<PathBuf>,
    /// Keep the keys at this node instead, so that several proxies of one service can share them.
    /// For a cluster, list its nodes with commas between them.
    #[arg(long, value_name = "URL", requires = "scope")]
    pub server: Option<String>,
    /// The name of the service at the node. Keys of different scopes are different keys.
    #[arg(long, value_name = "NAME", requires = "server")]
    pub scope: Option<String>,
    /// A file with the token for the node; HANDFAST_TOKEN can hold the token itself.
    #[arg(long, value_name = "FILE", env = "HANDFAST_TOKEN_FILE")]
    pub token_file: Option<PathBuf>,
    /// A PEM file of the certificate authorities for the node, instead of the public ones.
    #[arg(long, value_name = "FILE", env = "HANDFAST_CA_FILE")]
    pub ca_file: Option<PathBuf>,
    /// A PEM file of the certificate authorities for the service, instead of the public ones.
    #[arg(long, value_name = "FILE")]
    pub upstream_ca_file: Option<PathBuf>,
    /// The certificate and its chain, in PEM. The proxy then speaks HTTPS.
    #[arg(long, value_name = "FILE", requires = "tls_key_file")]
    pub tls_cert_file: Option<PathBuf>,
    /// The private key of the certificate, in PEM.
    #[arg(long, value_name = "FILE", requires = "tls_cert_file")]
    pub tls_key_file: Option<PathBuf>,
    /// The address for operators: `handfast key`, /metrics and /healthz. Only on loopback.
    #[arg(long, value_name = "ADDRESS:PORT", default_value = "127.0.0.1:7600")]
    pub admin: String,
    /// Pass all requests on as they come, to measure what the keys cost.
    #[arg(long, hide = true)]
    pub without_keys: bool,
}
