//! Problems of masters.

use small_code::SortIndirect;

use super::{Facts, Problem, SYNC, Subject, clock, group};
use crate::certificates::expires_soon;
use crate::ensemble::{MasterRole, MasterState};

/// Duration of a write to the disk of a master that is reported, in milliseconds. Usual disks need 10 ms.
const SLOW_WRITE_MS: u64 = 1_000;

/// Advice for certificates that expire.
const RENEW: &str =
    "Replace the files: `tepui certs --help`. They are read again without a restart";

impl Facts {
    pub(super) fn of_masters(&self) -> Vec<Problem> {
        let votes = |master: &&MasterState| {
            matches!(master.role, MasterRole::Leads | MasterRole::Follows) && !master.disk_full
        };
        let voting = self.masters.iter().filter(votes).count();
        let (count, quorum) = (self.masters.len(), self.masters.len() / 2 + 1);
        let spare = match voting.checked_sub(quorum) {
            None => format!("but {quorum} are required"),
            Some(0) => "no other master may fail".to_owned(),
            Some(spare) => format!("{spare} more may fail"),
        };
        let mut found = Vec::new();
        for master in &self.masters {
            let name = master.name();
            let (it, key) = (Subject::new("master", &name), format!("master/{}", master.address));
            if master.damaged > 0 {
                let text = format!(
                    "master {name} restores damaged entries of its log from the others: check its disk"
                );
                found.push(it.notice("master-log-damaged", group::OTHER, text));
            }
            let mut add = |code: &str, text: String| {
                found.push(match code {
                    "master-missing" => it.problem(code, group::MASTER, text).with_key(key.clone()),
                    "master-not-voting" | "master-disk-full" => {
                        it.problem(code, group::VOTER, text).with_key(key.clone())
                    }
                    _ => it.problem(code, group::OTHER, text),
                });
            };
            if master.disk_full {
                let text = format!(
                    "master {name}: its disk is full, and it cannot store changes. Free space in \
                     its work directory"
                );
                add("master-disk-full", text);
            }
            match master.role {
                MasterRole::Leads | MasterRole::Follows => {}
                MasterRole::Missing => add(
                    "master-missing",
                    format!(
                        "master {name} does not answer: {voting} of {count} masters vote, {spare}. \
                         Start it on its machine"
                    ),
                ),
                MasterRole::Denies => add(
                    "master-missing",
                    format!(
                        "master {name} runs with another secret or certificate than this cluster: {voting} of \
                         {count} masters vote, {spare}. Give it those of the other masters, and restart it"
                    ),
                ),
                _ => add(
                    "master-not-voting",
                    format!(
                        "master {name} does not vote yet: it is restoring its log. If this takes \
                         longer than some minutes, see its log messages"
                    ),
                ),
            }
            if master.is_cut_off {
                let text = format!(
                    "master {name} does not receive the changes of the leader, although it runs: it could not \
                     replace another master. See whether the network lets messages of the leader through"
                );
                add("master-cut-off", text);
            }
            let write_ms = master.slowest_write_ms;
            if let Some(write_ms) = write_ms.filter(|write_ms| *write_ms >= SLOW_WRITE_MS) {
                let text = format!(
                    "master {name}: its disk has taken {:.1} s for a write: changes of the cluster wait for most of \
                     the masters. Give its work directory a faster disk, or find out what else uses this one",
                    write_ms as f64 / 1_000.0
                );
                add("master-disk-slow", text);
            }
            if let Some(time) = self.certificate(master.certificate_expires) {
                let text = format!("master {name}: its certificate {time}. {RENEW}");
                add("master-certificate", text);
            }
            if let Some(difference) = clock(master.clock_ahead_ms) {
                let text = format!("master {name}: its clock is {difference} the leader's. {SYNC}");
                add("master-clock", text);
            }
        }
        // The address of a member can differ from the one in --masters, so the numbers are compared first.
        if (1..self.listed_masters.len()).contains(&count) {
            let is_member = |address| self.masters.iter().any(|it| it.address == address);
            for address in self.listed_masters.iter().filter(|it| !is_member(**it)) {
                let text = format!(
                    "master {address} is in --masters, but not a member of the log, so it does not vote: see `tepui log status`"
                );
                let notice = Subject::new("master", &address.to_string()).notice(
                    "master-not-member",
                    group::VOTER,
                    text,
                );
                found.push(notice.with_key(format!("master/{address}")));
            }
        }
        if count == 0 && self.listed_masters.len() > 1 {
            let text = "the other masters were not checked: upgrade the leading one, or use the secret of the cluster";
            let it = Subject::new("master", "masters");
            found.push(it.notice("masters-unchecked", group::OTHER, text.to_owned()));
        }
        if self.masters.is_empty()
            && let Some(time) = self.certificate(self.certificate_expires)
        {
            let text = format!("the certificate of the master {time}. {RENEW}");
            found.push(Subject::new("master", "master").problem(
                "master-certificate",
                group::OTHER,
                text,
            ));
        }
        let rank = |problem: &Problem| match problem.code.as_str() {
            "master-disk-full" => 0,
            "master-missing" => 1,
            "master-not-voting" => 2,
            "master-cut-off" => 3,
            "master-disk-slow" => 4,
            _ => 5,
        };
        found.sort_indirect_by_key(rank);
        found
    }

    /// Describes the expiration of a certificate. `None`: there is time left.
    fn certificate(&self, expires: Option<u64>) -> Option<String> {
        expires_soon(expires?, self.now_ms)
    }
}
