//! The certificate of a listener, which can be exchanged. Open connections keep theirs.

use std::{sync::Arc, time::Duration};

use arc_swap::ArcSwap;
use handfast_input::Limit;
use handfast_node::config::{Stamp, TlsFiles};
use rustls::{
    ServerConfig,
    crypto::ring,
    pki_types::{
        CertificateDer, PrivateKeyDer,
        pem::{self, PemObject},
    },
};
use tokio::{task::spawn_blocking, time::sleep};
use tokio_rustls::TlsAcceptor;

use super::ListenError;

/// The time between two looks at files. They are polled, because notifications miss network file
/// systems and the links that Kubernetes turns.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// What new connections are shown. Clones share it.
#[derive(Clone)]
pub(crate) struct Certificate(Arc<ArcSwap<TlsAcceptor>>);

/// The files of a certificate, and their state when they were read.
pub(super) struct Watched(TlsFiles, Stamp);

impl Certificate {
    pub(super) fn read(files: &TlsFiles) -> Result<(Self, Watched), ListenError> {
        let watched = Watched(files.clone(), stamp(files));
        Ok((Self(Arc::new(ArcSwap::from_pointee(acceptor(files)?))), watched))
    }

    pub(super) fn now(&self) -> TlsAcceptor {
        TlsAcceptor::clone(&self.0.load())
    }

    pub fn replace(&self, acceptor: TlsAcceptor) {
        self.0.store(Arc::new(acceptor));
    }

    /// Reads the files whenever they have changed. Never returns.
    pub(super) async fn follow(self, Watched(files, mut read): Watched) {
        loop {
            let for_look = files.clone();
            read = next_change(|| read.clone(), move || stamp(&for_look)).await;
            let for_read = files.clone();
            match spawn_blocking(move || acceptor(&for_read)).await {
                Ok(Ok(acceptor)) => {
                    self.replace(acceptor);
                    tracing::info!("the certificate is reloaded");
                }
                Ok(Err(error)) => tracing::error!(%error, "the old certificate stays in use"),
                Err(_) => {}
            }
        }
    }
}

/// Waits until files are not as they were `read`, and have stayed the same between two looks: a
/// writer may be in the middle of a file, or between a certificate and its key.
pub(crate) async fn next_change(
    read: impl Fn() -> Stamp,
    look: impl Fn() -> Stamp + Clone + Send + 'static,
) -> Stamp {
    let mut before = None;
    loop {
        sleep(LOOK_EVERY).await;
        let Ok(now) = spawn_blocking(look.clone()).await else { continue };
        if before.as_ref() == Some(&now) && now != read() {
            return now;
        }
        before = Some(now);
    }
}

fn stamp(files: &TlsFiles) -> Stamp {
    Stamp::of([&files.cert, &files.key])
}

/// Why a certificate cannot be used.
#[derive(Debug, thiserror::Error)]
pub(crate) enum CertificateError {
    #[error("certificate: {0}")]
    Chain(pem::Error),
    #[error("key: {0}")]
    Key(pem::Error),
    #[error("it has no certificate that fits the key: {0}")]
    Mismatch(rustls::Error),
}

/// Reads a certificate and its key.
pub(crate) fn acceptor(files: &TlsFiles) -> Result<TlsAcceptor, ListenError> {
    read_pair(files).map_err(|error| {
        ListenError::Certificate(match error {
            CertificateError::Mismatch(why) => format!("both together: {why}"),
            error => error.to_string(),
        })
    })
}

/// As [`acceptor`], with an error that says which file is wrong.
pub(crate) fn read_pair(files: &TlsFiles) -> Result<TlsAcceptor, CertificateError> {
    let read = |file| Limit::CERTIFICATES.read_file(file).map_err(pem::Error::Io);
    let chain = read(&files.cert)
        .and_then(|pem| CertificateDer::pem_slice_iter(&pem).collect::<Result<Vec<_>, _>>())
        .map_err(CertificateError::Chain)?;
    let key = read(&files.key)
        .and_then(|pem| PrivateKeyDer::from_pem_slice(&pem))
        .map_err(CertificateError::Key)?;
    // The provider is given here, so that it does not matter which one the process has installed.
    #[allow(deprecated, reason = "ring lacks only post-quantum algorithms")]
    let mut config = ServerConfig::builder_with_provider(Arc::new(ring::default_provider()))
        .with_safe_default_protocol_versions()
        .expect("ring supports the default versions")
        .with_no_client_auth()
        .with_single_cert(chain, key)
        .map_err(CertificateError::Mismatch)?;
    config.alpn_protocols = vec![b"http/1.1".to_vec()];
    Ok(TlsAcceptor::from(Arc::new(config)))
}
