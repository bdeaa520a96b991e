//! Copies a backup while it is checked, and takes the keys of subjects out of it.

use std::io::{self, Write};

use crate::{Error, Reader, Summary, header::KEYS, writer::Writer};

impl Reader<'_> {
    /// Copies the backup into `to`; with `keys`, the keys of subjects go there instead. The end
    /// marks are written only after all was read and checked. A seal is not copied. Returns the
    /// summary of `to`.
    ///
    /// # Errors
    /// As for [`Reader::verify`], or a copy could not be written. Then `to` is not a whole backup.
    pub fn copy(
        mut self,
        to: &mut dyn Write,
        keys: Option<&mut dyn Write>,
    ) -> Result<Summary, Error> {
        let (header_of_rest, header_of_keys) = self.header().split();
        let header = if keys.is_some() { &header_of_rest } else { self.header() };
        let mut rest = Writer::begin(to, header).map_err(unwritten)?;
        let keys = keys.map(|keys| Writer::begin(keys, &header_of_keys));
        let mut keys = keys.transpose().map_err(unwritten)?;
        while let Some(part) = self.next_part()? {
            let keys = keys.as_mut().filter(|_| part == KEYS);
            match keys {
                Some(keys) => {
                    keys.part(part).map_err(unwritten).and_then(|()| self.copy_part(keys))
                }
                None => rest.part(part).map_err(unwritten).and_then(|()| self.copy_part(&mut rest)),
            }?;
        }
        let header = self.finish()?.header;
        keys.as_mut().map_or(Ok(()), Writer::end).and_then(|()| rest.end()).map_err(unwritten)?;
        let header = if keys.is_some() { header.split().0 } else { header };
        Ok(Summary { header, bytes: rest.length(), is_sealed: false })
    }

    fn copy_part(&mut self, to: &mut Writer<impl Write>) -> Result<(), Error> {
        while let Some(item) = self.next_item()? {
            to.item(&item).map_err(unwritten)?;
        }
        Ok(())
    }
}

fn unwritten(source: io::Error) -> Error {
    Error::Io { doing: "write", name: "the backup".into(), source }
}
