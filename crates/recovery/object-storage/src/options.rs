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

    /// Returns the variables that `reqsign` may read, without the white space around their values.
    /// It knows others, some of which would override the documented ones.
    pub(crate) fn for_providers(&self) -> StaticEnv {
        const NAMES: [&str; 9] = [
            "AWS_ACCESS_KEY_ID",
            "AWS_CONTAINER_AUTHORIZATION_TOKEN",
            "AWS_SECRET_ACCESS_KEY",
            "AWS_SESSION_TOKEN",
            "AZURE_AUTHORITY_HOST",
            "AZURE_CLIENT_ID",
            "AZURE_CLIENT_SECRET",
            "AZURE_FEDERATED_TOKEN_FILE",
            "AZURE_TENANT_ID",
        ];
        let pair = |name: &str| Some((name.to_owned(), self.variable(name)?.trim().to_owned()));
        let envs = NAMES.into_iter().filter_map(pair).collect();
        StaticEnv { envs, home_dir: None }
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options").field("asks_machine", &self.asks_machine).finish_non_exhaustive()
    }
}
