//! TLS to a broker. The server's certificate and name are always verified.

use std::{path::Path, sync::Arc};

use handfast_input::Limit;
use rustls::{
    ClientConfig, RootCertStore,
    pki_types::{CertificateDer, PrivateKeyDer, pem::PemObject as _},
};

use crate::Settings;

/// Whether the settings ask for TLS. Its files do, so that they are never ignored.
pub(crate) fn is_wanted(settings: &Settings) -> bool {
    let has_files = settings.ca_file.is_some() || settings.client_tls.is_some();
    settings.tls || has_files || settings.url.starts_with("amqps://")
}

/// Reads the files as they are now.
pub(crate) fn config(settings: &Settings) -> Result<ClientConfig, String> {
    let mut roots = RootCertStore::empty();
    match &settings.ca_file {
        None => roots.extend(webpki_roots::TLS_SERVER_ROOTS.iter().cloned()),
        Some(path) => {
            for certificate in certificates(path)? {
                roots.add(certificate).map_err(|error| format!("{}: {error}", path.display()))?;
            }
        }
    }
    #[allow(deprecated, reason = "ring lacks only post-quantum algorithms")]
    let builder =
        ClientConfig::builder_with_provider(Arc::new(rustls::crypto::ring::default_provider()))
            .with_safe_default_protocol_versions()
            .map_err(|error| error.to_string())?
            .with_root_certificates(roots);
    let Some((certificate, key)) = &settings.client_tls else {
        return Ok(builder.with_no_client_auth());
    };
    let chain = certificates(certificate)?;
    // The parser's own message may quote a line of the key.
    let private = PrivateKeyDer::from_pem_slice(&read(key)?)
        .map_err(|_| format!("{} holds no private key in PEM", key.display()))?;
    builder.with_client_auth_cert(chain, private).map_err(|error| {
        format!("{} and {} are no pair: {error}", certificate.display(), key.display())
    })
}

fn certificates(path: &Path) -> Result<Vec<CertificateDer<'static>>, String> {
    let all: Result<Vec<_>, _> = CertificateDer::pem_slice_iter(&read(path)?).collect();
    let found = all.ok().filter(|all| !all.is_empty());
    found.ok_or_else(|| format!("{} holds no certificate in PEM", path.display()))
}

fn read(path: &Path) -> Result<Vec<u8>, String> {
    Limit::CERTIFICATES.read_file(path).map_err(|error| format!("{}: {error}", path.display()))
}
