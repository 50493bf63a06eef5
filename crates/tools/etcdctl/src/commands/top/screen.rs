//! Lays out a report as text. Its names are already printable.

use std::time::Duration;

use go_text::{duration, size::bytes, time::rfc3339};
use inspect::top::{Rate, Report};

/// The most rows in a list that fills a terminal, and the range of widths of a name.
const ROWS_MAX: usize = 20;
const NAME_WIDTH_MIN: usize = 16;
const NAME_WIDTH_MAX: usize = 60;

/// Renders the report with the longest lists that fit in a terminal, unless `limit` sets their
/// length.
pub(super) fn fitted(
    report: impl Fn(usize) -> Report,
    limit: Option<usize>,
    (columns, rows): (usize, usize),
) -> String {
    let mut text = String::new();
    for limit in limit.map_or(1..=ROWS_MAX, |limit| limit..=limit) {
        let longer = render(&report(limit), columns);
        if longer == text || !text.is_empty() && longer.lines().count() >= rows {
            break;
        }
        text = longer;
    }
    let lines = text.lines().take(rows.saturating_sub(1));
    lines.map(|line| line.chars().take(columns).chain(['\n']).collect::<String>()).collect()
}

/// Renders a report, and shortens names so that lines have at most `width` characters if possible.
pub(super) fn render(report: &Report, width: usize) -> String {
    let mut out = summary(report);
    let refusals = report.refusals.iter().map(|it| {
        let ago = duration::format(Duration::from_secs(it.age_ms / 1000)) + " ago";
        vec![it.client.clone(), it.limit.clone(), it.member.clone(), it.count.to_string(), ago]
    });
    section(
        &mut out,
        row(["REFUSED CLIENT", "LIMIT", "MEMBER", "COUNT", "LAST"]),
        refusals,
        3,
        width,
    );

    let lists =
        [("CLIENT", &report.clients), ("PREFIX", &report.prefixes), ("METHOD", &report.methods)];
    // The three lists share their columns.
    let mut loads = Vec::new();
    for (title, rates) in lists.into_iter().filter(|(_, rates)| !rates.is_empty()) {
        loads.push(Vec::new());
        loads.push(row([title, "REQ/S", "BYTES/S", "COST", "ERR/S", "WATCHERS", "LEASES"]));
        loads.extend(rates.iter().map(|rate| load(rate, &report.total)));
    }
    table(&mut out, &loads, 1, width);

    let title = if report.sizes_counting { "PREFIX (still counting)" } else { "PREFIX" };
    let total = report.sizes.iter().map(|size| size.bytes as f64).sum();
    let sizes = report.sizes.iter().map(|size| {
        let growth = size.growth_bytes_per_second.map_or("-".to_owned(), |rate| {
            format!("{}{}", if rate < 0.0 { '-' } else { '+' }, bytes((rate.abs() * 60.0) as u64))
        });
        let name = if size.others { "(others)".to_owned() } else { prefix(&size.prefix) };
        vec![
            name,
            bytes(size.bytes),
            share(size.bytes as f64, total),
            size.versions.to_string(),
            growth,
        ]
    });
    section(&mut out, row([title, "SIZE", "SHARE", "VERSIONS", "GROWTH/MIN"]), sizes, 1, width);

    let quotas = report.quotas.iter().map(|quota| {
        let (limit, used) = match quota.percent() {
            Some(percent) => (bytes(quota.limit), format!("{percent}%")),
            None => ("-".to_owned(), "-".to_owned()),
        };
        vec![quota.prefix.clone(), bytes(quota.bytes), limit, used, quota.state().to_owned()]
    });
    section(&mut out, row(["QUOTA", "SIZE", "LIMIT", "USED", "STATE"]), quotas, 1, width);

    let slow = report.slow.iter().map(|it| {
        let at = rfc3339((it.unix_ms / 1000) as i64, None).unwrap_or_default();
        let took = duration::format(Duration::from_millis(it.took_ms as u64));
        let what = format!("{} {}", it.method, it.key);
        vec![what, it.client.clone(), it.member.clone(), took, it.code.to_owned(), at]
    });
    let titles = row(["SLOW REQUEST", "CLIENT", "MEMBER", "TOOK", "CODE", "FINISHED"]);
    section(&mut out, titles, slow, 3, width);
    out
}

fn summary(report: &Report) -> String {
    let (up, absent): (Vec<_>, Vec<_>) = report.members.iter().partition(|it| it.state == "ok");
    let Rate { requests_per_second, bytes_per_second, watchers, leases, .. } = report.total;
    let mut out = format!(
        "{} of {} members, last {:.0}s: {} requests/s, {}/s, {watchers} watchers, {leases} leases\n",
        up.len(),
        report.members.len(),
        up.iter().map(|member| member.window_seconds).fold(0.0, f64::max),
        number(requests_per_second),
        bytes(bytes_per_second as u64),
    );
    if up.len() > 1 {
        let each = up.iter().map(|it| format!("{} {}", it.name, number(it.requests_per_second)));
        out += &format!("Requests/s by member: {}\n", each.collect::<Vec<_>>().join(", "));
    }
    for member in absent {
        let names = [&member.name, &member.endpoint, &member.id];
        let name = names.into_iter().find(|name| !name.is_empty()).cloned().unwrap_or_default();
        out += &format!("{name} is not included ({}): {}\n", member.state, member.error);
    }
    for difference in &report.quota_differences {
        out += &format!("{difference}\n");
    }
    out
}

fn load(rate: &Rate, total: &Rate) -> Vec<String> {
    vec![
        prefix(&rate.name),
        number(rate.requests_per_second),
        bytes(rate.bytes_per_second as u64),
        share(rate.cost_ms_per_second, total.cost_ms_per_second),
        number(rate.errors_per_second),
        rate.watchers.to_string(),
        rate.leases.to_string(),
    ]
}

fn prefix(name: &str) -> String {
    if name.is_empty() { "(no prefix)" } else { name }.to_owned()
}

fn number(rate: f64) -> String {
    if rate > 0.0 && rate < 10.0 { format!("{rate:.1}") } else { format!("{rate:.0}") }
}

fn share(part: f64, total: f64) -> String {
    format!("{:.0}%", if total > 0.0 { part * 100.0 / total } else { 0.0 })
}

fn row<const N: usize>(cells: [&str; N]) -> Vec<String> {
    cells.map(str::to_owned).into()
}

/// Appends a table with titles, unless it has no rows.
fn section(
    out: &mut String,
    titles: Vec<String>,
    rows: impl Iterator<Item = Vec<String>>,
    names: usize,
    width: usize,
) {
    let rows: Vec<_> = [Vec::new(), titles].into_iter().chain(rows).collect();
    if rows.len() > 2 {
        table(out, &rows, names, width);
    }
}

/// Appends rows. The first `names` columns are aligned to the left, and the others to the right.
fn table(out: &mut String, rows: &[Vec<String>], names: usize, width: usize) {
    let columns = rows.iter().map(Vec::len).max().unwrap_or(0);
    let widest = |at: usize| rows.iter().filter_map(|row| Some(row.get(at)?.chars().count())).max();
    let mut widths: Vec<_> =
        (0..columns).map(|at| widest(at).unwrap_or(0).min(NAME_WIDTH_MAX)).collect();
    let rest: usize = widths.iter().skip(1).map(|width| width + 2).sum();
    if let Some(first) = widths.first_mut() {
        *first = (*first).min(width.saturating_sub(rest).max(NAME_WIDTH_MIN));
    }
    for row in rows {
        let cells = row.iter().zip(&widths).enumerate().map(|(at, (cell, &width))| {
            let cell = shortened(cell, width);
            if at < names { format!("{cell:<width$}") } else { format!("{cell:>width$}") }
        });
        *out += &(cells.collect::<Vec<_>>().join("  ") + "\n");
    }
}

/// Replaces the middle of a text that is too long, because keys differ at both ends.
fn shortened(text: &str, width: usize) -> String {
    let length = text.chars().count();
    if length <= width {
        return text.to_owned();
    }
    let head = width / 2;
    let tail = width - width / 2 - 1;
    text.chars().take(head).chain(['…']).chain(text.chars().skip(length - tail)).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_report_fills_the_terminal_and_never_exceeds_it() {
        let report = |limit| {
            let rate = Rate { name: format!("/{}/end/", "é".repeat(90)), ..Rate::default() };
            Report {
                clients: vec![rate.clone(); limit],
                prefixes: vec![rate; limit],
                ..Report::default()
            }
        };
        let text = fitted(report, None, (80, 24));
        assert_eq!(text.lines().count(), 23);
        assert!(text.lines().all(|line| line.chars().count() <= 80), "{text}");
        assert!(
            text.contains("é…é") && text.contains("/end/") && text.contains("LEASES"),
            "{text}"
        );
        assert_eq!(fitted(report, Some(50), (3, 2)), "0 o\n");
    }
}
