//! Commands that show files: `-ls`, `-du`, `-stat`, `-test`.

use std::cmp::Reverse;
use std::io::Write;

use jiff::Timestamp;
use jiff::tz::TimeZone;

use super::{At as _, Command, Done, Failure};
use crate::files::{Location, Status, expand};

impl Command<'_> {
    pub(super) fn list(&self, output: &mut dyn Write) -> Done<bool> {
        self.knows(&["C", "d", "h", "R", "r", "S", "t"])?;
        let home = Command {
            name: self.name,
            flags: self.flags.clone(),
            paths: vec!["."],
            sites: self.sites,
        };
        let command = if self.paths.is_empty() { &home } else { self };
        command.each(|location| {
            let status = location.status().at(&location.uri)?;
            if !status.is_directory || self.has("d") {
                return self.lines(&[(location, status)], output);
            }
            self.directory(&location, output)
        })
    }

    fn directory(&self, location: &Location, output: &mut dyn Write) -> Done {
        let mut list = location.list().at(&location.uri)?;
        if self.has("t") {
            list.sort_by_key(|(_, status)| Reverse(status.modified_ms));
        } else if self.has("S") {
            list.sort_by_key(|(_, status)| Reverse(status.length));
        }
        if self.has("r") {
            list.reverse();
        }
        if !self.has("R") {
            if !list.is_empty() && !self.has("C") {
                writeln!(output, "Found {} items", list.len())?;
            }
            return self.lines(&list, output);
        }
        for entry in list {
            let directory = entry.1.is_directory.then(|| entry.0.clone());
            self.lines(&[entry], output)?;
            if let Some(directory) = directory {
                self.directory(&directory, output)?;
            }
        }
        Ok(())
    }

    /// Prints one line for each file, in aligned columns.
    fn lines(&self, list: &[(Location, Status)], output: &mut dyn Write) -> Done {
        let width =
            |of: fn(&Status) -> usize| list.iter().map(|(_, status)| of(status)).max().unwrap_or(0);
        let owner = width(|status| status.owner.chars().count());
        let group = width(|status| status.group.chars().count());
        for (location, status) in list {
            if self.has("C") {
                writeln!(output, "{}", location.uri)?;
                continue;
            }
            let copies = match status.is_directory {
                true => "-".to_owned(),
                false => status.replication.to_string(),
            };
            writeln!(
                output,
                "{} {copies:>3} {:owner$} {:group$} {:>10} {} {}",
                permissions(status),
                status.owner,
                status.group,
                self.size(status.length),
                time(status.modified_ms, "%Y-%m-%d %H:%M"),
                location.uri,
            )?;
        }
        Ok(())
    }

    fn size(&self, bytes: u64) -> String {
        let units = ["", " K", " M", " G", " T", " P"];
        let power = match self.has("h") {
            true => (bytes.max(1).ilog2() / 10).min(5),
            false => 0,
        };
        let unit = units[power as usize];
        match power {
            0 => bytes.to_string(),
            power => format!("{:.1}{unit}", bytes as f64 / 1024_f64.powi(power as i32)),
        }
    }

    pub(super) fn usage(&self, output: &mut dyn Write) -> Done<bool> {
        self.knows(&["h", "s"])?;
        self.each(|location| {
            let status = location.status().at(&location.uri)?;
            let entries = match status.is_directory && !self.has("s") {
                true => location.list().at(&location.uri)?,
                false => vec![(location, status)],
            };
            for (location, status) in entries {
                let (bytes, stored) = total(&location, &status)?;
                let (bytes, stored) = (self.size(bytes), self.size(stored));
                writeln!(output, "{bytes}  {stored}  {}", location.uri)?;
            }
            Ok(())
        })
    }

    pub(super) fn stat(&self, output: &mut dyn Write) -> Done<bool> {
        self.knows(&[])?;
        self.needs(1)?;
        let (format, paths) = match self.paths[0].contains('%') {
            true => (self.paths[0], &self.paths[1..]),
            false => ("%y", &self.paths[..]),
        };
        let command =
            Command { name: self.name, flags: vec![], paths: paths.to_vec(), sites: self.sites };
        command.each(|location| {
            let status = location.status().at(&location.uri)?;
            writeln!(output, "{}", formatted(format, &status))?;
            Ok(())
        })
    }

    pub(super) fn test(&self) -> Done<bool> {
        self.knows(&["d", "e", "f", "s", "z"])?;
        let ([flag], [path]) = (&self.flags[..], &self.paths[..]) else {
            return Err(Failure::Usage(
                "use one of -d, -e, -f, -s and -z, and one path".to_owned(),
            ));
        };
        let locations = expand(self.locate(path)?).at(path)?;
        let Some(location) = locations.first() else {
            return Ok(false);
        };
        let Some(status) = location.find().at(path)? else {
            return Ok(false);
        };
        Ok(match *flag {
            "d" => status.is_directory,
            "f" => !status.is_directory,
            "s" => status.is_directory || status.length > 0,
            "z" => !status.is_directory && status.length == 0,
            _ => true,
        })
    }
}

/// Returns the size of a file or directory, and its size including replicas. Both in bytes.
fn total(location: &Location, status: &Status) -> Done<(u64, u64)> {
    if !status.is_directory {
        return Ok((status.length, status.length * u64::from(status.replication)));
    }
    let mut sum = (0, 0);
    for (location, status) in location.list().at(&location.uri)? {
        let (bytes, stored) = total(&location, &status)?;
        sum = (sum.0 + bytes, sum.1 + stored);
    }
    Ok(sum)
}

/// Formats permissions like `ls`: `drwxr-xr-x`.
fn permissions(status: &Status) -> String {
    let bit = |index: u32, letter: char| match (status.mode >> (8 - index)) & 1 {
        1 => letter,
        _ => '-',
    };
    let mut text = String::from(if status.is_directory { "d" } else { "-" });
    text.extend("rwxrwxrwx".chars().zip(0..).map(|(letter, index)| bit(index, letter)));
    if status.mode & 0o1000 != 0 {
        let last = text.pop();
        text.push(if last == Some('x') { 't' } else { 'T' });
    }
    text
}

/// Formats a time in milliseconds since 1970, in the time zone of the machine.
pub(crate) fn time(ms: i64, format: &str) -> String {
    let moment = Timestamp::from_millisecond(ms).unwrap_or_default();
    moment.to_zoned_datetime(TimeZone::system()).strftime(format).to_string()
}

fn formatted(format: &str, status: &Status) -> String {
    let mut text = String::new();
    let mut chars = format.chars();
    while let Some(c) = chars.next() {
        if c != '%' {
            text.push(c);
            continue;
        }
        let kind = if status.is_directory { "directory" } else { "regular file" };
        let moment = Timestamp::from_millisecond(status.modified_ms).unwrap_or_default();
        match chars.next() {
            Some('a') => text.push_str(&format!("{:o}", status.mode)),
            Some('A') => text.push_str(&permissions(status)[1..]),
            Some('b') => text.push_str(&status.length.to_string()),
            Some('F') => text.push_str(kind),
            Some('g') => text.push_str(&status.group),
            Some('n') => text.push_str(&status.name),
            Some('o') => text.push_str(&status.block_size.to_string()),
            Some('r') => text.push_str(&status.replication.to_string()),
            Some('u') => text.push_str(&status.owner),
            Some('y') => text.push_str(&moment.strftime("%Y-%m-%d %H:%M:%S").to_string()),
            Some('Y') => text.push_str(&status.modified_ms.to_string()),
            Some(other) => text.push(other),
            None => text.push('%'),
        }
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn stat_formats_are_applied() {
        let status = Status {
            name: "x".to_owned(),
            is_directory: true,
            length: 0,
            modified_ms: 1_500,
            owner: "u".to_owned(),
            group: "g".to_owned(),
            mode: 0o1755,
            replication: 0,
            block_size: 0,
        };
        assert_eq!(permissions(&status), "drwxr-xr-t");
        assert_eq!(formatted("%n: %F %a 100%% %Y", &status), "x: directory 1755 100% 1500");
        assert_eq!(formatted("%y", &status), "1970-01-01 00:00:01");
    }
}
