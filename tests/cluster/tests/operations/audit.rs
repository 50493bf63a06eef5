//! Tests the records of the audit log, and that it never contains secrets.

use std::{fs, os::unix::fs::PermissionsExt, path::Path};

use anyhow::{Context, Result, ensure};
use api::{
    etcdserverpb::{self as pb, Compare, PutRequest, TxnRequest, compare::TargetUnion},
    v3electionpb::{CampaignRequest, LeaderKey, ProclaimRequest, election_client::ElectionClient},
};
use cluster::{
    cluster::{Cluster, patiently},
    http,
    requests::{nested, put_op, put_request, range_request, success},
};
use prost::Message as _;
use serde_json::{Value, json};

use super::{Ctl, logged, measured, options, usage::channel};

/// Every value, password and invalid token contains this. Its length is a multiple of three, so
/// that its base64 form is the same at the start of any value.
const SECRET: &str = "hush-hush";

pub(crate) fn records(path: &Path) -> Result<Vec<Value>> {
    Ok(fs::read_to_string(path)?.lines().map(serde_json::from_str).collect::<Result<_, _>>()?)
}

/// Counts the records that have all fields of `expected`.
pub(crate) fn count(records: &[Value], expected: &Value) -> usize {
    let fields = expected.as_object().expect("an object");
    records.iter().filter(|it| fields.iter().all(|(name, value)| it[name] == *value)).count()
}

#[test]
fn no_value_password_or_token_is_logged_through_grpc_the_gateway_or_v2() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("audit.log");
    let mut options = options(1)?.flag(&format!("--audit-log-path={}", path.display()));
    options
        .flags
        .extend(["--audit-log-methods=all", "--bcrypt-cost=4", "--enable-v2"].map(Into::into));
    Cluster::with(options, async |cluster| {
        let ctl = Ctl::at(cluster, 0)?;
        let address = cluster.server(0).address;
        let mut c = cluster.connection(0);
        let mut election = ElectionClient::new(channel(cluster, 0)?);
        let form = [("Content-Type", "application/x-www-form-urlencoded")];
        let line = format!("PUT /v2/keys/old?prevValue={SECRET}");
        http::ask(&address, &line, &form, &format!("value={SECRET}")).await?;
        let user = json!({"user": "old", "password": SECRET}).to_string();
        http::ask(&address, "PUT /v2/auth/users/old", &[], &user).await?;
        for line in [&format!("user add root:{SECRET}"), "user grant-role root root", "auth enable"]
        {
            ctl.prints(line, 0, &[]).await?;
        }
        let login = |name: &str, password: &str| pb::AuthenticateRequest {
            name: name.into(),
            password: password.into(),
        };
        let mut token = c.auth.authenticate(login("root", SECRET)).await?.into_inner().token;
        let mut secrets = vec![
            SECRET.to_owned(),
            "aHVzaC1odXNo".into(),
            "JDJ".into(),
            "$2".into(),
            token.clone(),
        ];
        let mut expected = vec![json!({"method": "v2/PUT"})];

        // Sends a request through gRPC and the gateway, and expects two records with these fields.
        macro_rules! both {
            ($client:expr, $call:ident, $path:literal, $url:literal, $request:expr, $fields:tt) => {
                let mut request = tonic::Request::new($request);
                let schema = go_text::protojson::method($path).context("a method")?.input;
                let body = go_text::protojson::encode(schema, &request.get_ref().encode_to_vec())?;
                request.metadata_mut().insert("token", token.parse()?);
                let _any_outcome = $client.$call(request).await;
                http::ask(
                    &address,
                    concat!("POST /v3/", $url),
                    &[("Authorization", &token)],
                    &body,
                )
                .await?;
                let mut fields = json!($fields);
                fields["method"] = $path.rsplit('.').next().into();
                expected.push(fields);
            };
        }
        let put = PutRequest { prev_kv: true, ..put_request("/k\n\x1b\"é", SECRET) };
        let keys = json!([{"op": "put", "key": r#"/k\n\x1b"é"#}]);
        both!(c.kv, put, "/etcdserverpb.KV/Put", "kv/put", put.clone(), {"client": "user:root", "keys": keys, "code": "OK"});
        let leased = PutRequest { lease: 99, ..put.clone() };
        both!(c.kv, put, "/etcdserverpb.KV/Put", "kv/put", leased, {"error": "etcdserver: requested lease not found"});
        let invalid = PutRequest { ignore_value: true, ..put.clone() };
        both!(c.kv, put, "/etcdserverpb.KV/Put", "kv/put", invalid, {"code": "InvalidArgument"});
        let range = range_request("/", "0");
        both!(c.kv, range, "/etcdserverpb.KV/Range", "kv/range", range, {"keys": [{"op": "get", "key": "/", "range_end": "0"}]});
        let target_union = Some(TargetUnion::Value(SECRET.into()));
        let compare =
            vec![Compare { key: "/c".into(), target: 3, target_union, ..Default::default() }];
        let reads = TxnRequest { compare, ..Default::default() };
        let compared = json!({"op": "compare", "key": "/c"});
        both!(c.kv, txn, "/etcdserverpb.KV/Txn", "kv/txn", reads.clone(), {"keys": [compared]});
        let inner = success(vec![put_op(put.clone())]);
        let untaken = PutRequest { key: "/untaken".into(), ..put.clone() };
        let writes =
            TxnRequest { success: vec![put_op(untaken)], failure: vec![nested(inner)], ..reads };
        both!(c.kv, txn, "/etcdserverpb.KV/Txn", "kv/txn", writes, {"succeeded": false, "keys": [compared, keys[0]]});
        let delete =
            pb::DeleteRangeRequest { key: put.key.clone(), prev_kv: true, ..Default::default() };
        both!(c.kv, delete_range, "/etcdserverpb.KV/DeleteRange", "kv/deleterange", delete, {"revision": 6});
        ctl.prints(&format!("lease grant 600 --user=root:{SECRET}"), 0, &[]).await?;
        let grant = pb::LeaseGrantRequest { id: 26, ttl: 600 };
        both!(c.lease, lease_grant, "/etcdserverpb.Lease/LeaseGrant", "lease/grant", grant, {"lease": "1a"});
        let campaign = CampaignRequest { name: "/e".into(), lease: 26, value: SECRET.into() };
        both!(election, campaign, "/v3electionpb.Election/Campaign", "election/campaign", campaign, {"code": "OK"});
        let leader = Some(LeaderKey { name: "/e".into(), key: "/e/1a".into(), rev: 7, lease: 26 });
        let proclaim = ProclaimRequest { leader, value: SECRET.into() };
        both!(election, proclaim, "/v3electionpb.Election/Proclaim", "election/proclaim", proclaim, {"code": "OK"});
        let name = "u".to_owned();
        let password = SECRET.to_owned();
        let add = pb::AuthUserAddRequest {
            name: name.clone(),
            password: password.clone(),
            hashed_password: SECRET.into(),
            options: None,
        };
        both!(c.auth, user_add, "/etcdserverpb.Auth/UserAdd", "auth/user/add", add, {"user": "u"});
        for (name, password) in [(name, password), ("v".to_owned(), String::new())] {
            let change = pb::AuthUserChangePasswordRequest {
                name: name.clone(),
                password,
                hashed_password: SECRET.into(),
            };
            both!(c.auth, user_change_password, "/etcdserverpb.Auth/UserChangePassword", "auth/user/changepw", change, {"user": name});
        }
        for (request, user, code) in [
            (login("u", SECRET), json!("u"), "OK"),
            (login("u", &SECRET.repeat(2)), json!("u"), "InvalidArgument"),
            (login(SECRET, "u"), Value::Null, "InvalidArgument"),
        ] {
            both!(c.auth, authenticate, "/etcdserverpb.Auth/Authenticate", "auth/authenticate", request, {"user": user, "code": code});
        }
        token = c.auth.authenticate(login("u", SECRET)).await?.into_inner().token;
        secrets.push(token.clone());
        both!(c.kv, put, "/etcdserverpb.KV/Put", "kv/put", put.clone(), {"client": "user:u", "code": "PermissionDenied"});
        token = format!("{SECRET}.1");
        both!(c.kv, put, "/etcdserverpb.KV/Put", "kv/put", put, {"client": "addr:127.0.0.1", "code": "Unauthenticated"});
        let malformed = format!(r#"{{"key": "{SECRET}!", "value": {SECRET}"#);
        ensure!(http::ask(&address, "POST /v3/kv/put", &[], &malformed).await?.status == 400);
        ctl.prints(&format!("watch /w --user=u:{SECRET}"), 5, &[]).await?;

        // A member that stops writes its last records.
        cluster.member(0).terminate().await?;
        let records = records(&path)?;
        let text = fs::read_to_string(&path)?;
        for fields in expected {
            ensure!(count(&records, &fields) >= 2, "two records must have {fields}:\n{text}");
        }
        let denied =
            json!({"method": "Watch/Watch", "client": "user:u", "code": "PermissionDenied"});
        ensure!(count(&records, &denied) == 1, "{text}");
        ensure!(secrets.iter().all(|secret| !text.contains(secret)), "{text}");
        ensure!(
            !text.contains('\x1b') && fs::metadata(&path)?.permissions().mode() & 0o777 == 0o600
        );
        Ok(())
    })
}

#[test]
fn filters_select_records_and_rotation_loses_none() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let mut options =
        options(1)?.flag(&format!("--audit-log-path={}/audit.log", dir.path().display()));
    let flags =
        ["prefixes=/a/", "exclude-prefixes=/a/quiet/", r#"rotation-config-json={"maxsize":1}"#];
    options.flags.extend(flags.map(|flag| format!("--audit-log-{flag}")));
    Cluster::with(options.flag("--enable-v2"), async |cluster| {
        let c = cluster.connection(0);
        let mut revisions = Vec::new();
        let put = |number| {
            let key = [format!("/a/{number}").as_bytes(), &[0xff; 1000]].concat().into();
            put_op(PutRequest { key, ..Default::default() })
        };
        // The request of the v2 API has no revision.
        revisions.push(0);
        for _ in 0..12 {
            let response = c.kv.clone().txn(success((0..24).map(put).collect())).await?;
            revisions.push(response.into_inner().header.context("a header")?.revision);
        }
        c.put("/a/quiet/k", "").await?;
        for key in ["%61/k", "b"] {
            http::ask(&cluster.server(0).address, &format!("PUT /v2/keys/{key}"), &[], "").await?;
        }
        c.put("/b", "").await?;
        c.get("/a/k", false).await?;
        cluster.member(0).terminate().await?;
        let mut logged = Vec::new();
        let mut files = 0;
        for file in fs::read_dir(dir.path())? {
            logged.extend(
                records(&file?.path())?.iter().map(|it| it["revision"].as_i64().unwrap_or(0)),
            );
            files += 1;
        }
        logged.sort_unstable();
        ensure!(logged == revisions && files == 2, "{logged:?} in {files} files");
        Ok(())
    })
}

#[test]
fn a_log_that_cannot_be_written_rejects_audited_requests_only_if_that_is_the_policy() -> Result<()>
{
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("audit.log");
    std::os::unix::fs::symlink("/dev/full", &path)?;
    for policy in ["drop", "reject"] {
        let options = options(1)?
            .flag("--audit-log-exclude-prefixes=/leases/")
            .flag(&format!("--audit-log-path={}", path.display()));
        let options = options.flag(&format!("--audit-log-on-failure={policy}"));
        Cluster::with(options, async |cluster| {
            let ctl = Ctl::at(cluster, 0)?;
            let c = cluster.connection(0);
            patiently(async || Ok(c.put("k", "first").await.map(drop)?)).await?;
            measured(&[cluster.server(0).address], &["oxetcd_audit_failing 1"]).await?;
            let rejected =
                c.put("k", "second").await.is_err_and(|it| it.message().contains("audit log"));
            ensure!(rejected == (policy == "reject"));
            if rejected {
                let refused = c.maintenance.clone().snapshot(pb::SnapshotRequest {}).await;
                ensure!(refused.is_err_and(|it| it.code() == tonic::Code::FailedPrecondition));
            }
            c.put("/leases/k", "").await?;
            ctl.prints("endpoint health", 0, &[]).await?;
            ensure!(
                c.get("k", false).await?.as_deref()
                    == Some(if rejected { "first" } else { "second" })
            );
            ctl.prints("doctor", 10, &["cannot write its audit log: No space left"]).await
        })?;
    }
    Ok(())
}

#[test]
fn a_deleted_log_is_created_again_and_fails_while_it_cannot_be() -> Result<()> {
    let dir = tempfile::tempdir()?;
    let path = dir.path().join("audit.log");
    let options = options(1)?.flag(&format!("--audit-log-path={}", path.display()));
    Cluster::with(options, async |cluster| {
        // A link to a directory replaces the file in one step, and cannot be opened for writing.
        std::os::unix::fs::symlink(dir.path(), dir.path().join("link"))?;
        fs::rename(dir.path().join("link"), &path)?;
        cluster.connection(0).put("/kept", "").await?;
        logged(cluster, &["failed to write the audit log", "failed to reopen"]).await?;
        fs::remove_file(&path)?;
        logged(cluster, &["the audit log is being written again"]).await?;
        ensure!(fs::read_to_string(&path)?.contains("/kept"));
        Ok(())
    })
}

#[test]
fn the_policy_to_reject_without_a_log_causes_a_warning() -> Result<()> {
    Cluster::with(options(1)?.flag("--audit-log-on-failure=reject"), async |cluster| {
        logged(cluster, &["has no effect without --audit-log-path"]).await
    })
}
