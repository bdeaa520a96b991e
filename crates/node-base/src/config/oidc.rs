//! Reads and validates the settings of single sign-on with OpenID Connect.
//!
//! They say whose JWTs the API accepts, and which role and scope the values of a claim grant. The
//! checks guard against claims that users can edit themselves, since those would let them choose
//! their own rights. The server verifies tokens with the result.

use std::{cmp::Reverse, iter, net::IpAddr, path::PathBuf};

use handfast_core::id::check_name;
use handfast_participants::{Secret, http::OutboundProxy, tls};
use http::Uri;

use super::{Role, Scope, layers::Layers, proxy, scope::list, secrets};

/// The section of the issuer without a name.
const UNNAMED: &str = "auth.oidc";
/// The prefix of the sections of the other issuers.
const NAMED: &str = "auth.issuers.";
/// Leaves room for a subject in the name of a caller.
const NAME_BYTES_MAX: usize = 32;
/// The standard claims of a user's profile, and the places in which issuers keep users' own data.
const EDITABLE_CLAIMS: [&str; 16] = [
    "address",
    "birthdate",
    "family_name",
    "gender",
    "given_name",
    "locale",
    "middle_name",
    "name",
    "nickname",
    "picture",
    "preferred_username",
    "profile",
    "unsafe_metadata",
    "user_metadata",
    "website",
    "zoneinfo",
];

/// Whose JWTs the API accepts, and what they allow.
#[derive(Clone, Debug)]
pub struct Oidc {
    /// Its name in `auth.issuers`; `None` for `auth.oidc`.
    pub name: Option<String>,
    /// The value of the claim `iss`.
    pub issuer: String,
    /// The claim `aud` must have one of these. They include `client_id`.
    pub audiences: Vec<String>,
    /// The claim that names the caller, if it is not one of the usual ones.
    pub name_claim: Option<String>,
    /// The client as which the console signs in.
    pub client_id: String,
    /// The client's secret, unless it is a public one.
    pub client_secret: Option<Secret>,
    /// How the client's secret is sent; `None` to find that out.
    pub client_auth: Option<ClientAuth>,
    /// Whether the operator has chosen this issuer for the console.
    pub is_for_console: bool,
    /// What the console asks the issuer for.
    pub scope: String,
    /// The address of the public keys, if the issuer is not to be asked for it.
    pub keys_url: Option<String>,
    /// The certificate authorities to trust, instead of the public ones.
    pub ca_file: Option<PathBuf>,
    /// The proxy through which the issuer is reached.
    pub proxy: Option<OutboundProxy>,
    /// The bearer token with which the issuer's configuration and keys are read.
    pub token: Option<Secret>,
    /// The claim whose values give roles.
    pub roles_claim: String,
    /// Whether that claim counts although users might have chosen its value.
    pub trusts_unverified: bool,
    /// What these values allow, the widest first. The first that fits counts.
    pub grants: Vec<Grant>,
    /// The node's other issuers, if this is the first.
    others: Vec<Oidc>,
}

/// How a client sends its secret to the issuer.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum ClientAuth {
    /// In the header `Authorization`.
    Basic,
    /// In the request's form.
    Post,
}

/// The rights of whoever has one of some values in a claim.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Grant {
    /// The values.
    pub values: Vec<String>,
    /// The role.
    pub role: Role,
    /// The scope.
    pub scope: Scope,
    /// Whether they see data, and not only states and names.
    pub sees_payloads: bool,
}

impl Oidc {
    /// All issuers of the node: this one, and then the others by name.
    pub fn each(&self) -> impl Iterator<Item = &Self> {
        iter::once(self).chain(&self.others)
    }

    /// The section of its settings.
    pub fn section(&self) -> String {
        section(self.name.as_deref())
    }

    /// The key of one of its settings.
    pub fn key(&self, field: &str) -> String {
        format!("{}.{field}", self.section())
    }

    /// Whether issuers commonly let users choose the value of this claim.
    pub fn is_editable(claim: &str) -> bool {
        claim.split('.').next().is_some_and(|outermost| EDITABLE_CLAIMS.contains(&outermost))
    }

    /// Reads all issuers. `grants` are those of the tokens with `oidc_values`, with their names.
    pub(super) fn read(from: &mut Layers, grants: Vec<(String, Grant)>) -> Option<Self> {
        let has_unnamed = from.given().any(|(key, _)| key.starts_with("auth.oidc."));
        let names = has_unnamed.then_some(None).into_iter();
        let names = names.chain(from.names(NAMED).into_iter().map(Some));
        let mut issuers: Vec<_> = names.map(|name| (name, Vec::new())).collect();
        for token in from.names("auth.tokens.") {
            let key = |field: &str| format!("auth.tokens.{token}.{field}");
            let wanted = from.text(&key("oidc_issuer"));
            let grant = grants.iter().find(|(name, _)| *name == token);
            match (grant, issuers.iter_mut().find(|(name, _)| *name == wanted)) {
                (Some((_, grant)), Some((_, own))) => own.push(grant.clone()),
                (Some(_), None) if wanted.is_none() => {
                    let why = "given without `auth.oidc.issuer`, and without `oidc_issuer`";
                    from.fault(&key("oidc_values"), why);
                }
                (Some(_), None) => from.fault(&key("oidc_issuer"), "not a name in `auth.issuers`"),
                (None, _) if wanted.is_some() && !from.is_given(&key("oidc_values")) => {
                    from.fault(&key("oidc_issuer"), "given without `oidc_values`");
                }
                (None, _) => {}
            }
        }
        let mut read: Vec<Self> = Vec::new();
        for (name, grants) in issuers {
            let issuer = Self::read_one(from, name, grants);
            issuer.check(from, &read);
            read.push(issuer);
        }
        let mut read = read.into_iter();
        read.next().map(|first| Self { others: read.collect(), ..first })
    }

    /// Checks the settings together, and against the `earlier` issuers.
    fn check(&self, from: &mut Layers, earlier: &[Self]) {
        // A colon ends the issuer's name in the name of a caller.
        let is_bad = |name: &str| {
            check_name(name).is_err() || name.contains(':') || name.len() > NAME_BYTES_MAX
        };
        if self.name.as_deref().is_some_and(is_bad) {
            let why = "an issuer's name has up to 32 letters, digits, `.`, `_` and `-`";
            from.fault(&self.key("issuer"), why);
        }
        if let Some(same) = earlier.iter().find(|it| it.issuer == self.issuer) {
            let why =
                format!("the same as `{}`: give one section both audiences", same.key("issuer"));
            from.fault(&self.key("issuer"), why);
        }
        if self.is_for_console {
            if let Some(other) = earlier.iter().find(|it| it.is_for_console) {
                let why =
                    format!("the console has one issuer, and `{}` is set", other.key("console"));
                from.fault(&self.key("console"), why);
            } else if self.keys_url.is_some() {
                from.fault(&self.key("console"), "the console cannot sign in with `keys_url`");
            }
        }
        if Self::is_editable(&self.roles_claim) && !self.trusts_unverified {
            let why = format!(
                "users can edit `{}` themselves, so it gives no role: use groups, roles or `sub`, \
                 or set `{}` if users cannot choose it",
                self.roles_claim,
                self.key("roles.trust_unverified")
            );
            from.warn_at(&self.key("roles.claim"), why);
        }
    }

    fn read_one(from: &mut Layers, name: Option<String>, mut grants: Vec<Grant>) -> Self {
        let section = section(name.as_deref());
        let key = |field: &str| format!("{section}.{field}");
        for role in [Role::Metrics, Role::Read, Role::Write, Role::Operate] {
            let values = from.parsed(&key(&format!("roles.{}", role.name())), list);
            grants.push(Grant { values, role, scope: Scope::ALL, sees_payloads: true });
        }
        grants.retain(|grant| !grant.values.is_empty());
        grants.sort_by_key(|it| Reverse((it.role, it.scope.is_all(), it.sees_payloads)));
        if grants.is_empty() {
            let why =
                format!("nobody would get a role: set one of `{section}.roles`, or `oidc_values`");
            from.fault(&key("roles.read"), why);
        }
        for required in ["issuer", "audience"].map(key) {
            if from.text(&required).is_none_or(|text| text.is_empty()) {
                from.fault(&required, "required");
            }
        }
        let ca_file = from.text(&key("ca_file")).map(PathBuf::from);
        if let Err(why) = tls::trusting(ca_file.as_deref()) {
            from.fault(&key("ca_file"), why);
        }
        let mut audiences = from.parsed(&key("audience"), list);
        let client_id = from.text(&key("client_id")).or(audiences.first().cloned());
        audiences.extend(client_id.clone());
        Self {
            name,
            issuer: address(from, &key("issuer")).unwrap_or_default(),
            audiences,
            name_claim: from.text(&key("name_claim")),
            client_id: client_id.unwrap_or_default(),
            client_secret: secrets::read(
                from,
                &key("client_secret_file"),
                &key("client_secret_env"),
            ),
            client_auth: match from.choice(&key("client_auth")).as_deref() {
                Some("basic") => Some(ClientAuth::Basic),
                Some("post") => Some(ClientAuth::Post),
                _ => None,
            },
            is_for_console: from.switch(&key("console")),
            scope: from.text(&key("scope")).unwrap_or_default(),
            keys_url: address(from, &key("keys_url")),
            ca_file,
            proxy: proxy::read(from),
            token: secrets::read(from, &key("token_file"), &key("token_env")),
            roles_claim: from.text(&key("roles.claim")).unwrap_or_default(),
            trusts_unverified: from.switch(&key("roles.trust_unverified")),
            grants,
            others: Vec::new(),
        }
    }
}

fn section(name: Option<&str>) -> String {
    name.map_or_else(|| UNNAMED.into(), |name| format!("{NAMED}{name}"))
}

fn address(from: &mut Layers, key: &str) -> Option<String> {
    let text = from.text(key).filter(|text| !text.is_empty())?;
    let uri: Uri = text.parse().unwrap_or_default();
    let host = uri.host().unwrap_or_default().trim_matches(['[', ']']);
    let is_local = host == "localhost" || host.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
    match uri.scheme_str() {
        Some("http") if !is_local => from.warn_at(
            key,
            "it is not `https://`: whoever can change that traffic can sign on with any role",
        ),
        Some("http" | "https") => {}
        _ => from.fault(key, "it begins neither with `https://` nor with `http://`"),
    }
    Some(text)
}
