//! Counts what a piece of code allocates and reads on its thread.

use std::{
    alloc::{GlobalAlloc, Layout, System},
    borrow::Cow,
    cell::Cell,
};

use backend::{Backend, Bucket, Error, Op, ReadTx, Size, Visit};

thread_local! {
    static ALLOCATED: Cell<i64> = const { Cell::new(0) };
    static HELD: Cell<i64> = const { Cell::new(0) };
    static PEAK: Cell<i64> = const { Cell::new(0) };
    static ROWS: Cell<i64> = const { Cell::new(0) };
}

#[derive(Clone, Copy, Debug)]
pub(super) struct Cost {
    /// The bytes of all allocations.
    pub(super) allocated: i64,
    /// The largest rise of the memory in use, and the rise at the end.
    pub(super) peak: i64,
    pub(super) retained: i64,
    /// The rows that were read from a [`Counted`] backend.
    pub(super) rows: i64,
}

/// Runs `work`, which may measure its own parts too.
pub(super) fn measure<T>(work: impl FnOnce() -> T) -> (T, Cost) {
    let allocated = ALLOCATED.get();
    let held = HELD.get();
    let rows = ROWS.get();
    let outer_peak = PEAK.replace(held);

    let result = work();

    let cost = Cost {
        allocated: ALLOCATED.get() - allocated,
        peak: PEAK.get() - held,
        retained: HELD.get() - held,
        rows: ROWS.get() - rows,
    };
    PEAK.set(PEAK.get().max(outer_peak));
    (result, cost)
}

/// Wraps an allocator, a backend or a read transaction.
pub(super) struct Counted<T>(pub(super) T);

#[global_allocator]
static ALLOCATOR: Counted<System> = Counted(System);

// SAFETY: the system's allocator does the work, and the counters allocate nothing.
unsafe impl GlobalAlloc for Counted<System> {
    unsafe fn alloc(&self, layout: Layout) -> *mut u8 {
        ALLOCATED.set(ALLOCATED.get() + layout.size() as i64);
        HELD.set(HELD.get() + layout.size() as i64);
        PEAK.set(PEAK.get().max(HELD.get()));
        // SAFETY: the caller's guarantees are passed on.
        unsafe { self.0.alloc(layout) }
    }

    unsafe fn dealloc(&self, pointer: *mut u8, layout: Layout) {
        HELD.set(HELD.get() - layout.size() as i64);
        // SAFETY: the caller's guarantees are passed on.
        unsafe { self.0.dealloc(pointer, layout) }
    }
}

impl<B: Backend> Backend for Counted<B> {
    fn read(&self) -> Result<Box<dyn ReadTx + '_>, Error> {
        Ok(Box::new(Counted(self.0.read()?)))
    }

    fn commit(&self, ops: &[Op]) -> Result<(), Error> {
        self.0.commit(ops)
    }

    fn replace(&self, ops: &mut dyn Iterator<Item = Result<Op, Error>>) -> Result<(), Error> {
        self.0.replace(ops)
    }

    fn size(&self) -> Result<Size, Error> {
        self.0.size()
    }
}

impl ReadTx for Counted<Box<dyn ReadTx + '_>> {
    fn get(&self, bucket: Bucket, key: &[u8]) -> Result<Option<Cow<'_, [u8]>>, Error> {
        ROWS.set(ROWS.get() + 1);
        self.0.get(bucket, key)
    }

    fn scan(&self, bucket: Bucket, from: &[u8], visit: &mut Visit<'_>) -> Result<(), Error> {
        self.0.scan(bucket, from, &mut |key, value| {
            ROWS.set(ROWS.get() + 1);
            visit(key, value)
        })
    }

    fn count_revisions(&self) -> Result<u64, Error> {
        self.0.count_revisions()
    }
}
