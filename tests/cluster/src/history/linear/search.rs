//! The depth-first search for a linearization.
//!
//! The calls and returns of the completed operations form a doubly linked list, which is always
//! ordered by time. Any call that precedes the first return in the list may be placed next. Placing
//! an operation unlinks both of its nodes, and backtracking relinks them.

use std::{
    collections::HashMap,
    hash::{BuildHasherDefault, DefaultHasher},
};

use super::{Limits, Model, Timed};

pub(super) enum Outcome {
    Order,
    None,
    Limit(String),
}

pub(super) struct Searched {
    pub(super) outcome: Outcome,
    /// The longest partial order that was reached. It is only recorded on request.
    pub(super) longest: Vec<usize>,
}

/// Checks the prefix of a history up to the time `end`. Operations that returned later count as
/// having no response. With `record`, the longest partial order is returned too.
pub(super) fn run<M: Model>(
    model: &M,
    operations: &[Timed<'_, M::Op>],
    end: u64,
    limits: Limits,
    record: bool,
) -> Searched {
    let mut search = Search::new(model, operations, end, limits);
    search.record = record;
    let outcome = search.run();
    Searched { outcome, longest: search.longest }
}

/// A node of the list of calls and returns. Node 0 is the head.
#[derive(Clone, Copy)]
struct Node {
    before: usize,
    after: usize,
    /// The index of the operation in `Search::completed`.
    slot: usize,
    is_call: bool,
    time: u64,
}

/// The position from which to look for the next operation to place.
#[derive(Clone, Copy)]
enum Cursor {
    /// An index into the list of nodes.
    Completed(usize),
    /// An index into the operations without a response.
    Pending(usize),
}

#[derive(Clone, Copy)]
struct Candidate {
    completed: bool,
    slot: usize,
    /// Where to continue if it does not fit.
    then: Cursor,
}

struct Frame<S> {
    placed: Candidate,
    /// The state before the operation.
    before: S,
    /// The resulting states that have not been tried yet.
    others: Vec<S>,
    /// The value of `Search::highest` before the operation was placed.
    highest: usize,
}

/// The set of completed operations that have been placed, and the resulting state.
#[derive(PartialEq, Eq, Hash)]
struct Configuration<S> {
    placed: Box<[u64]>,
    state: S,
}

/// For each visited configuration, the sets of pending operations that had been placed. A superset
/// of a visited set is skipped, because it has to explain the same responses with fewer operations
/// left.
type Visited<S> = HashMap<Configuration<S>, Vec<Box<[u64]>>, BuildHasherDefault<DefaultHasher>>;

struct Search<'a, M: Model> {
    model: &'a M,
    operations: &'a [Timed<'a, M::Op>],
    limits: Limits,
    /// Maps slots to operations, in the order of their calls.
    completed: Vec<usize>,
    pending: Vec<usize>,
    nodes: Vec<Node>,
    /// The call node and the return node of each completed operation.
    places: Vec<(usize, usize)>,
    completed_bits: Bits,
    pending_bits: Bits,
    ranks: Ranks,
    left: usize,
    highest: usize,
    stack: Vec<Frame<M::State>>,
    visited: Visited<M::State>,
    memory: usize,
    record: bool,
    longest: Vec<usize>,
}

impl<'a, M: Model> Search<'a, M> {
    fn new(model: &'a M, operations: &'a [Timed<'a, M::Op>], end: u64, limits: Limits) -> Self {
        let mut order: Vec<usize> = (0..operations.len()).collect();
        order.retain(|&i| operations[i].invoked <= end);
        order.sort_by_key(|&i| operations[i].invoked);
        let is_completed = |&i: &usize| operations[i].returned.is_some_and(|at| at <= end);
        let (completed, pending): (Vec<_>, Vec<_>) = order.into_iter().partition(is_completed);
        let ranks = Ranks::new(completed.iter().map(|&i| model.rank(operations[i].op)));
        let mut marks = Vec::with_capacity(completed.len() * 2);
        for (slot, &i) in completed.iter().enumerate() {
            // At equal times calls come before returns: the operations count as concurrent.
            marks.push((operations[i].invoked, 0, slot));
            marks.push((operations[i].returned.expect("the operation has returned"), 1, slot));
        }
        marks.sort_unstable();
        let mut nodes = Vec::with_capacity(marks.len() + 1);
        nodes.push(Node { before: 0, after: 0, slot: usize::MAX, is_call: false, time: 0 });
        let mut places = vec![(0, 0); completed.len()];
        for (at, &(time, kind, slot)) in marks.iter().enumerate() {
            let node = at + 1;
            let is_call = kind == 0;
            nodes.push(Node { before: at, after: 0, slot, is_call, time });
            nodes[at].after = node;
            if is_call { places[slot].0 = node } else { places[slot].1 = node }
        }
        nodes[0].before = marks.len();
        Search {
            model,
            operations,
            limits,
            left: completed.len(),
            ranks,
            completed_bits: Bits::new(completed.len()),
            pending_bits: Bits::new(pending.len()),
            completed,
            pending,
            nodes,
            places,
            highest: 0,
            stack: Vec::new(),
            visited: Visited::default(),
            memory: 0,
            record: false,
            longest: Vec::new(),
        }
    }

    fn run(&mut self) -> Outcome {
        let mut state = self.model.initial();
        let mut cursor = Cursor::Completed(self.nodes[0].after);
        let mut steps = 0_u64;
        let mut next = Vec::new();
        while self.left > 0 {
            steps += 1;
            if steps > self.limits.steps {
                return Outcome::Limit(format!("{} steps were not enough", self.limits.steps));
            }
            if self.memory > self.limits.memory {
                return Outcome::Limit(format!("{} bytes were not enough", self.limits.memory));
            }
            let Some(candidate) = self.candidate(cursor) else {
                let Some((earlier, then)) = self.backtrack() else { return Outcome::None };
                state = earlier;
                cursor = then;
                continue;
            };
            self.try_step(&state, candidate, &mut next);
            match next.pop() {
                None => cursor = candidate.then,
                Some(after) => {
                    let others = std::mem::take(&mut next);
                    let before = std::mem::replace(&mut state, after);
                    self.place(Frame { placed: candidate, before, others, highest: self.highest });
                    cursor = Cursor::Completed(self.nodes[0].after);
                }
            }
        }
        Outcome::Order
    }

    /// Returns the first operation from `cursor` on that real time allows to be placed next.
    fn candidate(&self, cursor: Cursor) -> Option<Candidate> {
        let from = match cursor {
            Cursor::Completed(at) => {
                let mut at = at;
                while at != 0 && self.nodes[at].is_call {
                    let Node { slot, after, .. } = self.nodes[at];
                    if self.ranks.is_due(slot) {
                        let then = Cursor::Completed(after);
                        return Some(Candidate { completed: true, slot, then });
                    }
                    at = after;
                }
                0
            }
            Cursor::Pending(slot) => slot,
        };
        let first_return = self.first_return();
        let slot = (from..self.pending.len()).find(|&slot| !self.pending_bits.get(slot))?;
        let invoked = self.operations[self.pending[slot]].invoked;
        let then = Cursor::Pending(slot + 1);
        (invoked <= first_return).then_some(Candidate { completed: false, slot, then })
    }

    /// Returns the time of the first return in the list. No operation that was sent later can
    /// precede it.
    fn first_return(&self) -> u64 {
        let mut at = self.nodes[0].after;
        while self.nodes[at].is_call {
            at = self.nodes[at].after;
        }
        self.nodes[at].time
    }

    /// Fills `next` with the states that the candidate can produce, omitting visited
    /// configurations.
    fn try_step(&mut self, state: &M::State, candidate: Candidate, next: &mut Vec<M::State>) {
        let Candidate { completed, slot, .. } = candidate;
        let index = if completed { self.completed[slot] } else { self.pending[slot] };
        next.clear();
        self.model.step(state, self.operations[index].op, completed, next);
        if next.is_empty() {
            return;
        }
        self.bits(completed).set(slot, true);
        let highest = if completed { self.highest.max(slot) } else { self.highest };
        let placed = self.placed_key(highest);
        let pending = self.pending_bits.used();
        self.bits(completed).set(slot, false);
        next.retain(|state| {
            let key = Configuration { placed: placed.clone(), state: state.clone() };
            let sets = self.visited.entry(key).or_default();
            if sets.iter().any(|set| is_subset(set, &pending)) {
                return false;
            }
            let key_size = placed.len() * 8 + size_of::<Configuration<M::State>>() + 64;
            self.memory += pending.len() * 8 + if sets.is_empty() { key_size } else { 16 };
            sets.push(pending.clone());
            true
        });
    }

    fn bits(&mut self, completed: bool) -> &mut Bits {
        if completed { &mut self.completed_bits } else { &mut self.pending_bits }
    }

    /// Encodes the set of placed completed operations compactly. The leading words of the bit set
    /// are full and the trailing ones are empty, so only the words between them are stored.
    fn placed_key(&self, highest: usize) -> Box<[u64]> {
        let words = &self.completed_bits.words;
        let base = self.completed_bits.full;
        let upto = (highest / 64 + 1).clamp(base, words.len());
        let mut key = Vec::with_capacity(2 + upto - base);
        key.extend_from_slice(&[base as u64, upto as u64]);
        key.extend_from_slice(&words[base..upto]);
        key.into()
    }

    fn place(&mut self, frame: Frame<M::State>) {
        let Candidate { completed, slot, .. } = frame.placed;
        self.bits(completed).set(slot, true);
        if completed {
            let (call, ret) = self.places[slot];
            self.unlink(call);
            self.unlink(ret);
            self.left -= 1;
            self.ranks.set(slot, true);
            self.highest = self.highest.max(slot);
        }
        self.stack.push(frame);
    }

    /// Undoes placed operations until there is another state or candidate to try.
    fn backtrack(&mut self) -> Option<(M::State, Cursor)> {
        if self.record && self.stack.len() > self.longest.len() {
            let placed = self.stack.iter().map(|frame| self.index(frame.placed));
            self.longest = placed.collect();
        }
        let mut frame = self.stack.pop()?;
        if let Some(other) = frame.others.pop() {
            self.stack.push(frame);
            return Some((other, Cursor::Completed(self.nodes[0].after)));
        }
        let Candidate { completed, slot, then } = frame.placed;
        self.bits(completed).set(slot, false);
        if completed {
            let (call, ret) = self.places[slot];
            self.relink(ret);
            self.relink(call);
            self.left += 1;
            self.ranks.set(slot, false);
            self.highest = frame.highest;
        }
        Some((frame.before, then))
    }

    fn index(&self, candidate: Candidate) -> usize {
        let Candidate { completed, slot, .. } = candidate;
        if completed { self.completed[slot] } else { self.pending[slot] }
    }

    fn unlink(&mut self, at: usize) {
        let Node { before, after, .. } = self.nodes[at];
        self.nodes[before].after = after;
        self.nodes[after].before = before;
    }

    fn relink(&mut self, at: usize) {
        let Node { before, after, .. } = self.nodes[at];
        self.nodes[before].after = at;
        self.nodes[after].before = at;
    }
}

/// A bit set of slots that tracks how many of its leading words are full.
struct Bits {
    words: Vec<u64>,
    full: usize,
}

impl Bits {
    fn new(slots: usize) -> Bits {
        Bits { words: vec![0; slots.div_ceil(64)], full: 0 }
    }

    /// Returns the words without the trailing zeros.
    fn used(&self) -> Box<[u64]> {
        let last = self.words.iter().rposition(|&word| word != 0);
        self.words[..last.map_or(0, |last| last + 1)].into()
    }

    fn get(&self, slot: usize) -> bool {
        self.words[slot / 64] >> (slot % 64) & 1 == 1
    }

    fn set(&mut self, slot: usize, on: bool) {
        let word = slot / 64;
        let bit = 1 << (slot % 64);
        if on {
            self.words[word] |= bit;
            while self.words.get(self.full) == Some(&u64::MAX) {
                self.full += 1;
            }
        } else {
            self.words[word] &= !bit;
            self.full = self.full.min(word);
        }
    }
}

/// Returns whether all bits of `small` are set in `large`. Neither may have trailing zero words.
fn is_subset(small: &[u64], large: &[u64]) -> bool {
    small.len() <= large.len() && small.iter().zip(large).all(|(small, large)| small & !large == 0)
}

/// Tracks the lowest rank that is not placed yet. Only slots of that rank, or without one, may come
/// next.
struct Ranks {
    of: Vec<Option<u64>>,
    /// The slots that have a rank, sorted by it.
    order: Vec<usize>,
    /// The position of each slot in `order`.
    place: Vec<usize>,
    placed: Vec<bool>,
    /// The first position in `order` that is not placed.
    lowest: usize,
}

impl Ranks {
    fn new(ranks: impl Iterator<Item = Option<u64>>) -> Ranks {
        let of: Vec<Option<u64>> = ranks.collect();
        let mut order: Vec<usize> = (0..of.len()).filter(|&slot| of[slot].is_some()).collect();
        order.sort_by_key(|&slot| of[slot]);
        let mut place = vec![0; of.len()];
        order.iter().enumerate().for_each(|(at, &slot)| place[slot] = at);
        Ranks { placed: vec![false; order.len()], of, order, place, lowest: 0 }
    }

    fn is_due(&self, slot: usize) -> bool {
        let lowest = self.order.get(self.lowest);
        self.of[slot].is_none() || lowest.is_none_or(|&lowest| self.of[slot] == self.of[lowest])
    }

    fn set(&mut self, slot: usize, placed: bool) {
        if self.of[slot].is_none() {
            return;
        }
        self.placed[self.place[slot]] = placed;
        if placed {
            while self.placed.get(self.lowest) == Some(&true) {
                self.lowest += 1;
            }
        } else {
            self.lowest = self.lowest.min(self.place[slot]);
        }
    }
}
