//! The methods of the gRPC services and of the v2 API, as types.
//!
//! A method's name is parsed once, and decisions match on the type. They then stop compiling when a
//! method is renamed.

macro_rules! methods {
    (
        standard { $($name:ident $path:literal)+ }
        extensions { $($own_name:ident $own_path:literal)+ }
    ) => {
        /// A gRPC method.
        #[derive(Clone, Copy, Debug, PartialEq, Eq, Hash)]
        pub enum Method {
            $(#[doc = concat!("`", $path, "`")] $name,)+
            $(#[doc = concat!("`", $own_path, "`")] $own_name,)+
        }

        impl Method {
            /// All methods.
            pub const ALL: &[Method] = &[$(Method::$name,)+ $(Method::$own_name,)+];

            /// Returns the method that has this HTTP path.
            pub fn find(path: &str) -> Option<Method> {
                match path {
                    $($path => Some(Method::$name),)+
                    $($own_path => Some(Method::$own_name),)+
                    _ => None,
                }
            }

            /// Returns the HTTP path, such as `/etcdserverpb.KV/Put`.
            pub const fn path(self) -> &'static str {
                match self {
                    $(Method::$name => $path,)+
                    $(Method::$own_name => $own_path,)+
                }
            }

            /// Returns whether the method belongs to one of oxetcd's own services.
            pub fn is_extension(self) -> bool {
                matches!(self, $(Method::$own_name)|+)
            }
        }
    };
}

methods! {
    standard {
        Range "/etcdserverpb.KV/Range"
        Put "/etcdserverpb.KV/Put"
        DeleteRange "/etcdserverpb.KV/DeleteRange"
        Txn "/etcdserverpb.KV/Txn"
        RangeStream "/etcdserverpb.KV/RangeStream"
        Compact "/etcdserverpb.KV/Compact"

        Watch "/etcdserverpb.Watch/Watch"

        LeaseGrant "/etcdserverpb.Lease/LeaseGrant"
        LeaseRevoke "/etcdserverpb.Lease/LeaseRevoke"
        LeaseKeepAlive "/etcdserverpb.Lease/LeaseKeepAlive"
        LeaseTimeToLive "/etcdserverpb.Lease/LeaseTimeToLive"
        LeaseLeases "/etcdserverpb.Lease/LeaseLeases"

        MemberAdd "/etcdserverpb.Cluster/MemberAdd"
        MemberRemove "/etcdserverpb.Cluster/MemberRemove"
        MemberUpdate "/etcdserverpb.Cluster/MemberUpdate"
        MemberList "/etcdserverpb.Cluster/MemberList"
        MemberPromote "/etcdserverpb.Cluster/MemberPromote"

        Alarm "/etcdserverpb.Maintenance/Alarm"
        Status "/etcdserverpb.Maintenance/Status"
        Defragment "/etcdserverpb.Maintenance/Defragment"
        Hash "/etcdserverpb.Maintenance/Hash"
        HashKv "/etcdserverpb.Maintenance/HashKV"
        Snapshot "/etcdserverpb.Maintenance/Snapshot"
        MoveLeader "/etcdserverpb.Maintenance/MoveLeader"
        Downgrade "/etcdserverpb.Maintenance/Downgrade"

        AuthEnable "/etcdserverpb.Auth/AuthEnable"
        AuthDisable "/etcdserverpb.Auth/AuthDisable"
        AuthStatus "/etcdserverpb.Auth/AuthStatus"
        Authenticate "/etcdserverpb.Auth/Authenticate"
        UserAdd "/etcdserverpb.Auth/UserAdd"
        UserGet "/etcdserverpb.Auth/UserGet"
        UserList "/etcdserverpb.Auth/UserList"
        UserDelete "/etcdserverpb.Auth/UserDelete"
        UserChangePassword "/etcdserverpb.Auth/UserChangePassword"
        UserGrantRole "/etcdserverpb.Auth/UserGrantRole"
        UserRevokeRole "/etcdserverpb.Auth/UserRevokeRole"
        RoleAdd "/etcdserverpb.Auth/RoleAdd"
        RoleGet "/etcdserverpb.Auth/RoleGet"
        RoleList "/etcdserverpb.Auth/RoleList"
        RoleDelete "/etcdserverpb.Auth/RoleDelete"
        RoleGrantPermission "/etcdserverpb.Auth/RoleGrantPermission"
        RoleRevokePermission "/etcdserverpb.Auth/RoleRevokePermission"

        Lock "/v3lockpb.Lock/Lock"
        Unlock "/v3lockpb.Lock/Unlock"

        Campaign "/v3electionpb.Election/Campaign"
        Proclaim "/v3electionpb.Election/Proclaim"
        Leader "/v3electionpb.Election/Leader"
        Observe "/v3electionpb.Election/Observe"
        Resign "/v3electionpb.Election/Resign"

        HealthCheck "/grpc.health.v1.Health/Check"
        HealthWatch "/grpc.health.v1.Health/Watch"
    }
    extensions {
        BackupStatus "/oxetcdpb.Backup/Status"
        TakeFullBackup "/oxetcdpb.Backup/MakeBase"

        Inspect "/oxetcdpb.Operations/Inspect"
        SetAutopilot "/oxetcdpb.Operations/SetAutopilot"
        FinalizeMigration "/oxetcdpb.Operations/FinalizeMigration"

        Top "/oxetcdpb.Usage/Top"
        Watchers "/oxetcdpb.Usage/Watchers"
        Writers "/oxetcdpb.Usage/Writers"
        Quotas "/oxetcdpb.Usage/Quotas"
        SetQuota "/oxetcdpb.Usage/SetQuota"
    }
}

/// The method of a request to the v2 store.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum V2Method {
    /// Reads from the member's own store, without Raft.
    Get,
    /// Like `Get`, but the response has no body.
    Head,
    /// Reads through Raft.
    QuorumGet,
    /// Sets a key.
    Put,
    /// Creates a key with a generated name.
    Post,
    /// Deletes a key.
    Delete,
    /// Expires keys. Only a leader proposes it.
    Sync,
}

impl V2Method {
    /// Returns the method that has this name in a request.
    pub fn find(name: &[u8]) -> Option<V2Method> {
        use V2Method::{Delete, Get, Head, Post, Put, QuorumGet, Sync};
        let all = [Get, Head, QuorumGet, Put, Post, Delete, Sync];
        all.into_iter().find(|method| method.name().as_bytes() == name)
    }

    /// Returns the name in a request.
    pub fn name(self) -> &'static str {
        match self {
            V2Method::Get => "GET",
            V2Method::Head => "HEAD",
            V2Method::QuorumGet => "QGET",
            V2Method::Put => "PUT",
            V2Method::Post => "POST",
            V2Method::Delete => "DELETE",
            V2Method::Sync => "SYNC",
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_extensions_are_the_methods_of_the_package_oxetcdpb() {
        for method in Method::ALL {
            assert_eq!(Method::find(method.path()), Some(*method));
            assert_eq!(method.is_extension(), method.path().starts_with("/oxetcdpb."));
        }
    }

    #[test]
    fn v2_methods_have_their_names_in_etcd() {
        for (name, method) in [
            ("GET", Some(V2Method::Get)),
            ("HEAD", Some(V2Method::Head)),
            ("QGET", Some(V2Method::QuorumGet)),
            ("PUT", Some(V2Method::Put)),
            ("POST", Some(V2Method::Post)),
            ("DELETE", Some(V2Method::Delete)),
            ("SYNC", Some(V2Method::Sync)),
            ("put", None),
            ("", None),
        ] {
            assert_eq!(V2Method::find(name.as_bytes()), method, "{name}");
        }
    }
}
