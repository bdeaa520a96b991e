//! Erases a person's data from events that cannot be changed, by destroying its key
//! (crypto-shredding).
//!
//! A subject is a person whose data in events is encrypted with a key of their own. To forget a
//! subject destroys that key, and then appends an event `SubjectForgotten`, so that read models
//! delete their copies. If the node crashes between these steps, `recover` appends the event at the
//! next start.

mod cipher;
mod keys;
mod sealed;

use handfast_events::{
    limits,
    store::{Append, Command, Event},
};
use handfast_node_base::problem::{Problem, codes};
use handfast_runtime::stop_point;
use handfast_wire as wire;
use tokio::sync::oneshot;

use self::keys::Forgotten;
pub(super) use self::{
    keys::Subjects,
    sealed::{KeyCache, Personal, seal_for_nobody},
};
use super::{Events, checks::check_reason};

/// How the id of an event `SubjectForgotten` begins. Two numbers follow.
const ANNOUNCEMENT: &str = "forgotten:";

/// Whether the node may give this id to an event `SubjectForgotten`.
pub(super) fn is_announcement_id(id: &str) -> bool {
    let numbers = id.strip_prefix(ANNOUNCEMENT).and_then(|rest| rest.split_once(':'));
    numbers
        .is_some_and(|(position, at_ms)| [position, at_ms].iter().all(|n| n.parse::<u64>().is_ok()))
}

impl Events {
    /// Whether a subject has a key, and when it was forgotten.
    ///
    /// # Errors
    /// It never had a key.
    pub async fn show_subject(&self, name: String) -> Result<wire::Subject, Problem> {
        self.scope().check_name("name", &name)?;
        self.check_active().await?;
        self.blocking(move |events, _| events.subjects().show(name)).await?
    }

    /// Destroys the key of a subject, and appends an event `SubjectForgotten`. This is finished
    /// also if the returned future is dropped. May be repeated.
    ///
    /// # Errors
    /// The request is wrong, the subject never had a key, or not all of it could be written.
    pub async fn forget_subject(
        &self,
        name: String,
        asked: wire::ForgetSubject,
        by: &str,
    ) -> Result<wire::Subject, Problem> {
        self.scope().check_name("name", &name)?;
        self.check_active().await?;
        limits::name("name", &name)?;
        let wire::ForgetSubject { reason, anyway } = asked;
        check_reason(&reason)?;
        let why = serde_json::json!({ "reason": reason, "by": by }).to_string();
        let events = self.clone();
        let (answer, result) = oneshot::channel();
        self.tasks().spawn(async move {
            // The caller may have gone.
            drop(answer.send(forget(&events, name, anyway, why).await));
        });
        self.ownership().unless_down(result).await.and_then(Result::ok).unwrap_or_else(|| {
            let detail = "the node is stopping, or its store is down; whether the subject is \
                          forgotten is not known";
            Err(Problem::new(&codes::NOT_WRITTEN, detail).cure("Send the same again."))
        })
    }
}

async fn forget(
    events: &Events,
    name: String,
    anyway: bool,
    why: String,
) -> Result<wire::Subject, Problem> {
    // It waits while the store is down: what follows must happen once the key is destroyed.
    let forgotten = events.blocking(move |events, _| events.subjects().forget(&name, anyway, &why));
    let forgotten = forgotten.await?;
    events.refresh();
    stop_point::reach("after_key_destroyed");
    // Only now. Otherwise a read model could get personal data after it has deleted it.
    announce(events, forgotten?).await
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
        let detail =
            format!("the key is destroyed, but read models were not notified: {}", why.line());
        Problem::new(&codes::NOT_WRITTEN, detail).cure("Send the same again.")
    })?;
    Ok(wire::Subject { name: data.subject, key_since_ms: None, forgotten_at_ms: Some(at_ms) })
}

/// Announces the keys that were destroyed just before a crash.
pub(super) async fn recover(events: Events) {
    let Ok(lately) = events.blocking(|events, _| events.subjects().lately_forgotten()).await else {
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
