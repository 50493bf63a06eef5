//! The table of how each gRPC method is served, and the dispatch to the service functions.
//!
//! A row has the [`Method`], its kind, its [`Permission`], its audit [`Class`], its service
//! function, its [`Flag`]s, and its paths in the JSON gateway below `/v3/`. The function is called
//! as `function(member, caller, request)`, followed by the fields of [`Call`] that the row names in
//! parentheses.
//!
//! | Kind | The function takes | It returns |
//! |---|---|---|
//! | `Unary` | a message | a message, or a `Reply` if that may be large |
//! | `ServerStream` | a message | a stream of messages |
//! | `BidiStream` | a stream of messages | a stream of messages |

use api::{error::Error, method::Method};
use futures_util::future::BoxFuture;
use http_stack::grpc::split_path;
use member_runtime::{auth::Caller, common::RpcError, handle::Handle, telemetry::audit::Class};

use self::Flag::*;
use super::{
    Call,
    decode::Decoder,
    requests::Input,
    responses::{IntoOutput as _, Output},
};
use crate::services::{
    auth, backup, cluster, election, health, kv, lease, lock, maintenance, operations, usage, watch,
};

/// An exception to the way in which calls are admitted and served.
#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::http) enum Flag {
    /// The connection passes the whole request at once (`fast_path.rs`).
    Fast,
    /// A learner serves the method. `kv::range` further limits ranges to serializable ones.
    Learner,
    /// The method is served when the memory budget is exhausted, and its responses overtake large
    /// ones.
    Urgent,
    /// A small request is urgent. It may renew a Kubernetes Lease object, which is known only
    /// later, when it reserves the memory of its entry.
    UrgentIfSmall,
    /// The method is served before the member has joined a quorum, to diagnose why it has not.
    BeforeReady,
    /// The stream has a last message, so it may still succeed while the member stops. Any other
    /// stream then ends with `server stopped`, whatever its service returns, because clients take
    /// OK as final.
    Finite,
    /// The call writes and then waits. Repeating it with the same lease has no further effect.
    Idempotent,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::http) enum Kind {
    Unary,
    ServerStream,
    BidiStream,
}

/// Who may call a method while authentication is enabled. A row may add a function in parentheses
/// that runs before the check, to keep etcd's order of errors or to name the subject of a denial in
/// the audit log.
#[derive(Clone, Copy)]
enum Permission {
    Open,
    /// Any user. The service function may require more for some requests.
    User,
    Root,
    /// The state machine decides when it applies the request (`apply::Permit`).
    Proposed,
    /// The keys that the call touches decide, so the service function checks each access.
    Keys,
}

/// What the table says about a method.
pub(in crate::http) trait Row {
    fn kind(self) -> Kind;
    fn has(self, flag: Flag) -> bool;
}

macro_rules! methods {
    ($($name:ident $kind:ident $permission:ident $(($before:path))? $class:ident
        $service:ident::$function:ident $(($($field:ident),+))?
        $([$($flag:ident),+])? $($route:literal)*;)+) => {
        pub const AUDIT_CLASSES: &[(Method, Class)] =
            &[$((Method::$name, Class::$class)),+];
        /// Each path of the JSON gateway, with the path of its method.
        pub(in crate::http) const ROUTES: &[(&str, &str)] =
            &[$($(($route, Method::$name.path()),)*)+];

        fn permission(method: Method) -> Permission {
            match method {
                $(Method::$name => Permission::$permission,)+
            }
        }

        impl Row for Method {
            fn kind(self) -> Kind {
                match self {
                    $(Method::$name => Kind::$kind,)+
                }
            }

            fn has(self, flag: Flag) -> bool {
                let flags: &[Flag] = match self {
                    $(Method::$name => &[$($($flag),+)?],)+
                };
                flags.contains(&flag)
            }
        }

        /// Decodes the request, checks the permission and calls the service function. Each method
        /// boxes its own future, so that a put does not pay for the size of the largest one.
        pub(super) fn dispatch<'a>(
            method: Method,
            member: &'a Handle,
            call: &'a Call<'a>,
            input: Input,
        ) -> BoxFuture<'a, Result<Output, RpcError>> {
            // A function for each method keeps all those futures out of one stack frame.
            match method {$(Method::$name => {
                fn start<'a>(
                    member: &'a Handle,
                    call: &'a Call<'a>,
                    input: Input,
                ) -> BoxFuture<'a, Result<Output, RpcError>> {
                    Box::pin(async move {
                        let request =
                            methods!(@request $kind input Decoder::new(Method::$name, member));
                        methods!(@redirect $kind call request);
                        $($before(member, &request).await?;)?
                        authorize(Method::$name, member, &call.caller).await?;
                        let response = $service::$function(
                            member, &call.caller, request $($(, &call.$field)+)?
                        ).await?;
                        Ok(methods!(@response $kind response))
                    })
                }
                start(member, call, input)
            })+}
        }
    };
    (@request BidiStream $input:ident $decoder:expr) => { $input.stream($decoder) };
    (@request $kind:ident $input:ident $decoder:expr) => { $input.single($decoder).await? };
    (@redirect Unary $call:ident $request:ident) => {
        if let Some(redirect) = &$call.redirect {
            redirect.check_call(&$request)?;
        }
    };
    (@redirect $kind:ident $call:ident $request:ident) => {};
    (@response Unary $response:ident) => { $response.into_output()? };
    (@response $kind:ident $response:ident) => { Output::Stream(Box::pin($response)) };
}

methods! {
    Range Unary Keys Read kv::range [Fast, Learner] "kv/range";
    Put Unary Proposed Proposal kv::put [Fast, UrgentIfSmall] "kv/put";
    DeleteRange Unary Proposed Proposal kv::delete_range [Fast] "kv/deleterange";
    Txn Unary Keys Proposal kv::txn [Fast, UrgentIfSmall] "kv/txn";
    RangeStream ServerStream Keys Read kv::range_stream [Finite];
    Compact Unary Root Write kv::compact "kv/compaction";

    Watch BidiStream Keys Read watch::watch(redirect) "watch";

    LeaseGrant Unary Proposed Proposal lease::grant "lease/grant";
    LeaseRevoke Unary Proposed Proposal lease::revoke [Urgent] "lease/revoke" "kv/lease/revoke";
    LeaseKeepAlive BidiStream Keys Read lease::keep_alive [Urgent] "lease/keepalive";
    LeaseTimeToLive Unary User Read lease::time_to_live "lease/timetolive" "kv/lease/timetolive";
    LeaseLeases Unary Keys Read lease::list "lease/leases" "kv/lease/leases";

    MemberAdd Unary Root(cluster::before_add) Write cluster::add "cluster/member/add";
    MemberRemove Unary Root(cluster::before_remove) Write cluster::remove "cluster/member/remove";
    MemberUpdate Unary Root(cluster::before_update) Write cluster::update "cluster/member/update";
    MemberList Unary User(cluster::before_list) Read cluster::list "cluster/member/list";
    MemberPromote Unary Root(cluster::before_promote) Write cluster::promote(metadata) "cluster/member/promote";

    Alarm Unary User Proposal maintenance::alarm [Urgent] "maintenance/alarm";
    Status Unary User Diagnosis maintenance::status [Learner, Urgent] "maintenance/status";
    Defragment Unary Root Write maintenance::defragment(metadata) "maintenance/defragment";
    Hash Unary Root Read maintenance::hash "maintenance/hash";
    HashKv Unary Root Read maintenance::hash_kv "maintenance/hashkv";
    Snapshot ServerStream Root Write maintenance::snapshot(metadata) [Learner, Finite] "maintenance/snapshot";
    MoveLeader Unary Root Write maintenance::move_leader "maintenance/transfer-leadership";
    Downgrade Unary Root Write maintenance::downgrade "maintenance/downgrade";

    AuthEnable Unary Proposed Write auth::enable "auth/enable";
    AuthDisable Unary Proposed Write auth::disable "auth/disable";
    AuthStatus Unary Open Read auth::status "auth/status";
    Authenticate Unary Open Login auth::authenticate "auth/authenticate";
    UserAdd Unary Proposed Write auth::user_add "auth/user/add";
    UserGet Unary Proposed Read auth::user_get "auth/user/get";
    UserList Unary Proposed Read auth::user_list "auth/user/list";
    UserDelete Unary Proposed Write auth::user_delete "auth/user/delete";
    UserChangePassword Unary Proposed Write auth::user_change_password "auth/user/changepw";
    UserGrantRole Unary Proposed Write auth::user_grant_role "auth/user/grant";
    UserRevokeRole Unary Proposed Write auth::user_revoke_role "auth/user/revoke";
    RoleAdd Unary Proposed Write auth::role_add "auth/role/add";
    RoleGet Unary Proposed Read auth::role_get "auth/role/get";
    RoleList Unary Proposed Read auth::role_list "auth/role/list";
    RoleDelete Unary Proposed Write auth::role_delete "auth/role/delete";
    RoleGrantPermission Unary Proposed Write auth::role_grant_permission "auth/role/grant";
    RoleRevokePermission Unary Proposed Write auth::role_revoke_permission "auth/role/revoke";

    Lock Unary Keys Write lock::lock [Idempotent] "lock/lock";
    Unlock Unary Keys Write lock::unlock "lock/unlock";

    Campaign Unary Keys Write election::campaign [Idempotent] "election/campaign";
    Proclaim Unary Keys Write election::proclaim "election/proclaim";
    Leader Unary Keys Read election::leader "election/leader";
    Observe ServerStream Keys Read election::observe "election/observe";
    Resign Unary Keys Write election::resign "election/resign";

    HealthCheck Unary Open Diagnosis health::check [Urgent];
    HealthWatch ServerStream Open Read health::watch [Urgent];

    BackupStatus Unary Root Diagnosis backup::status [Learner];
    TakeFullBackup Unary Root Write backup::take_full_backup;

    Inspect Unary User Diagnosis operations::inspect [Learner, Urgent, BeforeReady];
    SetAutopilot Unary Root Write operations::set_autopilot;
    FinalizeMigration Unary Root Write operations::finalize_migration [Learner];

    Top Unary Root Diagnosis usage::top [Learner, Urgent, BeforeReady];
    Watchers Unary Root Read usage::watchers [Learner, BeforeReady];
    Writers Unary Root Read usage::writers [Learner, BeforeReady];
    Quotas Unary Root Read usage::quotas [Learner, BeforeReady];
    SetQuota Unary Root(usage::before_set_quota) Write usage::set_quota [BeforeReady];
}

async fn authorize(method: Method, member: &Handle, caller: &Caller) -> Result<(), RpcError> {
    match permission(method) {
        Permission::User => member.auth.require_user(caller).await?,
        Permission::Root => member.auth.require_admin(caller).await?,
        // Such a stream checks its caller later, where the call's record is out of reach.
        Permission::Keys if method.kind() != Kind::Unary && !method.has(Finite) => {
            // The stream itself reports an invalid token, as in etcd.
            if let Err(failure) = member.auth.identify(caller).await
                && !failure.is(Error::InvalidAuthToken)
                && !failure.is(Error::AuthOldRevision)
            {
                return Err(failure);
            }
        }
        Permission::Open | Permission::Proposed | Permission::Keys => {}
    }
    // etcd's administrative methods accept an outdated JWT, and their clients rely on that.
    if method.is_extension() {
        member.auth.require_current(caller).await?;
    }
    Ok(())
}

/// Returns whether `service`, such as `etcdserverpb.KV`, has any method.
pub(super) fn has_service(service: &str) -> bool {
    Method::ALL.iter().any(|method| split_path(method.path()).0 == service)
}

#[cfg(test)]
mod tests {
    use std::{fs, path::Path};

    use super::*;

    /// Returns the path and the kind of each method in the `.proto` files below `path`.
    fn declared(path: &Path) -> Vec<(String, Kind)> {
        if path.is_dir() {
            let entries = fs::read_dir(path).unwrap();
            return entries.flat_map(|entry| declared(&entry.unwrap().path())).collect();
        }
        let mut package = "";
        let mut service = "";
        let mut methods = Vec::new();
        let text = fs::read_to_string(path).unwrap();
        for line in text.lines() {
            let mut words = line.trim().split([' ', ';', '(']);
            let kind = [Kind::Unary, Kind::ServerStream, Kind::BidiStream];
            match (words.next(), words.next()) {
                (Some("package"), Some(name)) => package = name,
                (Some("service"), Some(name)) => service = name,
                (Some("rpc"), Some(name)) => methods.push((
                    format!("/{package}.{service}/{name}"),
                    kind[line.matches("(stream ").count()],
                )),
                _ => {}
            }
        }
        methods
    }

    #[test]
    fn the_table_has_every_method_of_the_protocol() {
        let declared = declared(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../api/proto"));
        for (path, kind) in &declared {
            let method = Method::find(path).unwrap_or_else(|| panic!("{path} has no row"));
            assert!(method.path() == path && method.kind() == *kind, "{path}");
        }
        assert_eq!(declared.len(), Method::ALL.len());
    }

    #[test]
    fn only_four_methods_are_open_and_the_dispatcher_checks_all_that_etcd_lacks() {
        let mut open = Vec::new();
        for method in Method::ALL {
            let path = method.path();
            match permission(*method) {
                Permission::Open => open.push(member_runtime::calls::short_method(path)),
                Permission::User | Permission::Root => {}
                Permission::Proposed | Permission::Keys => {
                    assert!(
                        go_text::protojson::method(path).is_some(),
                        "{path} needs User or Root"
                    );
                }
            }
        }
        assert_eq!(
            open,
            [
                "Auth/AuthStatus",
                "Auth/Authenticate",
                "health.v1.Health/Check",
                "health.v1.Health/Watch"
            ]
        );
    }
}
