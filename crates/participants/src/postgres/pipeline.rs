//! Pipelines: commands with bound parameters that the server answers with one packet.
//!
//! The driver ends each request with a `Sync`, at which the server sends a packet and wakes the
//! node. It has no way to leave these out. So it gets a stand-in query, and the [`stream`] below it
//! sends the pipeline in that place. The driver still reads all answers, errors and warnings.

mod stream;

use std::{
    collections::{HashMap, VecDeque},
    pin::pin,
    sync::atomic::{AtomicBool, Ordering::Relaxed},
};

use bytes::BytesMut;
use futures_util::TryStreamExt as _;
use parking_lot::Mutex;
use postgres_protocol::message::frontend;
use tokio_postgres::{
    Client, Error, SimpleQueryMessage,
    types::{Format, IsNull, ToSql, Type},
};

pub(super) use stream::MakeStream;

/// No valid SQL, so that it fails if it should ever reach a server.
const STAND_IN: &str = "handfast pipeline";

/// After an error the server skips the rest. Each method returns `None` if a value cannot be sent.
pub(super) struct Pipeline {
    messages: BytesMut,
    /// How many completions the server reports for the commands so far.
    completions: usize,
}

/// The place of a command in its pipeline.
#[derive(Clone, Copy)]
pub(super) struct PipelinePlace(usize);

/// What the server has answered to a pipeline, up to the first error.
pub(super) struct PipelineAnswers {
    counts: Vec<u64>,
    pub(super) rows: Vec<SimpleQueryMessage>,
    pub(super) error: Option<Error>,
}

/// What a connection's user and its stream share.
#[derive(Default)]
pub(super) struct Pipelines {
    /// False for a Unix socket or an address without a host, whose stream the driver keeps.
    has_stream: AtomicBool,
    unsent: Mutex<VecDeque<BytesMut>>,
    /// While they are wanted: the names that the driver gives its statements, by their texts.
    names: Mutex<Option<HashMap<String, String>>>,
}

impl Pipeline {
    pub(super) fn new() -> Self {
        Self { messages: BytesMut::with_capacity(768), completions: 0 }
    }

    /// Adds one command without parameters or rows.
    pub(super) fn text(&mut self, text: &str) -> Option<PipelinePlace> {
        self.parse("", text)?;
        self.execute("", texts(&[]))
    }

    /// Prepares a command under a name. Unlike `PREPARE`, this also takes a `BEGIN`.
    pub(super) fn parse(&mut self, name: &str, text: &str) -> Option<()> {
        self.completions += 1;
        frontend::parse(name, text, [], &mut self.messages).ok()
    }

    /// Adds a prepared statement that returns no row.
    pub(super) fn execute<'a, V: ToSql>(
        &mut self,
        name: &str,
        values: impl Iterator<Item = (V, &'a Type)> + Clone,
    ) -> Option<PipelinePlace> {
        self.bind(name, values)?;
        self.run_bound()
    }

    /// Adds a prepared statement that has columns, and only parameters of the type `text`.
    pub(super) fn query(&mut self, name: &str, values: &[&str]) -> Option<PipelinePlace> {
        self.bind(name, texts(values))?;
        frontend::describe(b'P', "", &mut self.messages).ok()?;
        self.run_bound()
    }

    fn bind<'a, V: ToSql>(
        &mut self,
        name: &str,
        values: impl Iterator<Item = (V, &'a Type)> + Clone,
    ) -> Option<()> {
        let is_binary = |(value, ty): (V, &Type)| matches!(value.encode_format(ty), Format::Binary);
        let formats = values.clone().map(is_binary).map(i16::from);
        let write = |(value, ty): (V, &Type), out: &mut BytesMut| {
            Ok(match value.to_sql(ty, out)? {
                IsNull::Yes => postgres_protocol::IsNull::Yes,
                IsNull::No => postgres_protocol::IsNull::No,
            })
        };
        self.completions += 1;
        frontend::bind("", name, formats, values, write, [], &mut self.messages).ok()
    }

    fn run_bound(&mut self) -> Option<PipelinePlace> {
        frontend::execute("", 0, &mut self.messages).ok()?;
        self.completions += 1;
        Some(PipelinePlace(self.completions - 1))
    }
}

/// Values for parameters of the type `text`.
pub(super) fn texts<'a>(values: &[&'a str]) -> impl Iterator<Item = (&'a str, &'a Type)> + Clone {
    values.iter().map(|value| (*value, &Type::TEXT))
}

impl PipelineAnswers {
    /// How many rows a command has changed; `None` if it is not known to have succeeded.
    pub(super) fn count(&self, command: PipelinePlace) -> Option<u64> {
        self.counts.get(command.0).copied()
    }
}

impl Pipelines {
    pub(super) fn has_stream(&self) -> bool {
        self.has_stream.load(Relaxed)
    }

    /// The first poll sends.
    pub(super) async fn run(&self, client: &Client, pipeline: Pipeline) -> PipelineAnswers {
        let Pipeline { mut messages, completions } = pipeline;
        frontend::sync(&mut messages);
        self.unsent.lock().push_back(messages);
        let (mut counts, mut rows) = (Vec::with_capacity(completions), Vec::new());
        let read = async {
            let mut answers = pin!(client.simple_query_raw(STAND_IN).await?);
            while let Some(answer) = answers.try_next().await? {
                match answer {
                    SimpleQueryMessage::CommandComplete(count) => counts.push(count),
                    other => rows.push(other),
                }
            }
            Ok(())
        };
        let error = read.await.err();
        PipelineAnswers { counts, rows, error }
    }

    /// Also returns the names of the statements that `work` has prepared, by their texts.
    pub(super) async fn with_names<T>(
        &self,
        work: impl Future<Output = T>,
    ) -> (T, HashMap<String, String>) {
        *self.names.lock() = Some(HashMap::new());
        let done = work.await;
        (done, self.names.lock().take().unwrap_or_default())
    }
}
