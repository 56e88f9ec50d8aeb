//! Environment variables of a job's programs: the settings of the job, and those that Hadoop sets
//! for each task.

use super::{Assignment, TaskKind};
use crate::job::{FORMER, Plan};

/// Returns the variables of an attempt. If a name occurs twice, the later one applies.
pub(super) fn variables(plan: &Plan, assignment: &Assignment) -> Vec<(String, String)> {
    let spec = &plan.spec;
    let mut settings = spec.settings.clone();
    let attempt = assignment.attempt.as_str();
    let task = attempt.rsplit_once('_').map_or(attempt, |(task, _)| task);
    let (is_map, number) = match &assignment.work {
        TaskKind::Map { number, .. } => (true, *number),
        TaskKind::Reduce { number, .. } => (false, *number),
    };
    let mut own = vec![
        ("mapreduce.job.id", plan.id.to_string()),
        ("mapreduce.job.maps", plan.maps.to_string()),
        ("mapreduce.job.reduces", spec.reduces.to_string()),
        ("mapreduce.task.id", task.replacen("attempt", "task", 1)),
        ("mapreduce.task.attempt.id", attempt.to_owned()),
        ("mapreduce.task.ismap", is_map.to_string()),
        ("mapreduce.task.partition", number.to_string()),
        (
            "mapreduce.task.output.dir",
            format!("{}/{}/{attempt}", assignment.staging, Plan::ATTEMPTS),
        ),
        ("mapreduce.output.fileoutputformat.outputdir", plan.output.clone()),
        ("mapreduce.input.fileinputformat.inputdir", plan.inputs.join(",")),
    ];
    if let TaskKind::Map { split, .. } = &assignment.work {
        own.extend([
            ("mapreduce.map.input.file", split.file.clone()),
            ("mapreduce.map.input.start", split.start.to_string()),
            ("mapreduce.map.input.length", split.length.to_string()),
        ]);
    }
    settings.extend(own.into_iter().map(|(name, value)| (name.to_owned(), value)));
    let former = settings.iter().filter_map(|(name, value)| {
        let (former, _) = FORMER.iter().find(|(_, current)| current == name)?;
        Some(((*former).to_owned(), value.clone()))
    });
    let all: Vec<_> = former.collect();
    let all = all
        .into_iter()
        .chain(settings)
        .map(|(name, value)| (variable(&name), cut(value, spec.environment_max)));
    let all = all.filter(|(name, value)| !name.is_empty() && !value.contains('\0'));
    all.chain(spec.environment.iter().cloned()).collect()
}

/// Shortens a value to a number of characters.
fn cut(mut value: String, most: Option<usize>) -> String {
    let end = most.and_then(|most| value.char_indices().nth(most));
    if let Some((end, _)) = end {
        value.truncate(end);
    }
    value
}

/// Returns the name of the variable of a setting.
fn variable(name: &str) -> String {
    name.replace(|c: char| !c.is_ascii_alphanumeric(), "_")
}
