//! Checks that changes fit into the prefix quotas and the backend quota.

use std::collections::BTreeMap;

use api::{
    etcdserverpb::{StatusRequest, StatusResponse},
    kv::KeyValue,
    oxetcdpb::QuotaUse,
    prefix,
    status::Condition,
};
use go_flags::exit::Failure;
use go_text::{quote::shell_word, size::bytes};
use inspect::doctor::Commands;
use key_view::decode::text;

use crate::session::Session;

/// An upper bound for what a version adds to its prefix, in addition to its key and value.
const VERSION_BYTES: u64 = 96;
/// A lower bound for the same in the backend: a revision, and the header of a row.
const ROW_BYTES: u64 = 17 + 16;
/// What the backend quota charges for a put, in addition to its key and value.
const PUT_BYTES: u64 = 256;
/// The number of prefixes that a member lists for a pattern with a wildcard. It lists the largest.
const LISTED_MAX: usize = 200;

#[derive(Debug, Default)]
struct Findings {
    /// Why the writes would fail.
    problems: Vec<String>,
    /// What could not be checked.
    warnings: Vec<String>,
}

/// Asks a member for its quotas, and fails if the puts do not fit. Returns warnings about what
/// could not be checked.
pub(super) fn check(
    session: &Session,
    commands: &Commands,
    puts: &[&KeyValue],
) -> Result<Vec<String>, Failure> {
    let mut findings = Findings::default();
    if puts.is_empty() {
        return Ok(findings.warnings);
    }
    let _muted = session.mute_client_log();
    let client = session.timed_client()?;
    match session.run(client.status(StatusRequest::default())) {
        Ok(status) => findings.check_backend(&status, commands, puts),
        Err(error) => findings.unchecked("The backend quota", &error.message()),
    }
    match session.run(client.quotas()) {
        Ok(response) => findings.check_prefixes(&response.quotas, commands, puts),
        // etcd has no prefix quotas.
        Err(error) if error.is_unimplemented() => {}
        Err(error) => findings.unchecked("Prefix quotas", &error.message()),
    }
    if findings.problems.is_empty() {
        return Ok(findings.warnings);
    }
    Err(Failure::error(format!(
        "the cluster would reject the changes, and nothing was written:\n{}",
        findings.problems.join("\n")
    )))
}

fn size(kv: &KeyValue) -> u64 {
    (kv.key.len() + kv.value.len()) as u64
}

fn shortage(used: u64, limit: u64, needed: u64) -> String {
    format!(
        "uses {} of its quota of {}, and the changes need {}. Deleted versions count until the \
         next compaction",
        bytes(used),
        bytes(limit),
        bytes(needed)
    )
}

impl Findings {
    fn unchecked(&mut self, what: &str, why: &str) {
        self.warnings.push(format!("{what} could not be checked: {why}"));
    }

    fn check_backend(&mut self, status: &StatusResponse, commands: &Commands, puts: &[&KeyValue]) {
        let rejects_puts = |error: &&String| {
            matches!(Condition::parse(error), Some(Condition::Alarm(..) | Condition::DiskFull))
        };
        if let Some(error) = status.errors.iter().find(rejects_puts) {
            self.problems.push(format!(
                "A member reports {:?}. To find the remedy, run {}.",
                error.split(": ").next().unwrap_or_default().trim(),
                commands.etcdctl("doctor", &commands.endpoints, &[])
            ));
        }
        let needed: u64 = puts.iter().map(|kv| ROW_BYTES + size(kv)).sum();
        let most = needed + PUT_BYTES * puts.len() as u64;
        let used = status.db_size_in_use.unsigned_abs();
        match u64::try_from(status.db_size_quota) {
            Ok(0) => self.unchecked("The backend quota", "the member does not report it"),
            Ok(limit) if used + needed >= limit => self.problems.push(format!(
                "The backend {}. Free some space, or raise --quota-backend-bytes on every member.",
                shortage(used, limit, needed)
            )),
            Ok(limit) if used + most >= limit => self.warnings.push(format!(
                "The changes may not fit. The backend {}.",
                shortage(used, limit, most)
            )),
            // A negative value disables the quota.
            _ => {}
        }
    }

    fn check_prefixes(&mut self, uses: &[QuotaUse], commands: &Commands, puts: &[&KeyValue]) {
        let mut quotas: BTreeMap<&[u8], (u64, Vec<&QuotaUse>)> = BTreeMap::new();
        for (quota, row) in uses.iter().filter_map(|row| row.quota.as_ref().zip(Some(row))) {
            quotas.entry(&quota.pattern).or_insert((quota.limit, Vec::new())).1.push(row);
        }
        for (&pattern, (limit, rows)) in quotas.iter().filter(|(_, (limit, _))| *limit > 0) {
            let mut needs = BTreeMap::new();
            for kv in puts {
                // A prefix with a quota of its own is exempt from a wildcard.
                let applies =
                    |matched: &&[u8]| *matched == pattern || !quotas.contains_key(matched);
                if let Some(matched) = prefix::matched(pattern, &kv.key).filter(applies) {
                    *needs.entry(matched).or_insert(0) += VERSION_BYTES + size(kv);
                }
            }
            let smallest =
                rows.iter().map(|row| row.bytes).min().filter(|_| rows.len() >= LISTED_MAX);
            for (matched, needed) in needs {
                let listed = rows.iter().find(|row| row.prefix == matched).map(|row| row.bytes);
                let least = listed.unwrap_or(0);
                let most = listed.or(smallest).unwrap_or(0);
                let name = text::key(matched);
                if least + needed > *limit {
                    // A quarter more leaves space for the updates that follow a restore.
                    let enough = ((most + needed) / 4 * 5).div_ceil(1 << 20);
                    let set = format!("quota set {} {enough}MiB", shell_word(&name));
                    self.problems.push(format!(
                        "The prefix {name} {}. To raise the quota, run {}.",
                        shortage(least, *limit, needed),
                        commands.etcdctl(&set, &commands.endpoints, &[])
                    ));
                } else if most + needed > *limit || rows.iter().any(|row| row.counting) {
                    let why = "the member does not report its size";
                    self.unchecked(&format!("The quota of {name}"), why);
                }
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use api::oxetcdpb::Quota;

    use super::*;

    fn row(pattern: &str, limit: u64, prefix: &str, bytes: u64) -> QuotaUse {
        let quota = Some(Quota { pattern: pattern.to_owned().into(), limit });
        QuotaUse { quota, prefix: prefix.to_owned().into(), bytes, ..QuotaUse::default() }
    }

    /// Checks puts of about 1,100 bytes each.
    fn checked(uses: &[QuotaUse], keys: &[&'static str]) -> Findings {
        let put = |key: &&'static str| KeyValue {
            key: (*key).into(),
            value: vec![0; 1000].into(),
            ..KeyValue::default()
        };
        let puts: Vec<_> = keys.iter().map(put).collect();
        let mut findings = Findings::default();
        findings.check_prefixes(uses, &Commands::default(), &Vec::from_iter(&puts));
        findings
    }

    #[test]
    fn puts_add_up_for_each_prefix_that_limits_them() {
        let uses = [row("/t/*/", 2000, "/t/full/", 1000), row("/t/free/", 0, "/t/free/", 9000)];
        let fits = checked(&uses, &["/t/a/1", "/t/b/1", "/t/free/1", "/t/free/2", "/other"]);
        assert!(fits.problems.is_empty() && fits.warnings.is_empty(), "{fits:?}");
        let problems = checked(&uses, &["/t/a/1", "/t/a/2", "/t/full/1"]).problems;
        assert!(problems[0].contains("quota set /t/a/ 1MiB"), "{problems:?}");
        assert!(problems[1].contains("quota set /t/full/ 1MiB"), "{problems:?}");
    }

    #[test]
    fn a_prefix_that_is_not_listed_may_be_as_large_as_the_smallest_that_is() {
        for (bytes, warnings) in [(500, 0), (1500, 1)] {
            let rows = (0..LISTED_MAX).map(|at| row("/t/*/", 2000, &format!("/t/{at}/"), bytes));
            let findings = checked(&Vec::from_iter(rows), &["/t/a/1"]);
            assert_eq!((findings.problems.len(), findings.warnings.len()), (0, warnings));
        }
    }
}
