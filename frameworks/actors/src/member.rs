//! Membership in a deployed program: its replicas, its hosts, its runs and commands such as `tepui actors backup`.

pub use durable::hosting::{Access, Instance, Protection, Settings};

#[cfg(test)]
mod tests {
    use super::*;
    use crate::launcher::HostConfig;

    #[test]
    fn host_of_a_run_rejects_the_settings_of_a_deployment() {
        let settings = Settings::new("bank", Protection::Tls);
        let value = settings.to_variable();
        assert_eq!(Settings::from_variable(&value), Some(settings));
        let error = serde_json::from_str::<HostConfig>(&value).err().unwrap();
        assert!(error.to_string().contains("build it again"), "{error}");
    }

    #[test]
    fn hosts_read_the_variable_that_the_master_sets() {
        assert_eq!(durable::hosting::KEY_VARIABLE, sdk::programs::KEY_VARIABLE);
    }
}
