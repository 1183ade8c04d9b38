use std::collections::BTreeSet;
use std::ffi::OsString;
use std::time::Duration;

use quorate::inside::tls::ClientCerts;
use quorate::{NodeConfig, PeerMode, Storage, TlsFiles};
use quorate_core::bootstrap::DEFAULT_TOKEN;
use quorate_core::config::Timing;
use quorate_kv::Retention;
use quorate_store::inside::{InitialSettings, StoreOptions};

use super::flags::{EtcdFlag, FlagSupport};
use crate::config::{ConfigError, LogLevel, ServerConfig};

/// Words that begin with `ETCD_` are variables.
fn parse(line: &str) -> Result<ServerConfig, ConfigError> {
    let (variables, args): (Vec<_>, Vec<_>) = line.split_whitespace().partition(|word| word.starts_with("ETCD_"));
    let variables = variables.iter().filter_map(|word| word.split_once('='));
    let args: Vec<_> = args.iter().map(OsString::from).collect();
    super::config(&args, variables.map(|(name, value)| (name.into(), value.into())))
}

fn node(line: &str) -> NodeConfig {
    let config = parse(line).expect(line);
    config.node_config(config.api_listen())
}

fn with_file(text: &str, line: &str) -> Result<ServerConfig, ConfigError> {
    let file = tempfile::NamedTempFile::with_suffix(".yml").expect("a file");
    std::fs::write(&file, text).expect("the file is writable");
    parse(&format!("--config-file {} {line}", file.path().display()))
}

fn ignored(config: &ServerConfig) -> Vec<&str> {
    config.ignored.iter().map(|ignored| ignored.setting.as_str()).collect()
}

#[track_caller]
fn assert_rejected(parsed: Result<ServerConfig, ConfigError>, part: &str) {
    let Err(ConfigError::Usage(line)) = parsed else { panic!("no error with {part:?}") };
    assert!(line.lines().count() == 1 && line.contains(part), "{part:?} is not in {line:?}");
}

#[test]
fn native_boolean_flag_takes_no_value() {
    for line in ["--reset-root-password", "--reset-root-password --name a"] {
        assert_rejected(parse(line), "needs --root-password-file");
    }
}

#[test]
fn warning_unary_request_duration_sets_slow_threshold() {
    let after = |line| parse(line).expect(line).slow_threshold.as_millis();
    assert_eq!([after(""), after("--warning-unary-request-duration=0s"), after("--slow-request-ms=0")], [300, 300, 0]);
    assert_eq!(after("--experimental-warning-unary-request-duration=2s"), 2000);
}

#[test]
fn defaults_match_etcd() {
    let config = node("");
    assert_eq!(config.storage, Storage::Dir("default.etcd".into()));
    assert_eq!([config.api_addrs, config.peer_addrs], [["localhost:2379"], ["localhost:2380"]]);
    assert_eq!(Ok(config.timing), Timing::new(100, 1000, 2000));
    let first = InitialSettings { retention: Retention::UNLIMITED, quota_bytes: 2 << 30, txn_ops_max: 128 };
    assert_eq!(parse("").expect("valid").options, StoreOptions { initial: Some(first), ..StoreOptions::default() });
}

#[test]
fn dialect_is_selected_by_flag_or_binary_name() {
    for (line, is_etcd) in [
        ("/usr/bin/etcd", true),
        ("quorate -dialect=hraftd --dialect etcd", true),
        ("etcd --dialect raftexample", false),
        ("/opt/etcd/not-etcd", false),
    ] {
        assert_eq!(ServerConfig::parse(line.split(' ')).expect(line).etcd.is_some(), is_etcd, "{line}");
    }
    let Err(ConfigError::Information(version)) = parse("-version") else { panic!("no version") };
    assert!(version.starts_with("etcd Version: 3.6.") && version.lines().count() == 4, "{version}");
}

#[test]
fn every_flag_is_classified_once_and_accepts_its_default() {
    let Err(ConfigError::Information(help)) = parse("-h") else { panic!("no help") };
    let mut names = BTreeSet::new();
    for flag @ EtcdFlag { name, default, support } in EtcdFlag::all() {
        assert!(names.insert(name) && help.contains(&format!("  --{name}")), "{name}");
        parse(&format!("--{name}={default}")).expect(name);
        let variable = format!("ETCD_{}", name.replace('-', "_").to_uppercase());
        let value = if flag.is_switch() { (default == "false").to_string() } else { "7".to_owned() };
        for source in [format!("--{name}"), variable] {
            let line = format!("{source}={value}");
            match support {
                FlagSupport::Supported => {}
                FlagSupport::Ignored(_) => assert_eq!(ignored(&parse(&line).expect(name)), [&source]),
                FlagSupport::Rejected(why) => assert_rejected(parse(&line), &format!("rejected: {source} ({why})")),
            }
        }
    }
}

#[test]
fn last_flag_overrides_earlier_flags_and_environment() {
    let config =
        node("ETCD_NAME=a ETCD_ELECTION_TIMEOUT=0x200 -name=b --force-new-cluster -name -c --reserve-mib 40 --");
    assert_eq!((config.name.as_str(), config.force_new_cluster, config.reserve_bytes), ("-c", true, 40 << 20));
    assert_eq!(Ok(config.timing), Timing::new(100, 512, 1024));
    let config = parse("ETCD_DATADIR=d ETCD_SERVICE_HOST=h ETCD_CERT_FILE= --auto-tls --auto-tls=F").expect("valid");
    assert_eq!(ignored(&config), ["ETCD_DATADIR"]);
}

#[test]
fn store_flags_map_to_options() {
    let config = parse(
        "--quota-backend-bytes -1 --max-txn-ops 9 --max-request-bytes 33554432 --auto-compaction-retention 2 \
         --experimental-watch-progress-notify-interval=5s --max-learners 3 --strict-reconfig-check=false",
    );
    let config = config.expect("valid");
    let expected = StoreOptions {
        budgets: StoreOptions::default().budgets,
        request_bytes_max: 10 << 20,
        progress_interval: Duration::from_secs(5),
        learners_max: 3,
        strict_reconfig: false,
        token_ttl: Duration::from_secs(300),
        use_extends_tokens: true,
        revision_retention: None,
        compaction_interval: Duration::from_secs(300),
        initial: Some(InitialSettings {
            retention: Retention { seconds: 7200, bytes: 0 },
            quota_bytes: 0,
            txn_ops_max: 9,
        }),
    };
    assert_eq!((config.options, ignored(&config)), (expected, vec!["--max-request-bytes above 10485760"]));
    assert!(config.node_config(&[]).command_bytes_max > 10 << 20);
    for (retention, seconds, revisions) in
        [("5m", 300, None), ("1ms", 1, None), ("8 --auto-compaction-mode revision", 0, Some(8))]
    {
        let options = parse(&format!("--auto-compaction-retention {retention}")).expect(retention).options;
        assert_eq!((options.initial.expect("set").retention.seconds, options.revision_retention), (seconds, revisions));
    }
}

#[test]
fn advertised_urls_are_derived_from_flags() {
    for (line, peers) in [
        ("--listen-peer-urls http://b:1,http://a:1", &["a:1", "b:1"][..]),
        ("--initial-cluster default=http://b:1,other=http://c:1,default=http://a:1", &["a:1", "b:1"]),
        ("--initial-cluster default=http://a:1 --initial-advertise-peer-urls http://10.0.0.1:1", &["a:1"]),
        ("--initial-cluster default=http://0.0.0.0:1 --initial-advertise-peer-urls http://0.0.0.0:1", &["127.0.0.1:1"]),
    ] {
        let config = node(line);
        assert_eq!([&config.peer_addrs, &config.initial_cluster.members["default"]], [peers, peers], "{line}");
    }
    assert_eq!(node("--advertise-client-urls http://0.0.0.0:1,http://c:2").api_addrs, ["localhost:1", "c:2"]);
}

#[test]
fn kubeadm_flags_are_accepted() {
    let config = parse(
        "--advertise-client-urls=https://10.0.0.1:2379 --cert-file=s.crt --client-cert-auth=true \
         --data-dir=/var/lib/etcd --feature-gates=InitialCorruptCheck=true \
         --initial-advertise-peer-urls=https://10.0.0.1:2380 --initial-cluster=cp=https://10.0.0.1:2380 \
         --key-file=s.key --name=cp --peer-cert-file=p.crt \
         --listen-client-urls=https://127.0.0.1:2379,https://10.0.0.1:2379 --listen-metrics-urls=http://127.0.0.1:2381 \
         --listen-peer-urls=https://10.0.0.1:2380 --peer-client-cert-auth=true --peer-key-file=p.key \
         --peer-trusted-ca-file=ca.crt --snapshot-count=10000 --trusted-ca-file=ca.crt \
         --watch-progress-notify-interval=5s",
    );
    let config = config.expect("valid");
    assert_eq!(ignored(&config), ["--feature-gates", "--snapshot-count"]);
    let node = config.node_config(config.api_listen());
    assert_eq!([node.api_addrs, node.peer_addrs], [["https://10.0.0.1:2379"], ["10.0.0.1:2380"]]);
    assert_eq!(
        (node.peer_tls, node.peer_mode),
        (Some(TlsFiles::new("p.crt", "p.key").trust("ca.crt")), PeerMode::Require)
    );
    let clients = config.security.clients.expect("it has TLS");
    assert_eq!((clients.certificates, clients.cn_is_user), (ClientCerts::Required, true));
}

#[test]
fn url_scheme_selects_tls_and_ca_file_requires_client_certs() {
    let text = "listen-client-urls: http://a:1,https://a:2\n\
                client-transport-security: {cert-file: c, key-file: k, trusted-ca-file: a}\n\
                peer-transport-security: {cert-file: c, key-file: k, trusted-ca-file: a, client-cert-auth: true}";
    let config = with_file(text, "").expect("valid");
    assert_eq!(ignored(&config), ["the check of certificates at http://a:1", "the check of peers' certificates"]);
    let node = config.node_config(config.api_listen());
    assert_eq!((node.api_addrs.join(" ").as_str(), node.peer_mode), ("a:1 https://a:2", PeerMode::Accept));
    let clients = config.security.clients.expect("it has TLS");
    assert_eq!((clients.certificates, clients.cn_is_user), (ClientCerts::Required, false));
    assert_eq!(ignored(&parse("--cert-file c --key-file k").expect("valid")), ["TLS for clients"]);
}

#[test]
fn joining_member_ignores_initial_cluster_and_token() {
    let list = "--name b --initial-cluster a=http://a:1,b=http://b:1,=http://c:1 --initial-cluster-token t";
    let first = node(list);
    let later = node(&format!("{list} --initial-cluster-state existing"));
    assert_eq!((first.initial_cluster.members.len(), first.initial_cluster.token.as_str()), (2, "t"));
    assert_eq!(later.initial_cluster.members, [("b".to_owned(), vec!["b:1".to_owned()])].into());
    assert_eq!((later.initial_cluster.token.as_str(), later.begins_alone), (DEFAULT_TOKEN, false));
}

#[test]
fn invalid_flags_give_one_line_errors() {
    for (line, part) in [
        ("--nme x --auto-tls -foo=1 stray", "unknown: --nme, --foo, \"stray\" (quorate --dialect etcd --help"),
        ("--nme x --discovery a ETCD_DISCOVERY_SRV=a", "rejected: --discovery, ETCD_DISCOVERY_SRV"),
        ("--tls-dir d --peer-cert-allowed-cn a --peer-cert-allowed-hostname b", "excludes --peer-cert-allowed-host"),
        ("--tls-dir d --peer-client-cert-file c", "needs --peer-client-key-file"),
        ("--tls-dir d --peer-client-key-file k", "needs --peer-client-cert-file"),
        ("ETCD_LISTEN_PEER_URLS=https://a:1", "ETCD_LISTEN_PEER_URLS with https:// needs --peer-cert-file"),
        ("--listen-metrics-urls https://a:1", "--listen-metrics-urls https://a:1 needs --cert-file"),
        ("--auto-tls --listen-client-urls http://a:1,https://a:1", "two ports"),
        ("--client-cert-auth --listen-client-urls https://a:1", "--trusted-ca-file"),
        ("--auto-tls --client-cert-allowed-hostname a", "--trusted-ca-file"),
        ("--tls-min-version TLS1.1", "TLS1.2 or TLS1.3"),
        ("--tls-min-version TLS1.3 --tls-max-version TLS1.2", "below"),
        ("--cipher-suites AES", "TLS_ECDHE"),
        ("--auth-token jwt,ttl=1d", "for ttl, write a time"),
        ("--force-new-cluster false", "\"false\" without ="),
        ("--force-new-cluster=no", "true or false"),
        ("--name", "--name needs a value"),
        ("grpc-proxy start", "no grpc-proxy"),
        ("--listen-client-urls unix://", "socket file"),
        ("--listen-client-urls unixs://a", "unixs:// needs --cert-file"),
        ("--listen-client-urls unix://a --listen-metrics-urls unix://a", "two files"),
        ("--listen-peer-urls unix://a:1", "--listen-peer-urls \"unix://a:1\": peers connect over TCP"),
        ("--initial-cluster default=unix://a:1", "peers connect over TCP"),
        ("--listen-peer-urls ,", "no URL"),
        ("--initial-cluster a=http://a:1", "not in the list"),
        ("--initial-cluster default=http://a:1,b=http://a:1", "twice"),
        ("ETCD_QUOTA_BACKEND_BYTES=8G", "ETCD_QUOTA_BACKEND_BYTES \"8G\""),
        ("--heartbeat-interval 500", "--election-timeout \"1000\""),
        ("--reserve-mib 1", "quorate --dialect etcd --help"),
        ("--config-file /nowhere", "--config-file \"/nowhere\""),
    ] {
        assert_rejected(parse(line), part);
    }
}

#[test]
fn config_file_overrides_all_flags() {
    let text = "name: 'a' # comment\ndata-dir:\nlog-outputs: [stderr, stdout]\nstrict-reconfig-check: no\n\
                proxy: 'off'\nexperimental-watch-progress-notify-interval: 5000000000\nmax-wals: 5\n\
                peer-transport-security:\n  cert-file:\n  auto-tls: false\n";
    let config = with_file(text, "--data-dir d ETCD_LOG_LEVEL=debug --peer-auto-tls").expect("valid");
    assert_eq!(ignored(&config), ["max-wals in --config-file", "--data-dir", "ETCD_LOG_LEVEL", "--peer-auto-tls"]);
    assert_eq!((config.storage, config.log_level), (Storage::Dir("a.etcd".into()), LogLevel::Info));
    assert_eq!((config.log_outputs.len(), config.options.strict_reconfig), (2, false));
    assert_eq!(config.options.progress_interval, Duration::from_secs(5));
    assert_eq!(with_file(r#"{"name": "json"}"#, "").expect("valid").name, "json");
    assert_eq!(with_file("", "").expect("valid").name, "default");
}

#[test]
fn config_file_has_numbers_as_tools_write_them() {
    let load = |text: &str| with_file(text, "").expect(text);
    for number in ["8589934592", "8.589934592e+09", "8589934592.0", "'8589934592'", "0x2_0000_0000", "0100000000000"] {
        let initial = load(&format!("quota-backend-bytes: {number}")).options.initial;
        assert_eq!(initial.map(|initial| initial.quota_bytes), Some(8 << 30), "{number}");
    }
    let config = load("warning-unary-request-duration: 2e9\nname: 1e3\nauto-compaction-retention: '010'");
    assert_eq!((config.slow_threshold, config.name.as_str()), (Duration::from_secs(2), "1e3"));
    assert_eq!(config.options.initial.map(|initial| initial.retention.seconds), Some(36_000));
}

#[test]
fn config_file_keys_ignore_case_and_may_be_unknown() {
    let text = "NAME: a\nnme: b\nfoo: {b: 1}\nempty: ''\nproxy-dial-timeout: 1000\n\
                Peer-Transport-Security: {peer-client-cert-auth: false, name: c}";
    let config = with_file(text, "").expect("valid");
    let expected = ["peer-transport-security.name", "foo", "nme", "peer-transport-security.peer-client-cert-auth"];
    assert_eq!(ignored(&config), expected.map(|path| format!("{path} in --config-file")));
    assert_eq!(config.name, "a");
}

#[test]
fn tls_flag_as_a_key_is_never_dropped_where_it_would_check_clients() {
    let load = |text: String| with_file(&text, "");
    let https = "listen-client-urls: https://a:1\n";
    let flat = "cert-file: c\nkey-file: k\ntrusted-ca-file: a\n";
    let section = |more: &str| format!("client-transport-security: {{cert-file: d, key-file: k, {more}}}");
    let clients = |text| load(text).expect("valid").security.clients.map(|tls| (tls.files.cert, tls.certificates));
    assert_eq!(clients(format!("{flat}peer-auto-tls: true")), None);
    assert_eq!(clients(format!("{https}{flat}")), Some(("c".into(), ClientCerts::Required)));
    assert_eq!(
        clients(format!("{https}{flat}{}", section("trusted-ca-file: b"))),
        Some(("d".into(), ClientCerts::Required))
    );
    assert_rejected(load(format!("{https}{flat}{}", section(""))), "etcd ignores trusted-ca-file");
}

#[test]
fn revocation_lists_are_read_from_their_sections_and_unused_ones_are_no_error() {
    let text = "listen-client-urls: https://a:1\nlisten-peer-urls: https://a:2\n\
                client-transport-security: {crl-file: c}\npeer-transport-security: {crl-file: p}";
    let security = with_file(text, "--tls-dir d").expect("valid").security;
    assert_eq!(security.clients.and_then(|tls| tls.files.crl), Some("c".into()));
    assert_eq!(security.peer_tls.and_then(|files| files.crl), Some("p".into()));
    let without_tls = with_file("client-crl-file: c\npeer-crl-file: p\npeer-cert-allowed-cn: n", "").expect("valid");
    assert_eq!(ignored(&without_tls).len(), 3);
}

#[test]
fn tls_flags_without_certificate_and_https_are_ignored() {
    let config = parse("--client-cert-auth --trusted-ca-file a --peer-trusted-ca-file a").expect("valid");
    assert_eq!(ignored(&config), ["--trusted-ca-file", "--client-cert-auth", "--peer-trusted-ca-file"]);
}

#[test]
fn hardening_flags_reach_the_tls_settings() {
    let line = "--tls-dir d --listen-client-urls https://a:1 --listen-peer-urls https://a:2 --client-crl-file c \
                ETCD_PEER_CRL_FILE=p --client-cert-allowed-hostname h,i --peer-cert-allowed-cn m,n \
                --peer-client-cert-file dial --peer-client-key-file dial-key";
    let config = parse(line).expect("valid");
    assert_eq!(ignored(&config), [""; 0]);
    let clients = config.security.clients.expect("it has TLS").files;
    assert_eq!(clients.crl, Some("c".into()));
    assert_eq!(clients.allowed_hosts, ["h", "i"]);
    let peers = config.security.peer_tls.expect("it has TLS");
    assert_eq!(peers.crl, Some("p".into()));
    assert_eq!(peers.allowed_common_names, ["m", "n"]);
    assert_eq!(peers.peer_client, Some(("dial".into(), "dial-key".into())));
    let same = node("--tls-dir d --peer-client-cert-file d/default.pem --peer-client-key-file d/default-key.pem");
    assert_eq!(same.peer_tls.and_then(|files| files.peer_client), None);
}

#[test]
fn hardening_flags_are_ignored_where_nobody_presents_a_certificate() {
    let config = parse("--client-crl-file c --peer-crl-file p --peer-cert-allowed-cn n").expect("valid");
    assert_eq!(ignored(&config), ["--client-crl-file", "--peer-crl-file", "--peer-cert-allowed-cn"]);
    let config = parse("--auto-tls --listen-client-urls https://a:1 --client-crl-file c").expect("valid");
    assert_eq!(ignored(&config), ["--client-crl-file"]);
}

#[test]
fn allowed_names_in_a_config_file_are_taken_literally() {
    for (list, names) in [("['Acme, Inc.', b]", &["Acme, Inc.", "b"][..]), ("['']", &[""]), ("[]", &[])] {
        let text = format!("peer-transport-security: {{allowed-cn: {list}}}");
        let peers = with_file(&text, "--tls-dir d").expect(list).security.peer_tls.expect("it has TLS");
        assert_eq!(peers.allowed_common_names, names);
    }
}

#[test]
fn jwt_has_its_own_ttl() {
    for (token, seconds) in [("simple", 2), ("", 2), ("jwt,sign-method=HS256,ttl=1h", 3600), ("jwt,priv-key=k", 300)] {
        let options = parse(&format!("--auth-token={token} --auth-token-ttl 2")).expect(token).options;
        assert_eq!(options.token_ttl, Duration::from_secs(seconds), "{token}");
    }
}

#[test]
fn extreme_store_flags_are_accepted() {
    let line = "--auto-compaction-mode revision --auto-compaction-retention 5m --max-txn-ops 99999999999 \
                --watch-progress-notify-interval -1s";
    let config = parse(line).expect("valid");
    assert_eq!((ignored(&config), config.options.revision_retention), (vec!["--auto-compaction-retention"], None));
    assert_eq!(config.options.initial.map(|initial| initial.txn_ops_max), Some(u32::MAX));
    assert_eq!(config.options.progress_interval, StoreOptions::default().progress_interval);
}

#[test]
fn unix_sockets_are_advertised_like_other_urls() {
    for (line, advertised) in [
        ("--listen-client-urls unix://localhost:1", &["unix://localhost:1"][..]),
        ("--listen-client-urls unix:///a,http://b:1 --listen-metrics-urls unix://m", &["b:1", "unix:///a"]),
        ("--listen-client-urls unix:///a,http://b:1 --advertise-client-urls http://c:1", &["c:1"]),
        ("--listen-client-urls unix:///a,http://b:1 --advertise-client-urls unixs://c:1", &["unixs://c:1"]),
    ] {
        assert_eq!(node(line).api_addrs, advertised, "{line}");
    }
    let config = parse("--listen-client-urls unixs://a,unix://b --cert-file c --key-file k --trusted-ca-file a");
    assert_eq!(ignored(&config.expect("valid")), ["the check of certificates at unix://b"]);
}

#[test]
fn invalid_config_file_gives_one_line_error() {
    for (text, part) in [
        ("listen-client-urls: https://a:1\nclient-transport-security:\n  cert-file: c", "--cert-file needs --key-file"),
        ("peer-transport-security: {auto-tls: true}", "rejected: peer-transport-security.auto-tls"),
        ("client-transport-security: {auto-tls: true, allowed-cn: [a]}", "needs --cert-file and --trusted-ca-file"),
        ("max-txn-ops: 1.5", "max-txn-ops in --config-file \"1.5\""),
        ("ETCD_NAME=a", "key: value"),
        ("name: {a: b}", "name must have a value"),
        ("name: [", "not YAML"),
    ] {
        assert_rejected(with_file(text, ""), part);
    }
}
