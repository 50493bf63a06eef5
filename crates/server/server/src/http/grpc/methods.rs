//! The table of all gRPC methods, and the dispatch to their service functions.
//!
//! A row has the method's name, its path, its kind, its [`Permission`], its audit [`Class`], its service
//! function, its [`Flag`]s, and its paths in the JSON gateway below `/v3/`. The function is called as
//! `function(member, caller, request)`, followed by the fields of [`Call`] that the row names in parentheses.
//!
//! | Kind | The function takes | It returns |
//! |---|---|---|
//! | `Unary` | a message | a message, or a `Reply` if that may be large |
//! | `ServerStream` | a message | a stream of messages |
//! | `BidiStream` | a stream of messages | a stream of messages |

use api::error::Error;
use futures_util::future::BoxFuture;
use http_stack::grpc::split_path;
use member_runtime::{auth::Caller, common::Failure, handle::Handle, telemetry::audit::Class};

use self::Flag::*;
use super::{
    Call,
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
    /// A small request is urgent. It may renew a Kubernetes Lease object, which is known only later, when
    /// it reserves the memory of its entry.
    UrgentIfSmall,
    /// The method is served before the member has joined a quorum, to diagnose why it has not.
    BeforeReady,
    /// The stream has a last message, so it may still succeed while the member stops. Any other stream then
    /// ends with `server stopped`, whatever its service returns, because clients take OK as final.
    Finite,
    /// The call writes and then waits. Repeating it with the same lease has no further effect.
    Idempotent,
    /// As in etcd, the stream closes with OK if its service fails. Only the call's record has the error.
    HidesFailure,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::http) enum Kind {
    Unary,
    ServerStream,
    BidiStream,
}

/// Who may call a method while authentication is enabled. A row may add a function in parentheses that runs
/// before the check, to keep etcd's order of errors or to name the subject of a denial in the audit log.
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

macro_rules! methods {
    ($($name:ident $path:literal $kind:ident $permission:ident $(($before:path))? $class:ident
        $service:ident::$function:ident $(($($field:ident),+))?
        $([$($flag:ident),+])? $($route:literal)*;)+) => {
        #[derive(Clone, Copy, PartialEq, Eq)]
        pub(in crate::http) enum Method {
            $($name),+
        }

        /// The path, kind, flags and permission of each [`Method`], in the same order.
        const ROWS: &[(&str, Kind, &[Flag], Permission)] =
            &[$(($path, Kind::$kind, &[$($($flag),+)?], Permission::$permission)),+];
        pub(crate) const AUDIT_CLASSES: &[(&str, Class)] = &[$(($path, Class::$class)),+];
        /// Each path of the JSON gateway, with the path of its method.
        pub(in crate::http) const ROUTES: &[(&str, &str)] = &[$($(($route, $path),)*)+];

        impl Method {
            pub(in crate::http) fn find(path: &str) -> Option<Method> {
                match path {
                    $($path => Some(Method::$name),)+
                    _ => None,
                }
            }

            /// Decodes the request, checks the permission and calls the service function. Each method
            /// boxes its own future, so that a put does not pay for the size of the largest one.
            pub(super) fn dispatch<'a>(
                self,
                member: &'a Handle,
                call: &'a Call<'a>,
                input: Input,
            ) -> BoxFuture<'a, Result<Output, Failure>> {
                // A function for each method keeps all those futures out of one stack frame.
                match self {$(Method::$name => {
                    fn start<'a>(
                        member: &'a Handle,
                        call: &'a Call<'a>,
                        input: Input,
                    ) -> BoxFuture<'a, Result<Output, Failure>> {
                        Box::pin(async move {
                            let request = methods!(@request $kind input);
                            $($before(member, &request).await?;)?
                            Method::$name.authorize(member, &call.caller).await?;
                            let response = $service::$function(
                                member, &call.caller, request $($(, &call.$field)+)?
                            ).await?;
                            Ok(methods!(@response $kind response))
                        })
                    }
                    start(member, call, input)
                })+}
            }
        }
    };
    (@request BidiStream $input:ident) => { $input.stream() };
    (@request $kind:ident $input:ident) => { $input.single().await? };
    (@response Unary $response:ident) => { $response.into_output()? };
    (@response $kind:ident $response:ident) => { Output::Stream(Box::pin($response)) };
}

methods! {
    Range "/etcdserverpb.KV/Range" Unary Keys Read kv::range [Fast, Learner] "kv/range";
    Put "/etcdserverpb.KV/Put" Unary Proposed Proposal kv::put [Fast, UrgentIfSmall] "kv/put";
    DeleteRange "/etcdserverpb.KV/DeleteRange" Unary Proposed Proposal kv::delete_range [Fast] "kv/deleterange";
    Txn "/etcdserverpb.KV/Txn" Unary Keys Proposal kv::txn [Fast, UrgentIfSmall] "kv/txn";
    RangeStream "/etcdserverpb.KV/RangeStream" ServerStream Keys Read kv::range_stream [Finite];
    Compact "/etcdserverpb.KV/Compact" Unary Root Write kv::compact "kv/compaction";

    Watch "/etcdserverpb.Watch/Watch" BidiStream Keys Read watch::watch "watch";

    LeaseGrant "/etcdserverpb.Lease/LeaseGrant" Unary Proposed Proposal lease::grant "lease/grant";
    LeaseRevoke "/etcdserverpb.Lease/LeaseRevoke" Unary Proposed Proposal lease::revoke [Urgent] "lease/revoke" "kv/lease/revoke";
    LeaseKeepAlive "/etcdserverpb.Lease/LeaseKeepAlive" BidiStream Keys Read lease::keep_alive [Urgent] "lease/keepalive";
    LeaseTimeToLive "/etcdserverpb.Lease/LeaseTimeToLive" Unary User Read lease::time_to_live "lease/timetolive" "kv/lease/timetolive";
    LeaseLeases "/etcdserverpb.Lease/LeaseLeases" Unary Keys Read lease::list "lease/leases" "kv/lease/leases";

    MemberAdd "/etcdserverpb.Cluster/MemberAdd" Unary Root(cluster::before_add) Write cluster::add "cluster/member/add";
    MemberRemove "/etcdserverpb.Cluster/MemberRemove" Unary Root(cluster::before_remove) Write cluster::remove "cluster/member/remove";
    MemberUpdate "/etcdserverpb.Cluster/MemberUpdate" Unary Root(cluster::before_update) Write cluster::update "cluster/member/update";
    MemberList "/etcdserverpb.Cluster/MemberList" Unary User(cluster::before_list) Read cluster::list "cluster/member/list";
    MemberPromote "/etcdserverpb.Cluster/MemberPromote" Unary Root(cluster::before_promote) Write cluster::promote(metadata) "cluster/member/promote";

    Alarm "/etcdserverpb.Maintenance/Alarm" Unary User Proposal maintenance::alarm [Urgent] "maintenance/alarm";
    Status "/etcdserverpb.Maintenance/Status" Unary User Diagnosis maintenance::status [Learner, Urgent] "maintenance/status";
    Defragment "/etcdserverpb.Maintenance/Defragment" Unary Root Write maintenance::defragment(metadata) "maintenance/defragment";
    Hash "/etcdserverpb.Maintenance/Hash" Unary Root Read maintenance::hash "maintenance/hash";
    HashKv "/etcdserverpb.Maintenance/HashKV" Unary Root Read maintenance::hash_kv "maintenance/hashkv";
    Snapshot "/etcdserverpb.Maintenance/Snapshot" ServerStream Root Write maintenance::snapshot(metadata) [Learner, Finite] "maintenance/snapshot";
    MoveLeader "/etcdserverpb.Maintenance/MoveLeader" Unary Root Write maintenance::move_leader "maintenance/transfer-leadership";
    Downgrade "/etcdserverpb.Maintenance/Downgrade" Unary Root Write maintenance::downgrade "maintenance/downgrade";

    AuthEnable "/etcdserverpb.Auth/AuthEnable" Unary Proposed Write auth::enable "auth/enable";
    AuthDisable "/etcdserverpb.Auth/AuthDisable" Unary Proposed Write auth::disable "auth/disable";
    AuthStatus "/etcdserverpb.Auth/AuthStatus" Unary Open Read auth::status "auth/status";
    Authenticate "/etcdserverpb.Auth/Authenticate" Unary Open Login auth::authenticate "auth/authenticate";
    UserAdd "/etcdserverpb.Auth/UserAdd" Unary Proposed Write auth::user_add "auth/user/add";
    UserGet "/etcdserverpb.Auth/UserGet" Unary Proposed Read auth::user_get "auth/user/get";
    UserList "/etcdserverpb.Auth/UserList" Unary Proposed Read auth::user_list "auth/user/list";
    UserDelete "/etcdserverpb.Auth/UserDelete" Unary Proposed Write auth::user_delete "auth/user/delete";
    UserChangePassword "/etcdserverpb.Auth/UserChangePassword" Unary Proposed Write auth::user_change_password "auth/user/changepw";
    UserGrantRole "/etcdserverpb.Auth/UserGrantRole" Unary Proposed Write auth::user_grant_role "auth/user/grant";
    UserRevokeRole "/etcdserverpb.Auth/UserRevokeRole" Unary Proposed Write auth::user_revoke_role "auth/user/revoke";
    RoleAdd "/etcdserverpb.Auth/RoleAdd" Unary Proposed Write auth::role_add "auth/role/add";
    RoleGet "/etcdserverpb.Auth/RoleGet" Unary Proposed Read auth::role_get "auth/role/get";
    RoleList "/etcdserverpb.Auth/RoleList" Unary Proposed Read auth::role_list "auth/role/list";
    RoleDelete "/etcdserverpb.Auth/RoleDelete" Unary Proposed Write auth::role_delete "auth/role/delete";
    RoleGrantPermission "/etcdserverpb.Auth/RoleGrantPermission" Unary Proposed Write auth::role_grant_permission "auth/role/grant";
    RoleRevokePermission "/etcdserverpb.Auth/RoleRevokePermission" Unary Proposed Write auth::role_revoke_permission "auth/role/revoke";

    Lock "/v3lockpb.Lock/Lock" Unary Keys Write lock::lock [Idempotent] "lock/lock";
    Unlock "/v3lockpb.Lock/Unlock" Unary Keys Write lock::unlock "lock/unlock";

    Campaign "/v3electionpb.Election/Campaign" Unary Keys Write election::campaign [Idempotent] "election/campaign";
    Proclaim "/v3electionpb.Election/Proclaim" Unary Keys Write election::proclaim "election/proclaim";
    Leader "/v3electionpb.Election/Leader" Unary Keys Read election::leader "election/leader";
    Observe "/v3electionpb.Election/Observe" ServerStream Keys Read election::observe [HidesFailure] "election/observe";
    Resign "/v3electionpb.Election/Resign" Unary Keys Write election::resign "election/resign";

    HealthCheck "/grpc.health.v1.Health/Check" Unary Open Diagnosis health::check [Urgent];
    HealthWatch "/grpc.health.v1.Health/Watch" ServerStream Open Read health::watch [Urgent];

    BackupStatus "/oxetcdpb.Backup/Status" Unary Root Diagnosis backup::status [Learner];
    TakeFullBackup "/oxetcdpb.Backup/MakeBase" Unary Root Write backup::make_base;

    Inspect "/oxetcdpb.Operations/Inspect" Unary User Diagnosis operations::inspect [Learner, Urgent, BeforeReady];
    SetAutopilot "/oxetcdpb.Operations/SetAutopilot" Unary Root Write operations::set_autopilot;
    FinalizeMigration "/oxetcdpb.Operations/FinalizeMigration" Unary Root Write operations::finalize_migration [Learner];

    Top "/oxetcdpb.Usage/Top" Unary Root Diagnosis usage::top [Learner, Urgent, BeforeReady];
    Watchers "/oxetcdpb.Usage/Watchers" Unary Root Read usage::watchers [Learner, BeforeReady];
    Writers "/oxetcdpb.Usage/Writers" Unary Root Read usage::writers [Learner, BeforeReady];
    Quotas "/oxetcdpb.Usage/Quotas" Unary Root Read usage::quotas [Learner, BeforeReady];
    SetQuota "/oxetcdpb.Usage/SetQuota" Unary Root(usage::before_set_quota) Write usage::set_quota [BeforeReady];
}

impl Method {
    async fn authorize(self, member: &Handle, caller: &Caller) -> Result<(), Failure> {
        match ROWS[self as usize].3 {
            Permission::User => member.auth.require_user(caller).await?,
            Permission::Root => member.auth.require_admin(caller).await?,
            // Such a stream checks its caller later, where the call's record is out of reach.
            Permission::Keys if self.kind() != Kind::Unary && !self.has(Finite) => {
                // The stream itself reports an invalid token, as in etcd.
                if let Err(failure) = member.auth.identify(caller).await
                    && !failure.is(Error::InvalidAuthToken)
                {
                    return Err(failure);
                }
            }
            Permission::Open | Permission::Proposed | Permission::Keys => {}
        }
        // etcd's administrative methods accept an outdated JWT, and their clients rely on that.
        if self.path().starts_with("/oxetcdpb.") {
            member.auth.require_current(caller).await?;
        }
        Ok(())
    }

    pub(super) fn path(self) -> &'static str {
        ROWS[self as usize].0
    }

    pub(in crate::http) fn kind(self) -> Kind {
        ROWS[self as usize].1
    }

    pub(in crate::http) fn has(self, flag: Flag) -> bool {
        ROWS[self as usize].2.contains(&flag)
    }
}

/// Returns whether `service`, such as `etcdserverpb.KV`, has any method.
pub(super) fn has_service(service: &str) -> bool {
    ROWS.iter().any(|(path, ..)| split_path(path).0 == service)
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
        let (mut package, mut service, mut methods) = ("", "", Vec::new());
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
        assert_eq!(declared.len(), ROWS.len());
    }

    #[test]
    fn only_four_methods_are_open_and_the_dispatcher_checks_all_that_etcd_lacks() {
        let mut open = Vec::new();
        for &(path, _, _, permission) in ROWS {
            match permission {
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
