//! The errors with which a member does not start or join.

use super::entry::{Entry, error, foreign};
use crate::{peer_error::Cause, solutions};

pub(super) fn entries() -> Vec<Entry> {
    vec![
        error("discovery failed")
            .cause("this is etcd's heading for every failed start, and rarely concerns discovery")
            .remedy("read the fields `error` and `solution` of that line"),
        foreign("bind: address already in use")
            .cause(
                "another process has the port. It is often an installed etcd, so stop it only if \
                 nothing uses it. Two URLs of this member can also overlap, as 0.0.0.0 and \
                 127.0.0.1 do on the same port",
            )
            .remedy(solutions::ADDRESS_IN_USE),
        foreign("bind: cannot assign requested address")
            .or("expected IP in URL for binding")
            .cause("a URL to listen on has a name, or an address that this host does not have")
            .remedy(solutions::FOREIGN_ADDRESS),
        error("--advertise-client-urls is required when --listen-client-urls is set explicitly")
            .cause("the member does not know at which URL clients reach it")
            .remedy("set --advertise-client-urls to that URL"),
        error("flag provided but not defined")
            .cause("the flag is misspelled, or does not exist in this release")
            .remedy("correct or remove it")
            .see("Server flags", "reference/flags.md"),
        error("is not a valid flag")
            .or("the command line ends with a blank")
            .or("an argument is blank")
            .or("an argument has a blank before")
            .cause(
                "a word is neither a flag nor a flag's value. If it is blank or ends with a blank, \
                 a line of the command probably has a blank or a carriage return after its \
                 backslash, and the shell has dropped the lines that follow",
            )
            .remedy("remove the word, or whatever follows the backslash"),
        error("is not in effect, because it was read as part of the value")
            .cause(
                "a flag lacks its value, often because a variable is not set, or several flags \
                 were quoted together",
            )
            .remedy("write each flag as `--flag=value`, in an argument of its own"),
        error("takes only flags, but got an argument")
            .or("got a surplus argument that starts with a dash")
            .or("an argument starts with a typographic dash")
            .cause("a tool would have ignored a word, or taken a flag for an argument")
            .remedy("quote a value that has spaces, and start each flag with two hyphens"),
        error("is not its value, but an argument")
            .or("the end of the range starts with a typographic dash or an invisible character")
            .cause("a tool would have taken a flag or its value for a key or the end of a range")
            .remedy("write the flag as `--flag=value`, or put `--` before the arguments"),
        error("the path is not valid UTF-8")
            .cause("the variable names a directory in another encoding")
            .remedy("rename the directory, or link to it, and correct the variable"),
        error("invalid OXETCD_WATCHDOG_SEC")
            .cause("the value is not a time span, so the watchdog has a timeout of 60 seconds")
            .remedy("set it to a time span such as `2min`, or to 0 to turn the watchdog off"),
        error("ignoring TZ, because its time zone was not found")
            .cause("the name is misspelled, or there are no zone files, as in the image")
            .remedy("correct the name, mount /usr/share/zoneinfo, or set TZ to a POSIX rule"),
        error("URL scheme must be http, https, unix, or unixs")
            .or("URL address does not have the form \"host:port\"")
            .or("first path segment in URL cannot contain colon")
            .cause("a URL lacks its scheme or its port, or its name in --initial-cluster")
            .remedy("write it like `http://10.0.0.1:2380`, and put `NAME=` before it in that flag"),
        error("couldn't find local name ... in the initial cluster configuration")
            .cause("--initial-cluster has no member with this --name")
            .remedy(solutions::LOCAL_NAME),
        error("--initial-cluster has ... but missing from --initial-advertise-peer-urls")
            .or("--initial-advertise-peer-urls has ... but missing from --initial-cluster")
            .or("failed to resolve ... to match --initial-cluster")
            .cause("the two flags differ about this member, or a name in them does not resolve")
            .remedy(solutions::OWN_URLS),
        error("has duplicate url")
            .cause("two members have the same peer URL")
            .remedy(solutions::DUPLICATE_URL),
        error("member ... has already been bootstrapped")
            .cause("the member has run before, but its data directory is empty")
            .remedy(
                "follow the field `solution`. If --data-dir is right and its volume is mounted, \
                 the data is lost",
            )
            .see("Replace a failed member", "tasks/members.md#replace-a-failed-member"),
        error("member count is unequal")
            .or("error validating peerURLs")
            .or("no match found for existing member")
            .or("a peer's member list does not match --initial-cluster")
            .cause("--initial-cluster differs from the members of the running cluster")
            .remedy(
                "run `etcdctl member add` first, and use the --initial-cluster that it prints. If \
                 `etcdctl member list` shows a wrong peer URL, correct it with `etcdctl member \
                 update`. If the addition has cost the quorum, follow `etcdctl doctor` instead",
            ),
        error(
            "cannot fetch cluster info from peer urls: could not retrieve cluster information \
                 from the given URLs",
        )
        .cause(
            "a joining member has reached none of the others. The message continues with the \
                 error of each URL",
        )
        .remedy("follow the field `solution`, or look those errors up on this page"),
        error("failed to get cluster response")
            .cause(
                "a joining member could not get the list of members from this peer, and tries the \
                 next",
            )
            .remedy("look up the field `error` on this page"),
        error("failed to get downgrade enabled status")
            .cause("a joining member got no answer from this peer, and asks the next")
            .remedy("ignore it if the member joins, and otherwise look up the later errors"),
        error("incompatible with current running cluster")
            .or("incompatible version")
            .or("server version incompatibility")
            .cause("the releases of two members are too far apart")
            .peer(Cause::Incompatible),
        error("invalid downgrade; server version is lower than determined cluster version")
            .cause("the data is from a cluster of a later release")
            .remedy(
                "start the release that wrote it, and prepare the downgrade with `etcdctl \
                 downgrade`",
            ),
        error("failed to publish local member through raft")
            .or_in("etcd", "failed to publish local member to cluster through raft")
            .or_in("etcd", "publish error: etcdserver: request timed out")
            .cause("the member has started, but has found no quorum")
            .remedy(
                "start a majority of the members, and look up the errors about peers in the same \
                 log",
            )
            .see("The cluster has no leader", "operate/emergency.md#the-cluster-has-no-leader"),
        foreign("timeout waiting for etcd cluster to be available")
            .cause(
                "`kubeadm` has added a member, and the cluster has not responded in time. The new \
                 member may not have started, or may not reach the others",
            )
            .remedy(
                "read the new member's log with `crictl logs` on its node, and look up its errors \
                 on this page",
            ),
        error("the member has been permanently removed from the cluster")
            .cause(
                "the member was removed, and its data cannot be used again. If you did not expect \
                 that, first [find out why](../operate/refusals.md)",
            )
            .remedy(
                "move its data and WAL directories aside, and keep it stopped until you add it \
                 again",
            )
            .see("Add a member", "tasks/members.md#add-a-member"),
        error("data-dir used by this member must be removed")
            .cause("the member was removed from its cluster")
            .remedy(
                "see [the previous \
                 entry](#the-member-has-been-permanently-removed-from-the-cluster)",
            ),
        error("this member's cluster was recovered without it")
            .cause("another member has formed a new cluster after a loss of quorum")
            .remedy("add this one to the recovered cluster")
            .see("Add the other members again", "operate/recovery.md#add-the-other-members-again"),
        error("cannot listen on TLS for ...: KeyFile and CertFile are not presented")
            .or("KeyFile and CertFile must both be present")
            .or("TLS key/cert (--cert-file, --key-file) must be provided")
            .cause("a URL to listen on has `https://`, but its certificate or key is not given")
            .remedy(solutions::NO_CERTIFICATE),
        foreign("open ...: no such file or directory")
            .or_in("the system", "open ...: permission denied")
            .cause("a certificate, a key or another file of the settings cannot be read")
            .remedy(solutions::FILE),
        error("auth: invalid auth options")
            .or("auth: invalid auth signature method")
            .or("auth: missing key data")
            .or("auth: cannot use ... for")
            .cause("--auth-token is malformed, or its keys are missing or do not suit its method")
            .remedy(solutions::TOKEN_OPTIONS),
        error("auth: public and private keys don't match")
            .cause("the two JWT keys are not a pair")
            .remedy(solutions::TOKEN_KEYS),
        error("cannot access data directory")
            .or("failed to list data directory")
            .cause("the path is wrong, or belongs to another user")
            .remedy(solutions::DATA_DIR),
        foreign("Permission denied (os error 13)")
            .cause(
                "a file in the data or WAL directory belongs to another user, often after a \
                 restore as root. The data is intact, so do not replace or restore the member",
            )
            .remedy(solutions::NO_ACCESS),
        error("failed to create the WAL")
            .or_in("etcd", "failed to create WAL")
            .cause(
                "a new member builds its WAL in a temporary directory next to --wal-dir, and then \
                 renames it. If permission is denied, it cannot write to the parent directory",
            )
            .remedy(solutions::WAL_PARENT)
            .see("A separate WAL directory", "operate/disks.md#a-separate-wal-directory"),
        foreign("Read-only file system (os error 30)")
            .cause("the member cannot write to its data or WAL directory")
            .remedy(solutions::READ_ONLY),
        error("storage directory ... is in use by another process")
            .or_in("etcd", "file already locked")
            .cause("another member or tool has the data directory open")
            .remedy(solutions::LOCKED),
        foreign("too many open files")
            .or("file descriptor limit of etcd process is too low")
            .cause("each connection needs a file descriptor")
            .remedy(solutions::OPEN_FILES),
        error("Running http and grpc server on single port")
            .cause(
                "the client URLs serve both gRPC and HTTP, which is the default. This is only a \
                 warning",
            )
            .remedy("ignore it, or give HTTP a port of its own with --listen-client-http-urls"),
        error("check file permission")
            .cause("other users can enter the data directory. This is only a warning")
            .remedy("run `chmod 700` on it"),
    ]
}
