//! The manual that a release ships, and the references to it in configuration files.
//!
//! In the repository, those references are the paths that the packages install. If the release has
//! a site, they become its URLs.

use std::{fs, os::unix::fs::PermissionsExt};

use anyhow::{Context, Result, ensure};

use super::tree::{PROGRAM, TEXT, Tree};
use crate::shell::{capture, command, root};

/// The variable with the URL of the manual's site. The binary is compiled with it too.
pub(super) const URL_VARIABLE: &str = "OXETCD_MANUAL_URL";

/// The directory of the manual in the packages.
pub(super) const INSTALLED: &str = "usr/share/doc/oxetcd";

#[derive(Default)]
pub(super) struct Manual {
    /// The URL of the site, without a trailing slash.
    pub(super) url: Option<String>,
    /// The paths of its files, one on each line.
    files: String,
}

impl Manual {
    pub(super) fn from_environment() -> Result<Manual> {
        let url = std::env::var_os(URL_VARIABLE).unwrap_or_default();
        let files = capture(command("python3").args(["packaging/manual/manual.py", "files"]))?;
        Ok(Manual { files, ..Manual::at(&url.to_string_lossy())? })
    }

    /// Accepts only characters that need no quoting in a systemd unit, an rpm macro or YAML.
    fn at(url: &str) -> Result<Manual> {
        if url.is_empty() {
            return Ok(Manual::default());
        }
        let url = url.trim_end_matches('/');
        let rest = url.strip_prefix("https://").or_else(|| url.strip_prefix("http://"));
        let is_plain = |letter: char| letter.is_ascii_alphanumeric() || "-._~:/".contains(letter);
        ensure!(
            rest.is_some_and(|rest| rest.chars().all(is_plain)),
            "invalid {URL_VARIABLE} {url:?}: expected https://HOST[/PATH]"
        );
        Ok(Manual { url: Some(url.to_owned()), ..Manual::default() })
    }

    /// Puts the manual into a directory, in the layout of the repository.
    pub(super) fn copy(&self, tree: &Tree, directory: &str) -> Result<()> {
        for file in self.files.lines() {
            let name = format!("{directory}/{file}");
            let is_program = fs::metadata(root().join(file))?.permissions().mode() & 0o100 != 0;
            let mode = if is_program { PROGRAM } else { TEXT };
            if file.ends_with(".md") || file.ends_with(".png") {
                tree.copy(&name, mode, file)?;
            } else {
                tree.write(&name, mode, self.read(file)?)?;
            }
        }
        Ok(())
    }

    /// Reads a text file of the repository, with its references to pages as this release has them.
    pub(super) fn read(&self, file: &str) -> Result<String> {
        let text = fs::read_to_string(root().join(file)).with_context(|| format!("read {file}"))?;
        Ok(self.with_urls(&text))
    }

    /// `packaging/manual/manual.py` has the same rule for the files on the site.
    fn with_urls(&self, text: &str) -> String {
        let Some(url) = &self.url else { return text.to_owned() };
        let pages = format!("/{INSTALLED}/docs/");
        let is_in_name = |letter: char| letter.is_ascii_alphanumeric() || "/_-".contains(letter);
        let mut parts = text.split(&pages);
        let mut result = parts.next().unwrap_or_default().to_owned();
        for part in parts {
            match part.split_once(".md").filter(|(page, _)| page.chars().all(is_in_name)) {
                Some((page, rest)) => {
                    let before = result.strip_suffix("file:").unwrap_or(&result);
                    result = format!("{before}{url}/docs/{page}.html{rest}");
                }
                None => result.extend([&pages, part]),
            }
        }
        result
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    const REFERENCES: &str = "\
Documentation=file:/usr/share/doc/oxetcd/README.md file:/usr/share/doc/oxetcd/docs/start/install.md
runbook: \"/usr/share/doc/oxetcd/docs/operate/emergency.md#no-leader\"
# /usr/share/doc/oxetcd/docs/ has the pages, and COMPAT.md the rest.";

    #[test]
    fn installed_pages_become_pages_of_the_site() {
        let expected = "\
Documentation=file:/usr/share/doc/oxetcd/README.md https://a.example/b/docs/start/install.html
runbook: \"https://a.example/b/docs/operate/emergency.html#no-leader\"
# /usr/share/doc/oxetcd/docs/ has the pages, and COMPAT.md the rest.";
        for url in ["https://a.example/b", "https://a.example/b/"] {
            assert_eq!(Manual::at(url).unwrap().with_urls(REFERENCES), expected);
        }
    }

    #[test]
    fn without_a_site_the_installed_paths_stay() {
        assert_eq!(Manual::at("").unwrap().with_urls(REFERENCES), REFERENCES);
    }

    #[test]
    fn a_url_that_would_need_quoting_is_refused() {
        for bad in ["a.example", "https://", "/", "https://a.example/a%20b", "https://a.example/#"]
        {
            assert!(Manual::at(bad).is_err(), "{bad}");
        }
    }
}
