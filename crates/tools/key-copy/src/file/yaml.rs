//! Feeds the events of the YAML parser to `serde`, without building a tree.
//!
//! A scalar is always the text that was typed, unless its field is a boolean or a number. So `no`,
//! `007` and `null` stay what they are. Anchors, aliases and tags are refused, because a value
//! that begins with their characters would silently lose that part. So is a blank value, which is
//! what a leading `#` or an unset variable of a template leaves.

use std::borrow::Cow;

use saphyr_parser::{Event, Parser, ScalarStyle, StrInput};
use serde::{
    Deserializer,
    de::{
        DeserializeOwned, DeserializeSeed, Error as _, MapAccess, SeqAccess, Unexpected, Visitor,
        value::{Error, SeqDeserializer},
    },
    forward_to_deserialize_any,
};

/// The deepest nesting. A valid file has five levels.
const DEPTH_MAX: usize = 16;

/// Parses a text that has one document. The error has the form of those of `serde_json`.
pub(super) fn from_str<T: DeserializeOwned>(text: &str) -> Result<T, String> {
    let mut reader = Reader { parser: Parser::new_from_str(text), next: None, line: 1, depth: 0 };
    let document = T::deserialize(&mut reader).and_then(|document| match reader.is_at_end()? {
        true => Ok(document),
        false => Err(Error::custom("a second document begins")),
    });
    document.map_err(|error| format!("{error} at line {}", reader.line))
}

struct Reader<'t> {
    parser: Parser<'t, StrInput<'t>>,
    /// The event that was peeked at.
    next: Option<Event<'t>>,
    /// The line of the last event that began a value.
    line: usize,
    depth: usize,
}

impl<'t> Reader<'t> {
    fn take(&mut self) -> Result<Event<'t>, Error> {
        if let Some(event) = self.next.take() {
            return Ok(event);
        }
        loop {
            let (event, span) = match self.parser.next_event() {
                None => return Ok(Event::StreamEnd),
                Some(Ok(event)) => event,
                Some(Err(error)) => {
                    self.line = error.marker().line();
                    return Err(Error::custom(error.info()));
                }
            };
            let is_marked = match &event {
                Event::Scalar(_, _, anchor, tag)
                | Event::SequenceStart(anchor, tag)
                | Event::MappingStart(anchor, tag) => *anchor != 0 || tag.is_some(),
                Event::Alias(_) => true,
                Event::SequenceEnd | Event::MappingEnd | Event::StreamEnd => return Ok(event),
                _ => continue,
            };

            // The position of a missing value is that of whatever follows it.
            if !is_blank(&event) {
                self.line = span.start.line();
            }
            return match is_marked {
                true => Err(Error::custom("text that begins with &, * or ! needs quotes")),
                false => Ok(event),
            };
        }
    }

    /// Takes the next event if it is of a kind.
    fn skip(&mut self, is_of_kind: fn(&Event<'_>) -> bool) -> Result<bool, Error> {
        let event = self.take()?;
        self.next = Some(event).filter(|event| !is_of_kind(event));
        Ok(self.next.is_none())
    }

    /// Returns whether the rest has no content, as after a last `---`.
    fn is_at_end(&mut self) -> Result<bool, Error> {
        while self.skip(is_blank)? {}
        self.skip(|event| *event == Event::StreamEnd)
    }

    /// Reads a scalar that is not text.
    fn word(&mut self, expected: &str) -> Result<Cow<'t, str>, Error> {
        match self.take()? {
            Event::Scalar(text, ..) => Ok(text),
            _ => Err(Error::invalid_type(Unexpected::Other("a collection"), &expected)),
        }
    }
}

fn is_blank(event: &Event<'_>) -> bool {
    matches!(event, Event::Scalar(text, ScalarStyle::Plain, 0, None) if text.is_empty())
}

impl<'de> Deserializer<'de> for &mut Reader<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.depth == DEPTH_MAX {
            return Err(Error::custom(format!("the nesting exceeds {DEPTH_MAX} levels")));
        }
        self.depth += 1;
        let value = match self.take()? {
            event if is_blank(&event) => Err(Error::custom(
                "a value is missing (write \"\" for an empty one, and quote one that begins with #)",
            )),
            Event::Scalar(text, ..) => visitor.visit_str(&text),
            Event::SequenceStart(..) => visitor.visit_seq(&mut *self),
            Event::MappingStart(..) => visitor.visit_map(&mut *self),
            _ => Err(Error::custom("the file has no content")),
        };
        self.depth -= 1;
        value
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let word = self.word("true or false")?;
        visitor.visit_bool(
            word.to_lowercase()
                .parse()
                .map_err(|_| Error::invalid_value(Unexpected::Str(&word), &"true or false"))?,
        )
    }

    fn deserialize_u64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_u64(self.word("a number")?.parse().map_err(Error::custom)?)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        visitor.visit_some(self)
    }

    /// A list whose last item was deleted is blank.
    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.skip(is_blank)? {
            true => visitor.visit_seq(SeqDeserializer::new(std::iter::empty::<()>())),
            false => self.deserialize_any(visitor),
        }
    }

    /// `serde` would accept a list of the fields' values.
    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &str,
        _: &[&str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        match self.skip(|event| matches!(event, Event::SequenceStart(..)))? {
            true => Err(Error::invalid_type(Unexpected::Seq, &visitor)),
            false => self.deserialize_any(visitor),
        }
    }

    forward_to_deserialize_any! {
        i8 i16 i32 i64 u8 u16 u32 f32 f64 char str string bytes byte_buf unit unit_struct
        newtype_struct tuple tuple_struct map enum identifier ignored_any
    }
}

impl<'de> SeqAccess<'de> for Reader<'_> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let is_end = self.skip(|event| matches!(event, Event::SequenceEnd | Event::MappingEnd))?;
        if is_end { Ok(None) } else { seed.deserialize(self).map(Some) }
    }
}

impl<'de> MapAccess<'de> for Reader<'_> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.next_element_seed(seed)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }
}
