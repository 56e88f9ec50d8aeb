//! The shape of JSON: the names of fields and the types of values, but not the values.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::Value as Json;

/// The shape of one or more values.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(super) struct Shape {
    kinds: BTreeSet<&'static str>,
    members: BTreeMap<String, Shape>,
    items: Option<Box<Shape>>,
}

impl Shape {
    pub(super) fn of(value: &Json) -> Shape {
        let mut shape = Shape::default();
        shape.add(value);
        shape
    }

    /// Adds another value that occurs in the same place.
    pub(super) fn add(&mut self, value: &Json) {
        self.kinds.insert(match value {
            Json::Null => "null",
            Json::Bool(_) => "a boolean",
            Json::Number(_) => "a number",
            Json::String(_) => "a text",
            Json::Array(_) => "a list",
            Json::Object(_) => "an object",
        });
        match value {
            Json::Array(items) => {
                for item in items {
                    self.items.get_or_insert_default().add(item);
                }
            }
            Json::Object(members) => {
                for (name, value) in members {
                    self.members.entry(name.clone()).or_default().add(value);
                }
            }
            _ => {}
        }
    }

    /// Describes the differences from the recording, by path.
    pub(super) fn differences(&self, recorded: &Shape) -> BTreeSet<String> {
        let mut found = BTreeSet::new();
        self.compare(recorded, "", &mut found);
        found
    }

    fn compare(&self, recorded: &Shape, path: &str, found: &mut BTreeSet<String>) {
        if self.kinds.is_disjoint(&recorded.kinds) {
            let kinds = |shape: &Shape| shape.kinds.iter().copied().collect::<Vec<_>>().join(", ");
            let (ours, theirs) = (kinds(self), kinds(recorded));
            found.insert(format!("`{path}` is {ours} instead of {theirs}"));
            return;
        }
        for (name, theirs) in &recorded.members {
            let path = format!("{path}.{name}");
            match self.members.get(name) {
                Some(ours) => ours.compare(theirs, &path, found),
                None => {
                    found.insert(format!("no `{path}`"));
                }
            }
        }
        for name in self.members.keys().filter(|name| !recorded.members.contains_key(*name)) {
            found.insert(format!("additional `{path}.{name}`"));
        }
        // An empty list does not show the shape of its elements.
        if let (Some(ours), Some(theirs)) = (&self.items, &recorded.items) {
            ours.compare(theirs, &format!("{path}[]"), found);
        }
    }
}

#[test]
fn shapes_compare_names_and_types_but_not_values() {
    let shape = |text: &str| Shape::of(&serde_json::from_str(text).unwrap());
    let recorded = shape(r#"{"a": 1, "b": [{"c": "x"}, {"d": true}], "e": []}"#);
    let ours = shape(r#"{"a": 2.5, "b": [{"c": "y", "d": false}], "e": [1]}"#);
    assert_eq!(ours.differences(&recorded), BTreeSet::new());
    let ours = shape(r#"{"a": "2", "b": [{"c": "y", "f": null}], "e": []}"#);
    let expected = ["`.a` is a text instead of a number", "additional `.b[].f`", "no `.b[].d`"];
    assert_eq!(ours.differences(&recorded).into_iter().collect::<Vec<_>>(), expected);
}
