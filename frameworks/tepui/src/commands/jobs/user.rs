//! The user of a job that names none.

use libproc::security::LocalUser;

/// Returns the name in `USER`. If the variable is not set, as in containers and systemd units, returns the user who
/// runs this program.
pub(super) fn default_user() -> String {
    user_or_default(std::env::var("USER").ok().as_deref())
}

/// Returns the user of an option that `USER` can set. If it is empty or missing, returns the user who runs this
/// program.
pub(super) fn user_or_default(given: Option<&str>) -> String {
    name(given, LocalUser::own())
}

/// Returns the user id if the user has no name.
fn name(given: Option<&str>, own: LocalUser) -> String {
    let given = given.filter(|name| !name.is_empty());
    given.map(str::to_owned).or_else(|| own.name()).unwrap_or_else(|| match own {
        LocalUser::Known(uid) => uid.to_string(),
        LocalUser::Unknown | LocalUser::Gone => "nobody".to_owned(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn user_is_known_without_the_variable() {
        let (root, unnamed) = (LocalUser::Known(0), LocalUser::Known(4_000_000_000));
        assert_eq!(name(Some("ann"), root), "ann");
        assert_eq!(name(None, root), "root");
        assert_eq!(name(Some(""), root), "root");
        assert_eq!(name(None, unnamed), "4000000000");
    }
}
