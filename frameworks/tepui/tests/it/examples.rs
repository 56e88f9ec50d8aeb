//! Example frameworks on a cluster.

use crate::support::Cluster;

#[test]
fn searches_share_the_index_of_an_executor() {
    let cluster = Cluster::start(&["--agents=2"]);
    let words = ["example", "search", "fs.readFile", "GNU Affero", "qwertz"];
    let done = cluster.run(&words);
    assert_eq!(done.code, Some(0), "{}", done.stderr);
    let text = done.text();
    for answer in ["fs.readFile: nodejs-fs.md:", "GNU Affero: licence-", "qwertz: nothing found"] {
        assert!(text.lines().any(|line| line.starts_with(answer)), "{text}");
    }
    let summary = "searches: 3, agents that loaded the index: 1\n";
    assert!(done.stderr.ends_with(summary), "{}", done.stderr);
}
