//! The table of all gRPC methods, and the dispatch to their service functions.
//!
//! A row has the method's name, its path, its kind, its service function and its [`Flag`]s. The function
//! is called as `function(member, caller, request)`, followed by the fields of [`Call`] that the row
//! names in parentheses.
//!
//! | Kind | The function takes | It returns |
//! |---|---|---|
//! | `Unary` | a message | a message, or a `Reply` if that may be large |
//! | `ServerStream` | a message | a stream of messages |
//! | `BidiStream` | a stream of messages | a stream of messages |

use futures_util::future::BoxFuture;
use http_stack::grpc::split_path;
use member_runtime::{common::Failure, handle::Handle};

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
    /// The method is served when the memory budget is exhausted.
    Urgent,
    /// A small request is urgent. It may renew a Kubernetes Lease object, which is known only later, when
    /// it reserves the memory of its entry.
    UrgentIfSmall,
    /// The method is served before the member has joined a quorum, to diagnose why it has not.
    BeforeReady,
    /// The stream has a last message, so it may still succeed while the member stops. Any other stream then
    /// ends with `server stopped`, whatever its service returns, because clients take OK as final.
    Finite,
}

#[derive(Clone, Copy, PartialEq, Eq)]
pub(in crate::http) enum Kind {
    Unary,
    ServerStream,
    BidiStream,
}

macro_rules! methods {
    ($($name:ident $path:literal $kind:ident $service:ident::$function:ident $(($($field:ident),+))?
        $([$($flag:ident),+])?;)+) => {
        #[derive(Clone, Copy, PartialEq, Eq)]
        pub(in crate::http) enum Method {
            $($name),+
        }

        /// The path, kind and flags of each [`Method`], in the same order.
        const ROWS: &[(&str, Kind, &[Flag])] = &[$(($path, Kind::$kind, &[$($($flag),+)?])),+];

        impl Method {
            pub(in crate::http) fn find(path: &str) -> Option<Method> {
                match path {
                    $($path => Some(Method::$name),)+
                    _ => None,
                }
            }

            /// Decodes the request, calls the service function and prepares its response. Each method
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
    Range "/etcdserverpb.KV/Range" Unary kv::range [Fast, Learner];
    Put "/etcdserverpb.KV/Put" Unary kv::put [Fast, UrgentIfSmall];
    DeleteRange "/etcdserverpb.KV/DeleteRange" Unary kv::delete_range [Fast];
    Txn "/etcdserverpb.KV/Txn" Unary kv::txn [Fast, UrgentIfSmall];
    RangeStream "/etcdserverpb.KV/RangeStream" ServerStream kv::range_stream [Finite];
    Compact "/etcdserverpb.KV/Compact" Unary kv::compact;

    Watch "/etcdserverpb.Watch/Watch" BidiStream watch::watch;

    LeaseGrant "/etcdserverpb.Lease/LeaseGrant" Unary lease::grant;
    LeaseRevoke "/etcdserverpb.Lease/LeaseRevoke" Unary lease::revoke [Urgent];
    LeaseKeepAlive "/etcdserverpb.Lease/LeaseKeepAlive" BidiStream lease::keep_alive [Urgent];
    LeaseTimeToLive "/etcdserverpb.Lease/LeaseTimeToLive" Unary lease::time_to_live;
    LeaseLeases "/etcdserverpb.Lease/LeaseLeases" Unary lease::list;

    MemberAdd "/etcdserverpb.Cluster/MemberAdd" Unary cluster::add;
    MemberRemove "/etcdserverpb.Cluster/MemberRemove" Unary cluster::remove;
    MemberUpdate "/etcdserverpb.Cluster/MemberUpdate" Unary cluster::update;
    MemberList "/etcdserverpb.Cluster/MemberList" Unary cluster::list;
    MemberPromote "/etcdserverpb.Cluster/MemberPromote" Unary cluster::promote(metadata);

    Alarm "/etcdserverpb.Maintenance/Alarm" Unary maintenance::alarm [Urgent];
    Status "/etcdserverpb.Maintenance/Status" Unary maintenance::status [Learner, Urgent];
    Defragment "/etcdserverpb.Maintenance/Defragment" Unary maintenance::defragment(metadata);
    Hash "/etcdserverpb.Maintenance/Hash" Unary maintenance::hash;
    HashKv "/etcdserverpb.Maintenance/HashKV" Unary maintenance::hash_kv;
    Snapshot "/etcdserverpb.Maintenance/Snapshot" ServerStream maintenance::snapshot(metadata) [Learner, Finite];
    MoveLeader "/etcdserverpb.Maintenance/MoveLeader" Unary maintenance::move_leader;
    Downgrade "/etcdserverpb.Maintenance/Downgrade" Unary maintenance::downgrade;

    AuthEnable "/etcdserverpb.Auth/AuthEnable" Unary auth::enable;
    AuthDisable "/etcdserverpb.Auth/AuthDisable" Unary auth::disable;
    AuthStatus "/etcdserverpb.Auth/AuthStatus" Unary auth::status;
    Authenticate "/etcdserverpb.Auth/Authenticate" Unary auth::authenticate;
    UserAdd "/etcdserverpb.Auth/UserAdd" Unary auth::user_add;
    UserGet "/etcdserverpb.Auth/UserGet" Unary auth::user_get;
    UserList "/etcdserverpb.Auth/UserList" Unary auth::user_list;
    UserDelete "/etcdserverpb.Auth/UserDelete" Unary auth::user_delete;
    UserChangePassword "/etcdserverpb.Auth/UserChangePassword" Unary auth::user_change_password;
    UserGrantRole "/etcdserverpb.Auth/UserGrantRole" Unary auth::user_grant_role;
    UserRevokeRole "/etcdserverpb.Auth/UserRevokeRole" Unary auth::user_revoke_role;
    RoleAdd "/etcdserverpb.Auth/RoleAdd" Unary auth::role_add;
    RoleGet "/etcdserverpb.Auth/RoleGet" Unary auth::role_get;
    RoleList "/etcdserverpb.Auth/RoleList" Unary auth::role_list;
    RoleDelete "/etcdserverpb.Auth/RoleDelete" Unary auth::role_delete;
    RoleGrantPermission "/etcdserverpb.Auth/RoleGrantPermission" Unary auth::role_grant_permission;
    RoleRevokePermission "/etcdserverpb.Auth/RoleRevokePermission" Unary auth::role_revoke_permission;

    Lock "/v3lockpb.Lock/Lock" Unary lock::lock;
    Unlock "/v3lockpb.Lock/Unlock" Unary lock::unlock;

    Campaign "/v3electionpb.Election/Campaign" Unary election::campaign;
    Proclaim "/v3electionpb.Election/Proclaim" Unary election::proclaim;
    Leader "/v3electionpb.Election/Leader" Unary election::leader;
    Observe "/v3electionpb.Election/Observe" ServerStream election::observe;
    Resign "/v3electionpb.Election/Resign" Unary election::resign;

    HealthCheck "/grpc.health.v1.Health/Check" Unary health::check [Urgent];
    HealthWatch "/grpc.health.v1.Health/Watch" ServerStream health::watch [Urgent];

    BackupStatus "/oxetcdpb.Backup/Status" Unary backup::status [Learner];
    TakeFullBackup "/oxetcdpb.Backup/MakeBase" Unary backup::make_base;

    Inspect "/oxetcdpb.Operations/Inspect" Unary operations::inspect [Learner, Urgent, BeforeReady];
    SetAutopilot "/oxetcdpb.Operations/SetAutopilot" Unary operations::set_autopilot;
    FinalizeMigration "/oxetcdpb.Operations/FinalizeMigration" Unary operations::finalize_migration [Learner];

    Top "/oxetcdpb.Usage/Top" Unary usage::top [Learner, Urgent, BeforeReady];
    Watchers "/oxetcdpb.Usage/Watchers" Unary usage::watchers [Learner, BeforeReady];
    Writers "/oxetcdpb.Usage/Writers" Unary usage::writers [Learner, BeforeReady];
    Quotas "/oxetcdpb.Usage/Quotas" Unary usage::quotas [Learner, BeforeReady];
    SetQuota "/oxetcdpb.Usage/SetQuota" Unary usage::set_quota [BeforeReady];
}

impl Method {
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
}
