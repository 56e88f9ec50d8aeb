//! Batch prediction with a model of 50 MB. `main` loads it once, and each host receives one copy.

#![allow(missing_docs, unreachable_pub, reason = "as a user writes it")]

use actors::app::*;
use actors::libproc::Blob;
use futures_util::future::try_join_all;

pub struct Predictor(Blob);

#[actor]
impl Predictor {
    #[spawn(cpus = 0.5, mem = "256MB")]
    fn new(model: Blob) -> Self {
        Self(model)
    }

    pub fn predict(&self, features: Vec<usize>) -> u64 {
        features.iter().map(|feature| u64::from(self.0[*feature])).sum()
    }
}

pub async fn predict(cluster: &Cluster, rows: Vec<Vec<usize>>) -> actors::Result<Vec<u64>> {
    let model = Blob::from(vec![3; 50_000_000]); // stands for `std::fs::read("model.bin")?`
    let team = cluster.spawn_team((0..4).map(|_| Predictor::remote(model.clone()))).await?;
    Ok(try_join_all(rows.into_iter().map(|row| team.any().predict(row).into_future())).await?)
}

fn main() -> actors::Result {
    App::new("predict").actor::<Predictor>().run(async |cluster| {
        println!("{:?}", predict(&cluster, vec![vec![7], vec![1, 2, 49_999_999]]).await?);
        Ok(())
    })
}
