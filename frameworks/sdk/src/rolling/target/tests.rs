use proptest::prelude::*;

use super::*;

fn target(instances: u32, healthy_min: f64, extra_max: f64) -> Target {
    Target {
        instances,
        replace: true,
        limits: Limits::fractions(instances, healthy_min, extra_max),
        oldest_first: false,
    }
}

fn old(id: u64) -> Member<u64> {
    Member { id, ready: true, missing: false, outdated: true, leaving: false, ending: false }
}

#[test]
fn limits_are_rounded_and_allow_progress() {
    assert_eq!(target(10, 0.5, 0.25).bounds(), (5, 12));
    assert_eq!(target(3, 1.0 / 3.0, 1.0 / 3.0).bounds(), (1, 4));
    assert_eq!(target(4, 1.0, 0.0).bounds(), (4, 5), "else nothing could move");
    assert_eq!(target(4, 0.7, 0.0).bounds(), (3, 4));
    assert_eq!(target(0, 1.0, 0.0).bounds(), (0, 0));
}

#[test]
fn unready_instances_are_stopped_first() {
    let members = |sick: u64| (0..4).map(move |id| Member { ready: id != sick, ..old(id) });
    let scale = Target { replace: false, ..target(2, 1.0, 1.0) };
    let stop = |target: Target, sick| target.moves(&members(sick).collect::<Vec<_>>()).stop;
    assert_eq!(stop(scale, 9), [3, 2]);
    assert_eq!(stop(scale, 0), [0, 3]);
    let oldest_first = true;
    assert_eq!(stop(Target { oldest_first, ..scale }, 9), [0, 1]);
}

#[test]
fn leaving_instance_ends_after_its_replacement_is_ready() {
    let scale = Target { replace: false, ..target(2, 1.0, 1.0) };
    let leaving = Member { leaving: true, ..old(1) };
    let moves = |third: &[Member<u64>]| {
        let two = [leaving.clone(), old(2)];
        scale.moves(&[&two, third].concat())
    };
    let start = Moves { stop: Vec::new(), start: 1 };
    assert_eq!(moves(&[]), start);
    let new = |ready, missing| Member { ready, missing, ..old(3) };
    assert_eq!(moves(&[new(false, false)]), Moves::default());
    assert_eq!(moves(&[new(true, true)]), Moves::default(), "it may have ended");
    assert_eq!(moves(&[new(true, false)]).stop, [1]);
    assert!(!scale.is_reached(&[leaving.clone(), old(2)]));
}

#[test]
fn batch_limits_replacements_but_not_lost_instances() {
    let batch = Target {
        limits: Limits { healthy_min: 0, extra_max: 10, batch: 2 },
        ..target(10, 0.0, 0.0)
    };
    let members: Vec<_> = (0..10).map(old).collect();
    let moves = batch.moves(&members);
    assert_eq!((moves.stop.len(), moves.start), (2, 2));
    assert_eq!(batch.moves(&members[..5]).start, 5, "five were lost");
}

/// A random event between two decisions.
#[derive(Debug, Clone)]
enum Fate {
    Starts(usize),
    Fails(usize),
    Sickens(usize),
    Ends(usize),
}

fn fates() -> impl Strategy<Value = Vec<Fate>> {
    let fate = prop_oneof![
        4 => any::<usize>().prop_map(Fate::Starts),
        3 => any::<usize>().prop_map(Fate::Ends),
        1 => any::<usize>().prop_map(Fate::Fails),
        1 => any::<usize>().prop_map(Fate::Sickens),
    ];
    prop::collection::vec(fate, 0..400)
}

fn suffer(members: &mut Vec<Member<u64>>, fate: &Fate) {
    let (Fate::Starts(place) | Fate::Fails(place) | Fate::Sickens(place) | Fate::Ends(place)) =
        fate;
    let Some(place) = place.checked_rem(members.len()) else {
        return;
    };
    match fate {
        Fate::Starts(_) => members[place].ready = !members[place].ending,
        Fate::Sickens(_) => members[place].ready = false,
        Fate::Fails(_) => drop(members.remove(place)),
        Fate::Ends(_) if members[place].ending => drop(members.remove(place)),
        Fate::Ends(_) => {}
    }
}

/// Applies the next moves, and checks the limits.
fn step(
    target: &Target,
    members: &mut Vec<Member<u64>>,
    next: &mut u64,
) -> Result<bool, TestCaseError> {
    let (least, most) = target.bounds();
    let working = |members: &[Member<u64>]| {
        let works = |it: &&Member<u64>| it.ready && !it.ending;
        members.iter().filter(works).count() as u32
    };
    let before = working(members);
    let moves = target.moves(members);
    for id in &moves.stop {
        let member = members.iter_mut().find(|member| member.id == *id).unwrap();
        prop_assert!(!member.ending);
        (member.ending, member.ready) = (true, false);
    }
    prop_assert!(working(members) >= before.min(least), "too few are healthy");
    for _ in 0..moves.start {
        *next += 1;
        members.push(Member { ready: false, outdated: false, ..old(*next) });
    }
    let over = moves.start > 0 && members.len() as u32 > most;
    prop_assert!(!over, "{} run, and at most {most} may", members.len());
    Ok(!moves.stop.is_empty() || moves.start > 0)
}

proptest! {
    #[test]
    fn update_stays_within_limits_and_completes(
        had in 0_u32..60, wanted in 0_u32..60, healthy in 0.0..=1.0_f64, extra in 0.0..=1.0_f64,
        batch in prop_oneof![Just(u32::MAX), 0_u32..20], fates in fates(),
    ) {
        let mut target = target(wanted, healthy, extra);
        target.limits.batch = batch;
        let mut next = u64::from(had);
        let mut members: Vec<_> = (0..next).map(old).collect();
        for fate in &fates {
            step(&target, &mut members, &mut next)?;
            suffer(&mut members, fate);
        }
        // From here on, all instances start and end as told.
        for _ in 0..500 {
            if target.is_reached(&members) { break }
            let moved = step(&target, &mut members, &mut next)?;
            let waits = members.iter().any(|it| it.ending || !it.ready);
            prop_assert!(moved || waits, "nothing moves: {members:?}");
            members.retain(|it| !it.ending);
            members.iter_mut().for_each(|it| it.ready = true);
        }
        prop_assert!(target.is_reached(&members), "{} of {wanted}", members.len());
        prop_assert_eq!(target.moves(&members), Moves::default());
    }
}
