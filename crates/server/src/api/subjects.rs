//! Subjects: persons whose data in events is encrypted with a key of their own, so that it can be
//! forgotten though the events stay.

mod cipher;
mod keys;
mod sealed;

use axum::{
    Extension,
    extract::{Request, State},
    http::Method,
};
use handfast_client::wire;
use handfast_events::{
    limits,
    store::{Append, Command, Event},
};

use self::keys::Forgotten;
pub(crate) use self::{cipher::Key, keys::Subjects, sealed::Personal};
use crate::{
    events::{Events, check_reason},
    features::Api,
    http::{
        Problem,
        asked::{Asked, Nothing},
        auth::{
            Caller,
            Role::{Operate, Read},
        },
        body::{self, Json},
        codes,
        door::{Access, Routes},
        path_param::PathParam,
    },
};

/// How the id of an event `SubjectForgotten` begins. Two numbers follow.
const ANNOUNCEMENT: &str = "forgotten:";

/// Whether the node may give this id to an event `SubjectForgotten`.
pub(crate) fn is_announcement_id(id: &str) -> bool {
    let numbers = id.strip_prefix(ANNOUNCEMENT).and_then(|rest| rest.split_once(':'));
    numbers
        .is_some_and(|(position, at_ms)| [position, at_ms].iter().all(|n| n.parse::<u64>().is_ok()))
}

pub(crate) fn routes() -> Routes<Api> {
    const SUBJECT: &str = "/v1/subjects/{*name}";
    let to_subject = Access::Verb(&[("forget", Operate)]);
    Routes::default().on(Method::GET, SUBJECT, Read, show).on(
        Method::POST,
        SUBJECT,
        to_subject,
        forget,
    )
}

/// The part of the OpenAPI document for this feature.
#[cfg(feature = "openapi")]
#[derive(utoipa::OpenApi)]
#[openapi(paths(show, forget))]
pub(crate) struct Document;

/// Shows whether a subject has a key, and when it was forgotten.
#[cfg_attr(feature = "openapi", utoipa::path(
    get, path = "/v1/subjects/{name}", operation_id = "show_subject", tag = "subjects",
    params(("name" = String, Path, description = "The subject's name, percent-encoded.")),
    responses((status = 200, description = "The subject.", body = wire::Subject))
))]
async fn show(
    State(events): State<Events>,
    PathParam(name): PathParam,
    _: Asked<Nothing>,
) -> Result<Json<wire::Subject>, Problem> {
    let owner = events.clone();
    events.read(move |_| owner.subjects().show(name)).await?.map(Json)
}

/// Destroys the key of a subject: its personal data in all events reads as `null` from now on.
///
/// An event `SubjectForgotten` is appended to the stream `handfast-forgotten`, for read models. If
/// there is no answer, send the same again.
#[cfg_attr(feature = "openapi", utoipa::path(
    post, path = "/v1/subjects/{name}:forget", operation_id = "forget_subject", tag = "subjects",
    params(("name" = String, Path, description = "The subject's name, percent-encoded.")),
    request_body = wire::ForgetSubject,
    responses((status = 200, description = "It is forgotten.", body = wire::Subject))
))]
async fn forget(
    State(events): State<Events>,
    Extension(Caller(by)): Extension<Caller>,
    PathParam(name_and_verb): PathParam,
    _: Asked<Nothing>,
    request: Request,
) -> Result<Json<wire::Subject>, Problem> {
    let Some(name) = name_and_verb.strip_suffix(":forget").map(str::to_owned) else {
        return Err(Problem::new(&codes::NO_SUCH_ROUTE, "a subject is told `:forget`"));
    };
    limits::name("name", &name)?;
    let wire::ForgetSubject { reason, anyway } = body::json(request).await?;
    check_reason(&reason)?;
    let why = serde_json::json!({ "reason": reason, "by": by }).to_string();
    // In a task, so that it is finished also if the caller hangs up.
    let forgotten = tokio::spawn(async move {
        let owner = events.clone();
        let forgotten = events.read(move |_| owner.subjects().forget(&name, anyway, &why)).await?;
        events.refresh();
        handfast_runtime::stop_point::reach("after_key_destroyed");
        // Only now. Otherwise a read model could get personal data after it has deleted it.
        announce(&events, forgotten?).await
    });
    forgotten.await.map_err(|why| Problem::new(&codes::NOT_WRITTEN, why.to_string()))?.map(Json)
}

/// Tells read models that a key is destroyed, unless they were told before.
async fn announce(events: &Events, forgotten: Forgotten) -> Result<wire::Subject, Problem> {
    let Forgotten { subject, position, at_ms, why } = forgotten;
    let data = wire::ForgottenSubject { subject };
    // No schema is asked: one that a user has registered must not keep it from being appended.
    let event = Event {
        stream: wire::FORGOTTEN_STREAM.into(),
        id: Some(format!("{ANNOUNCEMENT}{position}:{at_ms}")),
        event_type: wire::SUBJECT_FORGOTTEN.into(),
        data: serde_json::to_vec(&data).expect("it is JSON"),
        metadata: if why.is_null() { Vec::new() } else { why.text().into() },
        ..Event::default()
    };
    let append = Append { events: vec![event], ..Append::default() };
    events.carry_out(Command::Append(append)).await.map_err(Problem::from).map_err(|why| {
        let detail = format!("the key is destroyed, but read models are not told: {}", why.line());
        Problem::new(&codes::NOT_WRITTEN, detail).cure("Send the same again.")
    })?;
    Ok(wire::Subject { name: data.subject, key_since_ms: None, forgotten_at_ms: Some(at_ms) })
}

/// Announces the keys that were destroyed just before a crash.
pub(crate) async fn recover(events: Events) {
    let owner = events.clone();
    let Ok(lately) = events.read(move |_| owner.subjects().lately_forgotten()).await else {
        return;
    };
    let announced = async {
        for forgotten in lately? {
            announce(&events, forgotten).await?;
        }
        Ok::<_, Problem>(())
    };
    if let Err(error) = announced.await {
        tracing::warn!(error = error.line(), "subjects that were forgotten may not be announced");
    }
}
