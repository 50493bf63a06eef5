//! Tests of command lines that are accepted or rejected without contacting a cluster.

use go_flags::{Command, Invocation};

use super::*;

fn words(line: &str) -> Vec<Vec<u8>> {
    line.split_whitespace().map(|word| word.as_bytes().to_vec()).collect()
}

fn parse(line: &str) -> Result<Invocation, String> {
    let (path, rest) =
        go_flags::find(&ROOT, &words(line)).map_err(|unknown| usage::unknown(&unknown))?;
    go_flags::parse(path, &rest)
}

#[track_caller]
fn check(line: &str, path: &str, args: &[&str]) -> Invocation {
    let parsed = parse(line).unwrap();
    assert_eq!(go_flags::path_text(&parsed.path), path, "{line}");
    let found: Vec<_> = parsed.args.iter().map(|arg| String::from_utf8_lossy(arg)).collect();
    assert_eq!(found, args, "{line}");
    parsed
}

#[test]
fn flags_are_accepted_in_any_position() {
    let parsed =
        check("--endpoints a:1,b:2 get k --prefix=true -wjson e", "etcdctl get", &["k", "e"]);
    assert_eq!(parsed.flags.list("endpoints"), ["a:1", "b:2"]);
    assert_eq!(parsed.flags.text("write-out"), "json");
    assert!(parsed.flags.bool("prefix") && !parsed.flags.bool("keys-only"));
    let parsed = check("member list --hex -w=table", "etcdctl member list", &[]);
    assert!(parsed.flags.bool("hex"));
    let parsed = check("watch -i --rev 5", "etcdctl watch", &[]);
    assert!(parsed.flags.bool("interactive"));
    assert_eq!(parsed.flags.int("rev"), 5);
    let parsed = check("--endpoints a --endpoints b,c get k", "etcdctl get", &["k"]);
    assert_eq!(parsed.flags.list("endpoints"), ["a", "b", "c"]);
    let parsed = check("put k -- -v --x", "etcdctl put", &["k", "-v", "--x"]);
    assert_eq!(parsed.before_dash, Some(1));
}

#[test]
fn lock_does_not_take_the_flags_of_its_command_for_its_own() {
    for line in ["lock l echo -ttl 5 hi", "lock l echo --output json", "lock l echo --TTL=5"] {
        assert!(parse(line).err().is_some_and(|why| why.contains("unknown")), "{line}");
    }
    check("lock -ttl 5 l echo --ttl 6 -- -ttl", "etcdctl lock", &["l", "echo", "-ttl"]);
}

#[test]
fn unambiguous_prefixes_of_command_names_are_accepted() {
    check("ge k", "etcdctl get", &["k"]);
    check("le time 12", "etcdctl lease timetolive", &["12"]);
    check("-d x snap sa f", "etcdctl snapshot save", &["f"]);
}

#[test]
fn a_flag_or_its_value_never_becomes_the_end_of_a_range() {
    for (line, error) in [
        ("get k --decode json", "write --decode=VALUE"),
        ("get k --decode yml", "write --decode=VALUE"),
        ("get --decode JSON k", "write --decode=VALUE"),
        ("get --decode json", "write --decode=VALUE"),
        ("get k --reveal true", "write --reveal=VALUE"),
        ("del /a --prev-kv true", "write --prev-kv=VALUE"),
        ("watch --prev-kv false /a", "write --prev-kv=VALUE"),
        ("del /shop/ \u{2013}prefix", "write --prefix with two hyphens"),
        ("del \u{2011}\u{2011}prefix /shop/", "write --prefix with two hyphens"),
        ("put k v \u{2014}lease=1", "write --lease with two hyphens"),
        ("del /shop/ \u{ff0d}\u{ff0d}prefix", "write --prefix with two hyphens"),
        ("del /shop/ \u{201c}--prefix\u{201d}", "typographic quotes"),
        ("del /shop/ \u{2013}prefx", "the end of the range"),
        ("del /shop/ \u{200b}--prefix", "the end of the range"),
    ] {
        let message = parse(line).err().unwrap_or_default();
        assert!(message.contains(error), "{line}: {message}");
    }

    check("get --decode a b", "etcdctl get", &["a", "b"]);
    check("get a --decode=json b", "etcdctl get", &["a", "b"]);
    check("get --decode -- json", "etcdctl get", &["json"]);
    check("get --prefix true", "etcdctl get", &["true"]);
    check("put k --prev-kv true", "etcdctl put", &["k", "true"]);
    check("put k -- \u{2013}lease", "etcdctl put", &["k", "\u{2013}lease"]);
    check("get \u{2013}a \u{2013}b", "etcdctl get", &["\u{2013}a", "\u{2013}b"]);
    check("lock l echo \u{2013}ttl", "etcdctl lock", &["l", "echo", "\u{2013}ttl"]);
}

#[test]
fn every_unknown_subcommand_fails_and_suggests_the_nearest() {
    let read = |line: String| go_flags::read(&ROOT, &words(&line)).err().map(|it| it.message);
    for parent in ROOT.children.iter().filter(|command| !command.children.is_empty()) {
        let name = parent.name();
        for child in parent.children.iter().map(|child| child.name()) {
            let message = read(format!("{name} {child}x")).unwrap();
            assert!(message.contains(&format!("\t{child}\n")), "{message}");
        }

        assert!(read(format!("{name} -- out.db")).is_some(), "{name}");
        assert_eq!(read(format!("{name} help")), None);
        assert_eq!(read(format!("{name} --help")), None);
    }
}

#[test]
fn parse_errors_match_cobra() {
    for (line, message) in [
        ("zzzzz", "unknown command \"zzzzz\" for \"etcdctl\""),
        ("gte", "unknown command \"gte\" for \"etcdctl\"\n\nDid you mean this?\n\tget\n"),
        (
            "e",
            "unknown command \"e\" for \"etcdctl\"\n\nDid you mean this?\n\tdel\n\telect\n\tendpoint\n\t\
             get\n",
        ),
        ("get --nope", "unknown flag: --nope"),
        ("get -x", "unknown shorthand flag: 'x' in -x"),
        (
            "put k -v",
            "unknown shorthand flag: 'v' in -v (to pass it as an argument, put -- before it)",
        ),
        ("put k --v=1", "unknown flag: --v (to pass it as an argument, put -- before it)"),
        ("get k --prefx", "unknown flag: --prefx (did you mean --prefix?)"),
        ("get --limit", "flag needs an argument: --limit"),
        ("get -w", "flag needs an argument: 'w' in -w"),
        ("get ---x", "bad flag syntax: ---x"),
        (
            "get --limit=x",
            "invalid argument \"x\" for \"--limit\" flag: strconv.ParseInt: parsing \"x\": invalid \
             syntax",
        ),
        (
            "get --dial-timeout=5",
            "invalid argument \"5\" for \"--dial-timeout\" flag: time: missing unit in duration \
             \"5\"",
        ),
    ] {
        assert_eq!(parse(line).err().as_deref(), Some(message), "{line}");
    }
}

#[test]
fn failures_have_etcdctls_codes() {
    let code = |line: &str| run(&words(line)).err().map(|failure| failure.code);
    for (line, expected) in [
        ("nope", 1),
        ("get --nope", 1),
        ("completion", 1),
        ("completion tcsh", 1),
        ("compaction x", 1),
        ("get", 128),
        ("get a --prefix --from-key", 128),
        ("get a --cert=", 128),
        ("get a --cert=/nonexistent --key=/nonexistent", 128),
        ("get a --consistency=x", 4),
        ("get a --sort-by=x", 4),
        ("get a --write-out=x", 4),
        ("get a --max-recv-bytes=1 --max-request-bytes=2", 2),
        ("lease grant x", 128),
        ("member add n", 128),
        ("check perf --load=x", 4),
        ("elect e", 128),
        ("role grant-permission r nope k", 128),
        ("snapshot save", 128),
        ("snapshot save a --endpoints a:1,b:2", 5),
    ] {
        assert_eq!(code(line), Some(expected), "{line}");
    }
    for line in ["version", "options", "help", "help get", "help nope", "lease", "get --help"] {
        assert_eq!(code(line), None, "{line}");
    }
}

#[test]
fn help_has_cobras_shape() {
    let path = parse("endpoint hashkv").unwrap().path.to_vec();
    let expected = "Prints a hash of each endpoint's key-value history, for comparing members\n\n\
        Usage:\n  etcdctl endpoint hashkv [flags]\n\n\
        Examples:\n  etcdctl endpoint hashkv --cluster\n\n\
        Flags:\n  -h, --help      help for hashkv\n      --rev int   \
        highest revision to include in the hash (0 means the latest)\n\n\
        Global Flags:\n      --cluster   \
        use the endpoints of all members in the cluster's member list\n\
        Use \"etcdctl options\" for a list of global command-line options (applies to all \
        commands).\n";
    assert_eq!(usage::help(&path), expected);
}

#[test]
fn every_command_has_a_description_and_a_handler_or_subcommands() {
    fn walk(command: &'static Command, above: &[&'static Command]) {
        let path = [above, &[command]].concat();
        let text = go_flags::path_text(&path);
        assert!(!command.short.is_empty(), "{text} has no description");
        let does_something = command.run.is_some() || command.forward.is_some();
        assert_eq!(does_something, command.children.is_empty(), "{text}");
        assert_eq!(command.group.is_some(), path.len() == 2, "{text} and its heading");
        // Parsing also validates the default values of the flags.
        let parsed = go_flags::parse(path.clone(), &[]).unwrap();
        assert!(!parsed.flags.bool("help"));
        usage::help(&path);
        command.children.iter().for_each(|child| walk(child, &path));
    }
    walk(&ROOT, &[]);
}

#[test]
fn completion_knows_commands_and_values() {
    for (shell, marks) in [
        ("bash", ["timetolive", "--endpoints", "DESCEND"]),
        ("zsh", ["timetolive", "--endpoints", "DESCEND"]),
        ("fish", ["timetolive", "-l endpoints", "DESCEND"]),
        ("powershell", ["timetolive", "--endpoints", "grant-permission"]),
    ] {
        let script = String::from_utf8(go_flags::completion::script(&ROOT, shell)).unwrap();
        for mark in marks {
            assert!(script.contains(mark), "{shell}: {mark}");
        }
    }
}

#[test]
fn every_command_and_flag_has_help() {
    let mut commands = vec![&ROOT];
    while let Some(command) = commands.pop() {
        assert!(command.short.contains(' '), "{}", command.usage);
        for flag in command.flags.iter().chain(command.persistent) {
            assert!(flag.help.contains(' '), "{} --{}", command.name(), flag.name);
        }
        commands.extend(command.children);
    }
}

#[test]
fn get_back_is_another_name_of_restore_keys() {
    for command in ["restore-keys", "get-back"] {
        let line = format!("backup {command} a --at 1m --timeline t");
        let parsed = check(&line, &format!("etcdctl backup {command}"), &["a"]);
        assert_eq!(parsed.flags.text("timeline"), "t");
    }
}

#[test]
fn global_flags_also_have_their_names_in_the_v2_tool_and_in_the_server() {
    for (name, others) in [
        ("endpoints", "--endpoint --peers -C"),
        ("write-out", "--output -o"),
        ("cert", "--cert-file"),
        ("key", "--key-file"),
        ("cacert", "--ca-file --trusted-ca-file"),
        ("user", "--username -u"),
    ] {
        for other in others.split(' ') {
            let parsed = check(&format!("{other}=x get k"), "etcdctl get", &["k"]);
            assert!(parsed.flags.changed(name), "{other}");
        }
    }
}
