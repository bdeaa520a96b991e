//! `saga test` and a real node get the same generated definitions and responses, and must agree.

use std::{
    collections::BTreeMap,
    io::{BufRead as _, BufReader, Read as _, Write as _},
    net::{TcpListener, TcpStream},
    sync::{Arc, Mutex},
    thread,
};

use handfast_node::{
    Config,
    saga_test::{DetailedScenario, Report, RunEnd, SagaTest},
};
use handfast_testkit::{Node, PATIENCE, http::header, within};
use serde_json::{Value, json};

use crate::{handfast, random::Random};

const CASES: u64 = 60;

/// A definition, whose paths begin with its name, and the responses by the name of their call.
struct Case {
    name: String,
    branches: Vec<Value>,
    responses: BTreeMap<String, Vec<Value>>,
}

impl Case {
    fn generated(seed: u64) -> Self {
        let (name, mut random) = (format!("case{seed}"), Random(seed));
        let mut case = Self { name, branches: Vec::new(), responses: BTreeMap::new() };
        for at in 0..2 + random.below(3) {
            case.add_step(&format!("s{at}"), &mut random);
        }
        let why = random.pick(&["{{reason.code}}", "{{reason.body}}", "{{reason.body.state}}"]);
        for (name, when, body) in [("thanks", "committed", "{{s0}}"), ("sorry", "aborted", why)] {
            let call = json!({ "call": format!("POST /{}/{name}", case.name), "body": [body] });
            let mut mail =
                json!({ "name": name, "resource": "shop", "kind": "deliver", "do": call });
            if when == "aborted" {
                mail["when"] = when.into();
            }
            case.branches.push(mail);
            case.responses.insert(name.into(), vec![json!({ "status": 200 })]);
        }
        case
    }

    fn add_step(&mut self, name: &str, random: &mut Random) {
        let mut step = json!({ "name": name, "resource": "shop", "kind": "step" });
        let (path, is_list) = (format!("/{}/{name}", self.name), random.one_in(5));
        let (query, mut body) = (if is_list { "?item={{index}}" } else { "" }, json!({}));
        if let Some(before) = self.branches.last().filter(|it| it.get("for_each").is_none()) {
            let (falls_back, before) = (before.get("on_refusal"), before["name"].as_str().unwrap());
            let uses = ["{{X.id}}", "{{X.id?}}", "{{response(X).headers.etag}}", "{{X.size + 1}}"];
            body["of"] = random.pick(&uses).replace('X', before).into();
            let condition = format!("{before} != null && {before}.size > 1");
            match random.below(5) {
                0 => step["if"] = condition.into(),
                1 => step["require"] = condition.into(),
                2 | 3 if falls_back.is_some() => step["if"] = format!("refused({before})").into(),
                _ => {}
            }
        }
        step["do"] = json!({ "call": format!("POST {path}{query}"), "body": body });
        let id = random.pick(&["x".into(), format!("{{{{{name}.id}}}}")]);
        if id != "x" && random.one_in(2) {
            step["without_output"] = "continue".into();
        }
        step["undo"] = json!({ "call": format!("DELETE {path}.undo/{id}{query}"),
            "responses": { "done": [204] } });
        step["absent_is_undone"] = random.one_in(3).into();
        let rules = [
            json!({ "retry": [422] }),
            json!({ "refused": ["body.state == 'failed'"] }),
            json!({ "done": ["body.state == 'ready'"] }),
            json!({ "done": [422], "retry": ["has(body.state) && body.state == 'failed'"] }),
        ];
        if random.one_in(2) {
            step["responses"] = random.pick(&rules);
        }
        if is_list {
            step["for_each"] = "[1, 2]".into();
        } else if random.one_in(3) {
            step["on_refusal"] = "continue".into();
        }
        if !is_list && random.one_in(3) {
            let rules =
                json!({ "done": ["body.state == 'ready'"], "refused": ["body.state == 'failed'"] });
            step["poll"] = json!({ "every": "100ms", "responses": rules });
        }
        self.add_responses(name, step.get("poll").is_some(), random);
        self.branches.push(step);
    }

    /// No list ends with "in progress", so no result depends on the time.
    fn add_responses(&mut self, name: &str, has_poll: bool, random: &mut Random) {
        let location = format!("/{}/{name}.poll", self.name);
        let (size, padding) = (random.below(6), random.pick(&[0, 0, 0, 0, 0, 0, 0, 70_000]));
        let with = |status: u16, state: &str| {
            let body =
                json!({ "id": name, "state": state, "size": size, "text": "x".repeat(padding) });
            let headers = json!({ "location": location, "etag": "e1" });
            json!({ "status": status, "headers": headers, "body": body })
        };
        let (ready, failed, away) =
            (with(200, "ready"), with(200, "failed"), json!({ "status": 503 }));
        let good = if has_poll { with(202, "running") } else { ready.clone() };
        let bad = [failed.clone(), with(402, "failed"), with(422, "failed"), away.clone()];
        let mut first = Vec::from_iter(random.one_in(5).then(|| away.clone()));
        first.push(if random.one_in(4) { random.pick(&bad) } else { good });
        self.responses.insert(name.into(), first);
        if has_poll {
            let before = random.pick(&[with(200, "running"), with(303, "moved"), away.clone()]);
            let last = random.pick(&[ready.clone(), ready.clone(), failed.clone()]);
            self.responses.insert(format!("{name}.poll"), vec![before, last]);
        }
        let (done, absent) = (json!({ "status": 204 }), json!({ "status": 404 }));
        let undos = [vec![away.clone(), done.clone()], vec![absent], vec![failed], vec![away]];
        let undo = if random.one_in(3) { random.pick(&undos) } else { vec![done] };
        self.responses.insert(format!("{name}.undo"), undo);
    }

    fn definition(&self) -> Value {
        let retry = json!({ "attempts": 2, "first": "1ms", "call": "1m", "within": "10m" });
        let defaults = json!({ "retry": retry, "undo_retry": retry, "on_exhausted": "abort" });
        json!({ "name": self.name, "version": 1, "deadline": "1h",
                "defaults": defaults, "branches": self.branches })
    }

    fn simulated(&self, config: &Config) -> Report {
        let definition = serde_json::from_str(&self.definition().to_string()).unwrap();
        let mut scenario = DetailedScenario::default();
        scenario
            .responses
            .extend(self.responses.iter().map(|(call, all)| (call.clone(), json!(all))));
        SagaTest::new(definition, 0).unwrap().with_settings(config).run_detailed(&scenario).unwrap()
    }
}

/// The requests that the service has got for each case, as their calls and bodies.
type Requests = Mutex<BTreeMap<String, Vec<Value>>>;

fn serve(socket: TcpStream, cases: &[Case], requests: &Requests) -> Option<()> {
    let mut socket = BufReader::new(socket);
    loop {
        let mut head = String::new();
        while !head.ends_with("\r\n\r\n") {
            socket.read_line(&mut head).ok().filter(|read| *read > 0)?;
        }
        let mut body = vec![0; header(&head, "content-length").map_or(0, |it| it.parse().unwrap())];
        socket.read_exact(&mut body).ok()?;
        let call = head.split(" HTTP/").next()?;
        let mut parts = call.split(['/', '?']).skip(1);
        let (case, name) = (parts.next()?, parts.next()?);
        let responses = &cases.iter().find(|it| it.name == case)?.responses[name];
        let request = json!([call, serde_json::from_slice::<Value>(&body).ok()]);
        let mut requests = requests.lock().unwrap();
        let earlier = requests.entry(case.into()).or_default();
        let repeats = earlier.iter().filter(|it| **it == request).count();
        earlier.push(request);
        drop(requests);
        let response = &responses[repeats.min(responses.len() - 1)];
        let headers = response["headers"].as_object().into_iter().flatten();
        let headers: String =
            headers.map(|(name, it)| format!("{name}: {}\r\n", it.as_str().unwrap())).collect();
        let body = response.get("body").map(Value::to_string).unwrap_or_default();
        let (status, length) = (&response["status"], body.len());
        let text = format!("HTTP/1.1 {status} \r\n{headers}content-length: {length}\r\n\r\n{body}");
        socket.get_mut().write_all(text.as_bytes()).ok()?;
    }
}

/// The outcome, the reason, the stuck branches, and each distinct request in its order.
fn summary(report: &Report) -> Value {
    let calls = report.entries.iter().filter(|entry| entry.call.is_some());
    json!({
        "outcome": report.outcome,
        "reason": report.reason.as_ref().map(|reason| json!([reason.code, reason.branch])),
        "stuck": Vec::from_iter(report.stuck.iter().map(|stuck| &stuck.branch)),
        "requests": Vec::from_iter(calls.map(|entry| json!([entry.call, entry.body]))),
    })
}

/// The same of a run on the node.
fn summary_on(node: &Node, name: &str, requests: &Requests) -> Value {
    let run = node.send(&format!("GET /v1/transactions/{name}"), "").unwrap().body;
    let stuck = run["branches"].as_array().unwrap().iter().filter(|it| it["state"] == "stuck");
    let mut distinct = Vec::new();
    for request in requests.lock().unwrap().get(name).into_iter().flatten() {
        if !distinct.contains(request) {
            distinct.push(request.clone());
        }
    }
    json!({
        "outcome": if run["stuck"] == true { json!(RunEnd::Stuck) } else { run["state"].clone() },
        "reason": run["reason"].as_object().map(|it| json!([it["code"], it.get("branch")])),
        "stuck": Vec::from_iter(stuck.map(|branch| &branch["name"])),
        "requests": distinct,
    })
}

#[test]
fn a_node_does_what_the_test_has_played() {
    let first_seed =
        std::env::var("HANDFAST_TEST_SEED").map_or(0, |it| it.parse().unwrap()) * CASES;
    let cases: Arc<[Case]> = (first_seed..first_seed + CASES).map(Case::generated).collect();
    let (listener, requests) =
        (TcpListener::bind("127.0.0.1:0").unwrap(), Arc::<Requests>::default());
    let directory = tempfile::tempdir().unwrap();
    let (settings, address) =
        (directory.path().join("handfast.toml"), listener.local_addr().unwrap());
    let shop = format!("url = 'service+http://{address}'\nresponses.refused = [402]");
    std::fs::write(&settings, format!("[resources.shop]\n{shop}")).unwrap();
    let shared = (Arc::clone(&cases), Arc::clone(&requests));
    thread::spawn(move || {
        for socket in listener.incoming().flatten() {
            let (cases, requests) = shared.clone();
            thread::spawn(move || serve(socket, &cases, &requests));
        }
    });
    let mut command = handfast(&["serve", "--listen", "127.0.0.1:0", "--config"]);
    command.arg(&settings).arg("--data-dir").arg(directory.path().join("data"));
    let node = Node::start(command);
    for case @ Case { name, .. } in cases.iter() {
        let stored = node.send(&format!("PUT /v1/sagas/{name}"), &case.definition().to_string());
        assert!(stored.as_ref().unwrap().status < 300, "{name}: {}", stored.unwrap().text);
        let run = json!({ "gid": name, "wait": "none" }).to_string();
        node.send(&format!("POST /v1/sagas/{name}:run"), &run).unwrap();
    }
    let config = Config::load(Some(&settings), std::iter::empty(), &[]).unwrap();
    let mut outcomes = BTreeMap::<_, usize>::new();
    for case in cases.iter() {
        let (report, mut real) = (case.simulated(&config), Value::Null);
        let played = summary(&report);
        within(PATIENCE, || {
            real = summary_on(&node, &case.name, &requests);
            real == played
        });
        assert_eq!(real, played, "{}", case.definition());
        *outcomes.entry(report.outcome.name()).or_default() += 1;
    }
    println!("{CASES} of {CASES} agree: {outcomes:?}");
    assert_eq!(outcomes.len(), 3, "some runs commit, some abort, and some are stuck");
}
