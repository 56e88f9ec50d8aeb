//! Tests REQUEST with a number of tasks, and `/explain`.

use serde_json::json;

use super::*;

#[test]
fn request_with_a_count_selects_offers() {
    http(|world, address| async move {
        let (_agent, _) = world.agent("agent").await;
        let mut scheduler = Scheduler::subscribe(address, &framework()).await;
        let whole = scheduler.offer().await;
        assert!(whole["request"].is_null());
        // Both have no effect, as in Apache Mesos.
        let cpus = json!([{"name": "cpus", "type": "SCALAR", "scalar": {"value": 1}}]);
        for requests in [json!([]), json!([{"resources": cpus}])] {
            scheduler.accepted("REQUEST", json!({"requests": requests})).await;
        }
        let decline = json!({"offer_ids": [whole["id"]], "filters": {"refuse_seconds": 0.0}});
        scheduler.accepted("DECLINE", decline).await;
        let whole = scheduler.offer().await;
        assert!(whole["request"].is_null());
        let render = json!({"name": "render", "count": 2, "resources": cpus});
        let requests = json!({"requests": [render]});
        scheduler.accepted("REQUEST", requests).await;
        let decline = json!({"offer_ids": [whole["id"]]});
        scheduler.accepted("DECLINE", decline).await;
        let offer = scheduler.offer().await;
        assert_eq!(offer["request"], json!({"name": "render", "count": 2}));

        let explained = get(address, "/explain?name=render").await.json();
        let [explanation] = &explained["explanations"].as_array().unwrap()[..] else {
            panic!("{explained}")
        };
        assert_eq!(explanation["need"], json!({"cpus": 1}));
        assert_eq!(explanation["waiting"], 2);
        assert_eq!(get(address, "/explain?name=other").await.status, 404);
        let bad = json!({"requests": [{"count": 1, "constraints": ["gpu"], "resources": cpus}]});
        assert_eq!(scheduler.call("REQUEST", bad).await.status, 400);
    });
}
