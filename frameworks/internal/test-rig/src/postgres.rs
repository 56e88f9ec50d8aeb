//! PostgreSQL and pgbouncer for one test, with TLS and a password, on ports of their own.
//!
//! The user `bank` owns the database `shop`. The servers end when they are dropped.

use std::ffi::OsString;
use std::fs;
use std::os::unix::fs::PermissionsExt as _;
use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};

use nix::sys::signal::{Signal, kill};
use nix::unistd::{Pid, geteuid};
use tempfile::TempDir;

use crate::{Killed, PATIENCE, finish, ports, retry};

const PASSWORD: &str = "open sesame";

/// A server with its files.
pub struct Postgres {
    /// `None`: it was killed.
    server: Option<Killed>,
    bouncer: Option<Killed>,
    programs: PathBuf,
    /// Start of the command line of the server, such as that of [`Hosts::on`](crate::hosts::Hosts::on).
    launcher: Vec<OsString>,
    /// Address and port on which the server listens.
    pub ip: String,
    /// See [`ip`](Postgres::ip).
    pub port: u16,
    directory: TempDir,
}

/// Returns the folder with the programs of the latest installed version. Debian keeps them out of `PATH`.
fn programs() -> Option<PathBuf> {
    let versions = fs::read_dir("/usr/lib/postgresql").into_iter().flatten().flatten();
    let path = std::env::var_os("PATH").unwrap_or_default();
    let folders = std::env::split_paths(&path).chain(versions.map(|it| it.path().join("bin")));
    folders.filter(|folder| folder.join("initdb").exists()).last()
}

fn bouncer() -> Option<PathBuf> {
    ["/usr/sbin/pgbouncer", "/usr/bin/pgbouncer"]
        .map(PathBuf::from)
        .into_iter()
        .find(|it| it.exists())
}

fn succeed(command: Command) -> String {
    let shown = format!("{command:?}");
    let done = finish(command);
    assert_eq!(done.code, Some(0), "{shown}: {}", done.stderr);
    done.text().trim().to_owned()
}

impl Postgres {
    /// Starts a server on the loopback interface. `None`: the programs are not installed.
    pub fn start() -> Option<Postgres> {
        Postgres::start_with(|_| Vec::new(), "127.0.0.1")
    }

    /// Starts a server on `ip`. `launcher` gets the folder of its files, and returns the start of its command line.
    pub fn start_with(launcher: impl FnOnce(&Path) -> Vec<OsString>, ip: &str) -> Option<Postgres> {
        let Some(programs) = programs().filter(|_| bouncer().is_some()) else {
            crate::not_installed("the test needs PostgreSQL and pgbouncer");
            return None;
        };
        let mut postgres = Postgres::new(programs, ip);
        postgres.launcher = launcher(postgres.directory.path());
        postgres.run("initdb", "--no-sync --no-locale -E UTF8 -U admin --auth-local=trust --auth-host=scram-sha-256 -D data");
        let mut rules = fs::read_to_string(postgres.file("data/pg_hba.conf")).unwrap();
        rules += "host all all 0.0.0.0/0 scram-sha-256\n";
        postgres.write("data/pg_hba.conf", &rules);
        postgres.issue_certificate();
        postgres.restart();
        postgres.sql_in("postgres", "CREATE USER bank");
        postgres.sql_in("postgres", "CREATE DATABASE shop OWNER bank STRATEGY file_copy");
        postgres.set_password(PASSWORD);
        Some(postgres)
    }

    fn new(programs: PathBuf, ip: &str) -> Postgres {
        // The path of a Unix socket must be short, and another user must reach it.
        let directory = tempfile::Builder::new().prefix("tepui-pg-").tempdir_in("/tmp").unwrap();
        fs::set_permissions(directory.path(), fs::Permissions::from_mode(0o777)).unwrap();
        let [port] = ports::free();
        Postgres {
            server: None,
            bouncer: None,
            programs,
            launcher: Vec::new(),
            ip: ip.to_owned(),
            port,
            directory,
        }
    }

    /// Returns the path of a file, such as `ca.pem` or `password`.
    pub fn file(&self, name: &str) -> PathBuf {
        self.directory.path().join(name)
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.file(name), text).unwrap();
    }

    /// Returns a command in the folder of the files. The servers refuse to run as root.
    fn command(&self, launcher: &[OsString], program: &Path, arguments: &str) -> Command {
        let user =
            ["setpriv", "--reuid=65534", "--regid=65534", "--clear-groups"].map(OsString::from);
        let mut words =
            launcher.iter().cloned().chain(user.into_iter().filter(|_| geteuid().is_root()));
        let mut command = Command::new(words.next().unwrap_or_else(|| "env".into()));
        command
            .args(words)
            .arg(program)
            .args(arguments.split(' '))
            .current_dir(self.directory.path());
        command
    }

    fn run(&self, program: &str, arguments: &str) -> String {
        succeed(self.command(&[], &self.programs.join(program), arguments))
    }

    /// Gives the server a certificate of a new authority, which replaces the one in `ca.pem`. It is used after a
    /// reload.
    pub fn issue_certificate(&self) {
        let new = "req -x509 -days 2 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256";
        let openssl =
            |rest: &str| succeed(self.command(&[], Path::new("openssl"), &format!("{new} {rest}")));
        openssl("-subj /CN=authority -keyout ca.key -out ca.pem");
        openssl(&format!(
            "-subj /CN=db -CA ca.pem -CAkey ca.key -keyout data/server.key -out data/server.crt \
             -addext basicConstraints=CA:FALSE -addext subjectAltName=IP:{}",
            self.ip
        ));
    }

    /// Changes the password of `bank`, also in the file `password`.
    pub fn set_password(&self, password: &str) {
        self.sql(&format!("ALTER USER bank PASSWORD '{password}'"));
        self.write("password", &format!("{password}\n"));
    }

    /// Returns the URL of the database at this port of its address.
    pub fn url_at(&self, port: u16) -> String {
        format!(
            "postgres://bank@{}:{port}/shop?sslrootcert={}",
            self.ip,
            self.file("ca.pem").display()
        )
    }

    /// Returns the URL of the database.
    pub fn url(&self) -> String {
        self.url_at(self.port)
    }

    /// Returns the command of `psql` for an administrator.
    pub fn psql(&self, database: &str) -> Command {
        let mut command = Command::new(self.programs.join("psql"));
        command.args([
            "-XqAt",
            "-v",
            "ON_ERROR_STOP=1",
            "-U",
            "admin",
            "-p",
            &self.port.to_string(),
            "-d",
            database,
        ]);
        command.arg("-h").arg(self.directory.path());
        command
    }

    /// Runs SQL as an administrator, and returns its rows.
    pub fn sql(&self, sql: &str) -> String {
        self.sql_in("shop", sql)
    }

    fn sql_in(&self, database: &str, sql: &str) -> String {
        let mut command = self.psql(database);
        command.args(["-c", sql]);
        succeed(command)
    }

    /// Changes a setting of the server.
    pub fn set(&self, setting: &str, value: &str) {
        self.sql(&format!("ALTER SYSTEM SET {setting} = '{value}'"));
        self.sql("SELECT pg_reload_conf()");
        crate::eventually("the setting is loaded", || {
            self.sql(&format!("SHOW {setting}")) == value
        });
    }

    /// Ends the server without a checkpoint, as a crash does.
    pub fn kill(&mut self) {
        if let Some(mut server) = self.server.take() {
            let _ = kill(Pid::from_raw(server.id().cast_signed()), Signal::SIGQUIT); // it may have exited
            let _ = server.wait();
        }
    }

    /// Starts the server, and waits until it answers.
    pub fn restart(&mut self) {
        self.kill();
        let (ip, port, socket) = (&self.ip, self.port, self.directory.path().display());
        let arguments = format!("-D data -l -h {ip} -p {port} -k {socket} -c shared_buffers=16MB");
        let mut command = self.command(&self.launcher, &self.programs.join("postgres"), &arguments);
        let log = fs::File::create(self.file("server.log")).unwrap();
        self.server = Some(Killed(command.stdin(Stdio::null()).stderr(log).spawn().unwrap()));
        retry("PostgreSQL answers", PATIENCE, || {
            let is_up =
                self.psql("postgres").args(["-c", "SELECT"]).output().unwrap().status.success();
            is_up.then_some(()).ok_or_else(|| fs::read_to_string(self.file("server.log")))
        });
    }

    /// Starts a standby with the same certificate and password. [`promote`](Postgres::promote) makes it a primary.
    pub fn standby(&self) -> Postgres {
        let mut standby = Postgres::new(self.programs.clone(), &self.ip);
        let from = format!("-U admin -p {} -h {}", self.port, self.directory.path().display());
        standby.run("pg_basebackup", &format!("{from} -D data -R --no-sync --checkpoint=fast"));
        standby.restart();
        standby
    }

    /// Makes this standby a primary.
    pub fn promote(&self) {
        assert_eq!(self.sql("SELECT pg_promote()"), "t");
    }

    /// Starts pgbouncer in transaction mode, with TLS on both sides and two connections to the server. Returns its URL.
    pub fn start_bouncer(&mut self) -> String {
        self.start_bouncer_in("transaction")
    }

    /// Like [`start_bouncer`](Postgres::start_bouncer), with this `pool_mode`.
    pub fn start_bouncer_in(&mut self, mode: &str) -> String {
        let ([port], ip) = (ports::free(), &self.ip);
        self.write("users", &format!("\"bank\" \"{PASSWORD}\"\n"));
        self.write(
            "bouncer.ini",
            &format!(
                "[databases]\nshop = host={ip} port={}\n[pgbouncer]\nlisten_addr = {ip}\nlisten_port = {port}\n\
                 unix_socket_dir =\npool_mode = {mode}\ndefault_pool_size = 2\nauth_type = scram-sha-256\n\
                 auth_file = users\nclient_tls_sslmode = require\nclient_tls_key_file = data/server.key\n\
                 client_tls_cert_file = data/server.crt\nserver_tls_sslmode = require\nlogfile = bouncer.log\n",
                self.port
            ),
        );
        let mut command = self.command(&self.launcher, &bouncer().unwrap(), "--quiet bouncer.ini");
        self.bouncer = Some(Killed(command.stdin(Stdio::null()).spawn().unwrap()));
        retry("pgbouncer listens", PATIENCE, || {
            let log = fs::read_to_string(self.file("bouncer.log")).unwrap_or_default();
            log.contains("process up").then_some(()).ok_or(log)
        });
        self.url_at(port)
    }
}

impl Drop for Postgres {
    fn drop(&mut self) {
        self.kill();
    }
}
