//! Enums whose values have one name each, in documents, in exports and on the command line.

/// Gives an enum `ALL`, `as_str` and `Display`. With the name of a field it can be parsed too, by the exact
/// name.
#[macro_export]
macro_rules! named {
    ($type:ident, $field:literal: $($variant:ident = $name:literal,)+) => {
        $crate::named!($type: $($variant = $name,)+);

        impl std::str::FromStr for $type {
            type Err = $crate::ids::Invalid;
            fn from_str(text: &str) -> Result<Self, Self::Err> {
                Self::ALL.into_iter().find(|value| value.as_str() == text).ok_or_else(|| {
                    let names = Self::ALL.map(Self::as_str).join(", ");
                    $crate::ids::Invalid::new($field, format!("one of {names}"))
                })
            }
        }
    };
    ($type:ident: $($variant:ident = $name:literal,)+) => {
        impl $type {
            /// Every value.
            pub const ALL: [Self; [$($name),+].len()] = [$(Self::$variant),+];

            /// The name of the value.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(Self::$variant => $name,)+
                }
            }
        }

        impl std::fmt::Display for $type {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.write_str(self.as_str())
            }
        }
    };
}
