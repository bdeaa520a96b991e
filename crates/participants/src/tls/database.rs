//! Verifies the certificate of a database against a `ca_file`, by the rules of libpq.
//!
//! rustls follows the rules of the web. They refuse three kinds of certificates that the manuals of
//! databases tell their readers to make: a self-signed one that calls itself an authority, one of
//! version 1, and one that has its host only in the common name.

use rustls::{
    CertificateError, DigitallySignedStruct, Error, RootCertStore, SignatureScheme,
    client::{
        danger::{HandshakeSignatureValid, ServerCertVerified, ServerCertVerifier},
        verify_server_cert_signed_by_trust_anchor, verify_server_name,
    },
    crypto::{WebPkiSupportedAlgorithms, verify_tls13_signature_with_raw_key},
    pki_types::{CertificateDer, ServerName, SignatureVerificationAlgorithm, UnixTime},
    server::ParsedCertificate,
};
use x509_cert::{
    Certificate, TbsCertificate, Version,
    der::{Any, Decode as _, Encode, oid::db::rfc4519::COMMON_NAME},
    ext::pkix::{BasicConstraints, NameConstraints, SubjectAltName, name::GeneralName},
};

#[derive(Debug)]
pub(super) struct Verifier {
    /// The certificates in the file: authorities, or those of the servers themselves.
    pub(super) trusted: Vec<CertificateDer<'static>>,
    /// The same, as authorities.
    pub(super) roots: RootCertStore,
    pub(super) checks_name: bool,
    pub(super) algorithms: WebPkiSupportedAlgorithms,
}

impl ServerCertVerifier for Verifier {
    fn verify_server_cert(
        &self,
        shown: &CertificateDer<'_>,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
        _ocsp: &[u8],
        now: UnixTime,
    ) -> Result<ServerCertVerified, Error> {
        let certificate = parse(shown)?;
        let content = &certificate.tbs_certificate;
        if self.trusted.contains(shown) {
            check_time(content, now)?;
        } else if content.version == Version::V1 {
            self.check_issuer(&certificate)?;
            check_time(content, now)?;
        } else if content.issuer == content.subject && self.check_issuer(&certificate).is_err() {
            // rustls would only say that it is an authority.
            return Err(CertificateError::UnknownIssuer.into());
        } else {
            let (parsed, all) = (ParsedCertificate::try_from(shown)?, self.algorithms.all);
            verify_server_cert_signed_by_trust_anchor(
                &parsed,
                &self.roots,
                intermediates,
                now,
                all,
            )?;
        }
        if self.checks_name && !self.has_common_name(content, intermediates, host) {
            let parsed = ParsedCertificate::try_from(shown);
            verify_server_name(&parsed.map_err(|_| CertificateError::NotValidForName)?, host)?;
        }
        Ok(ServerCertVerified::assertion())
    }

    fn verify_tls12_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let schemes = self.algorithms.mapping.iter().filter(|(scheme, _)| *scheme == signed.scheme);
        let algorithms = schemes.flat_map(|(_, algorithms)| algorithms.iter());
        let signer = parse(shown)?.tbs_certificate;
        match is_signed(&signer, algorithms, message, signed.signature()) {
            true => Ok(HandshakeSignatureValid::assertion()),
            false => Err(CertificateError::BadSignature.into()),
        }
    }

    fn verify_tls13_signature(
        &self,
        message: &[u8],
        shown: &CertificateDer<'_>,
        signed: &DigitallySignedStruct,
    ) -> Result<HandshakeSignatureValid, Error> {
        let key = encode(&parse(shown)?.tbs_certificate.subject_public_key_info)?;
        verify_tls13_signature_with_raw_key(message, &key.into(), signed, &self.algorithms)
    }

    fn supported_verify_schemes(&self) -> Vec<SignatureScheme> {
        self.algorithms.supported_schemes()
    }
}

impl Verifier {
    /// Checks that an authority in the file has signed the certificate itself.
    fn check_issuer(&self, certificate: &Certificate) -> Result<(), Error> {
        let content = encode(&certificate.tbs_certificate)?;
        let signature = certificate.signature.raw_bytes();
        let has_signed = |issuer: &TbsCertificate| {
            let algorithms = self.algorithms.all.iter().filter(|algorithm| {
                is_algorithm(&certificate.signature_algorithm, &algorithm.signature_alg_id())
            });
            let may_sign = match issuer.get::<BasicConstraints>() {
                Ok(Some((_, constraints))) => constraints.ca,
                _ => issuer.version == Version::V1,
            };
            may_sign
                && issuer.subject == certificate.tbs_certificate.issuer
                && is_signed(issuer, algorithms, &content, signature)
        };
        let mut issuers = self.trusted.iter().filter_map(|issuer| parse(issuer).ok());
        match issuers.any(|issuer| has_signed(&issuer.tbs_certificate)) {
            true => Ok(()),
            false => Err(CertificateError::UnknownIssuer.into()),
        }
    }

    /// Whether the common name is the host. It counts only in a certificate without alternative
    /// names of the host's kind, and only if no authority is limited to certain names: nothing
    /// checks it against such limits.
    fn has_common_name(
        &self,
        content: &TbsCertificate,
        intermediates: &[CertificateDer<'_>],
        host: &ServerName<'_>,
    ) -> bool {
        let is_address = matches!(host, ServerName::IpAddress(_));
        let is_of_kind = |name: &GeneralName| match name {
            GeneralName::IpAddress(_) => is_address,
            GeneralName::DnsName(_) => !is_address,
            _ => false,
        };
        let has_others = match content.get::<SubjectAltName>() {
            Ok(names) => names.is_some_and(|(_, names)| names.0.iter().any(is_of_kind)),
            Err(_) => true,
        };
        let is_unlimited = |authority: &CertificateDer<'_>| {
            parse(authority).is_ok_and(|authority| {
                matches!(authority.tbs_certificate.get::<NameConstraints>(), Ok(None))
            })
        };
        let mut attributes = content.subject.0.iter().flat_map(|part| part.0.iter());
        let name = attributes.find(|attribute| attribute.oid == COMMON_NAME);
        let name = name.and_then(|name| std::str::from_utf8(name.value.value()).ok());
        !has_others
            && name.is_some_and(|name| names_host(name, &host.to_str(), !is_address))
            && self.trusted.iter().chain(intermediates).all(is_unlimited)
    }
}

/// A `*` at the start of a name stands for one label.
fn names_host(name: &str, host: &str, allows_wildcard: bool) -> bool {
    let behind_label = host.split_once('.').map(|(_, rest)| rest);
    match name.strip_prefix("*.").zip(behind_label) {
        Some((domain, rest)) => allows_wildcard && domain.eq_ignore_ascii_case(rest),
        None => name.eq_ignore_ascii_case(host),
    }
}

fn check_time(content: &TbsCertificate, now: UnixTime) -> Result<(), Error> {
    if now.as_secs() < content.validity.not_before.to_unix_duration().as_secs() {
        return Err(CertificateError::NotValidYet.into());
    }
    if now.as_secs() > content.validity.not_after.to_unix_duration().as_secs() {
        return Err(CertificateError::Expired.into());
    }
    Ok(())
}

/// Whether the key of `signer` has made the signature, by one of the algorithms.
fn is_signed<'a>(
    signer: &TbsCertificate,
    algorithms: impl Iterator<Item = &'a &'static dyn SignatureVerificationAlgorithm>,
    message: &[u8],
    signature: &[u8],
) -> bool {
    let key = &signer.subject_public_key_info;
    let mut fitting =
        algorithms.filter(|one| is_algorithm(&key.algorithm, &one.public_key_alg_id()));
    let key = key.subject_public_key.raw_bytes();
    fitting.any(|algorithm| algorithm.verify_signature(key, message, signature).is_ok())
}

/// rustls names an algorithm by the content of its identifier, without tag and length.
fn is_algorithm(identifier: &impl Encode, content: &[u8]) -> bool {
    let read = identifier.to_der().and_then(|whole| Any::from_der(&whole));
    read.is_ok_and(|read| read.value() == content)
}

fn parse(certificate: &CertificateDer<'_>) -> Result<Certificate, Error> {
    Certificate::from_der(certificate).map_err(|_| CertificateError::BadEncoding.into())
}

fn encode(part: &impl Encode) -> Result<Vec<u8>, Error> {
    part.to_der().map_err(|_| CertificateError::BadEncoding.into())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_wildcard_stands_for_one_label() {
        assert!(names_host("DB.example", "db.example", true));
        assert!(names_host("*.example", "db.example", true));
        assert!(!names_host("*.example", "a.db.example", true));
        assert!(!names_host("*.example", "example", true));
        assert!(!names_host("*.0.0.1", "127.0.0.1", false));
    }
}
