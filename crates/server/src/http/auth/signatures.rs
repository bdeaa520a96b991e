//! Lets `jsonwebtoken` check signatures with `ring`, which TLS uses too. It signs nothing, and
//! knows no algorithm with a shared secret: a public key would do as that secret.

use jsonwebtoken::{
    Algorithm, AlgorithmFamily, DecodingKey, DecodingKeyKind,
    crypto::{CryptoProvider, JwtVerifier, KeyUtils},
    errors::{ErrorKind, Result},
    signature::{Error, Verifier},
};
use ring::signature as by_ring;

static PROVIDER: CryptoProvider = CryptoProvider {
    signer_factory: |_, _| Err(ErrorKind::UnsupportedAlgorithm.into()),
    verifier_factory: verifier,
    key_utils: KeyUtils::new_unimplemented(),
};

/// The library has one provider for the process. A program that embeds a node keeps its own.
pub(super) fn install() {
    if CryptoProvider::try_get_default().is_none() {
        let _ = PROVIDER.install_default();
    }
}

/// Whether it is an RSA key that `ring` refuses for its length.
pub(super) fn is_too_short(key: &DecodingKey) -> bool {
    matches!(key.kind(), DecodingKeyKind::RsaModulusExponent { n, .. } if n.len() < 2048 / 8)
}

struct PublicKey(Algorithm, DecodingKey);

fn verifier(algorithm: &Algorithm, key: &DecodingKey) -> Result<Box<dyn JwtVerifier>> {
    if key.family() == AlgorithmFamily::Hmac || !key.family().algorithms().contains(algorithm) {
        return Err(ErrorKind::InvalidAlgorithm.into());
    }
    Ok(Box::new(PublicKey(*algorithm, key.clone())))
}

impl JwtVerifier for PublicKey {
    fn algorithm(&self) -> Algorithm {
        self.0
    }
}

impl Verifier<Vec<u8>> for PublicKey {
    fn verify(&self, message: &[u8], signature: &Vec<u8>) -> std::result::Result<(), Error> {
        let verified = match self.1.kind() {
            DecodingKeyKind::RsaModulusExponent { n, e } => {
                let way = match self.0 {
                    Algorithm::RS256 => &by_ring::RSA_PKCS1_2048_8192_SHA256,
                    Algorithm::RS384 => &by_ring::RSA_PKCS1_2048_8192_SHA384,
                    Algorithm::RS512 => &by_ring::RSA_PKCS1_2048_8192_SHA512,
                    Algorithm::PS256 => &by_ring::RSA_PSS_2048_8192_SHA256,
                    Algorithm::PS384 => &by_ring::RSA_PSS_2048_8192_SHA384,
                    Algorithm::PS512 => &by_ring::RSA_PSS_2048_8192_SHA512,
                    _ => return Err(Error::new()),
                };
                // Some issuers write the sign of the number, which ring refuses.
                let n = n.strip_prefix(&[0]).unwrap_or(n);
                by_ring::RsaPublicKeyComponents { n, e: e.as_slice() }
                    .verify(way, message, signature)
            }
            DecodingKeyKind::SecretOrDer(key) => {
                let way: &dyn by_ring::VerificationAlgorithm = match self.0 {
                    Algorithm::ES256 => &by_ring::ECDSA_P256_SHA256_FIXED,
                    Algorithm::ES384 => &by_ring::ECDSA_P384_SHA384_FIXED,
                    Algorithm::EdDSA => &by_ring::ED25519,
                    _ => return Err(Error::new()),
                };
                by_ring::UnparsedPublicKey::new(way, key).verify(message, signature)
            }
        };
        verified.map_err(|_| Error::new())
    }
}
