//! The simple format, which is the default.

use std::io::{self, Write};

use api::{
    authpb::{Permission, permission},
    etcdserverpb::{self as pb, AlarmType, response_op::Response},
    kv::RawKeyValue,
    range::prefix_end,
};
use client::watch::WatchResponse;
use go_text::quote::hex_escape;
use key_view::decode::text;

use crate::{
    output::{Health, Output, decoded},
    rows,
};

pub(crate) struct Simple {
    /// Whether keys and values are printed as `\xNN` escapes.
    pub(crate) hex: bool,
    pub(crate) value_only: bool,
    /// Whether the output is a terminal, for which control characters in keys are escaped.
    pub(crate) terminal: bool,
}

impl Simple {
    pub(crate) fn print(&self, output: &Output<'_>, out: &mut dyn Write) -> io::Result<()> {
        let cluster = |header: &Option<pb::ResponseHeader>| header.map_or(0, |h| h.cluster_id);
        match output {
            Output::Get(response) => self.kvs(&response.kvs, out),
            Output::Put(response) => self.put(response, out),
            Output::Del(response) => self.del(response, out),
            Output::Txn(response) => self.txn(response, out),
            Output::Watch(response) => self.watch(response, out),
            Output::MoveLeader { leader, target, .. } => {
                writeln!(out, "Leadership transferred from {leader:x} to {target:x}")
            }
            Output::Downgrade { action, response } => {
                let version = &response.version;
                writeln!(out, "Downgrade {action} success, cluster version {version}")
            }
            Output::Alarm(response) => alarm(response, out),
            Output::AuthStatus(response) => {
                writeln!(out, "Authentication Status: {}", response.enabled)?;
                writeln!(out, "AuthRevision: {}", response.auth_revision)
            }
            Output::EndpointHealth(list) => health(list, out),
            Output::EndpointStatus(list) => lines(list, rows::status, out),
            Output::EndpointHashKv(list) => lines(list, rows::hash, out),
            Output::Grant(r) => writeln!(out, "lease {:016x} granted with TTL({}s)", r.id, r.ttl),
            Output::Revoke { id, .. } => writeln!(out, "lease {id:016x} revoked"),
            Output::KeepAlive(r) => {
                writeln!(out, "lease {:016x} keepalived with TTL({})", r.id, r.ttl)
            }
            Output::TimeToLive { response, keys } => time_to_live(response, *keys, out),
            Output::Leases(response) => {
                writeln!(out, "found {} leases", response.leases.len())?;
                response.leases.iter().try_for_each(|lease| writeln!(out, "{:016x}", lease.id))
            }
            Output::MemberAdd(response) => {
                let member = response.member.clone().unwrap_or_default();
                let learner = if member.is_learner { " as learner " } else { " " };
                let cluster = cluster(&response.header);
                writeln!(out, "Member {:16x} added{learner}to cluster {cluster:16x}", member.id)
            }
            Output::MemberChanged { id, what, list } => {
                let cluster = cluster(&list.header);
                writeln!(out, "Member {id:16x} {what} cluster {cluster:16x}")
            }
            Output::MemberList(response) => lines(&response.members, rows::member, out),
            Output::RoleGet { role, response } => role_get(role, response, out),
            Output::RoleList(r) => r.roles.iter().try_for_each(|role| writeln!(out, "{role}")),
            Output::UserGet { user, response } => {
                let roles: String = response.roles.iter().map(|role| format!(" {role}")).collect();
                writeln!(out, "User: {user}\nRoles:{roles}")
            }
            Output::UserList(r) => r.users.iter().try_for_each(|user| writeln!(out, "{user}")),
            Output::Done { text, .. } => out.write_all(&[text, &b"\n"[..]].concat()),
        }
    }

    fn kv(&self, kv: &RawKeyValue, out: &mut dyn Write) -> io::Result<()> {
        let kv = decoded(kv);
        if !self.value_only {
            self.key(&kv.key, out)?;
        }
        self.bytes(&kv.value, out)
    }

    fn key(&self, key: &[u8], out: &mut dyn Write) -> io::Result<()> {
        match self.terminal && !self.hex {
            true => writeln!(out, "{}", text::key(key)),
            false => self.bytes(key, out),
        }
    }

    fn bytes(&self, bytes: &[u8], out: &mut dyn Write) -> io::Result<()> {
        if !self.hex {
            out.write_all(bytes)?;
            return out.write_all(b"\n");
        }
        let mut escapes = [[0; 4]; 256];
        for chunk in bytes.chunks(escapes.len()) {
            for (escape, byte) in escapes.iter_mut().zip(chunk) {
                *escape = hex_escape(*byte);
            }
            out.write_all(escapes[..chunk.len()].as_flattened())?;
        }
        out.write_all(b"\n")
    }

    fn kvs(&self, kvs: &[RawKeyValue], out: &mut dyn Write) -> io::Result<()> {
        kvs.iter().try_for_each(|kv| self.kv(kv, out))
    }

    fn put(&self, response: &pb::PutResponse, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "OK")?;
        response.prev_kv.iter().try_for_each(|kv| self.kv(kv, out))
    }

    fn del(&self, response: &pb::DeleteRangeResponse, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "{}", response.deleted)?;
        self.kvs(&response.prev_kvs, out)
    }

    fn txn(&self, response: &pb::TxnResponse, out: &mut dyn Write) -> io::Result<()> {
        writeln!(out, "{}", if response.succeeded { "SUCCESS" } else { "FAILURE" })?;
        for op in &response.responses {
            writeln!(out)?;
            match &op.response {
                Some(Response::ResponseRange(range)) => self.kvs(&range.kvs, out)?,
                Some(Response::ResponsePut(put)) => self.put(put, out)?,
                Some(Response::ResponseDeleteRange(del)) => self.del(del, out)?,
                Some(Response::ResponseTxn(txn)) => self.txn(txn, out)?,
                None => writeln!(out, "unexpected response {op:?}")?,
            }
        }
        Ok(())
    }

    fn watch(&self, response: &WatchResponse, out: &mut dyn Write) -> io::Result<()> {
        for event in &response.events {
            writeln!(out, "{}", event.r#type().as_str_name())?;
            event.prev_kv.iter().try_for_each(|kv| self.kv(kv, out))?;
            self.kv(event.kv.as_ref().unwrap_or(&RawKeyValue::default()), out)?;
        }
        Ok(())
    }
}

fn lines<T>(items: &[T], row: fn(&T) -> Vec<String>, out: &mut dyn Write) -> io::Result<()> {
    items.iter().try_for_each(|item| writeln!(out, "{}", row(item).join(", ")))
}

/// Prints healthy endpoints to `out`, and the others to standard error.
fn health(list: &[Health], out: &mut dyn Write) -> io::Result<()> {
    for Health { endpoint, took, error } in list {
        if error.is_empty() {
            let done = "successfully committed proposal";
            writeln!(out, "{endpoint} is healthy: {done}: took = {took}")?;
        } else {
            out.flush()?;
            eprintln!("{endpoint} is unhealthy: failed to commit proposal: {error}");
        }
    }
    Ok(())
}

/// Prints alarms in protobuf's text format, which omits zero fields.
fn alarm(response: &pb::AlarmResponse, out: &mut dyn Write) -> io::Result<()> {
    for alarm in &response.alarms {
        let mut parts = Vec::new();
        if alarm.member_id != 0 {
            parts.push(format!("memberID:{}", alarm.member_id));
        }
        match AlarmType::try_from(alarm.alarm) {
            Ok(AlarmType::None) => {}
            Ok(kind) => parts.push(format!("alarm:{}", kind.as_str_name())),
            Err(_) => parts.push(format!("alarm:{}", alarm.alarm)),
        }
        writeln!(out, "{}", parts.join(" "))?;
    }
    Ok(())
}

fn time_to_live(
    response: &pb::LeaseTimeToLiveResponse,
    keys: bool,
    out: &mut dyn Write,
) -> io::Result<()> {
    let id = response.id;
    let granted = response.granted_ttl;
    let ttl = response.ttl;
    if granted == 0 && ttl == -1 {
        return writeln!(out, "lease {id:016x} already expired");
    }
    write!(out, "lease {id:016x} granted with TTL({granted}s), remaining({ttl}s)")?;
    if keys {
        out.write_all(&[b", attached keys([", &response.keys.join(&b' ')[..], b"])"].concat())?;
    }
    out.write_all(b"\n")
}

fn role_get(role: &str, response: &pb::AuthRoleGetResponse, out: &mut dyn Write) -> io::Result<()> {
    writeln!(out, "Role {role}")?;
    let everything = role == "root" && response.perm.is_empty();
    for (title, kind) in
        [("KV Read:", permission::Type::Read), ("KV Write:", permission::Type::Write)]
    {
        writeln!(out, "{title}")?;
        if everything {
            writeln!(out, "\t[, <open ended>")?;
        }
        for perm in &response.perm {
            if perm.perm_type() == kind || perm.perm_type() == permission::Type::Readwrite {
                permission(perm, out)?;
            }
        }
    }
    Ok(())
}

fn permission(perm: &Permission, out: &mut dyn Write) -> io::Result<()> {
    let key = &perm.key[..];
    let end = &perm.range_end[..];
    if end.is_empty() {
        return out.write_all(&[b"\t", key, b"\n"].concat());
    }
    match end {
        b"\0" => out.write_all(&[b"\t[", key, b", <open ended>"].concat())?,
        end => out.write_all(&[b"\t[", key, b", ", end, b")"].concat())?,
    }
    if !key.is_empty() && prefix_end(key) == end {
        out.write_all(&[b" (prefix ", key, b")"].concat())?;
    }
    out.write_all(b"\n")
}
