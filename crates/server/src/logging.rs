//! Log output: text for people, JSON for programs, always to stderr.

use std::{fmt, io::IsTerminal};

use tracing::field::Field;
use tracing_subscriber::{
    EnvFilter, Layer, Registry,
    field::MakeExt as _,
    fmt::{MakeWriter, format},
    layer::SubscriberExt,
    util::SubscriberInitExt,
};

use handfast_node::config::{Config, LogFormat};

/// Starts log output as configured. Only the first call in a process has an effect.
pub fn start(config: &Config) {
    let is_terminal = std::io::stderr().is_terminal();
    let is_json = match config.log_format {
        LogFormat::Json => true,
        LogFormat::Text => false,
        LogFormat::Auto => !is_terminal,
    };
    let lines = lines(is_json, is_terminal, std::io::stderr).with_filter(filter(config));
    // A program that embeds the node may have its own subscriber, which then gets the lines.
    let _ = tracing_subscriber::registry().with(lines).try_init();
}

fn lines<W>(is_json: bool, is_terminal: bool, to: W) -> Box<dyn Layer<Registry> + Send + Sync>
where
    W: for<'w> MakeWriter<'w> + Send + Sync + 'static,
{
    let layer = tracing_subscriber::fmt::layer().with_writer(to);
    match is_json {
        true => Box::new(layer.json().flatten_event(true).with_span_list(false)),
        false => {
            let fields = format::debug_fn(field).delimited(" ");
            Box::new(layer.with_ansi(is_terminal).with_target(false).fmt_fields(fields))
        }
    }
}

/// Writes one field of a line of text. Text from outside can neither begin a new line nor control
/// the terminal.
fn field(to: &mut format::Writer<'_>, field: &Field, value: &dyn fmt::Debug) -> fmt::Result {
    if field.name() != "message" {
        write!(to, "{}=", field.name())?;
    }
    let text = format!("{value:?}");
    text.chars().try_for_each(|c| match steers(c) {
        true => write!(to, "{}", c.escape_default()),
        false => to.write_char(c),
    })
}

/// Whether a character controls the output instead of being displayed: control characters, line
/// breaks, and marks that change the direction of the text around them.
pub fn steers(c: char) -> bool {
    let turns = matches!(c, '\u{61c}' | '\u{200e}' | '\u{200f}' | '\u{202a}'..='\u{202e}')
        || matches!(c, '\u{2066}'..='\u{2069}');
    c.is_control() || matches!(c, '\u{2028}' | '\u{2029}') || turns
}

/// The level applies to the lines of Handfast. Libraries write only errors.
///
/// `lapin` writes none. Each of its errors reaches the node, which says what it means; and a check
/// of RabbitMQ learns from refusals, which `lapin` would log as errors.
fn filter(config: &Config) -> EnvFilter {
    let level = config.log_level.as_str().to_ascii_lowercase();
    EnvFilter::new(format!("error,lapin=off,handfast={level}"))
}

#[cfg(test)]
mod tests {
    use std::sync::{Arc, Mutex};

    use super::*;

    #[test]
    fn libraries_write_errors_except_for_that_of_rabbitmq() {
        let text = Arc::new(Mutex::new(Vec::new()));
        let lines = lines(false, false, Arc::new(To(Arc::clone(&text))));
        let config = Config::load(None, std::iter::empty(), &[]).unwrap();
        let subscriber = tracing_subscriber::registry().with(lines).with(filter(&config));
        tracing::subscriber::with_default(subscriber, || {
            tracing::error!(target: "lapin::channel", "Channel closed");
            tracing::error!(target: "other", "broken");
        });
        let text = String::from_utf8(text.lock().unwrap().clone()).unwrap();
        assert!(text.contains("broken") && !text.contains("Channel closed"), "{text}");
    }

    /// The log line for a text from outside.
    fn written(is_json: bool) -> String {
        let text = Arc::new(Mutex::new(Vec::new()));
        let lines = lines(is_json, false, Arc::new(To(Arc::clone(&text))));
        let subscriber = tracing_subscriber::registry().with(lines);
        let forged = "no\n2026-01-01T00:00:00Z  INFO all is well \u{1b}[31m\u{202e}";
        tracing::subscriber::with_default(subscriber, || {
            let _span = tracing::info_span!("request", id = %forged).entered();
            tracing::info!(why = %forged, said = forged, "it said {forged}");
        });
        let text = text.lock().unwrap().clone();
        String::from_utf8(text).unwrap()
    }

    struct To(Arc<Mutex<Vec<u8>>>);

    impl std::io::Write for &To {
        fn write(&mut self, bytes: &[u8]) -> std::io::Result<usize> {
            self.0.lock().unwrap().write(bytes)
        }

        fn flush(&mut self) -> std::io::Result<()> {
            Ok(())
        }
    }

    #[test]
    fn what_others_wrote_stays_in_its_line() {
        let text = written(false);
        assert_eq!(text.lines().count(), 1, "{text}");
        assert!(!text.trim_end().contains(steers), "{text:?}");
        assert!(text.contains("it said no\\n2026-01-01"), "{text}");
        assert!(text.contains(" why=no\\n2026"), "{text}");
        let json = written(true);
        assert_eq!(json.lines().count(), 1, "{json}");
        let line: serde_json::Value = serde_json::from_str(&json).unwrap();
        assert!(line["why"].as_str().unwrap().ends_with("\u{202e}"), "{json}");
    }
}
