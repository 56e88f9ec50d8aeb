//! Compose files as values: YAML with anchors, merge keys, and the tags `!reset` and `!override`.

use std::fmt;

use serde::de::{MapAccess, SeqAccess, Visitor};
use serde::{Deserialize, Deserializer};
use serde_json::{Map, Value};
use serde_saphyr::Tagged;

/// Maximum number of comments in a file that get a missing space. The file is parsed again for each.
const REPAIRS_MAX: usize = 100;

/// A document of a file.
#[derive(Debug, Default, PartialEq)]
pub(super) struct Document {
    pub(super) value: Value,
    /// Places of the fields that replace those of earlier files instead of being merged with them. Fields with `!reset`
    /// are not in `value`.
    pub(super) replaced: Vec<Vec<String>>,
}

/// A value whose parts can have tags.
enum Content {
    Plain(Value),
    List(Vec<Tagged<Content>>),
    Fields(Vec<(String, Tagged<Content>)>),
}

/// Parses the documents of a file, without empty ones.
///
/// # Errors
/// Returns the first error with its line.
pub(super) fn parse(text: &str) -> Result<Vec<Document>, String> {
    let documents = tagged(text.trim_start_matches('\u{feff}'))?;
    let document = |content| {
        let (mut place, mut replaced) = (Vec::new(), Vec::new());
        let value = plain(content, &mut place, &mut replaced).unwrap_or_default();
        Document { value, replaced }
    };
    let documents = documents.into_iter().map(document);
    Ok(documents.filter(|it| !it.value.is_null()).collect())
}

/// Parses the documents of a file with their tags.
fn tagged(text: &str) -> Result<Vec<Tagged<Content>>, String> {
    let (mut text, mut repairs) = (text.to_owned(), 0);
    loop {
        let mut options = text_file::yaml_options(&text);
        options.legacy_octal_numbers = true; // as in Docker Compose, 0440 is octal
        let error = match serde_saphyr::from_multiple_with_options(&text, options) {
            Ok(documents) => return Ok(documents),
            Err(error) => error,
        };
        // YAML requires a space before a comment, but Docker Compose accepts `"text"# comment`.
        let location = error.location().filter(|_| repairs < REPAIRS_MAX);
        match location.and_then(|at| attached_comment(&text, at.line(), at.column())) {
            Some(offset) => text.insert(offset, ' '),
            None => return Err(format!("invalid YAML: {}", error.without_snippet())),
        }
        repairs += 1;
    }
}

/// Returns the offset of a `#` that directly follows a quote or bracket, if one is at this line and column (from 1).
fn attached_comment(text: &str, line: u64, column: u64) -> Option<usize> {
    let earlier = text.split_inclusive('\n').take(line.checked_sub(1)? as usize);
    let start: usize = earlier.map(str::len).sum();
    let (offset, _) = text[start..].char_indices().nth(column.checked_sub(1)? as usize)?;
    let (before, after) = text.split_at(start + offset);
    (before.ends_with(['"', '\'', ']', '}']) && after.starts_with('#')).then_some(before.len())
}

/// Removes the tags from a value. `None`: it has the tag `!reset`.
fn plain(
    Tagged(content, tag): Tagged<Content>,
    place: &mut Vec<String>,
    replaced: &mut Vec<Vec<String>>,
) -> Option<Value> {
    match tag.as_deref() {
        Some("!reset") => {
            replaced.push(place.clone());
            return None;
        }
        Some("!override") => replaced.push(place.clone()),
        Some(_) | None => {}
    }
    let mut inner = |name: String, value| {
        place.push(name);
        let value = plain(value, place, replaced);
        place.pop();
        value
    };
    Some(match content {
        Content::Plain(value) => value,
        Content::List(items) => {
            let items = items.into_iter().enumerate();
            items.filter_map(|(number, item)| inner(number.to_string(), item)).collect()
        }
        Content::Fields(fields) => {
            let fields = fields.into_iter();
            let fields =
                fields.filter_map(|(name, value)| Some((name.clone(), inner(name, value)?)));
            Value::Object(fields.collect::<Map<_, _>>())
        }
    })
}

impl<'de> Deserialize<'de> for Content {
    fn deserialize<D: Deserializer<'de>>(from: D) -> Result<Content, D::Error> {
        from.deserialize_any(ContentVisitor)
    }
}

struct ContentVisitor;

impl<'de> Visitor<'de> for ContentVisitor {
    type Value = Content;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a value")
    }

    fn visit_bool<E>(self, value: bool) -> Result<Content, E> {
        Ok(Content::Plain(value.into()))
    }

    fn visit_i64<E>(self, value: i64) -> Result<Content, E> {
        Ok(Content::Plain(value.into()))
    }

    fn visit_u64<E>(self, value: u64) -> Result<Content, E> {
        Ok(Content::Plain(value.into()))
    }

    // JSON has no numbers of this size, and a float would lose digits.
    fn visit_i128<E>(self, value: i128) -> Result<Content, E> {
        Ok(Content::Plain(value.to_string().into()))
    }

    fn visit_u128<E>(self, value: u128) -> Result<Content, E> {
        Ok(Content::Plain(value.to_string().into()))
    }

    fn visit_f64<E>(self, value: f64) -> Result<Content, E> {
        Ok(Content::Plain(value.into()))
    }

    fn visit_str<E>(self, value: &str) -> Result<Content, E> {
        Ok(Content::Plain(value.into()))
    }

    fn visit_unit<E>(self) -> Result<Content, E> {
        Ok(Content::Plain(Value::Null))
    }

    fn visit_none<E>(self) -> Result<Content, E> {
        Ok(Content::Plain(Value::Null))
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Content, A::Error> {
        let mut all = Vec::new();
        while let Some(item) = items.next_element()? {
            all.push(item);
        }
        Ok(Content::List(all))
    }

    fn visit_map<A: MapAccess<'de>>(self, mut entries: A) -> Result<Content, A::Error> {
        let mut all = Vec::new();
        while let Some(entry) = entries.next_entry()? {
            all.push(entry);
        }
        Ok(Content::Fields(all))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    fn one(text: &str) -> Value {
        parse(text).unwrap().remove(0).value
    }

    /// Examples of the chapters about fragments and extensions.
    #[test]
    fn anchors_and_merge_keys_are_expanded() {
        let text = "\
services:
  first:
    environment: &env
      FOO: BAR
      ZOT: QUIX
  second:
    environment:
      <<: *env
      ZOT: other
x-environment: &default-environment
  FOO: BAR
x-keys: &keys
  KEY: VALUE
both:
  << : [*default-environment, *keys]
  YET_ANOTHER: VARIABLE
";
        let value = one(text);
        let second = json!({"FOO": "BAR", "ZOT": "other"});
        assert_eq!(value["services"]["second"]["environment"], second);
        let both = json!({"FOO": "BAR", "KEY": "VALUE", "YET_ANOTHER": "VARIABLE"});
        assert_eq!(value["both"], both);
    }

    #[test]
    fn tags_replace_values_of_earlier_files() {
        let text = "\
services:
  app:
    ports: !reset []
    environment: {FOO: !reset null, A: b}
    volumes: !override
      - data:/data
";
        let document = parse(text).unwrap().remove(0);
        let app = json!({"environment": {"A": "b"}, "volumes": ["data:/data"]});
        assert_eq!(document.value["services"]["app"], app);
        let places = document.replaced.iter().map(|place| place[2..].join("."));
        let places: Vec<String> = places.collect();
        assert_eq!(places, ["ports", "environment.FOO", "volumes"]);
    }

    #[test]
    fn scalars_are_read_as_by_docker_compose() {
        let text = "[on, yes, true, 0440, 0o440, 1.10, 22:22, 2024-01-01, ~, '1', 8080:80]";
        let expected =
            json!(["on", "yes", true, 288, 288, 1.1, "22:22", "2024-01-01", null, "1", "8080:80"]);
        assert_eq!(one(text), expected);
        let long = "123456789012345678901234";
        assert_eq!(one(&format!("a: {long}")), json!({"a": long}));
        assert_eq!(one("é: 'a'# b\nc: [d]#"), json!({"é": "a", "c": ["d"]}));
        assert_eq!(one("8080: a\n"), json!({"8080": "a"}));
        assert_eq!(parse("# nothing\n"), Ok(Vec::new()));
        assert_eq!(parse("a: 1\n---\nb: 2\n").unwrap().len(), 2);
        let error = parse("a: 1\na: 2\n").unwrap_err();
        assert!(error.starts_with("invalid YAML: "), "{error}");
    }
}
