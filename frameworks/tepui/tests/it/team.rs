//! A local cluster as the member of a team meets it: with a token, and beside another team that uses the same names.

use std::ffi::OsStr;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::PathBuf;

use test_rig::Identity;

use crate::support::{Cluster, Program};

/// The schedulers of both teams, and the token of a member of `shop`.
pub(crate) struct Team {
    directory: tempfile::TempDir,
    schedulers: Vec<(String, String, Program)>,
}

impl Team {
    /// Returns the file with the token.
    pub(crate) fn token(&self) -> PathBuf {
        self.directory.path().join("token")
    }

    /// Starts a scheduler for a role.
    fn start(&mut self, cluster: &Cluster, kind: &str, role: &str) {
        let role_flag = format!("--role={role}");
        let mut command = cluster.command(&[kind, "start", "--port=0", &role_flag]);
        if kind == "services" {
            command.arg(format!("--name={role}-services"));
        }
        let program = Program::start(command);
        let address = program.address(kind);
        let name = format!("{role} {kind}");
        self.schedulers.push((name, address, program));
    }

    fn address(&self, role: &str, kind: &str) -> &str {
        let name = format!("{role} {kind}");
        &self.schedulers.iter().find(|it| it.0 == name).unwrap().1
    }
}

impl Cluster {
    /// Starts a cluster with schedulers, in whose [`shell`](Cluster::shell) this identity types.
    pub(crate) fn typed_by(
        identity: Identity,
        flags: &[&str],
        variables: &[(&str, &OsStr)],
    ) -> Cluster {
        match identity {
            Identity::Root => return Cluster::up(flags, variables),
            Identity::Token => {}
            Identity::User | Identity::IdToken => {
                panic!("{identity:?} is tried in tests/operating")
            }
        }
        let mut cluster = Cluster::start_with(flags, variables);
        // Tasks of the member have to reach their sandboxes.
        fs::set_permissions(cluster.place.path(), fs::Permissions::from_mode(0o755)).unwrap();
        let mut team = Team { directory: tempfile::tempdir().unwrap(), schedulers: Vec::new() };
        team.start(&cluster, "services", "data");
        for kind in ["services", "jobs", "cron"] {
            team.start(&cluster, kind, "shop");
        }
        let operator = |line: &str| {
            let done = cluster.run(&line.split(' ').collect::<Vec<_>>());
            assert_eq!(done.code, Some(0), "{line}: {}", done.stderr);
            done.stdout
        };
        let theirs = format!("services --services={}", team.address("data", "services"));
        for app in ["web", "shop/db --volume=data:data:10MB"] {
            let run = format!("{theirs} run --wait --ports= --cpus=0.01 --mem=32 {app} sleep 1000");
            operator(&run);
        }
        // Only root can run tasks as another user.
        let user = match nix::unistd::geteuid().is_root() {
            true => "nobody".to_owned(),
            false => sdk::submitter().unwrap(),
        };
        operator(&format!("admin access grant shop-dev --role=shop --may=manage --as={user}"));
        fs::write(team.token(), operator("admin token shop-dev")).unwrap();
        fs::set_permissions(team.token(), fs::Permissions::from_mode(0o600)).unwrap();
        cluster.team = Some(team);
        cluster
    }

    /// Returns the address of the scheduler of this kind that the user of the shell has.
    pub(crate) fn scheduler(&self, kind: &str) -> String {
        match &self.team {
            Some(team) => team.address("shop", kind).to_owned(),
            None => self.variables[&format!("TEPUI_{}", kind.to_uppercase())].clone(),
        }
    }
}
