//! Flags: their tables, and the values that a command line gives them.

use std::time::Duration;

use super::find::distance;
use go_text::{duration::GoDuration, number, quote::quote, words};

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// True or false; the flag alone means true.
    Bool,
    /// Text.
    Text,
    /// A signed integer.
    Int,
    /// An integer without a sign.
    Uint,
    /// An integer of 32 bits without a sign.
    Uint32,
    /// A duration with units.
    Duration,
    /// A comma-separated list; repeated flags add to it.
    List,
    /// A list to which each time that the flag is given adds one text.
    Texts,
}

/// One flag.
#[derive(Debug)]
pub struct Flag {
    name: &'static str,
    short: Option<char>,
    kind: Kind,
    default: &'static str,
    help: &'static str,
    hints: &'static [&'static str],
    /// The value of the flag alone, when it may stand without one; a value then follows `=`.
    alone: Option<&'static str>,
    others: &'static [&'static str],
}

impl Flag {
    /// A flag whose default is the zero value of its kind.
    pub const fn new(name: &'static str, kind: Kind, help: &'static str) -> Flag {
        Flag { name, short: None, kind, default: "", help, hints: &[], alone: None, others: &[] }
    }

    /// The flag with a one-letter form.
    pub const fn short(mut self, letter: char) -> Flag {
        self.short = Some(letter);
        self
    }

    /// The flag with a default.
    pub const fn default(mut self, value: &'static str) -> Flag {
        self.default = value;
        self
    }

    /// The flag with values to offer.
    pub const fn hints(mut self, values: &'static [&'static str]) -> Flag {
        self.hints = values;
        self
    }

    /// The flag with a value for when it stands alone.
    pub const fn alone(mut self, value: &'static str) -> Flag {
        self.alone = Some(value);
        self
    }

    /// The flag with names that it has elsewhere.
    pub const fn others(mut self, names: &'static [&'static str]) -> Flag {
        self.others = names;
        self
    }

    /// All its names, the one to ask for first.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name).chain(self.others.iter().copied())
    }

    /// Whether no value follows the flag as a word of its own.
    pub fn stands_alone(&self) -> bool {
        self.value_alone().is_some()
    }

    /// The value of the flag alone.
    pub(crate) fn value_alone(&self) -> Option<&'static str> {
        if self.kind == Kind::Bool { Some("true") } else { self.alone }
    }

    /// Whether the text is a value of this flag; the error says what is wrong with it.
    pub fn check(&self, text: &str) -> Result<(), String> {
        self.read(text).map(drop)
    }

    /// Reads one value.
    fn read(&self, text: &str) -> Result<Value, String> {
        Ok(match self.kind {
            Kind::Bool => Value::Bool(number::parse_bool(text)?),
            Kind::Text => Value::Text(text.to_owned()),
            Kind::Int => Value::Int(number::parse_int(text, 0)?),
            Kind::Uint => Value::Uint(number::parse_uint(text, 0, u64::MAX)?),
            Kind::Uint32 => Value::Uint(number::parse_uint(text, 0, u32::MAX.into())?),
            Kind::Duration => Value::Duration(GoDuration::parse_extended(text)?),
            Kind::List => Value::List(words::list(text)),
            Kind::Texts => Value::List(vec![text.to_owned()]),
        })
    }

    /// The value when the flag is not given.
    fn initial(&self) -> Value {
        let zero = match self.kind {
            Kind::Bool => "false",
            Kind::Int | Kind::Uint | Kind::Uint32 | Kind::Duration => "0",
            Kind::Text | Kind::List => "",
            Kind::Texts => return Value::List(Vec::new()),
        };
        let text = if self.default.is_empty() { zero } else { self.default };
        self.read(text).expect("defaults of the tables are well-formed")
    }

    /// The flag as messages name it: `-w, --write-out`.
    fn spelled(&self) -> String {
        match self.short {
            Some(short) => format!("-{short}, --{}", self.name),
            None => format!("--{}", self.name),
        }
    }

    /// Without dashes.
    pub fn name(&self) -> &'static str {
        self.name
    }

    /// One letter, when there is one.
    pub(crate) fn letter(&self) -> Option<char> {
        self.short
    }

    /// The type of its value.
    pub fn kind(&self) -> Kind {
        self.kind
    }

    /// The default as it would be typed; empty for the zero value.
    pub fn default_text(&self) -> &'static str {
        self.default
    }

    /// For the help.
    pub fn help(&self) -> &'static str {
        self.help
    }

    /// Values to offer where the shell completes; any are allowed.
    pub fn offered(&self) -> &'static [&'static str] {
        self.hints
    }

    /// Other names. Help shows them where Go's own dialect is spoken; for cobra they are those of other
    /// tools and releases, which are understood and not shown.
    pub fn other_names(&self) -> &'static [&'static str] {
        self.others
    }
}

/// The help flag that every command has.
pub const HELP: Flag = Flag::new("help", Kind::Bool, "help for the command").short('h');

/// A flag's value.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Value {
    Bool(bool),
    Text(String),
    Int(i64),
    Uint(u64),
    Duration(GoDuration),
    List(Vec<String>),
}

impl std::fmt::Display for Value {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        match self {
            Value::Bool(value) => value.fmt(f),
            Value::Text(value) => value.fmt(f),
            Value::Int(value) => value.fmt(f),
            Value::Uint(value) => value.fmt(f),
            Value::Duration(value) => GoDuration::from(value.to_std()).fmt(f),
            Value::List(value) => write!(f, "[{}]", value.join(",")),
        }
    }
}

/// A flag and what it is set to.
#[derive(Clone, Debug)]
struct Slot {
    flag: &'static Flag,
    value: Value,
    changed: bool,
    inherited: bool,
}

/// The flags that a command knows, with their values.
#[derive(Clone, Debug, Default)]
pub struct Flags {
    slots: Vec<Slot>,
}

impl Flags {
    /// The flags of some tables.
    pub fn of(tables: &[&'static [Flag]]) -> Flags {
        let mut flags = Flags::default();
        tables.iter().for_each(|table| flags.add(table, false));
        flags
    }

    /// All of them.
    pub(crate) fn all(&self) -> impl Iterator<Item = &'static Flag> {
        self.slots.iter().map(|slot| slot.flag)
    }

    /// Adds the flags of another part of the command line, with their values.
    pub fn join(&mut self, others: Flags) {
        self.slots.extend(others.slots);
    }

    /// Adds flags with their defaults; a name that is already there keeps its first meaning.
    pub fn add(&mut self, flags: &'static [Flag], inherited: bool) {
        for flag in flags {
            if self.find(flag.name).is_none() {
                let value = flag.initial();
                self.slots.push(Slot { flag, value, changed: false, inherited });
            }
        }
    }

    /// The flag of this name.
    pub fn find(&self, name: &str) -> Option<&'static Flag> {
        self.slots.iter().find(|slot| slot.flag.name == name).map(|slot| slot.flag)
    }

    /// The flag that has this among its names.
    pub(crate) fn named(&self, name: &str) -> Option<&'static Flag> {
        self.all().find(|flag| flag.names().any(|own| own == name))
    }

    /// The flag that a name is meant to be, which may be written with `_` or be that of another tool.
    pub(crate) fn meant(&self, name: &str) -> Option<&'static Flag> {
        self.find(name).or_else(|| {
            let name = name.replace('_', "-").to_lowercase();
            let by_other = |slot: &&Slot| slot.flag.others.contains(&&*name);
            let other = || self.slots.iter().find(by_other).map(|slot| slot.flag);
            self.find(&name).or_else(other)
        })
    }

    /// The flag whose name is most like this one.
    pub(crate) fn similar(&self, name: &str) -> Option<&'static Flag> {
        let near = self.all().map(|flag| (distance(name, flag.name), flag));
        let (edits, flag) = near.min_by_key(|(edits, _)| *edits)?;
        (edits <= 2 && edits * 2 < name.len()).then_some(flag)
    }

    /// The flag of this letter.
    pub fn find_short(&self, short: char) -> Option<&'static Flag> {
        let own = self.all().find(|flag| flag.short == Some(short));
        let letter = short.to_string();
        own.or_else(|| self.all().find(|flag| flag.others.contains(&&*letter)))
    }

    /// Sets a flag; the error is worded for the command line.
    pub fn set(&mut self, flag: &'static Flag, text: &str) -> Result<(), String> {
        self.take(flag, text).map_err(|why| {
            format!("invalid argument {} for {} flag: {why}", quote(text), quote(flag.spelled()))
        })
    }

    /// Sets a flag; the error says what is wrong with the value.
    pub(crate) fn take(&mut self, flag: &'static Flag, text: &str) -> Result<(), String> {
        let value = flag.read(text)?;
        let slot = self.slot_mut(flag.name);
        match (&mut slot.value, value) {
            (Value::List(old), Value::List(new)) if slot.changed => old.extend(new),
            (old, new) => *old = new,
        }
        slot.changed = true;
        Ok(())
    }

    /// Names of the flags that the command has from those above it, sorted, with whether each was
    /// set.
    pub fn inherited(&self) -> Vec<(&'static Flag, bool)> {
        let mut flags: Vec<_> = self
            .slots
            .iter()
            .filter(|slot| slot.inherited)
            .map(|slot| (slot.flag, slot.changed))
            .collect();
        flags.sort_by_key(|(flag, _)| flag.name);
        flags
    }

    /// Whether the flag was given, on the command line or by the environment.
    pub fn changed(&self, name: &str) -> bool {
        self.slot(name).changed
    }

    /// The value as Go prints it.
    pub fn shown(&self, name: &str) -> String {
        self.slot(name).value.to_string()
    }

    /// The value of a [`Kind::Bool`] flag.
    pub fn bool(&self, name: &str) -> bool {
        match self.slot(name).value {
            Value::Bool(value) => value,
            _ => unreachable!("flag {name} is not of kind Bool"),
        }
    }

    /// The value of a [`Kind::Text`] flag.
    pub fn text(&self, name: &str) -> &str {
        match &self.slot(name).value {
            Value::Text(value) => value,
            _ => unreachable!("flag {name} is not of kind Text"),
        }
    }

    /// The value of a [`Kind::Int`] flag.
    pub fn int(&self, name: &str) -> i64 {
        match self.slot(name).value {
            Value::Int(value) => value,
            _ => unreachable!("flag {name} is not of kind Int"),
        }
    }

    /// The value of a [`Kind::Uint`] or [`Kind::Uint32`] flag.
    pub fn uint(&self, name: &str) -> u64 {
        match self.slot(name).value {
            Value::Uint(value) => value,
            _ => unreachable!("flag {name} is not of kind Uint"),
        }
    }

    /// The value of a [`Kind::Duration`] flag; a negative one becomes zero.
    pub fn duration(&self, name: &str) -> Duration {
        self.signed_duration(name).to_std()
    }

    /// The value of a [`Kind::Duration`] flag as it was given.
    pub fn signed_duration(&self, name: &str) -> GoDuration {
        match self.slot(name).value {
            Value::Duration(value) => value,
            _ => unreachable!("flag {name} is not of kind Duration"),
        }
    }

    /// The value of a [`Kind::List`] or [`Kind::Texts`] flag.
    pub fn list(&self, name: &str) -> &[String] {
        match &self.slot(name).value {
            Value::List(value) => value,
            _ => unreachable!("flag {name} is not of kind List"),
        }
    }

    fn slot(&self, name: &str) -> &Slot {
        let slot = self.slots.iter().find(|slot| slot.flag.name == name);
        slot.unwrap_or_else(|| panic!("no table has the flag {name}"))
    }

    fn slot_mut(&mut self, name: &str) -> &mut Slot {
        let slot = self.slots.iter_mut().find(|slot| slot.flag.name == name);
        slot.unwrap_or_else(|| panic!("no table has the flag {name}"))
    }
}
