//! `handfast check service`: tests whether a service can handle every call that Handfast may make,
//! or with `--key`, whether it handles its own idempotency keys.

use std::{
    fmt,
    path::Path,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
    time::Duration,
};

use handfast_client::{
    Call,
    testing::{
        Answer, Request, Services, Unanswered,
        key::{self, Caller, Keyed},
        service::{self, Case, Verdict},
    },
    wire::Branch,
};
use handfast_participants::Secret;
use handfast_saga::functions::is_function_call;
use serde_json::{Value, json};

use crate::{
    args::{CheckKey, CheckService},
    cmd::{file, token},
    exit::{Exit, Failure},
    output::{Output, table},
};

/// The client's name for the only service.
const SERVICE: &str = "service";

pub async fn run(args: CheckService, output: &Output) -> Result<Exit, Failure> {
    let is_function = |call: &String| is_function_call(call);
    if args.url.starts_with("worker:") || args.act.iter().chain(&args.undo).any(is_function) {
        return Err(Failure::new(
            Exit::Usage,
            "this calls a service over HTTP, and only a worker can run a function: test it with \
             the fixtures of its SDK, and see `handfast workers`",
        ));
    }
    let tested = match &args.key {
        Some(line) => Tested::Key(keyed(line, &args)?),
        None => Tested::Branch(branch(&args)?.into()),
    };
    let path = args.state.as_deref().map(path).transpose()?;
    let services = client(&args, args.token_file.as_deref())?;
    let state = async || match &path {
        Some(path) => State::of(services.look(SERVICE, path).await),
        None => State::Read(Value::Null),
    };
    if let unread @ State::Unread(_) = state().await {
        return Err(Failure::new(Exit::Usage, format!("failed to read the state: {unread:?}")));
    }
    let cases = match tested {
        Tested::Branch(branch) => check_branch(&branch, &services, &args, state).await?,
        Tested::Key(keyed) => {
            let other = client(&args, args.keyed.other_token_file.as_deref())?;
            let send = async |call: Call, caller| match caller {
                Caller::First => services.request(SERVICE, &call).await,
                Caller::Other => other.request(SERVICE, &call).await,
            };
            key::check(&keyed, send, async || state().await.value()).await
        }
    };
    let rows: Vec<Vec<String>> = cases.iter().map(row).collect();
    let json = |row: &Vec<String>| json!({ "case": row[0], "verdict": row[1], "detail": row[2] });
    let json: Vec<Value> = rows.iter().map(json).collect();
    output.data(&json, |_| table(&["CASE", "VERDICT", "DETAIL"], &rows));
    Ok(exit(&cases))
}

async fn check_branch(
    branch: &Branch,
    services: &Services,
    args: &CheckService,
    state: impl AsyncFn() -> State,
) -> Result<Vec<Case>, Failure> {
    let (kept_out, let_in) = (AtomicBool::new(false), AtomicBool::new(false));
    let call = async |request: Request| {
        let answer = services.call(request).await?;
        if answer.status == 401 { &kept_out } else { &let_in }.store(true, Relaxed);
        Ok(answer)
    };
    let cases = service::check(branch, &None, call, state).await;
    let cases = cases.map_err(|unfit| Failure::new(Exit::Usage, unfit.0))?;
    if !kept_out.load(Relaxed) || let_in.load(Relaxed) {
        return Ok(cases);
    }
    let cure = match args.signing_secret_file.is_some() || args.signing_secret_env.is_some() {
        true => "check that it has the same signing secret and the right time",
        false => "if it checks signatures, give --signing-secret-file or --signing-secret-env",
    };
    let why = format!(
        "the service answers every call with 401, so nothing was tested: {cure}; if it needs a \
         token, give that with --token-file"
    );
    Err(Failure::new(Exit::Usage, why))
}

/// The secret, read as a node reads it.
fn signing_secret(args: &CheckService) -> Result<Option<String>, Failure> {
    let read = match (&args.signing_secret_file, &args.signing_secret_env) {
        (Some(file), _) => {
            Secret::File(file.clone()).read().map_err(|why| format!("--signing-secret-file: {why}"))
        }
        // Without the name: somebody may have given the secret in its place.
        (None, Some(name)) => {
            std::env::var(name).ok().filter(|text| !text.is_empty()).ok_or_else(|| {
                "--signing-secret-env must be the name of a variable that holds the secret".into()
            })
        }
        (None, None) => return Ok(None),
    };
    read.map(Some).map_err(|why| Failure::new(Exit::Usage, why))
}

/// What is tested.
enum Tested {
    /// The calls of Handfast.
    Branch(Box<Branch>),
    /// The service's own idempotency keys.
    Key(Keyed),
}

fn client(args: &CheckService, token_file: Option<&Path>) -> Result<Services, Failure> {
    let services = Services::new()?.at(SERVICE, &args.url)?;
    let mut services = services.within(args.call_ms.map_or(args.timeout, Duration::from_millis));
    if let Some(secret) = signing_secret(args)? {
        services = services.signing_secret(secret);
    }
    Ok(match token_file {
        Some(file) => services.token(&token(file)?)?,
        None => services,
    })
}

/// The state of the service, or why it could not be read.
#[derive(PartialEq)]
enum State {
    Read(Value),
    Unread(String),
}

impl State {
    fn of(answer: Result<Answer, Unanswered>) -> Self {
        match answer {
            Ok(answer) if answer.status == 200 => Self::Read(answer.body),
            Ok(answer) => Self::Unread(format!("{} {}", answer.status, answer.body)),
            Err(why) => Self::Unread(why.to_string()),
        }
    }

    fn value(self) -> Value {
        match self {
            Self::Read(state) => state,
            Self::Unread(why) => why.into(),
        }
    }
}

/// This is what a person sees where two states differ.
impl fmt::Debug for State {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::Read(state) => write!(f, "{state}"),
            Self::Unread(why) => f.write_str(why),
        }
    }
}

fn branch(args: &CheckService) -> Result<Branch, Failure> {
    let body = args.body.as_deref().map(|text| file::given("--body", text)).transpose()?;
    let undo_body =
        args.undo_body.as_deref().map(|text| file::given("--undo-body", text)).transpose()?;
    let call = |line: &Option<String>, body: &Option<Value>| {
        line.as_ref().map(|line| Call { body: body.clone(), ..Call::from(line.as_str()) })
    };
    Ok(Branch {
        name: if args.act.is_some() { "do" } else { "try" }.into(),
        resource: SERVICE.into(),
        act: call(&args.act, &body),
        undo: call(&args.undo, &undo_body),
        attempt: call(&args.attempt, &body),
        confirm: call(&args.confirm, &None),
        cancel: call(&args.cancel, &undo_body),
        absent_is_undone: args.absent_is_undone,
        ..Branch::default()
    })
}

fn keyed(line: &str, args: &CheckService) -> Result<Keyed, Failure> {
    let (method, path) = line.trim().split_once(' ').unwrap_or_default();
    if method.is_empty() || !path.trim().starts_with('/') {
        let why = format!("--key must be METHOD /path, not `{line}`");
        return Err(Failure::new(Exit::Usage, why));
    }
    let json = |flag: &str, text: &Option<String>| {
        text.as_deref().map(|text| file::given(flag, text)).transpose()
    };
    let CheckKey { other_body, other_token_file, key_optional } = &args.keyed;
    Ok(Keyed {
        call: Call { body: json("--body", &args.body)?, ..Call::from(line) },
        other_body: json("--other-body", other_body)?,
        is_optional: *key_optional,
        has_other_caller: other_token_file.is_some(),
    })
}

/// The path of a call that only reads, so it must be a GET.
fn path(line: &str) -> Result<&str, Failure> {
    let path = line.trim().strip_prefix("GET ").map(str::trim);
    path.filter(|path| path.starts_with('/')).ok_or_else(|| {
        Failure::new(Exit::Usage, format!("--state must be GET /path, not `{line}`"))
    })
}

/// The columns are case, verdict and detail.
fn row(case: &Case) -> Vec<String> {
    let (verdict, detail) = match &case.verdict {
        Verdict::Holds => ("holds", ""),
        Verdict::Breaks(how) => ("breaks", how.as_str()),
        Verdict::NotTried(why) => ("not tried", why.as_str()),
    };
    vec![case.name.clone(), verdict.into(), detail.into()]
}

fn exit(cases: &[Case]) -> Exit {
    let any = |is: fn(&Verdict) -> bool| cases.iter().any(|case| is(&case.verdict));
    match (any(|v| matches!(v, Verdict::Breaks(_))), any(|v| matches!(v, Verdict::NotTried(_)))) {
        (true, _) => Exit::No,
        (false, true) => Exit::NOT_FINISHED,
        (false, false) => Exit::Ok,
    }
}
