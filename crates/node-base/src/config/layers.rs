//! Merges flags, environment variables and the configuration file into one value for each setting,
//! and remembers where each value came from.
//!
//! The other files of this folder read their settings through `Layers`. It collects errors and
//! warnings instead of stopping at the first, so that all can be reported together.

mod platform;

use std::{collections::BTreeMap, fmt, io::ErrorKind, path::Path};

use handfast_input::Limit;

use super::{
    ConfigError, Fault,
    table::{self, Kind, PREFIXES, SETTINGS},
};
use crate::config::spelling::nearest;

/// Variables with the prefix `HANDFAST_` that are not settings: those of the build, the command
/// line and tests.
const OTHERS: [&str; 10] = [
    "HANDFAST_COMMIT",
    "HANDFAST_BINARY",
    "HANDFAST_SERVER",
    "HANDFAST_TOKEN",
    "HANDFAST_TOKEN_FILE",
    "HANDFAST_CONFIG",
    "HANDFAST_LOCK",
    "HANDFAST_FENCE",
    "HANDFAST_KILL_AT",
    "HANDFAST_KILL_PID",
];
const OTHERS_PREFIX: &str = "HANDFAST_TEST_";
const PREFIX: &str = "HANDFAST_";
/// The ends of the keys whose value may be a list.
const LISTS: [&str; 13] = [
    ".secret_headers",
    ".public_headers",
    ".direct",
    ".oauth2.resource",
    ".types",
    ".resources",
    ".sagas",
    ".prefixes",
    ".oidc_values",
    ".roles.metrics",
    ".roles.read",
    ".roles.write",
    ".roles.operate",
];

/// A value as it was given.
struct Given {
    text: String,
    origin: Origin,
}

/// Where a value came from.
#[derive(Clone)]
pub(super) enum Origin {
    File(String),
    Variable(String),
    Flag,
    Default,
}

impl fmt::Display for Origin {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::File(path) => write!(f, "in {path}"),
            Self::Variable(name) => write!(f, "from {name}"),
            Self::Flag => f.write_str("from the command line"),
            Self::Default => f.write_str("by default"),
        }
    }
}

/// All values, and all errors and warnings so far.
pub(super) struct Layers {
    given: BTreeMap<String, Given>,
    variables: BTreeMap<String, String>,
    faults: Vec<Fault>,
    /// The cause and the cure of the faults that have their own, by their index in `faults`.
    explanations: BTreeMap<usize, (String, String)>,
    /// Each with its key, if it concerns one.
    warnings: Vec<(Option<String>, String)>,
}

/// A warning as one line.
pub(super) fn warning_line((key, cause): &(Option<String>, String)) -> String {
    key.as_ref().map_or_else(|| cause.clone(), |key| format!("`{key}`: {cause}"))
}

impl Layers {
    pub(super) fn collect(
        file: Option<&Path>,
        env: impl Iterator<Item = (String, String)>,
        flags: &[(String, String)],
    ) -> Self {
        let variables: BTreeMap<String, String> = env.collect();
        let (given, faults, warnings) = (BTreeMap::new(), Vec::new(), Vec::new());
        let mut layers = Self { given, variables, faults, explanations: BTreeMap::new(), warnings };
        if let Some(path) = file {
            layers.read_file(path);
        }
        // Flags are read before the variables, because they may contain names to which variables
        // refer. They are stored again after them, because they override them.
        layers.read_flags(flags);
        layers.read_variables();
        let known = flags.iter().filter(|(key, _)| table::find(key).is_some());
        for (key, text) in known {
            layers.put(key.clone(), text.clone(), Origin::Flag);
        }
        if let Some(path) = file {
            layers.find_paths_beside(path);
        }
        layers
    }

    /// All errors; if there are none, the warnings.
    pub(super) fn finish(self) -> Result<Vec<String>, ConfigError> {
        let warnings = self.warnings.iter().map(warning_line).collect();
        if self.faults.is_empty() { Ok(warnings) } else { Err(ConfigError(self.faults)) }
    }

    pub(super) fn faults(&self) -> &[Fault] {
        &self.faults
    }

    pub(super) fn explanation(&self, index: usize) -> Option<(String, String)> {
        self.explanations.get(&index).cloned()
    }

    pub(super) fn warnings(&self) -> &[(Option<String>, String)] {
        &self.warnings
    }

    /// Where a value came from, as a fault says it.
    pub(super) fn origin(&self, key: &str) -> String {
        self.given.get(key).map_or(&Origin::Default, |given| &given.origin).to_string()
    }

    /// Adds a warning about something that works, but may not be intended.
    pub(super) fn warn(&mut self, what: String) {
        self.warnings.push((None, what));
    }

    /// Adds a warning about one setting.
    pub(super) fn warn_at(&mut self, key: &str, cause: impl Into<String>) {
        let warning = (Some(key.into()), cause.into());
        if !self.warnings.contains(&warning) {
            self.warnings.push(warning);
        }
    }

    /// The names under a prefix, such as those of all resources.
    pub(super) fn names(&self, prefix: &str) -> Vec<String> {
        let named = self.given.keys().filter_map(|key| table::split_named(key));
        let mut names: Vec<String> =
            named.filter(|(p, ..)| *p == prefix).map(|(_, name, _)| name.into()).collect();
        names.dedup();
        names.sort();
        names.dedup();
        names
    }

    /// The keys and values that come from the user.
    pub(super) fn given(&self) -> impl Iterator<Item = (&str, &str)> {
        self.given.iter().map(|(key, given)| (key.as_str(), given.text.as_str()))
    }

    /// Whether the value comes from the user, and is not the default.
    pub(super) fn is_given(&self, key: &str) -> bool {
        self.given.contains_key(key)
    }

    /// The value as text; `None` if there is neither a value nor a default.
    pub(super) fn text(&self, key: &str) -> Option<String> {
        let default = || table::find(key).map(|s| s.default).unwrap_or_default();
        match self.given.get(key) {
            Some(given) => Some(given.text.clone()),
            None => Some(default().to_owned()).filter(|text| !text.is_empty()),
        }
    }

    /// The value, as read by `parse`. If that fails, an error is recorded, and the result is
    /// `T::default()`.
    pub(super) fn parsed<T: Default, E: fmt::Display>(
        &mut self,
        key: &str,
        parse: impl FnOnce(&str) -> Result<T, E>,
    ) -> T {
        let Some(text) = self.text(key) else { return T::default() };
        match parse(&text) {
            Ok(value) => value,
            Err(problem) => {
                self.fault(key, problem.to_string());
                T::default()
            }
        }
    }

    /// A whole number within its range.
    pub(super) fn number(&mut self, key: &str) -> u64 {
        let Some(Kind::Number { min, max, .. }) = table::find(key).map(|s| s.kind) else {
            unreachable!("{key} is not a number in the table of settings")
        };
        self.parsed(key, |text| match text.parse::<u64>() {
            Ok(number) if (min..=max).contains(&number) => Ok(number),
            Ok(_) => Err("out of range"),
            Err(_) => Err("not a whole number"),
        })
    }

    /// True or false.
    pub(super) fn switch(&mut self, key: &str) -> bool {
        self.parsed(key, |text| match text {
            "true" => Ok(true),
            "false" => Ok(false),
            _ => Err("neither true nor false"),
        })
    }

    /// One of the allowed words; `None` if there is neither a value nor a default, or if the value
    /// is wrong.
    pub(super) fn choice(&mut self, key: &str) -> Option<String> {
        let Some(Kind::Choice(words)) = table::find(key).map(|s| s.kind) else {
            unreachable!("{key} is not a choice in the table of settings")
        };
        self.parsed(key, |text| match words.contains(&text) {
            true => Ok(Some(text.to_owned())),
            false => Err("not one of the allowed values"),
        })
    }

    /// The value of the environment variable `name`, to which a setting refers.
    pub(super) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str)
    }

    /// Records an error in the value of `key`.
    pub(super) fn fault(&mut self, key: &str, problem: impl Into<String>) {
        let setting = table::find(key);
        let (text, origin) = match self.given.get(key) {
            Some(given) => (Some(given.text.clone()), given.origin.clone()),
            None => (None, Origin::Default),
        };
        self.faults.push(Fault {
            key: key.into(),
            value: text.filter(|_| setting.is_none_or(|s| !s.secret)),
            origin: origin.to_string(),
            problem: problem.into(),
            allowed: setting.map(|s| s.kind.allowed()).unwrap_or_default(),
        });
    }

    /// For a value that may be a secret, although its setting is none.
    pub(super) fn hide_value_of_last_fault(&mut self) {
        if let Some(fault) = self.faults.last_mut() {
            fault.value = None;
        }
    }

    fn put(&mut self, key: String, text: String, origin: Origin) {
        self.given.insert(key, Given { text, origin });
    }

    fn read_file(&mut self, path: &Path) {
        let place = path.display().to_string();
        let (problem, cause, cure) = match read_text(path) {
            Ok(text) => match text.parse::<toml::Table>() {
                Ok(table) => return self.read_table("", table, &place),
                // The error's own text quotes the line, which may contain a secret.
                Err(e) => {
                    let end = e.span().map_or(0, |span| span.start.min(text.len()));
                    let (line, why) = (text[..end].lines().count().max(1), e.message());
                    let problem = format!("not TOML, near line {line}: {why}");
                    (problem, format!("not TOML: {why}"), "correct it; text needs quotes")
                }
            },
            Err(why) => (why.clone(), why, "name a file in UTF-8; `handfast init` writes one"),
        };
        self.explained_fault(Fault::of_source(place, problem), cause, cure.into());
    }

    /// A relative path in the file is looked for in the working directory first, so that data which
    /// is there stays in use, and then beside the file.
    fn find_paths_beside(&mut self, file: &Path) {
        let dir = file.parent().unwrap_or(Path::new(""));
        for (key, Given { text, origin }) in &mut self.given {
            let is_path = (key.ends_with("_file") || key.ends_with("_dir")) && !text.is_empty();
            if !is_path || !matches!(origin, Origin::File(_)) {
                continue;
            }
            let (here, beside) = (Path::new(text), dir.join(&text));
            let Ok(found) = beside.canonicalize() else { continue };
            // A link that leads nowhere is there, too: its volume may only be missing for now.
            if here.symlink_metadata().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
                *text = beside.display().to_string();
            } else if here.canonicalize().is_ok_and(|used| used != found) {
                let unused = beside.display();
                let cause = format!("{text} in the working directory is used, and not {unused}");
                self.warnings.push((Some(key.clone()), cause));
            }
        }
    }

    fn read_table(&mut self, prefix: &str, table: toml::Table, place: &str) {
        for (word, value) in table {
            let key = format!("{prefix}{word}");
            let is_list = LISTS.iter().any(|it| key.ends_with(it))
                || key.starts_with("auth.") && key.ends_with(".audience");
            let problem = match is_list && value.is_array() {
                true => "an entry is empty, has a comma, or is not text",
                false => "neither text, nor a whole number, nor true or false",
            };
            let text = match value {
                toml::Value::Table(inner) => {
                    self.read_table(&format!("{key}."), inner, place);
                    continue;
                }
                toml::Value::String(text) => Some(text),
                toml::Value::Integer(number) => Some(number.to_string()),
                toml::Value::Float(share) if key == "traces.ratio" => Some(share.to_string()),
                toml::Value::Boolean(switch) => Some(switch.to_string()),
                toml::Value::Array(rules) if prefix.ends_with(".responses.") => {
                    serde_json::to_string(&rules).ok()
                }
                toml::Value::Array(items) if is_list => joined(&items),
                _ => None,
            };
            let origin = Origin::File(place.into());
            match (table::find(&key), text) {
                (None, _) => self.unknown(&key, origin),
                (Some(_), Some(text)) => self.put(key, text, origin),
                (Some(setting), None) => self.faults.push(Fault {
                    key,
                    value: None,
                    origin: origin.to_string(),
                    problem: problem.into(),
                    allowed: setting.kind.allowed(),
                }),
            }
        }
    }

    fn read_flags(&mut self, flags: &[(String, String)]) {
        for (at, (key, text)) in flags.iter().enumerate() {
            let before = flags[..at].iter().rev().find(|(other, _)| other == key);
            if let Some((_, before)) = before.filter(|(_, before)| before != text) {
                self.given_twice(key, before, text);
            }
            match table::find(key) {
                Some(_) => self.put(key.clone(), text.clone(), Origin::Flag),
                None => self.unknown(key, Origin::Flag),
            }
        }
    }

    /// Warns about a flag that is given twice. A later flag may be meant to correct an earlier one,
    /// as in scripts that pass on their arguments. Two addresses of one resource may also be a
    /// mistake, so the warning names both.
    fn given_twice(&mut self, key: &str, before: &str, text: &str) {
        let mut what = format!("`{key}` is given twice on the command line: the last one counts");
        if table::find(key).is_some_and(|setting| setting.key == "resources.<name>.url") {
            what += &format!(", {}, and not {}", place(text), place(before));
        }
        self.warn(what);
    }

    fn read_variables(&mut self) {
        let names = PREFIXES.map(|prefix| (prefix, self.names(prefix)));
        let ours: Vec<(String, String)> = self
            .variables
            .iter()
            .filter(|(variable, _)| variable.starts_with(PREFIX))
            .filter(|(variable, _)| !OTHERS.contains(&variable.as_str()))
            .filter(|(variable, _)| !variable.starts_with(OTHERS_PREFIX))
            .map(|(variable, text)| (variable.clone(), text.clone()))
            .collect();
        let mut strangers = Vec::new();
        for (variable, text) in ours {
            match key_of(&variable, &names) {
                Some(key) => self.put(key, text, Origin::Variable(variable)),
                None if platform::is_service_link(&variable, &text) => {}
                None => strangers.push(variable),
            }
        }
        // A variable for a secret, which another setting names, can have any name.
        let named: Vec<String> = self
            .given
            .iter()
            .filter(|(key, _)| key.ends_with("_env"))
            .map(|(_, given)| given.text.clone())
            .collect();
        for variable in strangers.into_iter().filter(|v| !named.contains(v)) {
            let spelled: Vec<String> = SETTINGS.iter().map(|s| table::variable(s.key)).collect();
            let near = nearest(&variable, spelled.iter().map(String::as_str));
            self.no_such_setting(&variable, "in the environment".into(), near);
        }
    }

    fn unknown(&mut self, key: &str, origin: Origin) {
        let name = PREFIXES.iter().find_map(|p| key.strip_prefix(p)?.split('.').next());
        let spelled: Vec<String> =
            SETTINGS.iter().map(|s| s.key.replace("<name>", name.unwrap_or("<name>"))).collect();
        let near = nearest(key, spelled.iter().map(String::as_str));
        self.no_such_setting(key, origin.to_string(), near);
    }

    fn no_such_setting(&mut self, key: &str, origin: String, near: Option<&str>) {
        let cause = "no such setting";
        let cure = match near {
            Some(near) => format!("did you mean `{near}`?"),
            None => "docs/settings.md lists them all".into(),
        };
        let fault = Fault { origin, ..Fault::of_source(key.into(), format!("{cause}; {cure}")) };
        self.explained_fault(fault, cause.into(), cure);
    }

    fn explained_fault(&mut self, fault: Fault, cause: String, cure: String) {
        self.explanations.insert(self.faults.len(), (cause, cure));
        self.faults.push(fault);
    }
}

/// A list of texts as one text, as a variable or flag gives it.
fn joined(items: &[toml::Value]) -> Option<String> {
    let is_plain = |text: &&str| !text.is_empty() && !text.contains(',');
    let texts = items.iter().map(|item| item.as_str().filter(is_plain));
    Some(texts.collect::<Option<Vec<_>>>()?.join(","))
}

/// The key that a variable sets. `names` are the known names of resources and tokens.
fn key_of(variable: &str, names: &[(&'static str, Vec<String>)]) -> Option<String> {
    let exact = SETTINGS.iter().find(|s| table::variable(s.key) == variable);
    if let Some(setting) = exact {
        return Some(setting.key.into());
    }
    let fits = |pattern: &'static str| {
        let (prefix, field) = pattern.split_once("<name>.")?;
        let rest = variable.strip_prefix(&table::variable(prefix))?;
        let middle =
            rest.strip_suffix(&table::variable(field)[PREFIX.len()..])?.strip_suffix('_')?;
        (!middle.is_empty()).then_some((prefix, middle, field))
    };
    // The longest field counts: `…_CONNECT_TIMEOUT_MS` is not `TIMEOUT_MS` of a resource
    // `…_CONNECT`.
    let (prefix, middle, field) =
        SETTINGS.iter().filter_map(|s| fits(s.key)).max_by_key(|(.., field)| field.len())?;
    let known = names.iter().filter(|(p, _)| *p == prefix).flat_map(|(_, names)| names);
    let spelled = format!("{PREFIX}{middle}");
    let name = known.into_iter().find(|name| table::variable(name) == spelled).cloned();
    Some(format!("{prefix}{}.{field}", name.unwrap_or_else(|| middle.to_ascii_lowercase())))
}

/// The host and database of an address, without anything that may be secret: user, password,
/// parameters, and the path of a service.
fn place(url: &str) -> String {
    let (scheme, rest) = url.split_once("://").unwrap_or_default();
    let (authority, path) = rest.split_at(rest.find(['/', '?', '#']).unwrap_or(rest.len()));
    let is_database = !scheme.ends_with("http") && !scheme.ends_with("https");
    // Otherwise a part of the password may be where the host should be.
    let is_clear = !path.contains('@') && (!is_database || authority.contains('@'));
    let host = authority.rsplit('@').next().filter(|_| is_clear).unwrap_or("…");
    let database = path.split(['?', '#']).next().filter(|_| is_clear && is_database);
    format!("{scheme}://{host}{}", database.unwrap_or_default())
}

/// The text of a file, if it is not too long.
pub(super) fn read_text(path: &Path) -> Result<String, String> {
    let bytes = Limit::SETTINGS.read_file(path).map_err(|e| format!("cannot be read: {e}"))?;
    handfast_saga::text(&bytes).map(Into::into).map_err(|why| format!("cannot be read: {why}"))
}
