//! Tests `etcdctl export` and `etcdctl import` against running members.

use std::{
    fs,
    io::{Read, Write},
};

use cluster::process;

use crate::process::Process;

fn stdout(member: &Process, line: &str) -> String {
    process::stdout_of(&mut member.tool(line)).unwrap()
}

/// Imports from standard input, and returns the exit code and all output.
fn import(member: &Process, flags: &str, file: &str) -> (i32, String) {
    let output = process::run(&mut member.tool(&format!("ctl import - {flags}")), file.as_bytes());
    let output = output.unwrap();
    (output.status.code().unwrap(), process::all_output(&output))
}

#[track_caller]
fn check(member: &Process, flags: &str, file: &str, code: i32, expected: &str) {
    let (found, text) = import(member, flags, file);
    assert!(found == code && text.contains(expected), "{flags}: {found}: {text}");
}

fn revision(member: &Process) -> String {
    stdout(member, "ctl shell -c rev")
}

#[test]
fn a_prefix_is_copied_with_any_bytes_and_a_second_import_writes_nothing() {
    let from = Process::member(&[]);
    let many: String =
        (0..1500).map(|at| format!("- {{key: /a/{at}, value: {at:03}}}\n")).collect();
    let file = format!("keys:\n{many}- {{key: /b, value: outside}}");
    check(&from, "--yes", &file, 0, "Keys changed: 1501");
    let bytes = Vec::from_iter(0..=255);
    process::run(&mut from.tool("ctl put /a/binary"), &bytes).unwrap();

    let to = Process::member(&[]);
    to.check("ctl put /a0 neighbour", 0, "OK");
    for line in
        ["export /a/", "export /a/ -w yaml", "export /a/ -w json", "get /a/ --prefix -w json"]
    {
        to.check("ctl put /a/7 other", 0, "OK");
        to.check("ctl put /a/surplus 1", 0, "OK");
        let file = stdout(&from, &format!("ctl {line}"));
        let flags = if line.starts_with("get") { "--prune --prefix /a/" } else { "--prune" };

        let before = revision(&to);
        check(&to, &format!("{flags} --dry-run"), &file, 0, "~ /a/7\n  - other\n  + 007\n");
        assert_eq!(revision(&to), before);
        check(&to, "--yes", &file, 0, "and 0 to be deleted");
        check(&to, &format!("{flags} --yes --exclude /a/s*"), &file, 0, "and 0 to be deleted");
        check(&to, &format!("{flags} --yes"), &file, 0, "- /a/surplus\n");

        let before = revision(&to);
        check(&to, &format!("{flags} --yes"), &file, 0, "0 keys are to be written and 0 to be");
        assert_eq!(revision(&to), before);
        let all = |member: &Process| member.tool("ctl get /a/ --prefix").output().unwrap().stdout;
        assert!(all(&to) == all(&from));
    }
    assert_eq!(stdout(&to, "ctl get /a0 --from-key"), "/a0\nneighbour\n");
}

#[test]
fn nothing_is_written_for_a_file_that_is_doubtful() {
    let member = Process::member(&[]);
    for key in ["/a/1", "/a/2"] {
        member.check(&format!("ctl put {key} old"), 0, "OK");
    }
    let whole = stdout(&member, "ctl export /a/").replace("old", "new");
    let limited = stdout(&member, "ctl get /a/ --prefix --limit=1 -w json");
    let before = revision(&member);
    for (flags, file, cause) in [
        ("--prune", "", "is empty"),
        ("--prune", &whole[..whole.find("- key: /a/2").unwrap()], "cut short at line 5"),
        ("--prune", &stdout(&member, "ctl export /a/none"), "has no keys"),
        ("--prune --prefix /a/", &limited, "only some keys"),
        ("--prune", "keys: [{key: /a/1, value: new}]", "has no `prefix`"),
        ("--prune --prefix=", &whole, "--prefix is empty"),
        ("--prune --prefix /a", &whole, "covers keys that"),
        ("--prune --exclude /a", &whole, "has no keys"),
        ("--prefix /b/", &whole, "does not have the prefix /b/"),
        ("--brief", &whole.replace("end:", "- key: /a/3\nend:"), "missing field `value` at line 8"),
        ("--brief", &stdout(&member, "ctl get /a/ --prefix --keys-only -w json"), "--keys-only"),
    ] {
        check(&member, &format!("{flags} --yes"), file, 1, cause);
    }
    member.check("ctl export ", 128, "the prefix is empty");
    member.check("ctl snapshot save saved", 0, "");
    member.check("ctl import saved --yes", 1, "it is a snapshot");
    check(&member, "--brief", &whole, 128, "add --yes");

    fs::File::create(member.path("large")).unwrap().set_len((2 << 30) + 1).unwrap();
    member.check("ctl import large --yes", 1, "it exceeds");
    assert_eq!(revision(&member), before);
}

#[test]
fn a_key_that_is_written_during_the_question_is_skipped() {
    let member = Process::member(&[]);
    fs::write(member.path("file"), "keys: [{key: a, value: 1}, {key: b, value: 1}]").unwrap();
    let (mut keyboard, terminal) = process::terminal().unwrap();
    let mut tool = member.tool("ctl import file");
    tool.stdin(terminal).stdout(std::process::Stdio::piped());
    let mut import = process::Process::spawn(tool).unwrap();

    let mut preview = import.take_stdout().unwrap();
    preview.read_exact(&mut [0]).unwrap();
    member.check("ctl put a theirs", 0, "OK");
    keyboard.write_all(b"y\n").unwrap();
    assert_eq!(import.wait_blocking().unwrap().code(), Some(1));
    assert_eq!(stdout(&member, "ctl get a c"), "a\ntheirs\nb\n1\n");
}

#[test]
fn a_leased_key_keeps_its_lease_and_does_not_come_back_unasked() {
    let member = Process::member(&[]);
    let lease = stdout(&member, "ctl lease grant 600").split(' ').nth(1).unwrap().to_owned();
    member.check(&format!("ctl put a old --lease={lease}"), 0, "OK");
    let file = stdout(&member, "ctl export").replace("old", "new");
    check(&member, "--yes", &file, 0, "Keys changed: 1");
    member.check(&format!("ctl lease revoke {lease}"), 0, "revoked");
    check(&member, "--yes", &file, 0, "are left out");
    assert_eq!(stdout(&member, "ctl get a"), "");
    check(&member, "--yes --include-leased", &file, 0, "Keys changed: 1");
}

const ACCOUNTS: &str = "
roles:
- name: app
  permissions:
  - {access: read, key: /a/}
  - {access: readwrite, prefix: /a/}
  - {access: readwrite, prefix: /c/}
- name: root
users:
- {name: cert, roles: [app]}
- {name: root, roles: [root], password_env: ROOT}
- {name: web, roles: [app], password_file: web.txt}
";

#[test]
fn users_and_roles_are_imported_and_root_keeps_its_access() {
    import_accounts(&Process::member(&["--bcrypt-cost=4"]));
}

#[test]
#[ignore = "needs etcd"]
fn users_roles_and_keys_are_imported_into_etcd() {
    let mut member = Process::member(&[]);
    member.terminate();
    let _etcd = member.start_etcd(&["--data-dir=etcd", "--bcrypt-cost=4"]);
    member.check("ctl put ready 1", 0, "OK");
    import_accounts(&member);
}

fn import_accounts(member: &Process) {
    fs::create_dir(member.path("git")).unwrap();
    fs::write(member.path("git/auth.yaml"), ACCOUNTS).unwrap();
    fs::write(member.path("git/web.txt"), "secret\r\n").unwrap();
    member.check("ctl import git/auth.yaml --yes", 1, "ROOT is not set");
    assert_eq!(stdout(member, "ctl role list"), "");
    process::stdout_of(member.tool("ctl import git/auth.yaml --yes").env("ROOT", "r")).unwrap();
    member.check("ctl auth status", 0, "false");

    member.check("ctl auth enable", 0, "");
    member.check("ctl import git/auth.yaml --yes --user root:r", 0, "users and roles: 0");
    let keys = "keys: [{key: /a/1, value: 1}, {key: /c/1, value: 1}]";
    check(member, "--yes --user web:secret", keys, 0, "Keys changed: 2");
    member.check("ctl export /a/ --user web:secret", 0, "Exported 1 key");

    let file = stdout(member, "ctl export --auth --user root:r");
    assert!(!file.contains("password") && !file.contains("$2"), "{file}");
    member.check("ctl snapshot save saved --user root:r", 0, "");
    assert_eq!(stdout(member, "ctl export --auth --from saved --user root"), file);

    let fewer = "roles: [{name: app, permissions: [{access: read, prefix: /a/}, {access: read, key: /a/}]}]\n\
                 users: [{name: web, roles: [app]}]";
    check(member, "--yes --prune --user root:r", fewer, 0, "- user cert\n");
    member.check("ctl put /a/1 2 --user web:secret", 1, "permission denied");
    assert_eq!(stdout(member, "ctl user list --user root:r"), "root\nweb\n");
    check(member, "--yes --prune --user root:r", &file, 0, "+ user cert: no password");
    assert_eq!(stdout(member, "ctl export --auth --user root:r"), file);
}
