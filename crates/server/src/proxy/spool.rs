//! Bodies of requests with a key are read before their run begins. Large ones wait in a file.

use std::{io, path::PathBuf, sync::Arc, time::Duration};

use axum::{
    body::{Body, Bytes, HttpBody as _},
    http::{HeaderValue, Request, header::CONTENT_LENGTH},
};
use futures_util::stream::try_unfold;
use handfast_client::idempotency::{BodyDigest, Rule};
use http_body_util::BodyExt as _;
use tokio::{
    fs::File,
    io::{AsyncReadExt as _, AsyncSeekExt as _, AsyncWriteExt as _},
    sync::{OwnedSemaphorePermit, Semaphore},
};

use super::silence::IdleTimeoutBody;

/// Longest body that is kept in memory.
const IN_MEMORY_MAX: u64 = 1 << 20;
/// Most bodies in files at once.
const FILES_MAX: usize = 256;
/// How much of a file is read at once.
const PART_BYTES: usize = 64 * 1024;

/// Keeps large bodies in files.
pub(super) struct Spool {
    /// The files have no names there, so nothing of them is left after a crash.
    directory: PathBuf,
    bytes_max: u64,
    places: Arc<Semaphore>,
}

/// Why a body was not read.
#[derive(Debug, thiserror::Error)]
pub(super) enum Unread {
    #[error("the body of a request with a key has at most {0} bytes")]
    TooLong(u64),
    #[error("{FILES_MAX} requests with large bodies are running already")]
    Busy,
    #[error("{0}")]
    BrokeOff(axum::BoxError),
    #[error("the body could not be kept: {0}")]
    File(#[from] io::Error),
}

type QueryParams = Request<IdleTimeoutBody<Body>>;

impl Spool {
    /// Takes bodies as long as one of the rules allows.
    pub fn new(directory: PathBuf, rules: &[Rule]) -> Self {
        let most = rules.iter().map(|rule| rule.request_bytes_max);
        let bytes_max = most.fold(Rule::default().request_bytes_max, usize::max) as u64;
        Self { directory, bytes_max, places: Arc::new(Semaphore::new(FILES_MAX)) }
    }

    /// Whether a body is or may be too long for the memory. Shorter ones are left to the layer.
    pub fn is_needed(request: &QueryParams) -> bool {
        request.body().size_hint().upper().is_none_or(|most| most > IN_MEMORY_MAX)
    }

    /// Reads a body, into a file if it is long.
    pub async fn read(
        &self,
        request: QueryParams,
        timeout: Duration,
    ) -> Result<QueryParams, Unread> {
        if request.body().size_hint().lower() > self.bytes_max {
            return Err(Unread::TooLong(self.bytes_max));
        }
        let (mut parts, mut body) = request.into_parts();
        let mut read = Vec::new();
        while let Some(data) = next(&mut body).await? {
            read.extend_from_slice(&data);
            if read.len() as u64 > IN_MEMORY_MAX {
                let digest = BodyDigest::of(&parts.headers);
                let (body, length, digest) = self.store(read.into(), body, digest).await?;
                parts.extensions.insert(digest);
                parts.headers.insert(CONTENT_LENGTH, HeaderValue::from(length));
                return Ok(Request::from_parts(parts, IdleTimeoutBody::new(body, timeout)));
            }
        }
        let body = IdleTimeoutBody::new(Body::from(read), timeout);
        Ok(Request::from_parts(parts, body))
    }

    /// Writes a body to a file: what was read of it, and the rest.
    async fn store(
        &self,
        read: Bytes,
        mut rest: IdleTimeoutBody<Body>,
        mut digest: BodyDigest,
    ) -> Result<(Body, u64, BodyDigest), Unread> {
        let place = Arc::clone(&self.places).try_acquire_owned().map_err(|_| Unread::Busy)?;
        let mut file = File::from_std(tempfile::tempfile_in(&self.directory)?);
        let mut length = 0;
        let mut next_data = Some(read);
        while let Some(data) = next_data {
            length += data.len() as u64;
            if length > self.bytes_max {
                return Err(Unread::TooLong(self.bytes_max));
            }
            digest.update(&data);
            file.write_all(&data).await?;
            next_data = next(&mut rest).await?;
        }
        file.rewind().await?;
        Ok((from_file(file, place), length, digest))
    }
}

/// The next data of a body. Trailers are left out, since the layer leaves them out, too.
async fn next(body: &mut IdleTimeoutBody<Body>) -> Result<Option<Bytes>, Unread> {
    while let Some(frame) = body.frame().await {
        if let Ok(data) = frame.map_err(Unread::BrokeOff)?.into_data() {
            return Ok(Some(data));
        }
    }
    Ok(None)
}

fn from_file(file: File, place: OwnedSemaphorePermit) -> Body {
    let parts = try_unfold((file, place), async |(mut file, place)| {
        let mut part = Vec::with_capacity(PART_BYTES);
        let read = file.read_buf(&mut part).await?;
        io::Result::Ok((read > 0).then(|| (Bytes::from(part), (file, place))))
    });
    Body::from_stream(parts)
}
