//! One trip, as one transaction.

use std::{sync::Arc, time::Duration};

use handfast_client::{Call, Handfast, Message, Transaction, params, template, wire::Retry};
use handfast_example_kit::Chance;
use serde_json::{Value, json};

use crate::{
    agency::{self, BROKE},
    car::NO_CAR,
    flight::NO_FLIGHT,
    hotel::ROOMS,
};

/// The branches that can be refused for a business reason.
pub const WHO_CAN_REFUSE: [&str; 4] = ["flight", "car", "hotel", "invoice"];

const TRAVELLERS: [&str; 4] = ["alice", "bob", "carol", "dave"];

/// A service that is down for a moment is called again soon.
const RETRY: Retry = Retry {
    attempts: Some(500),
    within_ms: None,
    first_ms: Some(50),
    cap_ms: Some(1_000),
    call_ms: Some(5_000),
};

/// All trips. The random choices are made from one seed before anything starts.
#[derive(Clone)]
pub struct Trips(Arc<[Trip]>);

struct Trip {
    traveller: &'static str,
    /// The branch that will be refused.
    doomed: Option<String>,
}

impl Trips {
    pub fn new(seed: u64, count: u32, fail: &[String], refused: f64) -> Self {
        let mut chance = Chance(seed);
        let any = WHO_CAN_REFUSE.map(String::from);
        let failing = if fail.is_empty() { &any[..] } else { fail };
        let trip = |_| {
            let is_doomed = chance.in_share(refused);
            let by = &failing[chance.below(failing.len() as u64) as usize];
            let traveller = TRAVELLERS[chance.below(TRAVELLERS.len() as u64) as usize];
            Trip { traveller, doomed: is_doomed.then(|| by.clone()) }
        };
        Self((0..count).map(trip).collect())
    }

    /// Flight and car are booked at the same time. Then the room is reserved while the invoice is
    /// written and prepared. Both wait for the decision, and hold rooms and rows until then, so
    /// they come last. The mail leaves after the commit.
    ///
    /// An undo uses the trip's name, because the answer with a booking's number may be lost.
    pub fn transaction(
        &self,
        node: &Handfast,
        gid: String,
        number: usize,
        schema: &str,
    ) -> Transaction {
        let input = self.0[number].input(&gid);
        let traveller = input["traveller"].clone();
        let (trip, name) = (template("{{input.trip}}"), template("{{input.traveller}}"));
        let flight = json!({ "trip": trip, "traveller": name, "day": template("{{input.day}}") });
        let car = json!({ "trip": trip, "class": template("{{input.class}}") });
        let room = json!({ "trip": trip, "rooms": template("{{input.rooms}}") });
        let mail = json!({ "to": name, "seat": template("{{flight.seat}}") });
        let price = template("{{flight.price}}");
        let [pay, invoice] = agency::statements(schema);
        node.transaction(&gid)
            .input(input)
            .deadline(Duration::from_secs(60))
            .step("flight", "flight", Call::post("/seats").body(flight))
            .undo(Call::delete(&template("/seats/{{input.trip}}")))
            .retry(RETRY)
            .undo_retry(RETRY)
            .step("car", "car", Call::post("/rentals").body(car))
            .undo(Call::delete(&template("/rentals/{{input.trip}}")))
            .after([])
            .retry(RETRY)
            .undo_retry(RETRY)
            .reserve(
                "hotel",
                "hotel",
                Call::post("/rooms").body(room),
                Call::put(&template("/rooms/{{input.trip}}/confirmed")),
                Call::delete(&template("/rooms/{{input.trip}}")),
            )
            .sql("invoice", "agency", &pay, params![price.as_str(), traveller.clone()])
            .expect_rows(1)
            .sql("invoice", "agency", &invoice, params![gid.as_str(), traveller, price.as_str()])
            .expect_rows(1)
            .message(
                "mail",
                "mailer",
                Message {
                    subject: Some(gid.clone()),
                    path: Some("/events".into()),
                    ..Message::new("com.example.trip.booked", mail)
                },
            )
            .retry(RETRY)
    }
}

impl Trip {
    fn input(&self, gid: &str) -> Value {
        let fails = |who| self.doomed.as_deref() == Some(who);
        json!({
            "trip": gid,
            "traveller": if fails("invoice") { BROKE } else { self.traveller },
            "day": if fails("flight") { NO_FLIGHT } else { "2027-05-01" },
            "class": if fails("car") { NO_CAR } else { "compact" },
            "rooms": if fails("hotel") { ROOMS + 1 } else { 1 },
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn those_fail_that_shall() {
        let doomed = |fail: &[&str], share| -> Vec<String> {
            let fail: Vec<String> = fail.iter().map(ToString::to_string).collect();
            let trips = Trips::new(7, 1_000, &fail, share);
            trips.0.iter().filter_map(|trip| trip.doomed.clone()).collect()
        };
        assert!(doomed(&[], 0.0).is_empty());
        assert_eq!(doomed(&["hotel"], 1.0), ["hotel"; 1_000]);
        let some = doomed(&[], 0.2);
        assert!((150..250).contains(&some.len()), "{}", some.len());
        assert!(WHO_CAN_REFUSE.iter().all(|who| some.iter().any(|one| one == who)));
    }
}
