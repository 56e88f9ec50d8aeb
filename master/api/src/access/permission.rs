//! All actions that need a permission. Most have a list in the ACLs of Apache Mesos.

use std::fmt;
use std::str::FromStr;

use super::Level;

/// The objects that a rule of a list names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Objects {
    /// Roles, also with all roles below them.
    Roles,
    /// Users of the operating system.
    Users,
    /// Principals that have made something.
    Principals,
    /// Paths of HTTP endpoints.
    Paths,
    /// Not named: only `ANY` and `NONE` are possible.
    All,
}

/// The level that an action needs.
#[derive(Debug, Clone, Copy)]
enum Needed {
    /// This level.
    Level(Level),
    /// [`Level::Manage`], or [`Level::Run`] for what belongs to the client.
    Owner,
}

struct Row {
    name: &'static str,
    /// Name of the field with the objects, in a list of Apache Mesos. `None`: Mesos has no such list.
    field: Option<&'static str>,
    needed: Needed,
    words: &'static str,
}

macro_rules! permissions {
    (@needed Owner) => { Needed::Owner };
    (@needed $level:ident) => { Needed::Level(Level::$level) };
    (@field -) => { None };
    (@field $field:ident) => { Some(stringify!($field)) };
    ($($permission:ident = $name:ident ($field:tt) $needed:ident $words:literal;)*) => {
        /// An action that needs a permission.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        #[allow(missing_docs, reason = "the table names them")]
        pub enum Permission { $($permission,)* }

        impl Permission {
            /// All permissions.
            pub const ALL: &[Permission] = &[$(Permission::$permission,)*];

            const fn row(self) -> Row {
                match self {
                    $(Permission::$permission => Row {
                        name: stringify!($name),
                        field: permissions!(@field $field),
                        needed: permissions!(@needed $needed),
                        words: $words,
                    },)*
                }
            }
        }
    };
}

permissions! {
    RegisterFrameworks = register_frameworks (roles) Run "run tasks";
    RunTasks = run_tasks (users) Run "run tasks";
    TeardownFrameworks = teardown_frameworks (framework_principals) Owner "end frameworks";
    ReserveResources = reserve_resources (roles) Run "reserve resources";
    UnreserveResources = unreserve_resources (reserver_principals) Owner "release reservations";
    CreateVolumes = create_volumes (roles) Run "create volumes";
    DestroyVolumes = destroy_volumes (creator_principals) Owner "destroy volumes";
    ResizeVolumes = resize_volumes (roles) Run "resize volumes";
    CreateBlockDisks = create_block_disks (roles) Run "create block disks";
    DestroyBlockDisks = destroy_block_disks (roles) Manage "destroy block disks";
    CreateMountDisks = create_mount_disks (roles) Run "create mount disks";
    DestroyMountDisks = destroy_mount_disks (roles) Manage "destroy mount disks";
    DestroyRawDisks = destroy_raw_disks (roles) Manage "destroy raw disks";
    GetQuotas = get_quotas (roles) View "see quotas";
    UpdateQuotas = update_quotas (roles) Admin "change quotas";
    ViewRoles = view_roles (roles) View "see roles";
    UpdateWeights = update_weights (roles) Admin "change weights";
    ViewFrameworks = view_frameworks (users) View "see frameworks";
    ViewTasks = view_tasks (users) View "see tasks";
    ViewExecutors = view_executors (users) View "see executors";
    ViewFlags = view_flags (flags) Admin "see flags";
    GetEndpoints = get_endpoints (paths) View "read the page";
    AccessMesosLogs = access_mesos_logs (logs) Admin "read logs";
    SetLogLevel = set_log_level (level) Admin "change log levels";
    AccessSandboxes = access_sandboxes (users) Run "read sandboxes";
    ViewContainers = view_containers (users) View "see containers";
    LaunchNestedContainers = launch_nested_containers_as_user (users) Run "start containers";
    LaunchNestedContainersUnder = launch_nested_containers_under_parent_with_user (users) Run
        "start containers in tasks";
    LaunchSessions = launch_nested_container_sessions_as_user (users) Run "open sessions";
    LaunchSessionsUnder = launch_nested_container_sessions_under_parent_with_user (users) Run
        "open sessions in tasks";
    AttachInput = attach_containers_input (users) Run "write to containers";
    AttachOutput = attach_containers_output (users) Run "read the output of containers";
    KillNestedContainers = kill_nested_containers (users) Run "end containers";
    WaitNestedContainers = wait_nested_containers (users) Run "wait for containers";
    RemoveNestedContainers = remove_nested_containers (users) Run "remove containers";
    LaunchStandaloneContainers = launch_standalone_containers (users) Admin
        "start standalone containers";
    KillStandaloneContainers = kill_standalone_containers (users) Admin "end standalone containers";
    WaitStandaloneContainers = wait_standalone_containers (users) Admin
        "wait for standalone containers";
    RemoveStandaloneContainers = remove_standalone_containers (users) Admin
        "remove standalone containers";
    ViewStandaloneContainers = view_standalone_containers (users) View "see standalone containers";
    RegisterAgents = register_agents (agents) Admin "add agents";
    DrainAgents = drain_agents (agents) Admin "drain agents";
    DeactivateAgents = deactivate_agents (agents) Admin "deactivate agents";
    ReactivateAgents = reactivate_agents (agents) Admin "activate agents";
    MarkAgentsGone = mark_agents_gone (agents) Admin "remove agents";
    UpdateMaintenance = update_maintenance_schedules (machines) Admin "schedule maintenance";
    GetMaintenance = get_maintenance_schedules (machines) View "see the maintenance schedule";
    StartMaintenance = start_maintenances (machines) Admin "take machines down";
    StopMaintenance = stop_maintenances (machines) Admin "bring machines up";
    GetMaintenanceStatus = get_maintenance_statuses (machines) View "see machines in maintenance";
    PruneImages = prune_images (images) Admin "remove images";
    ModifyResourceProviders = modify_resource_provider_configs (resource_providers) Admin
        "configure resource providers";
    MarkResourceProvidersGone = mark_resource_providers_gone (resource_providers) Admin
        "remove resource providers";
    ViewResourceProviders = view_resource_providers (resource_providers) View
        "see resource providers";
    KillTasks = kill_tasks (-) Owner "end tasks";
    ChangeWork = change_work (-) Owner "change what runs";
    UseSchedulers = use_schedulers (-) Owner "use schedulers";
    SetSecrets = set_secrets (-) Manage "change secrets";
    SetComposeSecrets = set_compose_secrets (-) Run "change secrets of Compose projects";
    RemoveUploads = remove_uploads (-) Run "remove uploads";
    SaveSnapshots = save_snapshots (-) View "save encrypted snapshots";
    GrantAccess = grant_access (-) Manage "change grants";
    IssueTokens = issue_tokens (-) Admin "issue tokens";
    Operate = operate (-) Admin "operate the cluster";
}

impl Permission {
    /// Returns the name, which is that of the list in the ACLs of Apache Mesos, if there is one.
    pub const fn name(self) -> &'static str {
        self.row().name
    }

    /// Returns the level that allows the action.
    pub const fn level(self) -> Level {
        match self.row().needed {
            Needed::Level(level) => level,
            Needed::Owner => Level::Manage,
        }
    }

    /// Returns whether [`Level::Run`] is sufficient for what belongs to the client.
    pub const fn is_for_owners(self) -> bool {
        matches!(self.row().needed, Needed::Owner)
    }

    /// Returns whether the client acts as a user of the operating system, which its grant has to name.
    pub(super) fn acts_as_user(self) -> bool {
        self.level() == Level::Run && self.objects() == Objects::Users
    }

    /// Returns the action in words, such as `run tasks`.
    pub const fn words(self) -> &'static str {
        self.row().words
    }

    /// Returns the kind of object, such as `volume`.
    pub(super) const fn thing(self) -> &'static str {
        match self {
            Permission::DestroyVolumes => "volume",
            Permission::UnreserveResources => "reservation",
            Permission::TeardownFrameworks => "framework",
            _ => "object",
        }
    }

    /// Returns the name of the field with the objects. `None`: Apache Mesos has no list for the action.
    pub(super) const fn field(self) -> Option<&'static str> {
        self.row().field
    }

    /// Returns the permission whose list decides, if there are ACLs of Apache Mesos. `None`: the rules for users of the
    /// operating system decide.
    pub(super) const fn listed(self) -> Option<Permission> {
        match self {
            Permission::KillTasks => Some(Permission::TeardownFrameworks),
            _ if self.field().is_some() => Some(self),
            _ => None,
        }
    }

    /// Returns whether the ACLs of Apache Mesos decide about the action, if there are any.
    pub const fn is_listed(self) -> bool {
        self.listed().is_some()
    }

    pub(super) fn objects(self) -> Objects {
        let standalone = [
            Permission::LaunchStandaloneContainers,
            Permission::KillStandaloneContainers,
            Permission::WaitStandaloneContainers,
            Permission::RemoveStandaloneContainers,
            Permission::ViewStandaloneContainers,
        ];
        match self.field() {
            Some("roles") => Objects::Roles,
            Some("users") if !standalone.contains(&self) => Objects::Users,
            Some("paths") => Objects::Paths,
            Some(field) if field.ends_with("principals") => Objects::Principals,
            Some(_) | None => Objects::All,
        }
    }
}

impl fmt::Display for Permission {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

/// Error: no action has this name.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[error("no action is called `{0}`")]
pub struct UnknownPermission(String);

impl FromStr for Permission {
    type Err = UnknownPermission;

    fn from_str(text: &str) -> Result<Permission, UnknownPermission> {
        let mut all = Permission::ALL.iter().copied();
        let found = all.find(|permission| permission.name() == text);
        found.ok_or_else(|| UnknownPermission(text.to_owned()))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_lists_of_apache_mesos_have_a_level() {
        let listed = Permission::ALL.iter().filter(|it| it.field().is_some());
        assert_eq!(listed.count(), 54);
        for permission in Permission::ALL {
            assert_eq!(permission.name().parse(), Ok(*permission));
        }
        assert_eq!(Permission::RunTasks.level(), Level::Run);
        assert!(Permission::DestroyVolumes.is_for_owners());
        assert!(Permission::RunTasks.acts_as_user() && !Permission::ViewTasks.acts_as_user());
        assert_eq!(Permission::KillStandaloneContainers.objects(), Objects::All);
    }
}
