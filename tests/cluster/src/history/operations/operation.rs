//! The recorded key-value requests, with their responses and times.
//!
//! Every request is represented as a transaction. A put, for example, has no comparisons and one
//! step. Requests that were definitely rejected are not recorded. Requests without a response are,
//! because they may take effect at any time after they were sent, or never.

use std::fmt;

use bytes::Bytes;

/// One version of one key, as in `mvccpb.KeyValue`.
#[derive(Clone, Debug, Default, PartialEq, Eq, Hash)]
pub struct Kv {
    pub key: Bytes,
    pub value: Bytes,
    pub create_revision: i64,
    pub mod_revision: i64,
    pub version: i64,
    pub lease: i64,
}

/// A change of one key at a revision.
#[derive(Clone, Debug, PartialEq, Eq, Hash)]
pub struct Event {
    /// For a deletion, only `key` and `mod_revision` are set.
    pub kv: Kv,
    pub deleted: bool,
}

impl Event {
    pub fn delete(key: Bytes, revision: i64) -> Event {
        Event { kv: Kv { key, mod_revision: revision, ..Kv::default() }, deleted: true }
    }

    pub fn put(kv: Kv) -> Event {
        Event { kv, deleted: false }
    }

    pub fn revision(&self) -> i64 {
        self.kv.mod_revision
    }
}

/// One step of a transaction. An empty `end` selects only `key`, and `"\0"` selects all keys from
/// `key` on.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Step {
    /// Reads keys in `[key, end)`.
    Range {
        key: Bytes,
        end: Bytes,
    },
    Put {
        key: Bytes,
        value: Bytes,
        lease: i64,
    },
    /// Deletes keys in `[key, end)`.
    Delete {
        key: Bytes,
        end: Bytes,
    },
}

/// The field that a comparison reads, with the value to compare it to. The numeric fields of an
/// absent key are 0.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Target {
    Version(i64),
    Create(i64),
    Mod(i64),
    /// Every comparison with the value of an absent key fails.
    Value(Bytes),
    Lease(i64),
}

/// The operator of a comparison. The stored value is its left operand.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Relation {
    Equal,
    Greater,
    Less,
    NotEqual,
}

impl Relation {
    /// Returns whether the relation holds for two operands that compare as `order`.
    pub fn holds(self, order: std::cmp::Ordering) -> bool {
        match self {
            Relation::Equal => order.is_eq(),
            Relation::Greater => order.is_gt(),
            Relation::Less => order.is_lt(),
            Relation::NotEqual => order.is_ne(),
        }
    }
}

/// A comparison on a single key.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Compare {
    pub key: Bytes,
    pub target: Target,
    pub relation: Relation,
}

#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Consistency {
    /// Reflects every write that was acknowledged before the read was sent.
    #[default]
    Linearizable,
    /// Reflects the state at some moment, which may be stale.
    Serializable,
    /// Reflects the state at this revision.
    At(i64),
}

/// A transaction: comparisons, and the steps for either outcome.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Request {
    /// `success` runs if all of these hold, and `failure` otherwise.
    pub compares: Vec<Compare>,
    pub success: Vec<Step>,
    pub failure: Vec<Step>,
    /// Applies only to read-only requests.
    pub consistency: Consistency,
}

impl Request {
    pub fn get(key: impl Into<Bytes>) -> Request {
        Request::of(Step::Range { key: key.into(), end: Bytes::new() })
    }

    pub fn put(key: impl Into<Bytes>, value: impl Into<Bytes>) -> Request {
        Request::of(Step::Put { key: key.into(), value: value.into(), lease: 0 })
    }

    pub fn delete(key: impl Into<Bytes>) -> Request {
        Request::of(Step::Delete { key: key.into(), end: Bytes::new() })
    }

    /// Returns a request with one step and no comparisons.
    pub fn of(step: Step) -> Request {
        Request { success: vec![step], ..Request::default() }
    }

    /// Returns a request that puts `value` if the key is still at `mod_revision`, and otherwise
    /// reads it.
    pub fn compare_and_put(
        key: impl Into<Bytes>,
        mod_revision: i64,
        value: impl Into<Bytes>,
    ) -> Request {
        let key = key.into();
        Request {
            compares: vec![Compare {
                key: key.clone(),
                target: Target::Mod(mod_revision),
                relation: Relation::Equal,
            }],
            success: vec![Step::Put { key: key.clone(), value: value.into(), lease: 0 }],
            failure: vec![Step::Range { key, end: Bytes::new() }],
            consistency: Consistency::Linearizable,
        }
    }

    pub fn branch(&self, succeeded: bool) -> &[Step] {
        if succeeded { &self.success } else { &self.failure }
    }

    /// Returns whether either branch contains a write.
    pub fn may_write(&self) -> bool {
        let writes = |step: &Step| !matches!(step, Step::Range { .. });
        self.success.iter().any(writes) || self.failure.iter().any(writes)
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum StepResult {
    Range(Vec<Kv>),
    Put {
        /// The previous key-value: `None` if it was not requested, and `Some(None)` if there was
        /// none.
        prev: Option<Option<Kv>>,
    },
    Delete {
        deleted: i64,
    },
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Response {
    /// The revision in the header, which is that of the write or of the state that was read.
    pub revision: i64,
    /// Whether the `success` branch was taken, which is always the case without comparisons.
    pub succeeded: bool,
    /// One result for each step of that branch.
    pub results: Vec<StepResult>,
}

impl Response {
    /// Returns whether the response shows that the key space has changed.
    pub fn wrote(&self) -> bool {
        self.results.iter().any(|result| match result {
            StepResult::Range(_) => false,
            StepResult::Put { .. } => true,
            StepResult::Delete { deleted } => *deleted > 0,
        })
    }
}

#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Outcome {
    Done(Response),
    /// There was no response, but watchers saw the changes at this revision.
    Seen {
        revision: i64,
    },
    /// There was no response. It may take effect at any time after it was sent, or never.
    Unknown,
    /// There was no response and no effect: all changes are known, and it caused none of them.
    Never,
}

#[derive(Clone, Debug)]
pub struct Operation {
    /// Each client has at most one request in flight.
    pub client: u32,
    pub invoked: u64,
    /// When the response arrived or the effect was first seen. It is `u64::MAX` for
    /// [`Outcome::Unknown`] and [`Outcome::Never`].
    pub returned: u64,
    pub request: Request,
    pub outcome: Outcome,
}

impl Operation {
    pub fn response(&self) -> Option<&Response> {
        match &self.outcome {
            Outcome::Done(response) => Some(response),
            Outcome::Seen { .. } | Outcome::Unknown | Outcome::Never => None,
        }
    }
}

/// Whether `key` lies in the range `[start, end)` in etcd's notation.
pub fn in_range(key: &[u8], start: &[u8], end: &[u8]) -> bool {
    match end {
        [] => key == start,
        [0] => key >= start,
        end => key >= start && key < end,
    }
}

/// Converts a key or value to text for messages. A long one is shortened.
pub fn show(bytes: &[u8]) -> String {
    const SHOWN: usize = 100;
    match bytes.len() {
        ..=SHOWN => String::from_utf8_lossy(bytes).into_owned(),
        length => format!("{}... ({length} bytes)", bytes[..SHOWN].escape_ascii()),
    }
}

impl fmt::Display for Operation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "client {} {:.3} ms", self.client, self.invoked as f64 / 1e6)?;
        match self.returned {
            u64::MAX => write!(f, "..      {} -> ", self.request)?,
            returned => write!(f, "..{:.3} ms {} -> ", returned as f64 / 1e6, self.request)?,
        }
        match &self.outcome {
            Outcome::Done(response) => write!(f, "{response}"),
            Outcome::Seen { revision } => write!(f, "no answer, seen at revision {revision}"),
            Outcome::Unknown => write!(f, "no answer"),
            Outcome::Never => write!(f, "no answer, no effect"),
        }
    }
}

impl fmt::Display for Request {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.consistency {
            Consistency::Linearizable => {}
            Consistency::Serializable => write!(f, "serializable ")?,
            Consistency::At(revision) => write!(f, "at {revision} ")?,
        }
        let steps = |f: &mut fmt::Formatter<'_>, steps: &[Step]| -> fmt::Result {
            for (i, step) in steps.iter().enumerate() {
                write!(f, "{}{step}", if i > 0 { ", " } else { "" })?;
            }
            Ok(())
        };
        if self.compares.is_empty() {
            return steps(f, &self.success);
        }
        write!(f, "if")?;
        for compare in &self.compares {
            let key = show(&compare.key);
            write!(f, " {key} {:?} {:?}", compare.relation, compare.target)?;
        }
        write!(f, " then [")?;
        steps(f, &self.success)?;
        write!(f, "] else [")?;
        steps(f, &self.failure)?;
        write!(f, "]")
    }
}

impl fmt::Display for Step {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Step::Range { key, end } if end.is_empty() => write!(f, "get {}", show(key)),
            Step::Range { key, end } => write!(f, "range {}..{}", show(key), show(end)),
            Step::Put { key, value, lease: 0 } => write!(f, "put {}={}", show(key), show(value)),
            Step::Put { key, value, lease } => {
                write!(f, "put {}={} lease {lease:x}", show(key), show(value))
            }
            Step::Delete { key, end } if end.is_empty() => write!(f, "delete {}", show(key)),
            Step::Delete { key, end } => write!(f, "delete {}..{}", show(key), show(end)),
        }
    }
}

impl fmt::Display for Response {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "revision {}", self.revision)?;
        if !self.succeeded {
            write!(f, " (else)")?;
        }
        for result in &self.results {
            match result {
                StepResult::Range(kvs) if kvs.is_empty() => write!(f, " nothing")?,
                StepResult::Range(kvs) => {
                    for kv in kvs {
                        write!(f, " {kv}")?;
                    }
                }
                StepResult::Put { .. } => write!(f, " ok")?,
                StepResult::Delete { deleted } => write!(f, " deleted {deleted}")?,
            }
        }
        Ok(())
    }
}

impl fmt::Display for Kv {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Kv { create_revision, mod_revision, version, .. } = self;
        write!(f, "{}={}", show(&self.key), show(&self.value))?;
        write!(f, " (created {create_revision}, modified {mod_revision}, version {version})")
    }
}

impl fmt::Display for Event {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.deleted {
            true => write!(f, "delete {} (at {})", show(&self.kv.key), self.kv.mod_revision),
            false => write!(f, "put {}", self.kv),
        }
    }
}
