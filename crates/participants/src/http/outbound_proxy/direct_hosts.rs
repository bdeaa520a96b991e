//! The hosts that are called without the outbound proxy, written as in `NO_PROXY`.
//!
//! The matcher of `hyper-util` knows no ports, and takes a mistyped entry for a name.

use std::{net::IpAddr, str::FromStr};

/// The most entries of a list.
const ENTRIES_MAX: usize = 1024;

/// A list of names and networks, each for all ports or for one. No name is looked up.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct DirectHosts(Vec<(Hosts, Option<u16>)>);

#[derive(Clone, PartialEq, Eq)]
enum Hosts {
    All,
    /// A name, and all names below it.
    Domain(String),
    /// The addresses that begin with so many bits of this one.
    Network(IpAddr, u32),
}

impl DirectHosts {
    pub(super) fn contains(&self, host: &str, port: u16) -> bool {
        let host = host.trim_matches(['[', ']']).trim_end_matches('.').to_ascii_lowercase();
        let has_host = |hosts: &Hosts| match (hosts, host.parse::<IpAddr>()) {
            (Hosts::All, _) => true,
            (Hosts::Domain(domain), Err(_)) => host
                .strip_suffix(domain)
                .is_some_and(|before| before.is_empty() || before.ends_with('.')),
            (Hosts::Network(IpAddr::V4(network), bits), Ok(IpAddr::V4(ip))) => {
                (network.to_bits() ^ ip.to_bits()).leading_zeros() >= *bits
            }
            (Hosts::Network(IpAddr::V6(network), bits), Ok(IpAddr::V6(ip))) => {
                (network.to_bits() ^ ip.to_bits()).leading_zeros() >= *bits
            }
            _ => false,
        };
        self.0.iter().any(|(hosts, only)| only.is_none_or(|only| only == port) && has_host(hosts))
    }
}

impl FromStr for DirectHosts {
    type Err = String;

    fn from_str(list: &str) -> Result<Self, String> {
        let texts = list.split(',').map(str::trim).filter(|text| !text.is_empty());
        if texts.clone().count() > ENTRIES_MAX {
            return Err(format!("more than {ENTRIES_MAX} entries"));
        }
        let read = |text: &str| {
            entry(text).ok_or_else(|| format!("{text:?} is not a name, an address or a network"))
        };
        texts.map(read).collect::<Result<_, _>>().map(Self)
    }
}

fn entry(text: &str) -> Option<(Hosts, Option<u16>)> {
    // The colons of an IPv6 address without brackets do not begin a port.
    let with_port = text.rsplit_once(':').filter(|(it, _)| it.ends_with(']') || !it.contains(':'));
    let (host, port) = match with_port {
        Some((host, port)) => (host, Some(port.parse().ok()?)),
        None => (text, None),
    };
    let (address, bits) = host.split_once('/').map_or((host, None), |(it, bits)| (it, Some(bits)));
    if let Ok(ip) = address.trim_matches(['[', ']']).parse::<IpAddr>() {
        let all = if ip.is_ipv4() { 32 } else { 128 };
        let bits = bits.map_or(Some(all), |bits| bits.parse().ok().filter(|bits| *bits <= all))?;
        return Some((Hosts::Network(ip, bits), port));
    }
    let name = host.strip_prefix("*.").unwrap_or(host).trim_matches('.');
    let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"-._".contains(&byte);
    let is_name = name.bytes().all(is_allowed) && name.bytes().any(|it| it.is_ascii_alphabetic());
    match host {
        "*" => Some((Hosts::All, port)),
        _ => is_name.then(|| (Hosts::Domain(name.to_ascii_lowercase()), port)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_host_is_found_by_its_name_domain_or_network() {
        let list = "Pay.example, .corp,*.svc:8443, 10.0.0.0/8, 127.0.0.1:81, ::1, [fd00::1]:82, \
                    fe80::/10";
        let list: DirectHosts = list.parse().unwrap();
        let direct = "pay.example:1 eu.PAY.example.:1 a.corp:1 a.b.svc:8443 10.9.8.7:1 \
                      127.0.0.1:81 [::1]:1 [fd00::1]:82 [fe80::7]:1";
        let proxied = "repay.example:1 pay.example.org:1 a.svc:443 11.0.0.1:1 127.0.0.1:82 \
                       localhost:81 [::2]:1 [fd00::1]:83";
        for (addresses, is_direct) in [(direct, true), (proxied, false)] {
            for (host, port) in addresses.split(' ').filter_map(|it| it.rsplit_once(':')) {
                assert_eq!(list.contains(host, port.parse().unwrap()), is_direct, "{host}:{port}");
            }
        }
        assert!("*".parse::<DirectHosts>().unwrap().contains("a", 1));
        for wrong in ["http://a", "a b", "a/b", "10.0.0.0/33", "10.*", "10.0.", "a:http", "."] {
            assert!(wrong.parse::<DirectHosts>().is_err(), "{wrong}");
        }
    }
}
