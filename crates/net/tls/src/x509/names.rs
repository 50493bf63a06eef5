//! Reads distinguished names and alternative names.

use std::net::IpAddr;

use go_text::url::Url;

use crate::der::{Malformed, Reader, Tag};

/// 2.5.4.3.
const COMMON_NAME: &[u8] = &[0x55, 0x04, 0x03];

/// Validates the contents of a distinguished name, and returns its last common name.
pub(super) fn common_name(name: &[u8]) -> Result<String, Malformed> {
    let mut sets = Reader::new(name)?;
    let mut common_name = String::new();
    while !sets.is_empty() {
        let mut set = sets.inside(Tag::Set)?;
        while !set.is_empty() {
            let mut attribute = set.inside(Tag::Sequence)?;
            let kind = attribute.oid()?;
            let (tag, value) = attribute.element()?;
            let text = read_text(tag, value)?;
            if kind == COMMON_NAME {
                common_name = text;
            }
        }
    }
    Ok(common_name)
}

/// Decodes the string types that Go allows in a distinguished name.
pub(super) fn read_text(tag: Tag, bytes: &[u8]) -> Result<String, Malformed> {
    let only = |is_allowed: fn(&u8) -> bool| -> Result<String, Malformed> {
        bytes.iter().map(|b| is_allowed(b).then_some(char::from(*b)).ok_or(Malformed)).collect()
    };
    match tag {
        Tag::Utf8String => String::from_utf8(bytes.to_vec()).map_err(|_| Malformed),
        Tag::NumericString => only(|b| b.is_ascii_digit() || *b == b' '),
        Tag::PrintableString => {
            only(|b| b.is_ascii_alphanumeric() || b" &'()*+,-./:=?".contains(b))
        }
        Tag::Ia5String => only(u8::is_ascii),
        Tag::TeletexString => only(|_| true),
        Tag::BmpString if bytes.len().is_multiple_of(2) => {
            let (pairs, _) = bytes.strip_suffix(b"\0\0").unwrap_or(bytes).as_chunks();
            let letters = pairs.iter().map(|&pair| match u16::from_be_bytes(pair) {
                0xfdd0..=0xfdef | 0xfffe.. => None,
                unit => char::from_u32(u32::from(unit)),
            });
            letters.collect::<Option<String>>().ok_or(Malformed)
        }
        _ => Err(Malformed),
    }
}

/// An alternative name, or a constraint on such names, of a kind that Go understands.
#[derive(Clone, Copy, Debug)]
pub(super) enum Name<'a> {
    Email(&'a str),
    Dns(&'a str),
    Uri(&'a str),
    Ip(&'a [u8]),
}

impl<'a> Name<'a> {
    /// Reads a GeneralName. Other kinds are skipped without being decoded.
    pub(super) fn read(list: &mut Reader<'a>) -> Result<Option<Name<'a>>, Malformed> {
        let (tag, bytes) = list.opaque()?;
        let text = std::str::from_utf8(bytes).ok().filter(|text| text.is_ascii()).ok_or(Malformed);
        Ok(match tag {
            0x81 => Some(Name::Email(text?)),
            0x82 => Some(Name::Dns(text?)),
            0x86 => Some(Name::Uri(text?)),
            0x87 => Some(Name::Ip(bytes)),
            _ => None,
        })
    }
}

/// Reads an address. An IPv4 address that is mapped into IPv6 is returned as IPv4.
pub(super) fn read_ip(bytes: &[u8]) -> Result<IpAddr, Malformed> {
    if let Ok(four) = <[u8; 4]>::try_from(bytes) {
        return Ok(IpAddr::from(four));
    }
    let sixteen = <[u8; 16]>::try_from(bytes).map_err(|_| Malformed)?;
    Ok(IpAddr::from(sixteen).to_canonical())
}

/// Validates a URI, and returns its host with the port. The result is empty for a URN.
pub(super) fn uri_host(uri: &str) -> Result<String, Malformed> {
    // Unlike Go, `Url` wants escapes to form UTF-8. Every byte outside ASCII has the same effect
    // here, so each is replaced by a whole character.
    let mut parts = uri.split('%');
    let mut text = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        match part.get(..2).map(|digits| u8::from_str_radix(digits, 16)) {
            Some(Ok(0x80..)) => text.extend(["%C2%80", &part[2..]]),
            _ => text.extend(["%", part]),
        }
    }
    let url = Url::parse(&text).map_err(|_| Malformed)?;
    if is_domain(url.host()) { Ok(url.host().to_owned()) } else { Err(Malformed) }
}

/// Returns whether `text` is empty, or consists of labels of visible ASCII characters.
pub(super) fn is_domain(text: &str) -> bool {
    let is_label = |label: &str| !label.is_empty() && label.bytes().all(|b| b.is_ascii_graphic());
    text.is_empty() || text.split('.').all(is_label)
}

/// Splits an email address (RFC 5321) into its unquoted local part and its domain.
pub(super) fn mailbox(address: &str) -> Option<(String, &str)> {
    let quoted = address.strip_prefix('"');
    let is_quoted = quoted.is_some();
    let mut letters = quoted.unwrap_or(address).chars();
    let mut local = String::new();
    let domain = loop {
        match letters.next()? {
            '\\' => local.push(letters.next()?),
            '"' if is_quoted => break letters.as_str().strip_prefix('@')?,
            '@' if !is_quoted => break letters.as_str(),
            c if c.is_ascii_alphanumeric()
                || "!#$%&'*+-./=?^_`{|}~".contains(c)
                || (is_quoted && c != '\t') =>
            {
                local.push(c);
            }
            _ => return None,
        }
    };
    let is_malformed = match is_quoted {
        true => local.contains(['\0', '\n', '\r']),
        false => local.split('.').any(str::is_empty),
    };
    (!is_malformed && is_domain(domain)).then_some((local, domain))
}
