//! Lets the owner of a spread cluster run a saga: the holder of the gid does it.

use handfast_node_base::{
    platform::{
        cluster::node_calls::{Call, To},
        context::Unlimited,
        scope::Scope,
    },
    problem::Problem,
};
use handfast_node_coordinator::{HolderResponse, checks::Trace, encode_response};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

use super::{Start, StartOrigin};
use crate::sagas::{Caused, Definitions};

/// Runs a saga. It is not sent again by itself: a refusal of the second call would hide that the
/// first may have begun the run.
///
/// Nodes of 0.5.0 send and read these fields, so they are not simply a [`Start`].
#[derive(Serialize, Deserialize)]
pub(crate) struct RunSaga {
    name: String,
    wanted: wire::RunSaga,
    caused: Caused,
    trace: Trace,
    scope: Scope,
    #[serde(default)]
    marked_route: Option<String>,
    /// Those of `wanted`, in which a node of 0.5.0 would refuse them.
    #[serde(default, skip_serializing_if = "wire::Labels::is_empty")]
    labels: wire::Labels,
    #[serde(default, skip_serializing_if = "Option::is_none")]
    parent: Option<String>,
    /// That of `wanted`, which is not written with it.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    written: Option<Box<str>>,
}

impl Call for RunSaga {
    const NAME: &'static str = "run-saga";
    const MAY_REPEAT: bool = false;
    type Response = HolderResponse;
}

impl RunSaga {
    /// The call that brings the start of a request or a message to the holder of its gid.
    pub(super) fn to_holder(start: Start) -> (To, Self) {
        let Start {
            saga: name,
            request: mut wanted,
            origin,
            trace,
            scope,
            marked_route,
            parent,
            ..
        } = start;
        let holder = To::holder_of(wanted.gid.get_or_insert_with(|| scope.new_gid()));
        let labels = std::mem::take(&mut wanted.labels);
        let written = wanted.written.take().map(wire::RawJson::into_text);
        let caused =
            if let StartOrigin::Message(caused) = origin { caused } else { Caused::default() };
        (holder, Self { name, wanted, caused, trace, scope, marked_route, labels, parent, written })
    }

    /// Carries it out at a share.
    pub(crate) async fn at(self, sagas: &Definitions) -> Result<HolderResponse, Problem> {
        let Self {
            name: saga,
            wanted: mut request,
            caused,
            trace,
            scope,
            marked_route,
            labels,
            parent,
            written,
        } = self;
        request.written = written.as_deref().and_then(handfast_saga::digits::written);
        request.labels = labels;
        let origin = if caused.causationid.is_some() {
            StartOrigin::Message(caused)
        } else {
            StartOrigin::Request
        };
        let start =
            Start { origin, trace, scope, marked_route, parent, ..Start::new(&saga, request) };
        encode_response(sagas.start(start, &Unlimited).await)
    }
}
