//! The HTTP adapter against services that answer well, badly, or not at all.

mod closing;
mod content;

use std::{sync::Arc, time::Duration};

use handfast_core::{
    id::{BranchId, Cluster},
    vote::{Ack, Proof, Vote},
    work::{KeyOp, Param, Rows, Scan, Work},
};
use handfast_participants::{Claim, InDoubt, Level, Participant, Settings, TlsMode};
use tokio::{
    io::{AsyncReadExt, AsyncWriteExt},
    net::{TcpListener, TcpStream},
    time::timeout,
};

use crate::conformance::ask;

pub const AMPLE: Duration = Duration::from_secs(20);

#[tokio::test]
async fn nobody_there_is_a_no() {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let address = socket.local_addr().unwrap();
    drop(socket);
    let service = adapter(&format!("http://{address}"), None);
    let vote = prepare(&service).await;
    assert!(matches!(vote, Vote::No(ref why) if why.code == "unreachable"), "{vote:?}");
    let ack = service.commit(branch(), Proof::default()).await;
    assert!(matches!(ack, Ack::Unknown(_)), "{ack:?}");
    assert!(service.in_doubt().await.is_err());
    assert_eq!(service.check().await[0].level, Level::Error);
}

#[tokio::test]
async fn silence_after_the_request_is_unknown() {
    let service = adapter(&serve(vec![Said::Nothing; 3]).await, None);
    let vote = prepare(&service).await;
    assert!(matches!(vote, Vote::Lost(ref why) if why.cause.retryable()), "{vote:?}");
    for ack in [
        service.commit(branch(), Proof::default()).await,
        service.abort(branch(), Proof::default()).await,
    ] {
        assert!(matches!(ack, Ack::Unknown(_)), "{ack:?}");
    }
}

#[tokio::test]
async fn an_answer_that_does_not_come_in_time_is_unknown() {
    let service = adapter(&serve(vec![Said::Never]).await, None);
    let work = Work::Keys(Vec::new());
    let prepared = service.prepare(ask(&branch()), work, Duration::from_millis(50)).await;
    assert!(matches!(prepared.vote, Vote::Lost(_)), "{prepared:?}");
}

#[tokio::test]
async fn a_vote_is_what_the_service_says() {
    let yes = r#"{"vote":"yes","rows":[{"columns":["n"],"rows":[[{"int":7}]]}]}"#;
    let no = r#"{"vote":"no","refusal":{"code":"sold_out","message":"none","cause":"business"}}"#;
    let long = format!(r#"{{"vote":"yes","x":"{}"}}"#, "x".repeat(2 << 20));
    // What it says, and the vote: yes, no with its code, read-only, lost.
    let cases = [
        (200, yes, "yes"),
        (200, r#"{"vote":"read_only"}"#, "read-only"),
        (200, no, "no sold_out"),
        (200, r#"{"vote":"no"}"#, "no bad_answer"),
        (200, r#"{"vote":"maybe"}"#, "lost bad_answer"),
        (200, "<html>", "lost bad_answer"),
        (200, &long, "lost too_much_data"),
        (400, "what?", "no request_refused"),
        (401, "who?", "no login_refused"),
        (404, "", "no request_refused"),
        (500, "oops", "lost bad_answer"),
        (503, "busy", "lost bad_answer"),
        (302, "", "lost bad_answer"),
    ];
    let answers = cases.iter().map(|(status, body, _)| Said::This(*status, (*body).into()));
    let service = adapter(&serve(answers.collect()).await, None);
    for (status, body, vote) in cases {
        let prepared = service.prepare(ask(&branch()), Work::Keys(Vec::new()), AMPLE).await;
        let body = &body[..body.len().min(90)];
        assert_eq!(prepared.vote.to_string(), vote, "{status} {body}");
        if body == yes {
            let (columns, rows) = (vec!["n".into()], vec![vec![Param::Int(7)]]);
            assert_eq!(prepared.rows, [Rows { columns, rows }]);
        }
    }
}

#[tokio::test]
async fn an_acknowledgement_is_what_the_service_proves() {
    let cases = [
        (200, r#"{"ack":"finished"}"#, "finished"),
        (200, r#"{"ack":"heuristic","detail":"gone"}"#, "heuristic"),
        (200, r#"{"ack":"forgotten"}"#, "broken"),
        (200, r#"{"ack":"perhaps"}"#, "broken"),
        (200, "", "broken"),
        (403, "", "broken"),
        (404, "", "broken"),
        (500, "", "unknown"),
        (503, "", "unknown"),
    ];
    let answers = cases.iter().map(|(status, body, _)| Said::This(*status, (*body).into()));
    let service = adapter(&serve(answers.collect()).await, None);
    for (status, body, ack) in cases {
        let found = service.commit(branch(), Proof::default()).await.to_string();
        assert_eq!(found.split(' ').next().unwrap(), ack, "{status} {body}: {found}");
    }
}

#[tokio::test]
async fn branches_of_others_are_counted_and_pages_are_followed() {
    let first = r#"{"in_doubt":[{"branch":"hf1_t_1_1_0","age_ms":5},{"branch":"hf1_u_1_1_0"}],
        "foreign":2,"next":"hf1_t_1_1_0","peer":"a"}"#;
    let second = r#"{"in_doubt":[{"branch":"hf1_t_1_2_0"},{"branch":"x"}],
        "foreign":2,"next":"?","peer":"b"}"#;
    let answers = [first, second].map(|body| Said::This(200, body.into()));
    let service = adapter(&serve(answers.into()).await, None);
    let own = vec![(branch(), Some(5)), (BranchId::parse("hf1_t_1_2_0").unwrap(), None)];
    let (foreign, peer) = (4, Some("b".into()));
    assert_eq!(
        service.in_doubt().await.unwrap(),
        InDoubt { own, foreign, peer, ..InDoubt::default() }
    );
}

#[tokio::test]
async fn a_token_is_sent_and_never_told() {
    let service = adapter(&serve(vec![Said::WhetherAuthorized]).await, Some("sesame"));
    let vote = prepare(&service).await;
    assert!(matches!(vote, Vote::No(ref why) if why.message.contains("true")), "{vote:?}");
    for (url, secret) in [("http://user:sesame@127.0.0.1", None), ("http://a", Some("sesame\n"))] {
        let why = handfast_participants::open(settings(url, secret)).err().unwrap();
        assert!(!why.contains("sesame"), "{why}");
    }
}

/// A service need not know of claims; what it says to an unknown path is its own affair.
#[tokio::test]
async fn a_service_without_claims_is_ours() {
    for status in [400, 401, 403, 404, 405, 410, 501] {
        let service = adapter(&serve(vec![Said::This(status, "what?".into()); 2]).await, None);
        assert_eq!(service.claim().await.unwrap(), Claim::Ours, "{status}");
    }
    for status in [408, 429, 500, 502, 503] {
        let service = adapter(&serve(vec![Said::This(status, "busy".into())]).await, None);
        assert!(service.claim().await.is_err(), "{status}");
    }
}

/// Whoever does not hold the request open is not asked again at once.
#[tokio::test]
async fn a_service_without_claims_is_not_flooded() {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let service = adapter(&format!("http://{}", socket.local_addr().unwrap()), None);
    let counted = async {
        let mut requests = 0;
        while let Ok(connected) = timeout(Duration::from_secs(1), socket.accept()).await {
            let mut stream = connected.unwrap().0;
            read(&mut stream).await;
            answer(&mut stream, 404, "").await;
            requests += 1;
            assert!(requests < 3, "it is asked without a pause");
        }
        requests
    };
    let (claim, requests) = tokio::join!(service.claim(), counted);
    assert_eq!(claim.unwrap(), Claim::Ours);
    // The claim, and the request that should be held open.
    assert_eq!(requests, 2);
}

#[tokio::test]
async fn one_phase_is_not_offered() {
    let service = adapter("http://127.0.0.1:1", None);
    assert!(!service.one_phase());
    let held = service.hold(ask(&branch()), Work::Keys(Vec::new()), AMPLE).await;
    assert!(matches!(held.vote, Vote::No(_)));
    let ack = service.commit_one_phase(branch(), Proof::default()).await;
    assert!(matches!(ack, Ack::Broken(_)));
}

#[tokio::test]
async fn an_older_shard_refuses_scans_and_snapshots_with_the_cure() {
    let unknown = r#"{"detail":"`work.keys[0].op` is the text \"scan\", and must be `get`"}"#;
    let answers = vec![Said::This(422, unknown.into()), Said::This(404, String::new())];
    let service = adapter(&serve(answers).await, None);
    let work = Work::Keys(vec![KeyOp::Scan(Box::<Scan>::default())]);
    let Vote::No(scan) = service.prepare(ask(&branch()), work, AMPLE).await.vote else { panic!() };
    let Err(snapshot) = service.reader(AMPLE).await else { panic!("it has a reader") };
    for why in [scan, snapshot] {
        assert!(!why.cause.retryable() && why.message.contains("update the shard"), "{why:?}");
    }
}

/// How a service answers one request.
#[derive(Clone)]
enum Said {
    /// A status and a body.
    This(u16, String),
    /// A 400 that says whether the token was sent.
    WhetherAuthorized,
    /// It closes the connection.
    Nothing,
    /// It keeps the connection and says nothing.
    Never,
}

/// A service that answers each connection's only request with the next of `answers`.
async fn serve(answers: Vec<Said>) -> String {
    let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
    let url = format!("http://{}", socket.local_addr().unwrap());
    tokio::spawn(async move {
        let mut kept = Vec::new();
        for said in answers {
            let (mut stream, _) = socket.accept().await.unwrap();
            let request = read(&mut stream).await;
            let (status, body) = match said {
                Said::This(status, body) => (status, body),
                Said::WhetherAuthorized => {
                    (400, request.contains("authorization: Bearer sesame\r\n").to_string())
                }
                Said::Nothing => continue,
                Said::Never => {
                    kept.push(stream);
                    continue;
                }
            };
            answer(&mut stream, status, &body).await;
        }
        std::future::pending::<()>().await;
    });
    url
}

async fn answer(stream: &mut TcpStream, status: u16, body: &str) {
    let length = body.len();
    let head = format!("HTTP/1.1 {status} X\r\nconnection: close\r\ncontent-length: {length}");
    // The adapter may have seen enough before the end.
    let _ = stream.write_all(format!("{head}\r\n\r\n{body}").as_bytes()).await;
}

/// A request up to the end of its body.
async fn read(stream: &mut TcpStream) -> String {
    let mut text = String::new();
    loop {
        let mut bytes = [0; 4096];
        let read = stream.read(&mut bytes).await.unwrap();
        assert!(read > 0, "the request broke off");
        text.push_str(std::str::from_utf8(&bytes[..read]).unwrap());
        let Some((head, body)) = text.split_once("\r\n\r\n") else { continue };
        let length = head.lines().find_map(|line| line.strip_prefix("content-length: "));
        if body.len() >= length.map_or(0, |length| length.parse().unwrap()) {
            return text;
        }
    }
}

async fn prepare(service: &Arc<dyn Participant>) -> Vote {
    let work = Work::Keys(vec![KeyOp::Get { key: "alice".into() }]);
    service.prepare(ask(&branch()), work, AMPLE).await.vote
}

fn branch() -> BranchId {
    BranchId::parse("hf1_t_1_1_0").unwrap()
}

fn adapter(url: &str, secret: Option<&str>) -> Arc<dyn Participant> {
    handfast_participants::open(settings(url, secret)).unwrap()
}

pub fn settings(url: &str, secret: Option<&str>) -> Settings {
    Settings {
        name: "service".into(),
        url: url.into(),
        secret: secret.map(Into::into),
        ca_file: None,
        tls: TlsMode::Off,
        connections_max: 2,
        connect_timeout: AMPLE,
        statement_timeout: AMPLE,
        lock_timeout: AMPLE,
        marker_table: String::new(),
        service: Default::default(),
        cluster: Cluster::new("t").unwrap(),
        start: Default::default(),
    }
}
