//! The error codes of flows, each with its HTTP status, title, cause and remedy.
//!
//! They are a part of the table in `codes.rs`, from which responses and docs/errors.md are made.

use super::{Code, codes};

codes! {
    OF_FLOWS:
    NO_SUCH_FLOW "no_such_flow" 404 "No such flow"
        "No flow of this name was applied, or it was deleted."
        "Use a name from `handfast flow ls`, or store the flow with `handfast flow apply`.";
    NO_SUCH_RUN "no_such_run" 404 "No such run of the flow"
        "The flow has read no start event with this correlation id, or the run ended more than \
         `retention_ms` ago."
        "Use a correlation id from `handfast flow ls NAME`. If the flow is `behind`, ask again.";
    BAD_FLOW "bad_flow" 422 "The flow definition is invalid"
        "The definition has errors; the message lists them. Nothing was stored."
        "Correct the definition; `handfast flow lint` explains each finding.";
    SAGA_IN_USE "saga_in_use" 409 "The saga is in use"
        "A saga cannot be deleted while a flow or a subscription names it."
        "Change or remove that flow or subscription first.";
    FLOWS_FULL "flows_full" 422 "There are too many flows"
        "A node tracks at most 100 flows. Nothing was stored."
        "Delete unused flows.";
}
