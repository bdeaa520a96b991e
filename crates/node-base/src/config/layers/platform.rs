//! Recognises the environment variables that Kubernetes sets for each service.
//!
//! If a service's name begins with `handfast`, they look like our settings. `layers.rs` skips them,
//! instead of reporting them as unknown settings.

const PROTOCOLS: [&str; 3] = ["tcp", "udp", "sctp"];

/// Whether a variable is such as `HANDFAST_SERVICE_HOST` or `HANDFAST_SHARD_PORT_7401_TCP_ADDR`.
/// `HANDFAST_PORT` is one only with a value like `tcp://10.0.0.1:7400`; a number there is
/// somebody's attempt to set the port.
pub(super) fn is_service_link(variable: &str, value: &str) -> bool {
    let is_protocol = |word: &str| PROTOCOLS.iter().any(|known| word.eq_ignore_ascii_case(known));
    let is_number = |word: &str| word.parse::<u16>().is_ok();
    let words: Vec<&str> = variable.split('_').collect();
    let is_address = value.split_once("://").is_some_and(|(scheme, _)| is_protocol(scheme));
    variable.ends_with("_SERVICE_HOST")
        || (variable.ends_with("_PORT") && is_address)
        || words.windows(2).any(|pair| pair == ["SERVICE", "PORT"])
        || words.windows(3).any(|it| it[0] == "PORT" && is_number(it[1]) && is_protocol(it[2]))
}
