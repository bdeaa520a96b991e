//! An account: its events, and the rules for new ones.

use handfast_client::{decider::Decider, wire::NewEvent};
use serde::{Deserialize, Serialize};

/// What decisions need to know of an account.
#[derive(Debug, Default, Serialize, Deserialize)]
pub struct Account {
    pub is_open: bool,
    pub cents: i64,
}

pub enum Command {
    Open(Owner),
    Deposit { cents: u32, from: String },
    Withdraw { cents: u32, to: String },
}

#[derive(Serialize, Deserialize)]
pub enum Event {
    Opened {
        /// Not in the data: it is personal.
        #[serde(skip)]
        owner: Option<Owner>,
    },
    /// In its third version. `deposited.json` says how the node upcasts the first two.
    Deposited {
        cents: i64,
        from: String,
    },
    Withdrawn {
        cents: i64,
        to: String,
    },
}

#[derive(Clone, Serialize, Deserialize)]
pub struct Owner {
    pub name: String,
}

impl Event {
    /// How it changes the balance.
    pub fn cents(&self) -> i64 {
        match self {
            Self::Opened { .. } => 0,
            Self::Deposited { cents, .. } => *cents,
            Self::Withdrawn { cents, .. } => -cents,
        }
    }
}

impl Decider for Account {
    type Command = Command;
    type Event = Event;
    type Refusal = &'static str;

    const SCHEMAS: &[(&str, u32)] = &[("Deposited", 3)];

    fn decide(&self, command: &Command) -> Result<Vec<Event>, &'static str> {
        Ok(vec![match command {
            Command::Open(_) if self.is_open => return Err("the account is open already"),
            Command::Open(owner) => Event::Opened { owner: Some(owner.clone()) },
            _ if !self.is_open => return Err("there is no such account"),
            Command::Deposit { cents, from } => {
                Event::Deposited { cents: (*cents).into(), from: from.clone() }
            }
            Command::Withdraw { cents, .. } if self.cents < (*cents).into() => {
                return Err("the account has too little money");
            }
            Command::Withdraw { cents, to } => {
                Event::Withdrawn { cents: (*cents).into(), to: to.clone() }
            }
        }])
    }

    fn evolve(&mut self, event: &Event) {
        self.is_open |= matches!(event, Event::Opened { .. });
        self.cents += event.cents();
    }

    fn write(stream: &str, event: &Event) -> serde_json::Result<NewEvent> {
        let new = NewEvent::of_variant(stream, event)?;
        match event {
            Event::Opened { owner } => new.personal(stream, owner),
            _ => Ok(new),
        }
    }
}
