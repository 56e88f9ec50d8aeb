//! Images of containers. A separate process pulls them as root and writes its progress to the log
//! of the task. The executor is launched afterwards.

use std::path::Path;
use std::time::Duration;

use containers::{Image, ProcessPlacement};
use executor::surround;
use images::{Credentials, Meter, Pruned, Request, built, provision, provision_built, prune};
use libproc::Context;
use libproc::text::Chain;
use types::{ContainerId, ExecutorKind};

use crate::agent::Agent;
use crate::agent::members::outermost;
use crate::agent_state::{Executor, Prepared};
use crate::containerizer::{ContainerRequest, ImageRequest, remedy};
use crate::detect::disk_usage_ppm;
use crate::helper::{Helper, Purpose};
use crate::image_summary::ImageSummary;
use crate::launcher::{Destroy, ExitStatus, Io, LaunchRequest, What};
use crate::life::Input;
use crate::options::ImageOptions;
use crate::sandbox::Sandbox;
use crate::secrets::add_credentials;

/// Prefix of its log lines.
const WHO: &str = "image";
/// Delay before a new image is written to disk. By then, the system has usually done that, so other programs need not
/// wait.
const SYNC: Duration = Duration::from_secs(60);
/// Delay before unused images are removed, if an image is being pulled.
const AGAIN: Duration = Duration::from_secs(60);

/// Explains why an image could not be pulled, from the log and the exit status of the process.
pub(crate) fn why_not(sandbox: &Path, how: ExitStatus) -> String {
    let why = Sandbox::at(sandbox).last_output(WHO);
    let why = why.unwrap_or_else(|| format!("the process that pulls it {how}"));
    format!("{}: {why}", crate::NO_IMAGE)
}

/// Returns the id of the process that pulls the image of a container.
fn provisioner(container_id: &ContainerId) -> String {
    let container_id = container_id.clone();
    Helper::Provisioner { container_id }.to_string()
}

/// Main function of the process that pulls an image. Returns its exit status.
pub(crate) fn run(request: &[u8]) -> i32 {
    let request: Request = match libproc::decode(request) {
        Ok(request) => request,
        Err(error) => {
            eprintln!("{WHO}: the request of the agent is invalid: {error}");
            return 1;
        }
    };
    // An ordinary user can create the files of other users only in a user namespace.
    if let Some(user) = request.user_namespace.filter(|user| user.others.is_some())
        && let Err(error) = user.enter()
    {
        eprintln!("{WHO}: {error}");
        return 1;
    }
    let meter = Meter::watched(WHO, request.stall);
    let provisioned = if built::is_built(&request.name) {
        let sandbox = Path::new(".");
        let provisioned = provision_built(&request, sandbox, &meter);
        // The tasks of a group share a sandbox, and their images can have common layers.
        if outermost(&request.container_id) == request.container_id {
            built::remove_parts(sandbox);
        }
        provisioned
    } else {
        provision(&request, &meter)
    };
    let Err(error) = provisioned else {
        return 0;
    };
    eprintln!("{WHO}: could not pull '{}': {}", request.name, Chain(&error));
    1
}

/// Returns the image that a container requires, or an error if the agent does not support images.
pub(crate) fn image_for(
    request: &LaunchRequest,
    settings: Option<&ContainerRequest>,
) -> Result<Option<ImageRequest>, String> {
    let image = settings.and_then(|settings| settings.image.clone());
    match (image, &request.place) {
        (None, _) => Ok(None),
        (asked @ Some(_), ProcessPlacement::New(_)) => Ok(asked),
        (Some(asked), ProcessPlacement::Here | ProcessPlacement::Inside(_)) => {
            Err(format!("the image '{}' requires Linux containers: {}", asked.name, remedy()))
        }
    }
}

impl Agent {
    /// Pulls the image for the launch of an executor.
    pub(crate) fn provision_for_launch(
        &mut self,
        container_id: &ContainerId,
        ctx: &mut Context<Self>,
    ) {
        let activity = self.state.activity(container_id);
        let Some(prepared) = activity.and_then(|activity| activity.launch.as_ref()) else {
            return;
        };
        let (image, place) = (prepared.image.clone(), prepared.request.clone());
        let secrets = prepared.secrets.clone();
        let Some(mut image) = image else { return };
        let executor = self.state.executor_in(container_id);
        let used = executor.and_then(|executor| executor.settings.secrets());
        add_credentials(&mut image, used, Some(&secrets));
        let whose = (container_id, container_id);
        if let Err(error) = self.pull(whose, image, place, Purpose::Launch, ctx) {
            self.not_launched(container_id, error, ctx);
        }
    }

    /// Returns a request for an image with the settings of the agent, without a container.
    pub(super) fn image_request(&self, name: String, cached: bool) -> Request {
        let options = &self.options.images;
        Request {
            store: options.store_directory(&self.options.work_dir),
            container_id: String::new(),
            name,
            cached,
            registry: options.registry.clone(),
            credentials: options.credentials.clone().taking_unowned(!self.separates_teams()),
            ca_file: self.options.fetcher.ca_file.clone(),
            stall: self.options.fetcher.stall_timeout,
            user_namespace: self.options.containerizer.user_namespace(),
        }
    }

    /// Starts a process in `place` that pulls an image for a container. `own_id` is the id under
    /// which the container stores the image.
    ///
    /// # Errors
    /// The image settings are invalid.
    pub(super) fn pull(
        &mut self,
        (container_id, own_id): (&ContainerId, &ContainerId),
        asked: ImageRequest,
        place: LaunchRequest,
        purpose: Purpose,
        ctx: &mut Context<Self>,
    ) -> Result<(), String> {
        let mut wanted = self.image_request(asked.name, asked.cached);
        wanted.container_id = own_id.to_string();
        let Some(role) = self.state.executor_in(container_id).map(Executor::role) else {
            return Ok(()); // killed meanwhile
        };
        wanted.credentials = match asked.credentials.as_deref().map(Credentials::read) {
            Some(own) => {
                let own = own.map_err(|error| error.to_string())?;
                own.owned_by(role.as_str()).taking_unowned(!self.separates_teams())
            }
            None => wanted.credentials.used_by(role.as_str()),
        };
        let Some(activity) = self.state.activity(container_id) else {
            return Ok(()); // killed meanwhile
        };
        activity.images.insert(own_id.clone(), purpose);
        tracing::info!(container = %own_id, image = wanted.name, "pulling an image");
        let start = rmp_serde::to_vec_named(&wanted).expect("plain data encodes into memory");
        let launching = self.launch.launch(LaunchRequest {
            container_id: provisioner(own_id),
            user: None,
            limits: Vec::new(),
            outlives_agent: false,
            place: ProcessPlacement::Here,
            io: Io::Files,
            what: What::Builtin { start },
            ..place
        });
        let (container_id, own_id) = (container_id.clone(), own_id.clone());
        ctx.defer(launching, move |agent, result, ctx| {
            if let Err(error) = result
                && let Some(purpose) = agent.pulled(&container_id, &own_id)
            {
                agent.launcher_failed(&container_id, &error);
                let text = format!("Failed to start the process that pulls the image: {error}");
                match purpose {
                    Purpose::Launch => agent.not_launched(&container_id, text, ctx),
                    Purpose::HandOver(batch) => {
                        agent.member_failed(&container_id, batch, &text, ctx);
                    }
                }
            }
        });
        Ok(())
    }

    /// Removes an image from those that are being pulled, and returns its purpose. `None`: it is no
    /// longer needed.
    fn pulled(&mut self, container_id: &ContainerId, own_id: &ContainerId) -> Option<Purpose> {
        self.state.activity(container_id)?.images.remove(own_id)
    }

    /// Handles the exit of a process that pulled an image.
    pub(crate) fn image_brought(
        &mut self,
        own_id: &ContainerId,
        status: ExitStatus,
        ctx: &mut Context<Self>,
    ) {
        let container_id = ContainerId::new(outermost(own_id.as_str()));
        let container_id = container_id.unwrap_or_else(|_| own_id.clone());
        ctx.after(SYNC, Self::sync_images);
        match self.pulled(&container_id, own_id) {
            Some(Purpose::Launch) => match self.take_image(&container_id, status) {
                Ok(()) => self.live(&container_id, Input::Ready, ctx),
                Err(text) => self.not_launched(&container_id, text, ctx),
            },
            Some(Purpose::HandOver(batch)) => {
                self.member_brought(&container_id, batch, status, ctx);
            }
            // The container was killed meanwhile.
            None => self.forget_images(vec![own_id.to_string()], ctx),
        }
    }

    /// Writes new images to disk, so that they survive a power failure.
    fn sync_images(&mut self, ctx: &mut Context<Self>) {
        let store = self.images.clone();
        let synced = libproc::blocking(move || store.sync());
        ctx.defer(synced, |_, synced, _| {
            if let Err(error) = synced {
                tracing::warn!(%error, "could not write new images to disk: check the disk");
            }
        });
    }

    /// Adds the image to the launch request of its container.
    fn take_image(&mut self, container_id: &ContainerId, status: ExitStatus) -> Result<(), String> {
        let activity = self.state.activity(container_id);
        let Some(prepared) = activity.and_then(|activity| activity.launch.as_mut()) else {
            return Ok(()); // killed meanwhile
        };
        let Prepared { image, request, .. } = &mut **prepared;
        if status != ExitStatus::Exited(0) {
            return Err(why_not(&request.sandbox, status));
        }
        let found = self.images.image_of(container_id.as_str());
        let (Some(found), Some(asked), ProcessPlacement::New(container)) =
            (found, image, &mut request.place)
        else {
            return Err("The image was deleted right after it was pulled".to_owned());
        };
        ImageSummary::write(&found.image, &request.sandbox);
        let machine = &self.options.environment;
        surround(&mut request.environment, machine, &found.image.environment);
        crate::environment::add_name(&mut request.environment, request.user.as_deref());
        request.environment.extend(asked.variables.clone());
        container.image = Some(Image { rules: asked.rules, ..found.image });
        Ok(())
    }

    /// Ends the process that pulls the image for a launch, if there is one.
    pub(crate) fn stop_provisioner(&self, container_id: &ContainerId) {
        let container = self.state.container(container_id);
        if container.is_some_and(|it| it.activity.images.contains_key(container_id)) {
            self.end_provisioner(container_id);
        }
    }

    /// Ends the process that pulls the image with this id.
    pub(crate) fn end_provisioner(&self, own_id: &ContainerId) {
        self.launch.destroy(&provisioner(own_id), Destroy::Now);
    }

    /// Removes the image files of a container that has exited.
    pub(crate) fn leave_image(
        &self,
        container_id: &ContainerId,
        kind: ExecutorKind,
        ctx: &mut Context<Self>,
    ) {
        let mut left = match kind {
            ExecutorKind::Default => self.images_of_members(container_id),
            ExecutorKind::Command | ExecutorKind::Custom => Vec::new(),
        };
        if self.images.has_container(container_id.as_str()) {
            left.push(container_id.to_string());
        }
        if !left.is_empty() {
            self.forget_images(left, ctx);
        }
    }

    /// Gives the images that an earlier version has pulled to the roles that use them. Call it before the containers
    /// that have ended with the previous agent are forgotten.
    pub(crate) fn adopt_images(&self) {
        let with_role = self.images.containers().into_iter().filter_map(|own_id| {
            let executor = self.state.executor_in(&ContainerId::new(outermost(&own_id)).ok()?)?;
            Some((own_id, executor.role().to_string()))
        });
        if let Err(error) = self.images.adopt(&with_role.collect::<Vec<_>>()) {
            tracing::warn!(error = %Chain(&error), "could not record the roles of stored images: their next start needs the registry");
        }
    }

    /// Removes image files of containers of the previous agent, and schedules the removal of unused
    /// images.
    pub(crate) fn prune_images_regularly(&mut self, ctx: &mut Context<Self>) {
        let living = self.state.containers();
        let mut left = self.images.containers();
        left.retain(|left| !living.iter().any(|living| living.as_str() == outermost(left)));
        if !left.is_empty() {
            self.forget_images(left, ctx);
        }
        ctx.after(SYNC, Self::sync_images); // those of the previous agent
        if let Some(policy) = &self.options.images.gc {
            ctx.after(policy.interval, Self::collect_images);
        }
    }

    pub(crate) fn forget_images(&self, containers: Vec<String>, ctx: &mut Context<Self>) {
        let store = self.images.clone();
        let removal = move || {
            let mut errors = 0;
            for container_id in containers {
                if let Err(error) = store.forget(&container_id) {
                    tracing::warn!(%error, container = container_id, "could not remove the files of a container");
                    errors += 1;
                }
            }
            errors
        };
        ctx.defer(tokio::task::spawn_blocking(removal), |agent, errors, _| {
            // The runtime cancels the removal only when the agent ends.
            agent.counters.image_removal_errors += errors.unwrap_or(0_u64);
        });
    }

    /// Removes all unused images, because a disk is full.
    pub(crate) fn remove_unused_images(&mut self, ctx: &mut Context<Self>) {
        let images = &self.options.images;
        let excluded = images.gc.as_ref().map(|policy| policy.excluded.clone());
        let excluded = excluded.unwrap_or_default();
        let store = self.images.clone();
        if !images.store_directory(&self.options.work_dir).exists() {
            return;
        }
        let removal = move || prune(&store, &excluded);
        ctx.defer(tokio::task::spawn_blocking(removal), |_, result, _| match result {
            Ok(Ok(Some(pruned))) if pruned != Pruned::default() => {
                tracing::warn!(?pruned, "removed unused images from a full disk");
            }
            Ok(Err(error)) => tracing::warn!(%error, "could not remove images"),
            Ok(Ok(_)) | Err(_) => {}
        });
    }

    /// Removes unused images if the disk is too full.
    fn collect_images(&mut self, ctx: &mut Context<Self>) {
        let ImageOptions { gc: Some(policy), .. } = &self.options.images else {
            return;
        };
        let interval = policy.interval;
        let full = disk_usage_ppm(&self.options.work_dir).unwrap_or(0);
        if full < 1_000_000_u32.saturating_sub(policy.headroom_ppm) {
            ctx.after(interval, Self::collect_images);
            return;
        }
        let (store, excluded) = (self.images.clone(), policy.excluded.clone());
        let removal = move || prune(&store, &excluded);
        ctx.defer(tokio::task::spawn_blocking(removal), move |_, result, ctx| {
            let next = match result {
                Ok(Ok(Some(pruned))) => {
                    tracing::info!(?pruned, "removed unused images");
                    interval
                }
                Ok(Ok(None)) | Err(_) => interval.min(AGAIN),
                Ok(Err(error)) => {
                    tracing::warn!(%error, "could not remove images");
                    interval
                }
            };
            ctx.after(next, Self::collect_images);
        });
    }
}
