//! Commands use the input, files and variables of the machine where they are typed.

use std::fs;

use crate::support::{Cluster, finish};

#[test]
fn input_files_and_variables_reach_the_command() {
    let cluster = Cluster::start(&["--agents=2", "--schedulers"]);
    let folder = tempfile::tempdir().unwrap();
    fs::create_dir(folder.path().join("data")).unwrap();
    fs::write(folder.path().join("data/words"), "b\na\n").unwrap();
    fs::write(folder.path().join("names.env"), "NAME=from a file\n").unwrap();
    for (line, printed) in [
        ("tepui run -i -- sort < data/words", "a\nb\n"),
        ("seq 100000 | tepui run -i 'wc -l'", "100000\n"),
        ("seq 100000 | tepui run -i -- head -1", "1\n"),
        ("tepui run --file=data -- sort data/words", "a\nb\n"),
        ("tepui run --file=data 'cat data/words; cat'", "b\na\n"),
        ("X=1 tepui run -e X --env-file=names.env 'echo $X $NAME'", "1 from a file\n"),
        ("tepui jobs run --file=data sort data/words", "a\nb\n"),
        ("tepui jobs run --file=data 'cat data/words; echo $TEPUI_FILES'", "b\na\n\n"),
        ("tepui jobs run --env-file=names.env < data/echo", "from a file\n"),
        ("tepui cron add once --schedule=@yearly --file=data -- cat data/words", "once\n"),
        ("tepui cron run once; tepui cron logs -f once", "running once\nb\na\n"),
        ("tepui run -t -- sh -c 'test -t 1 && echo terminal'", "terminal\r\n"),
    ] {
        fs::write(folder.path().join("data/echo"), "echo $NAME").unwrap();
        let done = finish(cluster.shell(folder.path(), line));
        assert_eq!(
            (done.text().as_str(), done.code),
            (printed, Some(0)),
            "{line}: {}",
            done.stderr
        );
    }
}

#[test]
fn array_output_is_labelled_and_failures_show_their_last_line() {
    let cluster =
        Cluster::start(&["--agents=1", "--schedulers", "--agent-resources=cpus:4;mem:1024"]);
    let folder = tempfile::tempdir().unwrap();
    let run = |line: &str| finish(cluster.shell(folder.path(), line));
    let done = run("tepui jobs run --array=1,3 'echo part $TEPUI_JOB_INDEX'");
    let mut lines: Vec<String> = done.text().lines().map(str::to_owned).collect();
    lines.sort();
    assert_eq!(lines, ["1_1| part 1", "1_3| part 3"], "{}", done.stderr);

    let failed = run("tepui run --name=bad 'echo no such thing >&2; exit 3'");
    assert_eq!(failed.code, Some(3), "{}", failed.stderr);
    let listed = run("tepui ps --state=failed --json").json();
    let why: Vec<_> = listed.as_array().unwrap().iter().map(|task| &task["why"]).collect();
    assert_eq!(why, ["exited with 3: no such thing"]);
    let logs = run("tepui logs --all --stderr bad").text();
    assert!(logs.ends_with(" <==\nno such thing\n"), "{logs}");
}
