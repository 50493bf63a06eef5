//! The types of the generated schema tables.

#[derive(Debug)]
pub struct Method {
    /// `/package.Service/Method`.
    pub path: &'static str,
    pub input: &'static Message,
    pub output: &'static Message,
    pub client_streams: bool,
    pub server_streams: bool,
}

/// A message type, with its fields in the order of their declaration and of their numbers.
#[derive(Debug)]
pub struct Message {
    pub fields: &'static [Field],
}

#[derive(Debug)]
pub struct Field {
    pub number: u32,
    /// The name in the `.proto` file.
    pub name: &'static str,
    /// The name in camel case.
    pub json_name: &'static str,
    pub repeated: bool,
    /// The oneof that contains the field.
    pub oneof: Option<&'static str>,
    pub kind: Kind,
}

/// The type of a field.
#[derive(Clone, Copy, Debug)]
pub enum Kind {
    Bool,
    Int32,
    Int64,
    Uint32,
    Uint64,
    String,
    Bytes,
    Enum(&'static Enum),
    Message(&'static Message),
}

#[derive(Debug)]
pub struct Enum {
    pub values: &'static [(&'static str, i32)],
}

impl Field {
    /// Returns whether the field is written even if it has the default value.
    pub(crate) fn keeps_default(&self) -> bool {
        self.repeated || self.oneof.is_some()
    }

    /// Returns whether both fields are in the same oneof.
    pub(crate) fn excludes(&self, other: &Field) -> bool {
        self.oneof.is_some() && self.oneof == other.oneof
    }
}

impl Kind {
    /// Returns the type's name in the `.proto` language, for errors.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Kind::Bool => "bool",
            Kind::Int32 => "int32",
            Kind::Int64 => "int64",
            Kind::Uint32 => "uint32",
            Kind::Uint64 => "uint64",
            Kind::String => "string",
            Kind::Bytes => "bytes",
            Kind::Enum(_) => "enum",
            Kind::Message(_) => "message",
        }
    }

    /// Returns whether the wire type is length-delimited.
    pub(crate) fn is_delimited(self) -> bool {
        matches!(self, Kind::String | Kind::Bytes | Kind::Message(_))
    }
}

impl Enum {
    pub(crate) fn number(&self, name: &str) -> Option<i32> {
        self.values.iter().find(|(known, _)| *known == name).map(|(_, number)| *number)
    }

    /// Returns the first name that has this number.
    pub(crate) fn name(&self, number: i32) -> Option<&'static str> {
        self.values.iter().find(|(_, known)| *known == number).map(|(name, _)| *name)
    }
}

impl Message {
    /// Looks up a field by its proto or JSON name.
    pub(crate) fn by_name(&self, name: &str) -> Option<&'static Field> {
        self.fields.iter().find(|field| field.json_name == name || field.name == name)
    }
}
