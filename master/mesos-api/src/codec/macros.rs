//! Macros that declare messages, enums, and the bodies for each type of a call.
//!
//! ```text
//! message! {
//!     /// A file to be fetched.
//!     pub struct Uri {
//!         1 value: String,                  // required
//!         2 executable: Option<bool>,       // optional
//!         3 extract: bool = true,           // optional, with its default
//!         4 parts: Vec<Part>,               // repeated
//!         6 pages: Vec<Page> = [],          // repeated, included in JSON even if empty
//!         5 kind "type": Option<UriType>,   // with another name in JSON than in Rust
//!     }
//! }
//! ```
//!
//! The numbers are those of the protobuf fields. Fields that Apache Mesos does not have begin at 1000. A message has up
//! to 64 fields, because the decoder stores which it has seen in a single word. All members of a `oneof` are declared
//! as `Option`.

/// Declares messages. See [the module](self).
macro_rules! message {
    (@default $ty:ty, $default:expr) => { <$ty>::from($default) };
    (@default $ty:ty) => { <$ty>::default() };

    (@name $name:ident $json:literal) => { $json };
    (@name $name:ident) => { stringify!($name) };

    (@required $ty:ty, $default:expr) => { false };
    (@required $ty:ty) => { <$ty as $crate::codec::field::Field>::REQUIRED };

    // Fields with a default are always written, as clients expect.
    (@always $default:expr) => { true };
    (@always) => { false };

    ($(
        $(#[$meta:meta])*
        $vis:vis struct $message:ident { $(
            $(#[$field_meta:meta])*
            $tag:literal $name:ident $($json:literal)? : $ty:ty $(= $default:expr)?
        ),* $(,)? }
    )+) => { $(
        $(#[$meta])*
        #[derive(Debug, Clone, PartialEq)]
        $vis struct $message { $(
            $(#[$field_meta])*
            #[doc = concat!(
                "\n\nField ", $tag, $("; `", stringify!($default), "` unless set",)? "."
            )]
            pub $name: $ty,
        )* }

        impl Default for $message {
            fn default() -> Self {
                Self { $( $name: message!(@default $ty $(, $default)?), )* }
            }
        }

        impl $crate::codec::Fields for $message {
            fn table(&self) -> &'static [$crate::codec::Info] {
                const TABLE: &[$crate::codec::Info] = &[$( $crate::codec::Info {
                    tag: $tag,
                    name: message!(@name $name $($json)?),
                    required: message!(@required $ty $(, $default)?),
                    always: message!(@always $($default)?),
                }, )*];
                TABLE
            }

            fn show(&self, tag: u32) -> $crate::codec::value::Shown<'_> {
                match tag {
                    $( $tag => $crate::codec::field::Field::show(&self.$name), )*
                    _ => $crate::codec::value::Shown::Absent,
                }
            }

            fn holder(&mut self, tag: u32) -> Option<$crate::codec::field::Holder<'_>> {
                match tag {
                    $( $tag => Some($crate::codec::field::Field::holder(&mut self.$name)), )*
                    _ => None,
                }
            }
        }

        impl $crate::codec::value::Value for $message {
            const WIRE: prost::encoding::WireType = prost::encoding::WireType::LengthDelimited;

            fn show(&self) -> $crate::codec::value::Shown<'_> {
                $crate::codec::value::Shown::Message(self)
            }

            fn part(&mut self, fresh: bool) -> $crate::codec::value::Part<'_> {
                if fresh {
                    *self = Self::default();
                }
                $crate::codec::value::Part::Message(self)
            }
        }

        impl $crate::codec::Message for $message {
            const NAME: &'static str = stringify!($message);
        }

        impl serde::Serialize for $message {
            fn serialize<S: serde::Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
                $crate::codec::json::serialize(self, serializer)
            }
        }

        impl<'de> serde::Deserialize<'de> for $message {
            fn deserialize<D: serde::Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
                let mut message = Self::default();
                $crate::codec::json::deserialize(&mut message, deserializer)?;
                Ok(message)
            }
        }
    )+ };
}

/// Declares enums: variant, number in protobuf, name in JSON. The first variant is the default.
macro_rules! enumeration {
    ($(
        $(#[$meta:meta])*
        pub enum $enumeration:ident {
            $first:ident = $first_number:literal $first_name:literal,
            $( $variant:ident = $number:literal $name:literal, )*
        }
    )+) => { $(
        $(#[$meta])*
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
        pub enum $enumeration {
            #[default]
            #[doc = concat!("`", $first_name, "`, ", $first_number, ".")]
            $first = $first_number,
            $(
                #[doc = concat!("`", $name, "`, ", $number, ".")]
                $variant = $number,
            )*
        }

        impl $enumeration {
            /// All variants in the order of their declaration.
            pub const ALL: &'static [Self] = &[Self::$first $(, Self::$variant)*];

            /// Returns the name in JSON.
            pub const fn as_str(self) -> &'static str {
                match self {
                    Self::$first => $first_name,
                    $( Self::$variant => $name, )*
                }
            }

            /// Returns the number in protobuf.
            pub const fn number(self) -> i32 {
                self as i32
            }

            /// Returns the variant with this number, if it is known.
            pub const fn from_number(number: i32) -> Option<Self> {
                match number {
                    $first_number => Some(Self::$first),
                    $( $number => Some(Self::$variant), )*
                    _ => None,
                }
            }

            /// Returns the variant with this name, if it is known.
            pub fn from_name(name: &str) -> Option<Self> {
                match name {
                    $first_name => Some(Self::$first),
                    $( $name => Some(Self::$variant), )*
                    _ => None,
                }
            }
        }

        impl std::fmt::Display for $enumeration {
            fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                f.pad(self.as_str())
            }
        }

        impl $crate::codec::value::Value for $enumeration {
            const WIRE: prost::encoding::WireType = prost::encoding::WireType::Varint;

            fn show(&self) -> $crate::codec::value::Shown<'_> {
                $crate::codec::value::Shown::Name(self.as_str(), self.number())
            }

            fn part(&mut self, _: bool) -> $crate::codec::value::Part<'_> {
                $crate::codec::value::Part::Name(self)
            }
        }

        impl $crate::codec::value::Name for $enumeration {
            fn set_number(&mut self, number: i32) -> bool {
                let known = Self::from_number(number);
                *self = known.unwrap_or(*self);
                known.is_some()
            }

            fn set_name(&mut self, name: &str) -> bool {
                let known = Self::from_name(name);
                *self = known.unwrap_or(*self);
                known.is_some()
            }
        }
    )+ };
}

/// Declares an enum of the bodies for a message whose `type` determines which of its other fields
/// is used, and the conversions between them. `= default` marks an optional body.
macro_rules! bodies {
    (@check $field:ident, $value:expr, default) => {};
    (@check $field:ident, $value:expr) => {
        if $value.is_none() {
            return Err($crate::body::absent(stringify!($field)));
        }
    };
    (@take $field:ident, $value:expr, default) => { $value.unwrap_or_default() };
    (@take $field:ident, $value:expr) => {
        match $value {
            Some(body) => body,
            None => return Err($crate::body::absent(stringify!($field))),
        }
    };

    (
        $(#[$meta:meta])*
        pub enum $bodies:ident of $message:ident, $kind:ident {
            $( $variant:ident $(($field:ident: $body:ty $(= $default:ident)?))? ),* $(,)?
        }
    ) => {
        $(#[$meta])*
        #[derive(Debug, Clone, PartialEq)]
        #[allow(clippy::large_enum_variant, reason = "there is one of it at a time")]
        pub enum $bodies { $(
            #[doc = concat!("See [`", stringify!($kind), "::", stringify!($variant), "`].")]
            $variant $(($body))?,
        )* }

        impl $bodies {
            /// Returns the type for this body.
            pub const fn kind(&self) -> $kind {
                match self { $( Self::$variant { .. } => $kind::$variant, )* }
            }
        }

        impl From<$bodies> for $message {
            fn from(body: $bodies) -> Self {
                let mut message = Self { kind: Some(body.kind()), ..Self::default() };
                match body { $(
                    $bodies::$variant $(($field))? => { $( message.$field = Some($field); )? }
                )* }
                message
            }
        }

        impl $message {
            /// Returns the type, after checking that its body exists.
            ///
            /// # Errors
            ///
            /// The type or its body is missing.
            pub fn body_kind(&self) -> Result<$kind, $crate::codec::bounds::Fault> {
                let Some(kind) = self.kind else {
                    return Err($crate::body::absent("type"));
                };
                match kind {
                    $( $kind::$variant => {
                        $( bodies!(@check $field, self.$field $(, $default)?); )?
                        Ok(kind)
                    } )*
                    $kind::Unknown => Err($crate::body::unknown_type()),
                }
            }

            /// Returns the body for the type.
            ///
            /// # Errors
            ///
            /// The type or its body is missing.
            pub fn into_body(self) -> Result<$bodies, $crate::codec::bounds::Fault> {
                let Some(kind) = self.kind else {
                    return Err($crate::body::absent("type"));
                };
                match kind {
                    $( $kind::$variant => Ok($bodies::$variant $((
                        bodies!(@take $field, self.$field $(, $default)?)
                    ))?), )*
                    $kind::Unknown => Err($crate::body::unknown_type()),
                }
            }
        }
    };
}

/// Implements the functions that calls of all APIs have in common. `$name`: the type in error texts.
macro_rules! parse_calls {
    ($name:literal) => {
        impl Call {
            /// Parses the body of a request, and checks that it has a type and the corresponding
            /// body.
            ///
            /// # Errors
            ///
            /// Status and text of the response.
            pub fn from_bytes(
                content_type: Option<&str>,
                body: &[u8],
            ) -> Result<Call, $crate::body::BadCall> {
                let encoding = $crate::body::request_encoding(content_type)?;
                let call: Call = encoding.decode(body)?;
                call.check()?;
                Ok(call)
            }

            /// Checks that the call is complete.
            ///
            /// # Errors
            ///
            /// The missing field.
            pub fn check(&self) -> Result<(), $crate::body::BadCall> {
                let kind = self.body_kind();
                kind.map(|_| ()).map_err(|fault| $crate::body::BadCall::invalid($name, fault))
            }
        }
    };
}

pub(crate) use {bodies, enumeration, message, parse_calls};
