//! The conditions and events of one member. Their numbers and sizes are bounded.

use std::collections::VecDeque;

use crate::{Evidence, Kind};

/// Further conditions of one kind are only logged.
pub(crate) const OF_ONE_KIND_MAX: usize = 16;
pub(crate) const EVENTS_MAX: usize = 300;
/// Some subjects are whole paragraphs of advice.
const SUBJECT_BYTES_MAX: usize = 4000;
pub(crate) const TEXT_BYTES_MAX: usize = 500;
/// An event that recurs within this time is counted, and not listed again.
pub(crate) const REPEAT_MS: u64 = 60_000;

/// Something that is wrong with the member now.
#[derive(Clone, Debug)]
pub struct Condition {
    pub kind: &'static Kind,
    pub subject: String,
    pub evidence: String,
    pub since_ms: u64,
    /// When it was last raised.
    raised_ms: u64,
}

impl Condition {
    pub fn problem(&self) -> String {
        self.kind.problem(&self.subject)
    }
}

/// What an event is about.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    /// A start or a restart, and what it did to the member's data.
    Start,
    Election,
    Membership,
    Snapshot,
    Alarm,
    /// The connection to another member.
    Peer,
    /// A default or a deliberate choice that the log warns of.
    Setting,
    /// Any other warning or error.
    Warning,
    /// A condition began.
    Began,
    /// A condition ended.
    Ended,
}

/// Something that has happened, once or several times in short succession.
#[derive(Clone, Debug)]
pub struct Event {
    pub topic: Topic,
    pub text: String,
    /// The evidence of the last occurrence.
    pub evidence: Evidence,
    pub first_ms: u64,
    pub last_ms: u64,
    pub count: u64,
}

/// All times are Unix milliseconds.
#[derive(Debug, Default)]
pub struct Board {
    conditions: Vec<Condition>,
    events: VecDeque<Event>,
    /// The conditions whose end has not been logged yet.
    ended: Vec<Condition>,
}

impl Board {
    pub(crate) const fn new() -> Board {
        Board { conditions: Vec::new(), events: VecDeque::new(), ended: Vec::new() }
    }

    pub(crate) fn conditions(&self) -> &[Condition] {
        &self.conditions
    }

    pub(crate) fn events(&self) -> impl Iterator<Item = &Event> {
        self.events.iter()
    }

    pub(crate) fn take_ended(&mut self) -> Vec<Condition> {
        std::mem::take(&mut self.ended)
    }

    pub(crate) fn raise(
        &mut self,
        kind: &'static Kind,
        subject: &str,
        evidence: Evidence,
        now_ms: u64,
    ) -> bool {
        let subject = bounded_subject(subject);
        let is_shown = kind.problem(subject) != kind.problem("");
        let evidence = if is_shown { evidence.without(subject) } else { evidence };

        let is_same = |it: &&mut Condition| it.kind == kind && it.subject == subject;
        if let Some(known) = self.conditions.iter_mut().find(is_same) {
            known.evidence = evidence.text;
            known.raised_ms = now_ms;
            return false;
        }
        if self.conditions.iter().filter(|it| it.kind == kind).count() >= OF_ONE_KIND_MAX {
            return false;
        }

        self.conditions.push(Condition {
            kind,
            subject: subject.to_owned(),
            evidence: evidence.text.clone(),
            since_ms: now_ms,
            raised_ms: now_ms,
        });
        self.record(Topic::Began, &kind.problem(subject), evidence, now_ms);
        true
    }

    pub(crate) fn retain(&mut self, kind: &Kind, lasts: impl Fn(&str) -> bool, now_ms: u64) {
        self.end(|it| (it.kind == kind && !lasts(&it.subject)).then_some(now_ms));
    }

    /// Ends the conditions that last only while they are raised again and again.
    pub(crate) fn expire(&mut self, now_ms: u64) {
        self.end(|it| {
            // The clock may have been set back.
            let lapse_ms = it.kind.lapse_ms.filter(|ms| now_ms.abs_diff(it.raised_ms) >= *ms)?;
            Some(now_ms.min(it.raised_ms + lapse_ms))
        });
    }

    /// Ends each condition for which `end_ms` returns a time.
    fn end(&mut self, end_ms: impl Fn(&Condition) -> Option<u64>) {
        let find = |all: &[Condition]| (0..).zip(all).find_map(|(at, it)| Some((at, end_ms(it)?)));
        while let Some((at, ms)) = find(&self.conditions) {
            let condition = self.conditions.remove(at);
            self.record(Topic::Ended, &condition.problem(), Evidence::default(), ms);
            self.ended.push(condition);
        }
    }

    pub(crate) fn record(&mut self, topic: Topic, text: &str, evidence: Evidence, now_ms: u64) {
        let text = bounded(text, TEXT_BYTES_MAX).to_owned();
        let mut event =
            Event { topic, text, evidence, first_ms: now_ms, last_ms: now_ms, count: 1 };

        let is_repeated = |old: &Event| {
            (old.topic, &old.text, &old.evidence.ids) == (topic, &event.text, &event.evidence.ids)
                && now_ms.abs_diff(old.last_ms) < REPEAT_MS
        };
        let repeated = self.events.iter().rposition(is_repeated);
        if let Some(old) = repeated.and_then(|at| self.events.remove(at)) {
            event.first_ms = old.first_ms;
            event.count += old.count;
        }

        self.events.push_back(event);
        if self.events.len() > EVENTS_MAX {
            self.forget_one();
        }
    }

    /// Forgets the oldest event of the most frequent topic, so that a day of warnings does not
    /// displace the election that explains them.
    fn forget_one(&mut self) {
        let mut counts = [0; Topic::Ended as usize + 1];
        for event in &self.events {
            counts[event.topic as usize] += 1;
        }

        let most = counts.into_iter().max();
        let oldest = self.events.iter().position(|it| Some(counts[it.topic as usize]) == most);
        self.events.remove(oldest.unwrap_or(0));
    }
}

pub(crate) fn bounded_subject(subject: &str) -> &str {
    bounded(subject, SUBJECT_BYTES_MAX)
}

pub(crate) fn bounded(text: &str, bytes_max: usize) -> &str {
    &text[..text.floor_char_boundary(bytes_max)]
}
