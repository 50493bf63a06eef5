//! `etcdutl lost-writes`: lists the writes that a fenced member has and the recovered cluster
//! lacks, or those that an outdated member may have alone.

use std::ops::ControlFlow;

use anyhow::{Context, Result};
use api::{
    etcdserverpb::{InternalRaftRequest, RequestOp, request_op::Request},
    ids::RaftIndex,
    raftpb::Entry,
};
use backend::{
    Backend, Bucket,
    engine::{LmdbBackend, LmdbOptions},
    snapshot::key_value,
};
use base64::{Engine, engine::general_purpose::STANDARD};
use bytes::Bytes;
use datadir::{DataDir, Fence};
use prost::Message;
use repair::{
    readers::{
        log::Log,
        summary::{Summary, is_write},
    },
    reports::{Fault, MemberReport},
    rules::{
        fence::{are_twins, former_urls, yields_to},
        loss::{self, Loss},
        outdated,
    },
};
use serde_json::{Value, json};
use vfs::os::OsFs;

use crate::{
    certificates::Certificates,
    member_dir::MemberDir,
    open::Timeout,
    peer_query::{PeerQuery, Reply},
};

/// The bytes of a value that the plain output shows.
const SHOWN_BYTES_MAX: usize = 60;

/// Returns what would be lost with the data of a fenced member.
pub(crate) fn assess(dir: &DataDir, own: &MemberReport, fence: &Fence) -> Loss {
    loss::assess(own, Summary::read(&OsFs, dir.wal()).ok().as_ref(), &fence.recoveries)
}

/// Returns whether `other` belongs to a cluster that was recovered from the one of `own`, or
/// alongside it.
pub(crate) fn has_replaced(other: &MemberReport, own: &MemberReport) -> bool {
    other.cluster != own.cluster && (yields_to(own, other) || are_twins(own, other))
}

/// One operation of a lost write.
#[derive(Default)]
struct Write {
    /// The Raft index of a write in the WAL, or 0.
    index: u64,
    /// The Raft term of a write in the WAL, or 0.
    term: u64,
    /// The revision of a write in the backend, or 0.
    revision: i64,
    is_committed: bool,
    operation: String,
    /// The branch of a transaction that contains the operation.
    branch: Option<&'static str>,
    key: Bytes,
    range_end: Bytes,
    value: Bytes,
    lease: i64,
}

/// Runs the command, and returns its output.
pub(crate) fn list(
    dir: &DataDir,
    certificates: &Certificates,
    as_json: bool,
    timeout: Timeout,
) -> Result<String> {
    let peers = PeerQuery::new(certificates, Some(dir))?;
    let member = MemberDir::hold(dir, timeout)?;
    member.ids()?;
    let own = member.examine()?.context("the member is running: stop it first")?;
    if dir.root().join(outdated::MARKER).exists() {
        return list_all(dir, &own, as_json);
    }

    let mark = dir.read::<Fence>()?;
    let fence = mark.clone().filter(|mark| !mark.recoveries.is_empty());
    let fence = fence.or_else(|| ask_for_fence(dir, &own, &peers)).or(mark);
    // A sole voter that has waited for the rest of its cluster has no marker.
    if fence.is_none() && own.voters().map(|it| it.id).eq([own.member]) {
        return list_all(dir, &own, as_json);
    }
    let fence = fence.context(
        "this member is not known to have been replaced by a recovery: its data directory is not \
         marked as superseded or outdated, and no member of a recovered cluster responded",
    )?;

    let log = Summary::read(&OsFs, dir.wal()).ok();
    if loss::is_old_copy(&own, log.as_ref(), &fence.recoveries) {
        return list_all(dir, &own, as_json);
    }
    let loss = loss::assess(&own, log.as_ref(), &fence.recoveries);

    let mut writes = Vec::new();
    let gap = match shared_revision(&own, &fence) {
        Some(after) if loss.is_partial => add_history(dir, &own, after, &mut writes)?,
        _ => None,
    };
    let lost = log.map_or(Vec::new(), |log| loss::lost_writes(&own, &log, &fence.recoveries));
    if let Some(first) = lost.first() {
        let is_lost = |entry: &Entry| lost.binary_search(&RaftIndex(entry.index)).is_ok();
        logged(&Log::read(&OsFs, dir.wal())?, RaftIndex(first.0 - 1), &own, is_lost, &mut writes)?;
    }

    if as_json {
        return Ok(json_report(loss, &writes));
    }
    let mut text = format!("Member {} {loss}.\n", own.member);
    if loss.is_partial {
        text += "The list may be incomplete, because the WAL lacks entries after the recovery \
                 point, or that point is unknown. Lines that begin with \"revision\" come from the \
                 backend's history, and may repeat WAL entries.\n";
    }
    text.extend(gap);
    text.extend(writes.iter().map(Write::line));
    Ok(text)
}

/// Asks all known members for a cluster that has replaced that of `own`.
fn ask_for_fence(dir: &DataDir, own: &MemberReport, peers: &PeerQuery) -> Option<Fence> {
    let known = dir.known_members().into_iter().chain(own.members.clone());
    let mut urls: Vec<String> = known.flat_map(|peer| peer.urls).collect();
    urls.extend(former_urls(&own.recoveries).cloned());
    urls.sort_unstable();
    urls.dedup();
    let mut others = peers.ask(&urls).into_iter().filter_map(Reply::into_state);
    others.find(|other| has_replaced(other, own)).map(|other| Fence::of(&other))
}

/// Lists every write of an outdated member, because nothing records where its history has left
/// that of its cluster.
fn list_all(dir: &DataDir, own: &MemberReport, as_json: bool) -> Result<String> {
    crate::open::warn_of_torn_tail(dir.wal());
    let log = Log::read(&OsFs, dir.wal());
    let mut writes = Vec::new();
    let has_all = |log: &Log| log.first == RaftIndex(0) && log.last.index >= own.applied;
    let needs_backend = !log.as_ref().is_ok_and(has_all);
    let gap = if needs_backend { add_history(dir, own, 0, &mut writes)? } else { None };
    if let Ok(log) = &log {
        logged(log, log.first, own, is_write, &mut writes)?;
    }
    if as_json {
        return Ok(json_report(Loss { is_partial: true, ..Loss::default() }, &writes));
    }

    let mut text = format!(
        "If member {} has an old copy of its data, nothing records when that copy was made. These \
         are the writes that it still has, oldest first, so the cluster lacks only the last \
         ones, if any. A sole voter begins a new term at every start. Lines that begin with \
         \"revision\" come from the backend's history, and may repeat WAL entries.\n",
        own.member
    );
    if let Err(error) = &log {
        text += &format!("The list is incomplete, because the WAL cannot be read: {error}\n");
    }
    text.extend(gap);

    for of_term in writes.chunk_by(|one, next| one.term == next.term) {
        if of_term[0].term > 0 {
            text += &format!("Term {}:\n", of_term[0].term);
        }
        text.extend(of_term.iter().map(Write::line));
    }
    Ok(text)
}

/// Adds as much of the backend's [`history`] as can be read. Returns a line about the rest, if any.
fn add_history(
    dir: &DataDir,
    own: &MemberReport,
    after: i64,
    writes: &mut Vec<Write>,
) -> Result<Option<String>> {
    // A fault may be the WAL's. A backend with an applied index has passed the check of its pages.
    let is_unread = own.applied == RaftIndex(0);
    match &own.fault {
        None | Some(Fault::Alarm | Fault::NoBackend) => history(dir, after, writes).map(|()| None),
        Some(fault) if is_unread => {
            Ok(Some(format!("The list lacks the backend's history, because {fault}.\n")))
        }
        Some(_) => Ok(history(dir, after, writes).err().map(|error| {
            format!("The list lacks some or all of the backend's history: {error:#}\n")
        })),
    }
}

fn json_report(loss: Loss, writes: &[Write]) -> String {
    let writes: Vec<Value> = writes.iter().map(Write::json).collect();
    let report = json!({
        "committed": loss.writes, "unconfirmed": loss.unconfirmed,
        "partial": loss.is_partial, "writes": writes,
    });
    format!("{report}\n")
}

/// Adds the operations of the entries after an index that `is_wanted` accepts.
fn logged(
    log: &Log,
    after: RaftIndex,
    own: &MemberReport,
    is_wanted: impl Fn(&Entry) -> bool,
    writes: &mut Vec<Write>,
) -> Result<()> {
    for entry in log.entries(after) {
        let entry = entry?;
        if is_wanted(&entry) {
            let Entry { index, term, .. } = entry;
            let is_committed = RaftIndex(index) <= own.commit;
            let decoded = decode(&entry).into_iter();
            writes.extend(decoded.map(|write| Write { index, term, is_committed, ..write }));
        }
    }
    Ok(())
}

/// Returns the last revision that the member and the recovered cluster have in common.
fn shared_revision(own: &MemberReport, fence: &Fence) -> Option<i64> {
    fence.recoveries.iter().find_map(|theirs| {
        let twin =
            own.recoveries.iter().find(|ours| ours.from == theirs.from && ours.to != theirs.to);
        let direct = (theirs.from == own.cluster).then_some(theirs.revision);
        direct.or(twin.map(|ours| ours.revision.min(theirs.revision)))
    })
}

/// Adds the changes after a revision that compaction has left in the backend.
fn history(dir: &DataDir, after: i64, writes: &mut Vec<Write>) -> Result<()> {
    let backend = LmdbBackend::open(&dir.store(), LmdbOptions::default())?;
    let from = after.saturating_add(1).to_be_bytes();
    let mut failure = Ok(());
    backend.read()?.scan(Bucket::Key, &from, &mut |stored, value| {
        match key_value(stored, &Bytes::copy_from_slice(value)) {
            // A restore or recovery raises the revision with a row that no client has written.
            Ok((.., kv)) if kv.key.is_empty() => {}
            Ok((revision, is_deletion, kv)) => writes.push(Write {
                revision: revision.main,
                is_committed: true,
                value: kv.value,
                lease: kv.lease,
                ..Write::of(if is_deletion { "delete" } else { "put" }, kv.key)
            }),
            Err(error) => failure = Err(error),
        }
        ControlFlow::Continue(())
    })?;
    Ok(failure?)
}

/// Returns the operations of an entry. Passwords are left out.
fn decode(entry: &Entry) -> Vec<Write> {
    let Ok(request) = InternalRaftRequest::decode(entry.data.clone()) else {
        let v2 = apply::V2Request::decode(entry.data.clone()).unwrap_or_default();
        let operation = format!("v2-{}", v2.method.to_ascii_lowercase().escape_ascii());
        return vec![Write { value: v2.val, ..Write::of(&operation, v2.path) }];
    };

    let mut writes = Vec::new();
    let kv = [
        request.put.map(Request::RequestPut),
        request.delete_range.map(Request::RequestDeleteRange),
        request.txn.map(Request::RequestTxn),
    ];
    kv.into_iter().flatten().for_each(|request| flatten(request, None, &mut writes));

    let leases = [
        ("lease-grant", request.lease_grant.map(|r| r.id)),
        ("lease-revoke", request.lease_revoke.map(|r| r.id)),
    ];
    for (operation, lease) in leases {
        writes.extend(lease.map(|lease| Write { lease, ..Write::of(operation, Bytes::new()) }));
    }

    let auth = [
        ("auth-enable", request.auth_enable.map(|_| Default::default())),
        ("auth-disable", request.auth_disable.map(|_| Default::default())),
        ("user-add", request.auth_user_add.map(|r| r.name)),
        ("user-delete", request.auth_user_delete.map(|r| r.name)),
        ("user-passwd", request.auth_user_change_password.map(|r| r.name)),
        ("user-grant-role", request.auth_user_grant_role.map(|r| r.user)),
        ("user-revoke-role", request.auth_user_revoke_role.map(|r| r.name)),
        ("role-add", request.auth_role_add.map(|r| r.name)),
        ("role-delete", request.auth_role_delete.map(|r| r.role)),
        ("role-grant-permission", request.auth_role_grant_permission.map(|r| r.name)),
        ("role-revoke-permission", request.auth_role_revoke_permission.map(|r| r.role)),
    ];
    for (operation, name) in auth {
        writes.extend(name.map(|name| Write::of(operation, name.into())));
    }
    writes
}

fn flatten(request: Request, branch: Option<&'static str>, writes: &mut Vec<Write>) {
    match request {
        Request::RequestPut(put) => {
            writes.push(Write {
                branch,
                value: put.value,
                lease: put.lease,
                ..Write::of("put", put.key)
            });
        }
        Request::RequestDeleteRange(delete) => {
            writes.push(Write {
                branch,
                range_end: delete.range_end,
                ..Write::of("delete", delete.key)
            });
        }
        Request::RequestTxn(txn) => {
            let (success, failure) = match (txn.compare.is_empty(), branch) {
                (true, _) => (branch, None),
                (false, None) => (Some("success"), Some("failure")),
                (false, Some(_)) => (Some("nested"), Some("nested")),
            };

            let taken = txn.success.into_iter().map(|op| (op, success));
            let other =
                txn.failure.into_iter().filter(|_| failure.is_some()).map(|op| (op, failure));
            for (RequestOp { request }, branch) in taken.chain(other) {
                request.into_iter().for_each(|request| flatten(request, branch, writes));
            }
        }
        Request::RequestRange(_) => {}
    }
}

impl Write {
    fn of(operation: &str, key: Bytes) -> Write {
        Write { operation: operation.to_owned(), key, ..Write::default() }
    }

    fn line(&self) -> String {
        let mut line = match self.index {
            0 => format!("revision {}: {}", self.revision, self.operation),
            index => format!("entry {index}: {}", self.operation),
        };
        let (shown, rest) = self.value.split_at(self.value.len().min(SHOWN_BYTES_MAX));
        let parts = [
            (!self.key.is_empty()).then(|| format!(" \"{}\"", self.key.escape_ascii())),
            (!self.range_end.is_empty())
                .then(|| format!(" up to \"{}\"", self.range_end.escape_ascii())),
            (!shown.is_empty()).then(|| format!(" = \"{}\"", shown.escape_ascii())),
            (!rest.is_empty()).then(|| format!(" and {} more bytes", rest.len())),
            (self.lease != 0).then(|| format!(" (lease {:016x})", self.lease)),
            self.branch.map(|branch| format!(" (in a {branch} branch of a transaction)")),
            (!self.is_committed).then(|| " (not known to be committed)".to_owned()),
        ];
        line.extend(parts.into_iter().flatten());
        line + "\n"
    }

    fn json(&self) -> Value {
        json!({
            "index": self.index, "revision": self.revision, "committed": self.is_committed,
            "operation": self.operation, "branch": self.branch, "key": STANDARD.encode(&self.key),
            "range_end": STANDARD.encode(&self.range_end), "value": STANDARD.encode(&self.value),
            "lease": self.lease, "term": self.term,
        })
    }
}

#[cfg(test)]
mod tests {
    use api::etcdserverpb::{AuthUserAddRequest, Compare, PutRequest, TxnRequest};

    use super::*;

    fn lines(request: InternalRaftRequest) -> String {
        let writes = decode(&Entry { data: request.encode_to_vec().into(), ..Entry::default() });
        writes
            .into_iter()
            .map(|write| Write { index: 7, is_committed: true, ..write }.line())
            .collect()
    }

    #[test]
    fn the_json_output_keeps_its_bytes() {
        let write = Write { index: 17, term: 12, ..Write::of("put", "k".into()) };
        let expected = concat!(
            r#"{"committed":0,"partial":false,"unconfirmed":0,"writes":[{"branch":null,"#,
            r#""committed":false,"index":17,"key":"aw==","lease":0,"operation":"put","#,
            r#""range_end":"","revision":0,"term":12,"value":""}]}"#,
            "\n"
        );
        assert_eq!(json_report(Loss::default(), &[write]), expected);
    }

    #[test]
    fn the_row_that_raises_the_revision_is_not_a_write() {
        use api::{ids::Revision, kv::KeyValue};
        use backend::{Op, schema::key::RevisionKey};

        let root = tempfile::tempdir().unwrap();
        let dir = DataDir::new(root.path(), None);
        let store = dir.store();
        std::fs::create_dir_all(&store).unwrap();
        let row = |main, value: Vec<u8>| {
            let key = RevisionKey::new(Revision { main, sub: 0 }, false).to_bytes();
            Op::Put { bucket: Bucket::Key, key, value: value.into() }
        };
        let written = KeyValue { key: "k".into(), mod_revision: 2, ..KeyValue::default() };
        let rows = [row(2, written.encode_to_vec()), row(1000, Vec::new())];
        LmdbBackend::open(&store, LmdbOptions::default()).unwrap().commit(&rows).unwrap();

        let mut writes = Vec::new();
        history(&dir, 0, &mut writes).unwrap();
        assert_eq!(writes.iter().map(|write| write.revision).collect::<Vec<_>>(), [2]);
    }

    #[test]
    fn both_branches_of_a_transaction_are_listed_and_passwords_are_not() {
        let put = |key: &'static str| {
            let put = PutRequest { key: key.into(), value: "v".into(), ..PutRequest::default() };
            vec![RequestOp { request: Some(Request::RequestPut(put)) }]
        };
        let txn =
            TxnRequest { compare: vec![Compare::default()], success: put("a"), failure: put("b") };
        assert_eq!(
            lines(InternalRaftRequest { txn: Some(txn), ..Default::default() }),
            "entry 7: put \"a\" = \"v\" (in a success branch of a transaction)\n\
             entry 7: put \"b\" = \"v\" (in a failure branch of a transaction)\n"
        );
        let add = AuthUserAddRequest {
            name: "ann".into(),
            password: "secret".into(),
            ..Default::default()
        };
        let request = InternalRaftRequest { auth_user_add: Some(add), ..Default::default() };
        assert_eq!(lines(request), "entry 7: user-add \"ann\"\n");
    }
}
