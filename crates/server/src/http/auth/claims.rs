//! Finds a caller's role and name in the claims of a JWT, or of a UserInfo response.

use handfast_node::config::{Grant, Oidc};
use serde_json::Value;

use super::jwt::refused;
use crate::http::{Problem, codes};

const NAME_CHARS_MAX: usize = 128;
/// Anybody can enter any value for these, so they count only with `…_verified`.
const NEED_VERIFICATION: [&str; 2] = ["email", "phone_number"];
/// These are lists with spaces. In other claims, a space is part of a value: `Domain Admins`.
const SPACED_LISTS: [&str; 3] = ["scope", "scopes", "scp"];

/// Why claims give no role. A later variant tells the operator more than an earlier one.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum NoRole {
    ClaimAbsent,
    NoValueListed,
    /// The issuer has left the claim out, because it has too many values.
    Overage,
    Unverified,
    Editable,
}

impl NoRole {
    /// `note` says why other sources of claims did not help.
    pub fn problem(self, settings: &Oidc, caller: &str, note: &str) -> Problem {
        let (claim, roles) = (&settings.roles_claim, settings.key("roles"));
        let waiver = format!("If users cannot choose it, set `{roles}.trust_unverified`.");
        let (cause, cure) = match self {
            Self::ClaimAbsent => (
                ": the issuer did not send it".into(),
                format!("Let the issuer send it, or correct `{roles}.claim`."),
            ),
            Self::NoValueListed => (
                String::new(),
                format!("Add one of its values to `{roles}`, or to a token's `oidc_values`."),
            ),
            Self::Overage => (
                ": the issuer left it out, because there are too many groups (overage)".into(),
                format!(
                    "Let the issuer send only the groups that are assigned to the application, or \
                     use application roles with `{roles}.claim = \"roles\"`."
                ),
            ),
            Self::Unverified => (
                format!(": `{claim}_verified` is not true"),
                format!("Verify it at the issuer. {waiver}"),
            ),
            Self::Editable => (
                ": users can edit it themselves".into(),
                format!("Set `{roles}.claim` to groups, roles or `sub`. {waiver}"),
            ),
        };
        let detail = format!("the claim `{claim}` gives {caller} no role{cause}{note}");
        Problem::new(&codes::FORBIDDEN, detail).cure(cure)
    }
}

/// The widest grant that the claims give, and the value that gives it.
pub(super) fn grant<'s>(
    settings: &'s Oidc,
    claims: &Value,
) -> Result<(&'s Grant, &'s str), NoRole> {
    let name = &*settings.roles_claim;
    if !settings.trusts_unverified && Oidc::is_editable(name) {
        return Err(NoRole::Editable);
    }
    let values: Vec<&str> = match claim(claims, name) {
        Value::Null if has_overage(claims, name) => return Err(NoRole::Overage),
        Value::Null => return Err(NoRole::ClaimAbsent),
        Value::Array(all) => all.iter().filter_map(Value::as_str).collect(),
        Value::String(all) if SPACED_LISTS.contains(&name) => {
            all.split_ascii_whitespace().chain([&**all]).collect()
        }
        one => Vec::from_iter(one.as_str()),
    };
    if !settings.trusts_unverified && !is_verified(claims, name) {
        return Err(NoRole::Unverified);
    }
    let fitting = settings.grants.iter().find_map(|grant| {
        let value = grant.values.iter().find(|value| values.contains(&value.as_str()))?;
        Some((grant, &**value))
    });
    fitting.ok_or(NoRole::NoValueListed)
}

/// The caller's name. A caller with a scope reads the audit trail's entries of that name, so
/// `must_be_unique` adds the subject to a name that the caller could have chosen.
pub(super) fn caller_name(
    settings: &Oidc,
    claims: &Value,
    must_be_unique: bool,
) -> Result<String, Problem> {
    let text = |name: &str| claim(claims, name).as_str().filter(|it| !it.is_empty());
    let required = |name| text(name).ok_or_else(|| refused(&format!("lacks the claim `{name}`")));
    let is_email_disowned = verification(claims, "email") == Some(false);
    // Some issuers copy an address that is not verified into the user name.
    let is_disowned_address = |name: &str| is_email_disowned && name.contains('@');
    let source = match settings.name_claim.as_deref() {
        Some(chosen) => chosen,
        None if text("email").is_some() && !is_email_disowned => "email",
        None if text("preferred_username").is_some_and(|it| !is_disowned_address(it)) => {
            "preferred_username"
        }
        None => "sub",
    };
    let prefix = settings.name.as_ref().map(|name| format!("{name}:")).unwrap_or_default();
    let name = prefix + required(source)?;
    if must_be_unique && (Oidc::is_editable(source) || !is_verified(claims, source)) {
        let subject = printable(text("sub").unwrap_or("no subject"), NAME_CHARS_MAX / 2);
        let room = NAME_CHARS_MAX - subject.chars().count() - " ()".len();
        return Ok(format!("{} ({subject})", printable(&name, room)));
    }
    Ok(printable(&name, NAME_CHARS_MAX))
}

/// Whether the claims have a better name than the subject.
pub(super) fn has_name(settings: &Oidc, claims: &Value) -> bool {
    let has = |name: &str| claim(claims, name).is_string();
    settings.name_claim.as_deref().map_or_else(|| has("email") || has("preferred_username"), has)
}

fn printable(text: &str, chars_max: usize) -> String {
    text.chars().filter(|c| !c.is_control()).take(chars_max).collect()
}

/// The claim with this name, or else at this path. The names on a path may have dots too, as in
/// `kubernetes.io.namespace`.
fn claim<'c>(claims: &'c Value, name: &str) -> &'c Value {
    let nested = || {
        let inner = |(dot, _)| Some(claim(claims.get(&name[..dot])?, &name[dot + 1..]));
        name.match_indices('.').filter_map(inner).find(|found| !found.is_null())
    };
    claims.get(name).or_else(nested).unwrap_or(&Value::Null)
}

fn is_verified(claims: &Value, name: &str) -> bool {
    verification(claims, name).unwrap_or(!NEED_VERIFICATION.contains(&name))
}

/// What the claim `{name}_verified` says, if it is there. Some issuers write it as a string.
fn verification(claims: &Value, name: &str) -> Option<bool> {
    match claim(claims, &format!("{name}_verified")) {
        Value::Null => None,
        Value::String(text) => Some(text.eq_ignore_ascii_case("true")),
        other => Some(*other == true),
    }
}

/// Whether the issuer refers to another source for this claim, as Entra does above 200 groups.
fn has_overage(claims: &Value, name: &str) -> bool {
    !claims["_claim_names"][name].is_null() || name == "groups" && !claims["hasgroups"].is_null()
}
