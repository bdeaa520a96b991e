//! The part of a node that serves a request about one transaction or key.

use axum::extract::FromRef;
use handfast_node::{
    Node, Share, audit::Trail, coordinator::Transactions, keys::Keys, sagas::Definitions,
};

use super::keys::HasKeys;
use crate::http::Problem;

/// A whole node, which in a spread cluster is the owner, or a share. Cheap to clone.
#[derive(Clone)]
pub(crate) enum Part {
    Node(Node),
    Share(Share),
}

impl FromRef<Node> for Part {
    fn from_ref(node: &Node) -> Self {
        Self::Node(node.clone())
    }
}

impl Part {
    pub fn transactions(&self) -> &Transactions {
        match self {
            Self::Node(node) => node.transactions(),
            Self::Share(share) => share.transactions(),
        }
    }

    pub fn sagas(&self) -> &Definitions {
        match self {
            Self::Node(node) => node.sagas(),
            Self::Share(share) => share.sagas(),
        }
    }

    pub fn trail(&self) -> Trail {
        match self {
            Self::Node(node) => Trail::Here(node.audit().clone()),
            Self::Share(share) => Trail::AtOwner(share.members().clone()),
        }
    }

    /// Answers a call of a node.
    pub async fn answer(&self, name: &str, body: &[u8]) -> Result<Vec<u8>, Problem> {
        match self {
            Self::Node(node) => node.answer(name, body).await,
            Self::Share(share) => share.answer(name, body).await,
        }
    }
}

impl HasKeys for Part {
    fn keys(&self) -> &Keys {
        match self {
            Self::Node(node) => node.keys(),
            Self::Share(share) => share.keys(),
        }
    }
}
