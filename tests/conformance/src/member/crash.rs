//! Finds crashes in a server's log.

/// The texts that indicate a crash: Rust and Go panics, Go runtime errors, and fatal log levels.
const MARKS: &[&str] = &[
    "panicked at",
    "panic: ",
    "fatal error: ",
    "stack overflow",
    "AddressSanitizer",
    "\"level\":\"panic\"",
    "\"level\":\"fatal\"",
    "\"level\":\"dpanic\"",
];

/// The number of lines to show.
const SHOWN: usize = 20;

/// Returns the first line of a crash and the lines after it.
pub(super) fn find(log: &str) -> Option<String> {
    let lines = log.lines().skip_while(|line| !MARKS.iter().any(|mark| line.contains(mark)));
    let shown: Vec<&str> = lines.take(SHOWN).collect();
    if shown.is_empty() { None } else { Some(shown.join("\n")) }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn finds_crashes_and_nothing_else() {
        let calm = "{\"level\":\"warn\",\"msg\":\"apply request took too long\"}\n";
        assert_eq!(find(calm), None);
        let rust = "thread 'apply' panicked at crates/state/apply/src/lib.rs:1:1:\n";
        assert!(find(&format!("{calm}{rust}")).is_some());
        assert!(find("{\"level\":\"fatal\",\"msg\":\"x\"}").is_some());
    }
}
