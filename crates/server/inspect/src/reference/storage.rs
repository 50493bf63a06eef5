//! The errors of disks, of stored data and of snapshots.

use api::error::Error as Etcd;

use super::entry::{Entry, error, etcd};

const CHECK: &str = "stop the member, and run `etcdutl check`, which prints the remedies";

pub(super) fn entries() -> Vec<Entry> {
    vec![
        error("slow fdatasync")
            .or("slow backend commit")
            .or_in("etcd", "wal: sync duration of ..., expected less than")
            .cause("the disk has taken long to make a write durable")
            .remedy("move other programs off that disk, or use a faster one")
            .see("Slow or stalled disks", "operate/disks.md#slow-or-stalled-disks"),
        error("disk write is stalled")
            .or("the WAL disk is stalled")
            .or("disk stall exceeded its timeout")
            .cause("a write has not completed for seconds. The member resumes when it does")
            .remedy("check the device with `dmesg` and `iostat -x`, or replace the member")
            .see("Slow or stalled disks", "operate/disks.md#slow-or-stalled-disks"),
        error("no space left on device")
            .or_in("the system", "No space left on device (os error 28)")
            .cause("the disk of the data or WAL directory is full")
            .remedy("enlarge the volume, or delete other files on it")
            .see("Full disks", "operate/disks.md#full-disks"),
        error("the disk is almost full")
            .cause("the member has released the space that it reserves for deletes and compactions")
            .remedy("enlarge the volume, or delete keys and compact")
            .see("Full disks", "operate/disks.md#full-disks"),
        error("no space left on device to defragment")
            .cause("a defragmentation needs room for a copy of the data")
            .remedy("free up disk space, or delete keys and compact, which needs no copy"),
        etcd(Etcd::Corrupt)
            .or("found hash mismatch")
            .or("found different hash values from remote peer")
            .see("Members have different data", "operate/emergency.md#members-have-different-data"),
        error("walpb: crc mismatch")
            .or("wal: invalid record in file")
            .cause("a record of the WAL is corrupt, usually because of its disk")
            .remedy(CHECK)
            .see("One member is corrupt", "operate/emergency.md#one-member-is-corrupt"),
        error("the backend is corrupt")
            .or_in("etcd", "freepages: failed to get all reachable pages")
            .cause(
                "a row or a page has failed its check, usually because of the disk or the memory",
            )
            .remedy(CHECK)
            .see("One member is corrupt", "operate/emergency.md#one-member-is-corrupt"),
        error("wal: snapshot not found")
            .or("wal: file not found")
            .or_in(
                "etcd",
                "failed to find database snapshot file (snap: snapshot file doesn't exist)",
            )
            .cause(
                "a file of the member is missing, or the data and WAL directories are from \
                 different times",
            )
            .remedy(
                "check --data-dir and --wal-dir. If they are right, stop the member, and run \
                 `etcdutl check`",
            )
            .see("One member is corrupt", "operate/emergency.md#one-member-is-corrupt"),
        error("halted the compaction at a corrupt page of the backend")
            .cause("the compaction would have to change that page, so the history keeps growing")
            .remedy(
                "run `etcdctl defrag`, unless the member has defragmented itself. If that fails, \
                 stop the member, and run `etcdutl check`",
            )
            .see("One member is corrupt", "operate/emergency.md#one-member-is-corrupt"),
        error("repaired a corrupt meta page of the backend")
            .cause("the disk has lost one of two such pages, and the WAL has made up for it")
            .remedy("check the disk, which may be failing"),
        error("cannot repair a corrupt meta page of the backend")
            .cause("the other meta page and the WAL may lack writes, as the field `error` explains")
            .remedy(CHECK)
            .see("One member is corrupt", "operate/emergency.md#one-member-is-corrupt"),
        error("the WAL ends with a torn write")
            .cause("the host has crashed during a write that was never acknowledged")
            .remedy("nothing, because the member repairs this as it starts"),
        error("the WAL has lost completed writes")
            .cause("the WAL has a hole in a part that had been written completely")
            .remedy("check for lost writes, and replace the disk")
            .see("the procedure", "operate/emergency.md#the-wal-has-lost-completed-writes"),
        error("the backend has data, but the WAL is missing")
            .cause("the WAL is not where the flags say")
            .remedy(
                "mount the WAL's volume, correct --wal-dir, or move the WAL there. If it is lost, \
                 follow the advice in the message",
            ),
        error("come from different histories")
            .cause("the WAL is that of another cluster, or from the other side of a restore")
            .remedy("start the member with its own --wal-dir. The refusal has changed nothing")
            .see("A separate WAL directory", "operate/disks.md#a-separate-wal-directory"),
        error("the data directory of this member was lost or replaced")
            .or("this member acknowledged entries that are no longer in its Raft log")
            .or_in("etcd", "tocommit ... is out of range")
            .cause("the member's data was lost or rolled back")
            .remedy(
                "if you are restoring the cluster, restore all other members first. Otherwise, let it \
                 rejoin. After `etcdctl member add`, it needs --initial-cluster-state=existing",
            )
            .see(
                "Rejoin without the old copy",
                "reference/membership.md#rejoin-without-the-old-copy",
            ),
        error("it started empty, while ... started with restored data")
            .cause(
                "the other members were restored from a snapshot or a backup, and this one was not",
            )
            .remedy("remove this member, and add it again")
            .see("When a member refuses to serve", "operate/refusals.md"),
        error("snapshot missing hash but --skip-hash-check=false")
            .cause(
                "the file was copied from a data directory of etcd, or its download was cut short",
            )
            .remedy("add --skip-hash-check for such a copy, and otherwise save the snapshot again"),
        error("expected sha256 ..., got")
            .or("is truncated or not a snapshot")
            .cause("the snapshot file is corrupt or incomplete")
            .remedy("copy or save it again, or restore another one"),
        error("is torn or corrupt")
            .cause("the member wrote to its backend while the file was copied, or the copy is damaged")
            .remedy("copy the file again, at best from a stopped member, or save a snapshot"),
        error("data-dir ... not empty: it contains")
            .or_in("etcd", "data-dir ... not empty or could not be read")
            .cause("a restore does not overwrite a data directory")
            .remedy("stop the member and move that directory aside, or give another --data-dir"),
        error("no backup found")
            .cause("the URL leads to no backup, or the first full backup has not finished")
            .remedy("give the URL of --backup-url, and run `etcdctl backup status` on the cluster"),
        error("the backup is not healthy")
            .cause("the continuous backup has the problem that the line names")
            .remedy("follow the line's `remedy`, which `etcdctl doctor` also prints")
            .see("the backup's page", "operate/backup.md"),
        error("failed to write the audit log")
            .cause("the file in --audit-log-path cannot be opened, or its disk is full")
            .remedy("free or repair that disk; the member then continues by itself")
            .see("the audit log's page", "operate/audit.md"),
        error("failed to renew the etcd database")
            .cause("a reversible member cannot write member/snap/db, so its WAL grows")
            .remedy("remove the cause that the error names; the member tries again by itself"),
        error("purge old WAL segments and snapshot files")
            .or("remove snapshot database files")
            .or("save the progress of the scrub")
            .or("store the list of members")
            .or("record that another cluster has replaced this one")
            .cause("the member has failed to change a file in its data or WAL directory")
            .remedy("remove the cause that the error names; the member tries again by itself"),
        error("the other members have refused a request")
            .cause("this member has asked to join or to heal")
            .remedy("correct its peer certificate or its cluster flags, as the error says"),
        error("split brain")
            .cause("two clusters run on the data of one, after a recovery from quorum loss")
            .remedy("follow the message, and run `etcdctl doctor` with the endpoints of both")
            .see("the page on recovery", "operate/recovery.md"),
        error("failed to start a thread for the snapshot")
            .cause("the member has reached the system's limit on threads or memory")
            .remedy("raise `TasksMax=` or the container's limit, and try again"),
    ]
}
