//! Reads the settings `outbound_proxy.*`, which send the node's outgoing HTTP requests through a
//! proxy.
//!
//! Each part of the configuration that makes such requests calls `read`, so an error is recorded
//! only the first time.

use handfast_participants::http::{DirectHosts, OutboundProxy};

use super::{layers::Layers, secrets};

const PREFIX: &str = "outbound_proxy.";
const URL: &str = "outbound_proxy.url";

/// The proxy, if there is one. Each of its users reads it, and its errors are recorded only once.
pub(super) fn read(from: &mut Layers) -> Option<OutboundProxy> {
    // A template of a deployment leaves a variable empty where there is no proxy.
    let url = from.text(URL).filter(|url| !url.is_empty());
    if from.faults().iter().any(|fault| fault.key.starts_with(PREFIX)) {
        return None;
    }
    let Some(url) = url else {
        if !from.is_given(URL) && from.given().any(|(key, _)| key.starts_with(PREFIX)) {
            from.fault(URL, "required");
        }
        return None;
    };
    let password = secrets::read(from, "outbound_proxy.secret_file", "outbound_proxy.secret_env");
    let direct = from.parsed("outbound_proxy.direct", str::parse::<DirectHosts>);
    OutboundProxy::new(&url, password, direct).map_err(|why| from.fault(URL, why)).ok()
}
