//! Passes the output of a member to the network, its clients and the checks.

use api::{error::Error, raftpb::EntryType};
use member_core::reads::Reads;
use rand::RngExt;

use super::{Event, Task, World, damage::Damage};
use crate::{
    allowance::Allowance,
    cluster::{history, member::Output},
    tally::{excuse, ran},
    verdict::{Check, RunError},
};

impl World {
    pub(super) fn handle_output(&mut self, member: u64, output: Output) -> Result<(), RunError> {
        match output {
            Output::Send(packets) => {
                for packet in packets {
                    self.send(member, packet);
                }
            }
            Output::Applied(entry, ops) => {
                self.mix(entry.index);
                if entry.r#type == EntryType::EntryConfChange as i32 {
                    self.after(0, Event::Probe { member });
                    self.change_applied(member, &entry)?;
                }
                self.history.applied(member, entry, &ops, self.now_us)?;
            }
            Output::Appended(entries) => {
                if entries.iter().any(|entry| entry.r#type() == EntryType::EntryConfChange) {
                    self.change_appended(member);
                }
                self.record_append(member, &entries)?;
            }
            Output::Completed((id, result)) => {
                self.respond(member, id, history::Reply::Changed(Box::new(result)))
            }
            Output::Compacted(revision) => {
                self.compactions.insert(revision);
            }
            Output::Restored => {
                self.count("snapshots installed");
                self.adopt_timeline(member)?;
            }
            Output::ReadReady { id, index } => {
                self.notify_reads(member, |reads| reads.confirmed(id, index))?;
            }
            Output::LeaderChanged(leader) => {
                if leader.0 != 0 {
                    self.leader_met(member);
                }
                self.notify_reads(member, |reads| reads.leader_changed(leader))?;
            }
            Output::FirstCommit => self.notify_reads(member, Reads::first_commit)?,
            Output::ServesReads => self.read_at_once(member)?,
            Output::Dropped(id) => self.respond(member, id, history::Reply::Refused),
            Output::NeverSent(id) => self.fail_as_never_sent(member, id),
            Output::Unknown(id) => self.fail_as_unknown(member, id),
            Output::Expired(leases, term) => {
                // The server first confirms its leadership, which can be slow.
                let slow = self.rng.random_bool(0.2);
                let delay = self.rng.random_range(0..if slow { 3_000_000 } else { 5_000 });
                let decided = (self.now_us, self.live(member).map_or(0, |live| live.applied().0));
                self.last_expired = leases.first().copied().unwrap_or(self.last_expired);
                self.schedule(delay, member, Task::Revoke { leases, term, decided });
                if self.faulty && self.rng.random_bool(0.1) {
                    self.update_at_once(member)?;
                }
            }
            Output::Yielding(to) => self.check_yield(member, to.0)?,
            Output::Counted(what) => self.count(what),
            Output::OverQuota => self.raise_no_space(member)?,
            Output::Failed(failure) => self.excuse_damage(member, failure)?,
            Output::Refused(from, why) => {
                self.refusal.get_or_insert(format!("member {member} refuses {from}: {why}"));
            }
            Output::Room { id, bytes } => {
                self.history.room.insert(id, bytes);
            }
            Output::RemovedSelf => self.report_removal(member, None),
            Output::Exit => self.after(0, Event::Exit { member }),
        }
        Ok(())
    }

    /// Responds to the client of request `id`, if it is waiting at this member.
    fn respond(&mut self, member: u64, id: u64, reply: history::Reply) {
        let slot = self.slot(member);
        let Some(live) = &mut slot.live else { return };
        let reports_corruption = match &reply {
            history::Reply::Changed(result) => {
                matches!(&**result, Err(error) if error.is(Error::Corrupt))
            }
            _ => false,
        };
        if !live.workers.env.waiting.remove(&id) {
            return;
        }

        if reports_corruption && slot.damage == Some(Damage::Backend) {
            // The client does not know the outcome.
            ran(Check::Responses);
            excuse(Allowance::CorruptResponse);
        } else if let Some(operation) = self.history.by_id.get(&id).copied() {
            self.end(operation, reply);
            self.plan_late_read();
        }
    }
}
