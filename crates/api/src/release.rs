//! How the releases of etcd differ.
//!
//! Code that depends on a release asks for a [`Capability`], and never compares with a version
//! number. A new variant of [`Release`] does not compile until every row of the table has an answer
//! for it. CONTRIBUTING.md has the steps.

use crate::version::Version;

/// The version of a new cluster until all its members have reported theirs.
pub const MINIMUM: Version = Version::new(3, 0);
/// The release that oxetcd implements.
pub const OWN: Version = Release::V3_7.version();
/// The newest cluster version that a member can join, and the newest etcd backend that it can read.
/// It implements what etcd 3.8 requires of the members of such a cluster.
pub const NEWEST_CLUSTER: Version = Version::new(3, 8);

const _: () = assert!(
    OWN.minor + 1 == Release::Newer.version().minor,
    "decide whether oxetcd reports the new release as its own"
);
const _: () = assert!(
    NEWEST_CLUSTER.minor == Release::Newer.version().minor,
    "decide whether a member can join a cluster of the release after the new one"
);

/// A minor release of etcd, or a range of versions that are treated alike. It has no ordering,
/// because a comparison would decide silently for a release that is added later.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Release {
    /// [`MINIMUM`] and below, or no version at all. The members may run any release.
    Undecided,
    /// etcd 3.1 to 3.3, which are not supported. Their column is not a description of them.
    Older,
    /// etcd 3.4.
    V3_4,
    /// etcd 3.5.
    V3_5,
    /// etcd 3.6.
    V3_6,
    /// etcd 3.7.
    V3_7,
    /// Every later version. This variant stays last.
    Newer,
}

const COLUMNS: usize = Release::Newer as usize + 1;

impl Release {
    const ALL: [Release; COLUMNS] = {
        use Release::*;
        [Undecided, Older, V3_4, V3_5, V3_6, V3_7, Newer]
    };

    /// Returns the version at which this release or range begins.
    pub const fn version(self) -> Version {
        match self {
            Release::Undecided => MINIMUM,
            Release::Older => Version::new(3, 1),
            Release::V3_4 => Version::new(3, 4),
            Release::V3_5 => Version::new(3, 5),
            Release::V3_6 => Version::new(3, 6),
            Release::V3_7 => Version::new(3, 7),
            Release::Newer => {
                let last = Release::ALL[COLUMNS - 2].version();
                Version::new(last.major, last.minor + 1)
            }
        }
    }

    /// Returns the release that a version belongs to.
    pub fn of(version: Version) -> Release {
        let found = Release::ALL.into_iter().rfind(|release| release.version() <= version);
        found.unwrap_or(Release::Undecided)
    }

    /// Looks a capability up in the table.
    pub const fn has(self, capability: Capability) -> bool {
        capability.row()[self as usize]
    }
}

macro_rules! capabilities {
    ($($(#[$doc:meta])+ $name:ident $row:expr;)+) => {
        /// Something that only some releases do, or that oxetcd does only for some.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum Capability {
            $($(#[$doc])+ $name,)+
        }

        impl Capability {
            const fn row(self) -> [bool; COLUMNS] {
                const Y: bool = true;
                const N: bool = false;
                match self {
                    // A constant for each row makes the compiler report every row that is short.
                    $(Capability::$name => {
                        const ROW: [bool; COLUMNS] = $row;
                        ROW
                    })+
                }
            }
        }
    };
}

capabilities! {
    // The Raft log          Undecided  Older  3.4  3.5  3.6  3.7  Newer

    /// It applies `ClusterMemberAttrSetRequest`, on which other releases panic.
    AttributesRequest           [Y,       N,    N,   Y,   Y,   Y,    Y];
    /// It takes a password's hash from a request. Other releases would set an empty password.
    HashedPasswords             [Y,       Y,    N,   Y,   Y,   Y,    Y];
    /// It has `--max-learners`. Other releases reject a second learner.
    SeveralLearners             [Y,       Y,    N,   N,   Y,   Y,    Y];
    /// It stores lease checkpoints, whatever its flags are.
    StoredCheckpoints           [N,       N,    N,   N,   Y,   Y,    Y];
    /// It applies `DowngradeVersionTestRequest`.
    DowngradeTestRequest        [N,       N,    N,   N,   Y,   Y,    Y];
    /// It accepts and rejects the same entries as oxetcd's state machine.
    SameApplyRules              [N,       N,    N,   N,   N,   Y,    Y];

    // Storage               Undecided  Older  3.4  3.5  3.6  3.7  Newer

    /// It has v2 keys, which are missing from the snapshots that clients download. Other releases
    /// exit if they find such a key or a v2 request.
    V2Api                       [Y,       Y,    Y,   Y,   N,   N,    N];
    /// It reads its members from the backend, where other releases may leave stale ones.
    MembersInBackend            [N,       N,    N,   N,   Y,   Y,    Y];
    /// Its backend records a storage version.
    StorageVersion              [N,       N,    N,   N,   Y,   Y,    Y];
    /// Its backend is recognized by having a term but no storage version.
    ImpliedStorageVersion       [N,       N,    N,   Y,   N,   N,    N];

    // What clients see      Undecided  Older  3.4  3.5  3.6  3.7  Newer

    /// Its JSON gateway has the errors and the lenient parser of grpc-gateway 1.
    OldGateway                  [N,       Y,    Y,   Y,   N,   N,    N];
    /// It has the metric `etcd_debugging_mvcc_range_total`.
    DebuggingRangeMetric        [N,       Y,    Y,   Y,   N,   N,    N];
    /// The results of its keys-only reads have leases.
    LeasesInKeysOnly            [N,       Y,    Y,   Y,   Y,   N,    N];

    // What oxetcd refuses   Undecided  Older  3.4  3.5  3.6  3.7  Newer

    /// It serves gRPC clients at its peer URLs.
    GrpcAtPeerUrls              [N,       Y,    Y,   Y,   N,   N,    N];
    /// It may accept invalid sort options, permissions and passwords.
    UncheckedInput              [N,       Y,    Y,   Y,   N,   N,    N];
    /// It may serve `Status`, `MoveLeader` and `Downgrade` without checking the caller.
    UncheckedMaintenance        [N,       Y,    Y,   Y,   N,   N,    N];
    /// It may serve `MemberList`, `Compact`, `Alarm` and lease calls without checking the caller.
    UncheckedCallers            [N,       Y,    Y,   Y,   Y,   N,    N];
    /// It may overlook the permissions for nested transactions, and for the leases and previous
    /// values of the puts in a transaction.
    UncheckedTxnParts           [N,       Y,    Y,   Y,   Y,   N,    N];
    /// It may accept a watcher with a negative start revision, or one without an end whose user may
    /// read only the first key.
    UncheckedWatchers           [N,       Y,    Y,   Y,   Y,   N,    N];

    // What oxetcd offers    Undecided  Older  3.4  3.5  3.6  3.7  Newer

    /// A member can return to it, by an export or a reversible migration. This row has no gaps.
    Rollback                    [N,       N,    N,   Y,   Y,   Y,    N];
    /// A restored cluster of this version is taken to be still migrating, and stays reversible.
    ReversibleAfterRestore      [Y,       Y,    Y,   Y,   Y,   N,    N];
    /// `etcdutl migrate` knows how its schema differs from the previous one.
    KnownSchema                 [N,       N,    N,   Y,   Y,   Y,    N];
}

impl Capability {
    /// Returns the version of the oldest release that has this capability.
    pub const fn oldest(self) -> Version {
        let mut column = 0;
        while !self.row()[column] {
            column += 1;
        }
        Release::ALL[column].version()
    }

    /// Returns the version of the newest release that has this capability.
    pub const fn newest(self) -> Version {
        let mut column = COLUMNS - 1;
        while !self.row()[column] {
            column -= 1;
        }
        Release::ALL[column].version()
    }

    /// Returns the versions of the releases that have this capability, in ascending order.
    pub fn versions(self) -> impl Iterator<Item = Version> {
        Release::ALL.into_iter().filter(move |release| release.has(self)).map(Release::version)
    }

    /// Lists those releases for a message, as in "3.5, 3.6 or 3.7".
    pub fn list(self, conjunction: &str) -> String {
        let mut names: Vec<String> = self.versions().map(Version::short).collect();
        let last = names.pop().unwrap_or_default();
        if names.is_empty() { last } else { format!("{} {conjunction} {last}", names.join(", ")) }
    }
}

#[cfg(test)]
mod tests {
    use super::{Capability::Rollback, *};

    #[test]
    fn the_columns_are_in_the_order_of_the_versions() {
        for (column, release) in Release::ALL.into_iter().enumerate() {
            assert_eq!(release as usize, column);
            assert_eq!(Release::of(release.version()), release);
            assert_eq!(Release::of(Version { patch: 99, ..release.version() }), release);
        }
    }

    #[test]
    fn unknown_versions_belong_to_a_range() {
        assert_eq!(Release::of(Version::new(2, 5)), Release::Undecided);
        assert_eq!(Release::of(Version::new(3, 3)), Release::Older);
        assert_eq!(Release::of(Version::new(3, 99)), Release::Newer);
        assert_eq!(Release::of(Version::new(4, 0)), Release::Newer);
    }

    #[test]
    fn a_rollback_can_stop_at_every_release_on_its_way() {
        let minors = Rollback.versions().map(|version| version.minor);
        assert!(minors.eq(Rollback.oldest().minor..=OWN.minor));
        assert_eq!(Rollback.newest(), OWN);
    }

    #[test]
    fn releases_are_listed_in_words() {
        assert_eq!(Rollback.list("or"), "3.5, 3.6 or 3.7");
        assert_eq!(Capability::ImpliedStorageVersion.list("or"), "3.5");
    }
}
