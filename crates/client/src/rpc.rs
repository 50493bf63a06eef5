//! The calls of the API. Each unary one is a row: method, request, response, retry policy and path.
//!
//! A call that changes stored state is sent at most once. This is stricter than etcd's Go client,
//! which also repeats lease grants, revocations and alarm changes: a repeated grant creates a
//! second lease, and a repeated revocation can delete a newer lease with the same ID, together with
//! its keys.

use api::{
    etcdserverpb::*,
    oxetcdpb::{
        BackupStatusRequest, BackupStatusResponse, FinalizeMigrationRequest,
        FinalizeMigrationResponse, InspectRequest, InspectResponse, MakeBaseRequest,
        MakeBaseResponse, QuotasRequest, QuotasResponse, SetAutopilotRequest, SetAutopilotResponse,
        SetQuotaRequest, TopRequest, TopResponse, WatchersRequest, WatchersResponse,
        WritersRequest, WritersResponse,
    },
};

use crate::{client::Client, codec::AnyCodec, error::Error, retry::Policy};

macro_rules! calls {
    ($($(#[$doc:meta])* $name:ident($request:ty) -> $response:ty, $policy:ident $path:literal;)*) => {
        impl Client {
            $(
                $(#[$doc])*
                pub async fn $name(&self, request: $request) -> Result<$response, Error> {
                    self.unary(concat!("/etcdserverpb.", $path), Policy::$policy, request).await
                }
            )*
        }
    };
}

impl Client {
    /// Reads keys. [`Kv::get`](crate::Kv::get) is the builder for this call.
    ///
    /// The keys and values of a large response share its memory, so copy those that outlive most
    /// of the others.
    pub async fn range(&self, request: RangeRequest) -> Result<RangeResponse, Error> {
        self.unary_with(AnyCodec::RANGE, "/etcdserverpb.KV/Range", Policy::Repeatable, request)
            .await
    }

    /// Opens one stream of renewals, which ends with its connection. A server may not confirm it
    /// before the first request. [`Client::keep_alive`] also schedules renewals and reconnects.
    pub async fn lease_keep_alive(
        &self,
        requests: impl futures_core::Stream<Item = LeaseKeepAliveRequest> + Send + 'static,
    ) -> Result<tonic::Streaming<LeaseKeepAliveResponse>, Error> {
        self.streaming("/etcdserverpb.Lease/LeaseKeepAlive", requests).await
    }
}

calls! {
    /// Sets a key. [`Kv::put`](crate::Kv::put) is the builder for this call.
    put(PutRequest) -> PutResponse, Once "KV/Put";
    /// Deletes keys. [`Kv::delete`](crate::Kv::delete) is the builder for this call.
    delete_range(DeleteRangeRequest) -> DeleteRangeResponse, Once "KV/DeleteRange";
    /// Runs a transaction. [`Kv::txn`](crate::Kv::txn) is the builder for this call.
    txn(TxnRequest) -> TxnResponse, Once "KV/Txn";
    /// Discards the history before a revision.
    compact(CompactionRequest) -> CompactionResponse, Once "KV/Compact";
    /// Grants a lease.
    lease_grant(LeaseGrantRequest) -> LeaseGrantResponse, Once "Lease/LeaseGrant";
    /// Revokes a lease and deletes its keys.
    lease_revoke(LeaseRevokeRequest) -> LeaseRevokeResponse, Once "Lease/LeaseRevoke";
    /// Returns the remaining TTL of a lease, and optionally its keys.
    lease_time_to_live(LeaseTimeToLiveRequest) -> LeaseTimeToLiveResponse,
        Repeatable "Lease/LeaseTimeToLive";
    /// Lists all leases.
    lease_leases(LeaseLeasesRequest) -> LeaseLeasesResponse, Repeatable "Lease/LeaseLeases";
    /// Adds a member.
    member_add(MemberAddRequest) -> MemberAddResponse, Once "Cluster/MemberAdd";
    /// Removes a member.
    member_remove(MemberRemoveRequest) -> MemberRemoveResponse, Once "Cluster/MemberRemove";
    /// Changes the peer URLs of a member.
    member_update(MemberUpdateRequest) -> MemberUpdateResponse, Once "Cluster/MemberUpdate";
    /// Lists the members.
    member_list(MemberListRequest) -> MemberListResponse, Repeatable "Cluster/MemberList";
    /// Promotes a learner to a voting member.
    member_promote(MemberPromoteRequest) -> MemberPromoteResponse, Once "Cluster/MemberPromote";
    /// Returns the status of the member that responds.
    status(StatusRequest) -> StatusResponse, Repeatable "Maintenance/Status";
    /// Defragments the backend of the member that responds.
    defragment(DefragmentRequest) -> DefragmentResponse, Once "Maintenance/Defragment";
    /// Returns a hash of the whole backend of the member that responds.
    hash(HashRequest) -> HashResponse, Repeatable "Maintenance/Hash";
    /// Returns a hash of the keys up to a revision, from the member that responds.
    hash_kv(HashKvRequest) -> HashKvResponse, Repeatable "Maintenance/HashKV";
    /// Asks the leader to transfer leadership.
    move_leader(MoveLeaderRequest) -> MoveLeaderResponse, Repeatable "Maintenance/MoveLeader";
    /// Validates, starts or cancels a downgrade.
    downgrade(DowngradeRequest) -> DowngradeResponse, Once "Maintenance/Downgrade";
    /// Turns authentication on.
    auth_enable(AuthEnableRequest) -> AuthEnableResponse, Once "Auth/AuthEnable";
    /// Turns authentication off.
    auth_disable(AuthDisableRequest) -> AuthDisableResponse, Once "Auth/AuthDisable";
    /// Returns whether authentication is enabled.
    auth_status(AuthStatusRequest) -> AuthStatusResponse, Once "Auth/AuthStatus";
    /// Exchanges a name and password for a token.
    authenticate(AuthenticateRequest) -> AuthenticateResponse, Once "Auth/Authenticate";
    /// Adds a user.
    user_add(AuthUserAddRequest) -> AuthUserAddResponse, Once "Auth/UserAdd";
    /// Returns the roles of a user.
    user_get(AuthUserGetRequest) -> AuthUserGetResponse, Repeatable "Auth/UserGet";
    /// Lists all users.
    user_list(AuthUserListRequest) -> AuthUserListResponse, Repeatable "Auth/UserList";
    /// Deletes a user.
    user_delete(AuthUserDeleteRequest) -> AuthUserDeleteResponse, Once "Auth/UserDelete";
    /// Changes a password.
    user_change_password(AuthUserChangePasswordRequest) -> AuthUserChangePasswordResponse,
        Once "Auth/UserChangePassword";
    /// Grants a role to a user.
    user_grant_role(AuthUserGrantRoleRequest) -> AuthUserGrantRoleResponse,
        Once "Auth/UserGrantRole";
    /// Revokes a role from a user.
    user_revoke_role(AuthUserRevokeRoleRequest) -> AuthUserRevokeRoleResponse,
        Once "Auth/UserRevokeRole";
    /// Adds a role.
    role_add(AuthRoleAddRequest) -> AuthRoleAddResponse, Once "Auth/RoleAdd";
    /// Returns the permissions of a role.
    role_get(AuthRoleGetRequest) -> AuthRoleGetResponse, Repeatable "Auth/RoleGet";
    /// Lists all roles.
    role_list(AuthRoleListRequest) -> AuthRoleListResponse, Repeatable "Auth/RoleList";
    /// Deletes a role.
    role_delete(AuthRoleDeleteRequest) -> AuthRoleDeleteResponse, Once "Auth/RoleDelete";
    /// Grants a permission to a role.
    role_grant_permission(AuthRoleGrantPermissionRequest) -> AuthRoleGrantPermissionResponse,
        Once "Auth/RoleGrantPermission";
    /// Revokes a permission from a role.
    role_revoke_permission(AuthRoleRevokePermissionRequest) -> AuthRoleRevokePermissionResponse,
        Once "Auth/RoleRevokePermission";
}

impl Client {
    /// Raises, clears or lists alarms.
    pub async fn alarm(&self, request: AlarmRequest) -> Result<AlarmResponse, Error> {
        let lists = request.action == alarm_request::AlarmAction::Get as i32;
        let policy = if lists { Policy::Repeatable } else { Policy::Once };
        self.unary("/etcdserverpb.Maintenance/Alarm", policy, request).await
    }
}

/// Calls that oxetcd implements and etcd does not.
impl Client {
    /// Returns the state of the member that responds, and its view of the others.
    pub async fn inspect(&self) -> Result<InspectResponse, Error> {
        self.inspect_with(InspectRequest::default()).await
    }

    /// Like [`Client::inspect`], with the options of the request.
    pub async fn inspect_with(&self, request: InspectRequest) -> Result<InspectResponse, Error> {
        self.unary("/oxetcdpb.Operations/Inspect", Policy::Repeatable, request).await
    }

    /// Ends the reversible migration of the member that responds. Returning to etcd then needs an
    /// export.
    pub async fn finalize_migration(&self) -> Result<FinalizeMigrationResponse, Error> {
        let path = "/oxetcdpb.Operations/FinalizeMigration";
        self.unary(path, Policy::Repeatable, FinalizeMigrationRequest {}).await
    }

    /// Changes settings of the autopilot.
    pub async fn set_autopilot(
        &self,
        request: SetAutopilotRequest,
    ) -> Result<SetAutopilotResponse, Error> {
        self.unary("/oxetcdpb.Operations/SetAutopilot", Policy::Once, request).await
    }

    /// Returns the recent load, the sizes by prefix and the slow requests of the member that
    /// responds.
    pub async fn top(&self) -> Result<TopResponse, Error> {
        self.unary("/oxetcdpb.Usage/Top", Policy::Repeatable, TopRequest {}).await
    }

    /// Lists the watchers of the member that responds.
    pub async fn watchers(&self, request: WatchersRequest) -> Result<WatchersResponse, Error> {
        self.unary("/oxetcdpb.Usage/Watchers", Policy::Repeatable, request).await
    }

    /// Returns the clients that created revisions through the member that responds.
    pub async fn writers(&self, request: WritersRequest) -> Result<WritersResponse, Error> {
        self.unary("/oxetcdpb.Usage/Writers", Policy::Repeatable, request).await
    }

    /// Lists the prefix quotas of the member that responds, and how full they are.
    pub async fn quotas(&self) -> Result<QuotasResponse, Error> {
        self.unary("/oxetcdpb.Usage/Quotas", Policy::Repeatable, QuotasRequest {}).await
    }

    /// Sets or removes a prefix quota for the whole cluster.
    pub async fn set_quota(&self, request: SetQuotaRequest) -> Result<QuotasResponse, Error> {
        self.unary("/oxetcdpb.Usage/SetQuota", Policy::Once, request).await
    }

    /// Returns the status of the continuous backup of the member that responds.
    pub async fn backup_status(
        &self,
        request: BackupStatusRequest,
    ) -> Result<BackupStatusResponse, Error> {
        self.unary("/oxetcdpb.Backup/Status", Policy::Repeatable, request).await
    }

    /// Asks the leader to take a new full backup.
    pub async fn backup_make_base(
        &self,
        request: MakeBaseRequest,
    ) -> Result<MakeBaseResponse, Error> {
        self.unary("/oxetcdpb.Backup/MakeBase", Policy::Once, request).await
    }
}
