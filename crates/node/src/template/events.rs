//! Fills in the data of events.

use handfast_core::vote::Proof;
use handfast_events::limits::EVENT_BYTES_MAX;
use handfast_saga::template::names_in;
use handfast_wire::{NewEvent, RawJson};

use super::Values;

/// Replaces the names in the data of events by their values.
///
/// # Errors
/// Says what is missing or does not fit. The events must not be appended then.
pub(crate) fn fill_events(
    events: &mut [NewEvent],
    input: &str,
    outputs: &[(String, Proof)],
) -> Result<(), String> {
    let values = Values::of(input, outputs);
    let data = events.iter_mut().flat_map(|event| [&mut event.data, &mut event.metadata]);
    data.into_iter().try_for_each(|data| values.data(data))
}

impl Values<'_> {
    /// Replaces the strings of an event's data that are nothing but a name. All other texts stay as
    /// they are, because they may come from users.
    fn data(&self, data: &mut RawJson) -> Result<(), String> {
        let (mut filled, mut rest) = (String::new(), 0);
        for (place, name) in names_in(data.text()) {
            filled += &data.text()[rest..place.start];
            filled += self.find(&name)?.get();
            rest = place.end;
            if filled.len() > EVENT_BYTES_MAX {
                return Err(format!("the event's data exceed {EVENT_BYTES_MAX} bytes"));
            }
        }
        if rest > 0 {
            filled += &data.text()[rest..];
            *data = RawJson::try_from(filled).map_err(|why| format!("the data: {why}"))?;
        }
        Ok(())
    }
}
