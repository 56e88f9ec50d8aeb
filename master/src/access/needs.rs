//! The permissions that each action of a client needs.

use api::access::{AccessChange, Level, Permission};
use api::authority::owner_of;
use api::secrets::SecretName;
use types::{AgentId, FrameworkId, Role, TaskId};

use crate::audit::Action;
use crate::need::{Need, of_operation, of_resource, persistence};
use crate::process::MasterProcess;
use crate::registry::Maintenance;

impl MasterProcess {
    /// Returns what a client needs for an action.
    pub(crate) fn needs(&self, action: &Action) -> Vec<Need> {
        let cluster = |permission| vec![Need::cluster(permission)];
        match action {
            Action::DeactivateAgent(_) => cluster(Permission::DeactivateAgents),
            Action::ActivateAgent(_) => cluster(Permission::ReactivateAgents),
            Action::DrainAgent(_) => cluster(Permission::DrainAgents),
            Action::MarkAgentGone(_) => cluster(Permission::MarkAgentsGone),
            Action::ChangeHoldings(_, operations) => {
                operations.iter().flat_map(of_operation).collect()
            }
            Action::Claim(claimed) if claimed.volumes.is_empty() => {
                of_roles(Permission::RegisterFrameworks, [&claimed.role])
            }
            Action::Claim(claimed) => {
                let role = Some(claimed.role.clone());
                let as_user = claimed.user.iter().map(|user| Need {
                    user: Some(user.clone()),
                    ..Need::within(Permission::RunTasks, role.clone())
                });
                // A volume with a name can be deleted by the client that has named it.
                let adopted = claimed.adopted.iter();
                let adopted = adopted.map(|it| of_resource(Permission::DestroyVolumes, it));
                let create = Need::within(Permission::CreateVolumes, role.clone());
                [create].into_iter().chain(as_user).chain(adopted).collect()
            }
            Action::ChangeVolume(changed) => match changed.owner.clone() {
                Some((user, principal)) => {
                    let role = Some(changed.role.clone());
                    vec![Need { permission: Permission::DestroyVolumes, role, user, principal }]
                }
                // Other teams are refused whether the volume exists or not.
                None => of_roles(Permission::CreateVolumes, [&changed.role]),
            },
            Action::SetQuotas(quotas) => of_roles(Permission::UpdateQuotas, quotas.keys()),
            Action::RemoveQuota(role) => of_roles(Permission::UpdateQuotas, [role]),
            Action::SetRoleRules(..) | Action::SetTimeLimit(..) => cluster(Permission::Operate),
            Action::SetWeights(weights) => {
                of_roles(Permission::UpdateWeights, weights.iter().map(|(role, _)| role))
            }
            Action::Maintain(Maintenance::TakeDown(_)) => cluster(Permission::StartMaintenance),
            Action::Maintain(Maintenance::BringUp(_)) => cluster(Permission::StopMaintenance),
            Action::Maintain(_) => cluster(Permission::UpdateMaintenance),
            Action::EndFramework(id) => self.of_framework(Permission::TeardownFrameworks, id),
            Action::UseScheduler(id) => self.of_framework(Permission::UseSchedulers, id),
            Action::KillTask(framework, task) => {
                self.of_task(&[Permission::KillTasks], framework, task)
            }
            Action::OpenTerminal(framework, task) => {
                let needed = [Permission::LaunchSessionsUnder, Permission::LaunchSessions];
                self.of_task(&needed, framework, task)
            }
            Action::SetSecret(name) | Action::RemoveSecret(name) => {
                let name = name.parse::<SecretName>().ok();
                let permission = if name.as_ref().is_some_and(SecretName::is_of_compose) {
                    Permission::SetComposeSecrets
                } else {
                    Permission::SetSecrets
                };
                vec![Need::within(permission, name.and_then(|name| name.role()))]
            }
            Action::CreateProgram(program)
            | Action::OpenProgram(program)
            | Action::UseProgram(program, _)
            | Action::RemoveProgram(program) => vec![Need {
                user: Some(program.user.clone()),
                ..Need::within(Permission::RunTasks, Some(program.role.clone()))
            }],
            Action::ReencryptSecrets | Action::MuteAlert { .. } => cluster(Permission::Operate),
            Action::Upload(role, _) => of_roles(Permission::RegisterFrameworks, [role]),
            Action::RemoveUpload(role, _) => of_roles(Permission::RemoveUploads, [role]),
            Action::ReadUpload(_) => cluster(Permission::Operate),
            Action::SaveSnapshot => cluster(Permission::SaveSnapshots),
            Action::SetLogLevel(_) => cluster(Permission::SetLogLevel),
            Action::ReadLog => cluster(Permission::AccessMesosLogs),
            Action::ChangeAccess(change) => self.of_access(change),
            Action::IssueToken(_) => cluster(Permission::IssueTokens),
        }
    }

    /// Returns a need for each role of a framework.
    pub(super) fn of_framework(&self, permission: Permission, id: &FrameworkId) -> Vec<Need> {
        let Some(framework) = self.cluster.framework(id) else {
            return vec![Need::cluster(permission)];
        };
        let info = &framework.info;
        let by = framework.requester.name().map(str::to_owned);
        let need = |role: &Role| Need {
            user: Some(owner_of(info).to_owned()),
            principal: info.principal.clone().or_else(|| by.clone()),
            ..Need::within(permission, Some(role.clone()))
        };
        info.roles.iter().map(need).collect()
    }

    pub(super) fn of_task(
        &self,
        permissions: &[Permission],
        framework: &FrameworkId,
        id: &TaskId,
    ) -> Vec<Need> {
        let needs = permissions.iter().flat_map(|permission| {
            let needs = self.of_framework(*permission, framework);
            let known = self.cluster.framework(framework);
            let unreachable = known.and_then(|known| known.unreachable_task(id));
            let task = known.and_then(|known| known.task(id));
            let Some(task) = task.or(unreachable.map(|entry| &entry.task)) else {
                return needs;
            };
            let of_framework = needs.into_iter().next();
            let need = of_framework.unwrap_or_else(|| Need::cluster(*permission));
            vec![Need {
                role: Some(task.role.clone()),
                user: task.user.clone().or(need.user),
                ..need
            }]
        });
        needs.collect()
    }

    /// Clients can grant what they have, up to "manage", within their roles. Only operators can replace or remove the grants
    /// of operators.
    fn of_access(&self, change: &AccessChange) -> Vec<Need> {
        let within = |role: &Role| Need::within(Permission::GrantAccess, Some(role.clone()));
        let rules = self.options.grants.rules();
        let is_operator = |who: &str, role: &Role| {
            let mut grants = rules.grants.iter();
            grants.any(|it| it.level == Level::Admin && it.who == who && it.role == *role)
        };
        match change {
            AccessChange::Grant(grant)
                if grant.level == Level::Admin || is_operator(&grant.who, &grant.role) =>
            {
                vec![Need::cluster(Permission::Operate)]
            }
            AccessChange::Revoke { who, role: Some(role) } if is_operator(who, role) => {
                vec![Need::cluster(Permission::Operate)]
            }
            AccessChange::Grant(grant) => {
                let as_user = |user: &str| Need {
                    user: Some(user.to_owned()),
                    ..Need::within(Permission::RunTasks, Some(grant.role.clone()))
                };
                let users = grant.granted_users().into_iter().map(as_user);
                [within(&grant.role)].into_iter().chain(users).collect()
            }
            AccessChange::Revoke { role: Some(role), .. } => vec![within(role)],
            AccessChange::Revoke { role: None, .. }
            | AccessChange::RevokeTokens { .. }
            | AccessChange::Enforce(_) => vec![Need::cluster(Permission::Operate)],
        }
    }

    /// Returns the volume with a name such as `shop/db/data`: its role and id. An id alone is sufficient if it is unique.
    pub(super) fn of_volume(&self, permission: Permission, name: &str) -> Option<Need> {
        let agents: Vec<(&AgentId, _)> =
            self.cluster.agents().map(|agent| (&agent.id, &agent.info.resources)).collect();
        let volumes = agents.iter().flat_map(|(_, resources)| resources.iter());
        let found = volumes.filter_map(|resource| {
            let id = &persistence(resource)?.id;
            let role = resource.reservation_role()?;
            let is_it = name == id || name == format!("{role}/{id}");
            is_it.then(|| of_resource(permission, resource))
        });
        let mut found: Vec<Need> = found.collect();
        found.dedup();
        let is_unique = found.len() == 1;
        found.pop().filter(|_| is_unique)
    }
}

pub(super) fn of_roles<'r>(
    permission: Permission,
    roles: impl IntoIterator<Item = &'r Role>,
) -> Vec<Need> {
    let roles = roles.into_iter().cloned();
    roles.map(|role| Need::within(permission, Some(role))).collect()
}
