//! Removes from etcdctl's output whatever varies between two runs, so that they can be compared.

/// Normalises a line for the comparison of two servers. It masks IDs, ports, versions, sizes,
/// indexes and times, and the known differences between etcd 3.7 and 3.5.
pub(super) fn for_servers(line: &str) -> String {
    // Drop the lines of a status that have the version, sizes, term and indexes.
    let status = ["dbSize", "raftIndex", "raftTerm", "raft_term", "storageVersion", "Version"];
    if status.iter().any(|name| line.trim_start().trim_start_matches('"').starts_with(name)) {
        return String::new();
    }
    let line = &without_value(&without_value(&without_padding(line), "ts"), "target");
    let sized = |part: &str| part.ends_with(" kB") || part.ends_with(" MB");
    let parts: Vec<_> = line.split(", ").map(|p| if sized(p) { "SIZE" } else { p }).collect();
    let line = &parts.join(", ");
    // Fields that are new in 3.7, such as hash_revision, need no masking: the old etcdctl omits
    // them.
    let mut out = String::new();
    let mut token = String::new();
    for c in line.chars().chain(['\n']) {
        if c.is_ascii_alphanumeric() || c == '.' || c == 'µ' {
            token.push(c);
            continue;
        }
        out.push_str(&normalise_token(&token));
        token.clear();
        if c != '\n' {
            out.push(c);
        }
    }
    out
}

/// Normalises a line for the comparison of two tools. It masks IDs, ports, times, sizes and Raft
/// indexes, and reduces a log line to its level and message.
pub(super) fn for_tools(line: &str) -> String {
    if let Some(log) = log_line(line) {
        return log;
    }
    if let Some(members) = line.strip_prefix("ETCD_INITIAL_CLUSTER=\"") {
        // The members are listed in the order of their random IDs.
        let mut members: Vec<_> = members.trim_end_matches('"').split(',').collect();
        members.sort_unstable();
        return normalise_tokens(&format!("ETCD_INITIAL_CLUSTER={}", members.join(",")));
    }
    normalise_tokens(line)
}

fn normalise_tokens(line: &str) -> String {
    let line = without_value(&without_padding(line), "expiration");
    let mut out = String::new();
    let mut token = String::new();
    let mut name = String::new();
    for c in line.chars().chain(['\n']) {
        if c.is_ascii_alphanumeric() || ".µ".contains(c) {
            token.push(c);
            continue;
        }
        let number = !token.is_empty() && token.bytes().all(|byte| byte.is_ascii_digit());
        match number && VARYING.contains(&name.to_lowercase().as_str()) {
            true => out.push('N'),
            // Versions are kept, because some commands exist to print them.
            false if token.matches('.').count() == 2 => out.push_str(&token),
            false => out.push_str(&normalise_token(&token)),
        }
        if token.chars().any(char::is_alphabetic) {
            name.clone_from(&token);
        }
        token.clear();
        if c != '\n' {
            out.push(c);
        }
    }
    sizes(&out)
}

/// The fields whose values vary from member to member.
const VARYING: [&str; 4] = ["dbsize", "dbsizeinuse", "raftindex", "raftappliedindex"];

/// Replaces sizes such as `20 kB` with `SIZE`.
fn sizes(line: &str) -> String {
    let parts = line.split_inclusive([',', '│', ' ']);
    let mut out: Vec<String> = Vec::new();
    for part in parts {
        let unit = part.trim_end_matches([',', '│', ' ']);
        match out.last_mut() {
            Some(last) if ["kB", "MB"].contains(&unit) => {
                *last = format!("SIZE{}", &part[unit.len()..]);
            }
            _ => out.push(part.to_owned()),
        }
    }
    out.concat()
}

/// Reduces a JSON log line to the fields that identify its event.
fn log_line(line: &str) -> Option<String> {
    let json: serde_json::Value = serde_json::from_str(line).ok()?;
    json.get("ts")?;
    let fields = ["level", "msg", "error", "environment-variable"];
    let texts = fields.iter().filter_map(|name| json.get(*name)).filter_map(|value| value.as_str());
    Some(format!("LOG {}", texts.collect::<Vec<_>>().join(" ")))
}

/// Removes the padding from a table row, because column widths depend on the longest ID.
fn without_padding(line: &str) -> String {
    if !line.starts_with(['+', '|', '┌', '│', '├', '└']) {
        return line.to_owned();
    }
    let mut out = String::new();
    for c in line.chars() {
        if !([' ', '-', '─'].contains(&c) && out.ends_with(c)) {
            out.push(c);
        }
    }
    out
}

/// Empties the string value of every JSON field called `name`.
fn without_value(line: &str, name: &str) -> String {
    let member = format!("\"{name}\":\"");
    let mut parts = line.split(&member);
    let mut out = parts.next().unwrap_or_default().to_owned();
    for part in parts {
        out.push_str(&member);
        out.push_str(&part[part.find('"').unwrap_or(0)..]);
    }
    out
}

/// Replaces an ID, a port, a duration or a version with a placeholder.
fn normalise_token(token: &str) -> String {
    let digits = token.bytes().filter(u8::is_ascii_digit).count();
    let hex = token.bytes().all(|byte| byte.is_ascii_hexdigit());
    let decimal = digits == token.len();
    if token.starts_with("0x")
        || (hex && (13..=16).contains(&token.len()) && digits > 0)
        || (decimal && digits >= 16)
    {
        return "ID".to_owned();
    }
    if decimal && digits == 5 {
        return "PORT".to_owned();
    }
    let numeric = token.trim_end_matches(char::is_alphabetic);
    let unit = &token[numeric.len()..];
    let number = numeric.bytes().all(|byte| byte.is_ascii_digit() || byte == b'.');
    let short = ["ms", "µs"].contains(&unit) || (unit == "s" && numeric.contains('.'));
    if number && !numeric.is_empty() && short {
        return "TIME".to_owned();
    }
    if token.starts_with("3.") && token.split('.').count() == 3 {
        return "VERSION".to_owned();
    }
    token.to_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn times_ids_and_ports_are_masked() {
        for (line, expected) in [
            ("took = 976.514µs", "took = TIME"),
            ("took = 4.1ms", "took = TIME"),
            ("took = 12ms", "took = TIME"),
            ("TTL(100s)", "TTL(100s)"),
            (
                "127.0.0.1:45249, 82039f3eee02bfb3, 3.7.1, 49 kB, true",
                "127.0.0.1:PORT, ID, VERSION, SIZE, true",
            ),
            ("revision 12", "revision 12"),
        ] {
            assert_eq!(for_servers(line), expected);
        }
    }

    #[test]
    fn sizes_indexes_and_log_fields_are_masked() {
        for (line, expected) in [
            ("\"dbSize\":20480,\"revision\":7", "\"dbSize\":N,\"revision\":7"),
            ("\"RaftIndex\" : 12", "\"RaftIndex\" : N"),
            ("e, 82039f3eee02bfb3, 3.7.1, 20 kB, 1.2 MB, true", "e, ID, 3.7.1, SIZE, SIZE, true"),
            ("│ 127.0.0.1:45249 │  20 kB │", "│ 127.0.0.1:PORT │ SIZE │"),
            (
                "{\"level\":\"warn\",\"ts\":\"x\",\"caller\":\"y\",\"msg\":\"m\",\"error\":\"e\"}",
                "LOG warn m e",
            ),
            ("{\"header\":{}}", "{\"header\":{}}"),
        ] {
            assert_eq!(for_tools(line), expected);
        }
    }
}
