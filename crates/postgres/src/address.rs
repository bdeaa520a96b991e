//! The hosts of a store, each with all that a connection needs.

use std::{net::IpAddr, time::Duration};

use handfast_participants::{TlsMode, postgres_address, tls};
use tokio_postgres::{
    Config,
    config::{Host, SslMode},
};
use tokio_postgres_rustls::MakeRustlsConnect;

use crate::StoreSettings;

/// Most time between two probes on an idle connection.
const KEEPALIVE: Duration = Duration::from_secs(15);

/// The address of a store, as the driver takes it.
pub(crate) struct Address {
    /// One for each host, with its name for messages.
    pub hosts: Vec<(String, Config)>,
    pub tls: Option<MakeRustlsConnect>,
    /// Without secrets.
    pub location: String,
}

impl Address {
    /// The error says what is wrong, and quotes no value.
    pub(crate) fn new(settings: &StoreSettings) -> Result<Self, String> {
        let mode = settings.tls.unwrap_or_else(|| default_tls(&settings.url));
        let all = postgres_address(&settings.url, mode)?;
        let count = all.get_hosts().len().max(all.get_hostaddrs().len());
        if count == 0 {
            return Err("the address names no host".into());
        }
        let hosts: Vec<_> = (0..count).map(|index| one_host(&all, index, mode)).collect();
        let names: Vec<_> = hosts.iter().map(|(name, _)| name.as_str()).collect();
        let database = all.get_dbname().or(all.get_user()).unwrap_or_default();
        let (names, schema) = (names.join(","), settings.schema.escape_debug());
        let location = format!("the store postgres://{names}/{database} (schema {schema})");
        let tls = match mode {
            TlsMode::Off => None,
            _ => Some(MakeRustlsConnect::new(tls::for_store(mode, settings.ca_file.as_deref())?)),
        };
        Ok(Self { hosts, tls, location })
    }
}

/// Off only if every host is this machine.
fn default_tls(url: &str) -> TlsMode {
    // That fails, too, if the address asks for TLS.
    let parsed = postgres_address(url, TlsMode::Off);
    let is_here = |host: &Host| match host {
        Host::Tcp(name) => {
            name == "localhost" || name.parse().is_ok_and(|ip: IpAddr| ip.is_loopback())
        }
        Host::Unix(_) => true,
    };
    let is_here = |config: Config| {
        config.get_hosts().iter().all(is_here)
            && config.get_hostaddrs().iter().all(IpAddr::is_loopback)
    };
    if parsed.is_ok_and(is_here) { TlsMode::Off } else { TlsMode::Verify }
}

/// The driver would always begin with the first host, though that may be a former primary.
fn one_host(all: &Config, index: usize, mode: TlsMode) -> (String, Config) {
    let mut one = Config::new();
    let ports = all.get_ports();
    let port = ports.get(index).or(ports.first()).copied().unwrap_or(5432);
    let ip = all.get_hostaddrs().get(index);
    let name = match all.get_hosts().get(index) {
        Some(Host::Tcp(name)) => {
            one.host(name);
            if name.contains(':') { format!("[{name}]") } else { name.clone() }
        }
        Some(Host::Unix(path)) => {
            one.host_path(path);
            path.display().to_string()
        }
        None => ip.map(ToString::to_string).unwrap_or_default(),
    };
    ip.map(|ip| one.hostaddr(*ip));
    all.get_user().map(|user| one.user(user));
    all.get_password().map(|password| one.password(password));
    all.get_dbname().map(|database| one.dbname(database));
    all.get_options().map(|options| one.options(options));
    one.port(port)
        .application_name(all.get_application_name().unwrap_or("handfast store"))
        .channel_binding(all.get_channel_binding())
        .ssl_negotiation(all.get_ssl_negotiation())
        .ssl_mode(if mode == TlsMode::Off { SslMode::Disable } else { SslMode::Require })
        .keepalives_idle(KEEPALIVE)
        .keepalives_interval(KEEPALIVE);
    (format!("{name}:{port}"), one)
}
