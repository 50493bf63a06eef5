//! The environment in which a bucket is opened.

use std::{collections::HashMap, fmt};

use reqsign_core::StaticEnv;

/// The environment variables and services from which credentials may come. The default has none, so
/// a test that forgets its credentials fails instead of using those of its machine.
#[derive(Clone, Default)]
pub struct Options {
    variables: HashMap<String, String>,
    /// Whether the clouds' well-known addresses may be queried.
    pub(crate) asks_machine: bool,
}

impl Options {
    /// Uses this process's environment (`AWS_*`, `GOOGLE_*`, `AZURE_*`, `HOME`, `HTTPS_PROXY`).
    /// With `credentials=instance` in the URL, the first operation also queries the cloud's
    /// metadata service.
    pub fn of_process() -> Options {
        let variables = std::env::vars_os();
        let texts = variables.filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        Options { variables: texts.collect(), asks_machine: true }
    }

    pub fn with(mut self, name: &str, value: &str) -> Options {
        self.variables.insert(name.to_owned(), value.to_owned());
        self
    }

    #[cfg(test)]
    pub(crate) fn of_empty_process() -> Options {
        Options { variables: HashMap::new(), asks_machine: true }
    }

    /// Returns a variable, unless it is unset or empty.
    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    /// Returns the variables that are not empty, without the white space around their values.
    pub(crate) fn for_providers(&self) -> StaticEnv {
        let set = self.variables.iter().filter(|(_, value)| !value.is_empty());
        let envs = set.map(|(name, value)| (name.clone(), value.trim().to_owned())).collect();
        StaticEnv { envs, home_dir: None }
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options").field("asks_machine", &self.asks_machine).finish_non_exhaustive()
    }
}
