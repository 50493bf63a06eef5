//! Something that either a worker thread or the node thread works with: the log, the state machine. The
//! node thread takes it back when handing over each piece of work would cost more than doing it.
//!
//! Invariants: one thread has it at a time, and it changes hands only after everything that was given
//! before is done. So all is done in the order in which the node thread asks for it.

use std::sync::{Arc, mpsc};

use crate::inbox::Inbox;

/// The node thread's side.
pub(crate) struct Loan<W, E> {
    /// `None` while it is lent.
    own: Option<W>,
    lend: mpsc::Sender<W>,
    back: mpsc::Receiver<W>,
    /// Work for the other thread; `None` ends the loan.
    inbox: Arc<Inbox<Option<E>>>,
}

/// The other thread's side.
pub(crate) struct Borrower<W, E> {
    lent: mpsc::Receiver<W>,
    back: mpsc::Sender<W>,
    inbox: Arc<Inbox<Option<E>>>,
}

/// Something to be lent, and who may borrow it.
pub(crate) fn loan<W, E>(work: W) -> (Loan<W, E>, Borrower<W, E>) {
    let inbox = Arc::new(Inbox::new(usize::MAX));
    let (lend, lent) = mpsc::channel();
    let (give_back, back) = mpsc::channel();
    let borrower = Borrower { lent, back: give_back, inbox: inbox.clone() };
    (Loan { own: Some(work), lend, back, inbox }, borrower)
}

const ENDED: &str = "a thread that panics ends the process";

impl<W, E> Loan<W, E> {
    /// Returns the lent object while this thread has it.
    pub(crate) fn own(&mut self) -> Option<&mut W> {
        self.own.as_mut()
    }

    /// Lends it, if this thread has it.
    pub(crate) fn lend(&mut self) {
        if let Some(work) = self.own.take() {
            assert!(self.lend.send(work).is_ok(), "{ENDED}");
        }
    }

    /// Has the borrower do something. Panics unless it is lent.
    pub(crate) fn give(&self, event: E) {
        assert!(self.own.is_none(), "work is given to a thread that has nothing to do it with");
        self.inbox.push_always(Some(event));
    }

    /// Takes it back, once the borrower has done everything.
    pub(crate) fn take_back(&mut self) {
        if self.own.is_none() {
            self.inbox.push_always(None);
            self.own = Some(self.back.recv().expect(ENDED));
        }
    }

    /// Takes it back for good: the borrower's thread ends.
    pub(crate) fn end(mut self) -> W {
        self.take_back();
        self.own.expect("just taken back")
    }
}

impl<W, E> Borrower<W, E> {
    /// Has `each` do what is asked for, a batch at a time, until the lender is gone.
    pub(crate) fn run(self, mut each: impl FnMut(&mut W, &mut Vec<Option<E>>)) {
        let mut batch = Vec::new();
        while let Ok(mut work) = self.lent.recv() {
            let mut ends = false;
            while !ends {
                self.inbox.drain(None, &mut batch);
                ends = matches!(batch.last(), Some(None));
                each(&mut work, &mut batch);
                batch.clear();
            }
            if self.back.send(work).is_err() {
                return;
            }
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_given_work_is_done_in_order_before_the_loan_ends() {
        let (mut loan, borrower) = loan::<Vec<u32>, u32>(Vec::new());
        let thread = std::thread::spawn(move || {
            borrower.run(|done, batch| done.extend(batch.drain(..).flatten()));
        });
        loan.own().expect("it is not lent yet").push(0);
        for round in 0..100 {
            loan.lend();
            assert!(loan.own().is_none());
            (1..4).for_each(|n| loan.give(4 * round + n));
            loan.take_back();
            loan.own().expect("it is back").push(4 * round + 4);
        }
        assert_eq!(loan.end(), (0..=400).collect::<Vec<_>>());
        thread.join().unwrap();
    }
}
