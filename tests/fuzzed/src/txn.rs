//! Applies arbitrary requests to the state machine and to the model, and compares every response.
//! Flushes, compaction steps and crashes occur between them.

use arbitrary::{Arbitrary, Unstructured};
use sim::machine::Member;
use sim::model::Model;

use crate::requests::{self, Step};

const STEPS_MAX: usize = 60;

pub fn run(input: &[u8]) {
    let mut source = Unstructured::new(input);
    let mut member = Member::new();
    let mut model = Model::new();
    for step in 1..STEPS_MAX as u64 {
        if source.is_empty() {
            return;
        }
        let Ok(next) = Step::arbitrary(&mut source) else { return };
        let now_ms = step * 10;
        match next {
            Step::Request(request) => {
                let Some(request) = request.valid(step, model.keys.revision) else { continue };
                let expected = model.apply(&request, now_ms);
                let applied = member.apply(&request, now_ms);
                requests::compare(&expected, &applied.result, &request);
            }
            Step::Flush => member.flush(),
            Step::Compact(batch) => member.compaction_step(usize::from(batch)),
            Step::Crash => member = member.crash(now_ms),
            Step::Read(range) => member.compare_range(&model, &range.request(&model)).unwrap(),
        }
    }
}
