//! A broad rule makes no success or refusal of a response that says nothing about the work.

use serde_json::{Value, json};

use super::test;

/// Each line has the rules, the status and the body of a response, and how the run ends.
const OF_A_DO: &str = r#"
{done: ["!has(body.errors)"]} ; 200 ; {} ; committed
{done: ["!has(body.errors)"]} ; 401 ; {"message": "log in"} ; stuck
{done: ["!has(body.errors)"]} ; 422 ; {} ; service_refused
{done: ["has(body.s) && body.s != 'failed'"]} ; 409 ; {"s": "conflict"} ; service_refused
{done: ["size(body.errors) == 0"]} ; 404 ; {"errors": []} ; stuck
{done: ["has(body.id)"]} ; 404 ; {"id": "not_found"} ; stuck
{done: ["has(body.id)"]} ; 409 ; {"id": 7} ; committed
{done: ["has(body.id) && !has(body.errors)"]} ; 409 ; {"id": 7} ; committed
{done: ["body.all.exists(e, e.code == 'paid')"]} ; 400 ; {"all": [{"code": "paid"}]} ; committed
{done: ["status == 404 || !has(body.errors)"]} ; 404 ; {} ; committed
{done: ["status == 404 || !has(body.errors)"]} ; 503 ; {} ; step_timeout
{done: ["body.all.filter(e, e == 'paid').size() > 0"]} ; 400 ; {"all": ["paid"]} ; committed
{done: ["body.all.filter(e, e == 'bad').size() == 0"]} ; 400 ; {"all": ["x"]} ; stuck
{done: ["['paid', 'sent'].exists(it, body.s.contains(it))"]} ; 400 ; {"s": "sent"} ; committed
{done: ["['id', 'key'].exists(it, it in body)"]} ; 404 ; {"id": "not_found"} ; stuck
{done: [5xx], refused: ["status >= 400 && has(body.error)"]} ; 500 ; {"error": 1} ; step_timeout
{done: [4xx]} ; 401 ; {} ; stuck
{refused: ["status >= 400 && has(body.error)"]} ; 400 ; {"error": 1} ; service_refused
{refused: ["status >= 400 && has(body.error)"]} ; 504 ; {"error": 1} ; step_timeout
{refused: ["status == 402 || body.ok == false"]} ; 500 ; {"ok": false} ; step_timeout
{refused: ["status >= 500 && body.code == 'sold'"]} ; 500 ; {"code": "sold"} ; service_refused
{refused: ["!has(body.id)"]} ; 303 ; {} ; stuck
{refused: ["!has(body.id)"], done: [202]} ; 202 ; {} ; step_timeout
{refused: ["has(body.error)"], done: [202]} ; 202 ; {"error": 1} ; service_refused
{refused: ["has(body.error)"], done: [409]} ; 409 ; {"error": "sold"} ; service_refused
{refused: ["has(body.error)"]} ; 409 ; {"error": "idempotency key in use"} ; step_timeout
{refused: ["'Location' in headers"]} ; 200 ; {} ; service_refused
"#;

const WITH_NULL: &str = r#"
{refused: ["has(body.error)"]} ; 200 ; {"error": null} ; committed
{refused: ["has(body.error) && body.error != ''"]} ; 200 ; {"error": null} ; committed
{refused: ["body.exists(it, has(it.fault))"]} ; 200 ; [{"fault": null}] ; committed
{done: ["!has(body.error)"]} ; 200 ; {"error": null} ; committed
{done: ["has(body.id)"]} ; 200 ; {"id": null} ; step_timeout
{done: ["'result' in body"]} ; 200 ; {"result": null} ; committed
{done: ["has(body.error) && body.error == null"]} ; 200 ; {"error": null} ; committed
{refused: ["has(body.s) && body.s != 'ok'"]} ; 200 ; {"s": null} ; service_refused
{refused: ["!has(body.id)"]} ; 200 ; {"id": null} ; step_timeout
{refused: ["!has(body.id)"]} ; 422 ; {"id": null} ; service_refused
{refused: ["!has(body.id) || body.id == null"]} ; 200 ; {"id": null} ; service_refused
"#;

/// The rules are those of a do that gets 503.
const OF_AN_UNDO: &str = r#"
{refused: ["has(body.errors)"]} ; 200 ; {"errors": [1]} ; stuck
{refused: ["body.ok == false"]} ; 200 ; {"ok": false} ; stuck
{refused: ["body.ok == false"]} ; 200 ; {"id": 7} ; step_timeout
{refused: ["has(body.errors)"]} ; 200 ; {"errors": []} ; step_timeout
{refused: ["body.s != 'paid'"]} ; 200 ; {"s": "refunded"} ; step_timeout
{refused: ["body.s == 'declined'"]} ; 200 ; {"s": "failed"} ; step_timeout
"#;

const OF_A_POLL: &str = r#"
{done: [200], refused: ["has(body.error)"]} ; 401 ; {"error": "expired"} ; stuck
{done: [200], refused: ["body.s == 'failed'"]} ; 403 ; {"s": "failed"} ; stuck
{done: [200], refused: ["body.s == 'failed'"]} ; 422 ; {"s": "failed"} ; service_refused
{done: [200], refused: [4xx]} ; 401 ; {} ; stuck
{done: [200], refused: [404]} ; 404 ; {} ; service_refused
{done: [200], refused: ["status != 200"]} ; 503 ; {} ; step_timeout
{done: [body.over], refused: ["has(body.error)"]} ; 400 ; {"over": true, "error": 1} ; stuck
{done: [body.over], refused: ["body.s != 'ok'"]} ; 202 ; {"over": true, "s": "bad"} ; step_timeout
{done: [404], refused: ["has(body.error)"]} ; 404 ; {"error": "gone"} ; committed
{done: ["!has(body.error)"]} ; 202 ; {} ; step_timeout
{done: ["!has(body.error)"]} ; 404 ; {} ; stuck
"#;

/// The rules are those of a poll that gets 503, so only a run that does not poll has a result.
const OF_A_FIRST_RESPONSE: &str = r#"
{done: [200]} ; 200 ; {"id": 7} ; step_timeout
{done: ["!has(body.running)"]} ; 201 ; {"id": 7} ; step_timeout
{done: [200], refused: ["status != 200 && status < 500"]} ; 201 ; {} ; step_timeout
{done: ["status == 200 && body.s == 'ready'"]} ; 200 ; {"s": "ready"} ; committed
"#;

fn report(branch: &str, settings: &str, flags: &[&str]) -> Value {
    let saga =
        format!("name: s\nversion: 1\nbranches: [{{name: a, resource: r, kind: step, {branch}}}]");
    let settings = format!("[resources.r]\nurl = 'service+http://127.0.0.1:1'\n{settings}");
    let (_, out) = test(&saga, &settings, &[flags, &["--config", "CASES", "--json"]].concat());
    serde_json::from_str(&out).unwrap_or_else(|_| panic!("{out}"))
}

/// `field` has `RULES` in their place.
fn check(table: &str, field: &str, call: &str, flags: &[&str]) {
    for line in table.trim().lines() {
        let [rules, status, body, wanted] = Vec::from_iter(line.split(" ; "))[..] else {
            panic!("{line}");
        };
        let branch = format!("do: POST /a, undo: DELETE /a, {}", field.replace("RULES", rules));
        let headers = json!({ "location": "/jobs/7" });
        let response =
            format!(r#"{call}={{"status": {status}, "headers": {headers}, "body": {body}}}"#);
        let report = report(&branch, "", &[flags, &["--respond", &response]].concat());
        let is_aborted = report["outcome"] == "aborted";
        let end = if is_aborted { &report["reason"]["code"] } else { &report["outcome"] };
        assert_eq!(end, wanted, "{line}\n{report}");
    }
}

#[test]
fn a_rule_for_results_does_not_judge_a_foreign_response() {
    check(OF_A_DO, "responses: RULES", "a", &[]);
}

#[test]
fn a_null_field_is_neither_an_error_nor_a_result() {
    check(WITH_NULL, "responses: RULES", "a", &[]);
}

#[test]
fn an_undo_that_reports_the_failure_which_refuses_its_do_is_not_done() {
    check(OF_AN_UNDO, "responses: RULES", "a.undo", &["--respond", "a=503"]);
}

#[test]
fn a_poll_that_is_turned_away_does_not_end_its_job() {
    let accepted = r#"a={"status": 202, "headers": {"location": "/jobs/7"}}"#;
    check(OF_A_POLL, "poll: {responses: RULES}", "a.poll", &["--respond", accepted]);
}

#[test]
fn the_status_of_a_first_response_is_not_that_of_a_poll() {
    check(OF_A_FIRST_RESPONSE, "poll: {responses: RULES}", "a", &["--respond", "a.poll=503"]);
    let branch = "do: POST /a, undo: DELETE /a, poll: {responses: {done: [200]}}";
    let at_once = report(branch, "", &["--respond", "a=200", "--respond", "a.poll=503"]);
    assert_eq!(at_once["outcome"], "committed", "{at_once}");
}

#[test]
fn a_body_has_the_type_of_its_resource() {
    let branch = "do: {call: POST /a, body: {n: '{{input.n}}'}}, undo: DELETE /a";
    let of_type = |media: &str| {
        report(branch, &format!("headers = 'Content-Type: {media}'"), &["--input", r#"{"n": "&"}"#])
    };
    let form = of_type("application/x-www-form-urlencoded");
    assert_eq!(form["entries"][0]["body"], "n=%26", "{form}");
    let xml = of_type("text/xml");
    assert!(xml["error"].to_string().contains("write the body as a text"), "{xml}");
}
