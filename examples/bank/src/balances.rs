//! The read model: the view `balance` in PostgreSQL, with a row for each account.

use handfast_client::{
    decider::Decider as _,
    projection::{Failure, Projection},
    wire::{EventFilter, ForgottenSubject, SUBJECT_FORGOTTEN, StoredEvent, Upcast},
};
use sqlx::{PgConnection, Postgres, query};

use crate::account::{Account, Event, Owner};

const CREATE: &str =
    "CREATE TABLE {balance} (account text PRIMARY KEY, owner text, cents bigint NOT NULL)";
/// One statement for all events of a page is many times faster than one for each.
const ADD: &str = "INSERT INTO {balance} AS b SELECT account, max(owner), sum(cents) \
    FROM unnest($1::text[], $2::text[], $3::bigint[]) AS e (account, owner, cents) GROUP BY 1 \
    ON CONFLICT (account) DO UPDATE SET cents = b.cents + excluded.cents";
const FORGET: &str = "UPDATE {balance} SET owner = NULL WHERE account = $1";

pub struct Balances;

impl Projection for Balances {
    type Database = Postgres;
    const NAME: &str = "balances";
    const VERSION: u32 = 1;
    const TABLES: &[&str] = &["balance"];

    fn filter(&self) -> EventFilter {
        let types = ["Opened", "Deposited", "Withdrawn", SUBJECT_FORGOTTEN].map(Into::into).into();
        EventFilter { types, upcast: Upcast::to(Account::SCHEMAS), ..EventFilter::default() }
    }

    async fn create(&self, db: &mut PgConnection) -> Result<(), Failure> {
        query(Self::sql(CREATE)).execute(db).await?;
        Ok(())
    }

    async fn apply(&self, db: &mut PgConnection, events: &[StoredEvent]) -> Result<(), Failure> {
        let (forgotten, booked): (Vec<_>, Vec<_>) =
            events.iter().partition(|event| event.event_type == SUBJECT_FORGOTTEN);
        let (mut accounts, mut owners, mut cents) = (Vec::new(), Vec::new(), Vec::new());
        for event in booked {
            let owner = event.personal.get(&event.stream).map(|data| data.read::<Option<Owner>>());
            accounts.push(&*event.stream);
            owners.push(owner.transpose()?.flatten().map(|owner| owner.name));
            cents.push(event.variant::<Event>()?.cents());
        }
        query(Self::sql(ADD)).bind(accounts).bind(owners).bind(cents).execute(&mut *db).await?;
        for event in forgotten {
            let ForgottenSubject { subject } = event.data.read()?;
            query(Self::sql(FORGET)).bind(subject).execute(&mut *db).await?;
        }
        Ok(())
    }
}
