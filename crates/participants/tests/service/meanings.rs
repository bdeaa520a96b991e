//! What answers mean, and what it means that there is none.

use std::{io::Write as _, time::Duration};

use flate2::{Compression, write::GzEncoder};
use handfast_core::{
    plan::Verb,
    vote::{Cause, Proof, Reply, RetryAfter},
};
use handfast_participants::{Absent, LaterReply, service::check_call};
use tokio::net::TcpListener;

use super::bed::{Bed, Said, adapter, call, word};

const VERBS: [Verb; 7] =
    [Verb::Do, Verb::Undo, Verb::Deliver, Verb::Try, Verb::Confirm, Verb::Cancel, Verb::Ask];

#[tokio::test]
async fn every_answer_has_one_meaning() {
    const MEANINGS: [(&[u16], &str); 6] = [
        (&[200, 201, 203, 204, 206, 299], "done"),
        (&[202, 425], "in progress"),
        (&[409, 422], "refused"),
        (&[408, 500, 501, 502, 503, 504, 599], "unknown"),
        (&[429], "not done, later"),
        (
            &[300, 301, 302, 303, 304, 307, 308, 400, 401, 402, 403, 404, 405, 410, 412, 451, 499],
            "broken",
        ),
    ];
    let bed = Bed::start(|_, request| {
        let path = request.split(' ').nth(1).unwrap();
        Said::With(path[1..].to_owned(), String::new())
    });
    let service = adapter(&bed.await.url(""));
    for (statuses, meaning) in MEANINGS {
        for status in statuses {
            for verb in VERBS {
                for absent in [Absent::Nonsense, Absent::Undone, Absent::TooEarly] {
                    let mut call = call(verb);
                    call.call.path = format!("/{status}");
                    call.absent = absent;
                    let undoes = matches!(verb, Verb::Undo | Verb::Cancel);
                    let meant = match absent {
                        Absent::Undone if undoes && matches!(status, 404 | 410) => "done",
                        // What does it may still come, and then there is something to undo.
                        Absent::TooEarly if undoes && matches!(status, 404 | 410) => "unknown",
                        _ => meaning,
                    };
                    let reply = service.call(call).await;
                    assert_eq!(word(&reply), meant, "{status} to {verb:?}: {reply:?}");
                }
            }
        }
    }
}

#[tokio::test]
async fn only_202_accepts_a_call_that_may_be_answered_later() {
    let bed = Bed::start(|number, _| Said::This([202, 425, 200, 409, 202][number - 1], "")).await;
    let service = adapter(&bed.url(""));
    let later = LaterReply { branch: "ship".into(), within_ms: 60_000 };
    let mut call = call(Verb::Do);
    call.call.headers.push(("handfast-keep-ms".into(), "7".into()));
    assert!(check_call(&call.call).is_err(), "only the node sets it");
    for meant in [None, Some("in progress"), Some("done"), Some("refused")] {
        let reply = service.call_or_accept(call.clone(), later.clone()).await;
        assert_eq!(reply.as_ref().map(word), meant);
    }
    assert_eq!(word(&service.call(call).await), "in progress");
    let requests = bed.requests();
    for header in ["reply-branch: ship", "reply-within-ms: 60000", "keep-ms: 7"] {
        assert!(requests[0].contains(&format!("\r\nhandfast-{header}\r\n")), "{}", requests[0]);
    }
    assert!(!requests[4].contains("handfast-reply"), "{}", requests[4]);
}

#[tokio::test]
async fn the_body_of_an_answer_is_kept() {
    let cases: [(&str, &str, &str); 10] = [
        ("200", "", "done "),
        ("200", " \n", "done "),
        ("200", " {\"id\": 1.10}\n", "done {\"id\": 1.10}"),
        ("201", "null", "done null"),
        ("200", "OK, \"done\"", "done \"OK, \\\"done\\\"\""),
        ("200\ncontent-type: text/plain\r\n", "[VIP] Ann", "done \"[VIP] Ann\""),
        ("409", "{\"why\":\"sold out\"}", "refused {\"why\":\"sold out\"}"),
        ("409", "sold \"out\"\n", "refused \"sold \\\"out\\\"\""),
        ("422", "", "refused it answered 422 Unprocessable Entity"),
        ("403", "who?", "broken it answered 403 Forbidden: who?"),
    ];
    let bed = Bed::start(move |number, _| {
        let (status, body, _) = cases[number - 1];
        Said::With(status.into(), body.into())
    });
    let service = adapter(&bed.await.url(""));
    for (status, body, meant) in cases {
        let reply = match service.call(call(Verb::Do)).await {
            Reply::Done(Proof(output)) => format!("done {output}"),
            Reply::Refused(why) => {
                assert_eq!((why.code.as_str(), why.cause), ("service_refused", Cause::Business));
                format!("refused {}", why.message)
            }
            Reply::Broken(why) => format!("broken {why}"),
            other => format!("{other:?}"),
        };
        assert_eq!(reply, meant, "{status} {body}");
    }
}

#[tokio::test]
async fn a_service_says_when_to_ask_again() {
    let cases = [
        ("202", 500),
        ("425", 500),
        ("202\nretry-after: 3\r\n", 3_000),
        ("202\nretry-after: 0\r\n", 100),
        ("202\nretry-after: 999999999999999999\r\n", 366 * 86_400_000),
        // A date is that of the service's own clock.
        (
            "202\nretry-after: Wed, 21 Oct 2026 07:28:09 GMT\r\n\
             date: Wed, 21 Oct 2026 07:28:00 GMT\r\n",
            9_000,
        ),
        ("202\nretry-after: Wed, 21 Oct 2015 07:28:00 GMT\r\n", 100),
        ("202\nretry-after: Mon, 21 Oct 2115 07:28:00 GMT\r\n", 366 * 86_400_000),
        ("202\nretry-after: Wed, 41 Oct 2026 07:28:00 GMT\r\n", 500),
        ("202\nretry-after: -1\r\n", 500),
    ];
    let bed = Bed::start(move |number, _| Said::With(cases[number - 1].0.into(), String::new()));
    let service = adapter(&bed.await.url(""));
    for (head, after_ms) in cases {
        let reply = service.call(call(Verb::Do)).await;
        assert_eq!(reply, Reply::InProgress(after_ms), "{head}");
    }
}

#[tokio::test]
async fn who_is_turned_away_comes_back_when_he_is_told_to() {
    let cases = [
        ("429\nretry-after: 3\r\n", 3_000, false),
        ("429\nretry-after: 0\r\n", 100, false),
        ("429\nretry-after: soon\r\n", 0, false),
        ("429", 0, false),
        ("503\nretry-after: 3\r\n", 3_000, true),
        ("503\nretry-after: 86400\r\n", 86_400_000, true),
        ("408\nretry-after: 1\r\n", 1_000, true),
    ];
    let bed = Bed::start(move |number, _| Said::With(cases[number - 1].0.into(), String::new()));
    let service = adapter(&bed.await.url(""));
    for (head, wanted_ms, may_be) in cases {
        let reply = service.call(call(Verb::Do)).await;
        let Reply::RetryAfter(RetryAfter { detail, after_ms, may_be_done, is_worked_on: false }) =
            reply
        else {
            panic!("{head}: {reply:?}")
        };
        assert_eq!((after_ms, may_be_done), (wanted_ms, may_be), "{head}");
        assert!(detail.starts_with(&format!("it answered {}", &head[..3])), "{detail}");
    }
}

#[tokio::test]
async fn nobody_there_is_unsent() {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    drop(socket);
    for verb in VERBS {
        let reply = adapter(&url).call(call(verb)).await;
        assert_eq!(word(&reply), "unsent", "{reply:?}");
    }
}

#[tokio::test]
async fn no_connection_in_time_is_unsent() {
    // It takes connections, and says nothing on them: so there never is one that is encrypted.
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("https://{}", socket.local_addr().unwrap());
    for verb in VERBS {
        let mut call = call(verb);
        call.within = Duration::from_millis(50);
        let reply = adapter(&url).call(call).await;
        assert!(matches!(&reply, Reply::Unsent(why) if why.contains("in time")), "{reply:?}");
    }
}

#[tokio::test]
async fn an_answer_that_breaks_off_is_unknown() {
    const BEGINNINGS: [&str; 5] = [
        "",
        "HTTP/1.1 200 O",
        "HTTP/1.1 200 OK\r\ncontent-length: 7\r\n\r\n{\"a\"",
        "HTTP/1.1 409 Conflict\r\ncontent-length: 7\r\n\r\n{\"a\"",
        "HTTP/1.1 200 OK\r\ntransfer-encoding: chunked\r\n\r\n3\r\n{\"a\r\n",
    ];
    let bed = Bed::start(|number, _| Said::Broken(BEGINNINGS[number - 1])).await;
    let service = adapter(&bed.url(""));
    for beginning in BEGINNINGS {
        let reply = service.call(call(Verb::Do)).await;
        assert_eq!(word(&reply), "unknown", "{beginning}: {reply:?}");
    }
    // None of them was sent twice.
    assert_eq!(bed.requests().len(), BEGINNINGS.len());
}

#[tokio::test]
async fn an_answer_that_does_not_come_in_time_is_unknown() {
    let bed = Bed::start(|_, _| Said::RetryAfter).await;
    let mut call = call(Verb::Do);
    call.within = Duration::from_millis(100);
    let reply = adapter(&bed.url("")).call(call).await;
    assert_eq!(word(&reply), "unknown", "{reply:?}");
    assert_eq!(bed.requests().len(), 1);
}

#[tokio::test]
async fn a_redirect_is_not_followed_and_told() {
    let bed = Bed::start(|number, _| match number {
        1 => Said::With("307\nlocation: /elsewhere?token=sesame\r\n".into(), String::new()),
        _ => Said::This(200, ""),
    });
    let bed = bed.await;
    let reply = adapter(&bed.url("")).call(call(Verb::Do)).await;
    let Reply::Broken(why) = reply else { panic!("{reply:?}") };
    assert!(why.contains("to /elsewhere, which is not followed"), "{why}");
    assert!(!why.contains("sesame"), "{why}");
    assert_eq!(bed.requests().len(), 1);
}

/// 409 to a call that came before says that the first is still worked on, as the draft of the
/// header has it and payment services do; 409 to the first refuses.
#[tokio::test]
async fn a_conflict_after_a_call_without_an_answer_is_no_refusal() {
    const IN_USE: &str = r#"{"error":{"code":"IDEMPOTENCY_KEY_IN_USE"}}"#;
    const SOLD: &str = r#"{"why":"sold out"}"#;
    const REFUSED: &str = "409\nhandfast-answer: refused\r\n";
    const AT_IT: &str = "409\nhandfast-answer: in-progress\r\nretry-after: 2\r\n";
    let cases = [
        ("409", SOLD, false, "refused"),
        ("409", SOLD, true, "worked on"),
        ("409", IN_USE, false, "worked on"),
        ("409", IN_USE, true, "worked on"),
        (REFUSED, IN_USE, true, "refused"),
        (AT_IT, SOLD, false, "in progress"),
        (AT_IT, SOLD, true, "in progress"),
        ("422", SOLD, true, "refused"),
        // The key came with another content before: what that did, nobody knows.
        ("422", IN_USE, false, "broken"),
        ("425", "", true, "in progress"),
        ("425\nhandfast-answer: not-started\r\n", "", false, "not done, later"),
    ];
    let bed = Bed::start(move |number, _| {
        let (head, body, ..) = cases[(number - 1) % cases.len()];
        Said::With(head.into(), body.into())
    });
    let service = adapter(&bed.await.url(""));
    for verb in VERBS {
        for (head, body, is_repeated, meant) in cases {
            let mut call = call(verb);
            call.is_repeated = is_repeated;
            let meant = match verb {
                // That a local transaction did not commit is answered so for ever.
                Verb::Ask if (head, body) == ("409", SOLD) => "refused",
                _ => meant,
            };
            let reply = service.call(call).await;
            assert_eq!(word(&reply), meant, "{head} {body} {is_repeated} to {verb:?}: {reply:?}");
        }
    }
}

#[tokio::test]
async fn a_body_is_read_as_it_declares_itself_and_never_taken_for_a_text() {
    let gzip = |text: &[u8]| {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::fast());
        encoder.write_all(text).unwrap();
        encoder.finish().unwrap()
    };
    const JSON: &str = "200\ncontent-type: application/json\r\n";
    const GZIP: &str = "200\ncontent-encoding: gzip\r\n";
    let cases = [
        (GZIP, gzip(br#"{"id":1.10}"#), "done {\"id\":1.10}"),
        (GZIP, gzip(&vec![b'7'; 10_000_000]), r#"done {"handfast.omitted":true}"#),
        (GZIP, b"{}".to_vec(), "not: "),
        ("200\ncontent-encoding: br\r\n", b"{}".to_vec(), "`br`"),
        (JSON, b"\xef\xbb\xbf{\"id\":1}".to_vec(), "done {\"id\":1}"),
        (
            "200\ncontent-type: application/json; charset=latin1\r\n",
            b"\"Zo\xeb\"".to_vec(),
            "done \"Zo\u{eb}\"",
        ),
        (JSON, b"\"Zo\xeb\"".to_vec(), "not UTF-8"),
        (JSON, b"{\"rate\":NaN}".to_vec(), "not JSON"),
        (JSON, b"\"\\ud83d\"".to_vec(), "not JSON"),
        (JSON, b"OK".to_vec(), "not JSON"),
        // It does not say what it is, but it is clear what was meant.
        ("200", b"{\"id\":".to_vec(), "not JSON"),
        ("200\ncontent-type: text/plain\r\n", b"{\"id\":1".to_vec(), "not JSON"),
        ("200", b"booked".to_vec(), "done \"booked\""),
    ];
    let answers = cases.clone();
    let bed = Bed::start(move |number, _| {
        let (head, body, _) = &answers[number - 1];
        Said::Bytes(head, body.clone())
    });
    let bed = bed.await;
    let service = adapter(&bed.url(""));
    for (head, _, meant) in cases {
        match service.call(call(Verb::Do)).await {
            Reply::Done(Proof(output)) => assert_eq!(format!("done {output}"), meant, "{head}"),
            Reply::Broken(why) => assert!(why.contains(meant), "{head}: {why}"),
            other => panic!("{head}: {other:?}"),
        }
    }
    assert!(bed.requests().iter().all(|request| request.contains("accept-encoding: gzip\r\n")));
}
