//! Splits a command that is written as one text into words, by the rules of Docker Compose.

/// Returns the words of a line. `None`: it ends inside of quotes, or with a backslash.
///
/// No shell reads the line, and the rules differ from those of one: `#` does not begin a comment, a backslash in double
/// quotes escapes any character, and `\n` and `\t` are a line break and a tab. Text in `$(…)` or backticks stays in one
/// word, with these marks.
pub(super) fn split(line: &str) -> Option<Vec<String>> {
    let (mut words, mut word) = (Vec::new(), None::<String>);
    // The character that ends the current quotation.
    let mut closing = None;
    let mut chars = line.chars();
    while let Some(c) = chars.next() {
        if closing.is_none() && [' ', '\t', '\r', '\n'].contains(&c) {
            words.extend(word.take());
            continue;
        }
        let word = word.get_or_insert_default();
        match (closing, c) {
            (None | Some('"' | '`' | ')'), '\\') => word.push(match chars.next()? {
                'n' => '\n',
                't' => '\t',
                other => other,
            }),
            (None, '"' | '\'') => closing = Some(c),
            (Some('"'), '"') | (Some('\''), '\'') => closing = None,
            _ => {
                closing = match (closing, c) {
                    (None, '`') => Some('`'),
                    (None, '(') if word.ends_with('$') => Some(')'),
                    _ => closing.filter(|end| *end != c),
                };
                word.push(c);
            }
        }
    }
    words.extend(word);
    closing.is_none().then_some(words)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn lines_are_split_as_by_docker_compose() {
        for (line, expected) in [
            ("a --password #x7 b", &["a", "--password", "#x7", "b"][..]),
            (" a\t'' \"b 'c\"d\n", &["a", "", "b 'cd"]),
            (r#""a\.b\n" c\ d '\n'"#, &["a.b\n", "c d", "\\n"]),
            ("$(date -u) `id -u`", &["$(date -u)", "`id -u`"]),
            ("a && (b)", &["a", "&&", "(b)"]),
            ("", &[]),
        ] {
            assert_eq!(split(line).unwrap(), expected, "{line}");
        }
        for open in ["it's", "\"a", "a\\", "$(a"] {
            assert_eq!(split(open), None, "{open}");
        }
    }
}
