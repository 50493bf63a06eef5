//! Prints keys with their decoded values, as YAML documents or as one line of JSON for each key.

use std::io::{self, Write};

use api::kv::KeyValue;
use go_flags::{
    exit::Failure,
    flag::{Flag, Flags, Kind},
};
use go_text::quote::quote;

use super::{Show, Style, decode, json_line, paint::Screen, text};

pub const DECODE: Flag = Flag::new(
    "decode",
    Kind::Text,
    "decode Kubernetes objects and JSON values, and print them as yaml (the default) or json",
)
.alone("yaml")
.hints(&["yaml", "json"]);
pub const REVEAL: Flag = Flag::new(
    "reveal",
    Kind::Bool,
    "show the values of Kubernetes Secrets, which are hidden by default",
);
pub const MANAGED_FIELDS: Flag = Flag::new(
    "show-managed-fields",
    Kind::Bool,
    "show metadata.managedFields of Kubernetes objects",
);

impl Show {
    pub fn from_flags(flags: &Flags) -> Show {
        Show { secrets: flags.bool(REVEAL.name), managed_fields: flags.bool(MANAGED_FIELDS.name) }
    }
}

/// Returns the style that `--decode` selects, if the flag is set.
pub fn style(flags: &Flags) -> Result<Option<Style>, Failure> {
    match flags.text(DECODE.name) {
        _ if !flags.changed(DECODE.name) => Ok(None),
        "yaml" => Ok(Some(Style::Yaml)),
        "json" => Ok(Some(Style::Json)),
        other => {
            let text = format!("invalid --decode format {}: expected yaml or json", quote(other));
            Err(Failure::bad_feature(text))
        }
    }
}

pub struct Printer {
    pub style: Style,
    pub show: Show,
    pub value_only: bool,
    pub screen: Screen,
    /// Whether a YAML document has been written, so that the next needs a separator.
    pub has_printed: bool,
}

impl Printer {
    /// Writes one key. `note` is appended to the comment that names it.
    pub fn print(&mut self, kv: &KeyValue, note: &str, out: &mut dyn Write) -> io::Result<()> {
        let paint = self.screen.paint;
        if self.style == Style::Json && !self.value_only {
            return writeln!(out, "{}", json_line(kv, self.show));
        }
        if self.style == Style::Yaml && std::mem::replace(&mut self.has_printed, true) {
            out.write_all(b"---\n")?;
        }
        if !self.value_only {
            let head = format!("# {}{note}", text::key(&kv.key));
            writeln!(out, "{}", paint.faint(&head))?;
        }
        out.write_all(decode(&kv.value, self.show).render(self.style, paint).as_bytes())
    }
}
