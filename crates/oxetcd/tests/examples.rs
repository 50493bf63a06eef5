//! Takes the examples from the help of etcdctl's everyday commands, and runs them in a shell.

use std::{collections::BTreeSet, os::unix::fs::symlink, process::Command};

use cluster::process::{self, PATIENT_ETCDCTL};

use crate::{
    process::{Process, await_text, free_ports, poll},
    reference::{output, subcommands},
};

/// The commands whose help need not have an example. Every other one must be run here.
const EXEMPT: [&str; 12] = [
    "autopilot",
    "backup",
    "check",
    "completion",
    "downgrade",
    "finalize-migration",
    "make-mirror",
    "options",
    "shell",
    "snapshot restore",
    "snapshot status",
    "version",
];

/// The commands that run until they are interrupted.
const ENDLESS: [&str; 3] = ["watch", "lease keep-alive", "elect"];

/// The IDs and addresses in the examples, which a reader replaces too.
const LEASE_ID: &str = "694d77aa9e38260f";
const MEMBER_ID: &str = "8211f1d0f64f3269";
const PEER_ADDRESSES: [&str; 2] = ["10.0.0.2:2380", "10.0.0.3:2380"];
/// One snapshot and one cluster stand in for those that the examples name.
const STAND_INS: [(&str, &str); 4] = [
    ("snapshot.db", "backup.db"),
    ("monday.db", "backup.db"),
    ("tuesday.db", "backup.db"),
    (" --endpoints other:2379", ""),
];

/// Commands that need only what the earlier ones leave behind, and a part of their output.
const STEPS: [(&str, &str); 44] = [
    ("put", "blue"),
    ("snapshot save", "Snapshot saved"),
    ("get", "hello"),
    ("watch", "green"),
    ("txn", "SUCCESS"),
    ("ls", "color"),
    ("tree", "color"),
    ("du", "/app/"),
    ("history", "- blue"),
    ("diff", "+ green"),
    ("export", "Exported"),
    ("import", "0 keys are to be written"),
    ("del", "green"),
    ("compaction", "compacted revision"),
    ("lock", "I hold the lock"),
    ("elect", "host-1"),
    ("endpoint health", "is healthy"),
    ("endpoint status", "IS LEADER"),
    ("endpoint hashkv", "127.0.0.1"),
    ("defrag", "Finished defragmenting"),
    ("alarm list", ""),
    ("alarm disarm", ""),
    ("doctor", "is the leader"),
    ("top", "1 of 1 members"),
    ("quota set", "/tenants/*/"),
    ("quota list", "/tenants/*/"),
    ("quota remove", "Removed"),
    ("role add", "created"),
    ("role grant-permission", "updated"),
    ("role get", "prefix /app/"),
    ("role list", "reader"),
    ("user add", "created"),
    ("user passwd", "Password updated"),
    ("user grant-role", "granted"),
    ("user get", "prefix /app/"),
    ("user list", "alice"),
    ("user revoke-role", "revoked"),
    ("user delete", "deleted"),
    ("role revoke-permission", "revoked"),
    ("role delete", "deleted"),
    ("auth enable", "Authentication Enabled"),
    ("auth status", "Status: true"),
    ("auth disable", "Authentication Disabled"),
    ("member list", "PEER ADDRS"),
];

/// Somebody who tries the examples on a member.
struct Reader {
    member: Process,
    replacements: Vec<(&'static str, String)>,
    tried: BTreeSet<String>,
}

impl Reader {
    /// Returns the example in the help of a command.
    fn example(&self, command: &str) -> String {
        let help = output(&format!("etcdctl {command} --help"), None);
        let example = help.split("\n\n").find_map(|it| it.strip_prefix("Examples:\n"));
        let mut example = example.unwrap_or_else(|| panic!("{command} has no example")).to_owned();
        assert!(example.contains(&format!("etcdctl {command}")), "{command}: {example}");

        for (printed, real) in self.replacements.iter().rev() {
            example = example.replace(*printed, real);
        }
        example
    }

    fn shell(&self, script: &str) -> Command {
        let path = format!("{}:/usr/bin:/bin", self.member.dir.path().display());
        let mut shell = process::command("sh");
        shell.args(["-ec", script]).current_dir(&self.member.dir).envs(PATIENT_ETCDCTL);
        shell.env("PATH", path).env("ETCDCTL_ENDPOINTS", self.member.address());
        shell
    }

    /// Runs an example to its end, and answers its questions for a password.
    fn attempt(&self, command: &str, expected: &str) -> Result<String, String> {
        let example = self.example(command);
        let output = process::run(&mut self.shell(&example), b"secret\nsecret\n").unwrap();
        let text = process::all_output(&output);

        // The doctor warns, with the code 10, if the machine's disk is slow or nearly full.
        let has_warned = command == "doctor" && output.status.code() == Some(10);
        if has_warned || (output.status.success() && text.contains(expected)) {
            return Ok(text);
        }
        Err(format!("{example}\n{}: {text}", output.status))
    }

    /// Runs an example, checks that it prints `expected`, and returns its output.
    fn run(&mut self, command: &str, expected: &str) -> String {
        self.tried.insert(command.to_owned());
        if !ENDLESS.contains(&command) {
            return self.attempt(command, expected).unwrap_or_else(|error| panic!("{error}"));
        }

        let example = self.example(command);
        assert_eq!(example.lines().count(), 1, "only the first line would run: {example}");
        let log = self.member.path(command);
        let shell = self.shell(&format!("exec {example}"));
        let _running = process::Process::start(shell, &log).unwrap();
        await_text(|| process::read_log(&log), |text| text.contains(expected))
    }

    /// Like [`Reader::run`], for a command that is refused until the members are ready for it.
    fn retry(&mut self, command: &str, expected: &str) -> String {
        self.tried.insert(command.to_owned());
        poll(|| self.attempt(command, expected))
    }

    /// Uses the ID in an output such as `lease ID granted` in place of `printed` from now on.
    fn note_id(&mut self, printed: &'static str, text: &str) {
        self.replacements.push((printed, text.split_whitespace().nth(1).unwrap().to_owned()));
    }

    fn try_leases(&mut self) {
        let granted = self.run("lease grant", "granted");
        self.note_id(LEASE_ID, &granted);
        self.run("lease list", "found");
        self.run("lease timetolive", "attached keys");
        self.run("lease keep-alive", "keepalived");
        self.run("lease revoke", "revoked");
    }

    fn try_members(&mut self) {
        let addresses = free_ports::<2>().map(|port| format!("127.0.0.1:{port}"));
        self.replacements.extend(PEER_ADDRESSES.into_iter().zip(addresses.clone()));
        let added = self.retry("member add", "added as learner");
        self.note_id(MEMBER_ID, &added);
        self.retry("member remove", "removed");

        let added = self.retry("member add", "added as learner");
        self.note_id(MEMBER_ID, &added);
        self.retry("member update", "updated");

        let cluster = added.lines().find_map(|it| it.strip_prefix("ETCD_INITIAL_CLUSTER="));
        let cluster = cluster.unwrap().trim_matches('"').replace(&addresses[0], &addresses[1]);
        let _learner = start_learner(&cluster, &addresses[1]);
        self.retry("member promote", "promoted");
        self.retry("move-leader", "Leadership transferred");
    }
}

fn start_learner(cluster: &str, peer_address: &str) -> Process {
    let arguments = vec![
        "--name=m2".to_owned(),
        "--initial-cluster-state=existing".to_owned(),
        "--unsafe-no-fsync".to_owned(),
        "--listen-client-urls=http://127.0.0.1:{0}".to_owned(),
        "--advertise-client-urls=http://127.0.0.1:{0}".to_owned(),
        format!("--listen-peer-urls=http://{peer_address}"),
        format!("--initial-advertise-peer-urls=http://{peer_address}"),
        format!("--initial-cluster={cluster}"),
    ];
    Process::start(arguments, "ready to serve client requests")
}

/// Returns the commands under `parent` that have no subcommands and are not exempt.
fn everyday_commands(parent: &str) -> BTreeSet<String> {
    let help = output(&format!("{} --help", format!("etcdctl {parent}").trim_end()), None);
    let names = subcommands(&help);
    if names.is_empty() {
        return BTreeSet::from([parent.to_owned()]);
    }

    let commands = names.iter().map(|name| format!("{parent} {name}").trim_start().to_owned());
    let everyday = commands.filter(|command| !EXEMPT.contains(&command.as_str()));
    everyday.flat_map(|command| everyday_commands(&command)).collect()
}

#[test]
fn the_help_of_every_everyday_command_has_an_example_that_works() {
    let member = Process::member(&["--bcrypt-cost=4", "--unsafe-no-fsync"]);
    symlink(env!("CARGO_BIN_EXE_oxetcd"), member.path("etcdctl")).unwrap();
    let replacements = STAND_INS.map(|(printed, real)| (printed, real.to_owned())).into();
    let mut reader = Reader { member, replacements, tried: BTreeSet::new() };

    for (command, expected) in STEPS {
        reader.run(command, expected);
    }
    reader.try_leases();
    reader.try_members();

    assert_eq!(reader.tried, everyday_commands(""));
}
