//! The calls that a coordinator has answered, by its own metrics.

use std::collections::BTreeMap;

/// Returns the number of calls of each method of `quorate.v1`, such as `Log/WatchLog`, from a page of
/// metrics. Each check-in on a stream counts as a call.
#[must_use]
pub fn by_method(page: &str) -> BTreeMap<String, u64> {
    let mut calls = BTreeMap::new();
    let series = page.lines().filter_map(|line| {
        let labels = line.strip_prefix("quorate_calls_total{")?;
        let method = labels.split_once("method=\"/quorate.v1.")?.1.split_once('"')?.0;
        Some((method, line.rsplit_once(' ')?.1.parse::<u64>().ok()?))
    });
    for (method, count) in series {
        *calls.entry(method.to_owned()).or_default() += count;
    }
    calls
}
