//! `handfast subject`: persons whose data is in events.

use handfast_client::{
    Error,
    wire::{self, ForgetSubject},
};

use super::{client, confirm};
use crate::{
    args::{Subject, SubjectCommand},
    exit::{Exit, Failure},
    output::{Output, utc},
};

pub async fn run(Subject { node, command }: Subject, output: &Output) -> Result<Exit, Failure> {
    let hf = client(&node)?;
    let subject = match command {
        SubjectCommand::Show { name } => hf.subject(&name).await?,
        SubjectCommand::Forget { name, reason, anyway, confirm } => {
            let plan = async {
                let subject = match hf.subject(&name).await {
                    Err(Error::NotFound(_)) if anyway => None,
                    subject => Some(subject?),
                };
                Ok((subject, format!("make the personal data of {name} unreadable for ever")))
            };
            if !confirm::proceeds(confirm, plan, output).await? {
                return Ok(Exit::Ok);
            }
            let forgotten = hf.forget(&name, &ForgetSubject { reason, anyway }).await;
            forgotten
                .map_err(|why| Failure::of_change(why, "it is forgotten", "the same command"))?
        }
    };
    output.data(&subject, |wire::Subject { name, key_since_ms, forgotten_at_ms }| {
        let forgotten = forgotten_at_ms.map(|at| format!("was forgotten at {}", utc(at)));
        let key = key_since_ms.map(|at| format!("has a key since {}", utc(at)));
        format!("{name} {}", Vec::from_iter(forgotten.into_iter().chain(key)).join(", and "))
    });
    Ok(Exit::Ok)
}
