//! Lookup of users and groups in `/etc/passwd` and `/etc/group`.

use serde::{Deserialize, Serialize};

use crate::read_text;

/// Ids of a user.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Ids {
    /// User id.
    pub uid: u32,
    /// Id of the primary group.
    pub gid: u32,
    /// Ids of all groups. Without the primary one, a program could drop it to get rights that are denied to that group.
    pub groups: Vec<u32>,
}

/// Looks up a user in the files of the container that this process is in. See [`find`].
pub(crate) fn find_here(asked: &str) -> Result<Ids, String> {
    let read = |file| read_text(file).unwrap_or_default();
    find(asked, &read("/etc/passwd"), &read("/etc/group"))
}

/// Looks up `user`, `uid`, `user:group` or `uid:gid` in the content of `/etc/passwd` and
/// `/etc/group`, see passwd(5) and group(5). Ids need not be listed, and neither does root.
///
/// # Errors
/// The user or the group is unknown.
fn find(asked: &str, passwd: &str, group: &str) -> Result<Ids, String> {
    let (user, named_group) = asked.split_once(':').unwrap_or((asked, ""));
    let named_group = Some(named_group).filter(|name| !name.is_empty());
    let number: Option<u32> = user.parse().ok();
    let mut users = passwd.lines().filter_map(|line| {
        let mut fields = line.split(':');
        let (name, _password) = (fields.next()?, fields.next()?);
        let (uid, gid) = (fields.next()?.parse::<u32>().ok()?, fields.next()?.parse::<u32>().ok()?);
        Some((name, uid, gid))
    });
    let found = users.find(|(name, uid, _)| match number {
        Some(number) => *uid == number,
        None => *name == user,
    });
    let (name, uid, gid) = match (found, number) {
        (Some(found), _) => found,
        (None, Some(uid)) => ("", uid, 0),
        (None, None) if ["", "root"].contains(&user) => ("", 0, 0),
        (None, None) => {
            let text = "missing in /etc/passwd of the image: add the user there, or give a number";
            return Err(format!("user {user:?}: {text}"));
        }
    };
    let groups: Vec<(&str, u32, &str)> = group.lines().filter_map(group_of).collect();
    if let Some(named) = named_group {
        let known = groups.iter().find(|(name, ..)| *name == named);
        let known = known.map(|(_, gid, _)| *gid);
        let gid = named.parse().ok().or(known);
        let gid = gid.ok_or_else(|| {
            let text = "missing in /etc/group of the image: add the group there, or give a number";
            format!("group {named:?}: {text}")
        })?;
        let groups = vec![gid];
        return Ok(Ids { uid, gid, groups });
    }
    let member = |members: &str| !name.is_empty() && members.split(',').any(|one| one == name);
    let others = groups.iter().filter(|(_, _, members)| member(members));
    let others = others.map(|(_, gid, _)| *gid);
    let others = others.filter(|other| *other != gid);
    let groups = std::iter::once(gid).chain(others).collect();
    Ok(Ids { uid, gid, groups })
}

/// Returns the home directory of a user, given as for [`find`]. `/`: it has none.
pub(crate) fn home<'a>(asked: &str, passwd: &'a str) -> &'a str {
    let user = asked.split(':').next().unwrap_or(asked);
    let mut lines = passwd.lines().map(|line| line.split(':').collect::<Vec<_>>());
    let found = lines.find(|fields| match user.parse::<u32>() {
        Ok(_) => fields.get(2) == Some(&user),
        Err(_) => fields.first() == Some(&user),
    });
    let home = found.and_then(|fields| fields.get(5).copied());
    home.filter(|home| home.starts_with('/')).unwrap_or("/")
}

fn group_of(line: &str) -> Option<(&str, u32, &str)> {
    let mut fields = line.split(':');
    let (name, _password) = (fields.next()?, fields.next()?);
    Some((name, fields.next()?.parse().ok()?, fields.next().unwrap_or("").trim()))
}

#[cfg(test)]
mod tests {
    use super::*;

    const PASSWD: &str = "root:x:0:0:root:/root:/bin/sh\nweb:x:33:34::/:/bin/false\nbad\n";
    const GROUP: &str = "root:x:0:\nweb:x:34:\nlogs:x:50:other,web\n";

    fn ids(uid: u32, gid: u32, groups: &[u32]) -> Result<Ids, String> {
        let groups = groups.to_vec();
        Ok(Ids { uid, gid, groups })
    }

    #[test]
    fn user_is_found_by_name_or_id_with_groups() {
        let find = |asked| find(asked, PASSWD, GROUP);
        assert_eq!(find("web"), ids(33, 34, &[34, 50]));
        assert_eq!(find("33"), ids(33, 34, &[34, 50]));
        assert_eq!(find("web:logs"), ids(33, 50, &[50]));
        assert_eq!(find("1000:1001"), ids(1000, 1001, &[1001]));
        assert_eq!(find("1000"), ids(1000, 0, &[0]));
        assert_eq!(find("web:"), ids(33, 34, &[34, 50]));
        assert_eq!(find(":50"), ids(0, 50, &[50]));
        assert_eq!(super::find("root", "", ""), ids(0, 0, &[0]));
    }

    #[test]
    fn home_is_that_of_the_user_or_the_root() {
        let home = |asked| home(asked, PASSWD);
        assert_eq!(["root", "0", "0:50"].map(home), ["/root"; 3]);
        assert_eq!(["web", "33:34", "1000", "nobody", ""].map(home), ["/"; 5]);
    }

    #[test]
    fn missing_user_is_named() {
        assert!(find("nobody", PASSWD, GROUP).unwrap_err().contains("user \"nobody\""));
        assert!(find("web:nogroup", PASSWD, GROUP).unwrap_err().contains("group \"nogroup\""));
        assert!(find("web", "", "").is_err());
    }
}
