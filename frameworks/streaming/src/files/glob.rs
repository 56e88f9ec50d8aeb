//! Path patterns of Hadoop: `*`, `?`, `[a-c]`, `[^a]`, `{a,b}`.

use regex::Regex;

use super::{FileError, Location};

/// Returns the files and directories that match a path or a pattern, sorted by name. A plain path
/// is returned without checking that it exists; a pattern without matches returns an empty list.
pub(crate) fn expand(location: Location) -> Result<Vec<Location>, FileError> {
    if !is_pattern(&location.uri.path) {
        return Ok(vec![location]);
    }
    let path = location.uri.path.clone();
    let root = if path.starts_with('/') { "/" } else { "" };
    let mut found = vec![location.at(location.uri.with_path(root))];
    for part in parts(&path) {
        let mut next = Vec::new();
        for directory in found {
            if !is_pattern(part) {
                let child = directory.child(part);
                next.extend(child.find()?.map(|_| child));
                continue;
            }
            let pattern = pattern(part).ok_or_else(|| {
                FileError::Refused(format!(
                    "`{part}` is not a valid pattern: check its brackets and braces"
                ))
            })?;
            let list = match directory.list() {
                Err(FileError::Missing | FileError::NotDirectory) => continue,
                list => list?,
            };
            let matching = list.into_iter().filter(|(_, status)| pattern.is_match(&status.name));
            next.extend(matching.map(|(location, _)| location));
        }
        found = next;
    }
    Ok(found)
}

fn is_pattern(path: &str) -> bool {
    path.contains(['*', '?', '[', '{', '\\'])
}

/// Splits a pattern at slashes, except for slashes within braces.
fn parts(path: &str) -> impl Iterator<Item = &str> {
    let mut depth = 0_i32;
    let parts = path.split(move |c: char| {
        depth += i32::from(c == '{') - i32::from(c == '}');
        c == '/' && depth <= 0
    });
    parts.filter(|part| !part.is_empty())
}

/// Compiles the pattern of one path component. Returns `None` if it is invalid.
fn pattern(part: &str) -> Option<Regex> {
    let mut expression = String::from("^(?s:");
    let (mut chars, mut depth) = (part.chars(), 0_u32);
    while let Some(c) = chars.next() {
        match c {
            '*' => expression.push_str(".*"),
            '?' => expression.push('.'),
            '{' => {
                depth += 1;
                expression.push_str("(?:");
            }
            '}' if depth > 0 => {
                depth -= 1;
                expression.push(')');
            }
            ',' if depth > 0 => expression.push('|'),
            '[' => {
                let set: String = chars.by_ref().take_while(|c| *c != ']').collect();
                let (not, set) = match set.strip_prefix(['^', '!']) {
                    Some(set) => ("^", set.to_owned()),
                    None => ("", set),
                };
                let set = set.replace('\\', r"\\").replace('[', r"\[").replace('&', r"\&");
                expression.push_str(&format!("[{not}{set}]"));
            }
            '\\' => expression.push_str(&regex::escape(&chars.next()?.to_string())),
            c => expression.push_str(&regex::escape(&c.to_string())),
        }
    }
    expression.push_str(")$");
    Regex::new(&expression).ok()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::files::{Conf, Sites};

    #[test]
    fn patterns_match_whole_names() {
        for (part, matching, other) in [
            ("part-*", "part-00000", "a-part-0"),
            ("a?c", "abc", "ac"),
            ("[a-c]x", "bx", "dx"),
            ("[^a-c]x", "dx", "bx"),
            ("{a,b.c}", "b.c", "bxc"),
            (r"a\*", "a*", "ab"),
        ] {
            let pattern = pattern(part).unwrap();
            assert!(pattern.is_match(matching), "{part} {matching}");
            assert!(!pattern.is_match(other), "{part} {other}");
        }
        assert!(pattern("{a").is_none());
    }

    #[test]
    fn patterns_match_existing_files_in_all_directories() {
        let directory = tempfile::tempdir().unwrap();
        for name in ["a/1.txt", "b/2.txt", "b/3.gz"] {
            let path = directory.path().join(name);
            std::fs::create_dir_all(path.parent().unwrap()).unwrap();
            std::fs::write(path, "x").unwrap();
        }
        let sites = Sites::new(Conf::default());
        let find = |pattern: &str| {
            let root = directory.path().display().to_string();
            let found = expand(sites.locate(&format!("{root}/{pattern}")).unwrap()).unwrap();
            let names = found.iter().map(|location| location.uri.path[root.len()..].to_owned());
            names.collect::<Vec<_>>()
        };
        assert_eq!(find("*/*.txt"), ["/a/1.txt", "/b/2.txt"]);
        assert_eq!(find("{a,b}/[23]*"), ["/b/2.txt", "/b/3.gz"]);
        assert_eq!(find("c/*"), [""; 0]);
        assert_eq!(find("c/plain"), ["/c/plain"]);
    }
}
