//! Problems of the files that the masters store for tasks.

use super::{Facts, Problem, Subject, group};

impl Facts {
    /// Returns the needed uploads that no running master has, and the masters that cannot copy uploads.
    pub(super) fn of_uploads(&self) -> Vec<Problem> {
        let list = &self.uploads;
        let lost = list.uploads.iter();
        let lost = lost.filter(|it| it.copies == 0 && !it.needed_by.is_empty());
        let lost = lost.map(|it| {
            let (upload, users) = (&it.upload, it.needed_by.join(", "));
            let text = format!(
                "no running master has the upload {:.12} ({}), so tasks of {users} that need it cannot start. Start a master that \
                 has it, or send the file again with `tepui uploads add FILE --role='{}'`",
                upload.digest, upload.name, upload.role
            );
            let digest = upload.digest.to_string();
            let it = Subject {
                name: &upload.name,
                ..Subject::new("upload", &digest)
            };
            it.problem("upload-lost", group::OTHER, text)
        });
        let it = Subject { name: "uploads", ..Subject::new("upload", "") };
        let uncopied = |why: &String| it.problem("upload-not-copied", group::OTHER, why.clone());
        lost.chain(list.problems.iter().map(uncopied)).collect()
    }
}

#[cfg(test)]
mod tests {
    use types::{Role, UploadDigest};

    use super::*;
    use crate::uploads::{UploadInfo, UploadList, UploadSummary};

    #[test]
    fn needed_upload_without_a_copy_is_a_problem() {
        let mut list = UploadList::default();
        for (byte, copies, is_needed) in [(0xa1, 0, true), (0xa2, 1, true), (0xa3, 0, false)] {
            let digest = UploadDigest::new([byte; 32]);
            let upload = UploadInfo::new(Role::any(), digest, 1, "bank".to_owned());
            let mut summary = UploadSummary::new(upload, String::new(), 0);
            summary.copies = copies;
            summary.needed_by = Vec::from_iter(is_needed.then(|| "services".to_owned()));
            list.uploads.push(summary);
        }
        let facts = Facts { uploads: list, ..Facts::default() };
        let lines = super::super::lines(&facts.problems());
        let lost = "! no running master has the upload a1a1a1a1a1a1 (bank), so tasks of services";
        assert!(lines.len() == 1 && lines[0].starts_with(lost), "{lines:?}");
    }
}
