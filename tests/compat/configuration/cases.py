"""Configurations as people and templates write them. etcd's defaults apply: clients at 2379, and peers at 2380."""

import json
import re
import shlex
from dataclasses import dataclass, field

from probes import (USUAL, compacts_within_10_seconds, files, member, metrics_socket, needs_certificate,
                    notifies_within_5_seconds, quota, token_outlives_4_seconds, txn_ops, value_sizes)


@dataclass
class Case:
    name: str
    arguments: list
    variables: dict = field(default_factory=dict)
    file: object = None  # the text or the bytes of etcd.yml
    before: list = field(default_factory=list)  # the arguments of earlier starts in the same folder
    url: str = "http://127.0.0.1:2379"
    http_url: str = None  # if HTTP has its own URL
    probes: list = field(default_factory=lambda: USUAL)
    etcd_starts: bool = True


def flags(name, line, **more):
    return Case(f"flags, {name}", shlex.split(line), **more)


def variables(name, line, arguments="", **more):
    environment = dict(word.split("=", 1) for word in shlex.split(line))
    return Case(f"variables, {name}", shlex.split(arguments), environment, **more)


def file(name, text, arguments="", **more):
    return Case(f"file, {name}", ["--config-file", "etcd.yml", *shlex.split(arguments)], file=text, **more)


def clients(urls, advertised=None):
    return f"--listen-client-urls {urls} --advertise-client-urls {advertised or urls}"


def every_flag(help_text):
    """All flags of `etcd --help` whose default is a number, a time or a boolean, with that default."""
    found = dict(re.findall(r"^  (--[\w-]+) '(\d+|\d+[mhs]+|true|false)'", help_text, re.M))
    assert len(found) > 30, help_text
    return Case("flags, every default of --help", [f"{flag}={value}" for flag, value in found.items()])


REFUSED = {"etcd_starts": False}
HTTPS = {"url": "https://127.0.0.1:2379", "probes": [member, quota, needs_certificate]}
TOKEN = {"probes": [token_outlives_4_seconds]}
COMPACTION = {"probes": [compacts_within_10_seconds]}
PROGRESS = {"probes": [notifies_within_5_seconds]}
SIZES = {"probes": [value_sizes]}

CERT = "--cert-file tls/node.pem --key-file tls/node-key.pem"
JWT = "--auth-token jwt,priv-key=tls/node-key.pem,sign-method=ES256"
HTTPS_KEYS = "listen-client-urls: https://127.0.0.1:2379\nadvertise-client-urls: https://127.0.0.1:2379\n"
CERT_KEYS = "  cert-file: tls/node.pem\n  key-file: tls/node-key.pem\n"
TLS_KEYS = CERT_KEYS + "  client-cert-auth: true\n  trusted-ca-file: tls/ca.pem\n"
SMALL = "name: a\nmax-txn-ops: 64\n"

# The keys of etcd's sample file, which most hand-written files began as.
SAMPLE = """\
# A comment.
name: 'default'
data-dir:
wal-dir:
snapshot-count: 10000
heartbeat-interval: 100
election-timeout: 1000
quota-backend-bytes: 0
listen-peer-urls: http://localhost:2380
listen-client-urls: http://localhost:2379
max-snapshots: 5
max-wals: 5
cors:
initial-advertise-peer-urls: http://localhost:2380
advertise-client-urls: http://localhost:2379
discovery:
discovery-fallback: 'proxy'
discovery-proxy:
discovery-srv:
initial-cluster:
initial-cluster-token: 'etcd-cluster'
initial-cluster-state: 'new'
strict-reconfig-check: false
enable-pprof: true
proxy: 'off'
proxy-failure-wait: 5000
proxy-refresh-interval: 30000
proxy-dial-timeout: 1000
proxy-write-timeout: 5000
proxy-read-timeout: 0
force-new-cluster: false
"""
SAMPLE_TLS = "  cert-file:\n  key-file:\n  trusted-ca-file:\n  auto-tls: false\n"
OLD_SAMPLE = SAMPLE + f"""\
enable-v2: true
client-transport-security:
  ca-file:
  client-cert-auth: false
{SAMPLE_TLS}peer-transport-security:
  ca-file:
  peer-client-cert-auth: false
{SAMPLE_TLS}debug: false
log-package-levels:
log-output: [default]
"""
NEW_SAMPLE = SAMPLE + f"""\
client-transport-security:
  client-cert-auth: false
{SAMPLE_TLS}peer-transport-security:
  client-cert-auth: false
{SAMPLE_TLS}  allowed-cn:
  allowed-hostname:
self-signed-cert-validity: 1
log-level: debug
logger: zap
log-outputs: [stderr]
auto-compaction-mode: periodic
auto-compaction-retention: "1"
cipher-suites: [
  TLS_ECDHE_RSA_WITH_AES_128_GCM_SHA256,
  TLS_ECDHE_RSA_WITH_AES_256_GCM_SHA384
]
tls-min-version: 'TLS1.2'
tls-max-version: 'TLS1.3'
"""
# As K3s and RKE2 marshal their settings: sorted keys, and durations in nanoseconds.
RKE2 = f"""\
advertise-client-urls: https://127.0.0.1:2379
client-transport-security:
{TLS_KEYS}data-dir: db
election-timeout: 5000
experimental-initial-corrupt-check: true
experimental-watch-progress-notify-interval: 5000000000
heartbeat-interval: 500
initial-advertise-peer-urls: https://127.0.0.1:2380
initial-cluster: server-1-0a1b2c3d=https://127.0.0.1:2380
initial-cluster-state: new
listen-client-http-urls: https://127.0.0.1:2382
listen-client-urls: https://127.0.0.1:2379,https://127.0.0.2:2379
listen-metrics-urls: http://127.0.0.1:2381
listen-peer-urls: https://127.0.0.1:2380,https://127.0.0.2:2380
log-outputs:
- stderr
logger: zap
name: server-1-0a1b2c3d
peer-transport-security:
{TLS_KEYS}snapshot-count: 10000
socket-options:
  reuse-address: true
  reuse-port: true
"""
# As Helm's toYaml writes numbers from a values file, and as Jinja writes Python's values.
HELM = 'name: "etcd-0"\nquota-backend-bytes: 8.589934592e+09\nmax-request-bytes: 1.048576e+07\nsnapshot-count: 1e+06\n'
ANSIBLE = "---\n# Ansible managed\nname: a\nenable-pprof: False\nenable-grpc-gateway: True\nlog-outputs: ['stderr']\n" \
          "cipher-suites: []\nclient-transport-security: {}\ndiscovery-fallback: exit\nproxy-dial-timeout: 2000\n...\n"

CASES = [
    # ---- Whole files
    file("the sample of etcd 3.2", OLD_SAMPLE),
    file("the sample of etcd 3.5", NEW_SAMPLE),
    file("RKE2", RKE2, url="https://127.0.0.1:2379", http_url="https://127.0.0.1:2382",
         probes=[*USUAL, needs_certificate]),
    file("Helm", HELM, probes=[*USUAL, value_sizes]),
    file("Ansible", ANSIBLE),
    file("empty", ""),
    file("only comments", "# a\n\n# b"),
    file("a list", "- name: a", **REFUSED),
    file("variables instead of keys", "ETCD_NAME=a", **REFUSED),
    Case("file, missing", ["--config-file", "etcd.yml"], **REFUSED),
    file("beside flags", SMALL, "--name b --quota-backend-bytes 5000000 --discovery-srv example.test"),
    variables("the file", "ETCD_CONFIG_FILE=etcd.yml ETCD_NAME=b ETCD_PEER_AUTO_TLS=true", file=SMALL),
    # ---- Encodings and syntax
    file("CRLF", NEW_SAMPLE.replace("\n", "\r\n")),
    file("byte order mark", "\ufeff" + SMALL),
    file("UTF-16", SMALL.encode("utf-16")),
    file("Latin-1 in a comment", ("# caf\xe9\n" + SMALL).encode("latin-1"), **REFUSED),
    file("JSON", json.dumps({"name": "a", "max-txn-ops": 64, "data-dir": None}, separators=(",", ":"))),
    file("JSON with tabs", json.dumps({"name": "a", "log-outputs": ["stderr"], "max-txn-ops": 64}, indent="\t")),
    file("JSON without indentation",
         json.dumps({"name": "a", "client-transport-security": {"auto-tls": False}}, indent=0)),
    file("JSON with a trailing comma", '{"name": "a", "max-txn-ops": 64,}'),
    file("all keys indented", "  name: a\n  max-txn-ops: 64"),
    file("tab after the colon", "name:\ta\nmax-txn-ops: \t64\t# comment\n"),
    file("tab as indentation", "client-transport-security:\n\tauto-tls: false", **REFUSED),
    file("no space after the colon", "name:a\nmax-txn-ops: 64", **REFUSED),
    file("list in brackets without indentation", "log-outputs: [\nstderr,\nout.log\n]\n" + SMALL),
    file("list in brackets within a section", "peer-transport-security:\n  allowed-cn: [\n  ]\n" + SMALL),
    file("quoted text continued without indentation",
         'advertise-client-urls: "http://127.0.0.1:2379,\nhttp://127.0.0.1:2479"\n'),
    file("comment directly after a quote", "name: 'a'# comment\n"),
    file("directive", "%YAML 1.1\n---\n" + SMALL),
    file("second document", SMALL + "---\nname: b\n"),
    file("folded text", "advertise-client-urls: >\n  http://127.0.0.1:2379,\n  http://127.0.0.1:2479\n"),
    file("continued plain text", "advertise-client-urls: http://127.0.0.1:2379,\n  http://127.0.0.1:2479\n"),
    file("tags", "name: !!str 5\nmax-txn-ops: !!int 64\n"),
    file("anchor and alias", "listen-client-urls: &urls http://127.0.0.1:2379\nadvertise-client-urls: *urls\n"),
    file("alias of a section", f"{HTTPS_KEYS}x-tls: &tls\n{TLS_KEYS}client-transport-security: *tls\n", **HTTPS),
    file("merge key", "x: &x {name: a, max-txn-ops: 64}\n<<: *x\nname: b\n"),
    file("merge key after a key", "x: &x {name: a}\nname: b\n<<: *x\n"),
    file("merge key with a list", "x: &x {name: a}\ny: &y {name: b, max-txn-ops: 64}\n<<: [*x, *y]\n"),
    file("unknown alias", "name: *a", **REFUSED),
    # ---- Keys
    file("repeated key", SMALL + "max-txn-ops: 32\n"),
    file("repeated key without a value", SMALL + "max-txn-ops:\n"),
    file("repeated section",
         f"{HTTPS_KEYS}client-transport-security:\n{TLS_KEYS}client-transport-security:\n{CERT_KEYS}", **HTTPS),
    file("keys in upper case", "NAME: a\nMax-Txn-Ops: 64\n"),
    file("one key in two cases", "name: a\nName: b\nMAX-TXN-OPS: 64\nmax-txn-ops:\n"),
    file("section in upper case",
         f"{HTTPS_KEYS}Client-Transport-Security:\n{TLS_KEYS.replace('trusted-ca', 'Trusted-CA')}", **HTTPS),
    file("unknown keys", SMALL + "nme: b\ndata_dir: d\nETCD_NAME: c\nextra: {a: [1, {b: 2}]}\n1: 2\n"),
    file("key indented into a section", "client-transport-security:\n  auto-tls: false\n  max-txn-ops: 64\n"),
    file("TLS flags as keys, without TLS",
         "cert-file: none.pem\nclient-cert-auth: true\npeer-auto-tls: true\npeer-cert-file: x\n"),
    file("TLS flags as keys, beside the section",
         f"{HTTPS_KEYS}cert-file: none.pem\nclient-cert-auth: true\nclient-transport-security:\n{TLS_KEYS}", **HTTPS),
    file("TLS flags as keys, instead of the section", HTTPS_KEYS + CERT_KEYS.replace("  ", ""), **HTTPS, **REFUSED),
    file("CA as a key, and not in the section",
         f"{HTTPS_KEYS}trusted-ca-file: tls/ca.pem\nclient-transport-security:\n{CERT_KEYS}", **HTTPS),
    file("allowed-cn for clients",
         f"{HTTPS_KEYS}client-transport-security:\n{TLS_KEYS}  allowed-cn: [client]\n", **HTTPS),
    file("key of etcd 3.6", "watch-progress-notify-interval: 1000000000\n", **PROGRESS),
    # ---- Values in a file
    *(file(f"number {text}", f"max-txn-ops: {text}\n", probes=[txn_ops])
      for text in ["0x40", "0100", "0o100", "0b1000000", "6_4", "+64", "64.0", "6.4e1", "064e0", "089"]),
    *(file(f"number {text}", f"max-txn-ops: {text}\n", **REFUSED) for text in ["'64'", "64.5", "-1", "1k", "[1, 2]"]),
    file("quota with a unit", "quota-backend-bytes: 8Gi\n", **REFUSED),
    file("negative quota", "quota-backend-bytes: -1\n", probes=[member]),
    file("nulls",
         "name: ~\ndata-dir: null\nmax-txn-ops: Null\nenable-grpc-gateway: NULL\n"
         "log-outputs:\npeer-transport-security:\n"),
    file("empty strings",
         "data-dir: ''\nlisten-client-urls: \"\"\ninitial-cluster-state: ''\n"
         "auto-compaction-retention: ''\ndiscovery: ''\n"),
    *(file(f"boolean {text}", f"enable-grpc-gateway: {text}\n", probes=[txn_ops])
      for text in ["no", "Off", "N", "FALSE", "yes"]),
    file("quoted boolean", "enable-grpc-gateway: 'false'\n", **REFUSED),
    file("number for a text", "auto-compaction-mode: periodic\nauto-compaction-retention: 1\n", **REFUSED),
    file("list of URLs", "listen-client-urls: [http://127.0.0.1:2379]\n", **REFUSED),
    file("text for a list", "log-outputs: stderr\n", **REFUSED),
    file("duration in nanoseconds", "experimental-watch-progress-notify-interval: 1000000000\n", **PROGRESS),
    file("duration with an exponent", "experimental-watch-progress-notify-interval: 1e+09\n", **PROGRESS),
    file("duration with a unit", "experimental-watch-progress-notify-interval: 1s\n", **REFUSED),
    file("retention", "auto-compaction-mode: periodic\nauto-compaction-retention: 1s\n", **COMPACTION),
    file("jwt", "auth-token: jwt,priv-key=tls/node-key.pem,sign-method=ES256,ttl=1h\nauth-token-ttl: 1\n", **TOKEN),
    # ---- The command line
    flags("none", ""),
    flags("one dash, equals signs and repeats", "-name=a --name b -max-txn-ops 64 --"),
    flags("empty values", "--data-dir= --wal-dir '' --cert-file= --discovery= --listen-metrics-urls="),
    flags("name with a space and a slash", "--name 'a b/c' --data-dir d"),
    flags("data directory with a trailing slash", "--data-dir ./d/e/"),
    flags("unknown", "--nme a", **REFUSED),
    flags("underscores", "--data_dir d", **REFUSED),
    flags("empty argument", "--name a ''", **REFUSED),
    flags("boolean as the next argument", "--enable-grpc-gateway false", **REFUSED),
    flags("boolean yes", "--enable-grpc-gateway=yes", **REFUSED),
    flags("boolean 0", "--enable-grpc-gateway=0"),
    flags("of etcd 2", "--snapshot --max-retry-attempts=3 -v"),
    *(flags(f"number {text}", f"--max-txn-ops={text}", probes=[txn_ops])
      for text in ["0x40", "0100", "6_4", "99999999999"]),
    *(flags(f"number {text}", f"--quota-backend-bytes={text}", **REFUSED) for text in ["8.589934592e+09", "8G", "089"]),
    flags("small requests", "--max-request-bytes 10000", **SIZES),
    flags("huge requests", "--max-request-bytes 104857600", **SIZES),
    flags("slow timing", "--heartbeat-interval 500 --election-timeout 2500"),
    flags("heartbeat too slow", "--heartbeat-interval 1000", **REFUSED),
    flags("timing with a unit", "--heartbeat-interval 100ms", **REFUSED),
    flags("duration in parts", "--experimental-watch-progress-notify-interval 0m0.5s500ms", **PROGRESS),
    flags("negative duration", "--experimental-watch-progress-notify-interval -1s"),
    flags("duration without a unit", "--experimental-watch-progress-notify-interval 5", **REFUSED),
    flags("retention of a second", "--auto-compaction-retention 1s", **COMPACTION),
    flags("retention in hours", "--auto-compaction-retention 1", **COMPACTION),
    flags("retention in days", "--auto-compaction-retention 1d", **REFUSED),
    flags("retention of revisions", "--auto-compaction-mode revision --auto-compaction-retention 0900"),
    flags("retention of revisions as a time", "--auto-compaction-mode revision --auto-compaction-retention 5m"),
    *(flags(f"log level {text}", f"--log-level {text}", probes=[]) for text in ["WARN", "FATAL"]),
    flags("log files", "--log-outputs stdout,out.log"),
    flags("tuning of discovery and the proxy", "--discovery-fallback exit --proxy off --proxy-failure-wait 1"),
    flags("CORS and hosts", "--cors * --host-whitelist localhost,127.0.0.1"),
    flags("force-new-cluster without data", "--force-new-cluster"),
    # ---- URLs
    flags("every interface", clients("http://0.0.0.0:2379", "http://my_host.example.test:2379")),
    flags("IPv6", clients("http://[::1]:2379"), url="http://[::1]:2379"),
    flags("URLs with spaces and repeats",
          clients("'http://127.0.0.1:2479, http://127.0.0.1:2379,http://127.0.0.1:2379'")),
    flags("scheme in upper case", clients("HTTP://127.0.0.1:2379")),
    flags("URL with a trailing slash", clients("http://127.0.0.1:2379/"), **REFUSED),
    flags("URLs with a trailing comma", clients("http://127.0.0.1:2379,"), **REFUSED),
    flags("URL without a scheme", clients("127.0.0.1:2379"), **REFUSED),
    flags("URL without a port", clients("http://127.0.0.1"), **REFUSED),
    flags("URL with a path", clients("http://127.0.0.1:2379/v3"), **REFUSED),
    flags("no advertised URL", "--listen-client-urls http://127.0.0.1:2379", **REFUSED),
    flags("cluster with empty entries", "--name a --initial-cluster ,a=http://localhost:2380,"),
    flags("cluster without this member", "--name a --initial-cluster b=http://localhost:2380", **REFUSED),
    flags("metrics", "--listen-metrics-urls http://127.0.0.1:2381,http://0.0.0.0:2382"),
    flags("socket with a name", clients("unix://localhost:2379"), url="unix://localhost:2379"),
    flags("socket with a path", clients("unix://$PWD/etcd.sock", "http://127.0.0.1:2379"), url="unix://$PWD/etcd.sock"),
    flags("socket beside TCP", clients("http://127.0.0.1:2379,unix://etcd.sock:0"), url="unix://etcd.sock:0"),
    flags("socket with TLS", f"{clients('unixs://localhost:2379')} {CERT} --trusted-ca-file tls/ca.pem",
          url="unixs://localhost:2379", probes=[member, files, needs_certificate]),
    flags("socket with TLS and no certificate", clients("unixs://localhost:2379"), **REFUSED),
    flags("socket of a killed process", clients("unix://localhost:2379"), url="unix://localhost:2379",
          before=[clients("unix://localhost:2379").split()]),
    flags("socket in a missing directory", clients("unix://$PWD/no/etcd.sock", "http://127.0.0.1:2379"), **REFUSED),
    flags("socket for metrics", "--listen-metrics-urls unix://metrics:0", probes=[files, metrics_socket]),
    flags("socket for peers", "--listen-peer-urls unix://localhost:2380"),
    # ---- TLS flags
    flags("TLS", f"{clients('https://127.0.0.1:2379')} {CERT}", **HTTPS),
    flags("TLS with a CA", f"{clients('https://127.0.0.1:2379')} {CERT} --trusted-ca-file tls/ca.pem", **HTTPS),
    flags("https without a certificate", clients("https://127.0.0.1:2379"), **REFUSED),
    flags("http and https at one port", f"{clients('http://127.0.0.1:2379,https://127.0.0.1:2379')} {CERT}"),
    flags("certificate without https", f"{CERT} --trusted-ca-file tls/ca.pem --client-cert-auth"),
    flags("checks without a certificate", "--client-cert-auth --peer-client-cert-auth --trusted-ca-file tls/ca.pem "
          "--peer-trusted-ca-file tls/ca.pem"),
    flags("revocation lists and names without a certificate",
          "--client-crl-file none.crl --peer-crl-file none.crl --peer-cert-allowed-cn node"),
    flags("allowed names and hosts of peers together",
          "--listen-peer-urls https://127.0.0.1:2380 --peer-cert-file tls/node.pem --peer-key-file tls/node-key.pem "
          "--peer-trusted-ca-file tls/ca.pem --peer-cert-allowed-cn node --peer-cert-allowed-hostname localhost",
          **REFUSED),
    flags("peer-auto-tls", "--peer-auto-tls"),
    # ---- Tokens
    flags("simple tokens", "--auth-token simple --auth-token-ttl 1", **TOKEN),
    flags("simple tokens with the default time", "--auth-token-ttl 0", **TOKEN),
    flags("jwt with a long time", f"{JWT},ttl=1h --auth-token-ttl 1", **TOKEN),
    flags("jwt with a short time", f"{JWT},ttl=1s", **TOKEN),
    flags("jwt without a time", f"{JWT} --auth-token-ttl 1", **TOKEN),
    flags("jwt with an unknown option", f"{JWT},issuer=me"),
    flags("jwt with a time in days", f"{JWT},ttl=1d", **REFUSED),
    flags("jwt without a key", "--auth-token jwt", **REFUSED),
    # ---- Restarts
    flags("raised limits",
          "--quota-backend-bytes 9000000 --max-txn-ops 256", before=[["--quota-backend-bytes=5000000"]]),
    flags("removed limits", "", before=[["--quota-backend-bytes=5000000", "--max-txn-ops=256"]]),
    flags("added retention", "--auto-compaction-retention 1s", before=[[]], **COMPACTION),
    # ---- Variables
    variables("as Kubespray writes them", "ETCD_NAME=etcd1 ETCD_DATA_DIR=d ETCD_PROXY=off ETCD_METRICS=basic "
              "ETCD_INITIAL_CLUSTER_STATE=new ETCD_INITIAL_CLUSTER_TOKEN=k8s_etcd ETCD_ELECTION_TIMEOUT=1250 "
              "ETCD_HEARTBEAT_INTERVAL=250 ETCD_AUTO_COMPACTION_RETENTION=8 ETCD_QUOTA_BACKEND_BYTES=2147483648 "
              "ETCD_ENABLE_V2=True ETCD_EXPERIMENTAL_INITIAL_CORRUPT_CHECK=True ETCDCTL_API=3"),
    variables("empty", "ETCD_NAME= ETCD_MAX_TXN_OPS= ETCD_FORCE_NEW_CLUSTER= ETCD_DISCOVERY="),
    variables("unknown", "ETCD_VERSION=3.5 ETCD_UNSUPPORTED_ARCH=arm64 ETCD_ON_K8S=yes ETCD_PORT=tcp://10.0.0.1:2379"),
    variables("name in lower case", "ETCD_name=a etcd_data_dir=d"),
    variables("number in quotes", "ETCD_MAX_TXN_OPS='\"64\"'", **REFUSED),
    variables("boolean no", "ETCD_ENABLE_GRPC_GATEWAY=no", **REFUSED),
    variables("URL with a carriage return", "'ETCD_LISTEN_METRICS_URLS=http://127.0.0.1:2381\r'"),
    variables("beside their flag", "ETCD_NAME=a", "--name b", **REFUSED),
]
