//! Options for reading the YAML files of users: Compose files, and definitions of apps and jobs.

use serde_saphyr::Options;

/// Number of values that aliases may add to any file. Each byte of the file allows one more.
const REPEATED_MAX: usize = 1_000_000;

/// Returns the options for parsing a text. Only the nesting and the expansion of aliases are limited: everything else
/// grows with the size of the text, which the caller limits.
pub fn yaml_options(text: &str) -> Options {
    let repeated_max = REPEATED_MAX + text.len();
    serde_saphyr::options! {
        // Otherwise `off` and `no` are false, also where a text is expected.
        strict_booleans: true,
        alias_limits: serde_saphyr::alias_limits! { max_total_replayed_events: repeated_max },
        budget: serde_saphyr::budget! {
            enforce_alias_anchor_ratio: false,
            max_aliases: usize::MAX,
            max_anchors: usize::MAX,
            max_documents: usize::MAX,
            max_events: usize::MAX,
            max_merge_keys: usize::MAX,
            max_nodes: usize::MAX,
            max_recorded_anchor_events: repeated_max,
        },
    }
}

#[cfg(test)]
mod tests {
    use serde::de::IgnoredAny;
    use serde_json::Value;

    use super::*;

    #[test]
    fn long_files_with_many_aliases_and_documents_are_read() {
        let merges = "- &base {a: 1}\n".to_owned() + &"- {<<: *base}\n".repeat(10_001);
        let values = format!("[{}]", "1,".repeat(260_000));
        for (text, count) in [(merges, 1), (values, 1), ("---\na: 1\n".repeat(2_000), 2_000)] {
            let documents: Vec<IgnoredAny> =
                serde_saphyr::from_multiple_with_options(&text, yaml_options(&text)).unwrap();
            assert_eq!(documents.len(), count);
        }
    }

    #[test]
    fn aliases_that_multiply_are_refused() {
        let mut text = "a0: &a0 [[], [], []]\n".to_owned();
        for level in 1..12 {
            let aliases = format!("*a{}, ", level - 1).repeat(9);
            text += &format!("a{level}: &a{level} [{aliases}]\n");
        }
        let read: Result<Vec<Value>, _> =
            serde_saphyr::from_multiple_with_options(&text, yaml_options(&text));
        assert!(read.is_err());
    }
}
