//! Loads, decides and appends, and does so again if others were faster.

use std::{collections::BTreeMap, time::Duration};

use super::{Decider, Error, Loaded, Repository};
use crate::{
    connection::backoff::Backoff,
    wire::{AppendEvents, EventFilter, StoredEvent},
};

/// The waits between tries.
const PAUSE_FIRST: Duration = Duration::from_millis(2);
const PAUSE_LONGEST: Duration = Duration::from_millis(200);

/// A command that is done.
#[derive(Clone, Debug)]
pub struct Executed<D> {
    /// The state of each stream after the command. If it was done before: the present state.
    pub states: BTreeMap<String, D>,
    /// A read model that has this position has the command's events.
    pub position: u64,
    /// Whether a command with this id was done before, and nothing was appended now.
    pub repeated: bool,
}

impl<D: Decider> Repository<D> {
    /// Executes a command on a stream, once for each `id`: the name of the request, such as a UUID.
    /// Its events get the tag `command:<id>`. A command without events is not remembered.
    ///
    /// If the stream changes meanwhile, this decides again, for as long as the client's
    /// [timeout](crate::Builder::timeout) allows.
    ///
    /// # Errors
    /// Nothing was appended now, unless it is [`Error::Unknown`].
    pub async fn execute(
        &self,
        id: &str,
        stream: &str,
        command: &D::Command,
    ) -> Result<Executed<D>, Error<D::Refusal>> {
        self.execute_all(id, &[(stream, command)]).await
    }

    /// Executes commands on several streams, in their order, as one transaction: all of them
    /// happen, or none.
    ///
    /// # Errors
    /// As for [`execute`](Self::execute).
    pub async fn execute_all(
        &self,
        id: &str,
        commands: &[(&str, &D::Command)],
    ) -> Result<Executed<D>, Error<D::Refusal>> {
        let mut backoff = Backoff::new(PAUSE_FIRST, PAUSE_LONGEST).within(self.hf.link.timeout);
        let tag = format!("command:{id}");
        loop {
            let pause = backoff.pause();
            match self.try_once(&tag, commands).await {
                Err(Error::Node(error)) if is_race(&error) && backoff.left() > pause => {}
                result => return result,
            }
            backoff.wait_for(pause).await;
        }
    }

    async fn try_once(
        &self,
        tag: &str,
        commands: &[(&str, &D::Command)],
    ) -> Result<Executed<D>, Error<D::Refusal>> {
        let mut streams = self.load_all(commands).await?;
        // After the load: a state that has the command's events must not decide on it again.
        let before = self.tagged(tag).await?;
        if let Some(other) = before.iter().find(|event| !streams.contains_key(&event.stream)) {
            return Err(Error::IdTaken(other.stream.clone()));
        }
        if let Some(last) = before.last() {
            return Ok(executed(self.load_all(commands).await?, last.position, true));
        }
        let checks = streams.values().map(Loaded::check).collect();
        let mut append = AppendEvents { checks, ..AppendEvents::default() };
        for (stream, command) in commands {
            let loaded = streams.get_mut(*stream).expect("all were loaded");
            for mut event in loaded.decide(command)? {
                event.id = Some(format!("{tag}:{}", append.events.len()));
                append.events.push(event.tag(tag));
            }
        }
        if append.events.is_empty() {
            let position = streams.values().map(|loaded| loaded.position).max();
            return Ok(executed(streams, position.unwrap_or(0), false));
        }
        match self.hf.append_events(&mut append).await {
            // If its events were cut, only the store knows that the state had them already.
            Ok(appended) if appended.repeated => Ok(executed(
                self.load_all(commands).await.unwrap_or(streams),
                appended.position,
                true,
            )),
            Ok(appended) => Ok(executed(streams, appended.position, false)),
            Err(error @ crate::Error::NoAnswer { .. }) => Err(Error::Unknown(error)),
            Err(error) => Err(Error::Node(error)),
        }
    }

    /// The events with a tag. The index finds them, so an empty page is the end. The end of all
    /// events would never be reached at a busy node.
    async fn tagged(&self, tag: &str) -> Result<Vec<StoredEvent>, crate::Error> {
        let mut filter = EventFilter { tags: vec![tag.into()], ..EventFilter::default() };
        let mut events = Vec::new();
        loop {
            let page = self.hf.read_events(&filter).await?;
            if page.events.is_empty() {
                return Ok(events);
            }
            events.extend(page.events);
            filter.after = Some(page.next);
        }
    }

    async fn load_all(
        &self,
        commands: &[(&str, &D::Command)],
    ) -> Result<BTreeMap<String, Loaded<D>>, Error<D::Refusal>> {
        let mut streams = BTreeMap::new();
        for (stream, _) in commands {
            if !streams.contains_key(*stream) {
                streams.insert((*stream).to_owned(), self.load(stream).await?);
            }
        }
        Ok(streams)
    }
}

fn executed<D>(streams: BTreeMap<String, Loaded<D>>, position: u64, repeated: bool) -> Executed<D> {
    let states = streams.into_iter().map(|(stream, loaded)| (stream, loaded.state)).collect();
    Executed { states, position, repeated }
}

/// Whether another append came between. A stream that is closed stays so.
fn is_race(error: &crate::Error) -> bool {
    error.problem().is_some_and(|problem| {
        let mut streams = problem.failed_checks.iter().filter_map(|check| check.stream.as_ref());
        problem.code == "events_conflict" && !streams.any(|stream| stream.closed)
    })
}
