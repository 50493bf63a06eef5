//! Parses YAML into a tree that keeps each value's line number and original text.
//!
//! As in etcd, only the first document is used, and the last of duplicate keys wins, including keys
//! from a merge (`<<: *defaults`).

use std::borrow::Cow;
use std::collections::HashMap;
use std::rc::Rc;

use saphyr_parser::{Event, Parser, ScalarStyle, ScanError, Span, Tag};

use super::scalar::resolve;
use logging::{Concern, Notice};

/// The maximum nesting, which bounds stack use. Valid keys need four levels.
const DEPTH_MAX: usize = 100;

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Node {
    /// Starts at 1.
    pub(crate) line: u64,
    /// The text of a scalar, without quotes. Empty for a list or map.
    pub(crate) text: String,
    pub(crate) value: Value,
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) enum Value {
    Null,
    Bool(bool),
    Integer(i128),
    Float(f64),
    Text,
    List(Vec<Rc<Node>>),
    Map(Vec<Entry>),
}

#[derive(Clone, Debug, PartialEq)]
pub(crate) struct Entry {
    pub(crate) key: String,
    pub(crate) line: u64,
    pub(crate) node: Rc<Node>,
    /// Whether the entry came from a merge.
    merged: bool,
}

impl Node {
    /// Parses the first document of a file, and adds a notice for anything that is ignored.
    pub(crate) fn parse(text: &str, notices: &mut Vec<Notice>) -> Result<Rc<Node>, String> {
        let mut reader =
            Reader { events: Parser::new_from_str(text), anchors: HashMap::new(), notices };
        let root = loop {
            match reader.next()? {
                (Event::StreamEnd, span) => break reader.scalar(span, "", true, None)?,
                (Event::StreamStart | Event::DocumentStart(_) | Event::Nothing, _) => {}
                (event, span) => break reader.node(event, span, 0)?,
            }
        };
        reader.rest(text, &root)?;
        Ok(root)
    }

    /// Returns the entries of a map, or an empty slice for other values.
    pub(crate) fn entries(&self) -> &[Entry] {
        match &self.value {
            Value::Map(entries) => entries,
            _ => &[],
        }
    }

    /// Returns whether an alias or merge refers to this value or to one of its entries.
    pub(crate) fn is_shared(self: &Rc<Node>) -> bool {
        let shared = |node: &Rc<Node>| Rc::strong_count(node) > 1;
        shared(self) || self.entries().iter().any(|entry| shared(&entry.node))
    }

    /// Returns the name of the value's type in Go's JSON errors.
    pub(crate) fn json_kind(&self) -> &'static str {
        match self.value {
            Value::Null => "null",
            Value::Bool(_) => "bool",
            Value::Integer(_) | Value::Float(_) => "number",
            Value::Text => "string",
            Value::List(_) => "array",
            Value::Map(_) => "object",
        }
    }

    /// Returns the value if it is a whole number.
    pub(crate) fn as_integer(&self) -> Option<i128> {
        match self.value {
            Value::Integer(number) => Some(number),
            // Go writes floats below 1e21 without an exponent, and whole ones read as integers.
            Value::Float(number) if number.fract() == 0.0 && number.abs() < 1e21 => {
                Some(number as i128)
            }
            _ => None,
        }
    }

    /// Formats a number like Go's JSON encoder.
    pub(crate) fn number_text(&self) -> String {
        match self.value {
            Value::Integer(number) => number.to_string(),
            Value::Float(number) if number.abs() >= 1e21 => {
                format!("{number:e}").replacen('e', "e+", 1)
            }
            Value::Float(number) => number.to_string(),
            _ => String::new(),
        }
    }

    /// Returns the original text of a scalar, or an empty string for null.
    pub(crate) fn word(&self) -> String {
        if self.value == Value::Null { String::new() } else { self.text.clone() }
    }

    /// Formats the value like a flag's: a list as `a,b`, and a map as `key=a,other=b`. Returns
    /// `None` for nested collections.
    pub(crate) fn flag_text(&self) -> Option<String> {
        let word = |node: &Node| match node.value {
            Value::List(_) | Value::Map(_) => None,
            _ => Some(node.word()),
        };
        match &self.value {
            Value::List(items) => {
                let words: Option<Vec<String>> = items.iter().map(|item| word(item)).collect();
                Some(words?.join(","))
            }
            Value::Map(entries) => {
                let pair = |entry: &Entry| Some(format!("{}={}", entry.key, word(&entry.node)?));
                let pairs: Option<Vec<String>> = entries.iter().map(pair).collect();
                Some(pairs?.join(","))
            }
            _ => word(self),
        }
    }

    pub(crate) fn json(&self) -> serde_json::Value {
        match &self.value {
            Value::Null => serde_json::Value::Null,
            Value::Bool(on) => (*on).into(),
            Value::Integer(number) => match (i64::try_from(*number), u64::try_from(*number)) {
                (Ok(number), _) => number.into(),
                (_, Ok(number)) => number.into(),
                _ => (*number as f64).into(),
            },
            Value::Float(number) => (*number).into(),
            Value::Text => self.text.as_str().into(),
            Value::List(items) => items.iter().map(|item| item.json()).collect(),
            Value::Map(entries) => {
                entries.iter().map(|entry| (entry.key.clone(), entry.node.json())).collect()
            }
        }
    }
}

struct Reader<'t, 'n> {
    events: Parser<'t, saphyr_parser::StrInput<'t>>,
    anchors: HashMap<usize, Rc<Node>>,
    notices: &'n mut Vec<Notice>,
}

fn line(span: Span) -> u64 {
    span.start.line() as u64
}

fn error_text(error: &ScanError) -> String {
    format!("line {}: {}", error.marker().line(), error.info())
}

impl<'t> Reader<'t, '_> {
    fn next(&mut self) -> Result<(Event<'t>, Span), String> {
        let next = self.events.next().ok_or("unexpected end of the file")?;
        next.map_err(|error| error_text(&error))
    }

    fn node(&mut self, event: Event<'t>, span: Span, depth: usize) -> Result<Rc<Node>, String> {
        if depth > DEPTH_MAX {
            return Err(format!(
                "line {}: values are nested more than {DEPTH_MAX} levels deep",
                line(span)
            ));
        }

        let (anchor, node) = match event {
            Event::Alias(anchor) => {
                let node = self.anchors.get(&anchor).cloned();
                return node.ok_or_else(|| {
                    format!("line {}: an alias refers to the value that contains it", line(span))
                });
            }
            Event::Scalar(text, style, anchor, tag) => {
                (anchor, self.scalar(span, &text, style == ScalarStyle::Plain, tag)?)
            }
            Event::SequenceStart(anchor, _) => {
                let mut items = Vec::new();
                loop {
                    match self.next()? {
                        (Event::SequenceEnd, _) => break,
                        (event, span) => items.push(self.node(event, span, depth + 1)?),
                    }
                }
                (anchor, self.collection(span, Value::List(items)))
            }
            Event::MappingStart(anchor, _) => {
                let entries = self.map(depth)?;
                (anchor, self.collection(span, Value::Map(entries)))
            }
            other => return Err(format!("line {}: unexpected {other:?}", line(span))),
        };

        if anchor > 0 {
            self.anchors.insert(anchor, Rc::clone(&node));
        }
        Ok(node)
    }

    fn collection(&self, span: Span, value: Value) -> Rc<Node> {
        Rc::new(Node { line: line(span), text: String::new(), value })
    }

    fn scalar(
        &self,
        span: Span,
        text: &str,
        plain: bool,
        tag: Option<Cow<'t, Tag>>,
    ) -> Result<Rc<Node>, String> {
        let tag = tag.as_deref().map(|tag| match tag.is_yaml_core_schema() {
            true => tag.suffix.as_str(),
            false => "str",
        });
        let value = match tag {
            None if plain => resolve(text),
            None | Some("str") => Value::Text,
            Some("int" | "float" | "bool" | "null") => resolve(text),
            Some(tag) => {
                let line = line(span);
                return Err(format!("line {line}: the tag !!{tag} is not supported; remove it"));
            }
        };
        Ok(Rc::new(Node { line: line(span), text: text.to_string(), value }))
    }

    fn map(&mut self, depth: usize) -> Result<Vec<Entry>, String> {
        let mut entries = Vec::new();
        loop {
            let (event, span) = match self.next()? {
                (Event::MappingEnd, _) => return Ok(entries),
                next => next,
            };

            let merges =
                matches!(&event, Event::Scalar(text, ScalarStyle::Plain, _, None) if text == "<<");
            let key = self.node(event, span, depth + 1)?;
            let (event, span) = self.next()?;
            let node = self.node(event, span, depth + 1)?;
            if merges {
                self.merge(&mut entries, &node)?;
                continue;
            }

            let line = key.line;
            let key = match &key.value {
                Value::List(_) | Value::Map(_) | Value::Null => {
                    let hint = "check for an unexpanded template placeholder";
                    return Err(format!("line {line}: a key must be a string; {hint}"));
                }
                Value::Bool(on) => on.to_string(),
                Value::Integer(_) | Value::Float(_) => key.number_text(),
                Value::Text => key.text.clone(),
            };
            self.put(&mut entries, Entry { key, line, node, merged: false });
        }
    }

    fn merge(&mut self, entries: &mut Vec<Entry>, node: &Node) -> Result<(), String> {
        let maps: Vec<&Node> = match &node.value {
            Value::Map(_) => vec![node],
            // In a list of merges the first takes precedence, so it is applied last.
            Value::List(items) => items.iter().rev().map(|item| &**item).collect(),
            _ => Vec::new(),
        };
        if maps.is_empty() || maps.iter().any(|map| !matches!(map.value, Value::Map(_))) {
            let line = node.line;
            let text = "map merge requires map or sequence of maps as the value";
            return Err(format!("line {line}: {text}"));
        }
        for entry in maps.into_iter().flat_map(Node::entries) {
            self.put(entries, Entry { merged: true, ..entry.clone() });
        }
        Ok(())
    }

    /// Adds an entry, replacing any with the same key. Warns if that discards a different value
    /// that did not come from a merge.
    fn put(&mut self, entries: &mut Vec<Entry>, entry: Entry) {
        let Some(earlier) = entries.iter_mut().find(|earlier| earlier.key == entry.key) else {
            entries.push(entry);
            return;
        };
        if !earlier.merged && earlier.node != entry.node {
            // A section that is repeated loses the keys that the last one lacks.
            let is_lost = |inner: &Entry| {
                inner.node.value != Value::Null
                    && entry.node.entries().iter().all(|last| last.key != inner.key)
            };
            let loses_keys = earlier.node.entries().iter().any(is_lost);
            let concern = if loses_keys { Concern::Mistake } else { Concern::Ignored };
            let text = "duplicate configuration key; using the last value";
            let notice = Notice::warning(concern, text).text("key", entry.key.as_str());
            let notice = notice.plain("line", earlier.line).plain("last-line", entry.line);
            self.notices.push(notice);
        }
        *earlier = entry;
    }

    /// Warns if there is content after the first document.
    fn rest(&mut self, text: &str, root: &Node) -> Result<(), String> {
        let end = match self.events.next() {
            Some(Ok((Event::DocumentEnd, _))) => self.events.next(),
            next => next,
        };
        let from = match end {
            None | Some(Ok((Event::StreamEnd, _))) => return Ok(()),
            // `name:m` without a space is parsed as a string, and the error appears on the next
            // line.
            Some(Err(error)) if root.value == Value::Text => return Err(error_text(&error)),
            Some(Ok((_, span))) => span.start.line(),
            Some(Err(error)) => error.marker().line(),
        };
        let has_content = |line: &str| {
            let line = line.trim();
            !line.is_empty() && !line.starts_with('#') && !matches!(line, "---" | "...")
        };
        let mut rest = text.lines().enumerate().skip(from.saturating_sub(1));
        if let Some((at, _)) = rest.find(|(_, line)| has_content(line)) {
            let text = "ignoring the rest of the configuration file; indent all top-level keys \
                        equally and remove any '---' between them";
            self.notices
                .push(Notice::warning(Concern::Mistake, text).plain("from-line", at as u64 + 1));
        }
        Ok(())
    }
}
