//! Tests of valid and invalid command lines. The expected texts are those of etcdutl 3.7.1.

use super::*;

fn run(words: &[&str]) -> Result<String, CommandError> {
    let words: Vec<_> = words.iter().map(|word| word.as_bytes().to_vec()).collect();
    super::output(&words)
}

#[track_caller]
fn output(words: &[&str]) -> String {
    match run(words) {
        Ok(output) => output,
        Err(CommandError::Failed(failure)) => panic!("{failure}"),
        Err(CommandError::Usage(Misused { message, .. })) => panic!("{message}"),
    }
}

/// Returns the error of an invalid command line, followed by the usage.
#[track_caller]
fn usage_error(words: &[&str]) -> String {
    match run(words) {
        Err(CommandError::Usage(Misused { message, usage, .. })) => format!("{message}\n{usage}\n"),
        Err(CommandError::Failed(failure)) => panic!("{failure}"),
        Ok(output) => panic!("{output}"),
    }
}

#[track_caller]
fn failure(words: &[&str]) -> (u8, String) {
    match run(words) {
        Err(CommandError::Failed(failure)) => (failure.code, failure.to_string()),
        Err(CommandError::Usage(Misused { message, .. })) => panic!("{message}"),
        Ok(output) => panic!("{output}"),
    }
}

#[test]
fn version_is_that_of_etcd() {
    let expected = "etcdutl version: 3.7.1\nAPI version: 3.7\n";
    assert_eq!(output(&["version"]), expected);
    // Names may be abbreviated, and unneeded arguments and flags are ignored.
    assert_eq!(output(&["ver", "--timeout", "3s", "more", "-wjson"]), expected);
}

#[test]
fn help_is_that_of_cobra() {
    let hashkv = "\
Usage:
  etcdutl hashkv <filename> [flags]

Flags:
  -h, --help      help for hashkv
      --rev int   maximum revision to hash (default: latest revision)

Global Flags:
      --timeout duration   time to wait to obtain a file lock on db file, 0 to block indefinitely (default 10s)
  -w, --write-out string   set the output format (fields, json, protobuf, simple, table) (default \"simple\")
";
    for words in [&["hashkv", "-h"][..], &["help", "hashkv"], &["-w", "x", "hash", "--help"]] {
        assert_eq!(output(words), hashkv);
    }
    let snapshot = output(&["snapshot"]);
    assert!(snapshot.starts_with("Usage:\n  etcdutl snapshot [command]\n"), "{snapshot}");
    assert_eq!(output(&["sn", "help"]), snapshot);
    let root = output(&[]);
    assert!(root.contains("\n  help        Help about any command\n"), "{root}");
    assert_eq!(output(&["hel"]), root);
}

#[test]
fn invalid_command_lines_get_cobras_errors() {
    let cases: [(&[&str], &str); 14] = [
        (&["hashkv"], "accepts 1 arg(s), received 0"),
        (&["hashkv", "a", "b"], "accepts 1 arg(s), received 2"),
        (
            &["hashkv", "--rev", "x", "f"],
            "invalid argument \"x\" for \"--rev\" flag: strconv.ParseInt: parsing \"x\": invalid syntax",
        ),
        (&["hashkv", "--rev"], "flag needs an argument: --rev"),
        (&["-w"], "flag needs an argument: 'w' in -w"),
        (
            &["version", "--timeout", "3"],
            "invalid argument \"3\" for \"--timeout\" flag: time: missing unit in duration \"3\"",
        ),
        (&["version", "--timeout", "1x"], "time: unknown unit \"x\" in duration \"1x\""),
        (
            &["snapshot", "restore", "--bump-revision", "-5", "f"],
            "invalid argument \"-5\" for \"--bump-revision\" flag: strconv.ParseUint: parsing \"-5\": invalid syntax",
        ),
        (&["migrate", "--force=x"], "strconv.ParseBool: parsing \"x\": invalid syntax"),
        (&["--foo"], "unknown flag: --foo"),
        (&["-x"], "unknown shorthand flag: 'x' in -x"),
        (&["migrate"], "required flag(s) \"data-dir\", \"target-version\" not set"),
        (&["defrag"], "required flag(s) \"data-dir\" not set"),
        (&["completion", "tcsh"], "invalid argument \"tcsh\" for \"etcdutl completion\""),
    ];
    for (words, message) in cases {
        let error = usage_error(words);
        assert!(error.contains(message), "{words:?}: {error}");
        assert!(error.contains("Usage:"), "{words:?}: {error}");
    }
    let message = usage_error(&["h"]);
    assert!(
        message.contains("unknown command \"h\" for") && message.contains("hashkv"),
        "{message}"
    );
}

#[test]
fn failures_have_their_exit_codes() {
    let cases: [(&[&str], u8, &str); 7] = [
        (&["snapshot", "status"], 128, "snapshot status requires exactly one argument"),
        (&["snapshot", "restore"], 128, "snapshot restore requires exactly one argument"),
        (
            &["snapshot", "restore", "f", "--mark-compacted"],
            128,
            "--mark-compacted required if --revision-bump > 0",
        ),
        (&["snapshot", "status", "/no/f"], 1, "stat /no/f: no such file or directory"),
        (&["hashkv", "/no/f"], 1, "stat /no/f: no such file or directory"),
        (
            &["defrag", "--data-dir", "/no"],
            1,
            "Failed to defragment etcd data[/no] (stat /no/member/snap/db: no such file or directory)",
        ),
        (&["hashkv", "/no/f", "-w", "xml"], 4, "unsupported output format"),
    ];
    for (words, code, message) in cases {
        assert_eq!(failure(words), (code, message.to_owned()));
    }
}

#[test]
fn completions_are_scripts_of_their_shell() {
    for (shell, word) in [
        ("bash", "_etcdutl()"),
        ("zsh", "#compdef etcdutl"),
        ("fish", "complete -c etcdutl"),
        ("powershell", "Register-ArgumentCompleter"),
    ] {
        let script = output(&["completion", shell]);
        assert!(script.contains(word) && script.contains("skip-hash-check"), "{shell}");
    }
}

#[test]
fn flags_are_accepted_in_any_position() {
    let dir = tempfile::tempdir().unwrap();
    let data_dir = dir.path().join("d").display().to_string();
    // Each line is parsed, and then fails because the file does not exist.
    for line in [
        "--data-dir DIR snapshot restore /no/f",
        "snapshot --data-dir DIR restore /no/f",
        "snapshot restore --data-dir=DIR /no/f",
        "snapshot restore /no/f --data-dir DIR",
        "--skip-hash-check snapshot restore /no/f --data-dir DIR",
        "snapshot --skip-hash-check restore /no/f --data-dir DIR",
        "--name m --skip-hash-check=true snapshot restore /no/f --data-dir DIR --initial-cluster m=http://localhost:2380",
        "-data-dir DIR snapshot restore /no/f",
        "--data_dir DIR snapshot restore /no/f",
        "--rev 2 hashkv /no/f",
        "hashkv /no/f --rev 2",
        "-w json snapshot status /no/f",
        "snapshot -w json status /no/f --timeout 1s",
        "bbolt keys -f hex /no/f key",
    ] {
        let line = line.replace("DIR", &data_dir);
        let words: Vec<&str> = line.split(' ').collect();
        let message = match run(&words) {
            Err(CommandError::Failed(failure)) => failure.to_string(),
            Err(CommandError::Usage(Misused { message, .. })) => message,
            Ok(output) => output,
        };
        assert!(message.contains("/no/f"), "{line}: {message}");
    }
    assert_eq!(failure(&["--data-dir", "/no", "defrag"]).0, 1);
    assert!(usage_error(&["--data-dri", "/no", "defrag"]).contains("did you mean --data-dir?"));
}

#[test]
fn an_invalid_timeline_is_refused() {
    let dir = tempfile::tempdir().unwrap();
    let from = format!("--from=file://{}", dir.path().display());
    let (_, message) = failure(&["restore", &from, "--dry-run", "--timeline=x"]);
    assert!(message.contains("\"x\" is not a valid timeline name"), "{message}");
}
