//! Callers: who is answered, and when a wait ends.

use std::{
    pin::pin,
    task::{Context, Waker},
};

use handfast_runtime::Callers;

#[tokio::test]
async fn each_caller_gets_its_own_answer() {
    let callers = Callers::default();
    let [first, second] = [1, 2].map(|wants| callers.wait(wants));
    assert_eq!(callers.wants(second.request), Some(2));
    assert_ne!(first.request, second.request);
    callers.answer(second.request, "second");
    callers.answer(first.request, "first");
    callers.answer(first.request, "too late");
    assert_eq!((first.await, second.await), (Some("first"), Some("second")));
    assert!(callers.is_empty());
}

#[tokio::test]
async fn a_wait_ends_without_an_answer() {
    let callers = Callers::<(), ()>::default();
    let [given_up, left, others] = [(); 3].map(|wants| callers.wait(wants));
    drop(given_up);
    callers.leave(left.request);
    assert_eq!(left.await, None);
    assert!(!callers.is_empty(), "one still waits");
    callers.leave_all();
    assert_eq!(others.await, None);
    assert!(callers.is_empty());
}

#[test]
fn the_last_caller_to_go_ends_the_wait_for_all() {
    let mut context = Context::from_waker(Waker::noop());
    let callers = Callers::<(), ()>::default();
    assert!(pin!(callers.emptied()).poll(&mut context).is_ready());
    for way in ["answer", "leave", "leave all"] {
        let [first, last] = [(); 2].map(|wants| callers.wait(wants));
        let mut emptied = pin!(callers.emptied());
        assert!(emptied.as_mut().poll(&mut context).is_pending());
        drop(first);
        assert!(emptied.as_mut().poll(&mut context).is_pending());
        match way {
            "answer" => callers.answer(last.request, ()),
            "leave" => callers.leave(last.request),
            _ => callers.leave_all(),
        }
        assert!(emptied.poll(&mut context).is_ready(), "{way}");
    }
}
