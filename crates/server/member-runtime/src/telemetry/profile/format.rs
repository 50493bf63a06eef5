//! The parts of pprof's `Profile` message that are needed, and a builder for it. Field numbers and
//! types follow pprof's `profile.proto`.

use std::{collections::HashMap, io::Write as _};

use flate2::{Compression, write::GzEncoder};
use prost::Message;

/// The `Profile` message.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Encoded {
    #[prost(message, repeated, tag = "1")]
    pub(crate) sample_type: Vec<ValueType>,
    #[prost(message, repeated, tag = "2")]
    pub(crate) sample: Vec<Sample>,
    #[prost(message, repeated, tag = "3")]
    pub(crate) mapping: Vec<Mapping>,
    #[prost(message, repeated, tag = "4")]
    pub(crate) location: Vec<Location>,
    #[prost(message, repeated, tag = "5")]
    pub(crate) function: Vec<Function>,
    #[prost(string, repeated, tag = "6")]
    pub(crate) string_table: Vec<String>,
    #[prost(int64, tag = "9")]
    pub(crate) time_nanos: i64,
    #[prost(int64, tag = "10")]
    pub(crate) duration_nanos: i64,
    #[prost(message, optional, tag = "11")]
    pub(crate) period_type: Option<ValueType>,
    #[prost(int64, tag = "12")]
    pub(crate) period: i64,
    #[prost(int64, repeated, tag = "13")]
    pub(crate) comment: Vec<i64>,
}

/// The kind and unit of a value, as indexes into the string table.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct ValueType {
    #[prost(int64, tag = "1")]
    pub(crate) kind: i64,
    #[prost(int64, tag = "2")]
    pub(crate) unit: i64,
}

/// A stack, innermost first, and its values.
#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Sample {
    #[prost(uint64, repeated, tag = "1")]
    pub(crate) location_id: Vec<u64>,
    #[prost(int64, repeated, tag = "2")]
    pub(crate) value: Vec<i64>,
}

/// A part of the address space that holds code.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Mapping {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) memory_start: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) memory_limit: u64,
    #[prost(uint64, tag = "4")]
    pub(crate) file_offset: u64,
    #[prost(int64, tag = "5")]
    pub(crate) filename: i64,
    #[prost(bool, tag = "7")]
    pub(crate) has_functions: bool,
}

#[derive(Clone, PartialEq, prost::Message)]
pub(crate) struct Location {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(uint64, tag = "2")]
    pub(crate) mapping_id: u64,
    #[prost(uint64, tag = "3")]
    pub(crate) address: u64,
    #[prost(message, repeated, tag = "4")]
    pub(crate) line: Vec<Line>,
}

/// A source line. If a location has several, each is inlined into the next.
#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Line {
    #[prost(uint64, tag = "1")]
    pub(crate) function_id: u64,
    #[prost(int64, tag = "2")]
    pub(crate) line: i64,
}

#[derive(Clone, Copy, PartialEq, prost::Message)]
pub(crate) struct Function {
    #[prost(uint64, tag = "1")]
    pub(crate) id: u64,
    #[prost(int64, tag = "2")]
    pub(crate) name: i64,
    #[prost(int64, tag = "3")]
    pub(crate) system_name: i64,
    #[prost(int64, tag = "4")]
    pub(crate) filename: i64,
}

/// A function's name and source position. Unknown fields are empty.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Symbol {
    pub(crate) name: String,
    pub(crate) file: String,
    pub(crate) line: u32,
}

/// A profile under construction.
pub(crate) struct Profile {
    pub(crate) encoded: Encoded,
    strings: HashMap<String, i64>,
    functions: HashMap<(i64, i64), u64>,
    addresses: HashMap<u64, u64>,
    named: HashMap<String, u64>,
}

impl Profile {
    /// Creates an empty profile whose samples have values of these kinds and units. The last one is
    /// also the type of its period.
    pub(crate) fn new(types: &[(&str, &str)]) -> Profile {
        let mut profile = Profile {
            encoded: Encoded::default(),
            strings: HashMap::new(),
            functions: HashMap::new(),
            addresses: HashMap::new(),
            named: HashMap::new(),
        };
        // The format requires the first string of the table to be empty.
        profile.string("");
        for (kind, unit) in types {
            let value = ValueType { kind: profile.string(kind), unit: profile.string(unit) };
            profile.encoded.sample_type.push(value);
        }
        profile.encoded.period_type = profile.encoded.sample_type.last().copied();
        profile.encoded.period = 1;
        profile.encoded.time_nanos = crate::common::clock::unix_ns();
        profile
    }

    pub(crate) fn string(&mut self, text: &str) -> i64 {
        if let Some(known) = self.strings.get(text) {
            return *known;
        }
        let index = self.encoded.string_table.len() as i64;
        self.encoded.string_table.push(text.to_owned());
        self.strings.insert(text.to_owned(), index);
        index
    }

    pub(crate) fn comment(&mut self, text: &str) {
        let text = self.string(text);
        self.encoded.comment.push(text);
    }

    fn function(&mut self, symbol: &Symbol) -> u64 {
        let name = self.string(&symbol.name);
        let filename = self.string(&symbol.file);
        let functions = &mut self.encoded.function;
        *self.functions.entry((name, filename)).or_insert_with(|| {
            let id = functions.len() as u64 + 1;
            functions.push(Function { id, name, system_name: name, filename });
            id
        })
    }

    /// Returns the location ID of a code address. `symbols` resolves it, with inlined functions
    /// first.
    pub(crate) fn address(
        &mut self,
        address: u64,
        symbols: impl FnOnce(u64) -> Vec<Symbol>,
    ) -> u64 {
        if let Some(known) = self.addresses.get(&address) {
            return *known;
        }
        let line = |profile: &mut Profile, symbol: &Symbol| Line {
            function_id: profile.function(symbol),
            line: i64::from(symbol.line),
        };
        let line = symbols(address).iter().map(|symbol| line(self, symbol)).collect();
        let around =
            |mapping: &&Mapping| (mapping.memory_start..mapping.memory_limit).contains(&address);
        let mapping_id = self.encoded.mapping.iter().find(around).map_or(0, |mapping| mapping.id);
        let id = self.encoded.location.len() as u64 + 1;
        self.encoded.location.push(Location { id, mapping_id, address, line });
        self.addresses.insert(address, id);
        id
    }

    /// Adds a sample whose only frame has a name but no address.
    pub(crate) fn add_named(&mut self, name: &str, value: Vec<i64>) {
        let id = match self.named.get(name) {
            Some(known) => *known,
            None => {
                let symbol = Symbol { name: name.to_owned(), ..Symbol::default() };
                let line = vec![Line { function_id: self.function(&symbol), line: 0 }];
                let id = self.encoded.location.len() as u64 + 1;
                let location = Location { id, line, ..Location::default() };
                self.encoded.location.push(location);
                self.named.insert(name.to_owned(), id);
                id
            }
        };
        self.encoded.sample.push(Sample { location_id: vec![id], value });
    }

    pub(crate) fn gzipped(&self) -> Vec<u8> {
        let mut encoder = GzEncoder::new(Vec::new(), Compression::new(2));
        encoder.write_all(&self.encoded.encode_to_vec()).expect("writing to a vector cannot fail");
        encoder.finish().expect("writing to a vector cannot fail")
    }
}
