//! Findings about settings that must be the same on all members. The table of flags in the `config`
//! crate marks them, and each member reports its values.

use std::collections::{BTreeMap, BTreeSet};

use go_text::quote::{quote, shell_word};

use super::{
    finding::{Finding, Level::Warning, list},
    visits::Visits,
};

/// Returns one finding for each setting that differs.
pub(super) fn findings(visits: &Visits) -> Vec<Finding> {
    let settings = visits.of_members().flat_map(|visit| &visit.inspection.shared_settings);
    let mut flags: BTreeSet<&str> = settings.map(|setting| &setting.flag[..]).collect();
    // Run-time settings override these flags, so the values in effect are compared instead.
    flags.retain(|flag| !flag.starts_with("autopilot"));
    let differences = flags.into_iter().filter_map(|name| flag(visits, name));
    differences.chain(autopilot(visits)).chain(run_time(visits)).collect()
}

/// Groups member IDs by the values that the members report, if those do not all agree.
fn groups<T: Ord>(
    values: impl Iterator<Item = (Option<T>, u64)>,
) -> Option<BTreeMap<T, BTreeSet<u64>>> {
    let mut groups = BTreeMap::<T, BTreeSet<u64>>::new();
    for (value, id) in values.filter_map(|(value, id)| Some((value?, id))) {
        groups.entry(value).or_default().insert(id);
    }
    (groups.len() > 1).then_some(groups)
}

/// A member that does not report the flag is left out, because its release may not compare it.
fn flag(visits: &Visits, name: &str) -> Option<Finding> {
    let groups = groups(visits.of_members().map(|visit| {
        let setting = visit.inspection.shared_settings.iter().find(|it| it.flag == name);
        (setting.map(|it| &it.value), visit.id)
    }))?;
    let values = groups.into_iter().map(|(value, ids)| {
        let value = if value.is_empty() { "not set".to_owned() } else { quote(value) };
        format!("{value} on {}", visits.names(ids))
    });
    let (effect, remedy) = match name {
        "auth-token" => (
            "with authentication, a login on one member is rejected by the others",
            "give all members the same type of token in --auth-token, and for jwt the same \
             sign-method and a copy of the same key, restarting one at a time",
        ),
        _ => (
            "the behavior depends on the endpoint or the leader",
            "give all members the same value, restarting one at a time",
        ),
    };
    let name = name.escape_default();
    let problem = format!("--{name} differs between members, so {effect}: {}", list(values));
    Some(Warning.of("flags-differ", problem, remedy))
}

fn autopilot(visits: &Visits) -> Option<Finding> {
    let groups = groups(visits.of_members().filter(|visit| visit.serves).map(|visit| {
        let in_effect = visit.inspection.autopilot.as_ref().map(|settings| {
            let times = (settings.dead_after_ms(), settings.start_within_ms());
            settings.enabled().then(|| (times, settings.permanent_learners()))
        });
        (in_effect, visit.id)
    }))?;
    let (settings, ids) = groups.last_key_value()?;
    let ((dead_after_ms, start_within_ms), learners) = (*settings)?;
    let one = visits.name(*ids.first()?);
    let other = visits.name(*groups.values().next()?.first()?);
    let problem = format!(
        "{one} and {other} have different autopilot settings, so the behavior depends on \
         which member is the leader"
    );
    let enable = visits.etcdctl(&format!(
        "autopilot enable --dead-after={dead_after_ms}ms --start-within={start_within_ms}ms \
         --permanent-learners={}",
        shell_word(learners)
    ));
    let remedy = format!(
        "if the settings of {one} are right, run {enable}\n\
         if they are not, restart the members with the same autopilot flags, one at a time"
    );
    Some(Warning.of("autopilot-differs", problem, &remedy))
}

/// Run-time settings differ if they change while a member runs etcd.
fn run_time(visits: &Visits) -> Option<Finding> {
    let hashes = visits.of_members().map(|visit| (visit.inspection.run_time_settings, visit.id));
    let mut groups = groups(hashes)?.into_values();
    let first = visits.names(groups.next()?);
    let problem = format!(
        "the run-time quotas or autopilot settings of {} differ from those of {first}",
        visits.names(groups.flatten())
    );
    let remedy = "unless they are being changed now, repeat the etcdctl quota and etcdctl autopilot \
                  commands that made them";
    Some(Warning.of("settings-differ", problem, remedy))
}

#[cfg(test)]
mod tests {
    use api::{etcdserverpb::Member, oxetcdpb::SharedSetting};

    use super::*;
    use crate::doctor::visit::Visit;

    /// Compares members that report these values of `--auth-token`.
    fn compare(tokens: [Option<&str>; 3]) -> Vec<Finding> {
        let visit = |(token, id): (Option<&str>, u64)| {
            let mut visit = Visit { id, ..Visit::default() };
            visit.inspection.members =
                (1..=3).map(|id| Member { id, ..Member::default() }).collect();
            let setting =
                |value: &str| SharedSetting { flag: "auth-token".into(), value: value.into() };
            visit.inspection.shared_settings.extend(token.map(setting));
            visit
        };
        let responded = tokens.into_iter().zip(1..).map(visit).collect();
        findings(&Visits { responded, ..Visits::default() })
    }

    #[test]
    fn different_token_keys_are_reported_as_rejected_logins() {
        let found = compare([Some("key 1"), Some("key 2"), None]);
        let [finding] = &found[..] else { panic!("{found:?}") };
        assert_eq!((finding.code, finding.level), ("flags-differ", Warning));
        assert!(finding.problem.contains("a login on one member is rejected"), "{finding:?}");
        assert!(finding.remedy.contains("a copy of the same key"), "{finding:?}");
    }

    #[test]
    fn a_flag_that_a_member_does_not_report_is_no_difference() {
        assert!(compare([Some("key 1"), Some("key 1"), None]).is_empty());
    }
}
