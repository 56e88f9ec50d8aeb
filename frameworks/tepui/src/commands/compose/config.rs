//! `tepui compose config`: the project after variables, merges and short forms are resolved.

use std::collections::BTreeSet;
use std::process::ExitCode;

use anyhow::Result;
use deploy::Disk;
use deploy::compose::{unsupported, warn};
use serde_json::{Value, json};
use services::app::{Flaw, Flaws};
use services::compose::{Converted, Target};
use small_code::Collect as _;

use super::project::ProjectFlags;
use crate::output;
use crate::workstation::Here;

/// Prints the file with all variables, merges and short forms resolved, or checks it.
#[derive(Debug, clap::Args)]
#[command(after_help = "\
Examples:
  tepui compose config                # as YAML
  tepui compose config -q             # only errors and warnings
  tepui compose config --apps         # the apps for `tepui services apply`
")]
pub(super) struct Args {
    /// Services to print, with those that they depend on [default: all]
    #[arg(value_name = "SERVICE")]
    services: Vec<String>,
    /// Print only errors and warnings. A project that needs all agents to run on this machine gets a warning
    #[arg(long, short)]
    quiet: bool,
    /// Print JSON
    #[arg(long)]
    json: bool,
    /// Output format, as in `docker compose`
    #[arg(long, hide = true, value_parser = ["json", "yaml"])]
    format: Option<String>,
    /// Print the names of the services
    #[arg(long = "services", id = "names", conflicts_with_all = ["volumes", "images", "profiles", "apps"])]
    names: bool,
    /// Print the names of the volumes
    #[arg(long, conflicts_with_all = ["images", "profiles", "apps"])]
    volumes: bool,
    /// Print the names of the images
    #[arg(long, conflicts_with_all = ["profiles", "apps"])]
    images: bool,
    /// Print the names of the profiles
    #[arg(long, conflicts_with = "apps")]
    profiles: bool,
    /// Print the group of apps that the project becomes, as JSON
    #[arg(long)]
    apps: bool,
    /// Refuse a file that gets warnings, such as for keys that have no effect here
    #[arg(long)]
    strict: bool,
}

pub(super) fn run(flags: &ProjectFlags, args: &Args) -> Result<ExitCode> {
    if args.profiles {
        let project = flags.load()?;
        let profiles = project.services().flat_map(|(_, service)| texts(&service["profiles"]));
        return lines(profiles.collect_set());
    }
    if args.quiet || args.apps || args.strict {
        let converted = convert(flags, args)?;
        warn(&Here, &converted.warnings, args.strict)?;
        if args.apps {
            let is_complete = converted.builds.is_empty() && converted.copies.is_empty();
            if !is_complete || !converted.written.is_empty() {
                output::note(
                    "warning: the apps lack the built images and copied files that only `tepui compose up` adds",
                );
            }
            output::json(&converted.group())?;
        }
        if args.quiet || args.apps {
            return Ok(ExitCode::SUCCESS);
        }
    }
    let project = flags.select(&args.services, false)?;
    warn(&Here, project.warnings(), false)?;
    let services = project.services();
    if args.names {
        return lines(services.map(|(name, _)| name.clone()).collect_set());
    }
    if args.images {
        return lines(services.flat_map(|(_, service)| texts(&service["image"])).collect_set());
    }
    if args.volumes {
        let volumes = project.content.get("volumes").and_then(Value::as_object);
        return lines(volumes.into_iter().flat_map(|it| it.keys().cloned()).collect_set());
    }
    let mut warnings = Vec::new();
    let content = project.resolved(&Disk, &mut warnings).map_err(|flaw| Flaws(vec![flaw]))?;
    warn(&Here, &warnings, false)?;
    match args.json || args.format.as_deref() == Some("json") {
        true => output::json(&content)?,
        false => output::line(yaml(&content, 0).trim())?,
    }
    Ok(ExitCode::SUCCESS)
}

/// Converts the project for a cluster of several machines. If it can only run on this machine, that is a warning,
/// except with `--apps`, whose output may be applied to any cluster.
fn convert(flags: &ProjectFlags, args: &Args) -> Result<Converted> {
    let project = flags.select(&args.services, false)?;
    let Flaws(reasons) = match project.convert(Target::default(), &Disk) {
        Ok(converted) => return Ok(converted),
        Err(reasons) => reasons,
    };
    let target = Target { is_local: !args.apps };
    let mut converted = project.convert(target, &Disk).map_err(unsupported)?;
    converted.warnings.extend(reasons.into_iter().map(|reason| {
        let error = format!("needs all agents to run on this machine. {}", reason.error);
        Flaw { error, ..reason }
    }));
    Ok(converted)
}

fn lines(names: BTreeSet<String>) -> Result<ExitCode> {
    names.iter().try_for_each(|name| output::line(name))?;
    Ok(ExitCode::SUCCESS)
}

fn texts(value: &Value) -> Vec<String> {
    match value {
        Value::String(text) => vec![text.clone()],
        Value::Array(items) => items.iter().flat_map(texts).collect(),
        _ => Vec::new(),
    }
}

/// Formats a value as YAML. Dollar signs are doubled, as they would be variables.
fn yaml(value: &Value, depth: usize) -> String {
    let indent = "  ".repeat(depth);
    let nested = |value: &Value| match value {
        Value::Object(fields) if !fields.is_empty() => format!("\n{}", yaml(value, depth + 1)),
        Value::Array(items) if !items.is_empty() => format!("\n{}", yaml(value, depth + 1)),
        value => format!(" {}\n", yaml(value, 0)),
    };
    match value {
        Value::Object(fields) if !fields.is_empty() => {
            let fields = fields.iter();
            fields
                .map(|(name, value)| format!("{indent}{}:{}", scalar(name), nested(value)))
                .collect()
        }
        Value::Array(items) if !items.is_empty() => {
            let item = |item: &Value| match yaml(item, depth + 1).trim_start() {
                text if text.ends_with('\n') => format!("{indent}- {text}"),
                text => format!("{indent}- {text}\n"),
            };
            items.iter().map(item).collect()
        }
        Value::String(text) => scalar(&text.replace('$', "$$")),
        value => value.to_string(), // also `[]` and `{}`
    }
}

/// Returns a text in quotes, unless YAML reads it as a text anyway.
fn scalar(text: &str) -> String {
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-./".contains(c);
    let is_text = text.starts_with(|c: char| c.is_ascii_alphabetic() || c == '/');
    let is_word = ["true", "false", "null", "yes", "no", "on", "off", "y", "n"];
    match is_text && text.chars().all(is_plain) && !is_word.contains(&text.to_lowercase().as_str())
    {
        true => text.to_owned(),
        false => json!(text).to_string(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn printed_yaml_has_the_same_meaning() {
        let value = json!({
            "services": {"web": {
                "image": "nginx:1", "command": ["a", "- b", "$HOME\n", "no"], "ports": [{"target": 80, "x": [[1, 2]]}],
                "environment": {"A": null, "B": "", "1": "07"}, "networks": {}, "list": [{}, []],
            }},
        });
        let text = yaml(&value, 0);
        let read =
            text_file::definition::parse(&text).unwrap_or_else(|error| panic!("{error:#}\n{text}"));
        let mut expected = value;
        expected["services"]["web"]["command"][2] = json!("$$HOME\n");
        assert_eq!(read, expected, "{text}");
    }
}
