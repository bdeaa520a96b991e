//! The settings of the image. They are read from `deploy/Dockerfile`, so that both images agree.

use serde_json::{Value, json};

use crate::Result;

/// The field `config` of an image, from the last stage of a Dockerfile.
pub fn config(dockerfile: &str) -> Result<Value> {
    let joined = dockerfile.replace("\\\n", "");
    let (_, stage) = joined.rsplit_once("\nFROM ").ok_or("the Dockerfile has no stage")?;
    let mut config = json!({});
    let mut variables = vec!["PATH=/usr/local/bin:/usr/bin:/bin"];
    for line in stage.lines().skip(1).filter(|line| !line.is_empty() && !line.starts_with('#')) {
        match line.split_once(' ').unwrap_or((line, "")) {
            // The files are put together without them.
            ("RUN" | "COPY", _) => {}
            ("USER", user) => config["User"] = user.into(),
            ("WORKDIR", path) => config["WorkingDir"] = path.into(),
            ("STOPSIGNAL", signal) => config["StopSignal"] = signal.into(),
            ("ENV", pair) if !pair.contains([' ', '"', '$']) => variables.push(pair),
            ("EXPOSE", port) => {
                config["ExposedPorts"][format!("{}/tcp", port.parse::<u16>()?)] = json!({});
            }
            ("VOLUME", paths) => {
                for path in serde_json::from_str::<Vec<String>>(paths)? {
                    config["Volumes"][path] = json!({});
                }
            }
            ("ENTRYPOINT", words) => config["Entrypoint"] = serde_json::from_str(words)?,
            ("CMD", words) => config["Cmd"] = serde_json::from_str(words)?,
            ("HEALTHCHECK", rest) => {
                config["Healthcheck"] = health_check(rest).ok_or_else(|| unknown(line))?;
            }
            _ => return Err(unknown(line).into()),
        }
    }
    config["Env"] = variables.into();
    Ok(config)
}

fn unknown(line: &str) -> String {
    format!("{} does not understand this line of the Dockerfile: {line}", file!())
}

/// Docker's field, which OCI only reserves. Its times are in nanoseconds.
fn health_check(instruction: &str) -> Option<Value> {
    let (options, command) = instruction.split_once("CMD ")?;
    let mut check = json!({ "Test": ["CMD-SHELL", command] });
    for option in options.split_whitespace() {
        let (name, time) = option.split_once('=')?;
        let field = match name {
            "--interval" => "Interval",
            "--timeout" => "Timeout",
            "--start-period" => "StartPeriod",
            _ => return None,
        };
        let seconds = match time.strip_suffix('m') {
            Some(minutes) => 60 * minutes.parse::<u64>().ok()?,
            None => time.strip_suffix('s')?.parse().ok()?,
        };
        check[field] = (seconds * 1_000_000_000).into();
    }
    Some(check)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_last_stage_counts_and_no_instruction_is_overlooked() {
        let text = "FROM a\nUSER 1\nFROM b\nHEALTHCHECK --timeout=5s --start-period=2m \\\nCMD c\n";
        let read = config(text).unwrap();
        assert_eq!(read["User"], Value::Null);
        let (test, timeout, start) = (["CMD-SHELL", "c"], 5_000_000_000_u64, 120_000_000_000_u64);
        let check = json!({ "Test": test, "Timeout": timeout, "StartPeriod": start });
        assert_eq!(read["Healthcheck"], check);
        for line in ["LABEL a=b", "ENV A=1 B=2", "HEALTHCHECK --retries=3 CMD c"] {
            assert!(config(&format!("{text}{line}")).unwrap_err().to_string().ends_with(line));
        }
    }
}
