//! The parts of a file. Each is validated while it is parsed, so that an error has a line number.

use std::{collections::HashSet, fmt, marker::PhantomData};

use api::kv::KeyValue;
use base64::{Engine as _, engine::general_purpose::STANDARD};
use bytes::Bytes;
use key_view::decode::text;
use serde::{
    Deserialize, Deserializer,
    de::{Error, IgnoredAny, MapAccess, SeqAccess, Visitor, value::MapAccessDeserializer},
};
use serde_json::Value;

/// Any bytes: a string, or `{base64: ...}`.
#[derive(Debug, PartialEq)]
pub(crate) struct Text(pub(crate) Bytes);

impl<'de> Deserialize<'de> for Text {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Text, D::Error> {
        deserializer.deserialize_any(TextVisitor)
    }
}

struct TextVisitor;

impl<'de> Visitor<'de> for TextVisitor {
    type Value = Text;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        out.write_str("text in quotes")
    }

    fn visit_str<E>(self, text: &str) -> Result<Text, E> {
        Ok(Text(Bytes::copy_from_slice(text.as_bytes())))
    }

    fn visit_map<M: MapAccess<'de>>(self, map: M) -> Result<Text, M::Error> {
        #[derive(Deserialize)]
        #[serde(deny_unknown_fields)]
        struct Binary {
            base64: Base64,
        }

        match Binary::deserialize(MapAccessDeserializer::new(map)) {
            Ok(binary) => Ok(Text(binary.base64.0)),
            Err(error) => {
                Err(Error::custom(format!("expected text in quotes, or base64: {error}")))
            }
        }
    }
}

#[derive(Default, Deserialize)]
#[serde(try_from = "String")]
struct Base64(Bytes);

impl TryFrom<String> for Base64 {
    type Error = &'static str;

    fn try_from(text: String) -> Result<Base64, &'static str> {
        // `base64` wraps its output.
        let text = Vec::from_iter(text.bytes().filter(|byte| !byte.is_ascii_whitespace()));
        STANDARD.decode(text).map(|bytes| Base64(bytes.into())).map_err(|_| "invalid base64")
    }
}

/// An item of `keys`.
#[derive(Deserialize)]
#[serde(deny_unknown_fields, expecting = "a `key` with its `value`")]
pub(super) struct Entry {
    key: Text,
    value: Text,
    #[serde(default)]
    leased: bool,
}

impl From<Entry> for KeyValue {
    fn from(Entry { key, value, leased }: Entry) -> KeyValue {
        KeyValue { key: key.0, value: value.0, lease: leased.into(), ..KeyValue::default() }
    }
}

/// An item of `kvs`, in which empty fields are omitted.
#[derive(Default, Deserialize)]
#[serde(default, deny_unknown_fields, expecting = "a `key` with its `value`")]
pub(super) struct Listed {
    key: Base64,
    value: Base64,
    lease: Option<Value>,
    #[serde(rename = "create_revision")]
    _create_revision: IgnoredAny,
    #[serde(rename = "mod_revision")]
    _mod_revision: IgnoredAny,
    #[serde(rename = "version")]
    _version: IgnoredAny,
}

impl From<Listed> for KeyValue {
    fn from(Listed { key, value, lease, .. }: Listed) -> KeyValue {
        let lease = lease.is_some_and(|lease| !is_number(&lease, 0)).into();
        KeyValue { key: key.0, value: value.0, lease, ..KeyValue::default() }
    }
}

/// Compares a number, which the JSON gateway writes as a string.
pub(super) fn is_number(value: &Value, number: usize) -> bool {
    *value == number || value.as_str().is_some_and(|text| text.parse() == Ok(number))
}

/// An item of a list in which no name is empty or repeated.
pub(crate) trait Named {
    /// What the name is of.
    const KIND: &str;

    fn name(&self) -> Bytes;
}

impl Named for Entry {
    const KIND: &str = "key";

    fn name(&self) -> Bytes {
        self.key.0.clone()
    }
}

impl Named for Listed {
    const KIND: &str = "key";

    fn name(&self) -> Bytes {
        self.key.0.clone()
    }
}

pub(super) struct Unique<T>(pub(super) Vec<T>);

impl<'de, T: Named + Deserialize<'de>> Deserialize<'de> for Unique<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Unique<T>, D::Error> {
        deserializer.deserialize_seq(UniqueVisitor(PhantomData))
    }
}

struct UniqueVisitor<T>(PhantomData<T>);

impl<'de, T: Named + Deserialize<'de>> Visitor<'de> for UniqueVisitor<T> {
    type Value = Unique<T>;

    fn expecting(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(out, "a list of {}s", T::KIND)
    }

    fn visit_seq<S: SeqAccess<'de>>(self, mut list: S) -> Result<Unique<T>, S::Error> {
        let mut items: Vec<T> = Vec::new();
        // It stays empty for as long as the names ascend.
        let mut names = HashSet::new();
        while let Some(item) = list.next_element::<T>()? {
            let name = item.name();
            if name.is_empty() {
                return Err(Error::custom(format!("the {} is empty", T::KIND)));
            }
            if names.is_empty() && items.last().is_some_and(|last| last.name() >= name) {
                names.extend(items.iter().map(T::name));
            }
            if !names.is_empty() && !names.insert(name.clone()) {
                let name = text::key(&name);
                return Err(Error::custom(format!("the {} {name} is listed twice", T::KIND)));
            }
            items.push(item);
        }
        Ok(Unique(items))
    }
}
