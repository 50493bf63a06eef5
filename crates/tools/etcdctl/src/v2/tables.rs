//! Declares the commands and flags of etcdctl 3.4 for the v2 API.

use go_flags::flag::{Flag, Kind};

use super::auth::Kind::{Roles, Users};
use crate::v2::{
    Command, Context, backup,
    commands::{auth, health, keys, member},
    error::Outcome,
};

/// The flags that precede the command.
const GLOBAL_FLAGS: &[Flag] = &[
    switch("debug", "print each request as a curl command"),
    switch(
        "no-sync",
        "use the endpoints as given, without fetching the member list from the cluster",
    ),
    text("output", "output format (simple, extended or json)")
        .others(&["o"])
        .default("simple")
        .hints(&["simple", "extended", "json"]),
    text("discovery-srv", "domain to query for SRV records that list the cluster's endpoints")
        .others(&["D"]),
    switch("insecure-discovery", "accept SRV records that point to endpoints without TLS"),
    text("peers", "deprecated; use --endpoints").others(&["C"]),
    text("endpoint", "deprecated; use --endpoints"),
    text(
        "endpoints",
        "comma-separated client URLs of the cluster (default: \
         \"http://127.0.0.1:2379,http://127.0.0.1:4001\")",
    ),
    text("cert-file", "TLS client certificate file"),
    text("key-file", "private key file of the TLS client certificate"),
    text("ca-file", "CA bundle used to verify server certificates"),
    text(
        "username",
        "username[:password] to authenticate with (prompts if the password is omitted)",
    )
    .others(&["u"]),
    Flag::new("timeout", Kind::Duration, "timeout for each request").default("2s"),
    Flag::new(
        "total-timeout",
        Kind::Duration,
        "timeout for the whole command (does not apply to watches)",
    )
    .default("5s"),
];

const fn switch(name: &'static str, usage: &'static str) -> Flag {
    Flag::new(name, Kind::Bool, usage)
}

const fn text(name: &'static str, usage: &'static str) -> Flag {
    Flag::new(name, Kind::Text, usage)
}

const fn number(name: &'static str, usage: &'static str) -> Flag {
    Flag::new(name, Kind::Int, usage)
}

const TTL: Flag = number("ttl", "time to live in seconds, after which the key expires");
const SORT: Flag = switch("sort", "sort the results by key");
const QUORUM: Flag =
    switch("quorum", "require quorum for the read, so that it cannot return stale data")
        .others(&["q"]);
const AFTER_INDEX: Flag = number("after-index", "start watching after this index");
const ROLES: Flag = Flag::new("roles", Kind::Texts, "name of a role (can be repeated)");

const fn command(
    usage: &'static str,
    short: &'static str,
    flags: &'static [Flag],
    run: fn(&Context) -> Outcome,
) -> Command {
    Command::new(usage, short, run).flags(flags)
}

/// The `help` command is not listed here: `app` adds it to every group.
pub(crate) static ROOT: Command =
    Command::parent("etcdctl", "A command line client for the etcd v2 API.", COMMANDS)
        .persistent(GLOBAL_FLAGS);

static COMMANDS: &[&Command] = &[
    &command(
        "backup",
        "copy a data directory for a new cluster",
        &[
            text("data-dir", "path of the data directory to copy"),
            text("wal-dir", "path of the WAL directory, if it is outside the data directory"),
            text("backup-dir", "path of the directory to write the backup to"),
            text(
                "backup-wal-dir",
                "path of the directory to write the WAL to, if it is outside the backup \
                 directory",
            ),
            switch("with-v3", "also copy the v3 data"),
        ],
        backup,
    ),
    &command(
        "cluster-health",
        "check the health of each member",
        &[switch("forever", "repeat the check every 10 seconds until interrupted").others(&["f"])],
        health::cluster_health,
    ),
    &command(
        "mk <key> <value>",
        "create a key; fails if the key exists",
        &[switch("in-order", "create an in-order key in the directory <key>"), TTL],
        keys::mk,
    ),
    &command("mkdir <key>", "create a directory", &[TTL], keys::mkdir),
    &command(
        "rm <key>",
        "remove a key or a directory",
        &[
            switch("dir", "remove a key or an empty directory"),
            switch("recursive", "remove a directory and everything in it").others(&["r"]),
            text("with-value", "proceed only if the key currently has this value"),
            number("with-index", "proceed only if the key was last modified at this index"),
        ],
        keys::rm,
    ),
    &command("rmdir <key>", "remove a key or an empty directory", &[], keys::rmdir),
    &command("get <key>", "show the value of a key", &[SORT, QUORUM], keys::get),
    &command(
        "ls [key]",
        "list a directory",
        &[
            SORT,
            switch("recursive", "list subdirectories recursively").others(&["r"]),
            switch("p", "append a slash to the names of directories"),
            QUORUM,
        ],
        keys::ls,
    ),
    &command(
        "set <key> <value>",
        "set the value of a key",
        &[
            TTL,
            text("swap-with-value", "proceed only if the key currently has this value"),
            number("swap-with-index", "proceed only if the key was last modified at this index"),
        ],
        keys::set,
    )
    .long(
        "A <value> that begins with a dash is parsed as a flag unless it follows --:\n\n   $ \
         set -- <key> <value>",
    ),
    &command(
        "setdir <key>",
        "create a directory, or update its time to live",
        &[TTL],
        keys::setdir,
    ),
    &command("update <key> <value>", "update the value of an existing key", &[TTL], keys::update),
    &command(
        "updatedir <key> <value>",
        "set the time to live of a directory",
        &[TTL],
        keys::updatedir,
    ),
    &command(
        "watch <key>",
        "watch a key and print its next change",
        &[
            switch("forever", "keep watching until interrupted").others(&["f"]),
            AFTER_INDEX,
            switch("recursive", "also watch all keys below the key").others(&["r"]),
        ],
        keys::watch,
    ),
    &command(
        "exec-watch <key> <command> [args...]",
        "watch a key and run a command on each change",
        &[AFTER_INDEX, switch("recursive", "also watch all keys below the key").others(&["r"])],
        keys::exec_watch,
    ),
    &Command::parent("member [arguments...]", "list, add, update and remove members", MEMBER),
    &Command::parent("user [arguments...]", "manage users and their roles", USER),
    &Command::parent("role [arguments...]", "manage roles and their permissions", ROLE),
    &Command::parent("auth [arguments...]", "enable or disable authentication", AUTH),
];

static MEMBER: &[&Command] = &[
    &command("list", "list the members", &[], member::list),
    &command("add <name> <peerURL>", "add a member", &[], member::add),
    &command("remove <memberID>", "remove a member", &[], member::remove),
    &command(
        "update <memberID> <peerURLs>",
        "change the peer URLs of a member",
        &[],
        member::update,
    ),
];

static USER: &[&Command] = &[
    &command("add <user>", "add a user", &[], auth::add_user),
    &command("get <user>", "show a user's roles", &[], auth::get_user),
    &command("list <user>", "list all users", &[], |it| auth::list(it, Users)),
    &command("remove <user>", "remove a user", &[], auth::remove_user),
    &command("grant <user>", "grant roles to a user", &[ROLES], |it| auth::change_user(it, true)),
    &command("revoke <user>", "revoke roles from a user", &[ROLES], |it| {
        auth::change_user(it, false)
    }),
    &command("passwd <user>", "change a user's password", &[], auth::passwd),
];

const GRANT: &[Flag] = &[
    text("path", "key that the permission applies to, or a prefix followed by *"),
    switch("read", "apply to read permission"),
    switch("write", "apply to write permission"),
    switch("readwrite", "apply to both read and write permission").others(&["rw"]),
];

static ROLE: &[&Command] = &[
    &command("add <role> ", "add a role", &[], auth::add_role),
    &command("get <role>", "show a role's permissions", &[], auth::get_role),
    &command("list", "list all roles", &[], |it| auth::list(it, Roles)),
    &command("remove <role>", "remove a role", &[], auth::remove_role),
    &command("grant <role>", "grant a permission to a role", GRANT, |it| {
        auth::change_role(it, true)
    }),
    &command("revoke <role>", "revoke a permission from a role", GRANT, |it| {
        auth::change_role(it, false)
    }),
];

static AUTH: &[&Command] = &[
    &command("enable", "enable authentication", &[], |it| auth::switch(it, true)),
    &command("disable", "disable authentication", &[], |it| auth::switch(it, false)),
];
