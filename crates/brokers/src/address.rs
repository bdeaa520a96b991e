//! The address of a broker: `scheme://user:password@host:port,host:port/path?name=value`.

use percent_encoding::percent_decode_str;

use crate::Settings;

/// The parts of an address. It has no `Debug`, because it may hold a password.
#[derive(Clone)]
pub(crate) struct Address {
    /// At least one `host:port`. An IPv6 address is in brackets.
    pub hosts: Vec<String>,
    pub user: Option<String>,
    password: Option<String>,
    /// Without the first slash.
    pub path: String,
    /// The query.
    pub options: Vec<(String, String)>,
}

impl Address {
    /// Errors quote nothing, because a password that is not encoded can end up in any part.
    pub fn parse(url: &str, default_port: u16) -> Result<Self, String> {
        let (_, rest) = url.split_once("://").ok_or("the address has no `://`")?;
        let (authority, rest) = rest.split_at(rest.find(['/', '?']).unwrap_or(rest.len()));
        if rest.contains('@') {
            return Err("the address has `@` after its hosts: percent-encode `/` and `?` in a \
                        password, and `@` elsewhere"
                .into());
        }
        let (path, query) = rest.split_once('?').unwrap_or((rest, ""));
        let (login, hosts) = authority.rsplit_once('@').unwrap_or(("", authority));
        let (user, password) = login.split_once(':').unwrap_or((login, ""));
        let given = |text: &str| (!text.is_empty()).then(|| decoded(text)).transpose();
        let options = query.split('&').filter(|option| !option.is_empty()).map(|option| {
            let (name, value) = option.split_once('=').unwrap_or((option, ""));
            Ok((decoded(name)?, decoded(value)?))
        });
        let hosts = hosts.split(',').map(|host| with_port(host, default_port));
        Ok(Self {
            hosts: hosts.collect::<Option<_>>().ok_or(
                "the address must name its hosts as `host` or `host:port`, separated by commas",
            )?,
            user: given(user)?,
            password: given(password)?,
            path: decoded(path.strip_prefix('/').unwrap_or(path))?,
            options: options.collect::<Result<_, String>>()?,
        })
    }

    /// The password or token as it is now.
    pub fn secret(&self, settings: &Settings) -> Result<Option<String>, String> {
        settings.secret.as_ref().map_or_else(|| Ok(self.password.clone()), |read| read().map(Some))
    }

    /// One of the hosts, without brackets. The numbers go round.
    pub fn host_and_port(&self, number: usize) -> (&str, u16) {
        let both = &self.hosts[number % self.hosts.len()];
        let (host, port) = both.rsplit_once(':').unwrap_or_default();
        (host.trim_matches(['[', ']']), port.parse().unwrap_or_default())
    }
}

fn decoded(text: &str) -> Result<String, String> {
    let text = percent_decode_str(text).decode_utf8();
    text.map(Into::into).map_err(|_| "a percent-encoded part of the address is not UTF-8".into())
}

fn with_port(text: &str, default: u16) -> Option<String> {
    let (host, port) = match text.rsplit_once(':').filter(|_| !text.ends_with(']')) {
        Some((host, port)) => (host, port.parse().ok().filter(|port| *port != 0)?),
        None => (text, default),
    };
    let is_in_name = |c: char| c.is_ascii_alphanumeric() || "-._".contains(c);
    let is_host = match host.strip_prefix('[').and_then(|host| host.strip_suffix(']')) {
        Some(inner) => inner.parse::<std::net::Ipv6Addr>().is_ok(),
        None => !host.is_empty() && host.chars().all(is_in_name),
    };
    is_host.then(|| format!("{host}:{port}"))
}

#[cfg(test)]
mod tests {
    use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};

    use super::*;

    #[test]
    fn every_part_is_read() {
        let url = "amqp://a%20b:p%40ss@one,two:7,[::1],[::1]:8/%2F?x=1&y";
        let address = Address::parse(url, 5).unwrap();
        assert_eq!(address.hosts, ["one:5", "two:7", "[::1]:5", "[::1]:8"]);
        assert_eq!(address.host_and_port(7), ("::1", 8));
        assert_eq!((address.user.as_deref(), &*address.path), (Some("a b"), "/"));
        assert_eq!(address.options, [("x".into(), "1".into()), ("y".into(), String::new())]);
        let mut settings = Settings::new(url);
        assert_eq!(address.secret(&settings), Ok(Some("p@ss".into())));
        settings.secret = Some(std::sync::Arc::new(|| Ok("newer".into())));
        assert_eq!(address.secret(&settings), Ok(Some("newer".into())));
    }

    #[test]
    fn bad_hosts_are_refused() {
        for hosts in ["", "a,", "a:", "a:0", "a:65536", "::1", "[a]", "a b", "u:1/2@a"] {
            assert!(Address::parse(&format!("nats://{hosts}"), 1).is_err(), "{hosts}");
        }
    }

    #[test]
    fn any_password_is_read_if_encoded_and_never_becomes_a_host() {
        let letters: Vec<char> = "a1:/?@,%[]=&é ".chars().collect();
        let mut seed = 1_u64;
        for _ in 0..2000 {
            let mut letter = || {
                seed = seed.wrapping_mul(6_364_136_223_846_793_005).wrapping_add(1);
                letters[usize::try_from(seed >> 40).unwrap() % letters.len()]
            };
            let password: String = (0..5).map(|_| letter()).collect();
            let encoded = utf8_percent_encode(&password, NON_ALPHANUMERIC);
            let address = Address::parse(&format!("nats://u:{encoded}@host"), 1).unwrap();
            assert_eq!(address.password.as_ref(), Some(&password));
            match Address::parse(&format!("nats://u:{password}@host"), 1) {
                Ok(address) => assert_eq!(address.hosts, ["host:1"]),
                Err(error) => assert!(!error.contains(&password), "{error}"),
            }
        }
    }
}
