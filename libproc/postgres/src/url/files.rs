//! The formats of libpq's password file and service file.

use super::keywords::Keyword;

/// Returns the password of the first line that matches a host, a port, a database and a user.
pub(crate) fn password_in(file: &str, wanted: [&str; 4]) -> Option<String> {
    file.lines().filter(|line| !line.starts_with('#')).find_map(|line| {
        let mut chars = wanted.into_iter().try_fold(line, after_field)?.chars();
        let mut password = String::new();
        while let Some(c) = chars.next().filter(|c| *c != ':') {
            password.push(if c == '\\' { chars.next().unwrap_or(c) } else { c });
        }
        Some(password)
    })
}

/// Returns the rest of a line if its first field matches. The colons of an IPv6 address need no escape.
fn after_field<'a>(line: &'a str, wanted: &str) -> Option<&'a str> {
    line.strip_prefix("*:").or_else(|| {
        let rest = wanted
            .chars()
            .try_fold(line, |rest, c| rest.strip_prefix('\\').unwrap_or(rest).strip_prefix(c));
        rest?.strip_prefix(':')
    })
}

/// The keywords and values of a service.
type Service<'a> = Vec<(&'static str, &'a str)>;

/// Returns the settings of a service, or the number of an invalid line. `None`: the file does not define it.
pub(super) fn service_in<'a>(file: &'a str, name: &str) -> Option<Result<Service<'a>, usize>> {
    let (mut lines, heading) = (file.lines().map(str::trim).zip(1_usize..), format!("[{name}]"));
    lines.find(|(line, _)| line.starts_with(&heading))?;
    let settings = lines
        .take_while(|(line, _)| !line.starts_with('['))
        .filter(|(line, _)| !line.is_empty() && !line.starts_with('#'))
        .map(|(line, number)| {
            let (name, value) = line.split_once('=').ok_or(number)?;
            let keyword = Keyword::find(name).filter(|_| name != "service").ok_or(number)?;
            Ok((keyword.0, value))
        });
    Some(settings.collect())
}
