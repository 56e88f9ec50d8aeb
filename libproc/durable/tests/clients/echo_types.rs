//! Returns values of many types to generated clients. `values.json` has examples for each method.
#![allow(missing_docs, reason = "a doc comment changes the schema")]
#![allow(unreachable_pub, reason = "`pub` serves a method over HTTP")]
#![allow(clippy::result_large_err, reason = "each type is also sent as an error")]
#![allow(
    clippy::too_many_arguments,
    reason = "one subscription compiles faster than one for each type"
)]

use std::collections::{BTreeMap, BTreeSet, HashMap};
use std::net::{IpAddr, SocketAddr};
use std::num::NonZeroU32;
use std::ops::{Bound, Range};
use std::time::Duration;

use durable::prelude::*;
use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

macro_rules! data {
    ($($item:item)*) => { $(#[derive(Debug, Clone, Serialize, Deserialize, JsonSchema)] $item)* };
}

data! {
    pub struct Line { sku: String, count: u32, note: Option<String> }
    pub struct UserId(String);
    pub struct Wrapped(Line);
    pub struct Ledger(Vec<BTreeMap<String, BTreeMap<String, u8>>>);
    pub struct Point(i32, i32);
    pub struct Marker;
    pub struct Page<T> { items: Vec<T>, next: Option<T> }
    pub struct Tree { name: String, children: Vec<Tree>, link: Option<Box<Tree>> }

    #[derive(PartialEq, Eq, PartialOrd, Ord)]
    pub enum Tier { Free, Pro }

    pub enum Level {
        /// Can wait.
        Low,
        /// Cannot wait.
        High,
        #[serde(rename = "1")]
        First,
    }

    pub enum External {
        Unit,
        /// Has a doc comment.
        Documented,
        Newtype(Line),
        Tuple(u8, String),
        Struct { number: String, tags: BTreeMap<String, u8> },
        Map(Option<BTreeMap<String, Line>>),
    }

    #[serde(tag = "type", rename_all = "snake_case")]
    pub enum Internal {
        Unit,
        Added(Line),
        Removed(Line),
        Nested(Adjacent),
        Struct { street: String, tags: BTreeMap<String, u8> },
    }

    #[serde(tag = "kind", content = "data")]
    pub enum Adjacent { Unit, Newtype(u32), Tuple(u8, String), Struct { tier: Tier } }

    #[serde(untagged)]
    pub enum Untagged { Unit, Number(i32), Text(String), Tuple(u8, String), Struct { tags: BTreeMap<String, u8> } }

    pub enum Formula { Number(i32), Negated(Box<Formula>), Sum(Vec<Formula>), Power { base: Box<Formula>, by: u8 } }

    #[serde(tag = "op")]
    pub enum Filter { Always, Not { inner: Box<Filter> }, Group { group: Group } }
    pub enum Group { All(Vec<Filter>), Named(BTreeMap<String, Filter>) }

    pub struct WithStruct { id: u8, #[serde(flatten)] line: Line }
    pub struct WithMap { id: u8, #[serde(flatten)] others: BTreeMap<String, Value> }
    pub struct WithEnums { id: u8, #[serde(flatten)] shape: Shape, #[serde(flatten)] change: Adjacent }
    pub enum Shape { Circle { radius: u8 }, Square(u8) }

    #[serde(rename_all = "camelCase", deny_unknown_fields)]
    pub struct Renamed { first_name: String, #[serde(rename = "e-mail")] mail: String, r#type: u8, from: u8 }

    #[serde(default)]
    pub struct Settings {
        retries: u8,
        tier: Tier,
        shape: Option<Shape>,
        limits: Option<BTreeMap<String, u8>>,
        #[serde(skip_serializing_if = "Vec::is_empty")]
        labels: Vec<String>,
    }

    pub struct Numbers { small: i8, count: u32, positive: NonZeroU32, size: usize, ratio: f32, exact: f64, flag: bool }
    pub struct Large { unsigned: u64, signed: i64, wide: u128, negative: i128 }
    pub struct Shapes { point: Point, marker: Marker, none: [u8; 0], span: Range<u8>, end: Bound<u8>, ledger: Ledger }
    pub struct Pages { lines: Page<Line>, numbers: Page<u8> }
    pub struct Documents { one: Value, many: Vec<Value>, named: serde_json::Map<String, Value>, maybe: Option<Value> }

    // Each method takes more than a second to compile, so these types share one.
    pub struct Records {
        numbers: Numbers,
        wrapped: Wrapped,
        pages: Pages,
        with_struct: WithStruct,
        renamed: Renamed,
        shapes: Shapes,
        namesakes: Namesakes,
    }
    pub struct Recursive { tree: Tree, formula: Formula, condition: Filter }
    pub struct Standard { ip: IpAddr, socket: SocketAddr, duration: Duration, large: Large }
    pub struct Containers { array: [Option<Level>; 2], tiers: BTreeSet<Tier>, by_tier: BTreeMap<Tier, u8> }

    // These names collide with each other, with names in the document, and with names in a client.
    pub struct Namesakes { ours: Line, theirs: drawing::Line, input: LineInput, body: ExternalStruct }
    pub struct LineInput { raw: String }
    pub struct ExternalStruct { other: bool }
    pub struct Response { code: u8 }

    #[derive(thiserror::Error)]
    #[error("refused")]
    #[serde(transparent)]
    pub struct Refusal<T>(T);
}

mod drawing {
    use super::{Deserialize, JsonSchema, Serialize};

    data! { pub struct Line { length: u8 } }
}

impl Default for Settings {
    fn default() -> Settings {
        let (shape, limits) = (Some(Shape::Square(1)), Some(BTreeMap::new()));
        Settings { retries: 3, tier: Tier::Pro, shape, limits, labels: Vec::new() }
    }
}

impl<T: Serialize + serde::de::DeserializeOwned> durable::ResponseError for Refusal<T> {
    fn status(&self) -> u16 {
        409
    }
}

#[derive(Default, Serialize, Deserialize)]
pub struct Echo {}

macro_rules! echo {
    ($($name:ident: $ty:ty,)*) => {
        data! { pub struct Arguments { $($name: $ty),* } }

        #[entity(publishes = External)]
        impl Echo {
            $(pub fn $name(&self, value: $ty, refuse: bool) -> Result<$ty, Refusal<$ty>> {
                if refuse { Err(Refusal(value)) } else { Ok(value) }
            })*

            #[subscription]
            pub fn follow(&self, $($name: $ty),*) -> Arguments {
                Arguments { $($name),* }
            }

            /// Has the parameters of a call that changes its entity.
            pub fn touch(&mut self) {}
        }
    };
}

echo! {
    unit: (),
    letter: char,
    octets: Vec<u8>,
    user: UserId,
    optional: Option<Line>,
    nested_option: Option<Option<u32>>,
    optional_tier: Option<Tier>,
    outcome: Result<BTreeMap<String, u8>, External>,
    mixed_tuple: (String, u32, Line),
    by_number: HashMap<i32, Line>,
    any_json: Value,
    documents: Documents,
    tier: Tier,
    level: Level,
    external: External,
    internal: Internal,
    adjacent: Adjacent,
    untagged: Untagged,
    with_map: WithMap,
    with_enums: WithEnums,
    settings: Settings,
    reserved: Response,
    records: Records,
    recursive: Recursive,
    standard: Standard,
    containers: Containers,
}

fn main() -> durable::Result {
    App::new("echo").entity::<Echo>().serve()
}
