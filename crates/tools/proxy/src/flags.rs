//! Parses command-line flags as etcd's subcommands do: `--flag value`, `--flag=value` and
//! `--switch`. Anything else is a positional argument.
//!
//! A value that etcd rejects is accepted if its meaning is unambiguous, by the same rules as the
//! server's flags ([`config::meant`]).

use config::{GoDuration, meant};
use go_flags::{
    flag::{Flag, Flags, Kind},
    usage::flag_usages,
};
use logging::{Notice, Severity};

const HELP: Flag = Flag::new("help", Kind::Bool, "show this help").short('h');

/// Returns the normalized form of a value, or an error with Go's text.
fn read(flag: &Flag, written: &str) -> Result<String, String> {
    let refused = flag.check(written);
    let text = meant::bare(written);
    let meant = match flag.kind {
        // Keys may begin or end with any character, so they are not trimmed.
        Kind::Text if flag.name == "namespace" || flag.name.ends_with("-prefix") => None,
        Kind::Text => Some(meant::path(written).to_owned()),
        Kind::List | Kind::Texts => {
            let items = text.split(',').map(meant::bare).filter(|item| !item.is_empty());
            Some(items.collect::<Vec<_>>().join(","))
        }
        Kind::Duration => meant::duration(text),
        _ if refused.is_ok() => None,
        Kind::Bool => meant::boolean(text).map(|on| on.to_string()),
        Kind::Int | Kind::Uint | Kind::Uint32 => Some(text.to_owned()),
    };
    match meant.filter(|meant| flag.check(meant).is_ok()) {
        Some(meant) => Ok(meant),
        None => refused.map(|()| written.to_owned()),
    }
}

#[derive(Debug)]
pub(crate) struct Values {
    flags: Flags,
    /// Lines to log before the program starts.
    pub(crate) notices: Vec<Notice>,
}

#[derive(Debug)]
pub(crate) enum Parsed {
    Help,
    Run(Values),
}

/// Parses arguments. Errors have the texts of etcd's flag library.
pub(crate) fn parse(flags: &'static [Flag], args: &[String]) -> Result<Parsed, String> {
    let mut values = Values { flags: Flags::of(&[flags]), notices: Vec::new() };
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        if arg == "--" {
            break;
        }
        let Some(long) = arg.strip_prefix("--") else {
            match arg.strip_prefix('-').and_then(|rest| rest.chars().next()) {
                None => continue,
                Some('h') => return Ok(Parsed::Help),
                Some(letter) => {
                    return Err(format!("unknown shorthand flag: {letter:?} in {arg}"));
                }
            }
        };
        let (name, value) = match long.split_once('=') {
            Some((name, value)) => (name, Some(value.to_owned())),
            None => (long, None),
        };
        if name.is_empty() || name.starts_with('-') {
            return Err(format!("bad flag syntax: {arg}"));
        }
        let Some(flag) = values.flags.find(name) else {
            match name {
                "help" => return Ok(Parsed::Help),
                _ => return Err(format!("unknown flag: --{name}")),
            }
        };
        let value = match value {
            Some(value) => value,
            None if flag.kind == Kind::Bool => {
                // etcd treats the next word as a positional argument, and enables the flag.
                if args.clone().next().is_some_and(|word| word.eq_ignore_ascii_case("false")) {
                    let text = "the value after a boolean flag is ignored; use \
                                --flag=false to disable the flag";
                    values.notices.push(Notice::new(Severity::Warn, text).text("flag", name));
                }
                "true".to_owned()
            }
            None => {
                let next = args.next().cloned();
                next.ok_or_else(|| format!("flag needs an argument: --{name}"))?
            }
        };
        // An invalid value is passed on unchanged, so that `set` reports the error.
        let meant = read(flag, &value).unwrap_or_else(|_| value.clone());
        if meant != value {
            values.notices.push(meant::notice("flag", name, &value, &meant));
        }
        values.flags.set(flag, &meant)?;
    }
    Ok(Parsed::Run(values))
}

impl Values {
    pub(crate) fn text(&self, name: &str) -> String {
        self.flags.text(name).to_owned()
    }

    /// Returns the value of a flag, unless it is empty.
    pub(crate) fn some(&self, name: &str) -> Option<String> {
        Some(self.text(name)).filter(|text| !text.is_empty())
    }

    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        self.flags.list(name).to_vec()
    }

    pub(crate) fn on(&self, name: &str) -> bool {
        self.flags.bool(name)
    }

    pub(crate) fn duration(&self, name: &str) -> GoDuration {
        self.flags.signed_duration(name)
    }

    /// Returns an integer flag, saturating at `i64::MAX`.
    pub(crate) fn number(&self, name: &str) -> i64 {
        match self.flags.find(name).map(|flag| flag.kind) {
            Some(Kind::Int) => self.flags.int(name),
            _ => i64::try_from(self.flags.uint(name)).unwrap_or(i64::MAX),
        }
    }
}

/// Formats the flags for `--help`, sorted by name.
pub(crate) fn usage(flags: &[Flag]) -> String {
    flag_usages(&flags.iter().chain([&HELP]).collect::<Vec<_>>(), "")
}

#[cfg(test)]
mod tests {
    use super::*;

    const FLAGS: &[Flag] = &[
        Flag::new("list", Kind::List, "some").default("a:1"),
        Flag::new("wait", Kind::Duration, "how long").default("1m0s"),
        Flag::new("on", Kind::Bool, "whether"),
        Flag::new("size", Kind::Int, "how much").default("7"),
        Flag::new("count", Kind::Uint32, "how many"),
    ];

    fn read(args: &[&str]) -> Result<Values, String> {
        let args: Vec<String> = args.iter().map(|arg| (*arg).to_owned()).collect();
        match parse(FLAGS, &args)? {
            Parsed::Run(values) => Ok(values),
            Parsed::Help => Err("help".to_owned()),
        }
    }

    #[test]
    fn values_are_given_in_every_form() {
        let values =
            read(&["--list", "b:1,c:1", "--list=d:1", "--on", "rest", "--wait=5s"]).unwrap();
        assert_eq!(values.list("list"), ["b:1", "c:1", "d:1"]);
        assert!(values.on("on"));
        assert_eq!(values.duration("wait"), GoDuration::from_secs(5));
        assert_eq!(values.number("size"), 7);
        assert_eq!(read(&["--list="]).unwrap().list("list"), [""; 0]);
        assert_eq!(read(&[]).unwrap().list("list"), ["a:1"]);
        assert!(!read(&["--on=false"]).unwrap().on("on"));
        assert!(!read(&["--", "--on"]).unwrap().on("on"));
    }

    #[test]
    fn unambiguous_values_are_normalized() {
        for (args, notices) in [
            (&["--list", "b:1, c:1,", "--wait=5s", "--on"][..], 1),
            (&["--list='b:1,c:1'", "--wait=5 seconds", "--on=yes"], 3),
            (&["--list=b:1,c:1", "--wait", "\"5s\"\r", "--on=\"true\""], 2),
        ] {
            let values = read(args).unwrap();
            assert_eq!(values.list("list"), ["b:1", "c:1"], "{args:?}");
            assert_eq!(values.duration("wait"), GoDuration::from_secs(5), "{args:?}");
            assert_eq!((values.on("on"), values.notices.len()), (true, notices), "{args:?}");
        }
        let values = read(&["--on", "false"]).unwrap();
        assert_eq!((values.on("on"), values.notices.len()), (true, 1));
    }

    #[test]
    fn errors_have_etcds_texts() {
        for (args, text) in [
            (&["--no"][..], "unknown flag: --no"),
            (&["-x"], "unknown shorthand flag: 'x' in -x"),
            (&["--wait"], "flag needs an argument: --wait"),
            (&["--=1"], "bad flag syntax: --=1"),
            (
                &["--wait=abc"],
                "invalid argument \"abc\" for \"--wait\" flag: time: invalid duration \"abc\"",
            ),
            (
                &["--size=x"],
                "invalid argument \"x\" for \"--size\" flag: strconv.ParseInt: parsing \"x\": \
                 invalid syntax",
            ),
            (
                &["--count=-1"],
                "invalid argument \"-1\" for \"--count\" flag: strconv.ParseUint: parsing \
                 \"-1\": invalid syntax",
            ),
            (
                &["--count=4294967296"],
                "invalid argument \"4294967296\" for \"--count\" flag: strconv.ParseUint: \
                 parsing \"4294967296\": value out of range",
            ),
            (&["-h"], "help"),
        ] {
            assert_eq!(read(args).unwrap_err(), text);
        }
    }

    #[test]
    fn help_lists_flags_by_name_with_their_defaults() {
        let page = usage(FLAGS);
        let lines: Vec<&str> = page.lines().collect();
        assert_eq!(lines.len(), 6);
        assert_eq!(lines[0], "      --count uint32    how many");
        assert_eq!(lines[2], "      --list strings    some (default [a:1])");
        assert_eq!(lines[5], "      --wait duration   how long (default 1m0s)");
    }
}
