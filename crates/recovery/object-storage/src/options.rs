//! What a bucket is opened with beside its URL.

use std::{collections::HashMap, fmt};

/// Where keys may be looked for. The default looks nowhere, so that a test which forgets to give keys
/// gets an error, and never uses those of the machine that it runs on.
#[derive(Clone, Default)]
pub struct Options {
    variables: HashMap<String, String>,
    asks_machine: bool,
}

impl Options {
    /// For programs that operators run: the variables of this process count (`AWS_*`, `GOOGLE_*`,
    /// `AZURE_*`, `HOME`, `HTTPS_PROXY`), and with `credentials=instance` in the URL the first operation
    /// asks the cloud's metadata address for keys.
    pub fn of_process() -> Options {
        let variables = std::env::vars_os();
        let texts = variables.filter_map(|(name, value)| {
            Some((name.into_string().ok()?, value.into_string().ok()?))
        });
        Options { variables: texts.collect(), asks_machine: true }
    }

    /// Adds one variable.
    pub fn with(mut self, name: &str, value: &str) -> Options {
        self.variables.insert(name.to_owned(), value.to_owned());
        self
    }

    /// Like the options of a process that has no variables.
    #[cfg(test)]
    pub(crate) fn of_empty_process() -> Options {
        Options { variables: HashMap::new(), asks_machine: true }
    }

    /// Whether the clouds' well-known addresses may be used.
    pub(crate) fn asks_machine(&self) -> bool {
        self.asks_machine
    }

    /// A variable that is set to something.
    pub(crate) fn variable(&self, name: &str) -> Option<&str> {
        self.variables.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }
}

impl fmt::Debug for Options {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("Options").field("asks_machine", &self.asks_machine).finish_non_exhaustive()
    }
}
