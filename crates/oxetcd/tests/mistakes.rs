//! Tests that each common mistake gets one line with its cause and what to change, and that no
//! command waits in silence forever.

mod peers;
mod present;
mod scene;
mod scripts;

use crate::process::{Process, await_text, poll};
use End::{Exits, Fails, Runs};
use scene::{Scene, in_parallel};

#[derive(Clone, Copy, PartialEq)]
enum End {
    /// The exit code, and the text of etcd's `Error:` line, which must be the last line.
    Fails(i32, &'static str),
    Exits(i32),
    Runs,
}

const LATE: End = Fails(1, "context deadline exceeded");

/// A command line in the notation of [`Scene::start`], how it ends, its cause and its remedy.
type Mistake = (&'static str, End, &'static str, &'static str);

#[rustfmt::skip]
const MISTAKES: [Mistake; 33] = [
    // Command lines
    ("ctl @plain get k --prefx", Exits(1), "unknown flag", "did you mean --prefix?"),
    ("ctl @plain set k v", Exits(1), "v2 API", "use `etcdctl put`"),
    ("ctl @plain member remove default", Fails(128, "bad member ID"),
        "not its name", "etcdctl member list"),
    ("@server --data-dri=d", Exits(2), "not defined", "did you mean --data-dir?"),
    ("@server --listen-client-urls=@url", Exits(1), "is required", "--advertise-client-urls"),
    ("@server --listen-client-urls=127.0.0.1:0", Exits(2), "invalid value", "such as http://"),
    ("ETCD_NAME=a @server @http --name=b", Exits(1), "conflicting", "unset ETCD_NAME"),

    // Starting and restoring a member
    ("@server @https", Exits(1), "must be provided", "http:// in --listen-client-urls"),
    ("@server @https --cert-file=old.crt --key-file=old.key", Runs,
        "has expired", "replace the file"),
    ("@server @https --cert-file=none --key-file=good.key", Exits(1),
        "open none: no such file", "correct the flag"),
    ("@server @https --cert-file=good.crt --key-file=old.key", Exits(1),
        "does not match", "set --key-file"),
    ("@server @http --listen-client-urls=@used-url", Exits(1), "already in use", "another port"),
    ("@server @http --data-dir=@used-dir", Exits(1), "in use by another", "its own --data-dir"),
    ("@server @http --data-dir=unreadable", Exits(1), "permission denied", "set --data-dir"),
    ("@server @http --name=other", Exits(1), "couldn't find local name", "set --name"),
    ("utl snapshot restore saved.db --data-dir=@used-dir", Fails(1, "data-dir"),
        "not empty", "move that directory aside"),

    // Requests
    ("ctl @plain put k @large", Fails(1, "etcdserver: request is too large"),
        "exceeds", "--max-request-bytes"),
    ("ctl @plain get k --rev=1", Fails(1, "etcdserver: mvcc: required revision has been"),
        "a compaction", "later revision"),
    ("ctl @full put k v", Fails(1, "etcdserver: mvcc: database space exceeded"),
        "is full", "etcdctl doctor"),
    ("ctl @plain auth enable", Fails(1, "etcdserver: root user does not exist"),
        "needs a user", "etcdctl user add root"),
    ("ctl @auth get k", Fails(1, "etcdserver: user name is empty"), "no user", "--user"),
    ("ctl @auth get k --user=root:no", Fails(2, "etcdserver: authentication failed"),
        "another password", "--password"),
    ("ctl @auth get k --user=guest:g", Fails(1, "etcdserver: permission denied"),
        "no role", "grant-permission"),

    // Connections
    ("ctl @closed get k", LATE, "connection refused", "start the member"),
    ("ctl @tls get k", LATE, "requires TLS", "use https://"),
    ("ctl @plain get k --cacert=ca.crt", LATE, "does not use TLS", "use http://"),
    ("ctl @peer get k", LATE, "peer port", "use the client port"),
    ("ctl @tls get k --insecure-transport=false", LATE, "does not trust", "set --cacert"),
    ("ctl @tls get k --cacert=other-ca.crt", LATE, "does not trust", "set --cacert"),
    ("ctl @tls get k --cacert=ca.crt", LATE, "requires a client certificate", "set --cert"),
    ("ctl @tls get k --cacert=ca.crt --cert=old.crt --key=old.key", LATE, "expired", "renew"),
    ("ctl @tls get k --cacert=ca.crt --cert=foreign.crt --key=foreign.key", LATE,
        "the CA of the client certificate", "--trusted-ca-file"),
    ("ctl @survivor get k", LATE, "no leader", "start a majority"),
];

/// The same causes in other commands.
#[rustfmt::skip]
const VARIANTS: &[Mistake] = &[
    ("ctl @plain backup out.db", Exits(1), "to a file", "snapshot save"),
    ("ctl @plain backup", Exits(1), "to a file", "snapshot save"),
    ("ctl @plain member remove 10276657743932975437", Fails(128, "bad member ID"),
        "is decimal", "--hex"),
    ("ctl @plain move-leader 1.0276657743932975e+19", Exits(128), "is decimal", "--hex"),
    ("ctl @auth get k --user=root:", Fails(1, "etcdserver: user name is empty"),
        "the password is empty", "give both"),
    ("ctl @plain rm k", Exits(1), "v2 API", "use `etcdctl del`"),
    ("ctl @plain user remove guest", Exits(1), "v2 API", "use `etcdctl user delete`"),
    ("ETCDCTL_API=2 ctl -C=@used-url set k v", Fails(4, " client: response is invalid json"),
        "does not serve the v2 API", "--enable-v2"),
    ("ETCDCTL_API=2 ctl -C=@used-url member list", Exits(1),
        "does not serve the v2 API", "--enable-v2"),
    ("ETCDCTL_API=2 ctl -C=@used-url user list", Exits(1),
        "does not serve the v2 API", "--enable-v2"),
    ("ETCDCTL_API=2 ctl -C=@used-url cluster-health", Exits(4),
        "does not serve the v2 API", "--enable-v2"),
    ("ETCDCTL_API=2 ctl -C=@used-url put k v", Exits(3), "v3 API", "unset ETCDCTL_API"),
    ("ETCDCTL_USER=guest:g ctl @auth get k --user=root:r", Exits(1),
        "ETCDCTL_USER is set", "unset the variable"),
    ("ETCDCTL_USER=guest:g ctl @auth get k", Fails(1, "etcdserver: permission denied"),
        "no role", "ETCDCTL_USER is set, so change it instead of adding --user"),
    ("ETCDCTL_CACERT=other-ca.crt ctl @tls get k", LATE, "does not trust", "ETCDCTL_CACERT is set"),
    ("ctl @tls get k --cacert=/dev/null", LATE, "no certificate in PEM", "-inform der"),
    ("HTTPS_PROXY=@url ctl --endpoints=etcd.invalid:2379 get k", LATE,
        "through the proxy", "NO_PROXY"),
    ("server get k", Exits(1), "this is the server", "etcdctl"),
    ("@server @http --auth-token=jwt", Exits(1), "invalid auth options", "sign-method=RS256"),
    ("ctl @plain doctr", Exits(1), "", "\tdoctor"),
    ("ctl @plain member delete 1", Exits(1), "", "\tremove"),
    ("utl snapshot save out.db", Exits(1), "unknown command", "etcdutl snapshot"),
    ("grpc-proxy strat", Exits(1), "unknown command", "did you mean start?"),
    ("ctl @plain member promote 1", Fails(1, "etcdserver: member not found"),
        "no member", "member list"),
    ("ctl @tls get k --cacert=none", Fails(128, "open none"), "--cacert", "correct its path"),
    ("ctl @tls get k --cert=good.crt --key=old.key", Fails(128, "tls: private key"),
        "another certificate", "matching pair"),
    ("ctl @tls get k --user=u:p", Fails(2, "context deadline"), "requires TLS", "https://"),
    ("ctl @tls endpoint health", Fails(1, "unhealthy cluster"), "requires TLS", "https://"),
    ("ctl @tls endpoint status", Exits(1), "requires TLS", "https://"),
    ("ctl @tls top", Exits(2), "requires TLS", "https://"),
    ("ctl @tls shell / -c ls", Exits(1), "requires TLS", "https://"),
    ("ctl @tls doctor", Exits(2), "requires TLS", "https://"),
    ("ctl @expired doctor --cacert=ca.crt", Exits(20), "has expired", "renew"),
    ("ctl @survivor doctor --user=root:r", Exits(20), "has no leader", "quorum is lost"),
    ("ctl @survivor doctor --user=root:r", Exits(20), "Start a majority", "reach each other"),
    ("ctl @closed user list", LATE, "refused", "start"),
    ("ctl @closed role list", LATE, "refused", "start"),
    ("ctl @closed lease list", Fails(2, "context deadline"), "refused", "start"),
    ("ctl @closed lease timetolive 1", Fails(2, "context deadline"), "refused", "start"),
    ("ctl @closed lease keep-alive 1", Fails(2, "failed to renew"), "refused", "start"),
    ("ctl @closed snapshot save s.db", Exits(5), "refused", "start"),
    ("ETCDCTL_DIAL_TIMEOUT=10ms ctl @closed watch k", Runs, "refused", "start"),
    ("ETCDCTL_DIAL_TIMEOUT=10ms ctl @closed lock k", Runs, "refused", "start"),
    ("ETCDCTL_DIAL_TIMEOUT=10ms ctl @closed elect k v", Runs, "refused", "start"),
    ("utl resize @grown", Fails(1, "cannot admit new"), "--auto-membership", "member add"),
];

#[test]
fn each_mistake_gets_its_cause_and_its_remedy() {
    let scene = Scene::new();
    // The timeouts are short, so a busy machine may need another attempt.
    in_parallel(&[&MISTAKES, VARIANTS].concat(), |mistake| poll(|| check(&scene, mistake)));
}

fn check(scene: &Scene, &(line, end, cause, remedy): &Mistake) -> Result<(), String> {
    let explains = |text: &str| text.lines().any(|it| it.contains(cause) && it.contains(remedy));
    let (mut process, output) = scene.start(line);
    let code = poll(|| match process.status().unwrap() {
        Some(status) => Ok(status.code()),
        None if end == Runs && (explains(&output()) || output().contains("Hint: ")) => Ok(None),
        None => Err(format!("{line} is still running:\n{}", output())),
    });

    let text = output();
    let last = text.lines().last().unwrap_or_default();
    let ends_well = match end {
        Fails(expected, error) => {
            code == Some(expected) && last.starts_with(&format!("Error: {error}"))
        }
        Exits(expected) => code == Some(expected),
        Runs => code.is_none(),
    };
    match ends_well && explains(&text) && text.matches("Hint: ").count() <= 1 {
        true => Ok(()),
        false => Err(format!("{line} ended with {code:?}:\n{text}")),
    }
}

#[test]
fn a_missing_key_of_the_v2_api_is_not_taken_for_a_missing_api() {
    let member = Process::member(&["--enable-v2"]);
    let mut get = member.tool(&format!("ctl --endpoints=http://{} get none", member.address()));
    let stderr = get.env("ETCDCTL_API", "2").output().unwrap().stderr;
    assert!(stderr.starts_with(b"Error:  100: Key not found"), "{}", stderr.escape_ascii());
}

#[test]
fn a_command_without_a_timeout_explains_its_wait_and_outlasts_it() {
    let mut member = Process::member(&[]);
    member.kill();
    let timeouts = "--dial-timeout=10ms --command-timeout=0";
    let line = format!("ctl user list {timeouts} --endpoints={}", member.address());
    let mut tool = Process::start(line.split(' ').map(str::to_owned).collect(), "Hint: ");

    member.restart();
    assert!(tool.wait().success(), "{}", tool.log());
}

#[test]
fn a_command_that_outlives_its_lock_is_reported() {
    let mut member = Process::member(&[]);
    let line = format!("ctl lock l --ttl=1 --endpoints={} -- sh -c", member.address());
    let script = "echo held; while kill -0 $PPID; do sleep 0.2; done";
    let tool = Process::start(line.split(' ').chain([script]).map(str::to_owned).collect(), "held");

    member.kill();
    tool.wait_for("may be running without the lock");
}

#[test]
fn a_member_that_has_lost_its_data_is_told_how_to_rejoin() {
    let [other, mut member] = Process::pair();
    other.check("ctl put k v", 0, "OK");
    member.respawn(&["--data-dir=empty"]);

    let log = await_text(|| member.log(), |log| log.contains("etcdctl member remove"));
    assert!(log.contains("has already been bootstrapped"), "{log}");
}
