//! Converts the JSON value of a field that is neither a message nor a list.

use base64::{
    Engine as _, alphabet,
    engine::{DecodePaddingMode, GeneralPurpose, GeneralPurposeConfig},
};
use serde::de::IgnoredAny;

use super::{Kind, decode::Value};

/// The maximum number of digits in a number.
const DIGITS_MAX: usize = 400;

/// Converts the text of one JSON value. Returns `None` if it is not valid for `kind`.
pub(super) fn scalar(kind: Kind, json: &str, is_lenient: bool) -> Option<Value> {
    let string = || serde_json::from_str::<String>(json).ok();
    let is_quoted = json.starts_with('"');
    let number = || match is_quoted {
        false => integer(json),
        true if !is_lenient => integer(&string()?),
        true => match string()?.trim_matches(' ') {
            "null" => Some(0),
            trimmed => integer(trimmed),
        },
    };

    Some(match kind {
        Kind::Bool => Value::Number(json.parse::<bool>().ok()?.into()),
        Kind::Enum(names) if is_quoted => match names.number(&string()?) {
            Some(number) => Value::Number(number as u64),
            None => Value::Encoded(Vec::new()),
        },
        Kind::Enum(_) | Kind::Int32 => Value::Number(i32::try_from(number()?).ok()? as u64),
        Kind::Int64 => Value::Number(i64::try_from(number()?).ok()? as u64),
        Kind::Uint32 => Value::Number(u32::try_from(number()?).ok()?.into()),
        Kind::Uint64 => Value::Number(u64::try_from(number()?).ok()?),
        Kind::String => Value::Bytes(string()?.into_bytes()),
        Kind::Bytes if is_lenient && !json.contains('"') => {
            Value::Bytes(serde_json::from_str(json).ok()?)
        }
        Kind::Bytes => Value::Bytes(base64(&string()?)?),
        Kind::Message(_) => return None,
    })
}

/// Parses an integer, which may have a fraction or an exponent. `serde_json` would round such a
/// number to 53 bits, so it only checks the syntax.
fn integer(text: &str) -> Option<i128> {
    serde_json::from_str::<IgnoredAny>(text).ok()?;
    let (mantissa, exponent) = text.split_once(['e', 'E']).unwrap_or((text, "0"));
    let exponent: i64 = exponent.parse().ok()?;
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let fraction = fraction.trim_end_matches('0');
    if whole.trim_start_matches('-').len() + fraction.len() > DIGITS_MAX {
        return None;
    }

    let all = format!("{whole}{fraction}");
    let digits = all.trim_end_matches('0');
    if matches!(digits, "" | "-") {
        return Some(0);
    }
    // The power of ten of the last digit that is not zero.
    let power = exponent.checked_add(whole.len() as i64 - digits.len() as i64)?;
    digits.parse::<i128>().ok()?.checked_mul(10_i128.checked_pow(power.try_into().ok()?)?)
}

/// Decodes standard or URL-safe base64, with or without padding.
fn base64(text: &str) -> Option<Vec<u8>> {
    const RULES: GeneralPurposeConfig = GeneralPurposeConfig::new()
        .with_decode_allow_trailing_bits(true)
        .with_decode_padding_mode(DecodePaddingMode::Indifferent);
    const STANDARD: GeneralPurpose = GeneralPurpose::new(&alphabet::STANDARD, RULES);
    const URL_SAFE: GeneralPurpose = GeneralPurpose::new(&alphabet::URL_SAFE, RULES);

    let has_either = |a, b| memchr::memchr2(a, b, text.as_bytes()).is_some();
    let engine = if has_either(b'-', b'_') { URL_SAFE } else { STANDARD };
    // If there is padding, it must be complete.
    if !text.len().is_multiple_of(4) && text.ends_with('=') {
        return None;
    }
    if !has_either(b'\r', b'\n') {
        return engine.decode(text).ok();
    }
    engine.decode(text.replace(['\r', '\n'], "")).ok()
}
