//! The bearer token of a client.

use std::{
    fs::File,
    io::Read as _,
    path::{Path, PathBuf},
};

use hyper::header::HeaderValue;
use parking_lot::Mutex;

use crate::Error;

const FILE_BYTES_MAX: u64 = 64 << 10;

pub(crate) struct Token {
    /// Marked as sensitive, so that it is not printed.
    last: Mutex<HeaderValue>,
    /// Read for each request, because an issuer replaces tokens before they expire.
    file: Option<PathBuf>,
}

impl Token {
    /// With both, `text` counts until the file can be read.
    pub fn new(text: Option<String>, file: Option<PathBuf>) -> Result<Option<Self>, Error> {
        let first = match (text, &file) {
            (Some(text), _) => bearer(&text)?,
            (None, Some(file)) => read(file)?,
            (None, None) => return Ok(None),
        };
        // A pipe can be read only once.
        Ok(Some(Self { last: Mutex::new(first), file: file.filter(|file| file.is_file()) }))
    }

    /// The last one stays while the file is being replaced.
    pub fn header(&self) -> HeaderValue {
        let read = self.file.as_ref().and_then(|file| read(file).ok());
        let mut last = self.last.lock();
        if let Some(read) = read {
            *last = read;
        }
        last.clone()
    }
}

fn read(file: &Path) -> Result<HeaderValue, Error> {
    let mut text = String::new();
    let read = File::open(file).and_then(|it| it.take(FILE_BYTES_MAX).read_to_string(&mut text));
    let failed = |why: String| Error::Setup(format!("failed to read {}: {why}", file.display()));
    read.map_err(|why| failed(why.to_string()))?;
    match text.trim_start_matches('\u{feff}').trim() {
        "" => Err(failed("it is empty".into())),
        token => bearer(token),
    }
}

pub(crate) fn bearer(token: &str) -> Result<HeaderValue, Error> {
    let mut value = HeaderValue::try_from(format!("Bearer {}", token.trim()).into_bytes())
        .map_err(|_| Error::Setup("the token holds characters that HTTP does not allow".into()))?;
    value.set_sensitive(true);
    Ok(value)
}
