//! The binary called as `sh`, with no other program in its `PATH`.

use std::{
    fs::File,
    io::{Read, Write},
    os::{fd::FromRawFd, unix::process::CommandExt},
    path::Path,
    process::{Command, Stdio},
    ptr::null_mut,
};

use crate::process::Process;

fn sh(folder: &Path) -> Command {
    let mut command = Command::new(env!("CARGO_BIN_EXE_oxetcd"));
    command.arg0("/bin/sh").env_clear().env("PATH", folder).current_dir(folder);
    command
}

/// Runs a line: output, errors and exit code.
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
        "echo a >f; ./f; echo $?; no-such-program",
        "echo 'a",
    ] {
        let folders = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let mut system = Command::new("/bin/sh");
        system.env_clear().env("PATH", "/usr/bin:/bin").current_dir(&folders[0]);
        let (theirs, ours) = (run(system, line), run(sh(folders[1].path()), line));
        assert_eq!((ours.0, ours.2), (theirs.0, theirs.2), "{line}\n{}", ours.1);
    }
}

#[test]
fn missing_syntax_is_named_and_nothing_runs() {
    let folder = tempfile::tempdir().unwrap();
    for (line, named) in [
        ("for a in b; do echo; done", "`for`"),
        ("sleep 1 &", "background jobs"),
        ("cat <<E", "here-documents"),
        ("(echo)", "subshells"),
        ("echo $((1))", "arithmetic"),
        ("echo ${A%b}", "forms of ${...}"),
    ] {
        let (output, errors, code) = run(sh(folder.path()), &format!("echo first\n{line}"));
        assert_eq!((output.as_str(), code), ("", 2), "{line}");
        assert!(errors.contains(&format!("has no {named}")), "{errors}");
    }
}

#[test]
fn the_last_program_of_a_script_becomes_the_process() {
    let folder = tempfile::tempdir().unwrap();
    let mut sh = sh(folder.path());
    sh.args(["-uo", "pipefail"]).stdin(Stdio::piped()).stdout(Stdio::piped());
    let mut child = sh.spawn().unwrap();
    child.stdin.take().unwrap().write_all(b"false | true || sh -c 'echo $$'\n").unwrap();
    let id = format!("{}\n", child.id());
    assert_eq!(child.wait_with_output().unwrap().stdout, id.as_bytes());
}

#[test]
fn a_terminal_gets_the_keys_once_the_variables_are_right() {
    let member = Process::member(&[]);
    let (mut outer, mut inner) = (0, 0);
    // SAFETY: the call fills in two new descriptors, each of which gets one owner.
    let (mut terminal, input) = unsafe {
        assert_eq!(libc::openpty(&mut outer, &mut inner, null_mut(), null_mut(), null_mut()), 0);
        (File::from_raw_fd(outer), File::from_raw_fd(inner))
    };
    let mut sh = sh(member.dir.path());
    sh.env("TERM", "dumb").env("ETCDCTL_ENDPOINTS", member.address()).env("ETCDCTL_CERT", "none");
    let mut child = sh.stdin(input).stdout(Stdio::piped()).spawn().unwrap();
    let lines =
        "unset ETCDCTL_CERT\nETCDCTL_API=3 etcdctl put \\\n/a/b stored\ncd /a\ncat b\nexit 7\n";
    terminal.write_all(lines.as_bytes()).unwrap();
    let mut output = String::new();
    child.stdout.take().unwrap().read_to_string(&mut output).unwrap();
    assert_eq!(child.wait().unwrap().code(), Some(7));
    assert!(output.contains("No keys yet") && output.contains("etcd /a/> stored"), "{output}");
}
