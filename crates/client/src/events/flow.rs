//! Flows: the node follows the events of a choreography, and shows each run as a whole.

use hyper::Method;

use crate::{
    Error, Handfast,
    connection::link::{Link, escape, json, query},
    wire::{
        ApplyFlow, Flow, FlowDefinition, FlowList, FlowRun, FlowRunFilter, FlowRunList, FlowState,
        GroupStart,
    },
};

/// The flows that a node follows. It is cheap to clone.
///
/// ```no_run
/// use handfast_client::{Handfast, wire::{FlowRunFilter, FlowState}};
///
/// # async fn report(hf: Handfast) -> Result<(), handfast_client::Error> {
/// let overdue = FlowRunFilter { state: Some(FlowState::Overdue), ..Default::default() };
/// for run in hf.flows().runs("order", &overdue).await?.runs {
///     println!("{} waits for {:?}", run.correlationid, run.missing);
/// }
/// # Ok(())
/// # }
/// ```
#[derive(Clone)]
pub struct Flows {
    link: Link,
}

crate::debug::by_name!(Flows);

impl Handfast {
    /// The flows that the node follows.
    pub fn flows(&self) -> Flows {
        Flows { link: self.link.clone() }
    }
}

impl Flows {
    /// Stores a definition. A new flow reads the events that are appended from now on. Runs that
    /// have begun keep their definition.
    ///
    /// # Errors
    /// [`Error::BadRequest`]: lint has found an error. If the node did not answer, the definition
    /// may or may not be stored; it is safe to apply it again.
    pub async fn apply(&self, definition: &FlowDefinition) -> Result<Flow, Error> {
        self.put(definition, ApplyFlow::default()).await
    }

    /// As [`apply`](Self::apply), but a new flow reads from `start`. A flow that exists goes on
    /// where it is.
    ///
    /// # Errors
    /// As [`apply`](Self::apply).
    pub async fn apply_from(
        &self,
        definition: &FlowDefinition,
        start: GroupStart,
    ) -> Result<Flow, Error> {
        self.put(definition, start.into()).await
    }

    async fn put(&self, definition: &FlowDefinition, how: ApplyFlow) -> Result<Flow, Error> {
        let path = path(&definition.flow) + &query([("start", how.start.as_deref())]);
        let body = Some(json(definition));
        self.link.parsed(self.link.call(Method::PUT, path, body, self.link.timeout).await)
    }

    /// All flows, sorted by name.
    ///
    /// # Errors
    /// They could not be read.
    pub async fn list(&self) -> Result<Vec<Flow>, Error> {
        self.link.read("/v1/flows".into()).await.map(|list: FlowList| list.flows)
    }

    /// One flow: its definition, how far it is behind, and the counts of its open runs.
    ///
    /// # Errors
    /// [`Error::NotFound`]: there is no such flow.
    pub async fn get(&self, name: &str) -> Result<Flow, Error> {
        self.link.read(path(name)).await
    }

    /// Deletes a flow. The events stay in the store.
    ///
    /// # Errors
    /// [`Error::NotFound`]: there is no such flow. [`Error::NoAnswer`]: it may be deleted.
    pub async fn delete(&self, name: &str) -> Result<(), Error> {
        // A second attempt could delete a flow that somebody has applied in between.
        let call = self.link.call_once(Method::DELETE, path(name), None, self.link.timeout).await;
        self.link.done(call)
    }

    /// Lets the action of a run begin that is held because it may have run before a loss; without a
    /// correlation id, all such actions of the flow.
    ///
    /// # Errors
    /// There is no such flow, the run has no held action, or the node did not confirm the command.
    pub async fn retry_actions(
        &self,
        name: &str,
        correlationid: Option<&str>,
    ) -> Result<(), Error> {
        self.tell(name, correlationid, "retry").await
    }

    /// As [`retry_actions`](Self::retry_actions), but drops the actions.
    ///
    /// # Errors
    /// As [`retry_actions`](Self::retry_actions).
    pub async fn skip_actions(&self, name: &str, correlationid: Option<&str>) -> Result<(), Error> {
        self.tell(name, correlationid, "skip").await
    }

    async fn tell(&self, name: &str, correlationid: Option<&str>, verb: &str) -> Result<(), Error> {
        let run = correlationid.map(|id| format!("/runs/{}", escape(id))).unwrap_or_default();
        let path = format!("{}{run}:{verb}", path(name));
        // A second attempt could reach actions that were held in between.
        let call = self.link.call_once(Method::POST, path, None, self.link.timeout).await;
        self.link.done(call)
    }

    /// One page of the runs of a flow.
    ///
    /// # Errors
    /// [`Error::NotFound`]: there is no such flow.
    pub async fn runs(&self, name: &str, filter: &FlowRunFilter) -> Result<FlowRunList, Error> {
        let limit = filter.limit.map(|limit| limit.to_string());
        let query = query([
            ("state", filter.state.map(FlowState::name)),
            ("limit", limit.as_deref()),
            ("after", filter.after.as_deref()),
        ]);
        self.link.read(format!("{}/runs{query}", path(name))).await
    }

    /// One run: its events with their causes, and what it waits for.
    ///
    /// # Errors
    /// [`Error::NotFound`]: there is no such flow, or it has read no event with this correlation
    /// id, or the run is past its retention.
    pub async fn get_run(&self, name: &str, correlationid: &str) -> Result<FlowRun, Error> {
        self.link.read(format!("{}/runs/{}", path(name), escape(correlationid))).await
    }
}

fn path(name: &str) -> String {
    format!("/v1/flows/{}", escape(name))
}
