//! TLS towards participants: which authorities are trusted. Shared by every adapter.

mod database;

use std::{path::Path, sync::Arc};

use handfast_input::Limit;
use rustls::{
    ClientConfig, ConfigBuilder, RootCertStore,
    client::WantsClientCert,
    crypto::ring,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject},
};

use crate::{Settings, TlsMode};

/// The cure for a database that cannot be reached.
pub(crate) const UNREACHABLE_CURE: &str = "start the server, or correct the address; if its \
    certificate is refused, put it or its authority into ca_file, and set tls = \"verify-ca\" \
    if it does not name the host";

/// A client configuration that verifies the server's certificate and name, against `ca_file` if
/// there is one and the public authorities otherwise.
///
/// # Errors
/// The file could not be read or holds no certificate.
pub fn trusting(ca_file: Option<&Path>) -> Result<ClientConfig, String> {
    Ok(verifying(ca_file)?.with_no_client_auth())
}

/// As [`trusting`], for a participant, with its client certificate.
pub(crate) fn client_config(settings: &Settings) -> Result<ClientConfig, String> {
    let verifying =
        verifying(settings.ca_file.as_deref()).map_err(|why| format!("ca_file: {why}"))?;
    let (certificate_file, key_file) =
        match (&settings.service.certificate_file, &settings.service.key_file) {
            (None, None) => return Ok(verifying.with_no_client_auth()),
            (Some(certificate), Some(key)) => (certificate, key),
            _ => return Err("a client certificate needs both its file and its key's".into()),
        };
    let chain = certificates(certificate_file)?;
    let key = PrivateKeyDer::from_pem_slice(&read(key_file)?)
        .map_err(|why| format!("{} holds no private key: {why}", key_file.display()))?;
    verifying
        .with_client_auth_cert(chain, key)
        .map_err(|why| format!("{} cannot be shown: {why}", certificate_file.display()))
}

/// The configuration for a database resource, or `None` without TLS. With a `ca_file` it accepts
/// the certificates that libpq accepts.
pub(crate) fn database_config(settings: &Settings) -> Result<Option<ClientConfig>, String> {
    match (settings.tls, &settings.service.certificate_file) {
        (TlsMode::Off, None) => Ok(None),
        (TlsMode::Off, Some(_)) => Err("client_cert_file needs TLS, but tls is off, as is the \
                                        default for this machine; set tls = \"verify\""
            .into()),
        (mode, _) => {
            as_libpq(client_config(settings)?, mode, settings.ca_file.as_deref()).map(Some)
        }
    }
}

/// The configuration for a cluster's store.
///
/// # Errors
/// The file cannot be used, or is needed and missing.
pub fn for_store(mode: TlsMode, ca_file: Option<&Path>) -> Result<ClientConfig, String> {
    let config = trusting(ca_file).map_err(|why| format!("ca_file: {why}"))?;
    as_libpq(config, mode, ca_file).map(naming_postgres)
}

/// With `sslnegotiation=direct`, a server refuses a client that does not name its protocol.
pub(crate) fn naming_postgres(mut config: ClientConfig) -> ClientConfig {
    config.alpn_protocols = vec![b"postgresql".into()];
    config
}

fn as_libpq(
    mut config: ClientConfig,
    mode: TlsMode,
    ca_file: Option<&Path>,
) -> Result<ClientConfig, String> {
    let checks_name = mode != TlsMode::VerifyCa;
    match ca_file {
        Some(path) => {
            let verifier = database::Verifier {
                trusted: certificates(path)?,
                roots: roots_of(path)?,
                checks_name,
                algorithms: config.crypto_provider().signature_verification_algorithms,
            };
            config.dangerous().set_certificate_verifier(Arc::new(verifier));
        }
        // A public authority signs a certificate for anybody.
        None if !checks_name => return Err("tls = \"verify-ca\" needs a ca_file".into()),
        None => {}
    }
    Ok(config)
}

fn verifying(
    ca_file: Option<&Path>,
) -> Result<ConfigBuilder<ClientConfig, WantsClientCert>, String> {
    let roots = match ca_file {
        Some(path) => roots_of(path)?,
        None => RootCertStore { roots: webpki_roots::TLS_SERVER_ROOTS.to_vec() },
    };
    // The provider is named here, so that nothing depends on what the process installed.
    #[allow(deprecated, reason = "ring lacks only post-quantum algorithms")]
    let builder = ClientConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions");
    Ok(builder.with_root_certificates(roots))
}

fn roots_of(path: &Path) -> Result<RootCertStore, String> {
    let mut roots = RootCertStore::empty();
    for certificate in certificates(path)? {
        roots
            .add(certificate)
            .map_err(|why| format!("{} holds a bad certificate: {why}", path.display()))?;
    }
    Ok(roots)
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let found: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(path)?).collect();
    let found = found.map_err(|why| format!("{} is not a PEM file: {why}", path.display()))?;
    match found.is_empty() {
        true => Err(format!("{} holds no certificate", path.display())),
        false => Ok(found),
    }
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    let read = Limit::CERTIFICATES.read_file(path);
    read.map_err(|why| format!("{} cannot be read: {why}", path.display()))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_useless_ca_file_is_named() {
        let missing = roots_of(Path::new("no/such/file.pem")).expect_err("there is none");
        assert!(missing.contains("no/such/file.pem"), "{missing}");
        let empty = roots_of(Path::new("Cargo.toml")).expect_err("it holds no certificate");
        assert!(empty.contains("Cargo.toml"), "{empty}");
    }
}
