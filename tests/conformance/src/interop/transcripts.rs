//! The comparisons of two servers under the real etcdctl, and of our etcdctl with the real one.

use anyhow::{Result, ensure};

use super::{
    Attempt, Check,
    ctl::{self, Compared, Script, Side},
    normalise, peer,
    server::{Server, block_on},
};
use crate::{member::Binary, v2};

pub(super) const CHECKS: &[Check] = &[
    ("transcripts", "etcdctl 3.5", |it| servers(it, "3.5", false)),
    ("transcripts", "etcdctl 3.4", |it| servers(it, "3.4", false)),
    ("transcripts", "etcdctl 3.5 with TLS", |it| servers(it, "3.5", true)),
    ("transcripts", "etcdctl 3.5 through a gRPC proxy", through_proxy),
    ("ctl", "our etcdctl and 3.5", tools),
    ("ctl-v2", "our etcdctl and 3.4", |it| tools_v2(it, false)),
    ("ctl-v2", "our etcdctl and 3.4 with TLS", |it| tools_v2(it, true)),
    ("server-v2", "etcdctl 3.4", servers_v2),
    ("server-v2", "the recorded responses", recording_v2),
];

/// Runs the same commands with etcdctl of this release against oxetcd and etcd 3.5.
fn servers(attempt: &Attempt<'_>, release: &str, tls: bool) -> Result<String> {
    beside_etcd(attempt, release, &Server::member(attempt.oxetcd, &[], tls)?, tls)
}

fn through_proxy(attempt: &Attempt<'_>) -> Result<String> {
    let member = Server::member(attempt.oxetcd, &[], false)?;
    let proxy = Server::proxy(attempt.oxetcd, &member.endpoint())?;
    beside_etcd(attempt, "3.5", &proxy, false)
}

fn beside_etcd(attempt: &Attempt<'_>, release: &str, ours: &Server, tls: bool) -> Result<String> {
    let theirs = Server::member(&Binary::at(&peer("3.5/bin/etcd")?)?, &[], tls)?;
    let etcdctl = peer(&format!("{release}/bin/etcdctl"))?;
    let side = |server| Side { program: &etcdctl, first: &[], server };
    let script = Script {
        api: Some("3"),
        servers: true,
        is_old: release == "3.4",
        normalise: normalise::for_servers,
        ..Script::new("etcdctl.txt", attempt.pause)
    };
    let Compared { commands, .. } = ctl::compare(script, &side(ours), &side(&theirs))?;
    Ok(format!("{commands} commands, the same output from oxetcd and etcd 3.5"))
}

/// Runs the same commands with our etcdctl and the real one, each against its own oxetcd.
fn tools(attempt: &Attempt<'_>) -> Result<String> {
    let start = || Server::member(attempt.oxetcd, &[], false);
    let ours = Side { program: &attempt.oxetcd.path, first: &["ctl"], server: &start()? };
    let theirs = Side { program: &peer("3.5/bin/etcdctl")?, first: &[], server: &start()? };
    compare_all(Script::new("ctl.txt", attempt.pause), &ours, &theirs)
}

/// Runs v2 commands with our etcdctl and the real one, each against its own etcd 3.4.
fn tools_v2(attempt: &Attempt<'_>, tls: bool) -> Result<String> {
    let etcd = etcd_3_4()?;
    let start = || Server::member(&etcd, &["--enable-v2"], tls);
    let ours = Side { program: &attempt.oxetcd.path, first: &["ctl"], server: &start()? };
    let theirs = Side { program: &peer("3.4/bin/etcdctl")?, first: &[], server: &start()? };
    let script = Script { api: Some("2"), ..Script::new("ctl-v2.txt", attempt.pause) };
    compare_all(script, &ours, &theirs)
}

/// Runs v2 commands with the real etcdctl against oxetcd and etcd 3.4.
fn servers_v2(attempt: &Attempt<'_>) -> Result<String> {
    let etcdctl = peer("3.4/bin/etcdctl")?;
    let ours = Server::member(attempt.oxetcd, &["--enable-v2"], false)?;
    let theirs = Server::member(&etcd_3_4()?, &["--enable-v2"], false)?;
    let side = |server| Side { program: &etcdctl, first: &[], server };
    let script =
        Script { api: Some("2"), servers: true, ..Script::new("ctl-v2.txt", attempt.pause) };
    compare_all(script, &side(&ours), &side(&theirs))
}

/// Checks the recorded v2 responses, with which a test compares oxetcd, against etcd 3.4.
fn recording_v2(_: &Attempt<'_>) -> Result<String> {
    v2::compare_with_recording(&block_on(v2::responses(&etcd_3_4()?))?)?;
    Ok("they are those of etcd 3.4".to_owned())
}

fn etcd_3_4() -> Result<Binary> {
    Binary::at(&peer("3.4/bin/etcd")?)
}

/// Runs a transcript, and fails if it has far fewer commands than it should.
fn compare_all(script: Script, ours: &Side<'_>, theirs: &Side<'_>) -> Result<String> {
    let Compared { commands, differing } = ctl::compare(script, ours, theirs)?;
    ensure!(commands >= 150, "the transcript has only {commands} commands");
    Ok(format!("{commands} commands, {differing} listed differences"))
}
