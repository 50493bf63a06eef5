//! Recognizes the contents of a key or credentials file, so that a message does not repeat them
//! when they were given in place of the file's path.

/// Texts that occur in such contents and in no path. Case is ignored.
const MARKS: &[&str] = &[
    "-----begin",
    "key-----",
    "age-secret-key-1",
    "age-secret-key-pq-",
    "\"private_key\"",
    "\"client_secret\"",
    "aws_secret_access_key=",
    "aws_secret_access_key =",
    "accountkey=",
    "azure_storage_key=",
];
/// The beginnings of base64 text, as in a Kubernetes manifest: a PEM block, an age key without and
/// with its comments, and the headers of JSON Web Tokens.
const ENCODED_MARKS: &[&str] =
    &["LS0tLS1CRUdJTi", "QUdFLVNFQ1JFVC1LRVk", "IyBjcmVhdGVkOi", "eyJhbGciOi", "eyJ0eXAiOi"];
/// The length of a key of 128 bits in base64.
const RANDOM_BYTES_MIN: usize = 22;

/// Returns whether the text contains a key, a certificate or credentials in a known format.
pub fn is_in(text: &str) -> bool {
    let lower = text.to_ascii_lowercase();
    MARKS.iter().any(|mark| lower.contains(mark))
        || ENCODED_MARKS.iter().any(|mark| text.contains(mark))
}

/// Returns whether the text looks like random bytes in base64 or hexadecimal. A few paths do too.
pub fn is_random(text: &str) -> bool {
    let bytes: Vec<u8> = text.bytes().filter(|byte| !byte.is_ascii_whitespace()).collect();
    let has = |class: fn(&u8) -> bool| bytes.iter().any(class);
    let is_base64 =
        bytes.iter().all(|byte| byte.is_ascii_alphanumeric() || b"+/=-_".contains(byte))
            && has(u8::is_ascii_uppercase)
            && has(u8::is_ascii_lowercase);
    bytes.len() >= RANDOM_BYTES_MIN && (is_base64 || bytes.iter().all(u8::is_ascii_hexdigit))
}
