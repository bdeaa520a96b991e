//! The configuration file of a proxy. docs/reference/proxy.md explains it.

use std::path::Path;

use handfast_client::idempotency::{BadRule, Idempotency, Memory, Rule, Store};
use handfast_input::Limit;
use handfast_node::{config::KEYS_RETAIN_MS_MIN, keys::RESPONSE_BYTES_MAX, nearest::nearest};
use serde::Deserialize;

use super::{KeysAt, Network, Origin, headers};

const DAY_MS: u64 = 24 * 60 * 60 * 1_000;
const RETENTION_MS_MAX: u64 = 3650 * DAY_MS;
/// The longest wait that a store of keys takes.
const WAIT_MS_MAX: u64 = 10 * 60 * 1_000;
/// The shortest lease that a store of keys takes.
const LEASE_MS_MIN: u64 = 100;
const NO_CALLER: &str = "so the keys of different callers cannot be told apart. Name the headers \
    that identify a caller and stay the same in a retry, as in `--caller x-api-key` or the setting \
    `caller`; or pass `--caller nobody` for one shared set of keys. To identify callers by their \
    user id, use an SDK's middleware with its option `user`";

/// Everything that a file can say. Only the caller has no default.
#[derive(Clone, Debug, Deserialize)]
#[serde(default, deny_unknown_fields)]
pub struct Settings {
    /// The time limit for a connection to the service.
    pub connect_timeout_ms: u64,
    /// How long the service may send nothing, before and within its answer.
    pub answer_timeout_ms: u64,
    /// The `Host` that the service gets.
    pub host: Host,
    /// The proxies before this one: addresses or networks. They say truly where a request comes
    /// from.
    pub trusted_proxies: Vec<Network>,
    /// The origins of web pages that may call the service, and read the answers (CORS).
    pub allowed_origins: Vec<Origin>,
    /// How long answers are kept at most, and by default. With `--server`, the node decides.
    pub retention_ms: u64,
    /// The headers that identify a caller, or `nobody`, for requests whose rule names none.
    pub caller: Vec<String>,
    /// Which requests need a key, and what makes two of them the same. The first one that applies
    /// counts.
    pub rules: Vec<Rule>,
}

/// The `Host` that the service gets.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Host {
    /// The one that the client sent.
    #[default]
    Client,
    /// The address of the service.
    Service,
}

impl Default for Settings {
    fn default() -> Self {
        let local = ["127.0.0.0/8", "::1"].map(|text| text.parse().expect("a network"));
        Self {
            connect_timeout_ms: 5_000,
            answer_timeout_ms: 60_000,
            host: Host::Client,
            trusted_proxies: local.into(),
            allowed_origins: Vec::new(),
            retention_ms: DAY_MS,
            caller: Vec::new(),
            rules: Vec::new(),
        }
    }
}

impl Settings {
    /// Reads the file of a proxy that keeps its keys there.
    ///
    /// # Errors
    /// What is wrong with it, and where.
    pub fn read(file: &Path, keys: &KeysAt) -> Result<Self, String> {
        let wrong = |why: String| format!("{}: {why}", file.display());
        let bytes = Limit::SETTINGS.read_file(file).map_err(|why| wrong(why.to_string()))?;
        let text = handfast_saga::text(&bytes).map_err(wrong)?;
        let settings: Self = toml::from_str(&text).map_err(|error| {
            let near = meant(error.message()).map(|near| format!("did you mean `{near}`?\n"));
            wrong(format!("{error}{}", near.unwrap_or_default()))
        })?;
        settings.check(keys).map_err(wrong)?;
        Ok(settings)
    }

    /// Checks what the layer and the store of the keys would refuse later.
    fn check(&self, keys: &KeysAt) -> Result<(), String> {
        for (field, given, range) in [
            ("connect_timeout_ms", self.connect_timeout_ms, (1, DAY_MS)),
            ("answer_timeout_ms", self.answer_timeout_ms, (1, DAY_MS)),
            ("retention_ms", self.retention_ms, (KEYS_RETAIN_MS_MIN, RETENTION_MS_MAX)),
        ] {
            within(given, range).map_err(|why| format!("`{field}` {why}"))?;
        }
        // A node has a retention of its own.
        let longest =
            if matches!(keys, KeysAt::Node(..)) { RETENTION_MS_MAX } else { self.retention_ms };
        for rule in &self.rules {
            let bad = |field, why| BadRule { route: rule.route.clone(), field, why }.to_string();
            for (field, names) in [
                ("caller", &rule.caller[..]),
                ("headers", &rule.headers),
                ("key_header", std::slice::from_ref(&rule.key_header)),
            ] {
                if let Some(name) = names.iter().find(|name| headers::ends_here(name)) {
                    return Err(bad(field, format!("the header `{name}` ends at the proxy")));
                }
            }
            let answer_bytes = rule.response_bytes_max as u64;
            for (field, given, range) in [
                ("wait_ms", Some(rule.wait_ms), (0, WAIT_MS_MAX)),
                ("lease_ms", rule.lease_ms, (LEASE_MS_MIN, DAY_MS)),
                ("retain_ms", rule.retain_ms, (KEYS_RETAIN_MS_MIN, longest)),
                ("response_bytes_max", Some(answer_bytes), (0, RESPONSE_BYTES_MAX as u64)),
            ] {
                let checked = given.map_or(Ok(()), |given| within(given, range));
                checked.map_err(|why| bad(field, format!("it {why}")))?;
            }
        }
        self.layer(Memory::new()).map(drop)
    }

    /// Checks that every request has a caller. A flag may set it after the file was read.
    pub(super) fn check_callers(&self) -> Result<(), String> {
        if let Some(name) = self.caller.iter().find(|name| headers::ends_here(name)) {
            return Err(format!("`caller` is wrong: the header `{name}` ends at the proxy"));
        }
        if self.caller.is_empty() {
            if let Some(rule) = self.rules.iter().find(|rule| rule.caller.is_empty())
                && !rule.route.is_empty()
            {
                return Err(format!("the rule for `{}` has no `caller`, {NO_CALLER}", rule.route));
            }
            if !self.rules.iter().any(|rule| rule.route.is_empty() && !rule.caller.is_empty()) {
                return Err(format!("the proxy has no `caller`, {NO_CALLER}"));
            }
        }
        self.layer(Memory::new())?.check().map_err(|why| why.to_string())
    }

    /// The layer that follows these settings.
    pub(super) fn layer<S: Store>(&self, store: S) -> Result<Idempotency<S>, String> {
        let layer = Idempotency::new(store).caller(&self.caller);
        let layer = layer.map_err(|bad| format!("`caller` is wrong: {}", bad.why))?;
        let layer = self.rules.iter().cloned().try_fold(layer, Idempotency::rule);
        layer.map_err(|why| why.to_string())
    }
}

fn within(given: u64, (least, most): (u64, u64)) -> Result<(), String> {
    match (least..=most).contains(&given) {
        true => Ok(()),
        false => Err(format!("is {given}; the range is {least} to {most}")),
    }
}

/// The known name that is nearest to an unknown one. serde's message has the unknown name first,
/// then all known ones, each between backticks.
fn meant(message: &str) -> Option<&str> {
    let mut names = message.strip_prefix("unknown ")?.split('`').skip(1).step_by(2);
    nearest(names.next()?, names)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wrong_name_is_shown_with_the_one_that_was_meant() {
        let file = tempfile::NamedTempFile::new().unwrap();
        let read = |text: &str| {
            std::fs::write(file.path(), text).unwrap();
            Settings::read(file.path(), &KeysAt::Own).map_err(|why| why.replace('\n', " "))
        };
        for (text, wanted) in [
            ("answer_timeout = 5", ["line 1", "did you mean `answer_timeout_ms`?"]),
            ("\n[[rules]]\nrout = \"/a\"", ["line 3", "did you mean `route`?"]),
            ("host = \"clent\"", ["line 1", "did you mean `client`?"]),
            ("trusted_proxies = [\"10.0.0.0/99\"]", ["line 1", "such as 10.0.0.0/8"]),
            ("allowed_origins = [\"https://a.example/\"]", ["line 1", "without a path"]),
            ("[[rules]]\nkey_header = \"a b\"", ["`key_header`", "not the name of a header"]),
            ("[[rules]]\nkey_header = \"TE\"", ["`key_header`", "ends at the proxy"]),
            ("answer_timeout_ms = -1", ["line 1", "invalid value"]),
            ("answer_timeout_ms = 0", ["`answer_timeout_ms` is 0", "1 to"]),
            ("[[rules]]\nroute = \"GET /a\"", ["`GET /a`", "`route` is wrong"]),
            ("[[rules]]\nroute = \"/a\"\nretain_ms = 1", ["`/a`", "1000 to 86400000"]),
            ("[[rules]]\ncaller = [\"Proxy-Authorization\"]", ["`caller`", "ends at the proxy"]),
            ("[[rules]]\nheaders = [\"te\"]", ["`headers`", "ends at the proxy"]),
            ("[[rules]]\nretain_ms = 86400001", ["the rule without `route`", "`retain_ms`"]),
            ("[[rules]]\nresponse_bytes_max = 5000000", ["`response_bytes_max`", "to 1048576"]),
        ] {
            let why = read(text).unwrap_err();
            assert!(wanted.iter().all(|part| why.contains(part)), "{why}");
        }
        let read = read("[[rules]]\nroute = \"POST /a\"\nkey_required = true").unwrap();
        assert!(read.rules[0].key_required && read.connect_timeout_ms == 5_000);
    }

    #[test]
    fn every_request_needs_a_caller() {
        let check = |text: &str| toml::from_str::<Settings>(text).unwrap().check_callers();
        let (pay, last) = ("[[rules]]\nroute = '/pay'\n", "[[rules]]\ncaller = ['nobody']\n");
        let named = format!("{pay}caller = ['x-api-key']\n");
        for (text, wanted) in [
            ("", "--caller nobody"),
            (&named, "the proxy has no `caller`"),
            (&format!("{pay}{last}"), "the rule for `/pay` has no `caller`"),
            ("caller = ['te']", "ends at the proxy"),
            ("caller = ['nobody', 'cookie']", "beside a header"),
            ("caller = ['nobody']\n[[rules]]\ncaller_required = true", "`caller_required`"),
        ] {
            let why = check(text).unwrap_err();
            assert!(why.contains(wanted), "{why}");
        }
        assert_eq!(check(&format!("{named}{last}")), Ok(()));
        assert_eq!(check(&format!("caller = ['cookie:session']\n{pay}")), Ok(()));
    }

    #[test]
    fn a_node_decides_how_long_answers_can_be_kept() {
        let node = handfast_client::Handfast::builder("http://127.0.0.1:1").build().unwrap();
        let rules = vec![Rule { retain_ms: Some(7 * DAY_MS), ..Rule::default() }];
        let settings = Settings { rules, ..Settings::default() };
        assert_eq!(settings.check(&KeysAt::Node(node, "shop".into())), Ok(()));
    }
}
