//! Flag definitions, and the values that a command line gives them.

use std::time::Duration;

use go_text::{duration::GoDuration, number, quote::quote, words};

/// The type of a flag's value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Kind {
    /// A boolean. The flag without a value means true.
    Bool,
    Text,
    Int,
    Uint,
    Uint32,
    Duration,
    /// A comma-separated list. Repeating the flag extends it.
    List,
    /// A list to which each occurrence of the flag adds one string.
    Texts,
}

#[derive(Debug)]
pub struct Flag {
    pub name: &'static str,
    pub(crate) short: Option<char>,
    pub kind: Kind,
    /// The default as it would be typed. It is empty for the zero value.
    pub default: &'static str,
    pub help: &'static str,
    /// The values that shell completion offers. Other values are valid too.
    pub hints: &'static [&'static str],
    /// The value if the flag is given without one. If set, an explicit value must follow `=`.
    alone: Option<&'static str>,
    /// The alternative names. Help shows them in the [`crate::go`] dialect. In the cobra
    /// dialect, they are hidden aliases from other tools and releases.
    pub others: &'static [&'static str],
}

impl Flag {
    /// Creates a flag whose default is the zero value of its kind.
    pub const fn new(name: &'static str, kind: Kind, help: &'static str) -> Flag {
        Flag { name, short: None, kind, default: "", help, hints: &[], alone: None, others: &[] }
    }

    pub const fn short(mut self, letter: char) -> Flag {
        self.short = Some(letter);
        self
    }

    pub const fn default(mut self, value: &'static str) -> Flag {
        self.default = value;
        self
    }

    /// Sets the values that shell completion offers.
    pub const fn hints(mut self, values: &'static [&'static str]) -> Flag {
        self.hints = values;
        self
    }

    /// Makes the value optional, with `value` as the one that the bare flag means. The flag's
    /// [hints](Flag::hints) must list all of its values.
    pub const fn alone(mut self, value: &'static str) -> Flag {
        self.alone = Some(value);
        self
    }

    /// Sets alternative names.
    pub const fn others(mut self, names: &'static [&'static str]) -> Flag {
        self.others = names;
        self
    }

    /// Returns the primary name, followed by the alternative names.
    pub fn names(&self) -> impl Iterator<Item = &'static str> {
        std::iter::once(self.name).chain(self.others.iter().copied())
    }

    /// Returns whether the flag can be given without a value, so that it does not consume the next
    /// word.
    pub fn stands_alone(&self) -> bool {
        self.value_alone().is_some()
    }

    pub(crate) fn value_alone(&self) -> Option<&'static str> {
        if self.kind == Kind::Bool { Some("true") } else { self.alone }
    }

    /// Validates a value without storing it.
    pub fn check(&self, text: &str) -> Result<(), String> {
        self.read(text).map(drop)
    }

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

    /// Returns the default value.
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

    /// Formats the flag for error messages: `-w, --write-out`.
    fn spelled(&self) -> String {
        match self.short {
            Some(short) => format!("-{short}, --{}", self.name),
            None => format!("--{}", self.name),
        }
    }
}

/// The help flag that every command has.
pub const HELP: Flag = Flag::new("help", Kind::Bool, "help for the command").short('h');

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

#[derive(Clone, Debug)]
struct Slot {
    flag: &'static Flag,
    value: Value,
    changed: bool,
    inherited: bool,
}

/// The flags that a command accepts, with their values.
#[derive(Clone, Debug, Default)]
pub struct Flags {
    slots: Vec<Slot>,
}

impl Flags {
    pub fn of(tables: &[&'static [Flag]]) -> Flags {
        let mut flags = Flags::default();
        tables.iter().for_each(|table| flags.add(table, false));
        flags
    }

    pub(crate) fn all(&self) -> impl Iterator<Item = &'static Flag> {
        self.slots.iter().map(|slot| slot.flag)
    }

    /// Adds the flags of another part of the command line, with their values.
    pub fn join(&mut self, others: Flags) {
        self.slots.extend(others.slots);
    }

    /// Adds flags with their defaults, except those whose names are already present.
    pub fn add(&mut self, flags: &'static [Flag], inherited: bool) {
        for flag in flags {
            if self.find(flag.name).is_none() {
                let value = flag.initial();
                self.slots.push(Slot { flag, value, changed: false, inherited });
            }
        }
    }

    pub fn find(&self, name: &str) -> Option<&'static Flag> {
        self.slots.iter().find(|slot| slot.flag.name == name).map(|slot| slot.flag)
    }

    /// Finds a flag by its primary or an alternative name.
    pub(crate) fn named(&self, name: &str) -> Option<&'static Flag> {
        self.all().find(|flag| flag.names().any(|own| own == name))
    }

    /// Finds a flag leniently: by any of its names, ignoring case, and with `_` for `-`.
    pub(crate) fn meant(&self, name: &str) -> Option<&'static Flag> {
        self.find(name).or_else(|| {
            let name = name.replace('_', "-").to_lowercase();
            let by_other = |slot: &&Slot| slot.flag.others.contains(&&*name);
            let other = || self.slots.iter().find(by_other).map(|slot| slot.flag);
            self.find(&name).or_else(other)
        })
    }

    /// Returns a flag with a similar name, to suggest after a typo.
    pub(crate) fn similar(&self, name: &str) -> Option<&'static Flag> {
        let near = self.all().map(|flag| (strsim::levenshtein(name, flag.name), flag));
        let (edits, flag) = near.min_by_key(|(edits, _)| *edits)?;
        (edits <= 2 && edits * 2 < name.len()).then_some(flag)
    }

    pub fn find_short(&self, short: char) -> Option<&'static Flag> {
        let own = self.all().find(|flag| flag.short == Some(short));
        let letter = short.to_string();
        own.or_else(|| self.all().find(|flag| flag.others.contains(&&*letter)))
    }

    /// Sets a flag. The error has cobra's text, which names the flag and the value.
    pub fn set(&mut self, flag: &'static Flag, text: &str) -> Result<(), String> {
        self.take(flag, text).map_err(|why| {
            format!("invalid argument {} for {} flag: {why}", quote(text), quote(flag.spelled()))
        })
    }

    /// Like [`Flags::set`], but the error has only the reason.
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

    /// Returns the flags inherited from parent commands, sorted by name, and whether each was set.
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

    /// Formats the value as Go prints it.
    pub fn shown(&self, name: &str) -> String {
        self.slot(name).value.to_string()
    }

    pub fn bool(&self, name: &str) -> bool {
        match self.slot(name).value {
            Value::Bool(value) => value,
            _ => unreachable!("flag {name} is not of kind Bool"),
        }
    }

    pub fn text(&self, name: &str) -> &str {
        match &self.slot(name).value {
            Value::Text(value) => value,
            _ => unreachable!("flag {name} is not of kind Text"),
        }
    }

    pub fn int(&self, name: &str) -> i64 {
        match self.slot(name).value {
            Value::Int(value) => value,
            _ => unreachable!("flag {name} is not of kind Int"),
        }
    }

    pub fn uint(&self, name: &str) -> u64 {
        match self.slot(name).value {
            Value::Uint(value) => value,
            _ => unreachable!("flag {name} is not of kind Uint"),
        }
    }

    /// Returns the value of a [`Kind::Duration`] flag. A negative value becomes zero.
    pub fn duration(&self, name: &str) -> Duration {
        self.signed_duration(name).to_std()
    }

    pub fn signed_duration(&self, name: &str) -> GoDuration {
        match self.slot(name).value {
            Value::Duration(value) => value,
            _ => unreachable!("flag {name} is not of kind Duration"),
        }
    }

    /// Returns the value of a [`Kind::List`] or [`Kind::Texts`] flag.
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
