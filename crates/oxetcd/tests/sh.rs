//! The binary called as `sh`, with no other program in its `PATH`.

use std::{
    io::{Read, Write},
    os::unix::process::CommandExt,
    path::Path,
    process::{Command, Stdio},
};

use cluster::process::PATIENT_ETCDCTL;

use crate::process::{Process, oxetcd};

fn sh(directory: &Path) -> Command {
    let mut command = oxetcd();
    command.arg0("/bin/sh").env_clear().env("PATH", directory).current_dir(directory);
    command.envs(PATIENT_ETCDCTL);
    command
}

/// Runs a command line, and returns its standard output, standard error and exit code.
fn run(mut sh: Command, line: &str) -> (String, String, i32) {
    let output = sh.args(["-c", line, "name", "one", "t w o"]).output().unwrap();
    let text = |bytes| String::from_utf8(bytes).unwrap();
    (text(output.stdout), text(output.stderr), output.status.code().unwrap())
}

#[test]
fn lines_of_tutorials_run() {
    let member = Process::member(&[]);
    let line = "ETCDCTL_API=3 etcdctl --endpoints=$AT put /a 'b c' && export ETCDCTL_ENDPOINTS=$AT
        etcdctl get /a --print-value-only | etcdctl put /copy; etcdctl get / \\
          --prefix --keys-only | grep -v '^$' | wc -l
        etcdctl snapshot save s.db >log 2>&1 && etcdutl snapshot status s.db -w json | grep -o 'totalKey.:2'
        etcdctl get";
    let mut sh = sh(member.dir.path());
    sh.env("AT", member.address());
    let (output, errors, code) = run(sh, line);
    assert_eq!((output.as_str(), code), ("OK\nOK\n2\ntotalKey\":2\n", 128), "{errors}");
}

#[test]
fn output_and_exit_code_are_those_of_the_shell_of_the_system() {
    for line in [
        r#"A='x  y'; echo $A "$A" '$A' \$A "\$A" a${A}b "" ${B:-"d  e"} "${B:-}" $ a#b # no"#,
        r#"echo $0 $# $2; sh -c 'echo $# "$2"' x "$@" $none "$none""#,
        "A=1; env | grep ^A=; A=2 B=$A env | grep ^B=; echo $A; export A; env | grep ^A=",
        "A='1 2'; export B=\"$A\" C=3; unset C; env D=4 sh -c 'echo $B$C$D'",
        "false && echo a || echo b; true || echo c && echo d; false; echo $?",
        "set -e; false && echo a; false | true; echo b; false; echo c",
        "A=$(echo a; echo; exit 3); echo $? \"$A\" \"$(echo \"$(echo ')')\")\"",
        "echo a >f; echo b >>f; cat <f; cat none 2>&1 >g | wc -l; ls; echo c >&2",
        "exit 3 | cat; cd / | cat; ls; cd / && pwd; exec echo -n a; echo b",
        "echo 'a+b\nAab\nc|d' >f; grep a+b f; grep -iE '^a+b' f; grep -c 'c\\|A' f; grep -w b f",
        "echo 'r:12,x' | grep -o '[[:digit:]]*'; echo ab | grep -qF a.",
        "echo '1\n2\n3' >f; head -2 f; tail -n 1 f; tail -n +2 f; head -n0 f; wc -c f",
        "no-such-program",
        r#"echo '{"revision":42,"x":1}' | egrep -o '"revision":[0-9]*' | egrep -o '[0-9].*'"#,
        "echo 'ab\ncd\nef' | egrep -v '^(a|c).+'; echo a | egrep -q 'b|c'",
        "hostname; hostname -s; true --any; false -x; echo $?; echo - -n; echo -x",
        "echo a | echo $(cat) b | cat; A=$(cat none) 2>/dev/null || echo failed",
        "echo a >f; PATH=/usr/bin:/bin; sort f",
        "export PATH=/usr/bin:/bin; echo a | sort",
        "echo a | env PATH=/usr/bin:/bin sort",
        "echo 'a",
    ] {
        compare_with_system(line);
    }
}

#[track_caller]
fn compare_with_system(line: &str) {
    let directories = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let mut system = Command::new("/bin/sh");
    system.env_clear().env("PATH", "/usr/bin:/bin").current_dir(&directories[0]);
    let theirs = run(system, line);
    let ours = run(sh(directories[1].path()), line);
    assert_eq!((ours.0, ours.2), (theirs.0, theirs.2), "{line}\n{}", ours.1);
}

#[test]
fn test_agrees_with_the_system_shell() {
    let mut conditions = ["", "''", "a", "-n", "-z ''", "-z a", "-n ''", "-n a", "-n = -n"]
        .map(String::from)
        .to_vec();
    for operator in ["-e", "-f", "-d", "-s", "-r", "-w", "-x", "-L", "-S"] {
        let paths = ["full", "empty", ".", "none", "''", "/proc/self"];
        // The size of a directory depends on the file system.
        let paths = paths.iter().filter(|path| (operator, **path) != ("-s", "."));
        conditions.extend(paths.map(|path| format!("{operator} {path}")));
    }
    for operator in ["=", "!=", "-eq", "-ne", "-lt", "-le", "-gt", "-ge"] {
        conditions
            .extend(["9", "010", "10", "11", "-1"].map(|left| format!("{left} {operator} 10")));
    }
    let mut script = String::from("echo a >full; : >empty; [ ! = a ]; echo $?\n");
    for condition in conditions {
        script +=
            &format!("[ {condition} ]; A=$?; test ! {condition}; echo is {condition} $A $?\n");
    }
    compare_with_system(&script);
}

#[test]
fn date_agrees_with_the_system() {
    let all = "'+%a %A %b %B %C %d %D %e %F %g %G %h %H %I %j %m %M%n%p %R %s %S%t%T %u %U %V %w %W \
               %y %Y %z %:z %Z %N %% text'";
    for zone in ["UTC", "EST5EDT,M3.2.0,M11.1.0", "IST-5:30"] {
        let mut script = format!("export TZ={zone}\n");
        for time in [0, 951_826_154, 1_735_689_599, 1_783_000_000] {
            for arguments in ["", "-u", "-I", "-Iseconds", "-u -Iseconds", "+", all] {
                script += &format!("date -d @{time} {arguments}\n");
            }
        }
        compare_with_system(&script);
    }
    let directory = tempfile::tempdir().unwrap();
    let now = || std::time::UNIX_EPOCH.elapsed().unwrap().as_secs();
    let before = now();
    let (output, ..) = run(sh(directory.path()), "date +%s");
    let after = now();
    assert!((before..=after).contains(&output.trim().parse().unwrap()), "{output}");
}

#[test]
fn date_warns_of_a_zone_that_it_does_not_find() {
    let directory = tempfile::tempdir().unwrap();
    for (zone, warns) in [("No/Such_Zone", true), ("UTC", false)] {
        let (output, errors, code) = run(sh(directory.path()), &format!("TZ={zone} date +%Z"));
        assert_eq!((&*output, errors.contains("not found"), code), ("UTC\n", warns, 0), "{errors}");
    }
}

/// Commands that cannot run here, each with a part of its error message.
const UNAVAILABLE: &[(&str, &str)] = &[
    ("jq .", "jq: not found"),
    (". ./envfile", ".: not found"),
    ("env A=1 jq", "jq: not found"),
    ("command jq", "jq: not found"),
    ("command -v jq", "command -v is not supported"),
    ("cd -", "cd - is not supported"),
    ("date -d yesterday", "unsupported date"),
    ("date +%F-%Q", "unsupported format"),
    ("echo -ne a", "unknown flag"),
    ("egrep -A1 a", "unknown shorthand flag"),
    ("grep -2 a", "unknown flag"),
    ("grep a b c", "at most one file"),
    ("head -c 1", "unknown shorthand flag"),
    ("hostname -i", "unknown shorthand flag"),
    ("sleep 1m", "invalid number of seconds"),
    ("test a -nt b", "unsupported operator"),
    ("test a -gt 1", "invalid integer"),
    ("test -e /etc/*", "not expanded"),
    ("[ -d . -a -d . ]", "too many arguments"),
    ("[ -d .", "closing ]"),
];

/// Places in which a failed command could pass for a false condition or for empty output.
const PLACES: &[&str] = &[
    "CMD",
    "CMD >kept 2>/dev/null",
    "CMD && echo yes || echo no",
    "false || CMD",
    "echo a$(CMD) >kept",
    "A=$(echo \"$(CMD)\")",
    "echo ${A:-$(CMD)}",
    "echo a >$(CMD)kept",
    "CMD | cat >kept",
    "echo $(CMD | cat) | cat >kept",
    "true | CMD",
];

#[test]
fn an_unavailable_command_is_refused_before_anything_runs() {
    let directory = tempfile::tempdir().unwrap();
    for (command, message) in UNAVAILABLE {
        for place in PLACES {
            let line = format!("echo first; {}; echo last", place.replace("CMD", command));
            let (output, errors, code) = run(sh(directory.path()), &line);
            assert_eq!((output.as_str(), code), ("", 127), "{line}");
            assert!(errors.contains(message) && errors.contains("nothing was run"), "{errors}");
        }
    }
}

#[test]
fn an_unavailable_command_from_a_variable_stops_the_script() {
    let directory = tempfile::tempdir().unwrap();
    let kept = directory.path().join("kept");
    std::fs::write(&kept, "backup").unwrap();
    let more = [("./none", "not found"), (r"grep \d", "unsupported pattern")];
    for (command, message) in UNAVAILABLE.iter().chain(&more) {
        for place in PLACES {
            let line =
                format!("C='{command}'; echo first; {}; echo last", place.replace("CMD", "$C"));
            let (output, errors, code) = run(sh(directory.path()), &line);
            assert_eq!((output.as_str(), code), ("first\n", 127), "{line}");
            assert!(errors.contains(message), "{line}: {errors}");
            assert_eq!(std::fs::read(&kept).unwrap(), b"backup", "{line}");
        }
    }
}

#[test]
fn failures_that_show_only_at_run_time_stop_the_script() {
    let directory = tempfile::tempdir().unwrap();
    // Another process writes the script: a descriptor inherited from this one would make it "busy".
    run(sh(directory.path()), "echo '#!/no/such/bash' >script");
    let executable = std::os::unix::fs::PermissionsExt::from_mode(0o755);
    std::fs::set_permissions(directory.path().join("script"), executable).unwrap();
    run(sh(directory.path()), "echo 'echo a' >not-executable");
    for (command, exit) in [
        ("./script", 127),
        ("sh -c jq", 127),
        ("./not-executable", 126),
        ("/bin/sh -c no-such-program", 127),
        ("set -f", 2),
        ("echo >&3", 2),
    ] {
        let (output, errors, code) =
            run(sh(directory.path()), &format!("echo $({command}); echo last"));
        assert_eq!((output.as_str(), code), ("", exit), "{command}: {errors}");
    }
}

#[test]
fn a_missing_program_after_a_pipe_fails_the_key_shell() {
    let member = Process::member(&[]);
    let mut sh = sh(member.dir.path());
    std::os::unix::fs::symlink(env!("CARGO_BIN_EXE_oxetcd"), member.dir.path().join("sh")).unwrap();
    sh.env("ETCDCTL_ENDPOINTS", member.address());
    let (output, errors, code) = run(sh, "etcdctl shell -c 'pwd | jq; put a b'");
    assert_eq!((output.as_str(), code), ("", 127), "{errors}");
}

#[test]
fn missing_syntax_is_named_and_nothing_runs() {
    let directory = tempfile::tempdir().unwrap();
    for (line, named) in [
        ("for a in b; do echo; done", "`for`"),
        ("sleep 1 &", "background jobs"),
        ("cat <<E", "here-documents"),
        ("(echo)", "subshells"),
        ("echo $((1))", "arithmetic"),
        ("echo ${A%b}", "forms of ${...}"),
    ] {
        let (output, errors, code) = run(sh(directory.path()), &format!("echo first\n{line}"));
        assert_eq!((output.as_str(), code), ("", 2), "{line}");
        assert!(errors.contains(&format!("does not support {named}")), "{errors}");
    }
}

#[test]
fn the_last_program_of_a_script_becomes_the_process() {
    let directory = tempfile::tempdir().unwrap();
    let mut sh = sh(directory.path());
    sh.args(["-uo", "pipefail"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = sh.spawn().unwrap();
    child.stdin.take().unwrap().write_all(b"false | true || sh -c 'echo $$'\n").unwrap();
    let id = format!("{}\n", child.id());
    assert_eq!(child.wait_with_output().unwrap().stdout, id.as_bytes());
}

#[test]
fn a_terminal_gets_the_keys_once_the_variables_are_right() {
    let member = Process::member(&[]);
    let (mut terminal, input) = cluster::process::terminal().unwrap();
    let mut sh = sh(member.dir.path());
    sh.env("TERM", "dumb").env("ETCDCTL_ENDPOINTS", member.address()).env("ETCDCTL_CERT", "none");
    let mut child = sh.stdin(input).stdout(Stdio::piped()).spawn().unwrap();
    let lines =
        "unset ETCDCTL_CERT\nETCDCTL_API=3 etcdctl put \\\n/a/b stored\ncd /a\ncat b\nexit 7\n";
    terminal.write_all(lines.as_bytes()).unwrap();
    let mut output = String::new();
    child.stdout.take().unwrap().read_to_string(&mut output).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(7));
    assert!(output.contains("Not connected") && output.contains("etcd /a/> stored"), "{output}");
}
