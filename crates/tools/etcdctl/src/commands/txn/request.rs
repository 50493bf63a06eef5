//! Parses a request of a transaction, which is a `get`, `put` or `del` command line.

use api::etcdserverpb::RequestOp;
use client::kv;
use go_flags::{
    self, Command,
    exit::{Code, Failure},
};
use go_text::words;

use super::super::{del, get, put};

static REQUESTS: Command = Command::parent("", "", &[&put::COMMAND, &get::COMMAND, &del::COMMAND]);

/// Parses one request. With `warns`, the deletion of a range prints a warning and pauses.
pub(super) fn read(line: &[u8], warns: bool) -> Result<RequestOp, Failure> {
    let invalid = |text: String| Failure::new(Code::InvalidInput, text);
    let shown = String::from_utf8_lossy(line);
    let words = words::split(line).ok_or_else(|| invalid("invalid syntax".to_owned()))?;
    if words.len() < 2 {
        return Err(invalid(format!("invalid txn compare request: {shown}")));
    }
    let bad = || invalid(format!("invalid txn request: {shown}"));
    let (path, rest) = go_flags::find(&REQUESTS, &words).map_err(|_| bad())?;
    let parsed = go_flags::parse(path, &rest).map_err(|_| bad())?;
    let flags = &parsed.flags;
    let args = &parsed.args;
    if flags.bool("help") {
        return Err(bad());
    }
    Ok(match parsed.command().name() {
        // Standard input holds the transaction, so a put cannot read its value from there.
        "put" => kv::put_op(put::request(flags, args, || None)?),
        "get" => {
            get::refuse_several_revisions(flags, "a transaction")?;
            crate::source::refuse(&parsed, "a transaction")?;
            kv::range_op(get::request(flags, args)?)
        }
        "del" => {
            let request = del::request(flags, args)?;
            if warns {
                del::warn(flags, args);
            }
            kv::delete_op(request)
        }
        _ => return Err(bad()),
    })
}

/// Parses a request that uses `delete` for `del`. Returns `None` for any other line.
pub(super) fn read_renamed(line: &[u8], warns: bool) -> Option<Result<RequestOp, Failure>> {
    let rest = line.strip_prefix(b"delete").filter(|rest| rest.starts_with(b" "))?;
    Some(read(&[b"del", rest].concat(), warns))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn requests_are_commands() {
        let put = read(b"put 'a b' \"c\\n\" --lease=10", true).unwrap();
        let expected = api::etcdserverpb::PutRequest {
            key: "a b".into(),
            value: "c\n".into(),
            lease: 16,
            ..Default::default()
        };
        assert_eq!(put, kv::put_op(expected));
        for line in ["watch a", "get --endpoints=x a", "get --help a"] {
            let failure = read(line.as_bytes(), true).unwrap_err();
            let message = format!("invalid txn request: {line}");
            assert_eq!(failure, Failure::new(Code::InvalidInput, message));
        }
        assert_eq!(read(b"get", true).unwrap_err().code, 3);
    }

    #[test]
    fn a_put_takes_no_value_from_the_input_of_the_transaction() {
        for line in ["put k", "put k '", "put --lease=1 k"] {
            let failure = read(line.as_bytes(), true).unwrap_err();
            assert_eq!(failure.code, Code::BadArgs as u8, "{line}");
        }
        assert!(read(b"put k --ignore-value", true).is_ok());
    }
}
