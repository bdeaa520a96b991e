//! `Debug` for the types whose fields are connections, functions or secrets.

/// Implements `Debug` with the type's name, and with the named fields, which must hold no secret.
/// The parameters of a generic type come first, in brackets.
macro_rules! by_name {
    ([$($parameters:tt)*] $name:ident $($arguments:tt)*) => {
        impl<$($parameters)*> std::fmt::Debug for $name $($arguments)* {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($name)).finish_non_exhaustive()
            }
        }
    };
    ($name:ident $(, $field:ident)*) => {
        impl std::fmt::Debug for $name {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.debug_struct(stringify!($name))
                    $(.field(stringify!($field), &self.$field))*
                    .finish_non_exhaustive()
            }
        }
    };
}

pub(crate) use by_name;
