//! Checks that the items of an import make a log.

use super::{Gap, LogHead, LogItem, StreamHead};
use crate::log::{Entry, LogError, Position};

/// Checks the order of an import's items, and that each stream is whole. It needs constant memory,
/// so the engine must itself refuse a name or a position that comes twice.
#[derive(Debug, Default)]
pub struct Order {
    head: Option<LogHead>,
    /// The last stream, while records of it are missing.
    unfinished: Option<Unfinished>,
    has_failed: bool,
}

#[derive(Debug)]
struct Unfinished {
    stream: StreamHead,
    /// The position and the version of its last record so far.
    last: Option<(Position, u64)>,
}

impl Order {
    /// Takes note of the next item.
    ///
    /// # Errors
    /// It does not fit the items before it. Every later call fails, too.
    pub fn check(&mut self, item: &LogItem) -> Result<(), LogError> {
        let checked = self.take(item);
        self.has_failed |= checked.is_err();
        checked
    }

    /// Notes that the engine could not write an item, so that [`Order::finish`] fails.
    pub fn fail(&mut self) {
        self.has_failed = true;
    }

    /// The head that the new log gets. After [`Gap::Lost`], the engine must also hold every open
    /// stream.
    ///
    /// # Errors
    /// Items are missing.
    pub fn finish(self, gap: Gap) -> Result<LogHead, LogError> {
        self.check_not_failed()?;
        self.check_stream_is_whole()?;
        let head = self.head.ok_or_else(|| unfit("it has no head".into()))?;
        Ok(if gap == Gap::Lost { head.after_loss() } else { head })
    }

    fn take(&mut self, item: &LogItem) -> Result<(), LogError> {
        self.check_not_failed()?;
        match (item, &self.head) {
            (LogItem::Head(head), None) => self.head = Some(head.clone()),
            (LogItem::Head(_), Some(_)) => return Err(unfit("it has two heads".into())),
            (_, None) => return Err(unfit("it does not begin with its head".into())),
            (LogItem::Record(entry), Some(_)) => self.take_record(entry)?,
            (LogItem::Age(_) | LogItem::Held(_), Some(_)) => self.check_stream_is_whole()?,
            (LogItem::Stream(stream), Some(head)) => {
                self.check_stream_is_whole()?;
                if stream.first_position == 0 || stream.last_position > head.last_position {
                    return Err(unfit(format!("stream `{}` is outside the log", stream.name)));
                }
                self.unfinished = Some(Unfinished { stream: stream.clone(), last: None });
            }
        }
        Ok(())
    }

    fn take_record(&mut self, &Entry { position, version, .. }: &Entry) -> Result<(), LogError> {
        let Some(Unfinished { stream, last }) = &mut self.unfinished else {
            return Err(unfit(format!("the record at position {position} has no stream")));
        };
        let follows = match *last {
            Some(last) => position > last.0 && version.checked_sub(1) == Some(last.1),
            None => position == stream.first_position,
        };
        let is_last = position >= stream.last_position;
        let ends = (position, version) == (stream.last_position, stream.last_version);
        if !follows || is_last != ends {
            let name = &stream.name;
            return Err(unfit(format!("the record at position {position} does not fit `{name}`")));
        }
        *last = Some((position, version));
        if is_last {
            self.unfinished = None;
        }
        Ok(())
    }

    fn check_stream_is_whole(&self) -> Result<(), LogError> {
        self.unfinished.as_ref().map_or(Ok(()), |Unfinished { stream, .. }| {
            Err(unfit(format!("records of stream `{}` are missing", stream.name)))
        })
    }

    fn check_not_failed(&self) -> Result<(), LogError> {
        if self.has_failed { Err(unfit("an earlier item has failed".into())) } else { Ok(()) }
    }
}

/// The error for items that make no log.
pub(crate) fn unfit(cause: String) -> LogError {
    let cure = "Export the log again, or use another backup.".into();
    LogError::Unusable { location: "the exported log".into(), cause, cure }
}
