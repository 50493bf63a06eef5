//! The parameters of a request. Values are percent-encoded bytes, so that any key can be named.

use percent_encoding::percent_decode_str;

use crate::reply::ApiError;

#[derive(Clone, Copy)]
pub(crate) struct Query<'a>(pub(crate) &'a str);

impl Query<'_> {
    pub(crate) fn bytes(self, name: &str) -> Option<Vec<u8>> {
        let value =
            self.0.split('&').find_map(|pair| pair.strip_prefix(name)?.strip_prefix('='))?;
        Some(percent_decode_str(value).collect())
    }

    /// Returns the parameter `key`, which is required.
    pub(crate) fn key(self) -> Result<Vec<u8>, ApiError> {
        let key = self.bytes("key").filter(|key| !key.is_empty());
        key.ok_or_else(|| ApiError::invalid("The parameter `key` is required."))
    }

    pub(crate) fn number(self, name: &str) -> Result<Option<i64>, ApiError> {
        let Some(value) = self.bytes(name) else { return Ok(None) };
        match String::from_utf8_lossy(&value).parse() {
            Ok(number) if number >= 0 => Ok(Some(number)),
            _ => Err(ApiError::invalid(format!(
                "The parameter `{name}` must be a non-negative integer."
            ))),
        }
    }

    pub(crate) fn flag(self, name: &str) -> bool {
        self.bytes(name).is_some_and(|value| value == b"true")
    }
}
