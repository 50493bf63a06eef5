//! The entries of `StatusResponse::errors` that tools act on. etcd's API has only text there, and
//! members of other releases send it too, so these forms are a wire format and must not change.

use crate::etcdserverpb::AlarmType;

/// The start of the entry for a full disk. Advice follows it.
pub const DISK_FULL: &str = "no space left on device";
/// The words between the name of a stalled disk and the duration of the stall.
pub const DISK_STALLED: &str = "has not answered for";
/// The end of the entry for corrupt data. The number of rows precedes it.
pub const CORRUPT_ROWS: &str = "backend rows are corrupt";

/// What an entry reports.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Condition {
    /// An alarm, with the ID of the member that it names.
    Alarm(AlarmType, Option<u64>),
    /// The member rejects puts, because its disk is full.
    DiskFull,
    /// A disk write has been pending for seconds.
    DiskStalled,
    /// The member has found corrupt rows in its backend, which raise no alarm.
    CorruptRows,
}

impl Condition {
    /// Decodes an entry. Returns `None` if it reports something else.
    pub fn parse(entry: &str) -> Option<Condition> {
        let field = |name: &str| entry.split_whitespace().find_map(|word| word.strip_prefix(name));
        let member = field("memberID:").and_then(|id| id.parse().ok());
        match field("alarm:") {
            Some("NOSPACE") => Some(Condition::Alarm(AlarmType::Nospace, member)),
            Some("CORRUPT") => Some(Condition::Alarm(AlarmType::Corrupt, member)),
            _ if entry.starts_with(DISK_FULL) => Some(Condition::DiskFull),
            _ if entry.ends_with(CORRUPT_ROWS) => Some(Condition::CorruptRows),
            _ => entry.contains(DISK_STALLED).then_some(Condition::DiskStalled),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_entries_of_all_releases_are_decoded() {
        for (entry, condition) in [
            ("memberID:7  alarm:NOSPACE ", Some(Condition::Alarm(AlarmType::Nospace, Some(7)))),
            ("alarm:CORRUPT", Some(Condition::Alarm(AlarmType::Corrupt, None))),
            ("no space left on device, or address space exhausted", Some(Condition::DiskFull)),
            ("the disk of the log has not answered for 12s", Some(Condition::DiskStalled)),
            ("2 backend rows are corrupt", Some(Condition::CorruptRows)),
            ("etcdserver: no leader", None),
        ] {
            assert_eq!(Condition::parse(entry), condition, "{entry}");
        }
    }
}
