//! Parsers for values of options. Each value can also be read from a file, by `file://`.

use std::collections::BTreeMap;
use std::fmt::Display;
use std::path::Path;
use std::str::FromStr;
use std::time::Duration;

use allocator::Weight;
use api::secrets::SecretName;
use serde_json::Value;
use types::{
    Attributes, FaultDomain, ResourceLimits, ResourceName, ResourceQuantities, Resources, Role,
    Scalar,
};

/// Prefix of a value that is read from a file.
pub(crate) const FILE: &str = "file://";
/// Maximum size of such a file, in bytes.
const FILE_MAX: u64 = 16 << 20;

/// Returns the value, or the text of the file that it names.
pub(crate) fn text(value: &str) -> Result<String, String> {
    let Some(path) = value.strip_prefix(FILE) else {
        return Ok(value.to_owned());
    };
    let content = text_file::read(Path::new(path), FILE_MAX);
    let content = content.map_err(|error| format!("{error:#}"))?;
    Ok(content.trim().to_owned())
}

/// Parses a value.
fn read<T: FromStr<Err: Display>>(value: &str) -> Result<T, String> {
    text(value)?.trim().parse().map_err(|error: T::Err| error.to_string())
}

/// Parses a number, an IP address, a role, or another type with a parser.
pub(crate) fn value<T: FromStr<Err: Display>>(value: &str) -> Result<T, String> {
    read(value)
}

/// Parses a duration: `90s`, `1h30m`, or as Mesos writes it: `15secs`, `1.5mins`.
pub(crate) fn duration(value: &str) -> Result<Duration, String> {
    let text = text(value)?;
    let expected =
        |_| format!("expected a duration with a unit, such as 90s, 5m or 1h30m, found {text:?}");
    types::parse_duration(&text).map_err(expected)
}

/// Parses a number of CPUs.
pub(crate) fn cpus(value: &str) -> Result<Scalar, String> {
    read(value).map_err(|_| format!("expected a number of CPUs, such as 2 or 0.5, found {value:?}"))
}

/// Checks the address of one or several masters.
pub(crate) fn master(value: &str) -> Result<String, String> {
    let text = text(value)?;
    client::addresses::elected(&text).map_err(|error| error.to_string())?;
    Ok(text)
}

/// Parses a size of Mesos in bytes: `2GB`.
pub(crate) fn bytes(value: &str) -> Result<u64, String> {
    types::parse_bytes(&text(value)?).map_err(|error| error.to_string())
}

/// Parses a size in MB: a number, or with a unit, such as `2GB` or `512M`.
pub(crate) fn megabytes(value: &str) -> Result<Scalar, String> {
    let number = read::<Scalar>(value);
    number.or_else(|_| match bytes(value) {
        Ok(bytes) => read(&format!("{:.3}", bytes as f64 / f64::from(1 << 20))),
        Err(_) => Err(format!(
            "expected a number of MB, or a size such as 512M or 1.5GB, found {value:?}"
        )),
    })
}

/// Parses resources: `cpus:4;mem:1024`, or a JSON array.
pub(crate) fn resources(value: &str) -> Result<Resources, String> {
    let text = text(value)?;
    if text.is_empty() && value.starts_with(FILE) {
        return Err("the file is empty: leave out the flag to use the default".to_owned());
    }
    let resources =
        if text.trim_start().starts_with('[') { Resources::from_json(&text) } else { text.parse() };
    resources.map_err(|error| error.to_string())
}

/// Parses the resources of an agent, which may set some to zero.
pub(crate) fn agent_resources(value: &str) -> Result<local::AgentResources, String> {
    Ok(local::AgentResources::new(resources(value)?, &text(value)?))
}

/// Parses attributes: `rack:r1;level:10`.
pub(crate) fn attributes(value: &str) -> Result<Attributes, String> {
    read(value)
}

/// Parses the fault domain of a machine, in the JSON of Mesos: `{"fault_domain": {"region":
/// {"name": "north"}, "zone": {"name": "cellar"}}}`.
pub(crate) fn domain(value: &str) -> Result<FaultDomain, String> {
    let domain: Value = serde_json::from_str(&text(value)?).map_err(|error| error.to_string())?;
    let name = |part: &str| {
        let name = domain["fault_domain"][part]["name"].as_str();
        let name = name.filter(|name| !name.is_empty()).map(str::to_owned);
        name.ok_or_else(|| format!("expected a fault_domain with the name of its {part}"))
    };
    Ok(FaultDomain { region: name("region")?, zone: name("zone")? })
}

/// Parses weights of roles: `role=2,other=0.5`.
pub(crate) fn weights(value: &str) -> Result<Weights, String> {
    let mut weights = BTreeMap::new();
    let text = text(value)?;
    for pair in text.split(',').filter(|pair| !pair.trim().is_empty()) {
        let (role, weight) =
            pair.split_once('=').ok_or_else(|| format!("expected role=weight, found `{pair}`"))?;
        let role: Role = role.trim().parse().map_err(|error| format!("`{role}`: {error}"))?;
        let number: f64 =
            weight.trim().parse().map_err(|_| format!("`{weight}` is not a number"))?;
        let weight = Weight::from_f64(number).map_err(|error| error.to_string())?;
        if weights.insert(role, weight).is_some() {
            return Err(format!("the role of `{pair}` is listed twice"));
        }
    }
    Ok(Weights(weights))
}

/// Weights by role.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Weights(pub(crate) BTreeMap<Role, Weight>);

/// Parses amounts of resources, such as `cpus:4;mem:4096`. Rejects a misspelled `cpus`, `gpus`, `mem` or `disk`, which
/// would have no effect.
pub(crate) fn quantities(value: &str) -> Result<ResourceQuantities, String> {
    let quantities: ResourceQuantities = read(value)?;
    quantities.iter().try_for_each(|(name, _)| check_name(name))?;
    Ok(quantities)
}

/// Parses limits of resources, such as `cpus:4;gpus:0`. Unlike an amount, a limit can be 0.
pub(crate) fn limits(value: &str) -> Result<ResourceLimits, String> {
    let limits: ResourceLimits = read(value)?;
    limits.iter().try_for_each(|(name, _)| check_name(name))?;
    Ok(limits)
}

/// Rejects a misspelled name of a resource, and suggests the correct one.
fn check_name(name: &ResourceName) -> Result<(), String> {
    match correct_name(name.as_str()) {
        Some(correct) => Err(format!("unknown resource {name}: did you mean {correct}?")),
        None => Ok(()),
    }
}

/// Returns the correct name of a misspelled resource. `None`: the name is correct, or that of a custom resource.
fn correct_name(name: &str) -> Option<&'static str> {
    let correct = match name.to_lowercase().trim_end_matches('s') {
        "cpu" => "cpus",
        "gpu" => "gpus",
        "mem" | "memory" => "mem",
        "disk" => "disk",
        _ => return None,
    };
    (name != correct).then_some(correct)
}

/// Parses the minimum resources of an offer, with alternatives: `cpus:0.01|mem:32`.
pub(crate) fn min_allocatable(value: &str) -> Result<MinAllocatable, String> {
    let text = text(value)?;
    let any_of = text.split('|').map(str::trim).filter(|part| !part.is_empty());
    let any_of: Result<Vec<ResourceQuantities>, _> = any_of.map(str::parse).collect();
    any_of.map(MinAllocatable).map_err(|error| error.to_string())
}

/// Minimum resources of an offer. One of the alternatives is enough.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct MinAllocatable(pub(crate) Vec<ResourceQuantities>);

/// Parses a variable: `NAME=value`, or `NAME` for the value that it has here.
pub(crate) fn variable(text: &str) -> Result<(String, String), String> {
    match text.split_once('=') {
        Some((name, value)) if !name.is_empty() => Ok((name.to_owned(), value.to_owned())),
        None if !text.is_empty() => match std::env::var(text) {
            Ok(value) => Ok((text.to_owned(), value)),
            Err(_) => Err(format!("expected NAME=value: no variable `{text}` is set here")),
        },
        Some(_) | None => Err(format!("expected NAME=value, found `{text}`")),
    }
}

/// Parses a secret for a task: `VARIABLE=NAME`, or `PATH=NAME`, where the path has a `/`.
pub(crate) fn secret(text: &str) -> Result<(String, SecretName), String> {
    let expected = || format!("expected VARIABLE=NAME or PATH=NAME, found `{text}`");
    let (place, name) = text.rsplit_once('=').ok_or_else(expected)?;
    let is_name = !place.is_empty() && !place.contains('=');
    let is_file = place.contains('/') && !place.ends_with('/');
    match is_file || is_name && !place.contains('/') {
        true => Ok((
            place.to_owned(),
            name.parse().map_err(|error: api::secrets::InvalidSecretName| error.to_string())?,
        )),
        false => Err(expected()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn domain_has_the_format_of_mesos() {
        let north = r#"{"fault_domain": {"region": {"name": "north"}, "zone": {"name": "a"}}}"#;
        let read = domain(north).unwrap();
        assert_eq!((read.region.as_str(), read.zone.as_str()), ("north", "a"));
        let error = domain(r#"{"fault_domain": {"region": {"name": "north"}}}"#).unwrap_err();
        assert!(error.contains("its zone"), "{error}");
    }

    #[test]
    fn errors_say_what_is_expected() {
        assert!(duration("90").unwrap_err().contains("90s"));
        assert!(cpus("500m").unwrap_err().contains("0.5"));
        assert!(megabytes("1,5g").unwrap_err().contains("1.5GB"));
    }

    #[test]
    fn value_is_read_from_file_url() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "15secs\n").unwrap();
        let value = format!("file://{}", file.path().display());
        assert_eq!(duration(&value), Ok(Duration::from_secs(15)));
        assert!(duration("file:///no/such/file").unwrap_err().contains("/no/such/file"));
    }

    #[test]
    fn weights_are_positive_and_unique_for_each_role() {
        let read = weights("a=2, b/c=0.5").unwrap();
        let thousandths: Vec<u64> = read.0.into_values().map(Weight::thousandths).collect();
        assert_eq!(thousandths, [2_000, 500]);
        for bad in ["a", "a=0", "a=-1", "a=x", "a=NaN", "a=1,a=2", "/=1"] {
            assert!(weights(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn minimum_offer_has_alternatives() {
        assert_eq!(min_allocatable("cpus:0.01|mem:32").unwrap().0.len(), 2);
        assert_eq!(min_allocatable("").unwrap(), MinAllocatable::default());
        assert!(min_allocatable("cpus").is_err());
        assert!(min_allocatable("mem:32|gpu:1").is_ok());
    }

    #[test]
    fn misspelled_resource_is_rejected_with_its_correct_name() {
        for (name, correct) in [
            ("cpu", "cpus"),
            ("CPUs", "cpus"),
            ("gpu", "gpus"),
            ("memory", "mem"),
            ("disks", "disk"),
        ] {
            let error = quantities(&format!("mem:1;{name}:8")).unwrap_err();
            assert!(error.ends_with(&format!("mean {correct}?")), "{error}");
        }
        assert!(quantities("cpus:8;gpus:1;mem:64;disk:5;tpus:2").is_ok());
    }

    #[test]
    fn limit_can_be_zero() {
        let expected = ResourceLimits::new()
            .with(ResourceName::CPUS, Scalar::from_units(8))
            .with(ResourceName::GPUS, Scalar::ZERO);
        assert_eq!(limits("cpus:8; gpus:0"), Ok(expected));
        assert!(limits("gpu:0").unwrap_err().contains("did you mean gpus?"));
    }

    #[test]
    fn resources_are_text_or_json() {
        let json = r#"[{"name":"cpus","type":"SCALAR","scalar":{"value":2}}]"#;
        assert_eq!(resources(json), resources("cpus:2"));
        assert!(resources("cpus:many").is_err());
    }

    #[test]
    fn empty_resources_file_is_refused() {
        let file = tempfile::NamedTempFile::new().unwrap();
        std::fs::write(file.path(), "\n").unwrap();
        let refused = resources(&format!("file://{}", file.path().display())).unwrap_err();
        assert!(refused.contains("is empty"), "{refused}");
    }

    #[test]
    fn memory_is_in_megabytes_or_has_a_unit() {
        assert_eq!(megabytes("2G"), megabytes("2048"));
        assert_eq!(megabytes("1.5"), value::<Scalar>("1.5"));
        assert!(megabytes("much").is_err());
    }

    #[test]
    fn variable_without_name_is_refused() {
        assert_eq!(variable("A=b=c"), Ok(("A".into(), "b=c".into())));
        assert!(variable("NO_SUCH_VARIABLE").is_err() && variable("").is_err());
        assert_eq!(variable("PATH").unwrap().1, std::env::var("PATH").unwrap());
        assert!(variable("=b").is_err());
    }
}
