//! Serves the files of the console, which `web/` builds into `console/`.
//!
//! They hold no data, so they need neither a token nor a node that is ready.

use std::{io::Write as _, sync::OnceLock};

use axum::{
    body::Bytes,
    http::{HeaderMap, HeaderName, Method, StatusCode, header},
    response::{IntoResponse, Response},
};
use flate2::{Compression, write::GzEncoder};
use sha2::{Digest as _, Sha256};

use crate::http::{
    Problem, codes,
    door::{Access, Routes},
};

const POLICY: &str = "default-src 'none'; script-src 'self'; style-src 'self'; img-src 'self'; \
    connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
    require-trusted-types-for 'script'";

const HEADERS: [(HeaderName, &str); 7] = [
    (header::CONTENT_SECURITY_POLICY, POLICY),
    (header::X_CONTENT_TYPE_OPTIONS, "nosniff"),
    // The login takes the port of the page from `Referer`.
    (header::REFERRER_POLICY, "same-origin"),
    (HeaderName::from_static("cross-origin-resource-policy"), "same-origin"),
    (header::X_FRAME_OPTIONS, "DENY"),
    // The names stay the same in every version, so a browser must ask each time.
    (header::CACHE_CONTROL, "no-cache"),
    (header::VARY, "accept, accept-encoding"),
];

static PAGE: File = File::new("text/html; charset=utf-8", include_bytes!("../console/index.html"));
static SCRIPT: File =
    File::new("text/javascript; charset=utf-8", include_bytes!("../console/console.js"));
static STYLE: File = File::new("text/css; charset=utf-8", include_bytes!("../console/console.css"));
static ICON: File = File::new("image/svg+xml", include_bytes!("../console/icon.svg"));

struct File {
    content_type: &'static str,
    plain: &'static [u8],
    /// Made for the first request, so that it does not delay the start.
    packed: OnceLock<Packed>,
}

struct Packed {
    /// Quoted. It is sent as a weak tag, which holds for both encodings.
    tag: String,
    gzip: Bytes,
}

/// The routes of the files. They are no part of the API, or of its document.
pub(crate) fn routes<S: Clone + Send + Sync + 'static>() -> Routes<S> {
    let files = [("/console.js", &SCRIPT), ("/console.css", &STYLE), ("/icon.svg", &ICON)];
    let routes = Routes::default().on(Method::GET, "/", Access::Everybody, page);
    files.into_iter().fold(routes, |routes, (path, file)| {
        let serve = async move |request: HeaderMap| file.answer(&request);
        routes.on(Method::GET, path, Access::Everybody, serve)
    })
}

/// Tells where the console is, for the person who has started the node.
pub(crate) fn announce(url: &str) {
    // A browser cannot open the address that stands for all of them.
    let url = url.replace("://0.0.0.0:", "://localhost:").replace("://[::]:", "://localhost:");
    tracing::info!("the console is at {url}/");
}

/// A program that asks for `/` has lost its path, and must not take a page for success.
async fn page(request: HeaderMap) -> Result<Response, Problem> {
    if !accepts(&request, header::ACCEPT, "text/html") {
        return Err(Problem::new(&codes::NO_SUCH_ROUTE, "nothing but the console is at \"/\"")
            .cure("Open it in a browser, or see /openapi.json for the paths of the API."));
    }
    Ok(PAGE.answer(&request))
}

impl File {
    const fn new(content_type: &'static str, plain: &'static [u8]) -> Self {
        Self { content_type, plain, packed: OnceLock::new() }
    }

    fn answer(&self, request: &HeaderMap) -> Response {
        let Packed { tag, gzip } = self.packed.get_or_init(|| Packed::of(self.plain));
        let common = (HEADERS, [(header::ETAG, format!("W/{tag}"))]);
        let content_type = [(header::CONTENT_TYPE, self.content_type)];
        if items(request, header::IF_NONE_MATCH).any(|it| it.trim_start_matches("W/") == tag) {
            (StatusCode::NOT_MODIFIED, common.0, common.1).into_response()
        } else if accepts(request, header::ACCEPT_ENCODING, "gzip") {
            let encoding = [(header::CONTENT_ENCODING, "gzip")];
            (common.0, common.1, content_type, encoding, gzip.clone()).into_response()
        } else {
            (common.0, common.1, content_type, self.plain).into_response()
        }
    }
}

impl Packed {
    fn of(plain: &[u8]) -> Self {
        let digest = Sha256::digest(plain);
        let digits: String = digest[..12].iter().map(|byte| format!("{byte:02x}")).collect();
        let mut encoder = GzEncoder::new(Vec::new(), Compression::default());
        let gzip = encoder.write_all(plain).and_then(|()| encoder.finish());
        Self { tag: format!("\"{digits}\""), gzip: gzip.expect("it writes to memory").into() }
    }
}

/// The items of a header that is a list.
fn items(request: &HeaderMap, name: HeaderName) -> impl Iterator<Item = &str> {
    let lines = request.get_all(name).into_iter().filter_map(|line| line.to_str().ok());
    lines.flat_map(|line| line.split(',')).map(str::trim)
}

/// Whether a header names `wanted`, and not with the weight 0.
fn accepts(request: &HeaderMap, name: HeaderName, wanted: &str) -> bool {
    items(request, name).any(|item| {
        let mut parts = item.split(';').map(str::trim);
        parts.next().is_some_and(|it| it.eq_ignore_ascii_case(wanted))
            && !parts.any(|it| it.strip_prefix("q=").is_some_and(|q| q.parse() == Ok(0.0_f32)))
    })
}
