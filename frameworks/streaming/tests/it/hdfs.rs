//! `hadoop fs` with an HDFS.

use std::fs;

use crate::{HADOOP, clean, said, webhdfs};

#[test]
fn files_in_hdfs_are_managed() {
    let directory = tempfile::tempdir().unwrap();
    let address = webhdfs::serve(directory.path());
    let local = directory.path().join("local text");
    fs::write(&local, "some\ntext\n").unwrap();
    let local = local.to_str().unwrap();
    let run = |words: &[&str]| {
        let mut command = clean(HADOOP);
        command.args(["fs"]).args(words);
        let output = command
            .env("TZ", "UTC")
            .env("TEPUI_HDFS", format!("webhdfs://{address}"))
            .output()
            .unwrap();
        (output.status.code().unwrap(), said(&output))
    };
    let silent = (0, String::new());
    assert_eq!(run(&["-mkdir", "-p", "hdfs:///user/x"]), silent);
    assert_eq!(run(&["-put", local, "hdfs:///user/x/a b%"]), silent);
    let (code, why) = run(&["-put", local, "hdfs:///user/x/a b%"]);
    assert_eq!((code, &*why), (1, "put: `hdfs:///user/x/a b%': File exists\n"));
    assert_eq!(run(&["-cat", "hdfs:///user/x/a*"]), (0, "some\ntext\n".to_owned()));
    let (_, listed) = run(&["-ls", "hdfs:///user/x"]);
    let line = "-rw-r--r--   1 someone supergroup         10 2011-11-01 ";
    assert!(listed.starts_with(&format!("Found 1 items\n{line}")), "{listed}");
    assert!(listed.ends_with(" hdfs:///user/x/a b%\n"), "{listed}");
    assert_eq!(run(&["-mv", "hdfs:///user/x/a b%", "hdfs:///user/x/c"]), silent);
    let (code, why) = run(&["-ls", "hdfs:///user/x/a b%"]);
    assert_eq!((code, &*why), (1, "ls: `hdfs:///user/x/a b%': No such file or directory\n"));
    let whole = format!("webhdfs://{address}/user");
    let (code, told) = run(&["-rm", "-R", "-f", "-skipTrash", &whole]);
    assert_eq!((code, told), (0, format!("Deleted {whole}\n")));
    assert_eq!(run(&["-test", "-e", "/user/x"]).0, 1);
}
