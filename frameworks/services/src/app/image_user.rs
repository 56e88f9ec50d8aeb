//! Whether the instances of an app run as the user of their image.

use mesos_api::ContainerOptions;

use super::App;
use super::container::Parameter;

impl App {
    /// Returns whether the program runs as a user of the image, even if the app has a user of the machines.
    pub fn has_image_user(&self) -> bool {
        let parameters = self.docker().into_iter().flat_map(|it| &it.parameters);
        let options = ContainerOptions::parse(parameters.map(|it| (&*it.key, &*it.value)));
        options.is_ok_and(|it| it.image_user || it.user.is_some())
    }

    /// Lets the program run as the user of the image. No effect without an image.
    pub fn use_image_user(&mut self) {
        if let Some(docker) = self.container.as_mut().and_then(|it| it.docker.as_mut()) {
            let key = ContainerOptions::IMAGE_USER.to_owned();
            docker.parameters.retain(|it| it.key != key);
            docker.parameters.push(Parameter { key, value: "true".to_owned() });
        }
    }

    /// Returns whether instances write to volumes or directories of the machines as the user of their task, not as that
    /// of their image. For root, that is the same.
    pub fn writes_as_submitter(&self) -> bool {
        let mut volumes = self.container.iter().flat_map(|it| &it.volumes);
        let is_of_machine = |path: &String| path.starts_with('/');
        let writes = self.keeps_data()
            || volumes.any(|it| it.mode == "RW" && it.host_path.iter().any(is_of_machine));
        writes && !self.has_image_user() && self.user.as_deref() != Some("root")
    }
}
