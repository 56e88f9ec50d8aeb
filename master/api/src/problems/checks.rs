//! Problems that masters find when they check their own machines and keys.

use super::{Facts, Problem, Subject, group};
use crate::machine::MasterCheck;

impl Facts {
    pub(super) fn of_checks(&self) -> Vec<Problem> {
        let mut found = Vec::new();
        if self.masters.is_empty()
            && let Some(check) = &self.leader_check
        {
            found.extend(self.of_check(&Subject::new("master", "master"), "the master", check));
        }
        for master in &self.masters {
            let Some(check) = &master.check else { continue };
            let name = master.name();
            let mut problems =
                self.of_check(&Subject::new("master", &name), &format!("master {name}"), check);
            // The log has reported this already.
            problems.retain(|problem| !(master.disk_full && problem.code == "master-disk-full"));
            found.extend(problems);
        }
        found
    }

    fn of_check(&self, subject: &Subject<'_>, title: &str, check: &MasterCheck) -> Vec<Problem> {
        let findings = check.findings.iter().map(|finding| {
            let (code, text) =
                (format!("master-{}", finding.code()), format!("{title}: {finding}"));
            if finding.is_warning() {
                subject.notice(&code, group::OTHER, text)
            } else {
                subject.problem(&code, group::OTHER, text)
            }
        });
        findings.chain(self.of_keys(subject, title, &check.key_ids)).collect()
    }

    fn of_keys(&self, subject: &Subject<'_>, title: &str, own: &[String]) -> Option<Problem> {
        const CODE: &str = "master-secrets-key";
        if self.secret_key_ids.iter().any(|needed| !own.contains(needed)) {
            let text = format!(
                "{title} lacks the key of stored secrets, so tasks that use them cannot start while it leads. \
                 Give all masters the same --secrets-key-file, with every key in use, or set the secrets again"
            );
            return Some(subject.problem(CODE, group::OTHER, text));
        }
        let leader = &self.leader_check.as_ref()?.key_ids;
        let can_read = |reader: &[String], writer: &[String]| {
            writer.first().is_none_or(|key| reader.contains(key))
        };
        (!can_read(own, leader) || !can_read(leader, own)).then(|| {
            let text = format!(
                "{title} has other keys for secrets than the leader, so one could not read what the other stores. \
                 Give all masters the same --secrets-key-file"
            );
            subject.notice(CODE, group::OTHER, text)
        })
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::ensemble::{MasterRole, MasterState};
    use crate::machine::Finding;
    use crate::problems::Severity;

    /// Returns a check with one key for each letter.
    fn keys(letters: &str) -> MasterCheck {
        MasterCheck { key_ids: letters.chars().map(String::from).collect(), findings: Vec::new() }
    }

    /// Returns masters on the ports 1, 2 and so on. The first one leads.
    fn cluster(checks: &[Option<MasterCheck>], stored: &str) -> Facts {
        let masters = checks.iter().zip(1..).map(|(check, port)| MasterState {
            check: check.clone(),
            place: Some(port.to_string()),
            ..MasterState::new(([10, 0, 0, 1], port).into(), MasterRole::Follows)
        });
        Facts {
            masters: masters.collect(),
            leader_check: checks[0].clone(),
            secret_key_ids: stored.chars().map(String::from).collect(),
            ..Facts::default()
        }
    }

    fn found(facts: &Facts) -> String {
        let problems = facts.problems().into_iter().map(|problem| {
            let mark = if problem.severity == Severity::Problem { '!' } else { '-' };
            format!("{mark}{} {}", problem.subject, problem.code)
        });
        problems.collect::<Vec<_>>().join(", ").replace(" master-secrets-key", "")
    }

    #[test]
    fn masters_without_a_needed_key_are_named() {
        for (files, stored, expected) in [
            (["a", "a", "a"], "a", ""),
            (["", "", ""], "", ""),
            (["a", "a", "b"], "a", "!3"),
            (["b", "a", "a"], "a", "!1, -2, -3"),
            (["a", "a", ""], "a", "!3"),
            (["a", "a", "b"], "", "-3"),
            (["a", "a", ""], "", "-3"),
            (["ba", "ab", "ab"], "ab", ""),
            (["a", "ba", "a"], "a", "-2"),
        ] {
            let checks = files.map(|file| Some(keys(file)));
            assert_eq!(found(&cluster(&checks, stored)), expected, "{files:?} {stored}");
        }
    }

    #[test]
    fn masters_of_earlier_releases_are_not_blamed() {
        assert_eq!(found(&cluster(&[Some(keys("a")), None, None], "a")), "");
    }

    #[test]
    fn disks_are_reported_once_and_also_for_a_single_master() {
        let with = |finding| Some(MasterCheck { findings: vec![finding], ..keys("") });
        let full = with(Finding::DiskFull { directory: "/data".to_owned(), free_mib: 0 });
        let low = with(Finding::DiskLow { directory: "/data".to_owned(), free_mib: 500 });
        let mut facts = cluster(&[full, low, None], "");
        assert_eq!(found(&facts), "!1 master-disk-full, -2 master-disk-low");
        facts.masters[0].disk_full = true;
        assert_eq!(found(&facts), "!1 master-disk-full, -2 master-disk-low");
        facts.masters.clear();
        assert_eq!(found(&facts), "!master master-disk-full");
    }
}
