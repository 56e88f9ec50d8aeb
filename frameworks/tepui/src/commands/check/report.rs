//! Findings of `tepui check`, and how they are printed.

use std::path::PathBuf;

use serde::Serialize;
use small_code::SortIndirect;

use crate::table;

/// Severity of a finding.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "lowercase")]
pub(super) enum Level {
    /// A daemon would not start, or the cluster could not use it.
    Error,
    /// The daemon starts, but probably not as intended.
    Warning,
}

/// A line of a settings file.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize)]
pub(super) struct SourceLine {
    pub(super) file: PathBuf,
    pub(super) line: usize,
}

/// A problem and its solution.
#[derive(Debug, Clone, PartialEq, Eq, Serialize)]
pub(super) struct Finding {
    pub(super) level: Level,
    /// Where the cause is set. `None`: not in a settings file.
    #[serde(flatten)]
    pub(super) place: Option<SourceLine>,
    /// Names of the affected units. Empty: all that use the file.
    pub(super) units: Vec<String>,
    pub(super) text: String,
}

/// All findings, each once.
#[derive(Debug, Default)]
pub(super) struct Report(Vec<Finding>);

/// The JSON of a report.
#[derive(Serialize)]
struct View<'a> {
    errors: usize,
    warnings: usize,
    findings: &'a [Finding],
}

impl Report {
    /// Adds a finding. Several units with the same problem become one finding.
    pub(super) fn add(&mut self, finding: Finding) {
        let same =
            |known: &&mut Finding| known.text == finding.text && known.place == finding.place;
        match self.0.iter_mut().find(same) {
            Some(known) => {
                known.level = known.level.min(finding.level);
                let new = finding.units.into_iter();
                let new: Vec<String> = new.filter(|unit| !known.units.contains(unit)).collect();
                known.units.extend(new);
            }
            None => self.0.push(finding),
        }
    }

    /// Returns the number of findings with this severity.
    pub(super) fn count(&self, level: Level) -> usize {
        self.0.iter().filter(|finding| finding.level == level).count()
    }

    /// Puts errors first, and findings about the same file in the order of its lines.
    pub(super) fn sort(&mut self) {
        self.0.sort_indirect_by(|a, b| (a.level, &a.place).cmp(&(b.level, &b.place)));
    }

    /// Returns a line for each finding, and a last line with their count.
    pub(super) fn text(&self, checked: &str) -> String {
        let mut lines: Vec<String> = self.0.iter().map(line).collect();
        let number = |level, word: &str| match self.count(level) {
            1 => format!("1 {word}"),
            count => format!("{count} {word}s"),
        };
        let (errors, warnings) = (number(Level::Error, "error"), number(Level::Warning, "warning"));
        lines.push(match self.0.is_empty() {
            true => format!("no problems found: checked {checked}"),
            false => format!("{errors}, {warnings}: checked {checked}"),
        });
        lines.join("\n")
    }

    pub(super) fn json(&self) -> impl Serialize + '_ {
        View {
            errors: self.count(Level::Error),
            warnings: self.count(Level::Warning),
            findings: &self.0,
        }
    }
}

/// Returns the line for a finding, such as `error: /etc/default/tepui:7: MESOS_IP=…`.
fn line(finding: &Finding) -> String {
    let level = match finding.level {
        Level::Error => "error",
        Level::Warning => "warning",
    };
    let place = match &finding.place {
        Some(place) => format!("{}:{}", place.file.display(), place.line),
        None => finding.units.join(", "),
    };
    let text = format!("{level}: {place}: {}", finding.text);
    table::plain(&text).into_owned()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn same_problem_of_several_units_is_one_line() {
        let finding = |level, unit: &str, text: &str| Finding {
            level,
            place: None,
            units: vec![unit.to_owned()],
            text: text.to_owned(),
        };
        let mut report = Report::default();
        report.add(finding(Level::Warning, "tepui-agent", "the disk is nearly full"));
        report.add(finding(Level::Error, "tepui-master", "no secret"));
        report.add(finding(Level::Error, "tepui-agent", "no secret"));
        report.sort();
        assert_eq!(
            report.text("a file"),
            "error: tepui-master, tepui-agent: no secret\n\
             warning: tepui-agent: the disk is nearly full\n\
             1 error, 1 warning: checked a file"
        );
        assert_eq!(Report::default().text("it"), "no problems found: checked it");
    }
}
