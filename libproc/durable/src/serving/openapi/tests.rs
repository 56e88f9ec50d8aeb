//! Details of the document. Real generators read it in the tests `clients::echo_types` of the crate `tepui`.

use super::*;

fn request<T: JsonSchema>() -> (Value, Components) {
    let mut requests =
        Direction::new(SchemaSettings::draft2020_12().for_deserialize(), "/requests");
    (requests.schema(Schemas::<T>::SCHEMA, format_args!("")), requests.components())
}

#[test]
fn only_duplicate_operation_ids_get_a_number() {
    let ids = ["a_b_count", "a_b_count", "a_b_count2", "a-b_count", "ab_count"].iter().enumerate();
    let mut paths =
        ids.map(|(index, id)| (index.to_string(), json!({"post": {"operationId": id}}))).collect();
    number_duplicates(&mut paths);
    let ids = Vec::from_iter(paths.values().map(|it| &it["post"]["operationId"]));
    assert_eq!(ids, ["a_b_count", "a_b_count3", "a_b_count2", "a-b_count4", "ab_count"]);
}

#[test]
fn requests_have_ranges_and_no_unknown_fields() {
    #[derive(JsonSchema)]
    #[allow(dead_code, reason = "only the schema is read")]
    struct Seat {
        row: u32,
        #[schemars(range(max = 9))]
        number: u32,
    }
    let seat = &request::<Seat>().1["Seat"];
    assert_eq!(seat["additionalProperties"], false);
    assert_eq!(seat["properties"]["row"]["maximum"], u32::MAX);
    assert_eq!(seat["properties"]["number"]["maximum"], 9);
}

#[test]
fn schema_that_extends_itself_is_copied_once() {
    let link = json!({"type": "object", "$ref": "#/requests/Chain"});
    let components = Components::from_iter([("Chain".to_owned(), json!({"oneOf": [link]}))]);
    let mut schema = link;
    portable::simplify(&mut schema, &components);
    assert_eq!(schema, components["Chain"]);
}

#[test]
fn key_of_a_single_is_matched_literally() {
    assert_eq!(parameters::key(Some("a.b-c"))["schema"]["pattern"], r"^a\.b-c$");
}

#[test]
fn response_keeps_its_name_unless_a_method_returns_it() {
    let reference = |name| json!({"$ref": format!("{SCHEMAS}{name}")});
    for (returned, title) in [("Survey", None), ("Response", Some("ResponseModel"))] {
        let survey = object(json!({"last": reference("Response")}));
        let mut components = json!({"Response": object(json!({})), "Survey": survey});
        let reply = content("", "application/json", reference(returned));
        let paths = json!({"/": {"post": {"responses": {"200": reply}}}});
        portable::retitle_response(components.as_object_mut().unwrap(), &paths);
        assert_eq!(components["Response"]["title"].as_str(), title);
    }
}
