//! Reads where and how the node exports its trace spans: from the settings `traces.*`, or else from
//! the standard environment variables of OpenTelemetry.
//!
//! A platform may set those variables for every program. So a wrong one is a warning, as their
//! specification asks, and never keeps a node from starting.

use std::{collections::BTreeMap, path::PathBuf, time::Duration};

use handfast_participants::{
    http::{CallSettings, Caller},
    tls,
};
use http::{HeaderMap, HeaderName, HeaderValue, Uri};
use percent_encoding::percent_decode_str;

use super::{Hidden, layers::Layers, secrets};

const PATH: &str = "/v1/traces";
const SERVICE_NAME: &str = "service.name";
/// Most attributes that describe the node.
const ATTRIBUTES_MAX: usize = 64;

/// How spans are sampled and sent.
#[derive(Clone, Debug, PartialEq)]
pub struct Traces {
    endpoint: Hidden,
    headers: Vec<(String, Hidden)>,
    ca_file: Option<PathBuf>,
    /// What describes the node in every span, such as `service.name`.
    pub attributes: BTreeMap<String, String>,
    /// The share of traces that are sampled.
    pub ratio: f64,
    /// Whether a caller's flag decides instead of the ratio.
    pub follows_caller: bool,
    /// Most time for one request to the collector.
    pub timeout: Duration,
    /// Most time that a span waits for others.
    pub delay: Duration,
}

impl Traces {
    /// `None` if tracing is off.
    pub(super) fn read(from: &mut Layers) -> Option<Self> {
        let own_ratio = from.parsed("traces.ratio", |text| ratio(text).ok_or("not from 0 to 1"));
        let own_headers = secrets::read_headers(from, "traces.headers", "traces.headers_file");
        if let Err(why) = header_map(&own_headers) {
            let is_inline = from.is_given("traces.headers");
            from.fault(if is_inline { "traces.headers" } else { "traces.headers_file" }, why);
            return None;
        }
        let endpoint = Hidden::new(endpoint(from)?);
        let (ratio, follows_caller) =
            if from.is_given("traces.ratio") { (own_ratio, true) } else { sampler(from) };
        let mut headers = pairs(from, exporter(from, "HEADERS"));
        headers.retain(|name, _| !own_headers.iter().any(|own| own.0.eq_ignore_ascii_case(name)));
        let headers = headers.into_iter().map(|(name, value)| (name, Hidden::new(value)));
        let ca_file = from.text("traces.ca_file");
        let traces = Self {
            endpoint,
            headers: headers.chain(own_headers).collect(),
            ca_file: ca_file.or(exporter(from, "CERTIFICATE").map(|it| it.1)).map(Into::into),
            attributes: attributes(from),
            ratio,
            follows_caller,
            timeout: duration(from, exporter(from, "TIMEOUT"), 10_000),
            delay: duration(from, variable(from, "OTEL_BSP_SCHEDULE_DELAY"), 1_000),
        };
        let Err((key, why)) = traces.collector() else { return Some(traces) };
        match from.is_given(key) && key != "traces.headers" {
            true => from.fault(key, why),
            false => from.warn(format!("traces are off: the `OTEL_*` variable for `{key}`: {why}")),
        }
        None
    }

    /// The connection to the collector, which is not made yet, with the path and headers of its
    /// requests. An error has the wrong setting and the cause.
    pub fn collector(&self) -> Result<(Caller, String, HeaderMap), (&'static str, String)> {
        let wrong = |why: &str| ("traces.endpoint", why.to_owned());
        let uri: Uri = self.endpoint.expose().parse().map_err(|_| wrong("not an address"))?;
        let (Some(scheme @ ("http" | "https")), Some(host)) = (uri.scheme_str(), uri.authority())
        else {
            return Err(wrong("it begins neither with `http://` nor with `https://`"));
        };
        if host.as_str().contains('@') {
            return Err(wrong("it holds a user or password; send a header `authorization`"));
        }
        let caller = Caller::new(CallSettings {
            url: &format!("{scheme}://{host}"),
            token: None,
            tls: tls::trusting(self.ca_file.as_deref()).map_err(|why| ("traces.ca_file", why))?,
            connections_max: 1,
            connect_timeout: self.timeout,
        });
        let query = uri.query().map(|query| format!("?{query}")).unwrap_or_default();
        let headers = header_map(&self.headers).map_err(|why| ("traces.headers", why))?;
        Ok((caller.map_err(|why| wrong(&why))?, format!("{}{query}", uri.path()), headers))
    }
}

/// A variable's name and value.
type Variable = Option<(String, String)>;

/// An empty variable counts as absent.
fn variable(from: &Layers, name: &str) -> Variable {
    let value = from.variable(name).map(str::trim).filter(|value| !value.is_empty())?;
    Some((name.into(), value.into()))
}

/// The variable of the exporter of traces, or else that of all exporters.
fn exporter(from: &Layers, word: &str) -> Variable {
    variable(from, &format!("OTEL_EXPORTER_OTLP_TRACES_{word}"))
        .or_else(|| variable(from, &format!("OTEL_EXPORTER_OTLP_{word}")))
}

/// The address for requests, unless tracing is off.
fn endpoint(from: &mut Layers) -> Option<String> {
    let lower = |found: Variable| found.map(|(_, value)| value.to_ascii_lowercase());
    if lower(variable(from, "OTEL_SDK_DISABLED")).as_deref() == Some("true") {
        return None;
    }
    let with_path = |base: &str| format!("{}{PATH}", base.trim_end_matches('/'));
    if let Some(own) = from.text("traces.endpoint").filter(|own| !own.is_empty()) {
        let is_bare = own.parse::<Uri>().is_ok_and(|it| it.path() == "/" && it.query().is_none());
        return Some(if is_bare { with_path(&own) } else { own });
    }
    let exporters = lower(variable(from, "OTEL_TRACES_EXPORTER"));
    if exporters.is_some_and(|all| all.split(',').all(|one| one.trim() != "otlp")) {
        return None;
    }
    let (name, address) = exporter(from, "ENDPOINT")?;
    if lower(exporter(from, "PROTOCOL")).as_deref() == Some("grpc") {
        from.warn(format!(
            "traces are off: {name} is for gRPC; set `traces.endpoint` to the collector's address \
             for OTLP/HTTP, which usually has the port 4318"
        ));
        return None;
    }
    Some(if name.contains("TRACES") { address } else { with_path(&address) })
}

fn ratio(text: &str) -> Option<f64> {
    text.parse().ok().filter(|ratio| (0.0..=1.0).contains(ratio))
}

/// The ratio, and whether a caller's flag comes first.
fn sampler(from: &mut Layers) -> (f64, bool) {
    let Some((name, sampler)) = variable(from, "OTEL_TRACES_SAMPLER") else { return (1.0, true) };
    let sampler = sampler.to_ascii_lowercase();
    let root = sampler.strip_prefix("parentbased_");
    let found = match root.unwrap_or(&sampler) {
        "always_on" => Some(1.0),
        "always_off" => Some(0.0),
        "traceidratio" => {
            variable(from, "OTEL_TRACES_SAMPLER_ARG").map_or(Some(1.0), |(_, text)| ratio(&text))
        }
        _ => None,
    };
    if found.is_none() {
        from.warn(format!("{name} is ignored: no such sampler, or its ratio is not from 0 to 1"));
    }
    (found.unwrap_or(1.0), root.is_some() || found.is_none())
}

fn duration(from: &mut Layers, found: Variable, default_ms: u64) -> Duration {
    let given = found.and_then(|(name, text)| {
        let ms = text.parse().ok().filter(|ms| (1..=600_000).contains(ms));
        if ms.is_none() {
            from.warn(format!("{name} is ignored: it is not from 1 to 600000 ms"));
        }
        ms
    });
    Duration::from_millis(given.unwrap_or(default_ms))
}

/// Reads `name=value,name=value`, whose values are percent-encoded.
fn pairs(from: &mut Layers, found: Variable) -> BTreeMap<String, String> {
    let Some((name, text)) = found else { return BTreeMap::new() };
    let pair = |entry: &str| {
        let (name, value) = entry.split_once('=').filter(|(name, _)| !name.trim().is_empty())?;
        let value = percent_decode_str(value.trim()).decode_utf8().ok()?;
        Some((name.trim().to_owned(), value.into_owned()))
    };
    let entries = text.split(',').filter(|entry| !entry.trim().is_empty());
    let all: Option<BTreeMap<_, _>> = entries.map(pair).collect();
    all.filter(|all| all.len() <= ATTRIBUTES_MAX).unwrap_or_else(|| {
        from.warn(format!("{name} is ignored: it is not a list of up to 64 `name=value` pairs"));
        BTreeMap::new()
    })
}

fn attributes(from: &mut Layers) -> BTreeMap<String, String> {
    let mut all = pairs(from, variable(from, "OTEL_RESOURCE_ATTRIBUTES"));
    let named = variable(from, "OTEL_SERVICE_NAME").map(|it| it.1).or(all.remove(SERVICE_NAME));
    let named = named.filter(|_| !from.is_given("traces.service_name"));
    let name = named.or(from.text("traces.service_name")).unwrap_or_default();
    all.insert(SERVICE_NAME.into(), name);
    all
}

/// An error shows no part of a header, because a wrong line may have its secret anywhere.
fn header_map(headers: &[(String, Hidden)]) -> Result<HeaderMap, String> {
    let mut map = HeaderMap::new();
    for (at, (name, value)) in headers.iter().enumerate() {
        let wrong =
            || format!("header {} contains characters that are not allowed in a header", at + 1);
        let mut value = HeaderValue::from_bytes(value.expose().as_bytes()).map_err(|_| wrong())?;
        value.set_sensitive(true);
        let name = HeaderName::try_from(name).map_err(|_| wrong())?;
        map.try_append(name, value).map_err(|_| "too many headers".to_owned())?;
    }
    Ok(map)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::config::Config;

    const ENDPOINT: (&str, &str) = ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://127.0.0.1:1/a/");
    const OWN: &str = "HANDFAST_TRACES_ENDPOINT";

    fn load(env: &[(&str, &str)]) -> Result<Config, String> {
        let env = env.iter().map(|(name, value)| ((*name).into(), (*value).into()));
        Config::load(None, env, &[]).map_err(|error| error.to_string())
    }

    fn traces(env: &[(&str, &str)]) -> Option<Traces> {
        load(env).unwrap().traces
    }

    #[test]
    fn the_most_specific_endpoint_counts() {
        let path = |env: &[_]| traces(env).map(|it| it.collector().ok().unwrap().1);
        let of_traces = ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://127.0.0.1:1");
        assert_eq!(path(&[]), None);
        assert_eq!(path(&[ENDPOINT]).unwrap(), "/a/v1/traces");
        assert_eq!(path(&[ENDPOINT, of_traces]).unwrap(), "/");
        assert_eq!(path(&[of_traces, (OWN, "http://127.0.0.1:1")]).unwrap(), "/v1/traces");
        assert_eq!(path(&[(OWN, "https://127.0.0.1:1/b?c")]).unwrap(), "/b?c");
        assert_eq!(path(&[ENDPOINT, ("OTEL_SDK_DISABLED", "TRUE")]), None);
        assert_eq!(path(&[ENDPOINT, ("OTEL_TRACES_EXPORTER", "none")]), None);
    }

    #[test]
    fn settings_override_variables() {
        let mut env = vec![
            ENDPOINT,
            ("OTEL_EXPORTER_OTLP_HEADERS", "Key=a%20b=, other=c"),
            ("OTEL_RESOURCE_ATTRIBUTES", "service.name=last,region=north"),
            ("OTEL_SERVICE_NAME", "second"),
            ("OTEL_TRACES_SAMPLER", "traceidratio"),
            ("OTEL_TRACES_SAMPLER_ARG", "0.25"),
        ];
        let seen = |env: &[_]| {
            let it = traces(env).unwrap();
            let headers = it.collector().ok().unwrap().2;
            let key = headers["key"].to_str().unwrap();
            let (name, region) = (&it.attributes[SERVICE_NAME], &it.attributes["region"]);
            format!("{key} {} {name} {region} {} {}", headers.len(), it.ratio, it.follows_caller)
        };
        assert_eq!(seen(&env), "a b= 2 second north 0.25 false");
        env.extend([
            ("HANDFAST_TRACES_HEADERS", "key: own"),
            ("HANDFAST_TRACES_SERVICE_NAME", "first"),
            ("HANDFAST_TRACES_RATIO", "0.5"),
        ]);
        assert_eq!(seen(&env), "own 2 first north 0.5 true");
    }

    #[test]
    fn a_wrong_variable_warns_and_a_wrong_setting_fails_without_secrets() {
        for (name, value) in [
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://me:hush@127.0.0.1:1"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "hush"),
            ("OTEL_EXPORTER_OTLP_HEADERS", "a hush=b"),
            ("OTEL_EXPORTER_OTLP_CERTIFICATE", "no-such.pem"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "1s"),
            ("OTEL_TRACES_SAMPLER", "xray"),
        ] {
            let warnings = load(&[ENDPOINT, (name, value)]).unwrap().warnings;
            assert!(warnings.len() == 1 && !warnings[0].contains("hush"), "{name}: {warnings:?}");
        }
        for (key, value) in [
            ("traces.endpoint", "http://me:hush@127.0.0.1:1"),
            ("traces.endpoint", "127.0.0.1:1"),
            ("traces.headers", "a hush: b"),
            ("traces.ca_file", "no-such.pem"),
            ("traces.ratio", "NaN"),
        ] {
            let error = load(&[ENDPOINT, (&crate::config::table::variable(key), value)]);
            let error = error.unwrap_err();
            assert!(error.contains(key) && !error.contains("hush"), "{error}");
        }
    }
}
