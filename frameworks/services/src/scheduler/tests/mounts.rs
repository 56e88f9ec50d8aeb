//! Simulations of definitions that add and drop persistent volumes.

use super::volumes::{run_until, stage_with_disks, volumes};
use super::*;

type Staged = Stage<ServiceScheduler>;

fn db(names: &[&str]) -> Value {
    let volume = |name: &&str| {
        let size = if *name == "a" { 100 } else { 50 };
        json!({"containerPath": name, "persistent": {"size": size}})
    };
    let volumes: Vec<Value> = names.iter().map(volume).collect();
    with(app("/db", 1), json!({"container": {"type": "MESOS", "volumes": volumes}}))
}

/// Deploys the app with these volumes, and returns those of its task.
fn deploy(stage: &mut Staged, names: &[&str]) -> BTreeMap<String, AgentId> {
    apply(stage, db(names)).unwrap();
    run_until(stage, |it| is_calm(it.framework()));
    let mounted = volumes(stage);
    assert_eq!(mounted.len(), names.len());
    let instance = stage.framework().instances.values().next().unwrap();
    let shown = stage.framework().volumes_of(instance).into_iter();
    let shown: BTreeSet<String> = shown.map(|(_, id)| id).collect();
    assert!(shown.iter().eq(mounted.keys()));
    mounted
}

fn refusal(stage: &mut Staged, json: Value) -> String {
    apply(stage, json).unwrap_err().to_string()
}

fn remove(stage: &mut Staged) {
    let kept = Some(LeftVolumes::Kept);
    let removed = stage.visit(|it, calls| it.remove_with_volumes(&path("/db"), true, kept, calls));
    removed.unwrap();
    run_until(stage, |it| is_calm(it.framework()));
}

/// Lets the master list an agent with these volumes.
fn list(stage: &mut Staged, volumes: &BTreeMap<String, AgentId>) {
    let volume = |id: &String| {
        let reservation = types::Reservation::dynamic(Role::new(SLOT_ROLE).unwrap(), None);
        types::Resource::persistent_volume(&**id, 50, "data", reservation).unwrap()
    };
    let total = Resources::try_from(volumes.keys().map(volume).collect::<Vec<_>>()).unwrap();
    let agent = volumes.values().next().unwrap().as_str();
    let agent = summary(agent, AgentState::Active, total);
    stage.visit(|it, calls| it.on_agents(vec![agent], calls));
}

#[test]
fn named_volume_replaces_persistent_ones_only_after_their_deletion() {
    let mut stage = stage_with_disks(1);
    deploy(&mut stage, &["a"]);
    let mut named = read_app(db(&[]), &PathId::root()).unwrap();
    named.add_external(crate::app::External::named("a"), "/a", false);
    let check = |stage: &Staged| stage.framework().check_volumes(&named);
    let why = check(&stage).unwrap_err().to_string();
    assert!(why.contains("remove /db --delete-volumes"), "{why}");
    let all = Some(LeftVolumes::Deleted);
    stage.visit(|it, calls| it.remove_with_volumes(&path("/db"), true, all, calls)).unwrap();
    run_until(&mut stage, |it| it.framework().volumes().is_empty());
    check(&stage).unwrap();
}

#[test]
fn added_volumes_are_created_and_dropped_ones_return() {
    for is_removed in [false, true] {
        let mut stage = stage_with_disks(1);
        let mut change = |names: &[&str]| {
            let mounted = deploy(&mut stage, names);
            let known = stage.framework().volumes();
            let dropped = known.iter().filter(|it| it.dropped).count();
            assert_eq!(dropped, known.len() - names.len());
            if is_removed {
                remove(&mut stage);
            }
            mounted
        };
        let one = change(&["a"]);
        let both = change(&["b", "a"]);
        assert_eq!(both.first_key_value(), one.first_key_value());
        assert!(both.values().all(|it| Some(it) == one.values().next()));
        assert_eq!(change(&["b"]).last_key_value(), both.last_key_value());
        assert_eq!(change(&["b", "c"]).len(), 2);
        assert_eq!(change(&["a", "b"]), both);
    }
}

#[test]
fn added_volume_is_created_in_spite_of_crashes() {
    for seed in 0..20 {
        let mut stage = stage_with_disks(seed).crashing(0.2);
        for names in [&["a"][..], &["a", "b"], &["b"], &["a", "b", "c"]] {
            let count = |stage: &Staged| {
                let wanted = stage.framework().wanted(&path("/db"));
                wanted.map_or(0, |it| it.data_volumes().len())
            };
            while count(&stage) != names.len() {
                drop(apply(&mut stage, db(names)));
            }
            run_until(&mut stage, |it| is_calm(it.framework()) && volumes(it).len() == names.len());
        }
        assert_eq!(stage.framework().volumes().len(), 3);
    }
}

#[test]
fn nothing_starts_empty_in_place_of_data() {
    let mut stage = stage_with_disks(1);
    let both = deploy(&mut stage, &["a", "b"]);
    for _ in 0..2 {
        let why = refusal(&mut stage, db(&["a", "c"]));
        assert!(why.contains("empty volume c in place of b"), "{why}");
        let mut elsewhere = db(&["b"]);
        elsewhere["container"]["volumes"][0]["persistent"]["type"] = json!("path");
        let why = refusal(&mut stage, elsewhere);
        assert!(why.contains("cannot change its disk"), "{why}");
        if stage.framework().service(&path("/db")).is_some() {
            remove(&mut stage);
        }
    }
    deploy(&mut stage, &["a", "b"]);
    let why = refusal(&mut stage, db(&[]));
    assert!(why.contains("remove /db --keep-volumes"), "{why}");
    remove(&mut stage);
    deploy(&mut stage, &[]);
    assert!(refusal(&mut stage, db(&["a", "c"])).contains("in place of b"));
    assert_eq!(deploy(&mut stage, &["a", "b"]), both);
}

#[test]
fn only_dropped_volumes_are_forgotten_when_they_are_missing() {
    let mut stage = stage_with_disks(1);
    deploy(&mut stage, &["a"]);
    deploy(&mut stage, &["a", "b", "c"]);
    let mut left = deploy(&mut stage, &["a", "b"]);
    left.pop_last();
    list(&mut stage, &left);
    let known = stage.framework().volumes().into_iter();
    assert_eq!(known.map(|it| it.name).collect::<Vec<_>>(), ["a", "b"]);
}

#[test]
fn request_has_the_space_of_an_added_volume() {
    let mut stage = stage_with_disks(1);
    deploy(&mut stage, &["a"]);
    apply(&mut stage, db(&["a", "b"])).unwrap();
    let (task_id, _) = stage.framework().task_ids().next().unwrap();
    let requests = stage.visit(|it, calls| {
        it.on_update(update(&task_id, TaskState::Killed), calls);
        it.requests()
    });
    let space = requests[0].need.filter(types::Resource::is_unreserved);
    assert_eq!(space, Resources::new().disk_mib(50));
}

#[test]
fn schedulers_give_different_ids_to_volumes_of_the_same_second() {
    let id = |framework: &str| {
        let mut stage = stage_with_disks(1);
        stage.run(Duration::from_secs(1));
        stage.visit(|it, _| it.framework_id = Some(framework.parse().unwrap()));
        deploy(&mut stage, &["a"]).pop_first().unwrap().0
    };
    assert_eq!(id("one"), id("one"));
    assert_ne!(id("one"), id("two"));
    assert_eq!(id("one").len(), "db.1.a-".len() + 8);
}
