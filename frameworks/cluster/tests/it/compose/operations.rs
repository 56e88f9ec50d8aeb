//! Fixed sequences for the decisions of the client, which the model of Docker does not cover.

use api::master::GetSecrets;
use deploy::compose::UpOptions;
use deploy::{Code, Refusal};
use sdk::uploads::Uploads;
use serde_json::{Value, json};
use services::compose::Project;
use services::protocol::Scale;
use services::view::AppView;

use super::client::load;
use super::*;

/// Returns the project `shop`. Its services need no image, and its volumes no declaration.
fn shop(mut services: Value) -> Project {
    for service in services.as_object_mut().unwrap().values_mut() {
        (service["image"], service["network_mode"]) = (json!("app"), json!("host"));
    }
    let (volumes, configs) =
        (json!({"data": {}, "files": {}}), json!({"site": {"content": "text"}}));
    load(&json!({"name": "shop", "services": services, "volumes": volumes, "configs": configs}))
}

fn code(result: anyhow::Result<impl std::fmt::Debug>) -> Code {
    let error = result.unwrap_err();
    error.downcast_ref::<Refusal>().unwrap_or_else(|| panic!("{error:#}")).code
}

async fn start(cluster: &Cluster) -> Client {
    start_agents(cluster).await;
    let mut client = Client::start(cluster, "shop");
    client.waits = true;
    client
}

async fn view(client: &Client, service: &str) -> AppView {
    client.ask(List { group: format!("/shop/{service}").parse().unwrap() }).await.unwrap().remove(0)
}

#[test]
fn client_lists_services_while_the_leading_master_crashes() {
    let history = || {
        let script = async |cluster: Cluster| {
            let client = start(&cluster).await;
            client.up_with(&shop(json!({"web": {}})), &UpOptions::default()).await.unwrap();
            let (masters, first) =
                (client.connect().await.unwrap().cluster().await.unwrap(), cluster.leading_host());
            cluster.crash(first.as_ref().unwrap()).await;
            let scheduler: deploy::Scheduler = masters.scheduler().await.unwrap();
            assert_eq!(scheduler.ask(List { group: PathId::root() }).await.unwrap().len(), 1);
            assert_ne!(cluster.leading_host(), first);
        };
        simulate(1, shape(), script).history
    };
    assert_eq!(history(), history());
}

#[test]
fn refused_up_stores_no_secret_upload_or_volume() {
    let key = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&key, "ab".repeat(32)).unwrap();
    let mut shape = Shape { masters: 1, ..shape() };
    shape.master.secrets = master::SecretStorage::KeyFile(key.path().to_owned());
    simulate(1, shape, async |cluster| {
        let (mut client, mut options) = (start(&cluster).await, UpOptions::default());
        client.up_with(&shop(json!({"db": {"volumes": ["data:/a"]}})), &options).await.unwrap();
        client.waits = false;
        let masters = client.connect().await.unwrap().cluster().await.unwrap();
        let stored = async || {
            let secrets = masters.ask(GetSecrets {}).await.unwrap().unwrap().len();
            let uploads = Uploads::new(&masters.sdk()).list().await.unwrap().uploads.len();
            [secrets, uploads, client.volumes().await.len()]
        };
        let renamed =
            shop(json!({"db": {"volumes": ["files:/a", "./logs:/b"], "configs": ["site"]}}));
        let refused = client.up_with(&renamed, &options).await.unwrap_err();
        assert!(refused.to_string().contains("--new-volumes"), "{refused:#}");
        assert_eq!(stored().await, [0, 0, 1]);
        options.new_volumes = true;
        client.up_with(&renamed, &options).await.unwrap();
        assert_eq!(stored().await, [1, 1, 3]);
    });
}

#[test]
fn service_with_data_only_gets_another_user_by_force() {
    // Simulated agents give real directories to the user, and only root can have two users.
    if sdk::submitter().as_deref() != Some("root") {
        return println!("NOT TRIED: needs root");
    }
    simulate(1, Shape { masters: 1, ..shape() }, async |cluster| {
        let (client, mut options) = (start(&cluster).await, UpOptions::default());
        let project = shop(json!({"db": {"volumes": ["data:/a"]}}));
        options.user.run_as = Some("nobody".to_owned());
        client.up_with(&project, &options).await.unwrap();
        client.up_with(&project, &UpOptions::default()).await.unwrap();
        options.user.run_as = Some("root".to_owned());
        assert_eq!(code(client.up_with(&project, &options).await), Code::UserChanged);
        assert_eq!(view(&client, "db").await.app.user.as_deref(), Some("nobody"));
        options.force = true;
        client.up_with(&project, &options).await.unwrap();
        assert_eq!(view(&client, "db").await.app.user.as_deref(), Some("root"));
    });
}

#[test]
fn directory_remains_in_its_volume_without_a_writer() {
    for planted in [None, Some(Planted::ForgetsVolumes)] {
        simulate(1, Shape { masters: 1, ..shape() }, async move |cluster| {
            let mut client = start(&cluster).await;
            (client.planted, client.waits) = (planted, false);
            for mount in ["./logs:/a", "./logs:/a:ro"] {
                client
                    .up_with(&shop(json!({"db": {"volumes": [mount]}})), &UpOptions::default())
                    .await
                    .unwrap();
            }
            assert_eq!(
                view(&client, "db").await.app.externals().count(),
                usize::from(planted.is_none())
            );
        });
    }
}

#[test]
fn run_only_starts_what_is_stopped() {
    simulate(1, Shape { masters: 1, ..shape() }, async |cluster| {
        let (client, mut options) = (start(&cluster).await, UpOptions::default());
        let tool = json!({"depends_on": ["web", "cache"], "profiles": ["tools"]});
        let project = shop(json!({"web": {}, "cache": {}, "tool": tool}));
        options.scale.push(("web".to_owned(), 2));
        client.up_with(&project, &options).await.unwrap();
        client
            .ask(Scale { app: "/shop/cache".parse().unwrap(), instances: 0, force: true })
            .await
            .unwrap();
        let before = view(&client, "web").await.tasks;
        client.run_in(&project, "tool").await.unwrap();
        assert_eq!(view(&client, "cache").await.ready(), 1);
        assert_eq!((before.len(), view(&client, "web").await.tasks), (2, before));
    });
}

#[test]
fn only_up_repeats_a_failed_migration() {
    simulate(1, Shape { masters: 1, ..shape() }, async |cluster| {
        let client = start(&cluster).await;
        let project = shop(json!({
            "db": {},
            "migrate": {"command": "exit 1", "restart": "no", "depends_on": ["db"]},
            "web": {"depends_on": {"migrate": {"condition": "service_completed_successfully"}}},
        }));
        let failed_task = async || view(&client, "migrate").await.failure.unwrap().task_id;
        client.up_with(&project, &UpOptions::default()).await.unwrap_err();
        let first = failed_task().await;
        assert_eq!(code(client.run_in(&project, "web").await), Code::UnmetDependency);
        client.stop(&project).await.unwrap();
        assert_eq!(code(client.resume(&project).await), Code::UnmetDependency);
        client.run_in(&project, "migrate").await.unwrap();
        cluster.sleep(15 * SECOND).await;
        assert_eq!((view(&client, "db").await.ready(), failed_task().await), (1, first.clone()));
        client.up_with(&project, &UpOptions::default()).await.unwrap_err();
        assert_ne!(failed_task().await, first);
    });
}

#[test]
fn service_that_is_renamed_with_its_volume_is_refused_beside_a_backup() {
    simulate(1, Shape { masters: 1, ..shape() }, async |cluster| {
        let (client, options) = (start(&cluster).await, UpOptions::default());
        let backup = json!({"volumes": ["data:/b"]});
        let first = shop(json!({"db": {"volumes": ["data:/a"]}, "backup": backup}));
        client.up_with(&first, &options).await.unwrap();
        let renamed = shop(json!({"pg": {"volumes": ["files:/a"]}, "backup": backup}));
        let refused = client.up_with(&renamed, &options).await.unwrap_err();
        assert!(refused.to_string().contains("--rename=shop_files"), "{refused:#}");
    });
}
