//! A copy of a running member's backend serves as a snapshot, unless it is torn.

use std::{
    fs::{self, Permissions},
    os::unix::fs::PermissionsExt,
};

use cluster::process::stdout_of;

use crate::process::Process;

const BACKEND: &str = "data/member/snap/db";
const RESTORE: &str = "snapshot restore --skip-hash-check --data-dir";

fn output(member: &Process, line: &str) -> String {
    stdout_of(&mut member.tool(line)).unwrap()
}

/// Returns a running member that has committed all its writes, and has saved a snapshot of them.
fn member() -> Process {
    let member = Process::member(&[]);
    member.wait_for("updated storage version");
    let large = format!("put large {}", "x".repeat(50_000));
    for line in
        ["put a 1", "put b 1", &large, "del b", "compact 3", "lease grant 600", "role add r"]
    {
        member.check(&format!("ctl {line}"), 0, "");
    }
    member.check("ctl compact 4 --physical", 0, "");
    member.check("ctl snapshot save saved", 0, "");
    member
}

#[test]
fn a_read_only_copy_gives_what_a_snapshot_does_and_stays_as_it_is() {
    let member = member();
    // This only looks like a data directory.
    let dir = member.path("backup/member/snap");
    let copy = "backup/member/snap/db";
    fs::create_dir_all(&dir).unwrap();
    member.copy(&[BACKEND, copy]);
    let before = fs::read(member.path(copy)).unwrap();
    fs::set_permissions(member.path(copy), Permissions::from_mode(0o400)).unwrap();
    fs::set_permissions(&dir, Permissions::from_mode(0o500)).unwrap();

    for line in [
        "utl snapshot status FILE -w json",
        "ctl snapshot status FILE",
        "utl hashkv FILE",
        "utl hashkv FILE --rev 5",
        "utl bbolt keys FILE key",
    ] {
        let [found, expected] =
            [copy, "saved"].map(|it| output(&member, &line.replace("FILE", it)));
        assert_eq!(found, expected, "{line}");
    }

    let restored = |file: &str, new: &str| {
        member.check(&format!("utl {RESTORE} {new} {file}"), 0, "");
        output(&member, &format!("utl snapshot status {new}/member/snap/db"))
    };
    let expected = restored("saved", "from-snapshot");
    assert_eq!(restored(copy, "from-copy"), expected);
    assert_eq!(restored(BACKEND, "from-running"), expected);

    let source = format!("--restore-from={}", member.path(copy).display());
    let founder = Process::member(&["--auto-membership", &source]);
    crate::process::await_text(
        || stdout_of(&mut founder.tool("ctl get a")).unwrap_or_default(),
        |found| found.trim_end() == "a\n1",
    );

    assert!(fs::read(member.path(copy)).unwrap() == before, "the copy was modified");
    assert_eq!(fs::read_dir(&dir).unwrap().count(), 1);
    fs::set_permissions(&dir, Permissions::from_mode(0o700)).unwrap();
}

/// Returns a backend's file in which the page with `text` has its version from the file `earlier`.
fn with_earlier_page(mut later: Vec<u8>, earlier: &[u8], text: &[u8]) -> Vec<u8> {
    let page_bytes = u32::from_le_bytes(*later[40..].first_chunk().unwrap()) as usize;
    let has_text = |page: &[u8]| page.windows(text.len()).any(|it| it == text);
    let mut pages = earlier.chunks(page_bytes).filter(|page| has_text(page));
    let page = pages.next().unwrap();
    for reused in later.chunks_mut(page_bytes).filter(|page| has_text(page)) {
        // A page begins with its number.
        reused[8..].copy_from_slice(&page[8..]);
    }
    later
}

#[test]
fn valid_pages_of_two_commits_are_refused_in_a_copy_of_the_whole_directory_too() {
    let mut member = member();
    member.check("ctl role add torn-role", 0, "");
    member.check("ctl snapshot save saved", 0, "");
    let earlier = fs::read(member.path(BACKEND)).unwrap();
    member.check("ctl role grant-permission torn-role read a", 0, "");
    member.terminate();
    let torn = with_earlier_page(fs::read(member.path(BACKEND)).unwrap(), &earlier, b"torn-role");
    fs::write(member.path("torn"), &torn).unwrap();

    let cause = "torn is torn or corrupt: its rows are not those of one commit";
    for command in ["snapshot status", "hashkv", "bbolt buckets", &format!("{RESTORE} new")] {
        for expected in [cause, "copy the file again"] {
            member.check(&format!("utl {command} torn"), 1, expected);
        }
    }
    assert!(!member.path("new").exists());

    fs::write(member.path(BACKEND), torn).unwrap();
    member.check(&format!("utl {RESTORE} new {BACKEND}"), 1, "not those of one commit");
}
