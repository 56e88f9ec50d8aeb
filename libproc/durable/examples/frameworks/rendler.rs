//! RENDLER: a crawler that follows the links of a site, and renders a picture of each page.

use std::collections::BTreeMap;

use axum::extract::{Path, State};
use durable::prelude::*;
use durable::tasks::{Exit, File, Task};
use serde::{Deserialize, Serialize};

#[derive(Debug, Default, Clone, PartialEq, Serialize, Deserialize)]
pub struct Plan {
    /// Writes the links of the page `$URL` to the file `links`, one per line.
    pub crawl: String,
    /// Writes a picture of the page `$URL` to the file `page.png`.
    pub render: String,
    pub max_pages: usize,
}

#[derive(Default, Serialize, Deserialize)]
pub struct Rendler {
    plan: Plan,
    /// The address of the picture of each visited page. `None`: it has not been rendered.
    pictures: BTreeMap<String, Option<String>>,
    /// The reason for each page that could not be crawled or rendered.
    failures: BTreeMap<String, String>,
}

#[entity]
impl Rendler {
    pub fn crawl(&mut self, cx: &Cx<Self>, plan: Plan, url: String) {
        self.plan = plan;
        self.visit(cx, vec![url]);
    }

    pub fn picture(&self, url: String) -> Option<String> {
        self.pictures.get(&url)?.clone()
    }

    fn visit(&mut self, cx: &Cx<Self>, #[reply] urls: Vec<String>) {
        for url in urls {
            if self.pictures.len() >= self.plan.max_pages || self.pictures.contains_key(&url) {
                continue;
            }
            let task = |command| Task::shell(command).env("URL", &url).retries(2);
            cx.run(task(&self.plan.crawl).cpus(0.1).keep("links")).then(cx.me().ended(url.clone()));
            cx.run(task(&self.plan.render).keep("page.png")).then(cx.me().ended(url.clone()));
            self.pictures.insert(url, None);
        }
    }

    fn ended(&mut self, cx: &Cx<Self>, url: String, #[reply] exit: Exit) {
        if !exit.is_success() {
            self.failures.insert(url, exit.reason);
        } else if let Some(links) = exit.files.get("links") {
            cx.me().read_links(links.clone()).then(cx.me().visit());
        } else {
            self.pictures.insert(url, exit.files.get("page.png").cloned());
        }
    }

    #[step]
    async fn read_links(step: Step, address: String) -> durable::Result<Vec<String>> {
        let links = step.client().read_file(address).await?.bytes().await?;
        Ok(String::from_utf8_lossy(&links).lines().map(String::from).collect())
    }
}

/// Serves the pictures without a token.
pub fn router() -> axum::Router<Client> {
    axum::Router::new().route("/pictures/{key}/{*url}", axum::routing::get(picture))
}

async fn picture(
    State(client): State<Client>,
    Path((key, url)): Path<(String, String)>,
) -> durable::Result<File> {
    let address = client.get::<Rendler>(key).picture(url).await?;
    client.read_file(address.ok_or(Failure::not_found("this page has no picture"))?).await
}
