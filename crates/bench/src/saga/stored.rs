//! Two stored sagas of two steps, which differ only in their labels.

use hyper::Request;
use serde_json::{Value, json};

use super::{Ask, Connection, Gid, HANDFAST};
use crate::Result;

/// Has the labels `customer` and `shop`.
pub const LABELLED: StoredSaga =
    StoredSaga { name: "labelled", run_path: "/v1/sagas/labelled:run", has_labels: true };
/// Has no labels.
pub const PLAIN: StoredSaga =
    StoredSaga { name: "plain", run_path: "/v1/sagas/plain:run", has_labels: false };

/// A definition that a node stores.
#[derive(Clone, Copy)]
pub struct StoredSaga {
    name: &'static str,
    run_path: &'static str,
    has_labels: bool,
}

impl StoredSaga {
    /// Stores it at the node with this port.
    pub async fn store(self, port: u16) -> Result<()> {
        let steps = ["one", "two"].map(|name| {
            json!({ "name": name, "resource": "noop", "kind": "step",
                "do": format!("POST /{name}"), "undo": format!("POST /{name}-undo") })
        });
        let mut saga = json!({ "name": self.name, "version": 1, "branches": steps });
        if self.has_labels {
            saga["labels"] = json!({ "customer": "{{input.customer}}", "shop": "{{input.shop}}" });
        }
        let put = Request::put(format!("/v1/sagas/{}", self.name)).header("host", "localhost");
        let put = put.header("content-type", "application/json").body(saga.to_string().into())?;
        Connection::open(port).await?.send(put).await.map(drop)
    }

    /// The request for a run, with the caller's own gid and a new customer.
    pub fn ask(self) -> Ask {
        let body: fn(Gid, u16) -> String = |gid, _| run_body(&gid.to_string(), gid);
        Ask { path: self.run_path, body, ..HANDFAST }
    }

    /// The same with the gid's [`random_name`].
    pub fn ask_with_random_gid(self) -> Ask {
        Ask { body: |gid, _| run_body(&random_name(gid), gid), ..self.ask() }
    }
}

fn run_body(name: &str, gid: Gid) -> String {
    json!({ "gid": name, "input": input(&new_customer(gid)) }).to_string()
}

/// A UUID. Consecutive numbers are far apart in the index, as those of version 4 are.
pub fn random_name(gid: Gid) -> String {
    let scattered = u128::from(gid.number).wrapping_mul(0x2360_ed05_1fc6_5da4_4385_df64_9fcc_f645);
    uuid::Uuid::from_u128((scattered ^ scattered >> 64).wrapping_mul(scattered | 1)).to_string()
}

/// The customer of no other run.
pub fn new_customer(gid: Gid) -> String {
    customer(u64::MAX - gid.number)
}

/// The input of a run for this customer.
pub fn input(customer: &str) -> Value {
    json!({ "customer": customer, "shop": "north" })
}

/// A customer's address. Consecutive numbers are far apart in the index, as real addresses are.
pub fn customer(number: u64) -> String {
    format!("{:016x}@example.test", number.wrapping_mul(0x9e37_79b9_7f4a_7c15))
}
