//! The response of the share that holds a transaction, as it travels to another node.

use handfast_node_base::{
    platform::cluster::node_calls::{Call, Members, To},
    problem::{Problem, codes},
};
use handfast_wire as wire;
use serde::{Serialize, de::DeserializeOwned};
use serde_json::value::{RawValue, to_raw_value};

/// The holder's result as JSON, or its refusal. The refusal travels inside the response, so that a
/// network error is not mistaken for the holder's response.
pub type HolderResponse = Result<Box<RawValue>, wire::Problem>;

/// The holder's answer or refusal. A fault on the way is `unknown` if something may have happened,
/// and else has the status 503: nobody gives up a message for it.
pub(super) async fn ask_holder<C: Call<Response = HolderResponse>, T: DeserializeOwned>(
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
pub fn encode_response(result: Result<impl Serialize, Problem>) -> Result<HolderResponse, Problem> {
    match result {
        Ok(answer) => Ok(Ok(to_raw_value(&answer).expect("answers have text keys only"))),
        Err(problem) if problem.wire().status == 503 => Err(problem),
        Err(refusal) => Ok(Err(refusal.into())),
    }
}
