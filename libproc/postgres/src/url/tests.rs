//! Compatibility with 0.1.6, and messages. The tests with a server compare the meaning of strings with psql.

use super::keywords::KEYWORDS;
use super::*;

fn parse(text: &str) -> Result<Url> {
    Url::parse(text, &Environment::empty())
}

#[test]
fn released_url_keeps_its_target_and_strength_under_any_variable() {
    use Verification::{Authority, Full, Off};
    let values = "other 1 0 127.0.0.9 /other disable prefer no-verify verify-ca require direct standby random TLSv1.3 \
                  system a://b";
    for (text, place, verification) in [
        ("postgres://db", "db:5432/", Full),
        ("postgres://a@db", "db:5432/a", Full),
        ("postgresql://db/shop?sslmode=require", "db:5432/shop", Full),
        (
            "postgres://a:p/q%@one,[::1]:6432/shop?sslrootcert=ca.pem",
            "one:5432,::1:6432/shop",
            Full,
        ),
        ("postgres://a:p?q@db/shop", "db:5432/shop", Full),
        ("postgres://a@one:1/shop?host=two&&keepalives_retries=2", "one:1,two:1/shop", Full),
        ("postgres:///shop?host=one&host=two&port=1&port=2", "one:1,two:2/shop", Full),
        ("postgres://a@db/shop?target_session_attrs=read-only", "db:5432/shop", Full),
        ("postgres://a@db/shop?sslmode=verify-ca", "db:5432/shop", Authority),
        ("postgres://a@db/shop?sslmode=disable&sslmode=require", "db:5432/shop", Off),
        ("postgres://a@%2Fsockets/shop", "/sockets:5432/shop", Off),
        ("postgres://a@:1/shop?host=/sockets", "/sockets:1/shop", Off),
    ] {
        let alone = parse(text).unwrap();
        assert_eq!(
            (&*alone.place, alone.tls.verification, alone.session),
            (place, verification, Session::Any)
        );
        let encryption = if verification == Off { SslMode::Disable } else { SslMode::Require };
        // Variables may add credentials, and logins after the first.
        let essence = |mut url: Url| {
            assert!(url.logins.iter().all(|login| login.encryption == encryption), "{text}");
            assert!(!matches!(url.tls.authorities, Authorities::File(_)), "{text}");
            url.logins.truncate(1);
            url.tls.named_certificate = None;
            url.config.password("").application_name("");
            (url.passfile, url.tls.key, url.ignored) = (None, None, Vec::new());
            url
        };
        for variable in KEYWORDS.iter().map(|keyword| keyword.1).filter(|name| !name.is_empty()) {
            for value in values.split(' ') {
                let variables = [(variable.to_owned(), value.to_owned())].into();
                let environment = Environment {
                    variables,
                    home: Some("/home".into()),
                    read: |_| Ok(String::new()),
                    ..Environment::empty()
                };
                let url = Url::parse(text, &environment).unwrap();
                assert_eq!(essence(url), essence(alone.clone()), "{variable}={value} {text}");
            }
        }
    }
}

#[test]
fn no_message_contains_a_part_of_the_password() {
    let separators = ["", "@", "/", "?", ":", "&", "=", " ", "'", ",", "%", "[", "#", "\\"];
    for form in [
        "postgres://a:PASSWORD@db/shop?sslmode=disable",
        "postgres://a:PASSWORD@db",
        "postgres://db:1/shop?password=PASSWORD",
        "postgres://db?password=PASSWORD",
        "postgres://a@db/shop&password=PASSWORD",
        "postgre://a:PASSWORD@db/shop?sslmode=disable",
        "host=db password=PASSWORD dbname=shop",
        "host=db user= password=PASSWORD",
        "Host=db;Password=PASSWORD",
    ] {
        for (first, second) in separators.iter().flat_map(|a| separators.map(|b| (a, b))) {
            let text = form.replace("PASSWORD", &format!("xyz{first}xyz{second}xyz"));
            let message = parse(&text).map_or_else(|error| error.to_string(), |url| url.place);
            assert!(!message.contains("xyz"), "{text}: {message}");
            assert!(Url::contains_password(&text).unwrap_or(true), "{text}");
        }
    }
}

#[test]
fn refusal_names_the_way_out() {
    for (text, part) in [
        ("mysql://db/shop", "expected postgres://"),
        ("postgres://a:p@q@db/shop", "%40"),
        ("postgres://a:p@db/shop?colour=red", "`colour`"),
        ("sslmode=on", "no-verify"),
        ("gssencmode=require", "TLS"),
        ("require_auth=scram-sha-256", "channel_binding=require"),
        ("host=/sockets requirepeer=postgres", "remove it"),
        ("service=shop", "PGSERVICEFILE"),
    ] {
        let error = parse(text).unwrap_err().to_string();
        assert!(error.contains(part), "{text}: {error}");
    }
    assert!(!Url::contains_password("service=shop").unwrap());
}
