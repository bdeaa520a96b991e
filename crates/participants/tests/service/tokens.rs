//! Access tokens from endpoints that state their lifetimes in many ways.

use std::sync::Arc;

use handfast_core::plan::Verb;
use handfast_participants::{Participant, service::OAuth2Settings};

use super::bed::{Bed, Said, call, settings, word};

fn adapter(service: &Bed, endpoint: &Bed) -> Arc<dyn Participant> {
    let mut settings = settings(&service.url("/"));
    let oauth2 = OAuth2Settings::new(endpoint.url("/token"), "shop".into(), "open-sesame".into());
    settings.service.oauth2 = Some(oauth2);
    handfast_participants::open(settings).unwrap()
}

fn token(name: &str, expires_in: &str) -> Said {
    Said::With("200".into(), format!(r#"{{"access_token":"{name}","expires_in":{expires_in}}}"#))
}

#[tokio::test]
async fn a_token_is_kept_only_as_long_as_it_lives() {
    let service = Bed::start(|_, _| Said::This(200, "")).await;
    let short = ["0", "-5", r#""0""#, "0.0", "1e-9"].map(|it| (it, 2));
    let long = ["3600.5", r#"" 3600""#, "1e999", "99999999999999999999", "null", r#""NaN""#];
    for (expires_in, fetches) in short.into_iter().chain(long.map(|it| (it, 1))) {
        let endpoint = Bed::start(move |_, _| token("a", expires_in)).await;
        let adapter = adapter(&service, &endpoint);
        for _ in 0..2 {
            assert_eq!(word(&adapter.call(call(Verb::Do)).await), "done", "{expires_in}");
        }
        assert_eq!(endpoint.requests().len(), fetches, "{expires_in}");
    }
}

#[tokio::test]
async fn a_token_that_is_repeated_until_it_has_expired_leaves_no_step_stuck() {
    let status = |request: &str| if request.contains("Bearer old") { 403 } else { 200 };
    let service = Bed::start(move |_, request| Said::This(status(request), "")).await;
    for left in ["0", "1"] {
        let answer = move |n, _: &str| if n <= 3 { token("old", left) } else { token("new", "60") };
        let adapter = adapter(&service, &Bed::start(answer).await);
        assert_eq!(word(&adapter.call(call(Verb::Do)).await), "unsent");
        // With one second left, the old token may be tried once more.
        let second = adapter.call(call(Verb::Do)).await;
        assert!(word(&second) == "done" || left == "1" && word(&second) == "unsent", "{second:?}");
        assert_eq!(word(&adapter.call(call(Verb::Do)).await), "done");
    }
}

#[tokio::test]
async fn a_403_is_final_unless_the_token_may_have_expired() {
    for (expires_in, second) in [("3600", "broken"), ("null", "done")] {
        let service = Bed::start(|n, _| Said::This(if n == 2 { 403 } else { 200 }, "")).await;
        let endpoint = Bed::start(move |n, _| token(&format!("t{n}"), expires_in)).await;
        let adapter = adapter(&service, &endpoint);
        assert_eq!(word(&adapter.call(call(Verb::Do)).await), "done");
        assert_eq!(word(&adapter.call(call(Verb::Do)).await), second);
    }
}

#[tokio::test]
async fn a_token_in_a_form_is_used_and_hidden() {
    let form = "token_type=bearer&access_token=gh%2Fo+123456&expires_in=3600\n";
    let endpoint = Bed::start(|_, _| Said::This(200, form)).await;
    let service = Bed::start(|_, _| Said::This(400, "gh/o+123456, open-sesame")).await;
    let reply = adapter(&service, &endpoint).call(call(Verb::Do)).await;
    assert!(service.requests()[0].contains("authorization: Bearer gh/o+123456\r\n"));
    assert!(format!("{reply:?}").contains(": [hidden], [hidden]"), "{reply:?}");

    let endpoint = Bed::start(|_, _| Said::This(200, "error=invalid_client&why=open-sesame")).await;
    let reply = format!("{:?}", adapter(&service, &endpoint).call(call(Verb::Do)).await);
    assert!(reply.contains("invalid_client") && !reply.contains("sesame"), "{reply}");
}

#[tokio::test]
async fn a_token_is_read_whatever_charset_its_response_declares() {
    let service = Bed::start(|_, _| Said::This(200, "")).await;
    let head = "200\ncontent-type: application/json; charset=binary\r\n";
    let endpoint = Bed::start(|_, _| Said::With(head.into(), r#"{"access_token":"a"}"#.into()));
    let reply = adapter(&service, &endpoint.await).call(call(Verb::Do)).await;
    assert_eq!(word(&reply), "done");
}
