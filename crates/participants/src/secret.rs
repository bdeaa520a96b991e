//! Passwords, tokens and signing keys, which may be changed in their files without a restart.

use std::{
    fmt, fs,
    os::unix::fs::MetadataExt,
    path::PathBuf,
    sync::Arc,
    time::{Duration, Instant, SystemTime},
};

use encoding_rs::{Encoding, UTF_8};
use handfast_input::Limit;
use parking_lot::Mutex;

use crate::http::credentials::{CredentialHistory, Source};

/// A file is looked at this often at most.
const LOOK_EVERY: Duration = Duration::from_secs(1);

/// A password or token. Shows nothing of itself.
#[derive(Clone, PartialEq, Eq)]
pub enum Secret {
    /// The secret itself.
    Text(String),
    /// The file that holds it, without line ends behind it and a byte order mark before it. It is
    /// read again for each new connection.
    File(PathBuf),
}

impl Secret {
    /// The secret as it is now.
    ///
    /// # Errors
    /// The file cannot be read, or holds nothing.
    pub fn read(&self) -> Result<String, String> {
        let file = match self {
            Self::Text(text) => return Ok(text.clone()),
            Self::File(file) => file,
        };
        let bytes = Limit::SETTINGS
            .read_file(file)
            .map_err(|error| format!("{} cannot be read: {error}", file.display()))?;
        // PowerShell's `>` writes UTF-16 with a byte order mark.
        let (encoding, mark) = Encoding::for_bom(&bytes).unwrap_or((UTF_8, 0));
        let text = encoding.decode_without_bom_handling_and_without_replacement(&bytes[mark..]);
        let is_unmarked_utf_16 =
            |text: &str| text.chars().filter(|c| *c == '\0').count() * 2 == text.len();
        let text =
            text.filter(|text| text.is_empty() || !is_unmarked_utf_16(text)).ok_or_else(|| {
                format!("{} is not {}: save it as UTF-8", file.display(), encoding.name())
            })?;
        match text.trim_end_matches(['\r', '\n']) {
            "" => Err(format!("{} holds nothing", file.display())),
            secret => Ok(secret.into()),
        }
    }

    /// Differs after each change of the file. None if there is no file, as while it is replaced.
    fn version(&self) -> Option<Version> {
        let Self::File(file) = self else { return None };
        let found = fs::metadata(file).ok()?;
        Some((found.modified().ok()?, found.ino(), found.len()))
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Text(_) => f.write_str("(secret)"),
            Self::File(file) => write!(f, "(secret in {})", file.display()),
        }
    }
}

impl From<&str> for Secret {
    fn from(text: &str) -> Self {
        Self::Text(text.into())
    }
}

/// When a file was written, its inode, and its length.
type Version = (SystemTime, u64, u64);

/// A value made from a secret, such as a header. It is made again when the secret's file changes.
pub(crate) struct FromSecret<T> {
    secret: Secret,
    make: Box<Make<T>>,
    last: Mutex<Last<T>>,
}

type Make<T> = dyn Fn(&str) -> Result<T, String> + Send + Sync;

struct Last<T> {
    value: T,
    version: Option<Version>,
    looked: Instant,
}

impl<T: Clone + 'static> FromSecret<T> {
    /// # Errors
    /// The secret cannot be read, or `make` refuses it.
    pub(crate) fn new(
        secret: Secret,
        make: impl Fn(&str) -> Result<T, String> + Send + Sync + 'static,
    ) -> Result<Self, String> {
        let version = secret.version();
        let value = make(&secret.read()?)?;
        let last = Mutex::new(Last { value, version, looked: Instant::now() });
        Ok(Self { secret, make: Box::new(make), last })
    }

    /// As [`Self::new`], and adds each text of the secret to the credentials that responses lose.
    pub(crate) fn hidden_by(
        credentials: &Arc<CredentialHistory>,
        source: Source,
        secret: Secret,
        make: fn(&str) -> Result<T, String>,
    ) -> Result<Self, String> {
        let credentials = Arc::clone(credentials);
        Self::new(secret, move |text| make(text).inspect(|_| credentials.add_secret(source, text)))
    }

    /// The value of the secret as it is now. If the changed secret cannot be used, a warning is
    /// logged, and the value before it stays in use.
    pub(crate) fn get(&self) -> T {
        let mut last = self.last.lock();
        if last.looked.elapsed() >= LOOK_EVERY {
            last.looked = Instant::now();
            let version = self.secret.version();
            if version.is_some() && version != last.version {
                last.version = version;
                match self.secret.read().and_then(|text| (self.make)(&text)) {
                    Ok(value) => last.value = value,
                    Err(why) => tracing::warn!(why, "a changed secret is not used"),
                }
            }
        }
        last.value.clone()
    }
}
