//! Lets the owner of a spread cluster run a saga: the holder of the gid does it.

use handfast_node_base::{
    platform::{cluster::node_calls::Call, context::Unlimited, scope::Scope},
    problem::Problem,
};
use handfast_node_coordinator::{HolderResponse, checks::Trace, encode_response};
use handfast_wire as wire;
use serde::{Deserialize, Serialize};

use super::{Caused, Definitions};

/// Runs a saga. It is not sent again by itself: a refusal of the second call would hide that the
/// first may have begun the run.
#[derive(Serialize, Deserialize)]
pub(crate) struct RunSaga {
    pub(super) name: String,
    pub(super) wanted: wire::RunSaga,
    pub(super) caused: Caused,
    pub(super) trace: Trace,
    pub(super) scope: Scope,
    #[serde(default)]
    pub(super) marked_route: Option<String>,
    #[serde(default, skip_serializing_if = "wire::Labels::is_empty")]
    pub(super) labels: wire::Labels,
}

impl Call for RunSaga {
    const NAME: &'static str = "run-saga";
    const MAY_REPEAT: bool = false;
    type Response = HolderResponse;
}

impl RunSaga {
    /// Carries it out at a share.
    pub(crate) async fn at(self, sagas: &Definitions) -> Result<HolderResponse, Problem> {
        let Self { name, wanted, caused, trace, scope, marked_route, labels } = self;
        let sagas = sagas.within(&scope).with_marked_route(marked_route);
        encode_response(sagas.run_caused(&name, wanted, &labels, &caused, &trace, &Unlimited).await)
    }
}
