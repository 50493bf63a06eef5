//! Command-line flags as etcd's subcommands read them: `--flag value`, `--flag=value`, `--switch`,
//! everything else an argument; and the page that `--help` prints.
//!
//! Values that etcd refuses are taken as what they can only mean, by the rules of the server's flags
//! ([`config::meant`]).

use config::{GoDuration, meant};
use go_flags::{
    flag::{Flag, Flags, Kind},
    usage::flag_usages,
};
use logging::{Notice, Severity};

/// What `--help` says of itself.
const HELP: Flag = Flag::new("help", Kind::Bool, "show this help").short('h');

/// The value that a text stands for; what is wrong with it, in Go's words.
fn read(flag: &Flag, written: &str) -> Result<String, String> {
    let refused = flag.check(written);
    let text = meant::bare(written);
    let meant = match flag.kind() {
        // Keys may begin and end as they like.
        Kind::Text if flag.name() == "namespace" || flag.name().ends_with("-prefix") => None,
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

/// What the flags say.
#[derive(Debug)]
pub(crate) struct Values {
    flags: Flags,
    /// Lines to log before the program starts.
    pub(crate) notices: Vec<Notice>,
}

/// What the arguments ask for.
#[derive(Debug)]
pub(crate) enum Asked {
    Help,
    Run(Values),
}

/// Reads arguments; an error is in the words of etcd's flag library.
pub(crate) fn parse(flags: &'static [Flag], args: &[String]) -> Result<Asked, String> {
    let mut values = Values { flags: Flags::of(&[flags]), notices: Vec::new() };
    let mut args = args.iter();
    while let Some(arg) = args.next() {
        if arg == "--" {
            break;
        }
        let Some(long) = arg.strip_prefix("--") else {
            match arg.strip_prefix('-').and_then(|rest| rest.chars().next()) {
                None => continue,
                Some('h') => return Ok(Asked::Help),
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
                "help" => return Ok(Asked::Help),
                _ => return Err(format!("unknown flag: --{name}")),
            }
        };
        let value = match value {
            Some(value) => value,
            None if flag.kind() == Kind::Bool => {
                // etcd takes the word for an argument, and the flag for on.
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
        // Of a value that means nothing the flag itself says what is wrong.
        let meant = read(flag, &value).unwrap_or_else(|_| value.clone());
        if meant != value {
            values.notices.push(meant::notice("flag", name, &value, &meant));
        }
        values.flags.set(flag, &meant)?;
    }
    Ok(Asked::Run(values))
}

impl Values {
    /// The text of a flag.
    pub(crate) fn text(&self, name: &str) -> String {
        self.flags.text(name).to_owned()
    }

    /// The text of a flag, if it is not empty.
    pub(crate) fn some(&self, name: &str) -> Option<String> {
        Some(self.text(name)).filter(|text| !text.is_empty())
    }

    /// The items of a list.
    pub(crate) fn list(&self, name: &str) -> Vec<String> {
        self.flags.list(name).to_vec()
    }

    /// A switch.
    pub(crate) fn on(&self, name: &str) -> bool {
        self.flags.bool(name)
    }

    /// A duration.
    pub(crate) fn duration(&self, name: &str) -> GoDuration {
        self.flags.signed_duration(name)
    }

    /// A number; one that does not fit becomes the nearest that does.
    pub(crate) fn number(&self, name: &str) -> i64 {
        match self.flags.find(name).map(|flag| flag.kind()) {
            Some(Kind::Int) => self.flags.int(name),
            _ => i64::try_from(self.flags.uint(name)).unwrap_or(i64::MAX),
        }
    }
}

/// The flags as a page of help lists them, by name.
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
            Asked::Run(values) => Ok(values),
            Asked::Help => Err("help".to_owned()),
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
    fn values_are_taken_as_they_can_only_be_meant() {
        for (args, told) in [
            (&["--list", "b:1, c:1,", "--wait=5s", "--on"][..], 1),
            (&["--list='b:1,c:1'", "--wait=5 seconds", "--on=yes"], 3),
            (&["--list=b:1,c:1", "--wait", "\"5s\"\r", "--on=\"true\""], 2),
        ] {
            let values = read(args).unwrap();
            assert_eq!(values.list("list"), ["b:1", "c:1"], "{args:?}");
            assert_eq!(values.duration("wait"), GoDuration::from_secs(5), "{args:?}");
            assert_eq!((values.on("on"), values.notices.len()), (true, told), "{args:?}");
        }
        let values = read(&["--on", "false"]).unwrap();
        assert_eq!((values.on("on"), values.notices.len()), (true, 1));
    }

    #[test]
    fn what_is_wrong_is_said_in_etcds_words() {
        for (args, words) in [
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
            assert_eq!(read(args).unwrap_err(), words);
        }
    }

    #[test]
    fn help_lists_flags_by_name_with_what_holds_otherwise() {
        let page = usage(FLAGS);
        let lines: Vec<&str> = page.lines().collect();
        assert_eq!(lines.len(), 6);
        assert_eq!(lines[0], "      --count uint32    how many");
        assert_eq!(lines[2], "      --list strings    some (default [a:1])");
        assert_eq!(lines[5], "      --wait duration   how long (default 1m0s)");
    }
}
