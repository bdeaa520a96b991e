//! Checks that a JWT is an issuer's, and that it is valid now.

use std::sync::Arc;

use jsonwebtoken::{
    AlgorithmFamily, Header, Validation, dangerous::insecure_decode_claims, errors::ErrorKind,
};
use serde::Deserialize;
use serde_json::Value;

use super::{ended_logins::short_digest, issuer::Issuer, signatures};
use crate::http::{Problem, codes};

/// By how many seconds the clocks of issuer and node may differ.
pub(crate) const LEEWAY_S: u64 = 30;
/// All headers of a request may have 64 KiB.
pub(crate) const BYTES_MAX: usize = 48 << 10;
pub(super) const UNKNOWN_KEY: &str = "is signed with a key that the issuer does not have";
/// Marks a logout token, by OpenID Connect's Back-Channel Logout.
const LOGOUT_EVENT: &str = "http://schemas.openid.net/event/backchannel-logout";

/// A JWT with a valid signature, issuer and time.
pub(super) struct VerifiedJwt<'i> {
    pub issuer: &'i Issuer,
    pub key_id: Option<String>,
    pub key_digest: u64,
    pub claims: Value,
    /// The digest of its signed part. Anybody can make a second ECDSA signature from a first one.
    pub login_id: u64,
}

/// Whether a JWT must be for one of the issuer's configured audiences.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(super) enum Audience {
    Configured,
    CheckedByCaller,
}

/// Whether it has the three parts of a JWT. So it is also safe in a cookie.
pub(super) fn is_jwt(secret: &[u8]) -> bool {
    let is_plain = |byte: &u8| byte.is_ascii_alphanumeric() || b"-_.".contains(byte);
    secret.split(|byte| *byte == b'.').count() == 3 && secret.iter().all(is_plain)
}

/// Checks a JWT by the keys and settings of the one issuer that it names. It may have to wait for
/// these keys.
pub(super) async fn verify<'i>(
    issuers: &'i [Arc<Issuer>],
    jwt: &[u8],
    audience: Audience,
) -> Result<VerifiedJwt<'i>, Problem> {
    #[derive(Deserialize)]
    struct IssuerClaim {
        iss: String,
    }
    if jwt.len() > BYTES_MAX {
        let why = format!("has {} bytes, and the limit is {BYTES_MAX}", jwt.len());
        return Err(refused(&why).cure("Let the issuer put fewer groups or claims into it."));
    }
    let header = jsonwebtoken::decode_header(jwt).ok().filter(|_| is_jwt(jwt));
    let header = header.filter(|it| !AlgorithmFamily::Hmac.algorithms().contains(&it.alg));
    let header = header.ok_or_else(|| {
        refused("is not signed with RSA, ES256, ES384 or EdDSA")
            .cure("Let the issuer use one of these. With an Ed25519 key, `alg` must be `EdDSA`.")
    })?;
    if header.crit.as_ref().is_some_and(|names| names != &["b64"]) {
        return Err(refused("needs an extension in `crit` that the node does not have"));
    }
    let named = insecure_decode_claims::<IssuerClaim>(jwt).ok();
    let issuer = named.and_then(|named| issuers.iter().find(|it| it.settings.issuer == named.iss));
    let issuer = issuer.ok_or_else(|| {
        let keys = issuers.iter().map(|it| format!("`{}`", it.settings.key("issuer")));
        refused(&format!("is not from {}", Vec::from_iter(keys).join(" or ")))
    })?;
    issuer.fetch_key(header.kid.as_deref()).await?;
    let (claims, key_digest) = verified_claims(issuer, &header, jwt, audience)?;
    // The issuer signs these for the same audience, and they have a subject too.
    if !claims["events"][LOGOUT_EVENT].is_null() {
        return Err(refused("is a logout token, and gives no access"));
    }
    let signature_at = jwt.iter().rposition(|byte| *byte == b'.').unwrap_or(jwt.len());
    let login_id = short_digest(&jwt[..signature_at]);
    Ok(VerifiedJwt { issuer, key_id: header.kid, key_digest, claims, login_id })
}

/// The claims, and the digest of the key that has signed them.
fn verified_claims(
    issuer: &Issuer,
    header: &Header,
    jwt: &[u8],
    audience: Audience,
) -> Result<(Value, u64), Problem> {
    signatures::install();
    let mut rules = Validation::new(header.alg);
    rules.validate_aud = audience == Audience::Configured;
    let required: &[&str] = if rules.validate_aud { &["exp", "iss", "aud"] } else { &["exp"] };
    rules.set_required_spec_claims(required);
    rules.set_issuer(&[&issuer.settings.issuer]);
    rules.set_audience(&issuer.settings.audiences);
    (rules.leeway, rules.validate_nbf) = (LEEWAY_S, true);
    let mut why = UNKNOWN_KEY;
    for key in issuer.keys().iter().filter(|key| key.has_id(header.kid.as_deref())) {
        let verified = match key.algorithm {
            Some(only) if only != header.alg => Err(ErrorKind::InvalidAlgorithm.into()),
            _ => jsonwebtoken::decode::<Value>(jwt, &key.public, &rules),
        };
        why = match verified.map_err(jsonwebtoken::errors::Error::into_kind) {
            Ok(verified) => return Ok((verified.claims, key.digest)),
            Err(ErrorKind::InvalidAlgorithm) => "has another algorithm than its key",
            Err(ErrorKind::ExpiredSignature) => return Err(refused("has expired")),
            Err(ErrorKind::ImmatureSignature) => return Err(refused("is not valid yet")),
            Err(ErrorKind::InvalidAudience) => {
                return Err(refused(&format!("is not for `{}`", issuer.settings.key("audience"))));
            }
            Err(ErrorKind::MissingRequiredClaim(name) | ErrorKind::InvalidClaimFormat(name)) => {
                return Err(refused(&format!("lacks a valid claim `{name}`")));
            }
            Err(_) if signatures::is_too_short(&key.public) => {
                "is signed with an RSA key of fewer than 2,048 bits"
            }
            Err(_) => "has a wrong signature",
        };
    }
    Err(refused(why))
}

pub(super) fn refused(why: &str) -> Problem {
    Problem::new(&codes::UNAUTHORIZED, format!("the JWT {why}"))
        .cure("Get a new token from the issuer, for the audience of this node.")
}
