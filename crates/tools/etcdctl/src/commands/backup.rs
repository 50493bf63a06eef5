//! `backup`: commands for continuous backup (docs/operate/backup.md). Some query running members,
//! and some read object storage directly. The v2 tool has an unrelated command with the same name.

mod bucket;
mod deletions;
mod earlier;
mod history;
mod members;
mod restore_keys;
mod restore_namespace;

use go_flags::{
    Command, Group,
    flag::{Flag, Kind},
};
use restore_cli::{KEY_FILE, TIMELINE};

use super::endpoint::CLUSTER;

const FROM: Flag = Flag::new(
    "from",
    Kind::Text,
    "URL of the backup, in the same form as the server's --backup-url (default $ETCDCTL_BACKUP_URL)",
);

pub(crate) static COMMAND: Command = Command::parent(
    "backup <subcommand>",
    "Manages continuous backup: `etcdctl backup --help` lists subcommands",
    &[
        &Command::new("status", "Shows the backup status of each endpoint", members::status)
            .long(
                "Shows the backup status of each endpoint. One member uploads the backup, \
                 and the others track its\nprogress. If the output is not a terminal, the \
                 simple format has one line for each endpoint, and\nits labels go to standard \
                 error. The backup is healthy if no problem is listed; --check makes that\nthe \
                 exit code.",
            )
            .flags(&[Flag::new(
                "check",
                Kind::Bool,
                "exit with 1 unless every endpoint reports a healthy backup",
            )])
            .persistent(CLUSTER),
        &Command::new(
            "now",
            "Takes a full backup on the leader and waits for it to finish",
            members::now,
        )
        .flags(&[
            Flag::new("timeout", Kind::Duration, "how long to wait for the full backup to finish")
                .default("10m"),
            Flag::new(
                "accept-timeline",
                Kind::Bool,
                "make this cluster's data the latest state of the backup, and let all other \
             timelines under the URL expire",
            ),
            Flag::new("yes", Kind::Bool, "with --accept-timeline, do not ask for confirmation at a terminal").short('y'),
            Flag::new(
                "allow-unencrypted",
                Kind::Bool,
                "continue an encrypted backup without encryption if the leader has no key",
            ),
        ]),
        &Command::new("ls", "Lists the time ranges that can be restored from a backup", bucket::ls)
            .flags(&[FROM]),
        &Command::new(
            "verify",
            "Verifies a backup by restoring it to a temporary directory and comparing hashes",
            bucket::verify,
        )
        .long(
            "Restores the latest state to a temporary directory under $TMPDIR, and compares \
             its hashes with\nthose that the members recorded. Reports how long the restore \
             took and the age of the latest\nrestore point. The result is recorded in object \
             storage. After a failure, the members report an\nunhealthy backup until a test restore \
             succeeds.",
        )
        .flags(&[FROM, KEY_FILE, TIMELINE, Flag::new("max-age", Kind::Duration, "fail if the backup ended longer ago than this, such as 2h")]),
        &restore_keys::COMMAND,
        &restore_keys::OLD_NAME,
        &restore_namespace::COMMAND,
        &history::COMMAND,
    ],
)
.long(
    "Manages the continuous backup that members write when they run with --backup-url.\n\
     ETCDCTL_BACKUP_URL and ETCDCTL_BACKUP_ENCRYPTION_KEY are the defaults of --from and --encryption-key.",
)
.group(Group::Own);
