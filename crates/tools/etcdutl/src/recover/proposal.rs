//! Combines the plan of a recovery with the comparison of the backup and the start revision.

use anyhow::{Result, anyhow};
use repair::{
    reports::Fault,
    rules::{
        fence, outdated,
        plan::{self, Order, Plan, PlanOptions, Refusal},
    },
};

use super::{
    Recover,
    collect::Found,
    compare::Comparison,
    start::{self, Seen, Start},
};

/// Everything that the operator confirms.
pub(super) struct Proposal {
    /// The plan, without the parts that depend on the time.
    pub(super) plan: Plan,
    pub(super) backup: Comparison,
    pub(super) start: Start,
    now_ms: u64,
}

impl Proposal {
    pub(super) fn new(found: &Found, config: &Recover, salt: u64) -> Result<Proposal> {
        let options = PlanOptions {
            from: found.named(&config.from)?,
            force: config.force || config.overrule.is_some(),
            salvage: config.drop_corrupt_rows,
            overrule: config.overrule.or(found.marks.last().map(|mark| mark.by)),
            ..PlanOptions::default()
        };
        let mut plan =
            plan::plan(&found.states, options, salt).map_err(|why| explain(found, config, why))?;
        let survivor = found.state_of(plan.order.survivor.id).expect("the survivor was found");
        let backup = Comparison::of(found, &plan, survivor.revision);

        let ahead = plan.ahead.iter().map(|(id, _)| id).chain(&plan.order.impostors);
        let lost = ahead.filter_map(|id| found.state_of(*id)).map(|one| one.revision);
        let all = found.states.iter().chain(&found.overruled).map(|one| one.revision);
        let marked = found.marks.iter().flat_map(|mark| &mark.recoveries);
        let seen = Seen {
            survivor,
            lost: lost.fold(backup.lost, i64::max),
            highest: all.fold(backup.highest, i64::max),
            rivals: found.overruled.iter().flat_map(|one| &one.recoveries).chain(marked).collect(),
            restore: backup.restore,
            overrules: options.overrule.is_some(),
            may_lose: !plan.loses_nothing() || backup.has_more(),
        };
        plan.order.skipped = fence::skipped(survivor, options.overrule, &seen.rivals);

        let now_ms = restore::now_ms();
        let start = start::decide(&seen, config.bump_revision, now_ms);
        Ok(Proposal { plan, backup, start, now_ms })
    }

    /// Returns whether the operator's consent to an earlier proposal applies to this one.
    pub(super) fn is_covered_by(&self, confirmed: &Proposal) -> bool {
        self.plan == confirmed.plan
            && self.start.bump == confirmed.start.bump
            && !self.backup.is_worse_than(&confirmed.backup)
    }

    pub(super) fn order(&self) -> Order {
        Order {
            bump_revision: self.start.bump,
            start_revision: self.start.revision,
            decided_ms: self.now_ms,
            ..self.plan.order.clone()
        }
    }
}

/// Adds advice for the operator to a planning error.
fn explain(found: &Found, config: &Recover, why: Refusal) -> anyhow::Error {
    let unconverted = found.states.iter().find(|one| one.fault == Some(Fault::Unopened));
    let id = match &why {
        Refusal::CorruptRows(id) => Some(*id),
        Refusal::NoSurvivor | Refusal::Unfit(_) => unconverted.map(|one| one.member),
        _ => None,
    };

    match (id.and_then(|id| found.dirs.get(&id)), why) {
        (Some(dir), Refusal::CorruptRows(id)) => {
            let name = found.label(id);
            let refusal = format!("{name} has corrupt rows, and no intact member was found");
            let salvage = config.command(dir, "recover --drop-corrupt-rows");
            anyhow!(dir.without_backend(refusal, Some(&salvage)))
        }
        (Some(dir), _) => anyhow!(
            "the data in {} is still in etcd's format: start oxetcd on it once with the member's \
             usual flags, which does not require quorum, and then run `{}`",
            dir.root().display(),
            config.command(dir, "recover")
        ),
        (None, why @ (Refusal::NoSurvivor | Refusal::Unfit(_))) => explain_corruption(found, why),
        (None, why) => why.into(),
    }
}

/// Adds the remedies for the most promising of the data dirs, none of which is usable.
fn explain_corruption(found: &Found, why: Refusal) -> anyhow::Error {
    // A member that still has its WAL may be repaired without loss.
    let corrupt = found.states.iter().filter(|one| {
        one.last.is_none() || matches!(one.fault, Some(Fault::Rows(_) | Fault::Files(_)))
    });
    let dirs = corrupt.filter_map(|one| Some((one, found.dirs.get(&one.member)?)));
    let best = dirs
        .max_by_key(|(one, dir)| (dir.own_copy().and(one.last), one.last.is_none(), one.applied));

    match best {
        Some((one, dir)) if one.last.is_none() => anyhow!(dir.without_wal(why)),
        Some((one, dir)) if one.fault == Some(outdated::fault()) => anyhow!(
            "cannot recover from {}, whose data is marked as outdated: run this command \
             on another member that has data; if none has, delete {} and run it again",
            found.label(one.member),
            dir.root().join(outdated::MARKER).display()
        ),
        Some((one, dir)) => {
            let name = found.label(one.member);
            let refusal = format!("cannot recover from {name}, whose backend is corrupt");
            anyhow!(dir.without_backend(refusal, None))
        }
        None => why.into(),
    }
}
