//! Validates the settings of a resource that is a message broker, for `named.rs`.
//!
//! It refuses settings that do not apply to brokers, and checks the destinations that other
//! settings name at this broker. So a mistake shows when the configuration is loaded, and not at
//! the first message.

use std::sync::Arc;

use handfast_brokers::{Access, Broker};
use handfast_core::id::Cluster;
use handfast_participants::{Settings, Start, TlsMode};
use handfast_wire::template::{Piece, pieces};

use super::{Layers, Resource, misread};

/// Settings of other resources. A broker would ignore them, and so send unsigned what is to be
/// signed.
const FOREIGN: [&str; 8] = [
    "statement_timeout_ms",
    "lock_timeout_ms",
    "marker_table",
    "headers",
    "headers_file",
    "signing_secret_file",
    "signing_secret_env",
    "health_path",
];

impl Resource {
    /// The adapter of a broker. Reads the files that the settings name, but does not connect.
    pub fn open_broker(settings: Settings) -> Result<Arc<dyn Broker>, String> {
        let Settings { url, secret, ca_file, tls, service, .. } = settings;
        handfast_brokers::open(handfast_brokers::Settings {
            tls: tls != TlsMode::Off || url.starts_with("amqps://"),
            url,
            secret: secret.map(|secret| Arc::new(move || secret.read()) as _),
            ca_file,
            client_tls: service.certificate_file.zip(service.key_file),
            timeout: settings.statement_timeout,
        })
    }
}

pub(super) fn check(from: &mut Layers, resource: &Resource) {
    let key = |field: &str| format!("resources.{}.{field}", resource.name);
    for key in FOREIGN.map(key) {
        if from.is_given(&key) {
            from.fault(&key, "a broker does not have this setting: remove it");
        }
    }
    let has_files = resource.ca_file.is_some() || resource.client_tls.is_some();
    let url = resource.url.expose();
    if resource.tls == TlsMode::VerifyCa {
        return from.fault(&key("tls"), "a broker's name is always verified: use `verify`");
    } else if from.text(&key("tls")).is_some_and(|mode| mode == "off")
        && (has_files || url.starts_with("amqps://"))
    {
        from.fault(&key("tls"), "`amqps://`, `ca_file` and `client_cert_file` turn it on");
    }
    // These faults are told already, and would be told again in other words.
    let names_secret = ["secret_file", "secret_env"].iter().any(|it| from.is_given(&key(it)));
    if misread(url).is_some() || names_secret && resource.secret.is_none() {
        return;
    }
    let cluster = Cluster::new("any").expect("a name");
    match Resource::open_broker(resource.settings(&cluster, Start::default())) {
        Ok(broker) => check_destinations(from, resource, &*broker),
        Err(why) => {
            let is_named = |key: &String| from.text(key).is_some_and(|path| why.starts_with(&path));
            let file = ["ca_file", "client_cert_file", "client_key_file"].map(key);
            let wrong = file.into_iter().find(is_named).unwrap_or_else(|| key("url"));
            from.fault(&wrong, why);
        }
    }
}

fn check_destinations(from: &mut Layers, resource: &Resource, broker: &dyn Broker) {
    let mut named = Vec::new();
    if let Some(replies) = resource.replies.clone() {
        named.push((format!("resources.{}.replies", resource.name), replies, Access::Publish));
    }
    for name in from.names("subscriptions.") {
        let key = |field: &str| format!("subscriptions.{name}.{field}");
        let text = |field: &str| from.text(&key(field)).filter(|text| !text.is_empty());
        let is_here = |field| text(field).is_some_and(|name| name == resource.name);
        let to = text("to").filter(|_| is_here("publish")).and_then(|to| example(&to));
        named.extend(to.map(|to| (key("to"), to, Access::Publish)));
        let read = text("from").filter(|_| is_here("resource"));
        named.extend(read.map(|read| (key("from"), read, Access::Read)));
    }
    for (key, destination, access) in named {
        if let Err(why) = broker.check_name(&destination, access) {
            from.fault(&key, why.to_string());
        }
    }
}

/// A template with a letter for each value; `None` if it is no template.
fn example(template: &str) -> Option<String> {
    let parts = pieces(template).ok()?.into_iter().map(|piece| match piece {
        Piece::Text(text) => text,
        Piece::Name(_) => "x",
    });
    Some(parts.collect())
}
