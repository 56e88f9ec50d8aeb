use proptest::prelude::*;

use super::*;

type Instances = Vec<Instance<u32, &'static str>>;

const MINUTE: Duration = Duration::from_secs(60);

fn ready(id: u32, version: &'static str) -> Instance<u32, &'static str> {
    Instance { ready: true, ..Instance::new(id, version) }
}

/// Does what a rollout says until nothing changes. Instances become ready unless `bad` is their version.
fn play(rollout: &mut Rollout<&'static str>, instances: &mut Instances, now_ms: u64, bad: &str) {
    for _ in 0..100 {
        let next = rollout.next(instances, now_ms);
        if next.stop.is_empty() && next.start.is_empty() {
            return;
        }
        instances.retain(|instance| !next.stop.contains(&instance.id));
        for (version, count) in next.start {
            for _ in 0..count {
                let id = instances.iter().map(|it| it.id + 1).max().unwrap_or(1);
                instances.push(Instance::new(id, version));
            }
        }
        for instance in instances.iter_mut() {
            instance.ready |= instance.version != bad;
        }
    }
    panic!("the rollout never ends: {instances:?}");
}

fn versions(instances: &Instances) -> Vec<&'static str> {
    instances.iter().map(|instance| instance.version).collect()
}

#[test]
fn update_replaces_all_instances() {
    let mut rollout = Rollout::new("v1", "v1", 3);
    let mut instances = Vec::new();
    play(&mut rollout, &mut instances, 0, "");
    assert_eq!(versions(&instances), ["v1"; 3]);
    let mut rollout = Rollout::new("v1", "v2", 3);
    assert!(!rollout.is_done(&instances));
    play(&mut rollout, &mut instances, 0, "");
    assert_eq!(versions(&instances), ["v2"; 3]);
    assert!(rollout.is_done(&instances));
}

#[test]
fn paused_update_keeps_both_versions() {
    let mut rollout = Rollout::new("v1", "v2", 3);
    let mut instances = vec![ready(1, "v1"), ready(2, "v1"), ready(3, "v2")];
    rollout.pause(&instances);
    play(&mut rollout, &mut instances, 0, "");
    assert_eq!(versions(&instances), ["v1", "v1", "v2"]);
    instances.remove(2);
    play(&mut rollout, &mut instances, 0, "");
    assert_eq!(versions(&instances), ["v1", "v1", "v2"]);
    instances.remove(0);
    play(&mut rollout, &mut instances, 0, "");
    assert_eq!(versions(&instances), ["v1", "v2", "v1"]);
    rollout.resume();
    play(&mut rollout, &mut instances, 0, "");
    assert_eq!(versions(&instances), ["v2"; 3]);
}

#[test]
fn pause_does_not_stop_the_extra_instance() {
    let mut rollout = Rollout::new("v1", "v2", 2);
    let mut instances = vec![ready(1, "v1"), ready(2, "v1"), Instance::new(3, "v2")];
    rollout.pause(&instances);
    play(&mut rollout, &mut instances, 0, "v2");
    assert_eq!(versions(&instances), ["v1", "v1", "v2"]);
}

#[test]
fn aborted_update_starts_only_the_old_version() {
    let mut rollout = Rollout::new("v1", "v2", 3);
    let mut instances = vec![ready(1, "v1"), ready(2, "v2"), ready(3, "v2")];
    rollout.abort();
    play(&mut rollout, &mut instances, 0, "");
    assert_eq!(versions(&instances), ["v1", "v2", "v2"]);
    instances.remove(2);
    play(&mut rollout, &mut instances, 0, "");
    assert_eq!(versions(&instances), ["v1", "v2", "v1"]);
    rollout.roll_back();
    play(&mut rollout, &mut instances, 0, "");
    assert_eq!(versions(&instances), ["v1"; 3]);
    assert!(rollout.is_done(&instances));
}

#[test]
fn update_without_progress_is_rolled_back() {
    let mut rollout = Rollout::new("v1", "v2", 2).deadline(10 * MINUTE);
    let mut instances = vec![ready(1, "v1"), ready(2, "v1")];
    play(&mut rollout, &mut instances, 0, "v2");
    assert_eq!(versions(&instances), ["v1", "v1", "v2"]);
    let next = rollout.next(&instances, 60_000);
    assert_eq!((next.again, next.rolled_back), (Some(9 * MINUTE), false));
    let next = rollout.next(&instances, 600_000);
    assert_eq!((next.stop, next.rolled_back), (vec![3], true));
    assert_eq!(rollout.phase(), Phase::RollingBack);
    play(&mut rollout, &mut instances, 600_000, "v2");
    assert_eq!(versions(&instances), ["v1", "v1"]);
    assert_eq!(rollout.next(&instances, 600_000).again, None);
}

#[test]
fn each_ready_instance_extends_the_deadline() {
    let mut rollout = Rollout::new("v1", "v2", 2).deadline(MINUTE);
    let mut instances = vec![ready(1, "v1"), ready(2, "v1"), Instance::new(3, "v2")];
    assert_eq!(rollout.next(&instances, 0).again, Some(MINUTE));
    instances[2].ready = true;
    assert_eq!(rollout.next(&instances, 50_000).again, Some(MINUTE));
    assert!(!rollout.next(&instances, 100_000).rolled_back);
    assert!(rollout.next(&instances, 110_000).rolled_back);
}

/// A random event between two decisions.
#[derive(Debug, Clone)]
enum Act {
    Pause,
    Resume,
    Abort,
    RollBack,
    Scale(u32),
    Starts(usize),
    Fails(usize),
}

fn acts() -> impl Strategy<Value = Vec<Act>> {
    let act = prop_oneof![
        1 => Just(Act::Pause),
        1 => Just(Act::Resume),
        1 => Just(Act::Abort),
        1 => Just(Act::RollBack),
        1 => (0_u32..12).prop_map(Act::Scale),
        8 => any::<usize>().prop_map(Act::Starts),
        4 => any::<usize>().prop_map(Act::Fails),
    ];
    prop::collection::vec(act, 0..80)
}

fn act(act: &Act, rollout: &mut Rollout<&'static str>, instances: &mut Instances) {
    match act {
        Act::Pause => rollout.pause(instances),
        Act::Resume => rollout.resume(),
        Act::Abort => rollout.abort(),
        Act::RollBack => rollout.roll_back(),
        Act::Scale(count) => rollout.instances = *count,
        Act::Starts(place) | Act::Fails(place) => {
            let Some(place) = place.checked_rem(instances.len()) else {
                return;
            };
            match act {
                Act::Starts(_) => instances[place].ready = !instances[place].ending,
                _ => drop(instances.remove(place)),
            }
        }
    }
}

proptest! {
    #[test]
    fn rollout_ends_whatever_was_done_before(
        acts in acts(), healthy_min in 0_u32..12, extra_max in 0_u32..4, batch in 0_u32..4
    ) {
        let limits = Limits { healthy_min, extra_max, batch };
        let mut rollout = Rollout::new("v1", "v2", 6).limits(limits);
        let mut instances: Instances = (0..6).map(|id| ready(id, "v1")).collect();
        let mut last = 6;
        for one in &acts {
            act(one, &mut rollout, &mut instances);
            let next = rollout.next(&instances, 0);
            let least = healthy_min.min(rollout.instances) as usize;
            let works = |instances: &Instances| instances.iter().filter(|it| it.ready && !it.ending).count();
            let before = works(&instances);
            for instance in &mut instances {
                instance.ending |= next.stop.contains(&instance.id);
            }
            prop_assert!(works(&instances) >= before.min(least));
            for (version, count) in next.start {
                for _ in 0..count {
                    last += 1;
                    instances.push(Instance::new(last, version));
                }
            }
        }
        // From here on, all instances start and end as told.
        instances.retain(|instance| !instance.ending);
        instances.iter_mut().for_each(|instance| instance.ready = true);
        rollout.resume();
        play(&mut rollout, &mut instances, 0, "");
        prop_assert!(rollout.is_done(&instances), "{rollout:?} {instances:?}");
    }
}
