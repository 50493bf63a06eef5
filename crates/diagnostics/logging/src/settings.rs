//! The logger's configuration and its defaults.

pub(crate) const DEFAULT_ROTATION: &str = "{\"maxsize\": 100, \"maxage\": 0, \"maxbackups\": 0, \
                                \"localtime\": false, \"compress\": false}";

/// The `--log-*` flags.
#[derive(Clone, Debug, PartialEq)]
pub struct LogConfig {
    /// `--logger`: only `zap`.
    pub logger: String,
    pub level: String,
    /// `--log-format`: `json` or `console`.
    pub format: String,
    pub outputs: Vec<String>,
    pub rotation: bool,
    pub rotation_json: String,
}

impl Default for LogConfig {
    fn default() -> LogConfig {
        LogConfig {
            logger: "zap".into(),
            level: "info".into(),
            format: "json".into(),
            outputs: vec!["default".into()],
            rotation: false,
            rotation_json: DEFAULT_ROTATION.into(),
        }
    }
}
