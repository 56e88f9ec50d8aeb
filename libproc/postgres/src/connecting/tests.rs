//! Compares connection strings with psql, against a real server.

use std::collections::BTreeMap;
use std::fs;
use std::net::TcpListener;
use std::os::unix::fs::PermissionsExt as _;
use std::process::Command;

use test_rig::postgres::Postgres;

use crate::database::Database;
use crate::url::Environment;

/// Each row has an outcome, variables and a string. With `=`, psql and this crate open the same session, and with `-`
/// neither connects. Otherwise only psql connects, and our error contains the outcome. A row with one word changes the
/// certificate of the server.
const TABLE: &str = r"
= | | postgresql://bank:open%20sesame@ADDRESS/shop?sslmode=require&channel_binding=require&sslrootcert=DIR/ca.pem
= | | postgres://plain:a?b%40%3A'@ADDRESS/shop?sslmode=disable
= | | postgres://ADDRESS/shop?user=plain&password=a?b@:'&sslmode=prefer
= | | host = 127.0.0.1 port=PORT user=plain password='a?b@:\'' dbname=shop sslmode=allow options='-c work_mem=77'
= | PGPASSWORD=a?b@:' PGUSER=plain | postgres://ADDRESS/shop?sslmode=disable
= | PGPASSFILE=DIR/passwords | postgres://plain@ADDRESS/shop?sslmode=disable
- | PGPASSFILE=DIR/passwords PGPASSWORD=wrong | postgres://plain@ADDRESS/shop?sslmode=disable
- | PGPASSFILE=DIR/public | postgres://plain@ADDRESS/shop?sslmode=disable
= | PGHOST=127.0.0.1 PGPORT=PORT PGUSER=admin PGDATABASE=shop PGSSLMODE=disable | postgres://
= | PGSERVICEFILE=DIR/services PGUSER=other | service=shop dbname=postgres
- | PGSERVICEFILE=DIR/services | PAIRS service=other
= | PGSSLMODE=verify-full PGSSLROOTCERT=DIR/ca.pem | PAIRS
= | HOME=DIR/home | PAIRS sslmode=verify-full
ignores PGSSLROOTCERT | PGSSLROOTCERT=DIR/ca.pem | URL?sslmode=verify-full
ignores ~/.postgresql/root.crt | HOME=DIR/home | URL?sslmode=verify-ca
= | | URL?ssl=true&gssencmode=disable&target_session_attrs=primary&sslrootcert=DIR/ca.pem
= | | postgres://admin@127.0.0.1:HUNG/other?port=PORT&dbname=shop&sslmode=disable
= | | postgres://admin@:PORT/shop?host=DIR
= | | PAIRS host=DIR sslmode=require
= | | PAIRS host='' hostaddr=127.0.0.1 sslmode=prefer client_encoding=LATIN1 keepalives_count=2 sslsni=0
= | | PAIRS host=127.0.0.1,127.0.0.1 port=HUNG,PORT connect_timeout=2 sslmode=allow
- | | PAIRS target_session_attrs=standby sslmode=disable
- | | PAIRS colour=red
= | | PAIRS user=holder sslmode=allow sslcert=DIR/holder.crt sslkey=DIR/holder.key
= | PGSSLCERT=DIR/holder.crt PGSSLKEY=DIR/holder.key | URL?user=holder&sslrootcert=DIR/ca.pem
- | | PAIRS user=holder sslmode=prefer
= | | NAMED host=other sslmode=verify-ca
- | | NAMED host=other
- | | URL?sslmode=verify-ca
- | | URL?sslmode=verify-ca&sslrootcert=DIR/own.crt
= | | NAMED sslcrl=DIR/empty.crl
- | | NAMED sslcrl=DIR/revoked.crl host=other sslmode=verify-ca
sslmode=no-verify | | URL
sslmode=no-verify | | URL?sslmode=require
ignores PGSSLMODE | PGSSLMODE=disable | URL
own
= | | NAMED sslrootcert=DIR/own.crt
- | | NAMED
old
= | | NAMED
= | | NAMED ssl_max_protocol_version=TLSv1.2
- | | NAMED host=other
- | | NAMED sslrootcert=DIR/twin.crt
expired
- | | NAMED
signer
- | | NAMED
client
- | | NAMED
forged
- | | NAMED
- | | NAMED sslrootcert=DIR/holder.crt
= | | PAIRS sslmode=prefer
";

/// Creates the files of the table. `own` signs itself, `old` has version 1 and an intermediate authority, `twin` has
/// only the name of the authority, `signer` may only issue, and the issuer of `forged` is not an authority.
const FILES: &str = r#"
new() { n=$1 s=$2; shift 2; openssl req -new -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256 \
    -keyout $n.key -subj /CN=$s "$@"; }
issue() { new $1 $2 | openssl x509 -req -CA $3.crt -CAkey $3.key -days $4 | cat - $3.crt > $1.crt; }
cp ca.pem ca.crt; install -D ca.pem home/.postgresql/root.crt
new signer db -x509 -CA ca.crt -CAkey ca.key -addext keyUsage=keyCertSign -out signer.crt
new client db -x509 -CA ca.crt -CAkey ca.key -addext nsCertType=client -out client.crt
new own db -x509 -addext nsCertType=server -out own.crt
new twin authority -x509 -out twin.crt
new middle middle -x509 -CA ca.crt -CAkey ca.key -out middle.crt
issue holder holder ca 2; issue old db middle 2; issue expired db ca 0; issue forged db holder 2
printf '[ca]\ndefault_ca=ca\ndatabase=index\ncrlnumber=number\n' > ca.conf; touch index; echo 01 > number
ca='openssl ca -config ca.conf -cert ca.crt -keyfile ca.key -md sha256 -crldays 2'
$ca -gencrl -out empty.crl; $ca -revoke data/server.crt; $ca -gencrl -out revoked.crl
"#;

const RULES: &str = "local all all trust\nhost all admin all trust\nhostssl all holder all cert\n\
                     hostnossl all plain all password\nhost all bank all scram-sha-256\n";
const PASSWORDS: &str =
    "# comment\nother:*:*:*:wrong\n127.0.0.1:*:shop:plain:a?b@\\:'\n*:*:*:*:wrong\n";
const SERVICES: &str =
    "[first]\nuser=other\n[shop]\n# comment\nhost=DIR\nport=PORT\nuser=admin\ndbname=shop\n";
const SESSION: &str = "SELECT concat_ws(' ', user, current_database(), inet_server_port(), version, client_dn, \
                       current_setting('work_mem')) FROM pg_stat_ssl WHERE pid = pg_backend_pid()";

async fn session(database: &Database) -> Result<String, crate::PostgresError> {
    let connection = database.connect().await?;
    Ok(connection.client.query_typed_one(SESSION, &[]).await.unwrap().get(0))
}

#[tokio::test]
async fn strings_mean_the_same_as_in_psql() {
    let Some(postgres) = Postgres::start() else { return };
    let (home, hung) = (postgres.file(""), TcpListener::bind("127.0.0.1:0").unwrap());
    let expand = |text: &str| {
        text.replace(
            "NAMED",
            "PAIRS host=db hostaddr=127.0.0.1 sslmode=verify-full sslrootcert=DIR/ca.pem",
        )
        .replace("PAIRS", "host=127.0.0.1 port=PORT user=admin dbname=shop")
        .replace("URL", "postgres://admin@ADDRESS/shop")
        .replace("ADDRESS", "127.0.0.1:PORT")
        .replace("PORT", &postgres.port.to_string())
        .replace("HUNG", &hung.local_addr().unwrap().port().to_string())
        .replace("DIR", home.to_str().unwrap())
    };
    let write = |name: &str, text: &str, mode: u32| {
        fs::write(home.join(name), text).unwrap();
        fs::set_permissions(home.join(name), fs::Permissions::from_mode(mode)).unwrap();
    };
    let made = Command::new("sh").args(["-ec", FILES]).current_dir(&home).output().unwrap();
    assert!(made.status.success(), "{made:?}");
    write("passwords", PASSWORDS, 0o600);
    write("public", PASSWORDS, 0o644);
    write("services", &expand(SERVICES), 0o600);
    write("data/pg_hba.conf", RULES, 0o600);
    postgres.sql("CREATE USER holder; CREATE USER plain PASSWORD 'a?b@:'''");
    postgres.set("ssl_ca_file", &expand("DIR/ca.pem"));

    let mut wrong = Vec::new();
    for row in TABLE.trim().lines() {
        let [outcome, variables, text] = row.split('|').map(str::trim).collect::<Vec<_>>()[..]
        else {
            let read = |end: &str| fs::read_to_string(home.join(format!("{row}.{end}"))).unwrap();
            write("data/server.key", &read("key"), 0o600);
            write(&format!("data/{row}"), &read("crt"), 0o644);
            postgres.set("ssl_cert_file", row);
            continue;
        };
        let variables: BTreeMap<String, String> = format!("HOME=DIR PGSYSCONFDIR=DIR {variables}")
            .split(' ')
            .filter_map(|pair| pair.split_once('='))
            .map(|(name, value)| (name.to_owned(), expand(value)))
            .collect();
        let mut psql = Command::new(postgres.psql("").get_program());
        psql.env_clear().envs(&variables).args(["-XwAt", "-c", SESSION]).arg(expand(text));
        let theirs = psql.output().unwrap();
        let environment = Environment {
            home: Some(variables["HOME"].clone().into()),
            variables,
            sockets: "/nonexistent",
            read: |file| fs::read_to_string(file),
        };
        let ours = match Database::within(&expand(text), "bank", &environment) {
            Ok(database) => session(&database).await,
            Err(error) => Err(error),
        };
        let is_right = match (outcome, &ours, theirs.status.success()) {
            ("=", Ok(session), true) => session.as_bytes() == theirs.stdout.trim_ascii(),
            ("-", Err(error), false) => !error.to_string().contains("OtherError"),
            ("=" | "-", ..) => false,
            (part, Err(error), true) => error.to_string().contains(part),
            _ => false,
        };
        if !is_right {
            wrong.push(format!("{row}\n  {ours:?}\n  {theirs:?}"));
        }
    }
    assert!(wrong.is_empty(), "{}", wrong.join("\n"));

    let text = expand("PAIRS sslmode=no-verify options=-cdefault_transaction_read_only=on");
    let database = Database::new(&text, "bank").unwrap();
    assert!(session(&database).await.unwrap_err().to_string().contains("read-only"));
    assert!(session(&database.read_only()).await.unwrap().contains("TLS"));

    // A connection whose server has since stopped answering is replaced.
    let text = expand("PAIRS host=127.0.0.1,127.0.0.1 port=PORT,HUNG sslmode=disable");
    let database = Database::new(&text, "bank").unwrap();
    let mut connection = database.connect().await.unwrap();
    connection.endpoint.server = 1;
    database.current.send_replace(Some(connection.endpoint));
    tokio::time::timeout(test_rig::PATIENCE, database.superseded(&connection)).await.unwrap();
    assert!(!database.is_current(&connection));
}
