//! The ports of a running member, held together.
//!
//! Code that needs one or two ports takes those: [`MemberStatus`], [`Proposer`], [`Reader`],
//! [`Authenticator`], [`Observers`], [`StoreHandle`]. None of them knows the handle. Services and
//! handlers declare theirs with [`ports!`](crate::ports).

use std::{
    path::{Path, PathBuf},
    sync::{Arc, OnceLock},
};

use member_core::renewals::Renewals;
use parking_lot::Mutex;

use crate::{
    auth::Authenticator,
    backup::view::Backup,
    inbox::Inbox,
    leases::waiting::Waiting,
    lists::RangeReaders,
    member_status::MemberStatus,
    observers::Observers,
    peer_client::PeerClient,
    proposal::Proposer,
    reader::Reader,
    store_handle::StoreHandle,
    threads::{WatchCommand, backlog::Backlog},
};

/// Hands out the parts of a running member; cheap to clone. Dereferences to its [`StoreHandle`].
#[derive(Clone)]
pub struct Handle {
    inner: Arc<Inner>,
}

/// The parts that a handle is made of.
pub(crate) struct Inner {
    pub(crate) status: Arc<MemberStatus>,
    pub(crate) proposer: Arc<Proposer>,
    pub(crate) store: StoreHandle,
    pub(crate) reader: Arc<Reader>,
    pub(crate) renewals: Arc<Renewals>,
    pub(crate) forwards: Arc<Waiting>,
    pub(crate) watch: Arc<Inbox<WatchCommand>>,
    pub(crate) oversight: Arc<crate::oversight::Oversight>,
    pub(crate) lists: Arc<RangeReaders>,
    pub(crate) auth: Arc<Authenticator>,
    pub(crate) watch_backlog: Backlog,
    pub(crate) watch_stats: Arc<Mutex<Option<watch::hub::Stats>>>,
    pub(crate) peers: Arc<PeerClient>,
    pub(crate) snap_dir: PathBuf,
    pub(crate) fs: Arc<dyn vfs::Fs>,
    pub(crate) backup: Arc<OnceLock<Backup>>,
}

impl std::ops::Deref for Handle {
    type Target = StoreHandle;

    fn deref(&self) -> &StoreHandle {
        &self.inner.store
    }
}

impl Handle {
    /// Shares `inner`.
    pub(crate) fn new(inner: Inner) -> Handle {
        Handle { inner: Arc::new(inner) }
    }

    /// The port that tells how the member stands.
    pub fn status(&self) -> &Arc<MemberStatus> {
        &self.inner.status
    }

    /// The port that takes requests through raft.
    pub fn proposer(&self) -> &Arc<Proposer> {
        &self.inner.proposer
    }

    /// The port that makes reads linearizable.
    pub fn reader(&self) -> &Arc<Reader> {
        &self.inner.reader
    }

    /// Changes that wait for the watch thread.
    pub(crate) fn watch_backlog(&self) -> &Backlog {
        &self.inner.watch_backlog
    }

    /// The last counts of the watch hub.
    pub(crate) fn watch_stats(&self) -> &Mutex<Option<watch::hub::Stats>> {
        &self.inner.watch_stats
    }

    /// Where the log and the files of snapshots are.
    pub(crate) fn fs(&self) -> &Arc<dyn vfs::Fs> {
        &self.inner.fs
    }

    /// Keeps the backup that was started for this member.
    pub(crate) fn set_backup(&self, backup: Backup) {
        assert!(self.inner.backup.set(backup).is_ok(), "a member starts once");
    }

    /// The threads and the budget of long reads.
    pub fn lists(&self) -> &RangeReaders {
        &self.inner.lists
    }

    /// Asks other members.
    pub fn peers(&self) -> &PeerClient {
        &self.inner.peers
    }

    /// Findings about members, disk and certificates.
    pub fn oversight(&self) -> &crate::oversight::Oversight {
        &self.inner.oversight
    }

    /// The folder of snapshots of the log.
    pub fn snap_dir(&self) -> &Path {
        &self.inner.snap_dir
    }

    /// The backup, if this member has one.
    pub fn backup(&self) -> Option<&Backup> {
        self.inner.backup.get()
    }

    /// The port that identifies and judges callers.
    pub fn auth(&self) -> &Authenticator {
        &self.inner.auth
    }

    /// Tells the watch thread something.
    pub fn watch(&self) -> &Inbox<WatchCommand> {
        &self.inner.watch
    }
}

/// Lets each of these types be taken from a handle.
macro_rules! hands_out {
    ($handle:ident; $($port:ty = $place:expr,)*) => {$(
        impl From<&Handle> for $port {
            fn from($handle: &Handle) -> $port {
                $place.clone()
            }
        }
    )*};
}

hands_out! {
    handle;
    Arc<Authenticator> = handle.inner.auth,
    Arc<Inbox<WatchCommand>> = handle.inner.watch,
    Arc<RangeReaders> = handle.inner.lists,
    Arc<Mutex<Option<watch::hub::Stats>>> = handle.inner.watch_stats,
    Arc<Observers> = handle.observers(),
    Arc<OnceLock<Backup>> = handle.inner.backup,
    Arc<crate::oversight::Oversight> = handle.inner.oversight,
    Arc<PeerClient> = handle.inner.peers,
    Arc<Proposer> = handle.inner.proposer,
    Arc<Reader> = handle.inner.reader,
    Arc<Renewals> = handle.inner.renewals,
    Arc<Waiting> = handle.inner.forwards,
    StoreHandle = handle.inner.store,
    tokio::runtime::Handle = handle.tasks(),
}

/// Declares a type that holds the listed ports of a member and can reach no others; one in a module.
///
/// It is made `from` a [`Handle`], so it may be listed in another one. Its module gets a method for each
/// port. It dereferences to the [`MemberStatus`], and a clone counts one reference.
#[macro_export]
macro_rules! ports {
    ($(#[$doc:meta])* $vis:vis struct $name:ident { $($port:ident: $type:ty,)* }) => {
        $(#[$doc])*
        #[derive(Clone)]
        $vis struct $name(std::sync::Arc<HeldPorts>);

        struct HeldPorts {
            status: std::sync::Arc<$crate::member_status::MemberStatus>,
            $($port: $type,)*
        }

        impl From<&$crate::handle::Handle> for $name {
            fn from(handle: &$crate::handle::Handle) -> $name {
                $name::from_ports(handle.status().clone(), $(<$type>::from(handle),)*)
            }
        }

        impl std::ops::Deref for $name {
            type Target = $crate::member_status::MemberStatus;

            fn deref(&self) -> &Self::Target {
                &self.0.status
            }
        }

        impl $name {
            /// Joins the ports, in the order of their declaration. Needs no running member.
            #[allow(clippy::too_many_arguments, private_interfaces, reason = "one for each port")]
            pub(crate) fn from_ports(
                status: std::sync::Arc<$crate::member_status::MemberStatus>,
                $($port: $type,)*
            ) -> $name {
                $name(HeldPorts { status, $($port,)* }.into())
            }

            $(fn $port(&self) -> &$type {
                &self.0.$port
            })*
        }
    };
}
