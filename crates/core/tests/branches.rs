//! The state of a branch that holds nothing, by what the decision says of it.

use handfast_core::{
    transaction::{NotDone, Reason},
    vote::{Cause, Refusal},
};

#[test]
fn only_who_was_asked_and_answered_said_no() {
    let because = |code: &str| Reason {
        branch: Some("a".into()),
        refusal: Refusal { code: code.into(), message: String::new(), cause: Cause::Business },
    };
    for (code, called, not_called) in [
        ("service_refused", NotDone::Refused, NotDone::Refused),
        ("declared_undone", NotDone::Declared, NotDone::Declared),
        ("step_timeout", NotDone::NotReached, NotDone::NotReached),
        ("vote_timeout", NotDone::NotReached, NotDone::NotReached),
        ("missing_output", NotDone::NotCalled, NotDone::NotCalled),
        ("wrong_work", NotDone::NotCalled, NotDone::Refused),
        ("unreachable", NotDone::NotReached, NotDone::NotReached),
        ("resource_down", NotDone::NotReached, NotDone::NotReached),
        ("condition_failed", NotDone::NotCalled, NotDone::Refused),
        ("require_failed", NotDone::NotCalled, NotDone::NotCalled),
        ("deadlock", NotDone::NotCalled, NotDone::Refused),
    ] {
        let reason = because(code);
        for (is_called, wanted) in [(true, called), (false, not_called)] {
            assert_eq!(NotDone::of("a", Some(&reason), is_called, true), wanted, "{code}");
        }
        assert_eq!(NotDone::of("b", Some(&reason), true, true), NotDone::NotReached);
        assert_eq!(NotDone::of("b", Some(&reason), true, false), NotDone::NotBegun);
    }
}
