//! Standard variables that the OpenTelemetry crates do not read, or only for other protocols.

use std::time::Duration;

use percent_encoding::percent_decode_str;

use crate::TelemetryError;

/// Default time limit of a request.
const TIMEOUT: Duration = Duration::from_secs(10);

/// Variables with the address of the collector. The first one takes precedence.
pub(crate) const ENDPOINTS: [&str; 2] =
    ["OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "OTEL_EXPORTER_OTLP_ENDPOINT"];

/// Settings from the environment.
#[derive(Debug)]
pub(crate) struct Settings {
    /// False if the export is disabled.
    pub(crate) enabled: bool,
    /// Address of the collector. `None`: the default.
    pub(crate) endpoint: Option<String>,
    /// Proportion of new traces that are recorded.
    pub(crate) sampled: f64,
    /// Time limit of a request.
    pub(crate) timeout: Duration,
    /// File with an additional certificate authority.
    pub(crate) certificate: Option<String>,
    /// True if the environment names the program.
    pub(crate) names_service: bool,
    /// Attributes of all spans, decoded. The OpenTelemetry crates read them too, but do not decode them.
    pub(crate) attributes: Vec<(String, String)>,
    /// Invalid values, in place of which the default applies.
    pub(crate) ignored: Vec<TelemetryError>,
}

const SERVICE_NAME: &str = "service.name";

/// Variables with numbers that the OpenTelemetry crates read. They ignore invalid ones without a message.
const NUMBERS: [&str; 5] = [
    "OTEL_BSP_EXPORT_TIMEOUT",
    "OTEL_BSP_MAX_CONCURRENT_EXPORTS",
    "OTEL_BSP_MAX_EXPORT_BATCH_SIZE",
    "OTEL_BSP_MAX_QUEUE_SIZE",
    "OTEL_BSP_SCHEDULE_DELAY",
];

impl Settings {
    pub(crate) fn from_env() -> Settings {
        Settings::read(|name| std::env::var(name).ok())
    }

    /// Reads the settings. `get` returns the value of a variable. Invalid values are ignored, as the specification of
    /// OpenTelemetry requires.
    fn read(get: impl Fn(&str) -> Option<String>) -> Settings {
        let get = |name| get(name).filter(|value| !value.is_empty());
        let set = |name: &'static str| get(name).map(|value| (name, value));
        // Settings for traces take precedence over those for all signals.
        let otlp = |of_traces, of_all| set(of_traces).or_else(|| set(of_all));

        let protocol = otlp("OTEL_EXPORTER_OTLP_TRACES_PROTOCOL", "OTEL_EXPORTER_OTLP_PROTOCOL");
        let endpoint = otlp(ENDPOINTS[0], ENDPOINTS[1]);
        let timeout = otlp("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", "OTEL_EXPORTER_OTLP_TIMEOUT");
        let certificate =
            otlp("OTEL_EXPORTER_OTLP_TRACES_CERTIFICATE", "OTEL_EXPORTER_OTLP_CERTIFICATE");
        let attributes = get("OTEL_RESOURCE_ATTRIBUTES").unwrap_or_default();
        let decode = |text: &str| percent_decode_str(text.trim()).decode_utf8_lossy().into_owned();
        let pairs = attributes.split(',').filter_map(|entry| entry.split_once('='));
        let mut attributes: Vec<_> =
            pairs.map(|(key, value)| (decode(key), decode(value))).collect();
        attributes.extend(get("OTEL_SERVICE_NAME").map(|name| (SERVICE_NAME.to_owned(), name)));
        let disabled = get("OTEL_SDK_DISABLED").is_some_and(|it| it.eq_ignore_ascii_case("true"));
        let mut ignored = Vec::new();
        let enabled = !disabled && or(true, exports(set("OTEL_TRACES_EXPORTER")), &mut ignored);
        let sampler = sampled(set("OTEL_TRACES_SAMPLER"), set("OTEL_TRACES_SAMPLER_ARG"));
        let mut settings = Settings {
            enabled,
            endpoint: endpoint.map(|(_, value)| value),
            sampled: or(1.0, sampler, &mut ignored),
            timeout: or(TIMEOUT, milliseconds(timeout), &mut ignored),
            certificate: certificate.map(|(_, value)| value),
            names_service: attributes.iter().any(|(key, _)| key == SERVICE_NAME),
            attributes,
            ignored: Vec::new(),
        };
        or((), check_protocol(protocol), &mut ignored);
        for variable in NUMBERS.into_iter().filter_map(set) {
            if variable.1.parse::<u64>().is_err() {
                ignored.push(invalid(variable, "expected a number"));
            }
        }
        if enabled {
            settings.ignored = ignored;
        }
        settings
    }
}

/// Returns a value, or the default if it is invalid.
fn or<T>(default: T, read: Result<T, TelemetryError>, ignored: &mut Vec<TelemetryError>) -> T {
    read.unwrap_or_else(|error| {
        ignored.push(error);
        default
    })
}

/// Name and value of a variable, if it is set.
type Variable = Option<(&'static str, String)>;

fn invalid((variable, value): (&'static str, String), expected: &'static str) -> TelemetryError {
    TelemetryError::Variable { variable, value, expected }
}

fn exports(exporter: Variable) -> Result<bool, TelemetryError> {
    match exporter {
        None => Ok(true),
        Some((_, value)) if value.eq_ignore_ascii_case("otlp") => Ok(true),
        Some((_, value)) if value.eq_ignore_ascii_case("none") => Ok(false),
        Some(other) => Err(invalid(other, "expected `otlp` or `none`")),
    }
}

fn check_protocol(protocol: Variable) -> Result<(), TelemetryError> {
    let expected = "only `http/protobuf` is supported, usually on port 4318";
    match protocol.filter(|(_, value)| !value.eq_ignore_ascii_case("http/protobuf")) {
        None => Ok(()),
        Some(other) => Err(invalid(other, expected)),
    }
}

/// Returns the proportion of new traces that are recorded.
fn sampled(sampler: Variable, argument: Variable) -> Result<f64, TelemetryError> {
    let Some(sampler) = sampler else {
        return Ok(1.0);
    };
    // Existing traces always follow their `sampled` flag, as with the `parentbased` samplers.
    let name = sampler.1.to_ascii_lowercase();
    match name.trim_start_matches("parentbased_") {
        "always_on" => Ok(1.0),
        "always_off" => Ok(0.0),
        "traceidratio" => match argument {
            None => Ok(1.0),
            Some(ratio) => match ratio.1.parse() {
                Ok(number @ 0.0..=1.0) => Ok(number),
                _ => Err(invalid(ratio, "expected a number from 0.0 to 1.0")),
            },
        },
        _ => Err(invalid(
            sampler,
            "expected `always_on`, `always_off` or `traceidratio`, optionally after `parentbased_`",
        )),
    }
}

fn milliseconds(timeout: Variable) -> Result<Duration, TelemetryError> {
    let Some(timeout) = timeout else {
        return Ok(TIMEOUT);
    };
    match timeout.1.parse() {
        Ok(milliseconds) => Ok(Duration::from_millis(milliseconds)),
        Err(_) => Err(invalid(timeout, "expected a number of milliseconds")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn read(variables: &[(&str, &str)]) -> Settings {
        let get = |name: &str| {
            let mut set = variables.iter().filter(|(set, _)| *set == name);
            set.next().map(|(_, value)| (*value).to_owned())
        };
        Settings::read(get)
    }

    #[test]
    fn empty_environment_exports_everything() {
        let settings = read(&[]);
        assert!(settings.enabled && !settings.names_service && settings.ignored.is_empty());
        assert_eq!((settings.endpoint, settings.certificate), (None, None));
        let numbers = (settings.sampled, settings.timeout);
        assert_eq!(numbers, (1.0, Duration::from_secs(10)));
    }

    #[test]
    fn settings_for_traces_take_precedence() {
        let settings = read(&[
            ("OTEL_EXPORTER_OTLP_ENDPOINT", "http://all"),
            ("OTEL_EXPORTER_OTLP_TRACES_ENDPOINT", "http://traces"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "200"),
            ("OTEL_EXPORTER_OTLP_TRACES_TIMEOUT", ""),
            ("OTEL_RESOURCE_ATTRIBUTES", "a=b%2Cc%3D%C3%A4, service.name=shop"),
            ("OTEL_TRACES_SAMPLER", "ParentBased_TraceIdRatio"),
            ("OTEL_TRACES_SAMPLER_ARG", "0.25"),
        ]);
        assert!(settings.names_service && settings.ignored.is_empty());
        assert_eq!(settings.attributes[0], ("a".to_owned(), "b,c=ä".to_owned()));
        assert_eq!(settings.endpoint.as_deref(), Some("http://traces"));
        let numbers = (settings.sampled, settings.timeout);
        assert_eq!(numbers, (0.25, Duration::from_millis(200)));
    }

    /// "Type-specific guidance" in the specification of the variables.
    #[test]
    fn invalid_values_are_reported_and_have_no_effect() {
        for (variable, value) in [
            ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc"),
            ("OTEL_TRACES_EXPORTER", "zipkin"),
            ("OTEL_TRACES_SAMPLER", "xray"),
            ("OTEL_EXPORTER_OTLP_TIMEOUT", "10s"),
            ("OTEL_BSP_SCHEDULE_DELAY", "5s"),
            ("OTEL_BSP_MAX_QUEUE_SIZE", "many"),
        ] {
            let settings = read(&[(variable, value)]);
            let [error] = settings.ignored.as_slice() else {
                panic!("{variable}: {:?}", settings.ignored)
            };
            let start = format!("{variable} is `{value}`: ");
            assert!(error.to_string().starts_with(&start), "{error}");
            assert!(settings.enabled);
            let numbers = (settings.sampled, settings.timeout);
            assert_eq!(numbers, (1.0, Duration::from_secs(10)));
        }
        let ratio =
            read(&[("OTEL_TRACES_SAMPLER", "traceidratio"), ("OTEL_TRACES_SAMPLER_ARG", "7")]);
        assert_eq!((ratio.sampled, ratio.ignored.len()), (1.0, 1));
        let disabled =
            read(&[("OTEL_SDK_DISABLED", "true"), ("OTEL_EXPORTER_OTLP_PROTOCOL", "grpc")]);
        assert!(!disabled.enabled && disabled.ignored.is_empty());
    }
}
