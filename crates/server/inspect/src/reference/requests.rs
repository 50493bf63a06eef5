//! The errors of requests for keys, watches, leases and locks.

use api::error::Error as Etcd;
use client::Obstacle;

use super::entry::{Entry, error, etcd, foreign};
use crate::hints;

const AFTER_TIMEOUT: &str =
    "try again, although a write may have been applied. If it persists, run `etcdctl doctor`";

pub(super) fn availability() -> Vec<Entry> {
    vec![
        etcd(Etcd::NoLeader)
            .client(Obstacle::NoLeader)
            .see("The cluster has no leader", "operate/emergency.md#the-cluster-has-no-leader"),
        etcd(Etcd::Timeout)
            .remedy(AFTER_TIMEOUT)
            .see("The cluster is slow", "operate/emergency.md#the-cluster-is-slow"),
        etcd(Etcd::TimeoutDueToLeaderFail).remedy(AFTER_TIMEOUT),
        etcd(Etcd::TimeoutDueToConnectionLost).remedy(AFTER_TIMEOUT),
        etcd(Etcd::TimeoutWaitAppliedIndex)
            .remedy("try again, and check the member's CPU and disk"),
        etcd(Etcd::LeaderChanged).remedy(
            "try again. If it happens often although the disks are fast, raise \
                 --election-timeout on all members",
        ),
        error("is unhealthy: failed to commit proposal")
            .cause("`etcdctl endpoint health` could not read through this endpoint")
            .remedy("look up the error that follows")
            .see("The cluster has no leader", "operate/emergency.md#the-cluster-has-no-leader"),
        error("there is no connection available")
            .cause(
                "the member cannot serve now, as when it is cut off, and sends Go clients to \
                 another endpoint",
            )
            .remedy("give clients the endpoints of all members")
            .see(
                "One member is cut off",
                "operate/emergency.md#one-member-is-cut-off-from-the-others",
            ),
        error("not a primary lessor")
            .cause("the leader has changed during a request for a lease")
            .remedy("try again"),
        etcd(Etcd::Stopped).remedy("use another endpoint, or wait until the member has restarted"),
        etcd(Etcd::Canceled)
            .or("the client has disconnected")
            .or_in("Go clients", "context canceled")
            .remedy("if the client did not mean to give up, raise its timeout"),
        etcd(Etcd::DeadlineExceeded)
            .remedy("see [`context deadline exceeded`](#context-deadline-exceeded)"),
        error("apply request took too long")
            .or("request stats")
            .or_in("etcd", "read-only range request ... took too long")
            .cause(
                "a request was slow. For a read, `time-spent-in` names the slow stage, which is \
                 often replication",
            )
            .remedy(
                "if the stage is `reading`, or for a write, find the request's client with \
                 `etcdctl top`. If small requests are slow too, check the CPU and the disk",
            )
            .see("Failed and slow requests", "operate/doctor.md#failed-and-slow-requests"),
        error("waiting for ReadIndex response took too long")
            .cause("the leader has not confirmed a linearizable read in time")
            .remedy("check the leader's load, and the network between members"),
    ]
}

pub(super) fn data() -> Vec<Entry> {
    vec![
        etcd(Etcd::Compacted).or("mvcc: required revision has been compacted").remedy_for(
            "For a watch",
            "read the keys again, and watch from the next revision. Kubernetes does so by \
                 itself",
        ),
        etcd(Etcd::FutureRev).or("mvcc: required revision is a future revision"),
        etcd(Etcd::EmptyKey)
            .remedy("name a key. To read all keys, use `etcdctl get \"\" --prefix`"),
        etcd(Etcd::KeyNotFound).remedy("create the key first, or give each operation a request"),
        etcd(Etcd::ValueProvided).remedy("omit one of the two"),
        etcd(Etcd::LeaseProvided).remedy("omit one of the two"),
        etcd(Etcd::DuplicateKey).remedy("write each key at most once in each branch"),
        etcd(Etcd::InvalidSortOption).remedy("use an order and a target that the protocol defines"),
        error("RangeStream does not support")
            .cause("a streamed range has a sort order or a filter by revision")
            .remedy("omit it, or use an ordinary range"),
        etcd(Etcd::LeaseNotFound),
        etcd(Etcd::LeaseExist).remedy("request the ID 0, so that the member chooses one"),
        etcd(Etcd::LeaseTtlTooLarge),
        etcd(Etcd::WatchCanceled).remedy("watch again, from the revision after the last event"),
        error("mvcc: watcher range is empty")
            .cause("the end of the range is not after its key")
            .remedy("correct the range"),
        error("mvcc: duplicate watch ID provided on the WatchStream")
            .cause("another watcher of the stream has that ID")
            .remedy("choose another ID, or let the member choose one"),
        error("mutex: session is expired")
            .or("lost watcher waiting for delete")
            .cause(
                "the lease or the watch of a client has ended while it waited for a lock or an \
                 election, or another call with that lease has given up",
            )
            .remedy("grant a new lease, keep it alive, and try again"),
        error("election: no leader")
            .cause("nobody campaigns under that name. This is not about the cluster's leader")
            .remedy("start a candidate, or observe the election until it has one"),
        error("election: not leader")
            .or("\"leader\" field must be provided")
            .cause("the request lacks the key of the election's current leader")
            .remedy("campaign again, and send the leader key of that response"),
        error("etcdserver: unknown alarm action")
            .or("etcdserver: unknown alarm type")
            .cause("an alarm request has a number that the protocol does not define")
            .remedy("correct the client"),
        foreign("Method Not Allowed")
            .or_in("the JSON gateway", "invalid value for bytes field")
            .cause(
                "a request to the JSON gateway is not a POST, or a key or value is not in base64",
            )
            .remedy("use POST and base64")
            .see("Write and read", "tasks/curl.md#write-and-read"),
        error("unknown service")
            .or("unknown method ... for service")
            .or("etcdserver: unknown method")
            .cause(
                "the member does not have the service, method or action that the client asks for",
            )
            .remedy(
                "check the member's version with `etcdctl endpoint status`. oxetcd's own commands \
                 do not work with etcd",
            ),
        etcd(Etcd::InvalidClientApiVersion).remedy("correct the client, or omit that metadata"),
        error("protocol error: received message with")
            .or("grpc: failed to decompress the message")
            .or("grpc: Decompressor is not installed for grpc-encoding")
            .cause("the request is not valid gRPC, or has another compression than gzip")
            .remedy("turn the client's compression off, and check any proxy in between"),
        error("etcdserver: the request has been applied and must not be repeated")
            .cause("a write has succeeded, but the keys that it returns could not be read")
            .remedy("read the keys with a new request, and look up the rest of the message"),
        error("etcdserver: the response ended early")
            .or("etcdserver: the response has fewer keys than were counted")
            .or("etcdserver: the response does not have the length that was measured")
            .cause("the member could not finish a large response")
            .remedy(
                "repeat the read. If that fails too, read the server log, and run `etcdctl doctor`",
            ),
        error("oxetcd: continuous backup is not enabled on this member")
            .cause("a backup command went to a member without a backup")
            .remedy("start it with --backup-url")
            .see("the backup's page", "operate/backup.md"),
    ]
}

pub(super) fn limits() -> Vec<Entry> {
    vec![
        etcd(Etcd::NoSpace)
            .see("Writes fail", "operate/emergency.md#writes-fail-with-database-space-exceeded"),
        etcd(Etcd::RequestTooLarge).or("the HTTP request body exceeds"),
        error("grpc: received ... larger than max")
            .or("trying to send ... larger than max")
            .or("encoded message length too large")
            .hint(hints::TOO_LARGE),
        etcd(Etcd::TooManyOps),
        etcd(Etcd::TooManyRequests)
            .remedy(
                "retry after a pause. The member also returns this at its other limits, and \
                 `etcdctl doctor` names the client and the limit",
            )
            .see("Refused requests", "operate/isolation.md#refused-requests"),
        error("a limit refused a client's request")
            .cause("the member has refused a request in order to protect itself or other clients")
            .remedy("look up the field `error` on this page")
            .see("Refused requests", "operate/isolation.md#refused-requests"),
        error("the member is short of memory")
            .or("needs ... bytes of memory, but at most ... can be used at once")
            .or("closing a stalled client connection")
            .cause("requests and unread responses have filled the member's memory budget")
            .remedy("read fewer keys at a time, or give the member more memory")
            .see("The memory budget", "operate/isolation.md#the-memory-budget"),
        error("etcdserver: the member has memory to delete only ... keys at once")
            .or("etcdserver: the member would lack the memory to delete more keys with leases")
            .cause("a deletion needs memory for each key, also when a lease expires")
            .remedy(
                "delete the keys in parts and compact after each, or give the member more memory",
            ),
        error("etcdserver: the response would have more than ... bytes")
            .or("etcdserver: the events of revision ... more than one message can hold")
            .cause("the response does not fit into a gRPC message")
            .remedy(
                "request fewer keys at a time. Watch with fragments, or without previous values",
            ),
        error("aborted a slowly read response, because a compaction had to remove its revision")
            .or("snapshot aborted")
            .cause("a client has read so slowly that it held back a compaction or other work")
            .remedy("repeat the request over a faster connection")
            .see("Slow readers", "reference/limits.md#slow-readers-and-compactions"),
        error("oxetcd: the transaction was refused because it would delay all other writes")
            .cause("many of the ranges that it compares or deletes overlap")
            .remedy("merge the ranges, or split the transaction"),
        error("the connection has too many open streams")
            .or("the v2 API has its maximum of ... watchers")
            .cause("a client keeps opening streams or watches without closing them")
            .remedy("find it with `etcdctl top`, and let it close those that it no longer reads"),
        error("oxetcd: a request may name at most ... revisions")
            .cause("a request to one of oxetcd's own methods lists too many revisions")
            .remedy("split the request"),
        error("oxetcd: invalid quota")
            .or("oxetcd: no quota for ... was set at run time")
            .cause(
                "the quota is malformed, or the one to remove does not exist or comes from a flag",
            )
            .remedy("correct the prefix. To lift the quota of a flag, set it to 0")
            .see("Quotas by prefix", "operate/quotas.md"),
        error(
            "oxetcd: the write was refused because this member failed to count the size of a \
                 prefix",
        )
        .cause("the member cannot enforce a prefix quota")
        .remedy("use another member, and read this one's server log"),
        error("oxetcd: the request was rejected because the audit log cannot be written")
            .cause("the member runs with --audit-log-on-failure=reject")
            .remedy("make the audit log's file writable, or free space on its disk")
            .see("the audit log's failures", "operate/audit.md#failures"),
    ]
}
