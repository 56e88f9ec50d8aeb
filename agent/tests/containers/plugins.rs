//! Tests of containers in CNI networks, with a plugin that records its calls.

use std::fs::{self, Permissions};
use std::os::unix::fs::PermissionsExt as _;
use std::path::Path;

use agent::containerizer::LinuxOptions;
use serde_json::{Value, json};
use tempfile::TempDir;
use types::{FrameworkInfo, TaskState};

use crate::mastered::framework;
use crate::networks::in_network;
use crate::rig::{self, ISOLATION, shell};
use crate::successive::{Successive, with_successive_agents};

/// Writes its variables and its configuration to the file `calls`. While there is a file `broken`, it fails to
/// disconnect containers.
const RECORDER: &str = r#"#!/bin/sh
cd "$(dirname "$0")"
config=$(cat)
[ -n "$CNI_NETNS" ] && [ -e "$CNI_NETNS" ] && exists=true || exists=false
echo "{\"command\": \"$CNI_COMMAND\", \"container\": \"$CNI_CONTAINERID\", \"namespace\": \"$CNI_NETNS\",
       \"exists\": $exists, \"interface\": \"$CNI_IFNAME\", \"path\": \"$CNI_PATH\", \"config\": $config}" |
    tr -d '\n' >> calls
echo >> calls
if [ $CNI_COMMAND = DEL ] && [ -e broken ]; then
    echo '{"code": 7, "msg": "broken"}'
    exit 1
fi
echo '{"cniVersion": "0.4.0", "ips": [{"version": "4", "address": "10.99.7.2/24"}]}'
"#;

/// Directory with a network of two plugins, `first` and `second`.
struct Recorded(TempDir);

impl Recorded {
    fn new() -> Recorded {
        let directory = tempfile::tempdir().unwrap();
        for name in ["first", "second"] {
            let program = directory.path().join(name);
            fs::write(&program, RECORDER).unwrap();
            fs::set_permissions(program, Permissions::from_mode(0o755)).unwrap();
        }
        let plugins = json!([{"type": "first", "mtu": 1400}, {"type": "second"}]);
        let network = json!({"cniVersion": "0.4.0", "name": "recorded", "plugins": plugins});
        let file = directory.path().join("recorded.conflist");
        fs::write(file, network.to_string()).unwrap();
        Recorded(directory)
    }

    fn path(&self) -> &Path {
        self.0.path()
    }

    fn options(&self) -> LinuxOptions {
        LinuxOptions {
            cni_config: Some(self.path().to_owned()),
            cni_plugins: vec![self.path().to_owned()],
            ..rig::options(ISOLATION)
        }
    }

    /// Returns the calls with this command, in their order.
    fn calls(&self, command: &str) -> Vec<Value> {
        let text = fs::read_to_string(self.path().join("calls")).unwrap_or_default();
        let complete = text.split_inclusive('\n').filter(|line| line.ends_with('\n'));
        let calls = complete.map(|line| serde_json::from_str::<Value>(line).unwrap());
        calls.filter(|call| call["command"] == command).collect()
    }

    async fn until_disconnected(&self, calls: usize) {
        while self.calls("DEL").len() < calls {
            rig::pause().await;
        }
    }
}

async fn run(agents: &mut Successive, checkpoint: bool) {
    let framework = FrameworkInfo { checkpoint, ..framework() };
    agents.run_for(framework, in_network("recorded", &shell("server", "sleep 1000")));
    let status = agents.next_update().await;
    assert_eq!(status.state, TaskState::Running, "{:?}", status.message);
}

fn networks(agents: &Successive) -> usize {
    let directory = agents.work_dir().join("networks");
    fs::read_dir(directory).map_or(0, Iterator::count)
}

pub(crate) fn container_of_an_earlier_agent_is_disconnected_as_it_was_connected() {
    let recorded = Recorded::new();
    with_successive_agents(recorded.options(), async |agents| {
        run(agents, true).await;
        agents.stop().await;
        agents.start_next().await;
        assert_eq!(recorded.calls("DEL"), Vec::<Value>::new());
        agents.kill_within("server", std::time::Duration::ZERO);
        recorded.until_disconnected(2).await;
        let (added, mut removed) = (recorded.calls("ADD"), recorded.calls("DEL"));
        removed.reverse();
        for (mut add, mut del) in added.into_iter().zip(removed) {
            assert_eq!(del["exists"], true, "{del}");
            assert_eq!(del["config"]["prevResult"]["ips"][0]["version"], "4");
            for call in [&mut add, &mut del] {
                call["command"].take();
                call["config"]["prevResult"].take();
            }
            assert_eq!(add, del);
        }
        while networks(agents) > 0 {
            rig::pause().await;
        }
    });
    assert_eq!(recorded.calls("DEL").len(), 2);
}

pub(crate) fn containers_that_end_with_their_agent_are_disconnected() {
    let recorded = Recorded::new();
    with_successive_agents(recorded.options(), async |agents| {
        run(agents, false).await;
        agents.stop().await;
        assert_eq!(recorded.calls("DEL").len(), 2);
        assert_eq!(networks(agents), 0);
    });
}

pub(crate) fn next_agent_repeats_a_disconnection_that_failed() {
    let recorded = Recorded::new();
    with_successive_agents(recorded.options(), async |agents| {
        run(agents, true).await;
        fs::write(recorded.path().join("broken"), "").unwrap();
        agents.kill_within("server", std::time::Duration::ZERO);
        // The failure of one plugin does not keep the others from releasing what they have assigned.
        recorded.until_disconnected(2).await;
        fs::remove_file(recorded.path().join("broken")).unwrap();
        agents.stop().await;
        assert_eq!(networks(agents), 1);
        agents.start_next().await;
        recorded.until_disconnected(4).await;
        while networks(agents) > 0 {
            rig::pause().await;
        }
    });
}
