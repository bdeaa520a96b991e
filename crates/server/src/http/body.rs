//! Reads the bodies of requests: limited in size and time, declared as JSON, and converted to a
//! wire type. Also writes the bodies of answers.

use std::{borrow::Cow, time::Duration};

use axum::{
    body::{Body, Bytes, HttpBody as _},
    extract::Request,
    http::{HeaderValue, header},
    response::{IntoResponse, Response},
};
use handfast_client::wire::RawJson;
use handfast_node::context::Permit as _;
use handfast_participants::http::content::decompressed;
use http_body_util::{BodyExt, LengthLimitError, Limited};
use serde::{
    Serialize,
    de::{DeserializeOwned, IgnoredAny},
};
use tokio::time::{Instant, timeout_at};

use super::{Problem, codes, door::RequestPermit};

/// The time limit for receiving a body.
const BODY_TIMEOUT: Duration = Duration::from_secs(30);
/// Longer bodies count in the memory budget.
const FREE_BYTES: usize = 8 << 10;
/// About how many copies of its body a request has at once: as text, parsed, and as records.
const COPIES: usize = 4;

/// The maximum length of a request's body. If a request has no such limit, it cannot have a body.
#[derive(Clone, Copy)]
pub struct Bound(pub usize);

/// Reads the body as a `T`.
///
/// # Errors
/// What is wrong with the body. Nothing has happened.
pub async fn json<T: DeserializeOwned>(request: Request) -> Result<T, Problem> {
    parse(&declared_json(request).await?)
}

/// Reads a body that is declared as JSON, for [`parse`].
pub(crate) async fn declared_json(request: Request) -> Result<Bytes, Problem> {
    check_content_type(&request)?;
    bytes(request).await
}

/// Reads the body as a `T`, or returns `T::default()` if there is none.
///
/// # Errors
/// What is wrong with the body. Nothing has happened.
pub async fn json_or_empty<T: DeserializeOwned + Default>(request: Request) -> Result<T, Problem> {
    let bytes = declared_json_or_empty(request).await?;
    if bytes.is_empty() { Ok(T::default()) } else { parse(&bytes) }
}

/// As [`declared_json`], but an empty body needs no declaration.
pub(crate) async fn declared_json_or_empty(request: Request) -> Result<Bytes, Problem> {
    let declared = check_content_type(&request);
    let bytes = bytes(request).await?;
    if !bytes.is_empty() {
        declared?;
    }
    Ok(bytes)
}

/// As [`json`], for a request that cannot keep a long number, and so refuses it.
pub(crate) async fn exact_json<T: DeserializeOwned>(request: Request) -> Result<T, Problem> {
    let bytes = declared_json(request).await?;
    let read = parse(&bytes)?;
    handfast_saga::json::<IgnoredAny>(&decode(&bytes)?)
        .map_err(|error| Problem::new(&codes::WRONG_SHAPE, error.why))?;
    Ok(read)
}

/// The JSON of a body that was parsed, if parsing has changed one of its numbers.
pub(crate) fn written(bytes: &[u8]) -> Result<Option<RawJson>, Problem> {
    Ok(handfast_saga::digits::written(&decode(bytes)?))
}

/// An answer in JSON. It replaces axum's own type, whose buffer is slow for the many small pieces
/// of JSON.
pub struct Json<T>(pub T);

impl<T: Serialize> IntoResponse for Json<T> {
    fn into_response(self) -> Response {
        let mut text = Vec::with_capacity(512);
        serde_json::to_writer(&mut text, &self.0).expect("wire types have text keys only");
        let mut response = Response::new(text.into());
        let json = HeaderValue::from_static("application/json");
        response.headers_mut().insert(header::CONTENT_TYPE, json);
        response
    }
}

/// Reads a body without decoding it, to pass it on.
pub(crate) async fn as_sent(
    body: Body,
    Bound(max): Bound,
    place: &RequestPermit,
) -> Result<Bytes, Problem> {
    let longest = body.size_hint().exact().map_or(max, |length| length as usize);
    let bytes = receive(body, max, reserve(Some(place), longest)).await?;
    place.shrink_to(bytes.len() * COPIES);
    Ok(bytes)
}

async fn bytes(request: Request) -> Result<Bytes, Problem> {
    let max = request.extensions().get().map_or(0, |Bound(max)| *max);
    let (parts, body) = request.into_parts();
    let place = parts.extensions.get::<RequestPermit>();
    let kept = place.and_then(RequestPermit::take_body);
    let keeper = place.filter(|_| kept.is_some());
    let body = kept.unwrap_or(body);
    let is_encoded = parts.headers.contains_key(header::CONTENT_ENCODING);
    let declared = body.size_hint().exact().filter(|_| !is_encoded);
    let longest = declared.map_or(max, |length| length as usize);
    let mut bytes = receive(body, max, reserve(place, longest)).await?;
    if let Some(place) = keeper {
        place.keep_body(bytes.clone().into());
    }
    if is_encoded {
        if bytes.len() <= FREE_BYTES {
            reserve(place, longest).await?;
        }
        bytes = match decompressed(&parts.headers, bytes, max) {
            Ok((bytes, true)) => bytes,
            Ok((_, false)) => return Err(too_large(max)),
            Err(why) => {
                return Err(Problem::new(&codes::WRONG_CONTENT_TYPE, why)
                    .cure("Send it as it is, or with `Content-Encoding: gzip`."));
            }
        };
    }
    if let Some(place) = place.filter(|_| declared.is_none()) {
        place.shrink_to(bytes.len() * COPIES);
    }
    Ok(bytes)
}

/// Waits for the memory that a body of this length needs.
async fn reserve(place: Option<&RequestPermit>, length: usize) -> Result<(), Problem> {
    match place {
        Some(place) => place.reserve(length * COPIES).await,
        None => Ok(()),
    }
}

/// Receives a body. Beyond [`FREE_BYTES`] it first waits for `reserve`, and so does the client.
async fn receive(
    body: Body,
    max: usize,
    reserve: impl Future<Output = Result<(), Problem>>,
) -> Result<Bytes, Problem> {
    // A client that announces its body and waits for permission to send it gets this answer before
    // it sends it.
    if body.size_hint().lower() > max as u64 {
        return Err(too_large(max));
    }
    let declared = body.size_hint().lower() as usize;
    let (mut body, mut bytes) = (Limited::new(body, max), Vec::new());
    let (mut until, mut reserve) = (Instant::now() + BODY_TIMEOUT, Some(reserve));
    loop {
        let data = match timeout_at(until, body.frame()).await {
            Ok(None) => return Ok(bytes.into()),
            Ok(Some(Ok(frame))) => frame.into_data().unwrap_or_default(),
            Ok(Some(Err(error))) if error.is::<LengthLimitError>() => return Err(too_large(max)),
            Ok(Some(Err(_))) => {
                return Err(Problem::new(&codes::MALFORMED_JSON, "the body broke off"));
            }
            Err(_) => {
                let detail = format!("not complete after {} s", BODY_TIMEOUT.as_secs());
                return Err(Problem::new(&codes::SLOW_BODY, detail));
            }
        };
        if let Some(reserve) = reserve.take_if(|_| bytes.len() + data.len() > FREE_BYTES) {
            let began = Instant::now();
            reserve.await?;
            until += began.elapsed();
            bytes.reserve_exact(declared.saturating_sub(bytes.len()));
        }
        bytes.extend_from_slice(&data);
    }
}

fn too_large(max: usize) -> Problem {
    let detail = format!("the body is longer than {max} bytes");
    Problem::new(&codes::BODY_TOO_LARGE, detail).up_to("limits.body_bytes_max", max)
}

fn check_content_type(request: &Request) -> Result<(), Problem> {
    let declared = request.headers().get(header::CONTENT_TYPE);
    if declared.is_some_and(|value| value == "application/json") {
        return Ok(());
    }
    let declared = declared.map(|value| value.to_str().unwrap_or("?"));
    let media = declared.unwrap_or_default().split(';').next().unwrap_or_default().trim();
    if media.eq_ignore_ascii_case("application/json") {
        return Ok(());
    }
    let detail = match declared {
        Some(declared) => format!("it is declared as {declared:?}"),
        None => "it is not declared at all".into(),
    };
    Err(Problem::new(&codes::WRONG_CONTENT_TYPE, detail))
}

pub(crate) fn parse<T: DeserializeOwned>(bytes: &[u8]) -> Result<T, Problem> {
    parse_text(&decode(bytes)?)
}

fn malformed(why: String) -> Problem {
    Problem::new(&codes::MALFORMED_JSON, why)
}

fn decode(bytes: &[u8]) -> Result<Cow<'_, str>, Problem> {
    handfast_saga::text(bytes).map_err(malformed)
}

fn parse_text<T: DeserializeOwned>(text: &str) -> Result<T, Problem> {
    // A list would be read as the values of the fields, in their order.
    if text.trim_start().starts_with('[') {
        return Err(Problem::new(&codes::WRONG_SHAPE, "it is a list, and must be an object"));
    }
    handfast_saga::request(text).map_err(|error| match error.is_malformed {
        true => malformed(error.to_string()),
        false => Problem::new(&codes::WRONG_SHAPE, error.why),
    })
}
