//! The search for a shorter schedule that still fails.

use super::schedule::Step;

/// Removes steps, and then single actions, for as long as `fails` confirms the failure. The last
/// step is the one that failed, so it stays. `fails` returns `None` when the time for the search is
/// over.
pub fn shrink(mut steps: Vec<Step>, mut fails: impl FnMut(&[Step]) -> Option<bool>) -> Vec<Step> {
    let mut size = steps.len().saturating_sub(1);
    while size > 0 {
        let mut at = 0;
        while at + 1 < steps.len() {
            let end = (at + size).min(steps.len() - 1);
            let shorter = [&steps[..at], &steps[end..]].concat();
            match fails(&shorter) {
                Some(true) => steps = shorter,
                Some(false) => at = end,
                None => return steps,
            }
        }
        size = if size == 1 { 0 } else { size.div_ceil(2) };
    }
    for at in 0..steps.len() {
        for action in (0..steps[at].actions.len()).rev() {
            let mut shorter = steps.clone();
            shorter[at].actions.remove(action);
            if shorter[at].actions.is_empty() {
                continue;
            }
            match fails(&shorter) {
                Some(true) => steps = shorter,
                Some(false) => {}
                None => return steps,
            }
        }
    }
    steps
}

#[cfg(test)]
mod tests {
    use super::{super::schedule::text, *};

    fn long() -> Vec<Step> {
        let text = "kill:1,compact+export:2,pause:3,kill:4,rotate:5,defragment+restore+doctor:6";
        text.split(',').map(|step| step.parse().unwrap()).collect()
    }

    #[test]
    fn only_the_actions_that_cause_the_failure_remain() {
        let fails =
            |steps: &[Step]| Some(["export", "restore"].iter().all(|it| text(steps).contains(it)));
        assert_eq!(text(&shrink(long(), fails)), "export:2,restore:6");
    }

    #[test]
    fn the_search_stops_when_its_time_is_over() {
        let mut verdicts = [false, true].into_iter();
        assert_eq!(shrink(long(), |_| verdicts.next()), long()[3..]);
    }
}
