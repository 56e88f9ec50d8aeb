//! The routes of the shop. They need no token of the cluster, so each one decides for itself who may use it.

use std::sync::Arc;

use axum::extract::{Path, State};
use axum::http::HeaderMap;
use axum::response::sse::{Event, KeepAlive};
use axum::response::{IntoResponse, Sse};
use axum::routing::{get, post};
use axum::{Json, Router};
use durable::prelude::*;
use futures_util::StreamExt;
use ring::digest::{SHA256, digest};

use crate::order::Order;

#[derive(Clone)]
struct Shop {
    client: Client,
    webhook_secret: Arc<str>,
}

pub fn router(client: Client, webhook_secret: String) -> Router {
    Router::new()
        .route("/webhook", post(webhook))
        .route("/live/{order}", get(live))
        .with_state(Shop { client, webhook_secret: webhook_secret.into() })
}

#[derive(serde::Deserialize)]
struct Notification {
    /// The same in each repeat of this notification.
    id: String,
    order: String,
}

/// Receives the provider's report that the money of an order has arrived.
async fn webhook(
    State(shop): State<Shop>,
    headers: HeaderMap,
    Json(notification): Json<Notification>,
) -> Result<(), Failure> {
    let shown = headers.get("webhook-secret").map_or(&[][..], |value| value.as_bytes());
    // The time for comparing digests reveals nothing about the secret.
    if digest(&SHA256, shown).as_ref() != digest(&SHA256, shop.webhook_secret.as_bytes()).as_ref() {
        return Err(Failure::forbidden("the header Webhook-Secret is missing or wrong"));
    }
    // The provider gets 200 only when the change is stored. With the key, a repeat has no effect.
    shop.client.get::<Order>(&notification.order).settle().key(&notification.id).await
}

/// Sends the status of an order to a browser whenever the order changes. A real shop checks the customer's login here.
async fn live(State(shop): State<Shop>, Path(order): Path<String>) -> impl IntoResponse {
    let orders = shop.client.watch::<Order>(&order);
    Sse::new(orders.map(|order| Event::default().json_data(order.status)))
        .keep_alive(KeepAlive::default())
}
