//! Names under which the secrets, configs and copied files of a project are stored in the cluster.
//!
//! A name is `ROLE/compose.PROJECT.FILE.HASH`. Only tasks of that role can use it. The role `*` is left out.

use sha2::{Digest as _, Sha256};
use types::Role;

use super::converting::{Converted, StoredFile};

/// Maximum number of characters for the project in a name. Names of secrets have up to 128.
const PROJECT_MAX: usize = 60;
/// Maximum number of characters for the file in a name.
const FILE_MAX: usize = 40;
/// Number of bytes of a hash in a name.
const HASH_BYTES: usize = 6;

/// Returns a short hash, in hexadecimal digits.
pub(super) fn hash(content: &[u8]) -> String {
    let digest = Sha256::digest(content);
    let bytes = digest.iter().take(HASH_BYTES);
    bytes.map(|byte| format!("{byte:02x}")).collect()
}

/// Returns the beginning of the names of a project, which no other project has.
fn prefix(project: &str) -> String {
    if project.len() <= PROJECT_MAX {
        return format!("compose.{project}.");
    }
    // Names of projects have no capitals.
    let start = project.chars().take(PROJECT_MAX - 2 * HASH_BYTES - 1);
    let (start, hash) = (start.collect::<String>(), hash(project.as_bytes()));
    format!("compose.{start}X{hash}.")
}

/// Returns the name of a file without a role. It changes with the content.
pub(super) fn name_of(project: &str, file: &str, content: &[u8]) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    let file = file.chars().map(|c| if is_plain(c) { c } else { '_' });
    let file: String = file.take(FILE_MAX).collect();
    format!("{}{file}.{}", prefix(project), hash(content))
}

fn in_role(role: &Role, name: &str) -> String {
    match role.is_any() {
        true => name.to_owned(),
        false => format!("{role}/{name}"),
    }
}

/// Returns whether a secret is a file of a project in a role.
pub fn is_stored_in(role: &Role, project: &str, secret: &str) -> bool {
    let rest = secret.strip_prefix(&in_role(role, &prefix(project)));
    rest.is_some_and(|rest| !rest.contains('/'))
}

/// Returns whether a secret can be a file of a project as earlier versions named it: without a role, and with `-` for
/// `_`. Projects of other roles, or with similar names, have the same names.
pub fn is_stored_by(project: &str, secret: &str) -> bool {
    let project = project.replace('_', "-");
    let project: String = project.chars().take(PROJECT_MAX).collect();
    is_stored_in(&Role::any(), &project, secret)
}

impl StoredFile {
    /// Creates a file of a project in a role.
    pub fn new(role: &Role, project: &str, file: &str, content: Vec<u8>) -> StoredFile {
        StoredFile { name: in_role(role, &name_of(project, file, &content)), content }
    }
}

impl Converted {
    /// Moves the files of the project below a role. External secrets keep their names.
    pub fn store_in(&mut self, role: &Role) {
        for (name, secret) in self.apps.iter_mut().flat_map(|app| &mut app.secrets) {
            if self.files.iter().any(|file| file.name == *name) {
                secret.source = in_role(role, name);
            }
        }
        for file in &mut self.files {
            file.name = in_role(role, &file.name);
        }
    }
}

#[cfg(test)]
mod tests {
    use api::secrets::SecretName;

    use super::*;

    #[test]
    fn files_belong_to_one_project_in_one_role() {
        let long = "a".repeat(PROJECT_MAX);
        let longer = [format!("{long}1"), format!("{long}2")];
        let projects = ["my-shop", "my_shop", "my", &long, &longer[0], &longer[1]];
        let roles = ["*", "shop", "shop/test", "compose.my.x"];
        let roles = roles.map(|role| role.parse::<Role>().unwrap());
        let all = roles.iter().flat_map(|role| projects.map(|it| (role, it)));
        for (role, project) in all.clone() {
            let name = in_role(role, &name_of(project, &"ä/".repeat(99), b"x"));
            let parsed: SecretName = name.parse().unwrap();
            assert_eq!(parsed.role().unwrap_or_else(Role::any), *role);
            let owners = all.clone();
            let owners = owners.filter(|(role, project)| is_stored_in(role, project, &name));
            assert_eq!(owners.collect::<Vec<_>>(), [(role, project)]);
        }
    }

    #[test]
    fn names_of_earlier_versions_are_recognized() {
        assert!(is_stored_by("my_shop", "compose.my-shop.key.0123456789ab"));
        assert!(!is_stored_by("my", "compose.my-shop.key.0123456789ab"));
        assert!(!is_stored_by("shop", "ads/compose.shop.key.0123456789ab"));
    }
}
