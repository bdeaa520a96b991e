//! Sorts the changes of a configuration into those that apply at once and those that need a
//! restart.

use std::collections::BTreeSet;

use handfast_node::{Config, config::table::split_named};

const TLS: &str = "tls";
/// The resources that exist without settings.
const BUILT_IN: [&str; 3] = ["events", "workers", "sagas"];

/// What a reload will do.
pub(super) struct Plan {
    /// The running configuration, with the changes that apply.
    pub config: Config,
    /// The keys of these changes.
    pub keys: Vec<String>,
    /// The same for people.
    pub applied: BTreeSet<String>,
    pub restart_needed: BTreeSet<String>,
    pub new_resources: BTreeSet<String>,
}

impl Plan {
    /// `differing` are the keys whose values in `new` are not those in `old`.
    pub fn new(old: &Config, new: &Config, differing: BTreeSet<String>) -> Result<Self, String> {
        // A file that is empty for a moment must not open the node.
        if !new.needs_tokens() && old.needs_tokens() {
            return Err("`auth.tokens`: none is left, which would let everybody in: keep one \
                        token, or restart the node to run without"
                .into());
        }
        let config = Config {
            tokens: new.tokens.clone(),
            scopes: new.scopes.clone(),
            without_payloads: new.without_payloads.clone(),
            oidc: new.oidc.clone(),
            warnings: new.warnings.clone(),
            ..old.clone()
        };
        let (keys, applied, restart_needed, new_resources) = Default::default();
        let mut plan = Self { config, keys, applied, restart_needed, new_resources };
        for key in &differing {
            let sorted = match split_named(key) {
                Some(("auth.tokens.", name, _)) => Ok(format!("auth.tokens.{name}")),
                Some(("auth.issuers.", name, _)) => Ok(format!("auth.issuers.{name}")),
                Some(("resources.", name, _)) => plan.of_resource(key, name, new, &differing),
                _ if key.starts_with("auth.oidc.") => Ok("auth.oidc".into()),
                _ if is_certificate(key) && old.tls.is_some() && new.tls.is_some() => {
                    plan.config.tls.clone_from(&new.tls);
                    Ok(TLS.into())
                }
                _ => Err(key.clone()),
            };
            plan.keys.extend(sorted.is_ok().then(|| key.clone()));
            match sorted {
                Ok(what) => plan.applied.insert(what),
                Err(what) => plan.restart_needed.insert(what),
            };
        }
        for resource in &old.resources {
            let token = resource.outbox_token.as_ref();
            if token.is_some_and(|token| old.scopes.get(token) != new.scopes.get(token)) {
                plan.restart_needed.insert(format!("resources.{}.outbox_token", resource.name));
            }
        }
        Ok(plan)
    }

    pub fn has_new_certificate(&self) -> bool {
        self.applied.contains(TLS)
    }

    /// Takes the change of a resource's key, and names it. The error names what needs a restart.
    fn of_resource(
        &mut self,
        key: &str,
        name: &str,
        new: &Config,
        differing: &BTreeSet<String>,
    ) -> Result<String, String> {
        let whole = format!("resources.{name}");
        let Some(wanted) = new.resources.iter().find(|one| one.name == name) else {
            return Err(whole);
        };
        match self.config.resources.iter_mut().find(|one| one.name == name) {
            _ if self.new_resources.contains(name) => Ok(whole),
            // It would hide the node's own from transactions that use that.
            None if BUILT_IN.contains(&name) => Err(whole),
            None if wanted.outbox => Err(whole),
            None => {
                self.config.resources.push(wanted.clone());
                self.new_resources.insert(name.into());
                Ok(whole)
            }
            Some(running) => {
                // Headers that are meant for a new address must not go to the old one.
                let own = differing.iter().filter_map(|key| split_named(key));
                let mut own = own.filter(|(of, other, _)| (*of, *other) == ("resources.", name));
                if !own.all(|(.., field)| matches!(field, "headers" | "headers_file")) {
                    return Err(key.into());
                }
                running.headers.clone_from(&wanted.headers);
                Ok(key.into())
            }
        }
    }
}

fn is_certificate(key: &str) -> bool {
    matches!(key, "tls.cert_file" | "tls.key_file")
}
