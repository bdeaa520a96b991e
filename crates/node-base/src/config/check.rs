//! Checks a configuration without starting a node, for `handfast config check`.
//!
//! It reports all errors and warnings, each with the place where the setting is written and how to
//! correct it. So an operator finds a mistake before a restart depends on it.

use std::{collections::BTreeMap, fs::File, path::Path};

use handfast_core::id::Cluster;
use handfast_participants::Start;
use serde::Serialize;
use toml::de::{DeTable, DeValue};

use super::{
    ClusterConfig, Config, Fault,
    layers::{Layers, Origin, read_text, warning_line},
    table::SETTINGS,
};

/// What a check of a configuration has found.
#[derive(Debug, Serialize)]
pub struct Checked {
    /// A node does not start with any of these.
    pub errors: Vec<Remark>,
    /// What works, but may not be intended.
    pub warnings: Vec<Remark>,
}

/// An error or a warning. It has no secret.
#[derive(Debug, Default, Serialize)]
pub struct Remark {
    /// The file, if the setting is there or is missing there.
    pub file: Option<String>,
    /// The line in that file, from 1.
    pub line: Option<usize>,
    /// Where the value came from, if not from the file: `from HANDFAST_LISTEN`.
    pub origin: Option<String>,
    /// The setting.
    pub key: Option<String>,
    /// Its value.
    pub value: Option<String>,
    /// What is wrong.
    pub cause: String,
    /// What to do. That of a warning is part of its cause.
    pub cure: Option<String>,
}

/// A setting that was read, but cannot be used, and why.
pub type Unusable = (String, String);

impl Config {
    /// Finds the errors of [`Config::load_with_store`], those of opening the resources, and those
    /// that `more` finds. Reads files, but connects nowhere. Must run inside tokio.
    ///
    /// `more` gets the settings even if some are wrong. What it says about their sections is left
    /// out, since it may only be a consequence.
    pub fn check(
        file: Option<&Path>,
        env: impl Iterator<Item = (String, String)>,
        flags: &[(String, String)],
        more: impl FnOnce(&Self, Option<&ClusterConfig>) -> Vec<Unusable>,
    ) -> Checked {
        let mut layers = Layers::collect(file, env, flags);
        let config = Self::read(&mut layers);
        config.check_together(&mut layers);
        let cluster = ClusterConfig::read(&mut layers, &config);
        let wrong: Vec<String> = layers.faults().iter().map(|fault| fault.key.clone()).collect();
        let is_read = |key: &str| {
            let is_setting = |other: &str| super::table::find(other).is_some();
            !wrong.iter().any(|other| is_setting(other) && section(other) == section(key))
        };
        let mut unusable = config.open_resources(is_read);
        unusable.extend(more(&config, cluster.as_ref()));
        for (key, cause) in unusable.into_iter().filter(|(key, _)| is_read(key)) {
            let key = meant(&layers, &key, &cause).unwrap_or(key);
            layers.fault(&key, cause);
        }
        config.warn_as_at_start(&mut layers);
        let source = Source::read(file);
        let error = |(index, fault)| source.error(fault, layers.explanation(index));
        let mut errors: Vec<_> = layers.faults().iter().enumerate().map(error).collect();
        errors.sort_by_key(|error| (error.file.is_none(), error.line));
        let warnings = layers.warnings().iter().map(|one| source.warning(&layers, one));
        Checked { errors, warnings: warnings.collect() }
    }

    /// Brokers are opened when their settings are read.
    fn open_resources(&self, is_read: impl Fn(&str) -> bool) -> Vec<Unusable> {
        let cluster = self.cluster.clone().unwrap_or_else(|| Cluster::new("any").expect("a name"));
        let others = self.resources.iter().filter(|it| !it.is_broker() && !it.has_workers());
        let keyed = others.map(|resource| (format!("resources.{}.url", resource.name), resource));
        let unusable = keyed.filter(|(key, _)| is_read(key)).filter_map(|(key, resource)| {
            let settings = resource.settings(&cluster, Start::default());
            let why = handfast_participants::open(settings).err()?;
            Some((key, why.replacen(&format!("resource `{}`: ", resource.name), "", 1)))
        });
        unusable.collect()
    }

    fn warn_as_at_start(&self, layers: &mut Layers) {
        if self.test_clock {
            layers.warn_at("test_clock", "callers can skip time; never use it in production");
        }
        if self.resources.iter().any(|resource| resource.name == "events") {
            layers.warn_at("resources.events.url", "it hides the event store: rename it");
        }
    }
}

/// `resources.bank` for `resources.bank.url`. A key without a dot is a section of its own.
fn section(key: &str) -> &str {
    key.rsplit_once('.').map_or(key, |(section, _)| section)
}

/// The setting in the section of `key` that a cause names, by its name or by its file.
fn meant(layers: &Layers, key: &str, cause: &str) -> Option<String> {
    let fields = SETTINGS.iter().filter_map(|setting| setting.key.rsplit('.').next());
    let mut keys = fields.map(|field| (field, format!("{}.{field}", section(key))));
    let is_meant = |(field, key): &(&str, String)| {
        let names_file = || layers.text(key).is_some_and(|path| cause.contains(&path));
        let is_named = [field, key.as_str()].iter().any(|it| cause.contains(&format!("`{it}`")));
        layers.is_given(key) && (is_named || field.ends_with("_file") && names_file())
    };
    keys.find(is_meant).map(|(_, key)| key)
}

/// The file of settings.
#[derive(Default)]
struct Source {
    name: Option<String>,
    /// The line of each key and table; for a file that is not TOML, that of the error.
    lines: BTreeMap<String, usize>,
}

impl Source {
    fn read(file: Option<&Path>) -> Self {
        let Some(file) = file else { return Self::default() };
        let (name, text) = (file.display().to_string(), read_text(file).unwrap_or_default());
        let mut offsets = Vec::new();
        match DeTable::parse(&text) {
            Ok(table) => add_offsets("", table.get_ref(), &mut offsets),
            Err(error) => offsets.extend(error.span().map(|span| (name.clone(), span.start))),
        }
        let ends: Vec<usize> = text.match_indices('\n').map(|(at, _)| at).collect();
        let line = |(key, offset)| (key, ends.partition_point(|end| *end < offset) + 1);
        Self { name: Some(name), lines: offsets.into_iter().map(line).collect() }
    }

    /// A remark that says only where a setting is.
    fn place(&self, key: &str, origin: &str) -> Remark {
        let is_here =
            self.name.clone().is_some_and(|name| origin == Origin::File(name).to_string());
        // A setting that is missing belongs into its table.
        let table =
            || self.lines.get(section(key)).filter(|_| origin == Origin::Default.to_string());
        let line = self.lines.get(key).filter(|_| is_here).or_else(table).copied();
        let file = self.name.clone().filter(|_| is_here || line.is_some());
        let origin = Some(origin.to_owned()).filter(|text| file.is_none() && !text.is_empty());
        Remark { file, line, origin, key: Some(key.into()), ..Remark::default() }
    }

    fn error(&self, fault: &Fault, explanation: Option<(String, String)>) -> Remark {
        let Fault { key, value, origin, problem, .. } = fault;
        let (cause, cure) = explanation.unwrap_or_else(|| (problem.clone(), cure(fault)));
        let place = if origin.is_empty() && self.name.as_ref() == Some(key) {
            let (file, line) = (self.name.clone(), self.lines.get(key).copied());
            Remark { file, line, ..Remark::default() }
        } else {
            self.place(key, origin)
        };
        Remark { value: value.clone(), cause, cure: Some(cure), ..place }
    }

    fn warning(&self, layers: &Layers, warning: &(Option<String>, String)) -> Remark {
        match warning {
            (Some(key), cause) if layers.is_given(key) => {
                Remark { cause: cause.clone(), ..self.place(key, &layers.origin(key)) }
            }
            _ => Remark { cause: warning_line(warning), ..Remark::default() },
        }
    }
}

fn add_offsets(prefix: &str, table: &DeTable, offsets: &mut Vec<(String, usize)>) {
    for (word, value) in table {
        let key = format!("{prefix}{}", word.get_ref());
        if let DeValue::Table(inner) = value.get_ref() {
            add_offsets(&format!("{key}."), inner, offsets);
        }
        offsets.push((key, word.span().start));
    }
}

fn cure(Fault { key, value, allowed, .. }: &Fault) -> String {
    let file = value.as_ref().filter(|_| key.ends_with("_file"));
    if file.is_some_and(|file| File::open(file).is_err()) {
        return "name a file that the node's user can read; a relative path is looked for in the \
                working directory, and then beside the configuration"
            .into();
    }
    match allowed.as_str() {
        "" => "see docs/settings.md".into(),
        allowed => format!("it takes {allowed}; see docs/settings.md"),
    }
}
