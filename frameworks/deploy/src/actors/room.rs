//! Compares the needs of hosts and replicas with the agents. Pure.

use api::master::{AgentState, AgentSummary};
use services::app::App;
use small_code::SortedSet;
use types::{AgentProperties, ResourceName, Role, Scalar, Siblings};

/// The two kinds of instances of a program.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Part {
    Host,
    Replica,
}

fn properties(agent: &AgentSummary) -> AgentProperties<'_> {
    AgentProperties {
        id: &agent.agent_id,
        hostname: &agent.hostname,
        attributes: &agent.attributes,
    }
}

/// Returns the active agents whose properties meet the constraints of an app.
fn suitable<'a>(
    app: &'a App,
    agents: &'a [AgentSummary],
) -> impl Iterator<Item = &'a AgentSummary> {
    agents.iter().filter(|agent| {
        let mut constraints = app.constraints.iter().filter(|it| it.is_of_agent());
        agent.state == AgentState::Active
            && constraints.all(|it| it.fits_agent(properties(agent), &Siblings::default()))
    })
}

/// Returns the number of machines that meet the constraints of an app.
pub(super) fn machines(app: &App, agents: &[AgentSummary]) -> usize {
    let names = suitable(app, agents).map(|it| it.hostname.as_str()).collect::<SortedSet<_>>();
    names.len()
}

/// Names the constraint that excludes all agents from another instance, or else what the closest agent lacks, and the
/// option that helps. `taken`: the ids of the agents of the present instances. `None`: the cause is neither a
/// constraint between instances, nor a lack of CPUs, memory or disk space.
pub(super) fn advice(
    part: Part,
    app: &App,
    role: &Role,
    agents: &[AgentSummary],
    taken: &[&str],
) -> Option<String> {
    let mut need = app.need();
    for volume in app.data_volumes() {
        need += types::Resources::new().disk_mib(volume.size_mib);
    }
    let mut others: Vec<_> = suitable(app, agents).collect();
    for constraint in app.constraints.iter().filter(|it| it.is_of_siblings()) {
        let mut siblings = Siblings::default();
        for agent in
            taken.iter().filter_map(|id| agents.iter().find(|it| it.agent_id.as_str() == *id))
        {
            siblings.add_on(constraint, properties(agent), 1);
        }
        let had_agents = !others.is_empty();
        others.retain(|agent| constraint.fits_agent(properties(agent), &siblings));
        if had_agents && others.is_empty() {
            let (who, way_out) = match part {
                Part::Host => ("host", "use fewer hosts, or deploy with another --constraint"),
                Part::Replica => ("replica", "or use fewer replicas"),
            };
            return Some(format!(
                "the constraint {constraint} leaves no machine for another {who}: add a machine, {way_out}"
            ));
        }
    }
    let shortages = others.into_iter().filter_map(|agent| {
        let free = (&agent.total - &agent.used).allocatable_to(role);
        let names = [ResourceName::MEM, ResourceName::CPUS, ResourceName::DISK].into_iter();
        let amounts = names.map(|name| (need.scalar(&name), free.scalar(&name), name));
        let lacking = amounts.filter(|(needs, has, _)| needs > has);
        let shares = lacking
            .map(|(needs, has, name)| (has.as_f64() / needs.as_f64(), agent, needs, has, name));
        shares.min_by(|a, b| a.0.total_cmp(&b.0))
    });
    let (_, agent, needs, has, name) = shortages.max_by(|a, b| a.0.total_cmp(&b.0))?;
    let is_cpus = name == ResourceName::CPUS;
    let amount = |amount: Scalar| match is_cpus {
        true => format!("{amount} CPUs"),
        false => size(amount.units()),
    };
    let (who, way_out) = match part {
        Part::Host if is_cpus => ("the new host", "use --cpus"),
        Part::Host if name == ResourceName::MEM => ("the new host", "use --mem"),
        Part::Replica if !is_cpus => ("a replica", "use --store-size"),
        Part::Host | Part::Replica => return None,
    };
    let of = if name == ResourceName::DISK { " of disk space" } else { "" };
    let (needs, has, host) = (amount(needs), amount(has), &agent.hostname);
    Some(format!("{who} needs {needs}{of}, and {host} has {has} free: {way_out}"))
}

fn size(mib: u64) -> String {
    match mib > 0 && mib.is_multiple_of(1_024) {
        true => format!("{} GiB", mib / 1_024),
        false => format!("{mib} MiB"),
    }
}

#[cfg(test)]
mod tests {
    use serde_json::{Value, json};
    use types::{Attributes, Resources};

    use super::super::rollout::tests::view;
    use super::*;

    fn agent(name: &str, state: AgentState, free_mib: u64) -> AgentSummary {
        AgentSummary {
            agent_id: format!("{name}-{free_mib}").parse().unwrap(),
            hostname: name.to_owned(),
            pid: "agent@10.0.0.1:5051".parse().unwrap(),
            state,
            total: Resources::new().cpus(1.0).mem_mib(4_096).disk_mib(500),
            used: Resources::new().mem_mib(4_096 - free_mib),
            offered: Resources::new(),
            attributes: Attributes::default(),
            tasks: 0,
            registered_ms: 0,
            condition: Default::default(),
        }
    }

    fn agents() -> [AgentSummary; 4] {
        [
            agent("n1", AgentState::Active, 600),
            agent("n2", AgentState::Active, 100),
            agent("n2", AgentState::Active, 200),
            agent("n3", AgentState::Unreachable, 900),
        ]
    }

    fn app(mut fields: Value) -> App {
        (fields["id"], fields["cmd"]) = (json!("/a"), json!("x"));
        view(fields).app
    }

    #[test]
    fn machines_are_active_and_meet_the_constraints() {
        let count =
            |constraints: Value| machines(&app(json!({"constraints": constraints})), &agents());
        assert_eq!(count(json!([["hostname", "UNIQUE"]])), 2);
        assert_eq!(count(json!([["hostname", "IS", "n2"]])), 1);
    }

    #[test]
    fn advice_names_the_closest_agent_and_the_option() {
        let advice =
            |part, fields, taken| advice(part, &app(fields), &Role::any(), &agents(), taken);
        assert_eq!(
            advice(Part::Host, json!({"mem": 1_024}), &[]).unwrap(),
            "the new host needs 1 GiB, and n1 has 600 MiB free: use --mem"
        );
        let cpus = advice(Part::Host, json!({"mem": 64, "cpus": 2}), &[]).unwrap();
        assert!(
            cpus.starts_with("the new host needs 2 CPUs") && cpus.ends_with("use --cpus"),
            "{cpus}"
        );
        assert_eq!(advice(Part::Host, json!({"mem": 64}), &[]), None);
        assert_eq!(
            advice(
                Part::Replica,
                json!({"mem": 768, "constraints": [["hostname", "UNIQUE"]]}),
                &["n1-600"]
            )
            .unwrap(),
            "a replica needs 768 MiB, and n2 has 200 MiB free: use --store-size"
        );
        let volumes = json!([{"containerPath": "data", "persistent": {"size": 1_280}}]);
        let large = json!({"mem": 64, "container": {"type": "MESOS", "volumes": volumes}});
        let disk = advice(Part::Replica, large, &[]).unwrap();
        assert!(disk.starts_with("a replica needs 1280 MiB of disk space"), "{disk}");
    }

    #[test]
    fn advice_names_the_constraint_that_excludes_all_agents() {
        let (once, twice) = (["n1-600", "n2-100"], ["n1-600", "n1-600", "n2-100", "n2-200"]);
        for (constraint, taken, expected) in [
            (json!(["hostname", "UNIQUE"]), &once[..], "hostname:UNIQUE leaves no machine"),
            (json!(["hostname", "UNIQUE"]), &once[..1], "n2 has 1 CPUs free: use --cpus"),
            (
                json!(["hostname", "MAX_PER", "2"]),
                &twice[..],
                "hostname:MAX_PER:2 leaves no machine",
            ),
            (json!(["hostname", "MAX_PER", "2"]), &once[..], "use --cpus"),
        ] {
            let app = app(json!({"mem": 64, "cpus": 2, "constraints": [constraint]}));
            let advice = advice(Part::Host, &app, &Role::any(), &agents(), taken).unwrap();
            assert!(advice.contains(expected), "{advice}");
        }
    }
}
