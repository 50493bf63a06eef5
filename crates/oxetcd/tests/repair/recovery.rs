//! Tests how `etcdutl recover` accounts for the backup and for earlier revisions, and the commands
//! that it suggests.

use serde_json::{Value, json};

use super::*;
use crate::process::ask;

/// Stops the member, and keeps a copy of its files for [`reset`], without changing their owner.
fn keep(member: &mut Process) {
    member.terminate();
    fs::create_dir(member.path("saved")).unwrap();
    member.copy(&["data", "wal", "saved"]);
}

/// Puts a key, and returns its revision.
fn put(member: &Process, key: &str) -> i64 {
    let output = eventually(member, &format!("etcdctl put {key} x -w json"), "revision");
    serde_json::from_str::<Value>(&output).unwrap()["header"]["revision"].as_i64().unwrap()
}

/// Runs the suggested command that contains `words`, and confirms it.
#[track_caller]
fn confirm(member: &Process, output: &str, words: &str) -> String {
    eventually(member, &format!("{} --yes", remedy(output, words)), "Recovered")
}

#[test]
fn writes_that_only_the_backup_has_are_offered_reported_and_kept() {
    let storage = tempfile::tempdir().unwrap();
    let backup = storage.path().join("backup");
    let hidden = storage.path().join("hidden");
    fs::create_dir(&backup).unwrap();
    let url = format!("file://{}", backup.display());
    let [mut survivor, mut gone] = pair(&[&format!("--backup-url={url}")]);
    keep(&mut survivor);
    survivor.restart();
    let late = put(&gone, "late");
    let restore = format!("etcdutl restore --from {url} --name m0 --data-dir unused --dry-run");
    eventually(&survivor, &format!("{restore} --revision {late}"), "");
    eventually(&survivor, "etcdctl get late", "x");
    gone.kill();
    survivor.kill();
    let plan = format!("{RECOVER} --dry-run");
    check(&survivor, &plan, true, "m0 has all of this cluster's writes");

    // Both members start without their data, and begin a newer timeline with the same cluster ID.
    survivor.copy(&[backup.to_str().unwrap(), hidden.to_str().unwrap()]);
    for member in [&mut survivor, &mut gone] {
        ["data", "wal"].iter().for_each(|dir| fs::remove_dir_all(member.path(dir)).unwrap());
        member.respawn(&[]);
    }
    eventually(&survivor, "etcdctl backup now", "");
    gone.kill();
    reset(&mut survivor);
    let offer = check(&survivor, &plan, true, "The revision will increase to");
    check(&survivor, remedy(&offer, "restore"), true, &format!("restored revision {late}"));
    survivor.restart_with(&RESTORED);
    eventually(&survivor, "etcdctl get late", "x");

    reset(&mut survivor);
    fs::remove_dir_all(&backup).unwrap();
    check(&survivor, &plan, true, "could not be compared");
    fs::rename(&hidden, &backup).unwrap();
    let offer = check(&survivor, &plan, true, "Lost: entries that the backup has");
    check(&survivor, remedy(&offer, "restore"), true, &format!("restored revision {late}"));

    survivor.respawn(&[]);
    survivor.wait_for("restarting local member");
    let output = eventually(&survivor, RECOVER, "It accepts writes");
    assert!(output.contains("Lost: entries that the backup has"), "{output}");
    assert!(put(&survivor, "new") > late);
    let report = "has writes that this cluster lost when it was recovered";
    survivor.wait_for(report);
    for line in ["etcdctl backup status --check", "etcdctl doctor"] {
        check(&survivor, line, false, report);
    }
    check(&survivor, remedy(&output, "--accept-timeline"), true, "");
    eventually(&survivor, "etcdctl backup status --check", "");
}

#[test]
fn neither_an_overrule_nor_an_undo_lowers_the_revision() {
    let [mut first, mut second] = pair(&[]);
    put(&first, "/registry/pods/one");
    eventually(&second, "etcdctl get /registry/pods/one", "x");
    first.kill();
    second.kill();
    check(&first, RECOVER, true, "Recovered");
    first.restart();
    let recovered = put(&first, "b");
    check(&second, RECOVER, true, "Marked");
    first.kill();
    confirm(&second, &check(&second, RECOVER, false, "already been recovered"), "--overrule");
    second.restart();
    let overruled = put(&second, "c");
    assert!(overruled > recovered, "{overruled} after {recovered}");

    second.kill();
    for dir in ["data/member", "wal"] {
        fs::remove_dir_all(second.path(dir)).unwrap();
        fs::rename(second.path(&format!("{dir}.before-recovery")), second.path(dir)).unwrap();
    }
    second.respawn(&[]);
    second.wait_for("was recovered without it");
    second.kill();
    confirm(&second, &check(&second, RECOVER, false, "already been recovered"), "--overrule");
    second.restart();
    let undone = put(&second, "d");
    assert!(undone > overruled, "{undone} after {overruled}");
    assert_eq!(eventually(&second, "etcdctl get c", ""), "");

    // The first recovery is the earliest of the three, but stays overruled.
    let members = eventually(&second, "etcdctl member list", "m1");
    let peer_url = members.split(", ").nth(3).unwrap();
    check(&first, &format!("{RECOVER} --peer-urls {peer_url}"), true, "Marked");
}

#[test]
fn a_running_survivor_is_recovered_at_its_new_peer_url() {
    let [mut survivor, gone] = pair(&FAST_ELECTIONS);
    drop(gone);
    let url = format!("http://127.0.0.1:{}", survivor.ports[1]);
    let listen = format!("--listen-peer-urls={url}");
    survivor.respawn(&[&listen, &format!("--initial-advertise-peer-urls={url}")]);

    // The doctor waits for its full timeout on a member without a quorum.
    let advice = poll(|| {
        let mut doctor = survivor.tool("etcdctl doctor");
        let output = process::run(doctor.env("ETCDCTL_COMMAND_TIMEOUT", "2s"), b"").unwrap();
        let text = process::all_output(&output);
        if text.contains("`etcdutl recover") { Ok(text) } else { Err(text) }
    });

    check(&survivor, &format!("{} --yes", remedy(&advice, "recover")), true, "It accepts writes");
    put(&survivor, "b");
}

#[test]
fn a_voter_that_only_the_wal_has_counts_for_the_quorum() {
    let mut member = Process::member(&FLAGS);
    put(&member, "a");
    keep(&mut member);
    member.restart();
    let down = test_ports::reserve().unwrap();
    let add = format!("etcdctl member add lost --peer-urls http://{down}");
    eventually(&member, &add, "added");
    member.kill();
    // The crash came before the backend was committed.
    member.copy(&["saved/data/member/snap/db", "data/member/snap"]);
    let output = check(&member, RECOVER, true, "Recovered");
    assert!(output.contains("At risk"), "{output}");
    member.restart();
    put(&member, "b");
}

#[test]
fn a_removal_that_only_one_member_has_applied_does_not_prevent_a_recovery() {
    let [mut staying, mut removed] = pair(&[]);
    for member in [&mut staying, &mut removed] {
        keep(member);
        member.restart();
    }
    let members = eventually(&staying, "etcdctl member list", "m1");
    let line = members.lines().find(|line| line.contains(", m1,")).unwrap();
    let id = line.split(',').next().unwrap();
    eventually(&staying, &format!("etcdctl member remove {id}"), "removed");
    removed.wait();
    reset(&mut staying);
    let both = format!("{RECOVER} --dry-run --data-dir {}", removed.path("data").display());
    check(&staying, &both, false, "use --force");
    check(&staying, &format!("{both} --force --from m0"), true, "Plan: m0");

    removed.copy(&["saved/data/member/snap/db", "data/member/snap"]);
    check(&removed, RECOVER, true, "Recovered: m1");
}

#[test]
fn a_corrupt_alarm_that_only_the_wal_has_makes_a_member_unusable() {
    let mut member = Process::member(&FLAGS);
    put(&member, "a");
    keep(&mut member);
    let dir = datadir::DataDir::new(&member.path("data"), Some(&member.path("wal")));
    let id = dir.hold().unwrap().examine().unwrap().unwrap().member;
    member.restart();
    let alarm = json!({"action": "ACTIVATE", "alarm": "CORRUPT", "memberID": id.0.to_string()});
    let address = member.address();
    let body = alarm.to_string();
    let request = cluster::http::ask(&address, "POST /v3/maintenance/alarm", &[], &body);
    tokio::runtime::Runtime::new().unwrap().block_on(request).unwrap();
    member.kill();
    member.copy(&["saved/data/member/snap/db", "data/member/snap"]);
    check(&member, RECOVER, false, "it has the CORRUPT alarm");
}

#[test]
fn an_undo_from_too_old_a_copy_names_the_cluster_in_between() {
    let [mut first, mut second] = pair(&[]);
    let mut clusters = Vec::new();
    for key in ["between", "latest"] {
        first.kill();
        second.kill();
        let output = check(&first, RECOVER, true, "Recovered");
        let (_, rest) = output.split_once("only member of cluster ").unwrap();
        clusters.push(rest.split(',').next().unwrap().to_owned());
        first.restart();
        eventually(&first, "etcdctl get a", "kept");
        let output = check(&second, REPLACE, true, "member promote");
        second.restart();
        eventually(&first, remedy(&output, "promote"), "promoted");
        put(&first, key);
        eventually(&second, &format!("etcdctl get {key}"), "x");
    }
    second.kill();
    let put_back = |suffix: &str| {
        for dir in ["data/member", "wal"] {
            fs::remove_dir_all(second.path(dir)).unwrap();
            fs::rename(second.path(&format!("{dir}.{suffix}")), second.path(dir)).unwrap();
        }
    };
    let overrule = format!("{RECOVER} --overrule {}", clusters[1]);
    check(&second, &overrule, false, "first put back");
    put_back("before-recovery");
    let warning = format!("Lost: also every write of cluster {}", clusters[0]);
    check(&second, &overrule, true, &warning);
    let dir = datadir::DataDir::new(&second.path("data"), Some(&second.path("wal")));
    let recovered = dir.hold().unwrap().examine().unwrap().unwrap();
    for cluster in &clusters {
        let id = api::ids::ClusterId(u64::from_str_radix(cluster, 16).unwrap());
        assert!(recovered.supersedes(id), "{cluster}");
    }

    put_back("before-recovery.1");
    let output = check(&second, &overrule, true, "Recovered");
    assert!(!output.contains("Lost: also"), "{output}");
    first.kill();
    check(&second, &overrule, false, "has already been replaced");
    second.restart();
    eventually(&second, "etcdctl get between", "x");
    // The advice is to use the other member's paths.
    let output = output.replace(second.path("data").to_str().unwrap(), "data");
    check(&first, remedy(&output, "rebuild"), false, "--discard-writes");
    check(&first, remedy(&output, "lost-writes"), true, "latest");
    check(&first, remedy(&output, "--discard-writes"), true, "member promote");
}

#[test]
fn a_request_is_dropped_if_a_quorum_has_returned_before_it_is_carried_out() {
    let [mut survivor, mut other] = pair(&FAST_ELECTIONS);
    let roster = fs::read(survivor.path("data/member/oxetcd.members")).unwrap();
    let roster: Vec<Value> = serde_json::from_slice(&roster).unwrap();
    let peer = |name: &str| roster.iter().find(|peer| peer["name"] == name).unwrap();
    let report = |name: &str| -> Value {
        let port = peer(name)["urls"][0].as_str().unwrap().rsplit(':').next().unwrap();
        let request = || ask(port.parse().unwrap(), "GET", "/oxetcd/standing?quorum");
        let response = poll(|| request().map_err(|error| format!("{name}: {error}")));
        serde_json::from_str(&response.body).unwrap()
    };
    other.kill();
    let own = report("m0");
    survivor.kill();
    other.respawn(&[]);
    report("m1");
    // A command that is killed together with the survivor leaves this request file behind.
    let order = json!({
        "cluster": own["cluster"], "survivor": peer("m0"), "last": own["last"], "new_cluster": 7,
        "new_member": 8, "bump_revision": 0, "unheard": [peer("m1")["id"]],
    });

    fs::write(survivor.path("data/member/oxetcd.recover"), order.to_string()).unwrap();
    // The member waits three election timeouts for a report, which must be enough on a busy
    // machine.
    survivor.restart_with(&["--election-timeout=5000"]);
    assert!(survivor.log().contains("enough members have returned"), "{}", survivor.log());
    assert!(!survivor.path("data/member.before-recovery").exists());
    put(&other, "b");
}

#[test]
fn each_command_that_is_suggested_to_an_old_member_rejoins_it() {
    let [mut survivor, mut old] = pair(&FAST_ELECTIONS);
    survivor.kill();
    keep(&mut old);
    let done = check(&survivor, RECOVER, true, "Recovered");
    let [theirs, ours] = [&survivor, &old].map(|member| member.dir.path().display().to_string());
    for source in ["summary", "mark", "refusal", "start"] {
        survivor.restart();
        let message = match source {
            "summary" => done.replace(&theirs, &ours),
            "start" => {
                old.respawn(&[]);
                old.wait_for("to rejoin, run");
                old.kill();
                old.log()
            }
            _ => check(&old, RECOVER, true, "To rejoin, stop it"),
        };
        let message = if source == "refusal" {
            survivor.terminate();
            let refusal = check(&old, RECOVER, false, "which did not respond");
            survivor.restart();
            refusal
        } else {
            message
        };
        let output = check(&old, remedy(&message, "rebuild --replace"), true, "was replaced");
        reset(&mut old);
        check(&survivor, &remedy(&output, "promote").replace("promote", "remove"), true, "removed");
    }
}

#[test]
fn the_recovery_that_is_suggested_for_etcds_data_works_and_keeps_the_certificate_flags() {
    let [mut survivor, gone] = pair(&FAST_ELECTIONS);
    drop(gone);
    survivor.terminate();
    check(&survivor, "etcdutl export --data-dir data", true, "Exported");
    let recover = format!("{RECOVER} --insecure-skip-tls-verify");
    let stopped = check(&survivor, &recover, false, "still in etcd's format");
    let db = fs::File::open(survivor.path("data/member/snap/db")).unwrap();
    // A running etcd holds the same lock.
    db.lock().unwrap();
    let running = check(&survivor, &recover, false, "etcd is running");
    drop(db);
    assert_eq!(remedy(&running, "recover"), remedy(&stopped, "recover"));
    survivor.respawn(&[]);
    survivor.wait_for("restarting local member");
    confirm(&survivor, &stopped, "--insecure-skip-tls-verify");
    eventually(&survivor, "etcdctl get a", "kept");
}

#[test]
fn a_running_survivor_that_finds_corrupt_rows_suggests_the_recovery_that_drops_them() {
    let [mut survivor, gone] = pair(&FAST_ELECTIONS);
    eventually(&survivor, "etcdctl put b <CORRUPT>", "OK");
    survivor.terminate();
    drop(gone);
    let path = survivor.path("data/member/snap/db");
    let mut bytes = fs::read(&path).unwrap();
    while let Some(at) = bytes.windows(9).position(|found| found == b"<CORRUPT>") {
        bytes[at] = b'?';
    }
    fs::write(path, bytes).unwrap();
    survivor.respawn(&[]);
    survivor.wait_for("restarting local member");
    let refuse = || check(&survivor, RECOVER, false, "");
    let refusal = await_text(refuse, |output| output.contains("--drop-corrupt-rows"));
    confirm(&survivor, &refusal, "--drop-corrupt-rows");
    eventually(&survivor, "etcdctl get a", "kept");
}

#[test]
fn the_survivor_of_an_overruled_recovery_finds_the_new_cluster_and_rejoins_as_printed() {
    let [mut first, mut second] = pair(&FAST_ELECTIONS);
    first.kill();
    second.kill();
    check(&first, RECOVER, true, "Recovered");
    first.restart();
    put(&first, "abandoned");
    check(&second, RECOVER, true, "Marked");
    first.terminate();
    confirm(&second, &check(&second, RECOVER, false, "already been recovered"), "--overrule");
    second.restart();
    let refusal = check(&first, REPLACE, false, "nothing was changed");
    check(&first, remedy(&refusal, "lost-writes"), true, "abandoned");
    let output = check(&first, remedy(&refusal, "--discard-writes"), true, "was replaced");
    first.restart();
    eventually(&first, remedy(&output, "promote"), "promoted");
    eventually(&first, "etcdctl get a", "kept");
}
