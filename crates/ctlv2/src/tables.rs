//! The commands and flags of 3.4's command line for the v2 store.

use cli::flag::{Flag, Kind};

use crate::{
    command::{Command, Context},
    commands::{auth, backup, health, keys, member, role, user, watch},
    error::Outcome,
};

/// Flags that stand before the command.
const GLOBAL_FLAGS: &[Flag] = &[
    switch("debug", "show each request as a curl command"),
    switch("no-sync", "talk to the endpoints as given, not to those that members tell"),
    text("output", "format of answers (simple, extended or json)")
        .others(&["o"])
        .default("simple")
        .hints(&["simple", "extended", "json"]),
    text("discovery-srv", "domain whose SRV records name the members").others(&["D"]),
    switch("insecure-discovery", "accept SRV records of members without TLS"),
    text("peers", "older name of --endpoints").others(&["C"]),
    text("endpoint", "older name of --endpoints"),
    text(
        "endpoints",
        "URLs of members, separated by commas (default: \
         \"http://127.0.0.1:2379,http://127.0.0.1:4001\")",
    ),
    text("cert-file", "certificate to show to members"),
    text("key-file", "key of the certificate"),
    text("ca-file", "authorities that members' certificates must be from"),
    text("username", "name[:password] to authenticate with (asks for the password)").others(&["u"]),
    Flag::new("timeout", Kind::Duration, "bound on one request").default("2s"),
    Flag::new("total-timeout", Kind::Duration, "bound on the command, unless it watches")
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

const TTL: Flag = number("ttl", "seconds until the key goes");
const SORT: Flag = switch("sort", "answer in the order of keys");
const QUORUM: Flag = switch("quorum", "read through the leader and a majority").others(&["q"]);
const AFTER_INDEX: Flag = number("after-index", "begin behind this index");
const ROLES: Flag = Flag::new("roles", Kind::Texts, "a role; may be repeated");

const fn command(
    usage: &'static str,
    short: &'static str,
    flags: &'static [Flag],
    run: fn(&Context) -> Outcome,
) -> Command {
    Command::new(usage, short, run).flags(flags)
}

/// The tool itself; `help` is added where commands are looked for.
pub(crate) static ROOT: Command =
    Command::parent("etcdctl", "A command line for the v2 store of etcd.", COMMANDS)
        .persistent(GLOBAL_FLAGS);

static COMMANDS: &[&Command] = &[
    &command(
        "backup",
        "copy a data directory for a new cluster",
        &[
            text("data-dir", "the data directory"),
            text("wal-dir", "its log, if that is elsewhere"),
            text("backup-dir", "where the copy goes"),
            text("backup-wal-dir", "where the copy of the log goes, if elsewhere"),
            switch("with-v3", "copy the v3 store too"),
        ],
        backup::backup,
    ),
    &command(
        "cluster-health",
        "ask each member for its health",
        &[switch("forever", "ask again every 10 seconds").others(&["f"])],
        health::cluster_health,
    ),
    &command(
        "mk <key> <value>",
        "set a key that must be new",
        &[switch("in-order", "make a numbered key in the directory <key>"), TTL],
        keys::mk,
    ),
    &command("mkdir <key>", "make a directory", &[TTL], keys::mkdir),
    &command(
        "rm <key>",
        "remove a key or a directory",
        &[
            switch("dir", "remove an empty directory, or a key"),
            switch("recursive", "remove a directory with all in it").others(&["r"]),
            text("with-value", "only if this is its value"),
            number("with-index", "only if this is its index"),
        ],
        keys::rm,
    ),
    &command("rmdir <key>", "remove an empty directory, or a key", &[], keys::rmdir),
    &command("get <key>", "show the value of a key", &[SORT, QUORUM], keys::get),
    &command(
        "ls [key]",
        "list a directory",
        &[
            SORT,
            switch("recursive", "list directories in it too").others(&["r"]),
            switch("p", "mark directories with a slash"),
            QUORUM,
        ],
        keys::ls,
    ),
    &command(
        "set <key> <value>",
        "set a key",
        &[
            TTL,
            text("swap-with-value", "only if this is its value"),
            number("swap-with-index", "only if this is its index"),
        ],
        keys::set,
    )
    .long(
        "A <value> that begins with a dash is taken for a flag, unless -- stands before:\n\n   \
                      $ set -- <key> <value>",
    ),
    &command("setdir <key>", "make a directory, or set its time to live", &[TTL], keys::setdir),
    &command("update <key> <value>", "set a key that must be there", &[TTL], keys::update),
    &command(
        "updatedir <key> <value>",
        "set the time to live of a directory",
        &[TTL],
        keys::updatedir,
    ),
    &command(
        "watch <key>",
        "wait for a change",
        &[
            switch("forever", "wait for the next one after each").others(&["f"]),
            AFTER_INDEX,
            switch("recursive", "of keys below it too").others(&["r"]),
        ],
        watch::watch,
    ),
    &command(
        "exec-watch <key> <command> [args...]",
        "run a program at each change",
        &[AFTER_INDEX, switch("recursive", "of keys below it too").others(&["r"])],
        watch::exec_watch,
    ),
    &Command::parent("member [arguments...]", "show and change the members", MEMBER),
    &Command::parent("user [arguments...]", "show and change users", USER),
    &Command::parent("role [arguments...]", "show and change roles", ROLE),
    &Command::parent("auth [arguments...]", "switch authentication", AUTH),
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
    &command("add <user>", "add a user", &[], user::add),
    &command("get <user>", "show a user's roles", &[], user::get),
    &command("list <user>", "list all users", &[], user::list),
    &command("remove <user>", "remove a user", &[], user::remove),
    &command("grant <user>", "give a user roles", &[ROLES], user::grant),
    &command("revoke <user>", "take roles from a user", &[ROLES], user::revoke),
    &command("passwd <user>", "change a user's password", &[], user::passwd),
];

const GRANT: &[Flag] = &[
    text("path", "the key, or a prefix that ends in *"),
    switch("read", "reading"),
    switch("write", "writing"),
    switch("readwrite", "both").others(&["rw"]),
];

static ROLE: &[&Command] = &[
    &command("add <role> ", "add a role", &[], role::add),
    &command("get <role>", "show what a role may", &[], role::get),
    &command("list", "list all roles", &[], role::list),
    &command("remove <role>", "remove a role", &[], role::remove),
    &command("grant <role>", "allow a role something", GRANT, role::grant),
    &command("revoke <role>", "take a permission from a role", GRANT, role::revoke),
];

static AUTH: &[&Command] = &[
    &command("enable", "switch authentication on", &[], auth::enable),
    &command("disable", "switch authentication off", &[], auth::disable),
];
