//! The digest of a body that comes in parts.

use base64::{Engine as _, engine::general_purpose::URL_SAFE_NO_PAD};
use hyper::{
    HeaderMap,
    header::{CONTENT_ENCODING, CONTENT_TYPE},
};
use sha2::{Digest as _, Sha256};

const ALGORITHM: &str = "hf1-sha256";
/// The length of a digest as text: the algorithm, a colon, and 256 bits in Base64.
const TEXT_BYTES: usize = ALGORITHM.len() + 1 + 43;

/// The digest of a request's body that is too large for the memory, or is known for another reason.
///
/// Put it into the extensions of the request. Then the layer compares the request by this digest,
/// and hands the body on without reading it. Such a body must be complete already, for example in a
/// file: a caller that hangs up while it sends must not have begun anything.
///
/// Clients choose a new boundary for each attempt to send a form with files. [`BodyDigest::of`]
/// leaves it out.
#[derive(Clone, Debug)]
pub struct BodyDigest {
    digest: Sha256,
    length: u64,
    form: Option<Form>,
}

/// A form with files.
#[derive(Clone, Debug)]
struct Form {
    /// What begins the line between two parts.
    boundary: Vec<u8>,
    /// The beginning of a line, as long as it may be a boundary; `None` within a line.
    line: Option<Vec<u8>>,
}

impl Default for BodyDigest {
    fn default() -> Self {
        Self { digest: Sha256::new_with_prefix(b"bytes"), length: 0, form: None }
    }
}

impl BodyDigest {
    /// For the body that these headers describe.
    pub fn of(headers: &HeaderMap) -> Self {
        let form = boundary(headers).map(|boundary| Form { boundary, line: Some(Vec::new()) });
        Self { form, ..Self::default() }
    }

    /// Adds the next part of the body.
    pub fn update(&mut self, data: &[u8]) {
        self.length += data.len() as u64;
        let Some(Form { boundary, line }) = &mut self.form else { return self.digest.update(data) };
        for part in data.split_inclusive(|byte| *byte == b'\n') {
            let is_end = part.ends_with(b"\n");
            match line {
                Some(begun) => {
                    begun.extend_from_slice(part);
                    if is_end || begun.len() >= boundary.len() {
                        add_line(&mut self.digest, boundary, begun);
                        *line = None;
                    }
                }
                None => self.digest.update(part),
            }
            if is_end {
                *line = Some(Vec::new());
            }
        }
    }

    pub(super) fn length(&self) -> u64 {
        self.length
    }

    pub(super) fn text(&self) -> String {
        let mut digest = self.digest.clone();
        if let Some(Form { boundary, line: Some(line) }) = &self.form {
            add_line(&mut digest, boundary, line);
        }
        text_of(digest)
    }
}

fn add_line(digest: &mut Sha256, boundary: &[u8], line: &[u8]) {
    let rest = line.strip_prefix(boundary);
    digest.update([u8::from(rest.is_some())]);
    digest.update(rest.unwrap_or(line));
}

fn boundary(headers: &HeaderMap) -> Option<Vec<u8>> {
    let (kind, parameters) = content_type(headers)?;
    let mut parameters = parameters.split(';').filter_map(|text| text.trim().split_once('='));
    let (_, boundary) = parameters.find(|(name, _)| name.eq_ignore_ascii_case("boundary"))?;
    let is_form = kind.starts_with("multipart/");
    is_form.then(|| format!("--{}", boundary.trim_matches('"')).into_bytes())
}

/// The type of the body without its parameters, in small letters, and the parameters.
pub(super) fn content_type(headers: &HeaderMap) -> Option<(String, &str)> {
    let text = headers.get(CONTENT_TYPE).filter(|_| !headers.contains_key(CONTENT_ENCODING))?;
    let text = text.to_str().ok()?;
    let (kind, parameters) = text.split_once(';').unwrap_or((text, ""));
    Some((kind.trim().to_ascii_lowercase(), parameters))
}

/// A digest with the name of its algorithm.
pub(super) fn text_of(digest: Sha256) -> String {
    let mut text = String::with_capacity(TEXT_BYTES);
    text.extend([ALGORITHM, ":"]);
    URL_SAFE_NO_PAD.encode_string(digest.finalize(), &mut text);
    text
}
