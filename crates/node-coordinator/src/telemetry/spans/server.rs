//! Extracts from a resource's URL the parts that the span of a call may show: scheme, host, port
//! and database. Spans go to other systems and many people read them, so they never get a user, a
//! password, a parameter or the path of a service. If a URL is ambiguous, nothing of it is shown.

use percent_encoding::percent_decode_str;

use crate::telemetry::otlp::Span;

/// The server of a resource. Of several hosts, it is the first.
#[derive(Debug, PartialEq, Eq)]
pub(crate) struct ServerAddress {
    /// `http` or `https`, if it speaks HTTP.
    pub(super) http_scheme: Option<&'static str>,
    host: String,
    port: u16,
    database: Option<String>,
}

impl ServerAddress {
    /// `None` if the address has no host, or a part of a password could be taken for it.
    pub(crate) fn of(url: &str) -> Option<Self> {
        let (scheme, rest) = url.split_once("://")?;
        let (http_scheme, default_port, is_database) = match scheme {
            "http" | "service+http" => (Some("http"), 80, false),
            "https" | "service+https" => (Some("https"), 443, false),
            "postgres" | "postgresql" => (None, 5432, true),
            "mysql" | "mariadb" => (None, 3306, true),
            "kafka" => (None, 9092, false),
            "nats" => (None, 4222, false),
            "amqp" => (None, 5672, false),
            "amqps" => (None, 5671, false),
            _ => return None,
        };
        let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
        let first = authority.rsplit('@').next()?.split(',').next()?;
        let (host, port) = match first.rsplit_once(':').filter(|_| !first.ends_with(']')) {
            Some((host, port)) => (host, port.parse().ok()?),
            None => (first, default_port),
        };
        let decoded = |text: &str| {
            (!text.is_empty()).then(|| percent_decode_str(text).decode_utf8_lossy().into_owned())
        };
        let host = decoded(host.trim_matches(['[', ']'])).filter(|_| !path.contains('@'))?;
        let database = path.split(['?', '#']).next()?.strip_prefix('/').filter(|_| is_database);
        Some(Self { http_scheme, host, port, database: database.and_then(decoded) })
    }

    pub(super) fn describe(&self, span: &mut Span) {
        let Self { http_scheme, host, port, database } = self;
        span.text("server.address", host);
        span.number("server.port", (*port).into());
        if let Some(database) = database {
            span.text("db.namespace", database);
        }
        if let Some(scheme) = http_scheme {
            let host = if host.contains(':') { format!("[{host}]") } else { host.clone() };
            // Paths and queries are filled in from inputs and outputs, or hold a service's key.
            span.text("url.full", &format!("{scheme}://{host}:{port}/REDACTED"));
            span.text("url.scheme", scheme);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_host_port_and_database_are_taken() {
        for (url, wanted) in [
            ("postgres://u:hush@db/shop?password=hush", Some(("db", 5432, Some("shop")))),
            ("postgres://u@%2Frun%2Fpg:7/a%20b", Some(("/run/pg", 7, Some("a b")))),
            ("mariadb://u:hu@sh@[::1]", Some(("::1", 3306, None))),
            ("service+https://shop/hush?key=hush", Some(("shop", 443, None))),
            ("nats://hush@one:1,two:2", Some(("one", 1, None))),
            ("amqps://u:hush@[::1]:9/hush", Some(("::1", 9, None))),
            ("mysql://u:12/hush@db/shop", None),
            ("postgres:///shop?host=/run/pg&user=u", None),
        ] {
            let found = ServerAddress::of(url);
            let found = found.as_ref().map(|it| (&*it.host, it.port, it.database.as_deref()));
            assert_eq!(found, wanted, "{url}");
        }
    }
}
