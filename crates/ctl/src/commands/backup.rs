//! `backup`: the continuous backup (docs/operate/backup.md), of members that run and in its bucket. The tool for the
//! v2 store has another command of this name.

mod bucket;
mod changes;
mod get_back;
mod members;
mod spans;

use cli::{
    Command, Group,
    flag::{Flag, Kind},
};

use super::endpoint::CLUSTER;

/// `backup`.
pub(crate) static COMMAND: Command = Command::parent(
    "backup <subcommand>",
    "Looks after the continuous backup: `etcdctl backup --help` lists subcommands",
    &[
        &Command::new("status", "Shows how the backup of each member is", members::status)
            .long(
                "Shows how the backup of each member is. One member ships, the others follow it. In the \
                 simple\nformat a line has: endpoint, what the member does, revision and time that can be \
                 restored,\nhow long the oldest write that is missing has been waiting, time of the newest \
                 base, time\nof the last restore that proved the backup, failures since the last success, the last of them.",
            )
            .persistent(CLUSTER),
        &Command::new("now", "Has the leader make a new base, and waits for it", members::now)
            .flags(&[Flag::new("timeout", Kind::Duration, "how long to wait").default("10m")]),
        &Command::new("ls", "Lists what can be restored from a bucket", bucket::ls).flags(&[FROM]),
        &Command::new(
            "verify",
            "Restores the newest state into nowhere, and compares its hashes",
            bucket::verify,
        )
        .long(
            "Restores the newest state into a temporary folder (below $TMPDIR) and compares its hashes \
             with those\nof the members. Says how long that took, and how old the newest moment is that \
             can be restored.\nLeaves a note in the bucket, which members show as their last proven restore.",
        )
        .flags(&[FROM, KEY_FILE, HISTORY]),
        &get_back::COMMAND,
    ],
)
.long("Looks after the continuous backup, which members with --backup-url keep")
.group(Group::Own);

const FROM: Flag =
    Flag::new("from", Kind::Text, "required: where the backup is, as --backup-url has it");
const KEY_FILE: Flag =
    Flag::new("encryption-key", Kind::Text, "file with the secret key of the backup");
const HISTORY: Flag = Flag::new("history", Kind::Text, "use this history, as `backup ls` names it");
