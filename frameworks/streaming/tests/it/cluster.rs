//! Streaming jobs on a real cluster, which each test starts with `tepui up`: on a directory, on HDFS, and
//! through mrjob. Prints NOT TRIED where mrjob is not installed.

use std::fs;
use std::path::Path;
use std::process::{Command, Output};

use test_rig::{assert_contains, not_tried};

use crate::{HADOOP, clean, said, webhdfs};

/// Runs a script on a cluster of two agents, with `hadoop` in the PATH.
fn run(directory: &Path, hdfs: &str, script: &str) -> Output {
    let home = directory.join("home");
    fs::create_dir_all(home.join("bin")).unwrap();
    std::os::unix::fs::symlink(HADOOP, home.join("bin/hadoop")).unwrap();
    let jar = Path::new(env!("CARGO_MANIFEST_DIR")).join("share/hadoop-streaming-tepui.jar");
    fs::copy(jar, home.join("hadoop-streaming-tepui.jar")).unwrap();
    let path = std::env::var("PATH").unwrap();
    let mut command: Command = clean(test_rig::built::binary("tepui"));
    command
        .args(["up", "--port=0", "--agents=2", "--agent-resources=cpus:2;mem:4096;disk:4096", "--"])
        .args(["sh", "-ec", script])
        .env("PATH", format!("{}:{path}", home.join("bin").display()))
        .env("HADOOP_HOME", home)
        .env("TEPUI_HDFS", hdfs)
        .env("LC_ALL", "C.UTF-8")
        .current_dir(directory);
    command.output().unwrap()
}

#[test]
fn words_are_counted_across_agents() {
    let directory = tempfile::tempdir().unwrap();
    let input = directory.path().join("input");
    fs::create_dir(&input).unwrap();
    for file in 0..3 {
        fs::write(input.join(file.to_string()), "b a\nc b\n".repeat(1_000)).unwrap();
    }
    fs::write(directory.path().join("words.sh"), "#!/bin/sh\nexec tr ' ' '\\n'\n").unwrap();
    let script = "hadoop jar $HADOOP_HOME/hadoop-streaming-tepui.jar -D mapreduce.job.reduces=2 \
         -files words.sh -input input -output output -mapper words.sh -combiner 'uniq -c' \
         -reducer 'uniq -c'; cat output/part-*; ls -A output";
    // A combiner must not change keys. This one does, to show that it ran.
    let output = run(directory.path(), "", script);
    let said = said(&output);
    assert!(output.status.success(), "{said}");
    let counted = said.lines().filter(|line| line.trim_start().starts_with("3 ")).count();
    assert_eq!(counted, 3, "each word was counted by three maps: {said}");
    for line in ["Map input records=6000", "Combine input records=12000", "Launched reduce tasks=2"]
    {
        assert!(said.contains(line), "{line}: {said}");
    }
    assert_contains!(said, "\n_SUCCESS\npart-00000\npart-00001\n");
    assert!(!said.contains("_temporary"), "{said}");
}

#[test]
fn maps_of_a_killed_agent_run_again() {
    let directory = tempfile::tempdir().unwrap();
    fs::write(directory.path().join("input"), "b\na\n".repeat(500)).unwrap();
    // Each agent has room for two maps. They wait until the third agent, which the script starts, has been killed.
    let script = r#"
        tepui agent --ip=127.0.0.1 --port=0 --work-dir="$PWD/third" --resources='cpus:2;mem:4096;disk:4096' \
            >third.log 2>&1 &
        third=$!
        mapper="sh -c 'touch $PWD/at.\$\$; until [ -e $PWD/killed ]; do sleep 0.1; done; cat'"
        hadoop jar hadoop-streaming.jar -D mapreduce.job.maps=6 -input input -output output \
            -mapper "$mapper" -reducer 'uniq -c' &
        job=$!
        until [ "$(ls | grep -c '^at')" -ge 6 ]; do sleep 0.1; done
        kill -9 $third
        touch killed
        wait $job
        cat output/part-*"#;
    let output = run(directory.path(), "", script);
    let said = said(&output);
    assert!(output.status.success(), "{said}");
    assert!(said.contains("was lost, running it again"), "{said}");
    assert_contains!(said, "    500 a", "    500 b");
}

/// A job of two steps that uses the Hadoop features of mrjob: files, a combiner, sorted values,
/// counters.
const JOB: &str = r#"
from mrjob.job import MRJob
from mrjob.step import MRStep

class Count(MRJob):
    SORT_VALUES = True
    def steps(self):
        return [MRStep(mapper=self.words, combiner=self.add, reducer=self.add),
                MRStep(mapper=self.turn, reducer=self.most)]
    def words(self, _, line):
        self.increment_counter('words', 'lines')
        for word in line.split(): yield word, 1
    def add(self, word, counts): yield word, sum(counts)
    def turn(self, word, count): yield None, [count, word]
    def most(self, _, pairs): yield 'most', list(pairs)[-1]

if __name__ == '__main__':
    Count.run()
"#;

#[test]
fn mrjob_runs_with_a_directory_and_with_an_hdfs() {
    if !Command::new("python3").args(["-c", "import mrjob"]).status().unwrap().success() {
        return not_tried("Python has no module mrjob; install it with `pip install mrjob`");
    }
    for is_hdfs in [false, true] {
        let directory = tempfile::tempdir().unwrap();
        let shared = directory.path().join("shared");
        fs::create_dir(&shared).unwrap();
        let hdfs = match is_hdfs {
            true => format!("webhdfs://{}", webhdfs::serve(&shared)),
            false => shared.display().to_string(),
        };
        fs::write(directory.path().join("job.py"), JOB).unwrap();
        fs::write(directory.path().join("text"), "b a\nc b\n".repeat(100)).unwrap();
        let output = run(directory.path(), &hdfs, "python3 job.py -r hadoop text");
        let said = said(&output);
        assert!(output.status.success(), "{said}");
        assert!(said.contains("\"most\"\t[200, \"b\"]"), "{said}");
        assert!(said.contains("lines=200"), "{said}");
    }
}
