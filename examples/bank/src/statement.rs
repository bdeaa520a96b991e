//! The statement of a month: the balance as of its beginning, its events, and the balance as of its
//! end.

use chrono::{DateTime, Datelike as _, Months, NaiveDate, NaiveTime, TimeDelta, Utc};
use futures_util::TryStreamExt as _;
use handfast_client::{
    Handfast,
    decider::{AsOf, Decider as _, Repository},
    projection::Failure,
    wire::{ReadStream, Upcast},
};

use crate::account::{Account, Event};

/// The first day of a month: `last`, `this`, or such as `2026-11`.
pub fn month(text: &str) -> Result<NaiveDate, &'static str> {
    let this = Utc::now().date_naive().with_day(1);
    let first = match text {
        "this" => this,
        "last" => this.map(|this| this - Months::new(1)),
        _ => format!("{text}-01").parse().ok(),
    };
    first.ok_or("give last, this, or a month such as 2026-11")
}

pub async fn print(
    hf: &Handfast,
    accounts: &Repository<Account>,
    stream: &str,
    month: NaiveDate,
) -> Result<(), Failure> {
    let before = |day: NaiveDate| {
        AsOf::Time((day.and_time(NaiveTime::MIN).and_utc() - TimeDelta::milliseconds(1)).into())
    };
    let opening = accounts.load_as_of(stream, before(month)).await?;
    let closing = accounts.load_as_of(stream, before(month + Months::new(1))).await?;
    let (from, upcast) = (Some(opening.version + 1), Upcast::to(Account::SCHEMAS));
    let mut events = hf.events_of(stream, ReadStream { from, upcast, ..ReadStream::default() });
    let mut lines = vec![("opening balance".to_owned(), opening.state.cents)];
    while let Some(stored) = events.try_next().await?
        && stored.version <= closing.version
    {
        let at = DateTime::from_timestamp_millis(stored.at_ms.try_into()?).unwrap_or_default();
        let (day, event) = (at.date_naive(), stored.variant::<Event>()?);
        match &event {
            Event::Opened { .. } => {}
            Event::Deposited { from, .. } => {
                lines.push((format!("{day} from {from}"), event.cents()))
            }
            Event::Withdrawn { to, .. } => lines.push((format!("{day} to {to}"), event.cents())),
        }
    }
    lines.push(("closing balance".into(), closing.state.cents));
    println!("{stream}, {}, in cents", month.format("%B %Y"));
    lines.iter().for_each(|(what, cents)| println!("{what:<32}{cents:>10}"));
    Ok(())
}
