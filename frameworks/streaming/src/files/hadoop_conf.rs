//! Hadoop settings by name, from XML files, the environment and `-D`.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::env;
use std::path::{Path, PathBuf};

use anyhow::{Context as _, bail};
use encoding_rs::{Encoding, UTF_8, UTF_16BE, UTF_16LE};

/// Maximum length of the XML declaration at the beginning of a file, in bytes.
const DECLARATION_MAX: usize = 200;

/// Environment variable that passes the file system settings to tasks and their programs.
const INHERITED: &str = "TEPUI_HADOOP_CONF";
/// Setting with the address of the HDFS that `hdfs:///` refers to, and its environment variable.
pub(crate) const HDFS: &str = "tepui.hdfs";
const HDFS_VARIABLE: &str = "TEPUI_HDFS";
/// Setting with the user for HDFS requests.
pub(crate) const USER: &str = "tepui.hdfs.user";

/// Settings by name.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Conf(BTreeMap<String, String>);

impl Conf {
    /// Reads the settings of this machine: `core-site.xml` and `hdfs-site.xml` of `HADOOP_CONF_DIR`
    /// or `HADOOP_HOME`, then environment variables.
    pub(crate) fn of_machine() -> anyhow::Result<Conf> {
        let variable = |name: &str| env::var(name).ok().filter(|value| !value.is_empty());
        if let Some(inherited) = variable(INHERITED) {
            let inherited = serde_json::from_str(&inherited);
            return Ok(Conf(
                inherited
                    .with_context(|| format!("{INHERITED} does not contain valid settings"))?,
            ));
        }
        let mut conf = Conf::default();
        let home = variable("HADOOP_HOME").map(|home| PathBuf::from(home).join("etc/hadoop"));
        let directory = variable("HADOOP_CONF_DIR").map(PathBuf::from).or(home);
        for name in ["core-site.xml", "hdfs-site.xml"] {
            let file = directory.as_ref().map(|directory| directory.join(name));
            if let Some(file) = file.filter(|file| file.exists()) {
                conf.read_xml(&file)?;
            }
        }
        let user = variable("HADOOP_USER_NAME").or_else(sdk::submitter);
        for (name, value) in [(HDFS, variable(HDFS_VARIABLE)), (USER, user)] {
            value.iter().for_each(|value| conf.set(name, value));
        }
        Ok(conf)
    }

    /// Adds the settings of a Hadoop XML file.
    pub(crate) fn read_xml(&mut self, file: &Path) -> anyhow::Result<()> {
        let bytes = std::fs::read(file);
        let bytes = bytes.with_context(|| format!("could not read {}", file.display()))?;
        let text = decode(&bytes).with_context(|| format!("could not read {}", file.display()))?;
        let settings = settings(&text);
        let settings = settings.with_context(|| {
            format!("{} is not a valid Hadoop configuration file", file.display())
        })?;
        self.0.extend(settings);
        Ok(())
    }

    pub(crate) fn get(&self, name: &str) -> Option<&str> {
        self.0.get(name).map(String::as_str).filter(|value| !value.is_empty())
    }

    pub(crate) fn set(&mut self, name: &str, value: &str) {
        self.0.insert(name.to_owned(), value.to_owned());
    }

    /// Returns all settings, sorted by name.
    pub(crate) fn iter(&self) -> impl Iterator<Item = (&str, &str)> {
        self.0.iter().map(|(name, value)| (name.as_str(), value.as_str()))
    }

    /// Returns the environment variable that gives the programs of a task access to the same file
    /// systems.
    pub(crate) fn inherited(&self) -> (&'static str, String) {
        let files = |name: &&String| ["fs.", "dfs.", "tepui."].iter().any(|p| name.starts_with(p));
        let files: BTreeMap<_, _> = self.0.iter().filter(|(name, _)| files(name)).collect();
        let text = serde_json::to_string(&files).expect("strings can be serialized");
        (INHERITED, text)
    }
}

/// Decodes XML with the encoding of its byte-order mark, or else of its declaration: by default UTF-8.
fn decode(bytes: &[u8]) -> anyhow::Result<Cow<'_, str>> {
    let wide = match bytes {
        [b'<', 0, ..] => Some(UTF_16LE),
        [0, b'<', ..] => Some(UTF_16BE),
        _ => None,
    };
    let declared = || {
        let start = bytes.get(..DECLARATION_MAX).unwrap_or(bytes);
        let end = start.iter().position(|byte| *byte == b'>')?;
        let declaration = str::from_utf8(&start[..end]).ok()?;
        let (_, rest) = declaration.strip_prefix("<?xml")?.split_once("encoding")?;
        let mut quoted = rest.split(['"', '\'']);
        Encoding::for_label(quoted.nth(1)?.as_bytes())
    };
    let encoding = wide.or_else(declared).unwrap_or(UTF_8);
    let (text, encoding, is_wrong) = encoding.decode(bytes); // the byte-order mark takes precedence
    if is_wrong {
        let name = encoding.name();
        bail!(
            "it is not valid {name}: name its encoding in the first line, as in <?xml version=\"1.0\" \
             encoding=\"ISO-8859-1\"?>"
        );
    }
    Ok(text)
}

fn settings(text: &str) -> Result<BTreeMap<String, String>, roxmltree::Error> {
    let document = roxmltree::Document::parse(text)?;
    let properties = document.descendants().filter(|node| node.has_tag_name("property"));
    let setting = |property: roxmltree::Node<'_, '_>| {
        let text = |tag: &str| {
            let node = property.children().find(|node| node.has_tag_name(tag))?;
            Some(node.text().unwrap_or_default().trim().to_owned())
        };
        Some((text("name")?, text("value")?))
    };
    Ok(properties.filter_map(setting).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn settings_are_read_from_hadoop_files() {
        let text = r#"<?xml version="1.0"?><!-- site -->
            <configuration>
              <property><name>fs.defaultFS</name><value> hdfs://node:9000 </value></property>
              <property><name>empty</name><value/></property>
              <property><name>no value</name></property>
            </configuration>"#;
        let settings = settings(text).unwrap();
        let settings: Vec<_> = settings.iter().map(|(n, v)| (n.as_str(), v.as_str())).collect();
        assert_eq!(settings, [("empty", ""), ("fs.defaultFS", "hdfs://node:9000")]);
    }

    #[test]
    fn files_are_read_in_their_encoding() {
        let text = |encoding: &str| {
            format!(
                "<?xml version='1.0'{encoding}?>\r\n<configuration><property><name>a</name><value>Müller</value>\
                 </property></configuration>"
            )
        };
        let named = |name: &str| text(&format!(" encoding=\"{name}\""));
        let latin = |text: String| text.chars().map(|c| c as u8).collect::<Vec<u8>>();
        let wide = |unit: fn(u16) -> [u8; 2], text: String| {
            text.encode_utf16().flat_map(unit).collect::<Vec<u8>>()
        };
        for bytes in [
            text("").into_bytes(),
            named("UTF-8").into_bytes(),
            format!("\u{feff}{}", named("utf-8")).into_bytes(),
            latin(named("ISO-8859-1")),
            latin(named("windows-1252")),
            latin(text(" encoding = 'iso-8859-15' standalone='yes'")),
            wide(u16::to_le_bytes, format!("\u{feff}{}", named("UTF-16"))),
            wide(u16::to_be_bytes, format!("\u{feff}{}", named("UTF-16"))),
            wide(u16::to_le_bytes, named("UTF-16LE")),
            wide(u16::to_be_bytes, named("UTF-16BE")),
        ] {
            let settings = settings(&decode(&bytes).unwrap()).unwrap();
            assert_eq!(settings["a"], "Müller", "{bytes:?}");
        }
        let error = decode(&latin(text(""))).unwrap_err().to_string();
        assert!(error.contains("not valid UTF-8"), "{error}");
    }
}
