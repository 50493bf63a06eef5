//! Finds a page of the manual in a place that the reader of a message can reach.

use std::path::Path;

/// The address of the published manual, which a release knows.
const SITE: Option<&str> = option_env!("OXETCD_MANUAL_URL");

/// The sources of this build. A packaged build is given its commit, and must not depend on the
/// directory in which it was made.
const CHECKOUT: Option<&str> = match option_env!("OXETCD_GIT_SHA") {
    Some(_) => None,
    None => Some(concat!(env!("CARGO_MANIFEST_DIR"), "/../../..")),
};

/// Returns the path or URL of a page such as `docs/operate/emergency.md`.
pub fn locate(page: &str) -> String {
    let executable = std::env::current_exe().ok();
    locate_in(page, executable.as_deref().and_then(Path::parent), SITE, CHECKOUT)
}

/// An installed copy comes first, because it matches the binary and needs no network.
fn locate_in(
    page: &str,
    executable_dir: Option<&Path>,
    site: Option<&str>,
    checkout: Option<&str>,
) -> String {
    let below = |root: &Path| Some(root.join(page).canonicalize().ok()?.display().to_string());
    let in_archive = || below(executable_dir?);
    let in_package = || below(&executable_dir?.join("../share/doc/oxetcd"));
    let on_site = || {
        let site = site.filter(|site| !site.is_empty())?.trim_end_matches('/');
        Some(format!("{site}/{}.html", page.trim_end_matches(".md")))
    };
    in_archive()
        .or_else(in_package)
        .or_else(on_site)
        .or_else(|| below(Path::new(checkout?)))
        .unwrap_or_else(|| format!("{page} in oxetcd's archive or repository"))
}

#[cfg(test)]
mod tests {
    use std::fs;

    use super::*;

    const PAGE: &str = "docs/operate/emergency.md";

    #[test]
    fn a_page_is_found_in_the_nearest_place_that_has_it() {
        let temporary = tempfile::tempdir().unwrap();
        let top = temporary.path().canonicalize().unwrap();
        let bin = top.join("bin");
        fs::create_dir(&bin).unwrap();
        let checkout = top.join("clone");
        let found = |site| locate_in(PAGE, Some(&bin), site, checkout.to_str());
        let install = |root: &str| {
            let path = top.join(root).join(PAGE);
            fs::create_dir_all(path.parent().unwrap()).unwrap();
            fs::write(&path, "").unwrap();
            path.display().to_string()
        };
        let site = Some("https://example.org/oxetcd/");

        assert_eq!(found(None), "docs/operate/emergency.md in oxetcd's archive or repository");
        assert_eq!(install("clone"), found(Some("")));
        assert_eq!(found(site), "https://example.org/oxetcd/docs/operate/emergency.html");
        assert_eq!(install("share/doc/oxetcd"), found(site));
        assert_eq!(install("bin"), found(site));
    }
}
