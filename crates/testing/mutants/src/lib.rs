//! Known bugs that can be switched on in oxetcd's code. They come from etcd's track record, from
//! Jepsen reports, and from oxetcd itself. The simulator must catch all of them: a mutant that it
//! misses shows a gap in its coverage. A mutant changes one thing, and names the [`Check`] that
//! expresses its harm. Only a failure of that check catches it.
//!
//! Each defect is guarded by [`is_on`]. Without debug assertions, that function is the constant
//! `false`, so mutants cost nothing and cannot be enabled in a release. Only the simulator calls
//! [`switch_mutant`], which `cargo xtask tidy` enforces. A mutant is enabled per thread.

#![forbid(unsafe_code)]

mod check;

pub use check::Check;

/// How often a seed of the simulator catches a mutant.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Rarity {
    /// It takes about five seeds at most, so `.ci/run` searches for it.
    Common,
    /// It takes more, so only `.ci/nightly` searches for it.
    Rare,
}

/// Declares the mutants and their descriptions for `docs/internals/mutants.md`.
macro_rules! mutants {
    ($($name:ident = $text:literal, $origin:literal, $place:literal, $check:ident, $rarity:ident, $what:literal;)*) => {
        #[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Mutant {
            $(
                #[doc = $what]
                $name,
            )*
        }

        impl Mutant {
            pub const ALL: &[Mutant] = &[$(Mutant::$name),*];

            /// The name used on the command line.
            pub fn name(self) -> &'static str {
                match self { $(Mutant::$name => $text,)* }
            }

            /// Where the bug was first found.
            pub fn origin(self) -> &'static str {
                match self { $(Mutant::$name => $origin,)* }
            }

            /// The code that contains the defect.
            pub fn place(self) -> &'static str {
                match self { $(Mutant::$name => $place,)* }
            }

            /// The check that must catch it.
            pub fn check(self) -> Check {
                match self { $(Mutant::$name => Check::$check,)* }
            }

            /// How often a seed catches it.
            pub fn rarity(self) -> Rarity {
                match self { $(Mutant::$name => Rarity::$rarity,)* }
            }

            /// A description of the defect.
            pub fn what(self) -> &'static str {
                match self { $(Mutant::$name => $what,)* }
            }
        }
    };
}

mutants! {
    IndexAhead = "index-ahead", "etcd 13766", "backend::Window", EqualEffects, Common,
        "the consistent index is committed without the latest writes";
    AckBeforeSync = "ack-before-sync", "etcd 14370", "wal::Wal::save", DurableEntries, Common,
        "entries are treated as durable before they are synced";
    AuthNotReloaded = "auth-not-reloaded", "etcd 14571", "apply::StateMachine::restore", EqualEffects, Common,
        "a member keeps its old users and roles after installing the leader's snapshot";
    DefragIndex = "defrag-index", "etcd 14685", "defragmentation (as the simulator has it)", EqualEffects, Rare,
        "defragmentation commits the consistent index without the pending writes";
    ProgressUnsynced = "progress-unsynced", "etcd 15220", "watch::WatchHub::progress", WatchProgress, Rare,
        "a progress notification is sent while earlier events are still pending";
    WatchBack = "watch-back-in-time", "etcd 15271", "watch::WatchHub::lagged", WatchEvents, Rare,
        "watchers restart at an earlier revision after the leader's snapshot is installed";
    EventTwice = "event-twice", "etcd 17247", "mvcc::Store::events", WatchEvents, Rare,
        "a transaction at the boundary between two buffers is replayed from both";
    EventsLostWhenFull = "events-lost-when-full", "etcd 17529", "watch::WatchHub::notify", WatchEvents, Rare,
        "events that do not fit in a full queue are never sent";
    RevisionFalls = "revision-falls", "etcd 17780", "mvcc index", EqualEffects, Common,
        "the current revision of an opened backend is derived from the keys that exist, without the deletes";
    DeleteLost = "delete-lost", "etcd 18089", "mvcc index", WatchEvents, Rare,
        "compacting at a delete's revision drops the delete if the key was later recreated";
    SecondSnapshotLost = "second-snapshot-lost", "etcd 18055", "member_core::transfer", Snapshots, Rare,
        "installing a snapshot deletes the file of a newer snapshot that has already arrived";
    TxnCheckedWhereAwaited = "txn-checked-where-awaited", "etcd 18667", "apply::txn", EqualEffects, Common,
        "only the responding member checks whether a transaction reads compacted revisions";
    LastDeleteLost = "last-delete-lost", "etcd 19179", "mvcc index", WatchEvents, Rare,
        "compacting at a delete's revision drops the delete if it is the key's last change";
    FutureProgress = "future-progress", "etcd 20221", "watch::WatchHub", WatchProgress, Common,
        "a progress notification is sent to a watcher that starts at a future revision";
    FutureEvents = "future-events", "etcd 20221", "watch::WatchHub", WatchEvents, Common,
        "a watcher that starts at a future revision receives earlier events";
    SnapshotOfTwoViews = "snapshot-of-two-views", "etcd 20271", "member_core::transfer", Snapshots, Common,
        "a snapshot sent to a member mixes data from two states of the backend";
    ReadIdReused = "read-id-reused", "etcd 20418", "member_core::reads", RealTime, Rare,
        "a response to an older ReadIndex request is accepted for a newer one";
    LostLeadershipServes = "lost-leadership-serves", "oxetcd", "member_core::reads", RealTime, Common,
        "reads that Raft has not confirmed are served when another leader is elected";
    LockNotChecked = "lock-not-checked", "Jepsen, etcd 3.4.3", "lock (as the simulator has it)", LockOwner, Common,
        "a client that waited for a lock does not check whether its lease has expired";
    LockNotFenced = "lock-not-fenced", "Jepsen, etcd 3.4.3", "lock (as the simulator has it)", LockUpdates, Common,
        "writes made under a lock are not conditional on the lock's key";
    TxnRetried = "txn-retried", "Jepsen, jetcd", "client retry (as the simulator has it)", ExactlyOnce, Common,
        "a write with an unknown outcome is retried";
    LogDirNotSynced = "log-dir-not-synced", "oxetcd", "wal::Wal::create", DurableEntries, Common,
        "the parent of a new WAL directory is not synced";
    FoundNotDurable = "found-not-durable", "oxetcd", "wal::Wal::open", DurableEntries, Common,
        "unsynced writes of a killed process are treated as durable after a restart";
    ExpiryForwarded = "expiry-forwarded", "oxetcd", "raft_node::Node", EarlyExpiry, Rare,
        "a deposed leader forwards a lease expiry to the new leader";
    RenewalUnconfirmed = "renewal-unconfirmed", "oxetcd", "member_core::renewals", EarlyExpiry, Rare,
        "a deposed leader renews leases";
    GoneUnconfirmed = "gone-unconfirmed", "oxetcd", "member_core::renewals", MissingLease, Common,
        "a deposed leader reports a lease as missing because it has not seen the grant";
    PromoteKeepsTime = "promote-keeps-time", "oxetcd", "lease::Lessor::promote", EarlyExpiry, Common,
        "a new leader does not reset leases to their full TTL";
    PromotedAgain = "promoted-again", "oxetcd", "lease::Lessor::promote", EarlyExpiry, Rare,
        "a second promotion in the same term revives leases whose revocation is pending";
    ExpiryForgotten = "expiry-forgotten", "oxetcd", "lease::Lessor", EventualExpiry, Rare,
        "the revocation of an expired lease is proposed once and never retried";
    AttachmentsLost = "attachments-lost", "oxetcd", "lease::Lessor::restore", EqualEffects, Common,
        "keys are not reattached to their leases after a restart";
    StaleWindow = "stale-window", "oxetcd", "backend::Window::replace", Hashes, Rare,
        "writes buffered for the old backend are committed to its replacement";
    WatchersOfOldStore = "watchers-of-old-store", "oxetcd", "mvcc::Store::replace", Assertion, Rare,
        "the cached events of the old backend are kept when a snapshot is installed, so the next write panics";
    VoteForgotten = "vote-forgotten", "oxetcd", "member_core::wal_writer", DurableVotes, Common,
        "the term is saved without the vote";
    VoteNotSynced = "vote-not-synced", "oxetcd", "wal::Wal::save", DurableVotes, Rare,
        "a new vote is written but not synced";
    EarlyVote = "early-vote", "oxetcd", "raft_node::Node", DurableVotes, Rare,
        "a member grants its vote before persisting it";
    EarlyAcknowledgement = "early-acknowledgement", "oxetcd", "raft_node::Node", DurableEntries, Rare,
        "a follower acknowledges entries before persisting them";
    UnsavedTerm = "unsaved-term", "oxetcd", "raft_node::Node", LogsMatch, Rare,
        "a leader that is the only voter sends entries before persisting its term";
    ChecksumIgnored = "checksum-ignored", "oxetcd", "wal reader", LogsMatch, Rare,
        "the WAL is read without verifying its checksums";
    FailedSyncIgnored = "failed-sync-ignored", "oxetcd", "wal::Wal", Restart, Rare,
        "a failed sync is treated as successful";
    OldSegmentsUnverified = "old-segments-unverified", "oxetcd", "export::reversible", Rollback, Rare,
        "a member reports that etcd can start without verifying the WAL before its newest snapshot";
    RecordBeforeStore = "record-before-store", "oxetcd", "member_core::snapshots", Restart, Common,
        "a Raft snapshot is recorded before the backend has committed up to its index";
    AnsweredBeforeSaved = "answered-before-saved", "oxetcd", "member_core::consensus", LogsMatch, Rare,
        "a single member applies an entry and responds before the entry is in its WAL";
    LogReleasedBeyondStore = "log-released-beyond-store", "oxetcd", "member_core::wal_writer", Restart, Common,
        "a Raft snapshot releases all but the last WAL segment, even those still needed";
    ReadWithoutQuorum = "read-without-quorum", "oxetcd", "raft_node::Node", RealTime, Rare,
        "a leader serves reads without confirming that it is still the leader";
    ReadBeforeApplied = "read-before-applied", "oxetcd", "raft_node::Node", RealTime, Rare,
        "a single member serves reads before applying writes that it acknowledged earlier";
    AuthRevisionIgnored = "auth-revision-ignored", "oxetcd", "auth::AuthStore", Responses, Rare,
        "an identity resolved before a permission change is still accepted";
    CompactedReadable = "compacted-readable", "oxetcd", "mvcc::Store", Reads, Common,
        "a read at a compacted revision succeeds instead of returning an error";
    RecoveryKeepsId = "recovery-keeps-id", "etcd, --force-new-cluster", "repair::rules::plan", ClusterIds, Common,
        "a recovered cluster keeps the ID of the cluster that lost quorum";
    RecoveryDropsTail = "recovery-drops-tail", "etcd, --force-new-cluster", "repair::rules::recreate", RecoveryLoss, Common,
        "a surviving member drops the entries that it does not know to be committed";
    TwinsIgnored = "twins-ignored", "oxetcd", "repair::rules::fence", Twins, Common,
        "two clusters that were recovered from the same one both continue after they meet";
    RejoinsAsVoter = "rejoins-as-voter", "oxetcd", "repair::rules::rejoin", RejoinQuorum, Rare,
        "a former member is added to the recovered cluster as a voter before it has any data";
    HealingCostsQuorum = "healing-costs-quorum", "oxetcd", "repair::rules::leader", Healing, Rare,
        "a corrupt member is removed while the other members have no quorum";
    PromotedUnready = "promoted-unready", "oxetcd", "member_core::autopilot", Autopilot, Rare,
        "a learner is promoted even if it has not caught up";
    ReplacedInRestart = "replaced-in-restart", "oxetcd", "member_core::autopilot", Autopilot, Rare,
        "a voter that is briefly unresponsive is replaced as if it had failed";
    LogReleasedUnseen = "log-released-unseen", "oxetcd", "backup::shipper", WalRetained, Rare,
        "the WAL is released when an upload is acknowledged, before the object is listed";
    HistoryJoinedUnproven = "history-joined-unproven", "oxetcd", "backup::shipper", Restorable, Rare,
        "a timeline is continued without checking that the Raft log matches its last entry";
    PartsDeletedUnverified = "parts-deleted-unverified", "oxetcd", "backup::shipper", Restorable, Rare,
        "the parts of a merged segment are deleted before it is listed and read back";
    RestorePointUnconfirmed = "restore-point-unconfirmed", "oxetcd", "backup::shipper", Restorable, Common,
        "the reported restore point advances when an upload is acknowledged, before it is read back";
    LostPointReported = "lost-point-reported", "oxetcd", "backup::shipper", Restorable, Rare,
        "a member keeps its restore point, and stays healthy, after an object that leads there was lost";
    AnyTimelineSuperseded = "any-timeline-superseded", "oxetcd", "backup::shipper", LastCopy, Rare,
        "a new timeline supersedes every older one with the same cluster ID, even after an empty restart";
    BackupBeforeReady = "backup-before-ready", "oxetcd", "backup::shipper", RolledBackBackup, Common,
        "a timeline begins with an entry that every new cluster has, so a wiped member continues it";
    LaterObjectsIgnored = "later-objects-ignored", "oxetcd", "backup::shipper", RolledBackBackup, Common,
        "a leader fills a gap in a timeline without comparing the objects after it";
    FullBackupAhead = "full-backup-ahead", "oxetcd", "backup::shipper", RolledBackBackup, Common,
        "a full backup is published before a segment reaches it, so a rollback goes unreported";
    FullBackupTrusted = "full-backup-trusted", "oxetcd", "backup::shipper", RolledBackBackup, Common,
        "a timeline is continued because the index and term of its last full backup match";
    CloneContinuesBackup = "clone-continues-backup", "oxetcd", "backup::succession", ClonedBackup, Common,
        "a cloned volume at another address continues the backup, because it has its original's stored address";
    ForkSharesEntry = "fork-shares-entry", "oxetcd", "backup::shipper", ClonedBackup, Common,
        "an idle original begins a timeline with an entry that its clone has, so the clone takes that over too";
    SentTimelineIgnored = "sent-timeline-ignored", "oxetcd", "backup::shipper", BackupLiveness, Common,
        "a member ignores the timeline that its snapshot names, and disowns that backup when it leads";
    UncomparedTimelineSent = "uncompared-timeline-sent", "oxetcd", "backup::shipper", LastCopy, Common,
        "a snapshot names a timeline that its sender only remembers, so a rollback supersedes the lost writes";
    CopySendsTimeline = "copy-sends-timeline", "oxetcd", "backup::shipper", LastCopy, Common,
        "a copy at another address names its original's timeline in a snapshot";
    UninstalledTimelineAdopted = "uninstalled-timeline-adopted", "oxetcd", "backup::shipper", LastCopy, Common,
        "a member adopts the timeline of a snapshot that Raft ignores";
    LateUploadUnlisted = "late-upload-unlisted", "oxetcd", "backup::shipper", BackupLiveness, Common,
        "only the hourly audit finds the upload that shows a timeline to be the cluster's own";
    RunningClusterSuperseded = "running-cluster-superseded", "oxetcd", "backup::lineage", LastCopy, Common,
        "a restored cluster supersedes the timeline of a cluster that has run since the restore";
    RetentionTrustsClock = "retention-trusts-clock", "oxetcd", "backup::retention", LastCopy, Rare,
        "a jump of the clock counts towards the age of backups";
    IndexBehind = "index-behind", "oxetcd", "backend::Window", EqualEffects, Common,
        "writes are committed without their consistent index, so they are applied again";
    RestoreTakesLaterState = "restore-takes-later-state", "oxetcd", "backup::replay", Restore, Rare,
        "a point-in-time restore includes writes without checking when they were sent";
    RestoreRepeatsRevisions = "restore-repeats-revisions", "oxetcd", "backup::revisions", Revisions, Common,
        "a restore starts above the revisions in the backup, but not above those of an earlier restore";
    BumpFallsSilently = "bump-falls-silently", "oxetcd", "backup::revisions", SilentFall, Common,
        "a snapshot restore does not warn although its exact bump ends below the clock";
    ReusedStartSilent = "reused-start-silent", "oxetcd", "backup::revisions", SilentFall, Common,
        "a recent start revision is taken for that of a further member, although its cluster may have served";
    UnreadableWalUnused = "unreadable-wal-unused", "oxetcd", "repair::readers::unused", MemberKept, Common,
        "a repeated restore takes a WAL that cannot be read from index 0 for one that never ran";
    PiecesOfLongerKeys = "pieces-of-longer-keys", "oxetcd", "backend::engine", Storage, Rare,
        "the pieces of a large row include those of every row whose key starts with its key";
    ReadAfterRemoval = "read-after-removal", "oxetcd", "raft_node::Node", RealTime, Rare,
        "the last member serves reads before applying writes that a removed member acknowledged";
    CheckpointOverflow = "checkpoint-overflow", "oxetcd", "mvcc index", Assertion, Rare,
        "a checkpoint that continues in the middle of a chunk overflows with the default chunk size";
    QuotaCountsPages = "quota-counts-pages", "oxetcd", "backend::Size", Quota, Rare,
        "the quota counts LMDB's pages, which take more space than etcd's file";
    CompactionsStarveWaiters = "compactions-starve-waiters", "oxetcd", "member_core::store", CompactionWaiters, Common,
        "a compaction is reported as finished only when no later one is queued";
    RecordAheadOfEtcd = "record-ahead-of-etcd", "oxetcd", "member_core::snapshots", Rollback, Rare,
        "a reversible member records a Raft snapshot that etcd's database does not contain";
    FormerPeersForgotten = "former-peers-forgotten", "oxetcd", "repair::rules::fence", Twins, Common,
        "a recovered member forgets its former peers, so two recovered clusters never meet";
    StaleChangeAccepted = "stale-change-accepted", "oxetcd", "raft_node::Node", ChangeChecked, Common,
        "a queued membership change is appended although the membership has changed since its check";
    ChangeNotDurable = "change-not-durable", "oxetcd", "raft_node::Node", ChangeDurable, Common,
        "a membership change is applied and acknowledged before its commit index is synced";
    RemovedExitsEarly = "removed-exits-early", "oxetcd", "member_core::removal", Liveness, Rare,
        "a removed member exits after a second, although a remaining voter still needs its vote";
    PrevKvDropped = "prev-kv-dropped", "oxetcd", "mvcc::Store::events", PreviousValues, Common,
        "events that are read from the backend lack their previous values";
    PinsIgnored = "pins-ignored", "oxetcd", "mvcc::Store::pin", Reads, Rare,
        "a compaction removes the revision of a list that is still being read";
    SlowWatchersUnpinned = "slow-watchers-unpinned", "oxetcd", "watch::WatchHub::oldest_needed", WatchCompaction, Rare,
        "a compaction removes the events of a watcher whose queue is full";
    FenceIgnored = "fence-ignored", "oxetcd", "raft_node::Node::screen_proposal", ExactlyOnce, Common,
        "a proposal for an earlier term is accepted, although its sender sends it again";
    ClosedAccepted = "closed-accepted", "oxetcd", "raft_node::Node::screen_proposal", ExactlyOnce, Rare,
        "the leader accepts a late proposal after it has closed its number";
    ResentUncommitted = "resent-uncommitted", "oxetcd", "raft_node::in_flight", ExactlyOnce, Common,
        "a proposal is sent again while its first copy may be uncommitted in the leader's log";
    ResentAfterSnapshot = "resent-after-snapshot", "oxetcd", "raft_node::in_flight", ExactlyOnce, Rare,
        "a proposal is sent again although the leader's snapshot may contain it";
    UnfencedResent = "unfenced-resent", "oxetcd", "raft_node::in_flight", ExactlyOnce, Rare,
        "a proposal is sent again although its first copy went to a leader that may pass it on";
    LostNotResent = "lost-not-resent", "oxetcd", "raft_node::in_flight", Availability, Common,
        "a proposal that is known to be lost fails instead of being sent again";
    DeadLeaderAwaited = "dead-leader-awaited", "oxetcd", "raft_node::Node::member_gone", Failover, Rare,
        "followers wait for the election timeout although the leader is known to be gone";
    RandomSuccession = "random-succession", "oxetcd", "raft_node::Node::count_silence", Failover, Rare,
        "a silent leader is replaced only after a random timeout";
    OneLinkDeposes = "one-link-deposes", "oxetcd", "raft_node::Node::take_turn", StableLeader, Common,
        "a member that has lost its link to the leader campaigns without a pre-vote";
    OwnDiskAwaited = "own-disk-awaited", "oxetcd", "raft_node::Node::poll_ready", Failover, Rare,
        "a member applies a committed entry only after its own disk has synced it";
    BackendAheadOfWal = "backend-ahead-of-wal", "oxetcd", "raft_node::Node::durable", Restart, Rare,
        "the backend is committed with entries that the member's WAL has not synced";
    WalClusterIgnored = "wal-cluster-ignored", "oxetcd", "repair::readers::pairing", Pairing, Common,
        "a backend starts with the WAL of another cluster";
    WalEntriesIgnored = "wal-entries-ignored", "oxetcd", "repair::readers::pairing", Pairing, Common,
        "a backend starts with a WAL that has other entries at the same positions";
    ForeignWalReported = "foreign-wal-reported", "oxetcd", "repair::readers::member", Pairing, Common,
        "self-healing and recoveries act on a backend and a WAL of different histories";
    StaleProvenance = "stale-provenance", "oxetcd", "backend::provenance", Restart, Rare,
        "the record of a backend's history is trusted after the index has moved without it";
    UnknownInvitesRetry = "unknown-invites-retry", "oxetcd", "raft_node::Node::resend_lost", ExactlyOnce, Rare,
        "a write that may have been applied fails with the code that Go's client retries";
    AbandonedSent = "abandoned-sent", "oxetcd", "raft_node::Node::flush_proposals", AbandonedWrites, Common,
        "a write that waited for a leader is sent although its client has left";
    ReadContextReused = "read-context-reused", "etcd 20418", "raft_node::Node::read", RealTime, Rare,
        "an older acknowledgement confirms a read that a follower has repeated under the same ID";
    HeaderAhead = "header-ahead", "oxetcd", "watch::WatchHub", WatchResumption, Rare,
        "a part of a watcher's backlog carries the current revision in its header";
    ForeignFounderSucceeds = "foreign-founder-succeeds", "oxetcd", "backup::succession", Installations, Common,
        "a restore names itself the successor of another installation's timeline";
    MajorityFounds = "majority-founds", "oxetcd", "repair::rules::founding", Founding, Common,
        "a cluster is founded as soon as a majority of the listed members is empty";
    ServesUnformed = "serves-unformed", "oxetcd", "repair::rules::founding", WritesKept, Common,
        "a founder serves clients before the other listed members vote";
    RivalsIgnored = "rivals-ignored", "oxetcd", "repair::rules::founding", OneCluster, Rare,
        "members on old volumes serve beside an unrelated cluster";
    StrandedStays = "stranded-stays", "oxetcd", "repair::rules::founding", Converges, Rare,
        "a member keeps the data of a cluster that has lost its quorum before it formed";
    EmptyKeepsId = "empty-keeps-id", "oxetcd", "repair::rules::admission", OneHistory, Rare,
        "a member that has lost its volume starts again under its former ID";
    SurplusReturns = "surplus-returns", "oxetcd", "repair::rules::admission", Scaling, Rare,
        "a member that a resize has removed joins again before its pod is deleted";
    ResizeCostsQuorum = "resize-costs-quorum", "oxetcd", "repair::rules::resize", Scaling, Rare,
        "a resize removes voters although those that stay are no healthy quorum";
    CallersIgnored = "callers-ignored", "oxetcd", "repair::rules::founding", Founding, Rare,
        "an empty member with an old list founds a cluster although its own cluster calls it";
    QuorumYields = "quorum-yields", "oxetcd", "repair::rules::rivals", QuorumServes, Rare,
        "a serving cluster stops for any unrelated one that serves, even a single member";
    OldCopyServes = "old-copy-serves", "oxetcd", "repair::rules::outdated", OneHistory, Rare,
        "a member on a copy of its volume from when it was alone serves beside its cluster";
    LeftoverFences = "leftover-fences", "oxetcd", "repair::rules::fence", QuorumServes, Rare,
        "a member that is left over from an earlier recovery fences a serving cluster";
    UnusedSurvivorStarts = "unused-survivor-starts", "oxetcd", "repair::rules::outdated", SurvivorWaits, Rare,
        "the survivor of an abandoned recovery starts while its old cluster has a quorum";
    UnusedTwinWins = "unused-twin-wins", "oxetcd", "repair::rules::fence", Leftovers, Rare,
        "a survivor that has never served stops a later twin that serves";
    UnusedReportFences = "unused-report-fences", "oxetcd", "repair::life", SurvivorWaits, Rare,
        "old members stop when they read the report of a survivor that has never served";
    LeftoverReleased = "leftover-released", "oxetcd", "repair::rules::outdated", SurvivorWaits, Rare,
        "a survivor that has seen a quorum starts as soon as a partition hides it";
    ForcedSurvivorWaits = "forced-survivor-waits", "oxetcd", "repair::rules::outdated", ProcedureEnds, Rare,
        "a survivor waits for the members without data that its recovery was forced against";
    AdviceCircles = "advice-circles", "oxetcd", "repair::life", Advice, Rare,
        "an outdated member advises a recovery, which is refused because its cluster has a quorum";
    ForkStopsQuorum = "fork-stops-quorum", "oxetcd", "repair::life", QuorumKept, Common,
        "one of several voters gives way to another history of its cluster, as a sole voter does";
    CloneStopsOriginal = "clone-stops-original", "oxetcd", "repair::rules::outdated", QuorumKept, Rare,
        "a sole voter gives way to its own clone, which has grown at other addresses";
    StrangersHeard = "strangers-heard", "oxetcd", "repair::rules::strangers", ForksApart, Common,
        "one of several voters accepts the Raft messages of another history";
    NewLeaderIgnored = "new-leader-ignored", "oxetcd", "repair::rules::strangers", ProcedureEnds, Rare,
        "a voter drops the messages of its own leader, which was added while the voter was down";
    VerdictStored = "verdict-stored", "oxetcd", "repair::rules::outdated", NoVerdict, Common,
        "a restored member with default flags is marked as outdated while the old members run";
    MinorityHolds = "minority-holds", "oxetcd", "repair::rules::outdated", NoVerdict, Rare,
        "a restored member with default flags waits for an old member that has no quorum";
    DuplicateStarts = "duplicate-starts", "oxetcd", "repair::rules::outdated", CopyWaits, Rare,
        "a clone at another address takes part in Raft under the IDs of its running original";
    FounderCheckedOnce = "founder-checked-once", "oxetcd", "repair::life::Founder", EmptyFounder, Rare,
        "an empty founder that restarts before its verdict serves beside restored peers";
    FounderComparesEarly = "founder-compares-early", "oxetcd", "repair::life::Founder", QuorumKept, Rare,
        "a late founder compares the revision that it had before it caught up, and stops";
    RestoreRepeatsIds = "restore-repeats-ids", "etcd", "repair::rules::restored", EmptyFounder, Rare,
        "members that were restored from different states get the same IDs, and serve together";
    ReplayForgotten = "replay-forgotten", "etcd", "raft_node::Node", ForksApart, Rare,
        "a wiped founder that restarts during its replay elects itself where it was the sole voter";
    ReplayTakenForCopy = "replay-taken-for-copy", "oxetcd", "repair::life", QuorumKept, Rare,
        "a wiped founder that restarts during its replay waits as an old copy of its data";
    ReplayStalls = "replay-stalls", "oxetcd", "repair::rules::strangers", ProcedureEnds, Rare,
        "a wiped founder drops its leader's messages once it has replayed its time as the sole voter";
    EarlierRoundConfirms = "earlier-round-confirms", "oxetcd", "member_core::reads", RealTime, Rare,
        "the response for one ReadIndex round also confirms later rounds";
    PairConfirmsQueue = "pair-confirms-queue", "oxetcd", "raft_node::Node::read", RealTime, Rare,
        "a follower's request for a read index also confirms the reads that wait at the leader";
    LearnerConfirms = "learner-confirms", "oxetcd", "raft_node::Node::read", RealTime, Rare,
        "a leader counts the request of a learner towards the quorum of a read";
    PairOfFourConfirms = "pair-of-four-confirms", "oxetcd", "raft_node::Node::read", RealTime, Rare,
        "a leader and one follower confirm a read among four voters";
    RemovedLeaderConfirms = "removed-leader-confirms", "oxetcd", "raft_node::Node::read", RealTime, Rare,
        "a leader that has removed itself counts itself towards the quorum of a read";
    PairBeforeFirstCommit = "pair-before-first-commit", "oxetcd", "raft_node::Node::read", RealTime, Rare,
        "a leader responds to a follower's read before it has committed an entry in its term";
    FormerLeaderAnswers = "former-leader-answers", "oxetcd", "raft_node::Node::read", RealTime, Rare,
        "a follower asks a former leader for a read index, and accepts the response from an earlier term";
    CutOffEarly = "cut-off-early", "oxetcd", "member_core::lateness", CutOff, Rare,
        "a member counts as cut off before an election timeout has passed";
    CutOffStays = "cut-off-stays", "oxetcd", "member_core::lateness", CutOff, Rare,
        "a member still counts as cut off when it receives entries again";
    LateQuorumIgnored = "late-quorum-ignored", "oxetcd", "member_core::lateness", CutOff, Rare,
        "a follower counts as cut off although the others are late too";
    EntriesNotAwaited = "entries-not-awaited", "oxetcd", "member_core::lateness", CutOff, Rare,
        "a follower that receives heartbeats but no entries does not count as cut off";
    OwnStallCounts = "own-stall-counts", "oxetcd", "member_core::lateness", CutOff, Rare,
        "the ticks that a paused member has missed count as late";
    BackpressureCounts = "backpressure-counts", "oxetcd", "member_core::lateness", CutOff, Rare,
        "entries that a follower has dropped itself count as late";
    SnapshotCounts = "snapshot-counts", "oxetcd", "member_core::lateness", CutOff, Rare,
        "a follower that waits for a snapshot counts as late";
    RefusedAfterProposal = "refused-after-proposal", "oxetcd", "redirection (as the simulator has it)", ExactlyOnce, Rare,
        "a member that is cut off sends a client elsewhere although it has proposed its write";
    StrandedClientRefused = "stranded-client-refused", "oxetcd", "member_core::redirect", CutOff, Rare,
        "a member that is cut off keeps refusing a client that has no other endpoint";
    SoleEndpointUnnoticed = "sole-endpoint-unnoticed", "oxetcd", "member_core::redirect", CutOff, Rare,
        "a client with one endpoint and a deadline is refused as often as one with several";
    OneAccuserDeposes = "one-accuser-deposes", "oxetcd", "member_core::lateness", SlowLeader, Rare,
        "one late follower replaces the leader";
    EtcdLeaderDeposed = "etcd-leader-deposed", "oxetcd", "member_core::lateness", SlowLeader, Rare,
        "followers replace a slow leader that renews leases without a quorum, as etcd does";
    AccusersStayArmed = "accusers-stay-armed", "oxetcd", "member_core::lateness::replacement", SlowLeader, Rare,
        "followers replace one slow leader after another";
    CalmNotDoubled = "calm-not-doubled", "oxetcd", "member_core::lateness::replacement", SlowLeader, Rare,
        "the wait between two replacements of a slow leader does not grow";
    DeposedReturns = "deposed-returns", "oxetcd", "member_core::lateness::replacement", SlowLeader, Rare,
        "a slow leader with a high priority regains leadership at once";
    RecordBeforeSnapshotFile = "record-before-snapshot-file", "oxetcd", "member_core::wal_writer", Rollback, Common,
        "the WAL records a Raft snapshot whose file is still to be written in the background";
    PurgeBeforeRecord = "purge-before-record", "oxetcd", "member_core::wal_writer", Restart, Common,
        "segments are purged for a Raft snapshot whose file is still to be written in the background";
    SupersededSnapshotRecorded = "superseded-snapshot-recorded", "oxetcd", "member_core::wal_writer", Restart, Rare,
        "a Raft snapshot is recorded after a newer one from the leader has overtaken its file";
    UnrecordedSnapshotKept = "unrecorded-snapshot-kept", "oxetcd", "member_core::wal_writer", Rollback, Rare,
        "a purge keeps a snapshot file that the WAL does not record, and deletes the recorded one";
    BackendMoveUnsynced = "backend-move-unsynced", "oxetcd", "backend::home", Restart, Common,
        "a power loss undoes the move of the backend to `db`, which start scripts then miss";
}

/// Whether this build can enable mutants.
pub const ARE_BUILT: bool = cfg!(debug_assertions);

std::thread_local! {
    static ON: std::cell::Cell<Option<Mutant>> = const { std::cell::Cell::new(None) };
}

/// Enables a mutant for this thread. `None` disables it.
pub fn switch_mutant(mutant: Option<Mutant>) {
    ON.set(mutant);
}

/// Whether the mutant is enabled on this thread.
#[cfg(debug_assertions)]
#[inline]
pub fn is_on(mutant: Mutant) -> bool {
    ON.get() == Some(mutant)
}

/// Always `false`, because this build has no mutants.
#[cfg(not(debug_assertions))]
#[inline(always)]
pub const fn is_on(_: Mutant) -> bool {
    false
}

#[cfg(test)]
mod tests {
    use std::collections::BTreeSet;

    use super::*;

    #[test]
    fn names_are_unique() {
        let names: BTreeSet<_> = Mutant::ALL.iter().map(|mutant| mutant.name()).collect();
        assert_eq!(names.len(), Mutant::ALL.len());
        assert!(Mutant::ALL.iter().all(|mutant| !mutant.what().is_empty()));
    }
}
