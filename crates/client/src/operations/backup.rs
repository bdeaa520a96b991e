//! Downloads a backup.

use std::time::Duration;

use bytes::Bytes;
use http_body_util::BodyExt as _;
use hyper::{Method, header::CONTENT_TYPE};
use tokio::time::timeout;

use crate::{
    Error, Handfast,
    connection::{
        http::{Answer, Ask, BUSY, Body, Fault},
        link::{Link, query},
    },
    wire::{BACKUP_MEDIA_TYPE, BackupQuery},
};

/// How long the node may be silent. Before its first byte, it counts the records of its logs.
const SILENCE_MAX: Duration = Duration::from_secs(120);

/// A backup that is arriving. Dropping it ends the backup at the node.
pub struct Backup {
    url: String,
    body: Body,
}

crate::debug::by_name!(Backup);

impl Handfast {
    /// Begins a backup of the node, or of a proxy at its admin address. Needs the role `operate`.
    ///
    /// # Errors
    /// The node refuses, or does not answer. One attempt is made at each address.
    pub async fn backup(&self, wanted: &BackupQuery) -> Result<Backup, Error> {
        let path =
            format!("/v1/backup{}", query([("only_keys", wanted.only_keys.then_some("true"))]));
        let addresses = &self.link.transport.addresses;
        let (mut at, mut untried) = (addresses.current(), addresses.count());
        loop {
            untried -= 1;
            match begin(&self.link, at, &path).await {
                Err(error) if untried > 0 && is_away(&error) => at = addresses.leave(at),
                begun => return begun,
            }
        }
    }
}

impl Backup {
    /// The next bytes; `None` after the last ones. The node gives up if it cannot send any for a
    /// minute. Only the backup's own end mark proves that it is complete.
    ///
    /// # Errors
    /// The node has failed or stopped, or the connection broke.
    pub async fn chunk(&mut self) -> Result<Option<Bytes>, Error> {
        let why = match timeout(SILENCE_MAX, self.body.frame()).await {
            Ok(None) => return Ok(None),
            Ok(Some(Ok(frame))) => return Ok(Some(frame.into_data().unwrap_or_default())),
            Ok(Some(Err(error))) => error.to_string(),
            Err(_) => format!("nothing came for {} s", SILENCE_MAX.as_secs()),
        };
        Err(Error::NoAnswer { url: self.url.clone(), why })
    }
}

async fn begin(link: &Link, at: usize, path: &str) -> Result<Backup, Error> {
    let (transport, url) = (&link.transport, || link.transport.addresses.base(at).to_owned());
    let failed = |fault| match fault {
        Fault::NotSent(why) => Error::Unreachable { url: url(), why },
        Fault::Lost(why) => Error::NoAnswer { url: url(), why },
    };
    let ask = Ask::new(Method::GET, path.into(), None, SILENCE_MAX, Duration::ZERO);
    let ask = ask.because(link.reason.clone());
    let request = transport.request(at, &ask).map_err(Error::Setup)?;
    let begun = async {
        let response = transport.carrier.send(request).await.map_err(failed)?;
        let (status, kind) = (response.status().as_u16(), response.headers().get(CONTENT_TYPE));
        if status == 200 && kind.is_some_and(|kind| kind == BACKUP_MEDIA_TYPE) {
            transport.addresses.stay(at);
            return Ok(Backup { url: url(), body: response.into_body() });
        }
        Err(link.error(&Answer::read(response).await.map_err(failed)?, status))
    };
    let begun = timeout(SILENCE_MAX, transport.unless_silent(at, begun)).await.ok().flatten();
    begun.unwrap_or_else(|| Err(failed(Fault::Lost("the backup did not begin in time".into()))))
}

/// Whether another address may do better.
fn is_away(error: &Error) -> bool {
    match error {
        Error::Busy(problem) => problem.code != BUSY,
        Error::Unreachable { .. } | Error::NoAnswer { .. } | Error::NotHandfast { .. } => true,
        _ => false,
    }
}
