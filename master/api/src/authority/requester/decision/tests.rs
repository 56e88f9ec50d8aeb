//! Who may do what. In each row, `x` marks the callers that are permitted.

use std::sync::Arc;

use types::Role;

use super::*;
use crate::access::{Grant, Level};

fn marks(callers: &[Requester], is_allowed: impl Fn(&Requester) -> bool) -> String {
    callers.iter().map(|caller| if is_allowed(caller) { 'x' } else { '.' }).collect()
}

fn caller(origin: Origin, names: &[&str], allow_users: &str, rules: Rules) -> Requester {
    let caller = Requester {
        is_node: origin == Origin::Elsewhere && names == ["secret"],
        origin,
        names: names.iter().map(|name| (*name).to_owned()).collect(),
        grants: Arc::new(allow_users.parse().unwrap()),
        ..Requester::default()
    };
    caller.grants.set_rules(rules);
    caller
}

/// Returns the row of a permission for work of the user `www` in the role `shop`. The columns are the grants: `view`,
/// `run` as another user, `run` as `www`, `manage` as another user, `manage` in another role, and `admin`.
fn row(permission: Permission) -> &'static str {
    use Permission::*;
    match permission {
        GetQuotas
        | ViewRoles
        | ViewFrameworks
        | ViewTasks
        | ViewExecutors
        | GetEndpoints
        | ViewContainers
        | ViewStandaloneContainers
        | GetMaintenance
        | GetMaintenanceStatus
        | ViewResourceProviders
        | SaveSnapshots => "xxxx.x",
        RegisterFrameworks | ReserveResources | CreateVolumes | ResizeVolumes
        | CreateBlockDisks | CreateMountDisks | SetComposeSecrets | RemoveUploads => ".xxx.x",
        RunTasks
        | AccessSandboxes
        | LaunchNestedContainers
        | LaunchNestedContainersUnder
        | LaunchSessions
        | LaunchSessionsUnder
        | AttachInput
        | AttachOutput
        | KillNestedContainers
        | WaitNestedContainers
        | RemoveNestedContainers => "..x..x",
        TeardownFrameworks | UnreserveResources | DestroyVolumes | KillTasks | ChangeWork
        | UseSchedulers => "..xx.x",
        DestroyBlockDisks | DestroyMountDisks | DestroyRawDisks | SetSecrets | GrantAccess => {
            "...x.x"
        }
        UpdateQuotas
        | UpdateWeights
        | ViewFlags
        | AccessMesosLogs
        | SetLogLevel
        | LaunchStandaloneContainers
        | KillStandaloneContainers
        | WaitStandaloneContainers
        | RemoveStandaloneContainers
        | RegisterAgents
        | DrainAgents
        | DeactivateAgents
        | ReactivateAgents
        | MarkAgentsGone
        | UpdateMaintenance
        | StartMaintenance
        | StopMaintenance
        | PruneImages
        | ModifyResourceProviders
        | MarkResourceProvidersGone
        | IssueTokens
        | Operate => ".....x",
    }
}

#[test]
fn each_permission_needs_the_grant_of_its_row() {
    let members = [
        ("shop", Level::View, "www"),
        ("shop", Level::Run, "other"),
        ("shop", Level::Run, "www"),
        ("shop", Level::Manage, "other"),
        ("ads", Level::Manage, "www"),
        ("*", Level::Admin, "other"),
    ]
    .map(|(role, level, user)| {
        let users = [user.to_owned()].into();
        let grants =
            vec![Grant { who: "ci".to_owned(), role: role.parse().unwrap(), level, users }];
        caller(
            Origin::Elsewhere,
            &["ci"],
            "",
            Rules { mode: Mode::Enforce, grants, ..Rules::default() },
        )
    });
    let shop: Role = "shop".parse().unwrap();
    let object = Object::of(&shop).run_by(Some("www"));
    for &permission in Permission::ALL {
        let may = |caller: &Requester| caller.may(permission, &object).is_ok();
        assert_eq!(marks(&members, may), row(permission), "{permission}");
        let others = [Requester::default(), Requester::own()];
        assert_eq!(marks(&others, may), ".x", "{permission}");
        assert_eq!(marks(&others, |caller| caller.sees(permission, &object)), ".x", "{permission}");
    }
}

/// Returns each kind of caller. None of them has a grant, and `--allow-users` is `ops=*`:
/// unidentified, this program, the local users `www`, `alice` and `ops`, a local user that has disconnected, a node,
/// certificates of `www` and `alice`, and a token of `www`.
fn callers(rules: &Rules) -> Vec<Requester> {
    let of = |origin, names| caller(origin, names, "ops=*", rules.clone());
    vec![
        of(Origin::Unidentified, &[]),
        of(Origin::Own, &[]),
        of(Origin::Local("www".into()), &[]),
        of(Origin::Local("alice".into()), &[]),
        of(Origin::Local("ops".into()), &[]),
        of(Origin::Gone, &[]),
        of(Origin::Elsewhere, &["secret"]),
        of(Origin::Elsewhere, &["www"]),
        of(Origin::Elsewhere, &["alice"]),
        Requester { has_principal: true, has_token: true, ..of(Origin::Elsewhere, &["www"]) },
    ]
}

#[test]
fn each_user_rule_admits_the_callers_of_its_row() {
    use UserRule::*;
    let acls = r#"{"run_tasks": [{"principals": {"values": ["www"]}, "users": {"type": "NONE"}}]}"#;
    let rules = |mode, acls| Rules { mode, acls, ..Rules::default() };
    let www = Some("www");
    for rule in
        [Anyone, ActsAs("www"), RunsAs(www), Owns(www), OwnsEither("www", "alice"), Operator]
    {
        let [without_rules, with_acls] = match rule {
            Anyone => [".xxxxxxxx.", ".xxxxxxxxx"],
            ActsAs(_) | Owns(_) => [".xx.x.xx..", ".xx.x.xx.x"],
            RunsAs(_) => [".xx.x.xx..", ".x..x.x..."],
            OwnsEither(..) => [".xxxx.xxx.", ".xxxx.xxxx"],
            Operator => [".x..x.x...", ".x..x.x..."],
        };
        for (rules, row) in [
            (rules(Mode::Off, None), without_rules),
            (rules(Mode::Observe, None), without_rules),
            (rules(Mode::Enforce, None), ".x..x.x..."),
            (rules(Mode::Enforce, Some(acls.parse().unwrap())), with_acls),
        ] {
            let may = |caller: &Requester| {
                caller.authorize(Permission::ChangeWork, &Object::default(), rule).is_ok()
            };
            assert_eq!(marks(&callers(&rules), may), row, "{rule:?} {rules:?}");
        }
    }
}
