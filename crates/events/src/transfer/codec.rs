//! The bytes of an item. Backups hold them, so every later release reads them.
//!
//! The first byte names the kind of item together with the version of its layout: a layout never
//! changes, and a new one gets a new byte. The fields follow in the order of this file. Numbers are
//! [varints](varint). Texts, bytes and lists have their length before them, and what is optional
//! has 0 or 1. The journal's records may change, so they share no code with this.

use super::{DeletedId, EventItem};
use crate::{
    query::{Item, Query},
    store::{Append, Change, Check, Event, Expect},
    varint,
};

/// A value with a layout.
trait Field: Sized {
    fn put(&self, to: &mut Vec<u8>);
    fn take(from: &mut &[u8]) -> Option<Self>;
}

impl EventItem {
    /// Appends its bytes.
    pub fn write(&self, to: &mut Vec<u8>) {
        self.put(to);
    }

    /// The item that has exactly these bytes. `None` if there is none in this release.
    pub fn read(mut bytes: &[u8]) -> Option<Self> {
        Self::take(&mut bytes).filter(|_| bytes.is_empty())
    }
}

/// The layout of a struct, or of an enum with a first byte for each variant. One list serves for
/// writing and reading, so they cannot differ.
macro_rules! layout {
    (struct $name:ident { $($field:ident),* }) => {
        impl Field for $name {
            fn put(&self, to: &mut Vec<u8>) {
                $(self.$field.put(to);)*
            }

            fn take(from: &mut &[u8]) -> Option<Self> {
                Some(Self { $($field: Field::take(from)?),* })
            }
        }
    };
    (enum $name:ident {
        $($byte:literal => $kind:ident $({ $($field:ident),* })? $(($one:ident))?,)*
    }) => {
        impl Field for $name {
            fn put(&self, to: &mut Vec<u8>) {
                match self {
                    $(Self::$kind $({ $($field),* })? $(($one))? => {
                        to.push($byte);
                        $($($field.put(to);)*)?
                        $($one.put(to);)?
                    })*
                }
            }

            fn take(from: &mut &[u8]) -> Option<Self> {
                match from.split_off_first()? {
                    $($byte => {
                        $($(let $field = Field::take(from)?;)*)?
                        $(let $one = Field::take(from)?;)?
                        Some(Self::$kind $({ $($field),* })? $(($one))?)
                    })*
                    _ => None,
                }
            }
        }
    };
}

layout!(enum EventItem {
    1 => Head { last, at_ms },
    2 => Event { position, version, at_ms, event },
    3 => Deleted { position, version, at_ms, id },
    4 => Skipped { position, at_ms },
    5 => Stream { name, first, is_closed },
    6 => Fence { lock, token },
    7 => Prepared { branch, at_ms, append },
    8 => Committed { branch, first, versions },
    9 => RolledBack { branch },
});
layout!(struct Event { stream, id, event_type, tags, data, metadata, schema, sealed, time });
layout!(struct DeletedId { hash, content });
layout!(struct Append { checks, events, changes });
layout!(enum Check {
    1 => Stream { stream, expect },
    2 => Nothing { query, after },
    3 => Fence { lock, token },
});
layout!(enum Expect {
    1 => Version(version),
    2 => None,
    3 => Exists,
    4 => Any,
});
layout!(struct Query { items });
layout!(struct Item { types, tags });
layout!(enum Change {
    1 => Close { stream },
    2 => Cut { stream, before },
});

impl Field for u64 {
    fn put(&self, to: &mut Vec<u8>) {
        varint::write(*self, to);
    }

    fn take(from: &mut &[u8]) -> Option<Self> {
        varint::read(from)
    }
}

impl Field for u32 {
    fn put(&self, to: &mut Vec<u8>) {
        u64::from(*self).put(to);
    }

    fn take(from: &mut &[u8]) -> Option<Self> {
        u64::take(from)?.try_into().ok()
    }
}

impl Field for bool {
    fn put(&self, to: &mut Vec<u8>) {
        to.push(u8::from(*self));
    }

    fn take(from: &mut &[u8]) -> Option<Self> {
        from.split_off_first().filter(|byte| **byte <= 1).map(|byte| *byte == 1)
    }
}

impl Field for Vec<u8> {
    fn put(&self, to: &mut Vec<u8>) {
        put_bytes(self, to);
    }

    fn take(from: &mut &[u8]) -> Option<Self> {
        let length = usize::try_from(u64::take(from)?).ok()?;
        from.split_off(..length).map(<[u8]>::to_vec)
    }
}

impl Field for String {
    fn put(&self, to: &mut Vec<u8>) {
        put_bytes(self.as_bytes(), to);
    }

    fn take(from: &mut &[u8]) -> Option<Self> {
        Self::from_utf8(Field::take(from)?).ok()
    }
}

impl<T: Field> Field for Option<T> {
    fn put(&self, to: &mut Vec<u8>) {
        self.is_some().put(to);
        self.iter().for_each(|value| value.put(to));
    }

    fn take(from: &mut &[u8]) -> Option<Self> {
        if bool::take(from)? { T::take(from).map(Some) } else { Some(None) }
    }
}

impl<T: Field> Field for Vec<T> {
    fn put(&self, to: &mut Vec<u8>) {
        (self.len() as u64).put(to);
        self.iter().for_each(|value| value.put(to));
    }

    fn take(from: &mut &[u8]) -> Option<Self> {
        // Room is taken as entries are read, since the count may be wrong.
        (0..u64::take(from)?).map(|_| T::take(from)).collect()
    }
}

fn put_bytes(bytes: &[u8], to: &mut Vec<u8>) {
    (bytes.len() as u64).put(to);
    to.extend(bytes);
}
