//! Reads settings files, such as `/etc/default/tepui`, as systemd does for `EnvironmentFile=`.
//!
//! systemd ignores lines that it does not understand. Here each of them is reported.

use std::iter::Peekable;
use std::str::Chars;

use libproc::text::NoText;

/// Prefixes of the variables that configure tepui. Others are never reported.
pub const PREFIXES: [&str; 3] = [LIBPROCESS, "MESOS_", "TEPUI_"];
/// Prefix of variables for all programs of Apache Mesos. Agents also set some of them for tasks.
pub const LIBPROCESS: &str = "LIBPROCESS_";
/// Line that makes a shell read the settings of `tepui setup`, too. systemd ignores it, because it has no `=`.
pub const SHELL_INCLUDE: &str =
    "[ ! -e /etc/default/tepui-cluster ] || . /etc/default/tepui-cluster";
/// Characters that have to be escaped between double quotes. Before others a backslash stays.
const ESCAPED: &str = "\"\\`$";

/// A variable of a settings file.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Setting {
    /// Name of the variable.
    pub name: String,
    /// Its value, without quotes.
    pub value: String,
    /// Line on which it begins, from 1.
    pub line: usize,
}

/// The content of a settings file.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Content {
    /// The variables, in the order of the file.
    pub settings: Vec<Setting>,
    /// Lines that systemd ignores, or that are probably mistakes: line number and explanation.
    pub warnings: Vec<(usize, String)>,
    /// Settings that systemd ignores because of the encoding of the file.
    pub unread: Vec<Setting>,
}

/// Byte-order mark of UTF-8, which Notepad and PowerShell write.
const MARK: &[u8] = b"\xEF\xBB\xBF";

/// Decodes and parses a settings file. systemd expects UTF-8 without a byte-order mark.
///
/// # Errors
/// Fails if the file is not text.
pub fn read(bytes: &[u8]) -> Result<Content, NoText> {
    let mut content = parse(&libproc::text::decode(bytes)?);
    let (all, text) = if bytes.starts_with(MARK) {
        let text = "the file begins with a byte-order mark, so systemd ignores this setting: save it as UTF-8 without one";
        (false, text)
    } else if bytes.contains(&0) {
        let text = "the file is UTF-16, so systemd ignores all settings in it: save it as UTF-8";
        (true, text)
    } else {
        return Ok(content);
    };
    let is_unread = |setting: &mut Setting| all || setting.line == 1;
    content.unread = content.settings.extract_if(.., is_unread).collect();
    if let Some(first) = content.unread.first() {
        content.warnings.insert(0, (first.line, text.to_owned()));
    }
    Ok(content)
}

/// Parses the text of a settings file.
pub fn parse(text: &str) -> Content {
    let mut reader = Reader { rest: text.chars().peekable(), line: 1 };
    let mut content = Content::default();
    loop {
        while reader.rest.next_if(|c| c.is_whitespace() && *c != '\n').is_some() {}
        let line = reader.line;
        if reader.rest.clone().take_while(|c| *c != '\n').eq(SHELL_INCLUDE.chars()) {
            reader.skip_comment();
            continue;
        }
        match reader.rest.peek() {
            None => return content,
            Some('\n') => drop(reader.next()),
            Some('#' | ';') => {
                if reader.skip_comment() {
                    let text = "the comment ends with a backslash, so systemd ignores the next line \
                                too: remove the backslash";
                    content.warnings.push((line, text.to_owned()));
                }
            }
            Some(_) => {
                let key = reader.key();
                match key {
                    Ok(name) => {
                        let is_literal = reader.rest.peek() == Some(&'\'');
                        let (value, has_comment) = reader.value();
                        if let Some(part) = unexpanded(&value).filter(|_| !is_literal) {
                            let text = format!("{name} {}", not_expanded(part));
                            content.warnings.push((line, text));
                        }
                        if has_comment {
                            let text = format!(
                                "the comment is part of the value of {name}: put it on a line of \
                                 its own"
                            );
                            content.warnings.push((line, text));
                        }
                        content.settings.push(Setting { name, value, line });
                    }
                    Err(text) => content.warnings.push((line, text)),
                }
            }
        }
    }
}

/// Returns the part of a value that a shell would replace, such as `$(hostname)`, `$HOME` or `~/`. Settings files and
/// containers pass it on as it is.
pub fn unexpanded(value: &str) -> Option<&str> {
    let is_home = |part: &&str| *part == "~" || part.starts_with("~/");
    if let Some(home) = value.split([',', ':', '=']).find(is_home) {
        return Some(home);
    }
    let marks = value.match_indices(['$', '`']);
    marks.map(|(at, _)| &value[at..]).find_map(|rest| {
        // Passwords contain `$` and other letters, too.
        let is_name = |c: char| c.is_ascii_uppercase() || c == '_';
        let end = match rest.as_bytes() {
            [b'`', ..] => rest[1..].find('`')? + 2,
            [b'$', b'(', ..] => rest.find(')')? + 1,
            [b'$', b'{', ..] => rest.find('}')? + 1,
            [b'$', first, ..] if is_name(char::from(*first)) => {
                let end = rest[1..].find(|c: char| !is_name(c) && !c.is_ascii_digit());
                end.map_or(rest.len(), |end| end + 1)
            }
            _ => return None,
        };
        Some(&rest[..end])
    })
}

/// Explains what happens to an [unexpanded](unexpanded) part.
pub fn not_expanded(part: &str) -> String {
    format!("contains `{part}` as text, because only shells replace it: write the value itself")
}

/// Returns the name that a line begins with, for messages. Other text may be a part of a secret, such as a password in
/// the credentials of registries.
fn shown(line: &str) -> String {
    let name = line.trim();
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
    let is_ours = |prefix: &&str| {
        let start = name.get(..prefix.len() - 1); // without the underscore
        start.is_some_and(|start| prefix.starts_with(&start.to_ascii_uppercase()))
    };
    match name.chars().all(is_plain) && PREFIXES.iter().any(is_ours) {
        true => format!("`{name}`"),
        false => "the text before `=`".to_owned(),
    }
}

struct Reader<'a> {
    rest: Peekable<Chars<'a>>,
    line: usize,
}

impl Reader<'_> {
    fn next(&mut self) -> Option<char> {
        let next = self.rest.next();
        self.line += usize::from(next == Some('\n'));
        next
    }

    /// Skips a comment. Returns true if it continues on the next line.
    fn skip_comment(&mut self) -> bool {
        let mut continued = false;
        while let Some(c) = self.next() {
            match c {
                '\n' => break,
                '\\' => continued |= self.next() == Some('\n'),
                _ => {}
            }
        }
        continued
    }

    /// Reads a name and its `=`, or a line that systemd ignores.
    fn key(&mut self) -> Result<String, String> {
        let mut key = String::new();
        loop {
            match self.next() {
                Some('=') => break,
                None | Some('\n') => {
                    let line = shown(&key);
                    return Err(format!("{line} is ignored: expected NAME=VALUE"));
                }
                Some(c) => key.push(c),
            }
        }
        let key = key.trim_end();
        let is_first = |c: char| c.is_ascii_alphabetic() || c == '_';
        let is_name =
            key.starts_with(is_first) && key.chars().all(|c| is_first(c) || c.is_ascii_digit());
        if is_name {
            return Ok(key.to_owned());
        }
        self.value();
        Err(match key.strip_prefix("export ") {
            Some(name) => {
                let name = shown(name);
                format!(
                    "systemd ignores lines that begin with `export`: begin this one with {name}"
                )
            }
            None => format!("{} is not the name of a variable: expected NAME=VALUE", shown(key)),
        })
    }

    /// Reads a value and the end of its last line. Also returns whether the value ends with what was
    /// probably meant as a comment.
    fn value(&mut self) -> (String, bool) {
        let mut value = String::new();
        while let Some(c) = self.next() {
            match c {
                '\n' => break,
                '\'' => {
                    while let Some(c) = self.next().filter(|c| *c != '\'') {
                        value.push(c);
                    }
                }
                '"' => self.quoted(&mut value),
                c if c.is_whitespace() => {}
                c => {
                    let start = value.len();
                    self.plain(c, &mut value);
                    let plain = &value[start..];
                    let has_comment = plain.contains(" #") || plain.contains("\t#");
                    return (value, has_comment);
                }
            }
        }
        (value, false)
    }

    /// Reads the rest of a value between double quotes.
    fn quoted(&mut self, value: &mut String) {
        while let Some(c) = self.next() {
            match c {
                '"' => return,
                '\\' => match self.next() {
                    Some('\n') | None => {}
                    Some(c) if ESCAPED.contains(c) => value.push(c),
                    Some(c) => value.extend(['\\', c]),
                },
                c => value.push(c),
            }
        }
    }

    /// Reads the rest of a line outside quotes, whose first character is `c`.
    fn plain(&mut self, c: char, value: &mut String) {
        let mut next = Some(c);
        // Length of the value without the spaces at its end.
        let mut length = value.len();
        while let Some(c) = next.filter(|c| *c != '\n') {
            if c == '\\' {
                value.extend(self.next().filter(|c| *c != '\n'));
                length = value.len();
            } else {
                value.push(c);
                if !c.is_whitespace() {
                    length = value.len();
                }
            }
            next = self.next();
        }
        value.truncate(length);
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[track_caller]
    fn is(text: &str, expected: &[(&str, &str, usize)]) {
        let content = parse(text);
        let settings = content.settings.iter();
        let settings: Vec<_> =
            settings.map(|setting| (&*setting.name, &*setting.value, setting.line)).collect();
        assert_eq!(settings, expected, "{text}");
        assert_eq!(content.warnings, [], "{text}");
    }

    #[test]
    fn values_equal_those_of_systemd() {
        is("A=1\n\n# B=2\n; C=3\n  D = 4  \n", &[("A", "1", 1), ("D", "4", 5)]);
        is("A=", &[("A", "", 1)]);
        is("A='b # \\c'\nB=\"d\\\"\\$\\e\"", &[("A", "b # \\c", 1), ("B", "d\"$\\e", 2)]);
        is("A=b\\\nc\nD='e\nf'\nG=1", &[("A", "bc", 1), ("D", "e\nf", 3), ("G", "1", 5)]);
        is("A=cpus:4;mem:8192;ports:[1-2]", &[("A", "cpus:4;mem:8192;ports:[1-2]", 1)]);
        is("A='b' 'c'd", &[("A", "bcd", 1)]);
        is("A=b 'x'", &[("A", "b 'x'", 1)]);
        is("A='$HOME' x", &[("A", "$HOMEx", 1)]);
    }

    #[test]
    fn values_for_a_shell_are_explained() {
        for (value, part) in [
            ("$(hostname)", Some("$(hostname)")),
            ("n1.$DOMAIN:5051", Some("$DOMAIN")),
            ("${HOME}/tepui", Some("${HOME}")),
            ("rack:`cat /etc/rack`;zone:a", Some("`cat /etc/rack`")),
            ("~/tepui", Some("~/tepui")),
            ("new.key,~/old.key", Some("~/old.key")),
            ("http://n1/~alice/", None),
            ("hostname:LIKE:db.*$", None),
            ("5$ (each)", None),
            ("pa$word", None),
        ] {
            assert_eq!(unexpanded(value), part, "{value}");
            let warned = parse(&format!("A={value}")).warnings;
            assert_eq!(warned.len(), usize::from(part.is_some()), "{warned:?}");
        }
        assert_eq!(parse("A='$HOME'").warnings, []);
    }

    #[test]
    fn settings_are_lost_as_in_systemd() {
        let text = "TEPUI_SECRET_FILE=/key\r\nMESOS_PORT=5050\r\n";
        let wide = |unit: fn(u16) -> [u8; 2], mark: &str| -> Vec<u8> {
            let units = [mark, text].concat();
            units.encode_utf16().flat_map(unit).collect()
        };
        for (bytes, kept, warned) in [
            (text.into(), 2, ""),
            ([MARK, text.as_bytes()].concat(), 1, "byte-order mark"),
            ([MARK, b"# ours\n", text.as_bytes()].concat(), 2, ""),
            (wide(u16::to_le_bytes, "\u{feff}"), 0, "UTF-16"),
            (wide(u16::to_be_bytes, "\u{feff}"), 0, "UTF-16"),
            (wide(u16::to_le_bytes, ""), 0, "UTF-16"),
        ] {
            let content = read(&bytes).unwrap();
            assert_eq!(content.settings.len(), kept, "{bytes:?}");
            assert_eq!(content.unread.len(), 2 - kept);
            let text = content.warnings.first().map_or("", |(_, text)| text.as_str());
            assert!(text.contains(warned) && text.is_empty() == warned.is_empty());
        }
    }

    #[test]
    fn warnings_contain_no_secrets() {
        for text in [
            "hunter2",
            "hunter-2: hunter2==",
            "A={\n\"auth\": \"hunter2=\"}",
            "export A=hunter2",
            "TEPUI_X: hunter2",
        ] {
            let warnings = parse(text).warnings;
            assert!(!warnings.is_empty() && !format!("{warnings:?}").contains("hunter2"));
        }
    }

    #[test]
    fn lines_without_effect_are_explained() {
        for (text, line, word) in [
            ("A=1\nexport MESOS_IP=2", 2, "with `MESOS_IP`"),
            ("MESOS_IP", 1, "NAME=VALUE"),
            ("MESOS-IP=1", 1, "`MESOS-IP`"),
            ("\nA=10.0.0.1 # ours", 2, "line of its own"),
            ("# old: \\\nA=1", 1, "backslash"),
        ] {
            let warnings = parse(text).warnings;
            assert_eq!(warnings.len(), 1, "{text}: {warnings:?}");
            assert_eq!(warnings[0].0, line, "{text}");
            assert!(warnings[0].1.contains(word), "{warnings:?}");
        }
    }
}
