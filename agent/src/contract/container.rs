//! Containers, images and networks.

use mesos_api::{ContainerInfo, ContainerOptions, Image, LinuxInfo, Parameter, Volume};
use mesos_api::{ContainerType, ImageType, RLimitInfo, Secret, SecretType, TtyInfo};
use nix::unistd::geteuid;

use super::docker_options::DockerOptions;
use super::network::{docker_network, network_name, with_other_fields};
use super::{ContainerOwner, Decided as _, FieldError, Setting};
use super::{refuse, refuse_without, rlimits, stored_secret, volume};
use crate::containerizer::remedy;

decide! {
    ContainerInfo {
        kind: done "the agent creates both kinds itself, without a Docker daemon";
        volumes: checked by volumes "see Volume; requires filesystem/linux";
        hostname: checked by hostname "requires namespaces/uts; task groups use the host name of their executor";
        docker: within "see DockerInfo";
        mesos: within "see MesosInfo";
        network_infos: within "see NetworkInfo";
        linux_info: within "see LinuxInfo";
        rlimit_info: checked by limits "not supported for single tasks of a group";
        tty_info: checked by terminal "not supported for executors";
    }

    DockerInfo {
        image: checked by image "requires filesystem/linux";
        network: checked by docker_network "all but HOST require Linux containers; USER also requires network_infos";
        port_mappings: checked by with_other_fields "only with the networks BRIDGE and USER";
        privileged: refused "privileged containers are not supported: request capabilities instead";
        parameters: checked by parameters "the options of `docker run` in IMAGES; not supported for single tasks of a group";
        force_pull_image: done "the registry is asked for a newer image";
        volume_driver: refused "volume drivers are not supported";
    }

    MesosInfo {
        image: checked by named_image "see Image; requires filesystem/linux";
    }

    Image {
        kind: checked by image_kind "only DOCKER, which includes OCI images";
        appc: refused "appc images are not supported: use a docker or OCI image";
        docker: within "see DockerImage";
        cached: done "if false, the registry is asked for a newer image";
    }

    DockerImage {
        name: checked by image "a name as for `docker pull`";
        credential: silent "deprecated, and ignored by Mesos too";
        config: checked by credentials "VALUE, or REFERENCE without a key";
    }

    NetworkInfo {
        ip_addresses: checked by with_other_fields "not for the network bridge, whose addresses the agent assigns";
        name: checked by network_name "bridge, mesos-bridge or that of a CNI network; requires Linux containers. Without a name, all fields are ignored";
        groups: silent "passed on to CNI plugins";
        labels: checked by with_other_fields "host_ip/PORT/PROTOCOL is the address of the host at which the port is published; others are passed on to CNI plugins";
        port_mappings: checked by with_other_fields "ports from 1 to 65535, with the protocol tcp or udp";
    }
}

/// Checks the settings of a nested container, which an operator or an executor requests. It can have a terminal, and
/// inherits everything else from the container around it. Fields that are not listed here are rejected.
///
/// # Errors
/// A field is not supported.
pub(crate) fn check_inner(asked: &ContainerInfo) -> Result<(), FieldError> {
    let linux = |asked: &LinuxInfo| LinuxInfo {
        share_pid_namespace: asked.share_pid_namespace,
        ipc_mode: asked.ipc_mode,
        share_cgroups: asked.share_cgroups,
        ..LinuxInfo::default()
    };
    let networks = asked.network_infos.iter();
    let supported = ContainerInfo {
        kind: asked.kind,
        mesos: asked.mesos.clone().filter(|mesos| mesos.image.is_none()),
        network_infos: networks.filter(|it| it.name.is_none()).cloned().collect(),
        linux_info: asked.linux_info.as_ref().map(linux),
        tty_info: asked.tty_info.clone(),
        ..ContainerInfo::default()
    };
    let checked = match *asked == supported {
        true => Ok(()),
        false => refuse("nested containers inherit this setting from their parent container"),
    };
    checked.map_err(|unmet| unmet.under("container"))
}

/// Verifies that a container of type DOCKER has the settings for it.
pub(super) fn is_whole(asked: &ContainerInfo) -> Result<(), FieldError> {
    match (asked.kind, &asked.docker) {
        (ContainerType::Docker, None) => {
            refuse("a container of type DOCKER requires the field `docker`")
        }
        (ContainerType::Docker | ContainerType::Mesos, _) => Ok(()),
    }
}

fn volumes(asked: &[Volume], setting: &Setting<'_>) -> Result<(), FieldError> {
    let is_secret = |volume: &Volume| {
        volume
            .source
            .as_ref()
            .is_some_and(|it| it.kind == Some(mesos_api::VolumeSourceType::Secret))
    };
    if !setting.able.mounts && asked.iter().any(is_secret) {
        return refuse(format!(
            "files with secrets require Linux containers: {}, or use the secret as an environment \
             variable",
            remedy()
        ));
    }
    let mut needs_mounts = false;
    for one in asked {
        needs_mounts |= !volume::named(one, setting).transpose()?.unwrap_or(false);
    }
    if needs_mounts && !setting.able.mounts {
        return refuse_without("filesystem/linux", setting);
    }
    asked.check(setting)?;
    let wrong = asked.iter().find_map(|it| volume::requested(it).err());
    wrong.map_or(Ok(()), refuse)
}

fn hostname(asked: &Option<String>, setting: &Setting<'_>) -> Result<(), FieldError> {
    if let Some(Err(why)) = asked.as_deref().map(ContainerOptions::check_hostname) {
        return refuse(why);
    }
    match asked {
        Some(name) if name.is_empty() => Ok(()), // the same as no host name
        Some(_) if setting.whose == ContainerOwner::Member => {
            refuse("tasks of a group share one host name: set it for their executor")
        }
        Some(_) if !setting.able.hostname && setting.able.mounts && !geteuid().is_root() => {
            match setting.whose {
                ContainerOwner::Command => Ok(()), // no other container has to join its namespace
                _ => refuse("the host name of an executor requires an agent that runs as root"),
            }
        }
        Some(_) if !setting.able.hostname => refuse_without("namespaces/uts", setting),
        Some(_) | None => Ok(()),
    }
}

fn limits(asked: &Option<RLimitInfo>, setting: &Setting<'_>) -> Result<(), FieldError> {
    let Some(info) = asked else { return Ok(()) };
    if setting.whose == ContainerOwner::Member {
        return refuse(
            "tasks of a group share the resource limits of their executor: set them there",
        );
    }
    let wrong = info.rlimits.iter().find_map(|it| rlimits::limit(it).err());
    wrong.map_or(Ok(()), refuse)
}

fn terminal(asked: &Option<TtyInfo>, setting: &Setting<'_>) -> Result<(), FieldError> {
    match asked {
        Some(_) if setting.whose == ContainerOwner::Executor => {
            refuse("executors cannot have a terminal: request one for a task")
        }
        Some(_) | None => Ok(()),
    }
}

fn parameters(asked: &[Parameter], setting: &Setting<'_>) -> Result<(), FieldError> {
    if !asked.is_empty() && setting.whose == ContainerOwner::Member {
        return refuse("tasks of a group share these settings of their executor: set them there");
    }
    let options = DockerOptions::read(asked).or_else(refuse)?;
    let Err(FieldError { why, .. }) = options.info.check(setting) else { return Ok(()) };
    // The error names a field that the task does not have, so this names the option that stands for it.
    let is_cause = |one: &&Parameter| {
        let alone = DockerOptions::read(std::slice::from_ref(*one));
        alone.is_ok_and(|it| it.info.check(setting).is_err_and(|error| error.why == why))
    };
    match asked.iter().find(is_cause) {
        Some(Parameter { key, value }) => refuse(format!("{key}={value}: {why}")),
        None => refuse(why),
    }
}

fn image(name: &str, setting: &Setting<'_>) -> Result<(), FieldError> {
    if !setting.able.mounts {
        return refuse(format!("the image '{name}' requires Linux containers: {}", remedy()));
    }
    let wrong = name.parse::<images::Reference>().err();
    wrong.map_or(Ok(()), |error| refuse(error.to_string()))
}

fn named_image(image: &Option<Image>, setting: &Setting<'_>) -> Result<(), FieldError> {
    image.check(setting)?;
    match image {
        Some(image) if image.docker.is_none() => refuse("the image has no name: set `docker.name`"),
        Some(_) | None => Ok(()),
    }
}

fn image_kind(kind: &ImageType, _: &Setting<'_>) -> Result<(), FieldError> {
    match kind {
        ImageType::Docker => Ok(()),
        ImageType::Appc => refuse("appc images are not supported: use a docker or OCI image"),
    }
}

fn credentials(asked: &Option<Secret>, setting: &Setting<'_>) -> Result<(), FieldError> {
    match asked.as_ref().map(|secret| (secret.kind, &secret.value)) {
        Some((Some(SecretType::Value), Some(_))) => Ok(()),
        Some(_) | None => stored_secret(asked, setting),
    }
}
