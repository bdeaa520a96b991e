//! What the owner of a spread cluster asks about one transaction. Its holder answers.

use handfast_wire as wire;
use serde::{Deserialize, Serialize, de::DeserializeOwned};
use serde_json::value::{RawValue, to_raw_value};

use super::bulk::BulkCommand;
use crate::{
    context::Unlimited,
    coordinator::{Coordinator, model::checks::Trace, transactions::Transactions},
    members::{Call, Members, To},
    problem::{Problem, codes},
    scope::Scope,
};

/// The holder's answer as JSON, or its refusal. The refusal travels inside the answer, so that no
/// fault on the way is taken for a word about the transaction.
pub(crate) type HolderResponse = Result<Box<RawValue>, wire::Problem>;

/// Shows a transaction.
#[derive(Serialize, Deserialize)]
pub(crate) struct ShowTransaction {
    pub gid: String,
    pub scope: Scope,
    pub with_values: bool,
}

/// Changes a transaction. It is not sent again by itself: a refusal of the second call would hide
/// that the first may have been carried out.
#[derive(Serialize, Deserialize)]
pub(crate) struct ChangeTransaction {
    gid: String,
    by: String,
    word: HolderCommand,
}

/// What a transaction is told.
#[derive(Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum HolderCommand {
    Begin { wanted: Box<wire::BeginTransaction>, trace: Trace },
    Signal(wire::SendSignal),
    Reply(wire::SendReply),
    Bulk { command: Box<BulkCommand>, scope: Scope },
}

impl Call for ShowTransaction {
    const NAME: &'static str = "show-transaction";
    const MAY_REPEAT: bool = true;
    type Answer = HolderResponse;
}

impl Call for ChangeTransaction {
    const NAME: &'static str = "tell-transaction";
    const MAY_REPEAT: bool = false;
    type Answer = HolderResponse;
}

impl ShowTransaction {
    /// Sends it from the owner.
    pub(crate) async fn ask(self, shares: &Members) -> Result<wire::Transaction, Problem> {
        Box::pin(ask_holder(shares, To::holder_of(&self.gid), self)).await
    }

    /// Answers it at a share.
    pub(crate) async fn at(self, all: &Transactions) -> Result<HolderResponse, Problem> {
        all.coordinator().inner.check_holds([&*self.gid])?;
        let shown = all.within(&self.scope).show(&self.gid, self.with_values).await;
        // "No such transaction" would be wrong if the block has left meanwhile.
        all.coordinator().inner.check_holds([&*self.gid])?;
        encode_response(shown)
    }
}

impl HolderCommand {
    /// Sends it from the owner. `T` is what the method of the same name returns.
    pub(crate) async fn tell<T: DeserializeOwned>(
        self,
        shares: &Members,
        gid: &str,
        by: &str,
    ) -> Result<T, Problem> {
        let tell = ChangeTransaction { gid: gid.into(), by: by.into(), word: self };
        Box::pin(ask_holder(shares, To::holder_of(gid), tell)).await
    }
}

impl ChangeTransaction {
    /// Carries it out at a share.
    pub(crate) async fn at(self, all: &Transactions) -> Result<HolderResponse, Problem> {
        let Self { gid, by, word } = self;
        all.coordinator().inner.check_holds([&*gid])?;
        match word {
            HolderCommand::Begin { wanted, trace } => {
                encode_response(all.begin(*wanted, &trace, &Unlimited).await)
            }
            HolderCommand::Signal(signal) => encode_response(all.signal(&gid, signal, &by).await),
            HolderCommand::Reply(reply) => encode_response(all.reply(&gid, reply, &by).await),
            HolderCommand::Bulk { command, scope } => {
                encode_response(command.give_one(all.within(&scope), &gid, &by).await)
            }
        }
    }
}

impl Coordinator {
    /// The shares, if this is the owner of a spread cluster, which holds no transaction itself.
    pub(crate) fn shares(&self) -> Option<&Members> {
        self.inner.members().filter(|members| !members.is_share())
    }
}

/// The holder's answer or refusal. A fault on the way is `unknown` if something may have happened,
/// and else has the status 503: nobody gives up a message for it.
pub(crate) async fn ask_holder<C: Call<Answer = HolderResponse>, T: DeserializeOwned>(
    shares: &Members,
    holder: To,
    call: C,
) -> Result<T, Problem> {
    let fault = match shares.call(holder, call).await {
        Ok(Ok(answer)) => match serde_json::from_str(answer.get()) {
            Ok(answer) => return Ok(answer),
            Err(error) => format!("its answer is not readable: {error}"),
        },
        Ok(Err(refusal)) => return Err(refusal.into()),
        Err(problem) if problem.wire().status == 503 => return Err(problem),
        Err(problem) => problem.line(),
    };
    let code = if C::MAY_REPEAT { codes::NO_OWNER } else { codes::UNKNOWN };
    Err(Problem::new(&code, format!("no answer from the node of the transaction: {fault}")))
}

/// A result as it travels. After a 503 nothing has happened, so another share may get the call.
pub(crate) fn encode_response(
    result: Result<impl Serialize, Problem>,
) -> Result<HolderResponse, Problem> {
    match result {
        Ok(answer) => Ok(Ok(to_raw_value(&answer).expect("answers have text keys only"))),
        Err(problem) if problem.wire().status == 503 => Err(problem),
        Err(refusal) => Ok(Err(refusal.into())),
    }
}
