"""Makes the certificates of one case with openssl, cfssl or kubeadm. Slow keys are generated once, into a cache."""

import fcntl
import itertools
import json
import shutil
import ssl
import subprocess
from pathlib import Path
from typing import NamedTuple

HOSTS = "subjectAltName=IP:127.0.0.1,DNS:localhost"
BOTH_USAGES = "extendedKeyUsage=serverAuth,clientAuth"
NODE = [HOSTS, BOTH_USAGES]
CA = ["basicConstraints=critical,CA:TRUE"]
VERSION, EXTENSIONS, SEQUENCE, BIT_STRING = 0xA0, 0xA3, 0x30, 0x03


class Files(NamedTuple):
    # The certificate, followed by its intermediate CAs.
    cert: Path
    key: Path
    # The root of its chain, unless the case says otherwise.
    trusted: Path
    # Further flags of a node that verifies the certificate, as a client's and as a peer's.
    client_flags: tuple = ()
    peer_flags: tuple = ()


class Pki:
    def __init__(self, folder, cache):
        self.folder, self.cache, self.numbers = folder, cache, itertools.count(1)
        folder.mkdir()

    def file(self, *parts):
        """A new file of these bytes and files."""
        path = self.folder / f"{next(self.numbers)}.pem"
        path.write_bytes(b"".join(part if isinstance(part, bytes) else part.read_bytes() for part in parts))
        return path

    def run(self, *command, stdin=b""):
        done = subprocess.run(list(map(str, command)), input=stdin, capture_output=True, cwd=self.folder)
        assert done.returncode == 0, f"{command}: {done.stderr.decode()}"
        return done.stdout

    def cached(self, name, make):
        """The path `name` in the cache. `make` creates it, at the path that it is given."""
        self.cache.mkdir(exist_ok=True)
        path, new = self.cache / name, self.folder / name
        with open(self.cache / f"{name}.lock", "w") as lock:
            fcntl.flock(lock, fcntl.LOCK_EX)
            if not path.exists():
                make(new)
                Path(shutil.move(new, f"{path}.new")).rename(path)
        return path

    # ---- openssl

    def key(self, kind, slot):
        """`kind` is RSA-bits, RSA-PSS-bits, a curve, ED25519 or ED448. Different slots have different keys."""
        algorithm, _, bits = kind.rpartition("-")
        if kind.startswith("RSA"):
            options = [algorithm, "-pkeyopt", f"rsa_keygen_bits:{bits}"]
        else:
            options = [kind] if kind.startswith("ED") else ["EC", "-pkeyopt", f"ec_paramgen_curve:{kind}"]
        # Such a key takes minutes, and no case needs two.
        name = kind if kind == "RSA-8192" else f"{kind}-{slot}"
        return self.cached(name, lambda path: self.run("openssl", "genpkey", "-algorithm", *options, "-out", path))

    def issue(self, subject, key, extensions, issuer, sign="", edit=None, strings="utf8only"):
        """Self-signed without an issuer. Of version 1 without extensions. `edit` changes the encoded fields."""
        config = self.file(f"[req]\ndistinguished_name=dn\nstring_mask={strings}\n[dn]\n".encode())
        request = self.run("openssl", "req", "-new", "-config", config, "-utf8", "-key", key, "-subj", subject)
        flags = ["-CA", issuer.cert, "-CAkey", issuer.key] if issuer else ["-signkey", key]
        if extensions:
            flags += ["-extfile", self.file("\n".join(extensions).encode() + b"\n")]
        flags += ["-days", 2, "-set_serial", next(self.numbers), "-outform", "der", *sign.split()]
        der = self.run("openssl", "x509", "-req", *flags, stdin=request)
        # OpenSSL 3.2 and later add extensions unasked.
        if not extensions and children(children(der)[0])[0][0] == VERSION:
            der = self.sign_again(der, issuer.key if issuer else key, without(VERSION, EXTENSIONS))
        if edit:
            der = self.sign_again(der, issuer.key if issuer else key, edit)
        cert = self.file(ssl.DER_cert_to_PEM_cert(der).encode())
        if not issuer:
            return Files(cert, key, cert)
        return Files(cert if issuer.cert == issuer.trusted else self.file(cert, issuer.cert), key, issuer.trusted)

    def sign_again(self, der, key, edit):
        """Only for certificates that are signed with SHA-256."""
        tbs, algorithm, _ = children(der)
        tbs = encode(SEQUENCE, b"".join(edit(children(tbs))))
        signature = self.run("openssl", "dgst", "-sha256", "-sign", key, stdin=tbs)
        return encode(SEQUENCE, tbs + algorithm + encode(BIT_STRING, b"\0" + signature))

    def ca(self, key="P-256", extensions=CA, issuer=None, name="ca", slot=None, **more):
        return self.issue(f"/CN={name}", self.key(key, slot or name), extensions, issuer, **more)

    def intermediate(self, issuer=None, name="intermediate", **more):
        return self.ca(issuer=issuer or self.ca(), name=name, **more)

    def leaf(self, key="P-256", extensions=NODE, issuer=None, subject="/CN=app", **more):
        key = key if isinstance(key, Path) else self.key(key, "leaf")
        return self.issue(subject, key, extensions, issuer or self.ca(), **more)

    def crl(self, issuer, revoked, version=2, options=""):
        """A list in PEM that revokes the first certificate in each of the files `revoked`."""
        numbered = f"crlnumber={self.file(b'01')}\n" if version == 2 else ""
        config = self.file(f"[ca]\ndefault_ca=it\n[it]\ndatabase={self.file()}\ndefault_md=sha256\n{numbered}".encode())
        command = ["openssl", "ca", "-config", config, "-cert", issuer.cert, "-keyfile", issuer.key]
        for cert in revoked:
            self.run(*command, "-revoke", cert)
        return self.file(self.run(*command, "-gencrl", "-crldays", 2, *options.split()))

    # ---- cfssl

    def cfssl(self, algorithm, size, usages=("server auth", "client auth"), hosts=("127.0.0.1", "localhost")):
        """As in etcd's hack/tls-setup."""
        def generate(name, flags, **more):
            request = {"CN": name, "key": {"algo": algorithm, "size": size}, "names": [{"O": "etcd users"}], **more}
            made = json.loads(self.run("cfssl", "gencert", *flags, self.file(json.dumps(request).encode())))
            return self.file(made["cert"].encode()), self.file(made["key"].encode())

        profile = {"usages": ["signing", "key encipherment", *usages], "expiry": "48h"}
        config = self.file(json.dumps({"signing": {"default": profile}}).encode())
        ca, ca_key = generate("ca", ["-initca"])
        return Files(*generate("app", ["-ca", ca, "-ca-key", ca_key, "-config", config], hosts=hosts), ca)

    # ---- kubeadm

    def kubeadm(self, algorithm, name):
        """`name` is a path in kubeadm's folder of certificates, without its ending."""
        def make(path):
            version = self.run("kubeadm", "version", "-o", "short").decode().strip()
            api = {"apiVersion": "kubeadm.k8s.io/v1beta4"}
            # kubeadm rejects a loopback address for the API server. Nothing connects to this address.
            node = {"kind": "InitConfiguration", "localAPIEndpoint": {"advertiseAddress": "192.0.2.1"},
                    "nodeRegistration": {"name": "n1", "criSocket": f"unix://{self.folder}/no-runtime.sock"}}
            cluster = {"kind": "ClusterConfiguration", "kubernetesVersion": version, "certificatesDir": str(path),
                       "encryptionAlgorithm": algorithm, "certificateValidityPeriod": "87600h"}
            config = self.file("\n---\n".join(json.dumps(api | it) for it in [node, cluster]).encode())
            for phase in ["etcd-ca", "etcd-server", "etcd-peer", "etcd-healthcheck-client", "apiserver-etcd-client"]:
                self.run("kubeadm", "init", "phase", "certs", phase, "--config", config)

        folder = self.cached(f"kubeadm-{algorithm}", make)
        return Files(folder / f"{name}.crt", folder / f"{name}.key", folder / "etcd/ca.crt")


# ---- DER, for what openssl does not make


def encode(tag, content):
    length = len(content).to_bytes((len(content).bit_length() + 7) // 8 or 1, "big")
    return bytes([tag]) + (length if len(content) < 0x80 else bytes([0x80 | len(length)]) + length) + content


def split(der):
    """The sizes of the first element's header and content."""
    if der[1] < 0x80:
        return 2, der[1]
    header = 2 + der[1] - 0x80
    return header, int.from_bytes(der[2:header], "big")


def children(der):
    rest, found = der[split(der)[0]:], []
    while rest:
        size = sum(split(rest))
        found.append(rest[:size])
        rest = rest[size:]
    return found


def without(*tags):
    return lambda fields: [field for field in fields if field[0] not in tags]


def replacing(old, new):
    """Replaces bytes by as many others."""
    return lambda fields: [field.replace(old, new) for field in fields]


def valid(first_year, last_year):
    def edit(fields):
        times = b"".join(encode(0x18, f"{year}0101000000Z".encode()) for year in [first_year, last_year])
        fields[4 if fields[0][0] == VERSION else 3] = encode(SEQUENCE, times)
        return fields
    return edit
