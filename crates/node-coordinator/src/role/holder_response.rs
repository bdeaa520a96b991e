//! Encodes and decodes the response of a transaction's holder, the node of a spread cluster that
//! runs that transaction. The node that has forwarded a request must tell the holder's refusal,
//! which is final, from a network error, after which the outcome may be unknown. Handlers of
//! forwarded calls use [`encode_response`], and `Role` decodes the response.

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

/// Calls the holder, and returns its answer or refusal. A network error becomes `unknown` if
/// something may have happened. Otherwise it gets the status 503, so that the sender of a message
/// tries again and does not give it up.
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

/// Encodes a result for the calling node. After a 503 nothing has happened, so another share may
/// get the call.
pub fn encode_response(result: Result<impl Serialize, Problem>) -> Result<HolderResponse, Problem> {
    match result {
        Ok(answer) => Ok(Ok(to_raw_value(&answer).expect("answers have text keys only"))),
        Err(problem) if problem.wire().status == 503 => Err(problem),
        Err(refusal) => Ok(Err(refusal.into())),
    }
}
