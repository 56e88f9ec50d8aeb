//! Definitions of apps in a snapshot. Pure.

use serde_json::Value;
use services::definition::definition;
use services::deployment::Definition;
use services::path::PathId;
use state::Entry;

use super::content::{decoded, is_of_scheduler, scheduler_value};

/// Returns the definition of an app, or those of all apps in a group, for `tepui services apply`. `None`: the snapshot
/// has neither.
pub(super) fn definitions(entries: &[Entry], path: &PathId) -> Option<Value> {
    let of_scheduler = is_of_scheduler(entries);
    let of_apps = entries.iter().filter(|entry| {
        let value = scheduler_value(&entry.name, of_scheduler);
        value.is_some_and(|value| value.starts_with("app/"))
    });
    // Job queues store values with such names, too, of another type.
    let apps = of_apps.filter_map(decoded::<Definition>);
    let apps = apps.filter(|stored| stored.app.id.is_in(path));
    let mut apps: Vec<Value> = apps.map(|stored| definition(&stored.app)).collect();
    match apps.len() {
        0 => None,
        1 => apps.pop(),
        _ => Some(Value::Array(apps)),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;
    use services::app::read_app;
    use services::version::Version;
    use state::{MemoryStorage, State, Variable};

    use super::*;

    async fn entries(prefix: &str) -> Vec<Entry> {
        let state = State::new(MemoryStorage::default());
        for id in ["/shop/db", "/shop/web", "/shopping"] {
            let app = json!({"id": id, "cmd": "serve", "instances": 2});
            let version = Version(1);
            let stored = Definition {
                app: read_app(app, &PathId::root()).unwrap().into(),
                version,
                config: version,
                scaled: version,
            };
            let name = format!("{prefix}kept/app/{}", id[1..].replace('/', "_"));
            let stored = state.store(Variable::absent(&name).mutate(stored)).await;
            assert!(stored.unwrap().is_some());
        }
        for other in ["life", "kept/jobs/kept/app/default"] {
            let other = Variable::absent(&format!("{prefix}{other}")).mutate(7_u8);
            assert!(state.store(other).await.unwrap().is_some());
        }
        state.entries_at_once().await.unwrap()
    }

    #[tokio::test]
    async fn definitions_can_be_applied_again() {
        for prefix in ["", "kept/services/"] {
            let entries = entries(prefix).await;
            let found = |path: &str| definitions(&entries, &path.parse().unwrap());
            let app = |id: &str| json!({"id": id, "cmd": "serve", "instances": 2});
            assert_eq!(found("/shop/db"), Some(app("/shop/db")));
            assert_eq!(found("/shop"), Some(json!([app("/shop/db"), app("/shop/web")])));
            assert_eq!(found("/db"), None);
        }
    }
}
