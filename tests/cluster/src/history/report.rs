//! Runs all checkers on a history, and formats their results.

use std::fmt;

use crate::history::{
    lease, linear,
    operations::{History, Outcome},
    serial::{self, Serial},
    verdict::{Verdict, Violation},
    watch,
};

/// The parameters of the checkers.
#[derive(Clone, Copy, Debug, Default)]
pub struct Options {
    pub limits: linear::Limits,
    pub leases: lease::Deadline,
}

#[derive(Clone, Debug)]
pub struct Report {
    /// The numbers of operations with a response, without one but with an observed effect, and with
    /// neither.
    pub outcomes: [usize; 3],
    pub serial: Serial,
    pub linear: linear::Summary,
    pub watch: watch::Summary,
    pub lease: lease::Summary,
}

/// Runs all checkers. Operations without a response are updated with their outcome, where it can be
/// deduced.
pub fn check(history: &mut History, options: Options) -> Report {
    let serial = serial::check(history);
    let watch = watch::check(history, &serial.change_log);
    let lease = lease::check(history, &serial, options.leases);
    serial.resolve(history);
    let linear = linear::check_history(history, options.limits);
    let mut outcomes = [0; 3];
    for operation in &history.operations {
        outcomes[match operation.outcome {
            Outcome::Done(_) => 0,
            Outcome::Seen { .. } => 1,
            Outcome::Unknown | Outcome::Never => 2,
        }] += 1;
    }
    Report { outcomes, serial, linear, watch, lease }
}

impl Report {
    /// Returns the name and the verdict of each checker.
    pub fn verdicts(&self) -> [(&'static str, Verdict); 4] {
        [
            ("linearizable by search", self.linear.verdict()),
            ("linearizable by revisions", self.serial.verdict()),
            ("watch guarantees", self.watch.verdict()),
            ("leases", self.lease.verdict()),
        ]
    }

    /// Whether every check passed, with nothing undecided.
    pub fn is_ok(&self) -> bool {
        self.verdicts().iter().all(|(_, verdict)| verdict.is_ok())
    }

    pub fn violations(&self) -> impl Iterator<Item = &Violation> {
        let Report { serial, linear, watch, lease, .. } = self;
        [&linear.violations, &serial.violations, &watch.violations, &lease.violations]
            .into_iter()
            .flat_map(|violations| &violations.kept)
    }
}

impl fmt::Display for Report {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let [completed, seen, never] = self.outcomes;
        writeln!(
            f,
            "operations: {completed} answered, {seen} unanswered yet happened, {never} unanswered and not seen"
        )?;
        let Report { serial, linear, watch, lease, .. } = self;
        let counts = [
            format!("{} operations in {} groups of keys", linear.operations, linear.groups),
            format!("{} answers, {} revisions", serial.responses, serial.change_log.last() - 1),
            format!("{} events on {} streams", watch.events, watch.streams),
            format!("{} leases, {} ended by themselves", lease.leases, lease.expired),
        ];
        let found = [&linear.violations, &serial.violations, &watch.violations, &lease.violations];
        for ((name, verdict), (counts, found)) in
            self.verdicts().into_iter().zip(counts.iter().zip(found))
        {
            let word = match &verdict {
                Verdict::Ok => "ok".to_owned(),
                Verdict::Unknown(why) => format!("UNDECIDED ({why})"),
                Verdict::Violation(_) => format!("VIOLATED {} times", found.count),
            };
            writeln!(f, "{name}: {word} ({counts})")?;
        }
        for violation in self.violations().take(12) {
            writeln!(f, "- {violation}")?;
        }
        Ok(())
    }
}
