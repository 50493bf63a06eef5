//! Decodes the YAML tree into the configuration, using the table in `fields.rs`.

use go_text::duration::GoDuration;

use super::fields::{FIELDS, Field, flat};
use super::node::{Entry, Node, Value};
use super::unknown;
use crate::flags::{self, Kind, Status};
use crate::meant;
use crate::settings::Config;
use crate::urls::UrlList;
use logging::{Concern, Notice};

/// A shorter duration was probably meant as seconds or milliseconds, and causes a warning.
const SHORTEST_NANOS: i64 = 1_000_000;
/// For oxetcd's own keys, a number without a unit must be a multiple of this many nanoseconds. A
/// number that was meant as days, seconds or milliseconds is not, even 30 days in milliseconds.
const ROUND_NANOS: i64 = 50_000_000;

/// A value that is parsed after the whole file has been decoded.
pub(super) struct Text<T> {
    pub(super) key: &'static str,
    pub(super) line: u64,
    pub(super) field: fn(&mut Config) -> &mut T,
    pub(super) text: String,
}

/// Walks the tree and fills the configuration. It keeps only the first error.
pub(super) struct Decoder<'a> {
    config: &'a mut Config,
    notices: &'a mut Vec<Notice>,
    pub(super) error: Option<String>,
    pub(super) urls: Vec<Text<UrlList>>,
    pub(super) gates: Option<String>,
    pub(super) unknown: Vec<unknown::Key>,
}

/// A type error, with the JSON type that was found and the Go type that was expected.
struct Mismatch(String, &'static str);

impl<'a> Decoder<'a> {
    pub(super) fn new(config: &'a mut Config, notices: &'a mut Vec<Notice>) -> Decoder<'a> {
        Decoder { config, notices, error: None, urls: Vec::new(), gates: None, unknown: Vec::new() }
    }

    pub(super) fn fail(&mut self, error: String) {
        self.error.get_or_insert(error);
    }

    /// Decodes the entries of the map at the path `prefix`.
    pub(super) fn map(&mut self, prefix: &str, node: &Node) {
        let mut entries: Vec<_> = node.entries().iter().collect();
        entries.sort_by_cached_key(|entry| (!flags::is_alias(&entry.key), entry.key.clone()));
        for entry in entries.into_iter().filter(|entry| entry.node.value != Value::Null) {
            self.entry(prefix, entry);
        }
    }

    fn entry(&mut self, prefix: &str, entry: &Entry) {
        let key = &entry.key;
        let path = if prefix.is_empty() { key.clone() } else { format!("{prefix}.{key}") };

        let named = FIELDS.iter().find(|field| field.path == path).copied();
        let named = named.or_else(|| flat(&path));
        let named = named.or_else(|| {
            FIELDS.iter().find(|field| field.path.eq_ignore_ascii_case(&path)).copied()
        });
        // Go's decoder falls back to a case-insensitive match.
        let Some(field) = named.or_else(|| flat(&path.to_ascii_lowercase())) else {
            // A key that only defines an anchor for use elsewhere is not reported.
            if !entry.node.is_shared() {
                let notice = self.notices.len();
                self.notices.push(unknown::notice(&path, entry.line));
                self.unknown.push(unknown::Key { path, node: entry.node.clone(), notice });
            }
            return;
        };

        let node = &entry.node;
        match (field.kind, &node.value) {
            (None, Value::Map(_)) => self.map(field.path, node),
            (None, _) => {
                let mismatch = Mismatch(node.json_kind().to_string(), field.go_type);
                self.mismatch(&field, node, mismatch, "a section with indented keys");
            }
            (Some(kind), _) => self.value(&field, kind, node),
        }
    }

    fn mismatch(&mut self, field: &Field, node: &Node, mismatch: Mismatch, wanted: &str) {
        let Mismatch(json, go_type) = mismatch;
        let structure = field.structure;
        let path = field.path;
        let line = node.line;
        let place = format!("Go struct field {structure}.{path} of type {go_type}");
        self.fail(format!("cannot unmarshal {json} into {place} (line {line}: expected {wanted})"));
    }

    fn value(&mut self, field: &Field, kind: Kind, node: &Node) {
        let Err(mismatch) = self.strict(field, kind, node) else { return };
        let is_map = matches!(node.value, Value::Map(_));
        // Only these keys accept a map, as `name=value` pairs.
        let pairs = matches!(kind, Kind::Gates(_)) || field.path == "initial-cluster";
        let takes_list = pairs
            || field.path == "auth-token"
            || matches!(kind, Kind::Urls(..) | Kind::Words(_) | Kind::UniqueWords(_));
        let is_one_value = !matches!(&node.value, Value::List(items) if items.len() != 1);
        let text = match field.path {
            _ if !takes_list && !is_one_value => None,
            "log-rotation-config-json" if is_map => Some(node.json().to_string()),
            _ => node.flag_text().filter(|_| pairs || !is_map),
        };
        // If the value is not valid for the flag either, report Go's type error.
        if !text.is_some_and(|text| self.text(field, kind, node, &text)) {
            let wanted = meant::wanted(field.path, kind);
            self.mismatch(field, node, mismatch, &wanted);
        }
    }

    /// Sets a value if it has the type that etcd expects.
    fn strict(&mut self, field: &Field, kind: Kind, node: &Node) -> Result<(), Mismatch> {
        let mismatch = |go_type| Mismatch(node.json_kind().to_string(), go_type);
        let number = |go_type, min: i64, max: u64| {
            if !matches!(node.value, Value::Integer(_) | Value::Float(_)) {
                return Err(mismatch(go_type));
            }
            let fits = |number: &i128| (i128::from(min)..=i128::from(max)).contains(number);
            let number = node.as_integer().filter(fits);
            number.ok_or_else(|| Mismatch(format!("number {}", node.number_text()), go_type))
        };
        let limited = "checked by the limits";

        match kind {
            Kind::Bool(target) => match node.value {
                Value::Bool(on) => *target(self.config) = on,
                _ => return Err(mismatch("bool")),
            },
            Kind::Int(target, go_type) => {
                let number = number(go_type, i64::MIN, i64::MAX as u64)?;
                *target(self.config) = i64::try_from(number).expect(limited);
            }
            Kind::Uint(target, go_type) => {
                *target(self.config) = u64::try_from(number(go_type, 0, u64::MAX)?).expect(limited);
            }
            Kind::Uint32(target) => {
                let number = number("uint32", 0, u64::from(u32::MAX))?;
                *target(self.config) = u32::try_from(number).expect(limited);
            }
            Kind::Duration(target) => {
                let nanos = number("time.Duration", i64::MIN, i64::MAX as u64)?;
                if !self.nanoseconds(field, target, node, i64::try_from(nanos).expect(limited)) {
                    return Err(mismatch("time.Duration"));
                }
            }
            Kind::Words(target) | Kind::UniqueWords(target) if !field.one_text => {
                let Value::List(items) = &node.value else { return Err(mismatch("[]string")) };
                let wrong =
                    |item: &&std::rc::Rc<Node>| !matches!(item.value, Value::Null | Value::Text);
                if let Some(wrong) = items.iter().find(wrong) {
                    return Err(Mismatch(wrong.json_kind().to_string(), "string"));
                }
                let words: Vec<String> = items.iter().map(|item| item.word()).collect();
                let meant: Vec<&str> = words.iter().map(|word| meant::path(word)).collect();
                if meant != words {
                    let notice =
                        meant::notice("key", field.path, &words.join(","), &meant.join(","));
                    self.notices.push(notice.plain("line", node.line));
                }
                *target(self.config) = meant.into_iter().map(str::to_string).collect();
            }
            // Only the type is checked, because etcd ignores the value.
            Kind::Choices(..) => match node.value {
                Value::Text => {}
                _ => return Err(mismatch("config.V2DeprecationEnum")),
            },
            Kind::Ignored | Kind::OlderName(_) | Kind::OlderGate(_) => {
                unreachable!("fields::flat leaves older names out")
            }
            _ => {
                let Value::Text = node.value else { return Err(mismatch("string")) };
                self.text(field, kind, node, &node.text);
            }
        }
        Ok(())
    }

    /// Sets a duration that has no unit, which etcd reads as nanoseconds. Returns whether it is
    /// valid.
    fn nanoseconds(
        &mut self,
        field: &Field,
        target: fn(&mut Config) -> &mut GoDuration,
        node: &Node,
        nanos: i64,
    ) -> bool {
        let is_own = flags::find(field.path).is_some_and(|flag| flag.status == Status::Extension);
        if is_own && nanos % ROUND_NANOS != 0 {
            return false;
        }
        *target(self.config) = GoDuration::from_nanos(nanos);
        if (1..SHORTEST_NANOS).contains(&nanos) {
            let text = "duration without a unit is read as nanoseconds; add a unit, such as 10s";
            let notice = Notice::warning(Concern::Mistake, text).text("key", field.path);
            let notice = notice.text("value", node.text.as_str());
            self.notices.push(notice.plain("line", node.line));
        }
        true
    }

    /// Parses a value like the corresponding flag, and returns whether it was valid.
    fn text(&mut self, field: &Field, kind: Kind, node: &Node, text: &str) -> bool {
        let key = field.path;
        let line = node.line;
        match kind {
            Kind::Urls(field, _) => {
                self.urls.push(Text { key, line, field, text: text.to_string() });
                return true;
            }
            Kind::Gates(_) => {
                self.gates = Some(meant::bare(text).to_string());
                return true;
            }
            // An empty string is an empty list, not a list of one empty word.
            Kind::UniqueWords(_) if text.is_empty() => return true,
            // A quoted number is treated like an unquoted one.
            Kind::Duration(target) if text.parse::<i64>().is_ok() => {
                return self.nanoseconds(field, target, node, text.parse().expect("a number"));
            }
            _ => {}
        }

        match meant::set(key, kind, self.config, text) {
            Ok(Some(meant)) => {
                self.notices.push(meant::notice("key", key, text, &meant).plain("line", line));
                true
            }
            Ok(None) => true,
            Err(_) => match kind {
                // Validation rejects the value later, with etcd's text.
                Kind::Choice(target, _) => {
                    *target(self.config) = text.to_string();
                    true
                }
                _ => false,
            },
        }
    }
}
