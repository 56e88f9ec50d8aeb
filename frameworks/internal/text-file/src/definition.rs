//! Reads definitions of apps and jobs: JSON, also with comments and commas at the end of lists, and YAML.

use std::fmt;
use std::io::Read;
use std::path::Path;

use anyhow::{Context as _, Result, bail};
use jsonc_parser::ParseOptions;
use serde::de::{Error as _, MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};

/// Path that stands for standard input.
const STDIN: &str = "-";

/// Reads a definition of at most `max` bytes. The path `-` is standard input.
///
/// # Errors
/// Fails if the file cannot be read, or is neither JSON nor YAML. The error names the file.
pub fn read(path: &Path, max: u64) -> Result<Value> {
    if path == Path::new(STDIN) {
        return read_from(std::io::stdin(), max).context("standard input is not valid");
    }
    let text = crate::read(path, max)?;
    parse(&text).with_context(|| format!("{} is not valid", path.display()))
}

fn read_from(source: impl Read, max: u64) -> Result<Value> {
    parse(&crate::read_from(source, max)?)
}

/// Parses JSON or YAML. Several YAML documents become a list.
///
/// # Errors
/// Fails if the text is neither. The error names the line.
pub fn parse(text: &str) -> Result<Value> {
    let text = text.trim_start_matches('\u{feff}');
    if text.trim().is_empty() {
        bail!("it is empty: expected JSON or YAML");
    }
    let value = match serde_json::from_str(text) {
        Ok(Unique(value)) => value,
        Err(_) if text.trim_start().starts_with(['{', '[', '/']) => json(text)?,
        Err(_) => yaml(text)?,
    };
    match value {
        Value::Object(_) | Value::Array(_) => Ok(value),
        _ => bail!("expected fields and their values, in JSON or YAML"),
    }
}

/// Parses JSON with comments.
fn json(text: &str) -> Result<Value> {
    let options = ParseOptions {
        allow_comments: true,
        allow_trailing_commas: true,
        allow_loose_object_property_names: false,
        allow_missing_commas: false,
        allow_single_quoted_strings: false,
        allow_hexadecimal_numbers: false,
        allow_unary_plus_numbers: false,
        allow_bare_decimal_point_numbers: false,
        allow_non_finite_numbers: false,
        allow_extended_string_escapes: false,
    };
    let value: Result<Unique, _> = jsonc_parser::parse_to_serde_value(text, &options);
    value.map(|Unique(value)| value).context("invalid JSON")
}

/// A value in which no object has a key twice. Otherwise one of the two values would be lost.
struct Unique(Value);

impl<'de> Deserialize<'de> for Unique {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Unique, D::Error> {
        from.deserialize_any(UniqueVisitor).map(Unique)
    }
}

struct UniqueVisitor;

impl<'de> Visitor<'de> for UniqueVisitor {
    type Value = Value;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_i64<E>(self, value: i64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_u64<E>(self, value: u64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_f64<E>(self, value: f64) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_str<E>(self, value: &str) -> Result<Value, E> {
        Ok(value.into())
    }

    fn visit_unit<E>(self) -> Result<Value, E> {
        Ok(Value::Null)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Value, A::Error> {
        let mut all = Vec::new();
        while let Some(Unique(item)) = items.next_element()? {
            all.push(item);
        }
        Ok(all.into())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Value, A::Error> {
        let mut all = Map::new();
        while let Some((key, Unique(value))) = entries.next_entry::<String, Unique>()? {
            if all.contains_key(&key) {
                return Err(A::Error::custom(format!("the field {key:?} is set twice")));
            }
            all.insert(key, value);
        }
        Ok(all.into())
    }
}

fn yaml(text: &str) -> Result<Value> {
    let options = crate::yaml_options(text);
    let documents = serde_saphyr::from_multiple_with_options(text, options);
    let documents: Vec<Value> =
        documents.map_err(|error| anyhow::anyhow!("invalid YAML: {}", error.without_snippet()))?;
    let mut documents: Vec<Value> = documents.into_iter().filter(|one| !one.is_null()).collect();
    Ok(match documents.len() {
        0 => Value::Null, // only comments
        1 => documents.remove(0),
        _ => {
            let lists = documents.into_iter().map(|document| match document {
                Value::Array(items) => items,
                one => vec![one],
            });
            lists.flatten().collect()
        }
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn json_may_have_comments_and_trailing_commas() {
        let text = "\u{feff}// the shop\r\n{\"id\": \"/web\", /* two */ \"instances\": 2,\r\n\t\"args\": [\"a // b\",],\r\n}\r\n";
        let expected = json!({"id": "/web", "instances": 2, "args": ["a // b"]});
        assert_eq!(parse(text).unwrap(), expected);
    }

    #[test]
    fn yaml_documents_become_a_list() {
        let text = "# the shop\r\nid: /web\r\ncmd: |\r\n  a\r\n  b\r\nenv:\r\n  DEBUG: off\r\n  ZIP: \"01\"\r\ninstances: 2\r\n";
        let web = json!({"id": "/web", "cmd": "a\nb\n", "env": {"DEBUG": "off", "ZIP": "01"}, "instances": 2});
        assert_eq!(parse(text).unwrap(), web);
        let both = parse("---\nid: /a\n---\nid: /b\n").unwrap();
        assert_eq!(both, json!([{"id": "/a"}, {"id": "/b"}]));
        assert_eq!(parse("- id: /a\n").unwrap(), json!([{"id": "/a"}]));
    }

    #[test]
    fn invalid_definition_is_explained() {
        let error = |text: &str| format!("{:#}", parse(text).unwrap_err());
        assert!(error(" \n").contains("empty"), "{}", error(" \n"));
        let missing_comma = error("{\n\"a\": 1\n\"b\": 2}");
        assert!(missing_comma.contains("comma on line 2"), "{missing_comma}");
        for twice in [
            r#"{"a": 1, "b": [{"c": 1, "c": 2}]}"#,
            "{\"a\": 1, /* again */ \"c\": 2, \"c\": 2}",
            "a: 1\nc: 2\nc: 3\n",
        ] {
            assert!(error(twice).contains('c'), "{}", error(twice));
        }
        let indented = error("a: 1\n  b: 2\n");
        assert!(indented.contains("line 2"), "{indented}");
        for text in ["web", "\"web\"", "5", "# web\n"] {
            assert!(error(text).contains("expected fields"), "{}", error(text));
        }
    }
}
