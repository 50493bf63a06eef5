//! The rule of `tidy` that no test passes without running.
//!
//! It finds the usual form of a silent skip: a test that returns successfully from a block directly
//! in its body, such as `if !is_root() { return; }` or `let Some(etcd) = find() else { return
//! Ok(()) };`. A return that is nested deeper, as in a loop that waits for a condition, is allowed.

use proc_macro2::{Delimiter, TokenStream, TokenTree};

use super::needs::Need;

/// Checks the tests in one source file. A file that is not valid Rust is left to the compiler.
pub(crate) fn check(file: &str, text: &str, findings: &mut Vec<String>) {
    if text.contains("#[test") || text.contains("::test") {
        let tokens = text.parse().unwrap_or_default();
        walk(tokens, &mut |finding| findings.push(format!("{file}: {finding}")));
    }
}

fn walk(tokens: TokenStream, report: &mut impl FnMut(String)) {
    let tokens: Vec<TokenTree> = tokens.into_iter().collect();
    let mut is_test = false;
    let mut name = String::new();
    for pair in tokens.windows(2) {
        match pair {
            [TokenTree::Punct(mark), TokenTree::Group(attribute)] if mark.as_char() == '#' => {
                let words = words(attribute.stream());
                let path = words.split(|word| word.starts_with('(')).next().unwrap_or_default();
                is_test |= path.last().is_some_and(|word| word == "test");
                if words.first().is_some_and(|word| word == "ignore") {
                    let reason = words.get(2).map_or("", |reason| reason.trim_matches('"'));
                    if let Err(error) = Need::parse(reason) {
                        report(format!("an ignored test has an {error}"));
                    }
                }
            }
            [TokenTree::Ident(keyword), next] if keyword == "fn" => name = next.to_string(),
            [_, TokenTree::Group(body)] if body.delimiter() == Delimiter::Brace => {
                if !std::mem::take(&mut is_test) {
                    walk(body.stream(), report);
                } else if body.stream().into_iter().any(returns_success) {
                    report(format!(
                        "test {name} can pass without running: let it fail, and mark it with \
                         #[ignore = \"needs ...\"]"
                    ));
                }
            }
            _ => {}
        }
    }
}

fn words(tokens: TokenStream) -> Vec<String> {
    tokens.into_iter().map(|token| token.to_string()).collect()
}

/// Returns whether a token is a block that ends with `return` or `return Ok(())`.
fn returns_success(token: TokenTree) -> bool {
    let TokenTree::Group(block) = token else { return false };
    let words = words(block.stream());
    let returned =
        words.iter().rposition(|word| word == "return").map(|at| words[at + 1..].concat());
    returned.is_some_and(|value| matches!(value.trim_end_matches([';', ',']), "" | "Ok(())"))
}

#[cfg(test)]
mod tests {
    fn findings(text: &str) -> Vec<String> {
        let mut findings = Vec::new();
        super::check("a.rs", text, &mut findings);
        findings
    }

    #[test]
    fn silent_skips_and_unknown_reasons_are_found() {
        for (text, expected) in [
            ("#[test] fn a() { if b() { c(); return; } d(); }", "test a can pass"),
            ("mod m { #[tokio::test(x)] async fn a() -> R { if b { return Ok(()); } } }", "test a"),
            ("#[test] fn a() { let Some(b) = c() else { return }; }", "test a can pass"),
            ("#[test] fn a() { match b() { Some(c) => c, None => return, } }", "test a can pass"),
            ("#[test] #[ignore] fn a() {}", "invalid reason \"\""),
            ("#[test] #[ignore = \"needs root and luck\"] fn a() {}", "invalid reason"),
        ] {
            assert!(matches!(&findings(text)[..], [one] if one.contains(expected)), "{text}");
        }
    }

    #[test]
    fn waiting_failing_and_known_reasons_are_allowed() {
        for text in [
            "#[test] fn a() { loop { if b() { return; } } }",
            "#[test] fn a() -> R { if b() { return Err(c); } Ok(()) }",
            "#[test] fn a() {} fn helper() { if b() { return; } }",
            "#[cfg(test)] mod m { fn helper() { return; } #[test] fn a() {} }",
            "#[test] #[ignore = \"needs root and loop devices\"] fn a() {}",
        ] {
            assert_eq!(findings(text), [""; 0], "{text}");
        }
    }
}
