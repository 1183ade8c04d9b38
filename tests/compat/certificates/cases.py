"""The certificates, and the roles in which each system accepts them. roles.py describes the roles."""

from typing import Callable, NamedTuple

from pki import BOTH_USAGES, CA, HOSTS, NODE, VERSION, encode, replacing, valid, without

CLIENT = ["client", "client-1.2"]
# A node loads a certificate without verifying it.
SERVER = ["server"]
OWN = ["server", "peer"]
VERIFIED = ["client", "peer", "remote"]
ALL = [*CLIENT, "server", "peer", "remote"]
NONE = []

EXPIRED, FUTURE = valid(2001, 2002), valid(3001, 3002)
UNTRUSTED = ["another CA", "a CA that is not in"]
NO_HOST = ["for no host"]
CASES = []


class Case(NamedTuple):
    name: str
    make: Callable
    roles: list
    etcd: list
    quorate: list
    # Whenever Quorate rejects the certificate, it says one of these.
    says: list
    user: str


def case(name, make, etcd=None, quorate=None, says=(), roles=ALL, user=None):
    """By default etcd accepts the certificate in all its roles, and Quorate does as etcd."""
    roles = [*roles, "user"] if user else roles
    etcd = roles if etcd is None else etcd
    says = [says] if isinstance(says, str) else list(says)
    CASES.append(Case(name, make, roles, etcd, etcd if quorate is None else quorate, says, user))


def chain_case(name, make, says=None, etcd_accepts=False):
    """A good leaf, whose chain is rejected if there is a message."""
    case(name, make, None if etcd_accepts or not says else NONE, NONE if says else None, says or (), VERIFIED)


def key_types():
    for key in ["RSA-2048", "RSA-3072", "RSA-4096", "P-256", "P-384", "ED25519"]:
        case(f"key {key}", lambda pki, key=key: pki.leaf(key))
        chain_case(f"CA with key {key}", lambda pki, key=key: pki.leaf(issuer=pki.ca(key)))
    # On a busy machine, etcd's handshakes between peers time out with this key.
    case("key RSA-8192", lambda pki: pki.leaf("RSA-8192"), None, [*CLIENT, "remote"], "RSA key too large to sign with",
         [*CLIENT, "server", "remote"])
    chain_case("CA with key RSA-8192", lambda pki: pki.leaf(issuer=pki.ca("RSA-8192")))
    case("key RSA-1024", lambda pki: pki.leaf("RSA-1024"), ALL, NONE, "weak RSA key")
    case("key P-521", lambda pki: pki.leaf("P-521"), ALL, NONE, "unsupported key (P-521)")
    for key in ["RSA-PSS-2048", "ED448", "secp256k1"]:
        says = ["unsupported key", "HandshakeFailure"]
        case(f"key {key}", lambda pki, key=key: pki.leaf(key), NONE, says=says, roles=["client", *OWN, "remote"])
    for key, says, etcd_accepts in [
        ("RSA-1024", "weak RSA key", True),
        ("P-521", "unsupported key (P-521)", True),
        ("P-224", "unsupported key (P-224)", True),
        ("RSA-PSS-2048", "unsupported key (RSA-PSS)", False),
        ("ED448", "unsupported key (Ed448)", False),
    ]:
        chain_case(f"CA with key {key}", lambda pki, key=key: pki.leaf(issuer=pki.ca(key)), says, etcd_accepts)
    weak = lambda pki: pki.leaf(issuer=pki.intermediate(key="RSA-1024"))
    chain_case("intermediate CA with key RSA-1024", weak, "weak RSA key", True)
    case("etcd's --auto-tls", lambda pki: None, roles=["auto-tls"])


def key_encodings():
    def generated(name, command, *expected, **more):
        make = lambda pki: pki.leaf(pki.file(pki.run("openssl", *command.split())))
        case(f"key file: {name}", make, *expected, roles=OWN, **more)

    def changed(name, change, *expected, key="P-256", **more):
        def make(pki):
            files = pki.leaf(key)
            return files._replace(key=pki.file(change(pki, files)))
        case(f"key file: {name}", make, *expected, roles=OWN, **more)

    converted = lambda flags: lambda pki, files: pki.run("openssl", *flags.split(), "-in", files.key)
    labelled = lambda label: lambda pki, files: files.key.read_bytes().replace(b"PRIVATE KEY", label)
    changed("PKCS#1", converted("rsa -traditional"), key="RSA-2048")
    changed("SEC1", converted("ec"))
    generated("SEC1 with EC PARAMETERS, P-256", "ecparam -name prime256v1 -genkey")
    generated("SEC1 with EC PARAMETERS, P-384", "ecparam -name secp384r1 -genkey")
    changed("PKCS#8 labelled as PKCS#1", labelled(b"RSA PRIVATE KEY"), key="RSA-2048")
    changed("PKCS#8 labelled ED25519", labelled(b"ED25519 PRIVATE KEY"), key="ED25519")
    changed("after the certificate", lambda pki, files: files.cert.read_bytes() + files.key.read_bytes())
    changed("text and CRLF", lambda pki, files: (b"Bag Attributes\n" + files.key.read_bytes()).replace(b"\n", b"\r\n"))
    changed("SEC1 without the public key", converted("ec -no_public"), OWN, NONE, says="the key cannot be used")
    generated("RSA with exponent 3", "genrsa -3 2048", OWN, NONE, says="the key cannot be used")
    generated("explicit curve", "ecparam -name prime256v1 -genkey -param_enc explicit", NONE, says="unsupported key")
    changed("encrypted", converted("pkey -aes256 -passout pass:secret"), NONE, says="the key is encrypted")
    changed("DER", converted("pkey -outform der"), NONE, says="no private key in PEM format")
    changed("byte order mark", lambda pki, files: b"\xef\xbb\xbf" + files.key.read_bytes(), NONE, says="byte order")
    changed("another key", lambda pki, files: pki.key("P-256", "other"), NONE, says="does not match")


def signatures():
    pss = "-sigopt rsa_padding_mode:pss -sigopt rsa_pss_saltlen"
    signed = lambda key, sign: lambda pki: pki.leaf(issuer=pki.ca(key), sign=sign)
    for key in ["RSA-2048", "P-256", "P-384"]:
        chain_case(f"signature {key} SHA-1", signed(key, "-sha1"), "unsupported signature (SHA-1)")
        chain_case(f"signature {key} SHA-384", signed(key, "-sha384"))
        says = None if key == "RSA-2048" else "unsupported signature (ECDSA with SHA-512)"
        chain_case(f"signature {key} SHA-512", signed(key, "-sha512"), says, True)
    for bits in [256, 384, 512]:
        chain_case(f"signature PSS SHA-{bits}", signed("RSA-2048", f"-sha{bits} {pss}:digest"))
    chain_case("signature PSS, longest salt", signed("RSA-2048", f"{pss}:max"), "unsupported signature (RSA-PSS")
    chain_case("signature MD5", signed("RSA-2048", "-md5"), "unsupported signature (MD5)")
    chain_case("signature SHA-224", signed("RSA-2048", "-sha224"), "unsupported signature (SHA-224)")
    chain_case("signature SHA-1 on the root", lambda pki: pki.leaf(issuer=pki.ca("RSA-2048", sign="-sha1")))
    old = lambda pki: pki.leaf(issuer=pki.intermediate(sign="-sha1"))
    chain_case("signature SHA-1 on an intermediate CA", old, "unsupported signature (SHA-1)")
    forged = lambda pki: pki.leaf(issuer=pki.ca(slot="other"))._replace(trusted=pki.ca().cert)
    chain_case("signature of another CA with the same name", forged, UNTRUSTED)


def versions():
    def old(name, make, says=None, user=None):
        accepted = NONE if says else [*CLIENT, "user"]
        case(f"version 1: {name}", make, accepted, says=says or (), roles=CLIENT, user=user)

    for key in ["RSA-2048", "P-256", "P-384", "ED25519"]:
        make = lambda pki, key=key: pki.leaf(key, None)
        case(f"version 1: key {key}", make, [*CLIENT, "server", "user"], says=NO_HOST, user="app")
    by_address = lambda pki: pki.leaf(extensions=None, subject="/CN=127.0.0.1")
    case("version 1: the host as CN", by_address, SERVER, says=NO_HOST, roles=[*OWN, "remote"])
    unknown = lambda pki: pki.leaf(extensions=None)
    case("version 1: an unknown user", unknown, NONE, says="permission denied", roles=[], user="other")
    old("under an intermediate CA", lambda pki: pki.leaf(extensions=None, issuer=pki.intermediate()), user="app")
    old("under a root of version 1", lambda pki: pki.leaf(extensions=None, issuer=pki.ca(extensions=None)))
    constrained = [*CA, "nameConstraints=critical,permitted;DNS:example"]
    old("under name constraints", lambda pki: pki.leaf(extensions=None, issuer=pki.ca(extensions=constrained)))
    old("self-signed and trusted", lambda pki: pki.ca(extensions=None, name="app"), user="app")
    old("self-signed", lambda pki: pki.ca(extensions=None, name="app")._replace(trusted=pki.ca().cert), UNTRUSTED)
    old("expired", lambda pki: pki.leaf(extensions=None, edit=EXPIRED), "expired on 2002")
    old("not yet valid", lambda pki: pki.leaf(extensions=None, edit=FUTURE), "not valid before 3001")
    old("of an expired CA", lambda pki: pki.leaf(extensions=None, issuer=pki.ca(edit=EXPIRED)), "which expired")
    for_servers = [*CA, "extendedKeyUsage=serverAuth"]
    old("of a CA for servers", lambda pki: pki.leaf(extensions=None, issuer=pki.ca(extensions=for_servers)), "usage")
    forged = lambda pki: pki.leaf(extensions=None, issuer=pki.ca(slot="other"))._replace(trusted=pki.ca().cert)
    old("of another CA with the same name", forged, UNTRUSTED)
    chain_case("version 1: the root", lambda pki: pki.leaf(issuer=pki.ca(extensions=None)))
    by_client = lambda pki: pki.leaf(issuer=pki.intermediate(extensions=None))
    chain_case("version 1: an intermediate CA", by_client, "is not a CA")

    def by_trusted_client(pki):
        client = pki.intermediate(extensions=None)
        return pki.leaf(issuer=client._replace(trusted=client.cert))

    chain_case("version 1: a trusted issuer that is not self-signed", by_trusted_client, "is not a CA", True)
    with_extensions = lambda pki: pki.leaf(edit=without(VERSION))
    case("version 1: with extensions", with_extensions, [*CLIENT, "server"], NONE, "is malformed")
    version_2 = lambda fields: [encode(VERSION, b"\x02\x01\x01"), *fields]
    case("version 2", lambda pki: pki.leaf(extensions=None, edit=version_2), roles=CLIENT)


def leaves():
    def having(name, extensions, *expected, **more):
        case(name, lambda pki: pki.leaf(extensions=extensions), *expected, **more)

    lacks = ["lacks the usage", "does not allow extended key usage"]
    having("usage: no list", [HOSTS])
    having("usage: any", [HOSTS, "extendedKeyUsage=anyExtendedKeyUsage"])
    having("usage: serverAuth", [HOSTS, "extendedKeyUsage=serverAuth"], ["server", "remote"], says=lacks)
    having("usage: clientAuth", [HOSTS, "extendedKeyUsage=clientAuth"], [*CLIENT, "server"], CLIENT, lacks)
    having("usage: codeSigning", [HOSTS, "extendedKeyUsage=codeSigning"], SERVER, NONE, lacks)
    having("usage: critical", [HOSTS, "extendedKeyUsage=critical,serverAuth,clientAuth"])
    having("usage: digitalSignature", [*NODE, "keyUsage=critical,digitalSignature"])
    having("hosts: none", [BOTH_USAGES], [*CLIENT, "server"], says=NO_HOST)
    having("hosts: others", ["subjectAltName=IP:127.0.0.2"], [*CLIENT, "server"], says="for 127.0.0.2")
    having("hosts: an address as a DNS name", ["subjectAltName=DNS:127.0.0.1"], [*CLIENT, "server"], says=NO_HOST)
    having("hosts: wildcard, URI, email", [f"{HOSTS},DNS:*.etcd,DNS:a_b,URI:spiffe://example/app,email:a@example"])
    having("hosts: invalid URI", [f"{HOSTS},URI:https://a b/"], NONE, says="is malformed")
    having("hosts: not ASCII", [f"{HOSTS},DNS:é.example"], NONE, says="is malformed")
    having("extension: unknown", [*NODE, "1.2.3.4=DER:0500"])
    having("extension: unknown and critical", [*NODE, "1.2.3.4=critical,DER:0500"], SERVER, says="critical extension")
    having("extension: critical policies", [*NODE, "certificatePolicies=critical,1.2.3.4"])
    having("extension: critical key identifier", [*NODE, "subjectKeyIdentifier=critical,hash"], NONE, says="malformed")
    twice = lambda pki: pki.leaf(extensions=[*NODE, "1.2.3.4=DER:0500", "1.2.3.5=DER:0500"],
                                 edit=replacing(b"\x06\x03\x2a\x03\x05", b"\x06\x03\x2a\x03\x04"))
    case("extension: twice", twice, NONE, says="duplicate extension")
    case("dates: expired", lambda pki: pki.leaf(edit=EXPIRED), SERVER, NONE, "expired on 2002")
    case("dates: not yet valid", lambda pki: pki.leaf(edit=FUTURE), SERVER, NONE, "is not valid before 3001")
    case("dates: no end", lambda pki: pki.leaf(edit=valid(2001, 9999)))
    unique_ids = lambda fields: [*fields[:-1], b"\x81\x02\x00\x01", b"\x82\x02\x00\x02", fields[-1]]
    case("unique identifiers", lambda pki: pki.leaf(edit=unique_ids))


def subjects():
    def named(name, subject, user, *expected, strings="utf8only", **more):
        make = lambda pki: pki.leaf(subject=subject, strings=strings)
        case(f"subject: {name}", make, *expected, roles=[], user=user, **more)

    named("UTF8String", "/O=example/CN=é", "é")
    named("PrintableString", "/CN=app", "app", strings="default")
    named("T61String", "/CN=my_é", "my_é", strings="default")
    named("BMPString", "/CN=my_é", "my_é", strings="MASK:0x800")
    named("the last of two CNs", "/CN=other/CN=app", "app")
    named("the first of two CNs", "/CN=app/CN=other", "app", NONE, says="permission denied")
    named("no CN", "/O=app", "app", NONE, says=["user name is empty", "permission denied"])
    invalid = lambda pki: pki.leaf(subject="/CN=a_b", edit=replacing(b"\x0c\x03a_b", b"\x13\x03a_b"))
    case("subject: invalid PrintableString", invalid, NONE, says="is malformed")


def chains():
    def under(name, extensions, says=None, etcd_accepts=False, **more):
        """The same issuer as a root, and as an intermediate CA."""
        for kind, issuer in [("root", lambda pki: pki.ca), ("intermediate CA", lambda pki: pki.intermediate)]:
            make = lambda pki, issuer=issuer: pki.leaf(issuer=issuer(pki)(extensions=extensions, **more))
            chain_case(f"{kind}: {name}", make, says, etcd_accepts)

    def below(pki, count, issuer):
        for number in range(count):
            issuer = pki.intermediate(issuer, f"intermediate-{number}")
        return pki.leaf(issuer=issuer)

    names = "nameConstraints=critical,permitted;IP:127.0.0.0/255.0.0.0,permitted;DNS"
    under("pathlen 0, keyCertSign", ["basicConstraints=critical,CA:TRUE,pathlen:0", "keyUsage=critical,keyCertSign"])
    under("any usage", [*CA, "extendedKeyUsage=anyExtendedKeyUsage"])
    under("permitted names", [*CA, f"{names}:localhost"])
    under("other names", [*CA, f"{names}:example"], "name constraints")
    under("excluded address", [*CA, "nameConstraints=excluded;IP:127.0.0.0/255.0.0.0"], "name constraints")
    under("constraint of an unknown kind", [*CA, "nameConstraints=critical,permitted;RID:1.2.3"], "critical extension")
    under("expired", CA, "expired on 2002", edit=EXPIRED)
    under("not yet valid", CA, "not valid before 3001", edit=FUTURE)
    under("CA:FALSE", ["basicConstraints=CA:FALSE"], "is not a CA")
    under("no basic constraints", ["keyUsage=keyCertSign"], "is not a CA")
    under("no keyCertSign", [*CA, "keyUsage=digitalSignature"], "lacks the key usage keyCertSign")
    under("for code signing", [*CA, "extendedKeyUsage=codeSigning"], "does not allow the usage")
    under("unknown critical extension", [*CA, "1.2.3.4=critical,DER:0500"], "critical extension")
    with_uri = lambda pki: pki.leaf(extensions=[f"{HOSTS},URI:spiffe://example/app"],
                                    issuer=pki.ca(extensions=[*CA, "nameConstraints=permitted;URI:example"]))
    chain_case("root: permitted URI", with_uri, "name constraints", True)
    policy, required = "certificatePolicies=1.2.3.4", "policyConstraints=requireExplicitPolicy:0"
    for name, of_ca, of_leaf, says, etcd_accepts in [
        ("a required policy is missing", [policy, required], [], "unsupported policy constraints", False),
        ("a required policy is present", [policy, required], [policy], "unsupported policy constraints", True),
        ("critical policies", ["certificatePolicies=critical,1.2.3.4"], [], "unsupported critical extension", True),
    ]:
        make = lambda pki, of_ca=of_ca, of_leaf=of_leaf: pki.leaf(
            extensions=NODE + of_leaf, issuer=pki.intermediate(extensions=CA + of_ca))
        chain_case(f"intermediate CA: {name}", make, says, etcd_accepts)

    short = ["basicConstraints=CA:TRUE,pathlen:0"]
    chain_case("chain: 6 intermediate CAs", lambda pki: below(pki, 6, pki.ca()))
    chain_case("chain: 7 intermediate CAs", lambda pki: below(pki, 7, pki.ca()), "more than 6 intermediate CAs", True)
    chain_case("chain: too long for the root", lambda pki: below(pki, 1, pki.ca(extensions=short)), "pathlen")
    too_long = lambda pki: below(pki, 1, pki.intermediate(extensions=short))
    chain_case("chain: too long for an intermediate CA", too_long, "pathlen")

    def arranged(name, presented, trusted, says=None):
        def make(pki):
            root = pki.ca()
            middle = pki.intermediate(root)
            leaf = pki.leaf(issuer=middle._replace(trusted=middle.cert))
            parts = {"leaf": leaf, "middle": middle, "root": root, "other": pki.ca(name="other"),
                     "expired": pki.ca(edit=EXPIRED)}
            bundle = lambda names: pki.file(*(parts[name].cert for name in names.split()))
            return leaf._replace(cert=bundle(presented), trusted=bundle(trusted))
        chain_case(f"chain: {name}", make, says)

    arranged("with the root", "leaf middle root", "root")
    arranged("out of order, with a stranger", "leaf other root middle", "root")
    arranged("the intermediate CA is missing", "leaf", "root", UNTRUSTED)
    arranged("the intermediate CA is trusted", "leaf", "middle")
    arranged("the leaf is trusted", "leaf", "leaf")
    arranged("a bundle with an expired issue of the root", "leaf middle", "other expired root")
    arranged("an untrusted root is presented", "leaf middle root", "other", UNTRUSTED)


def certificates_of_cas():
    own = CA + [HOSTS]
    case("a CA's own: the root", lambda pki: pki.ca("RSA-2048", own, name="app"), user="app")
    case("a CA's own: an intermediate CA", lambda pki: pki.intermediate(name="app", extensions=own), user="app")
    case("a CA's own: no hosts", lambda pki: pki.ca(), [*CLIENT, "server"], says=NO_HOST)
    below_short = lambda pki: pki.leaf(extensions=own, issuer=pki.ca(extensions=["basicConstraints=CA:TRUE,pathlen:0"]))
    case("a CA's own: below pathlen 0", below_short)
    untrusted = lambda pki: pki.ca(extensions=own, name="other")._replace(trusted=pki.ca().cert)
    chain_case("a CA's own: untrusted", untrusted, UNTRUSTED)
    chain_case("a CA's own: expired", lambda pki: pki.ca(extensions=own, edit=EXPIRED), "expired on 2002")
    reissued = lambda pki: pki.ca(extensions=own)._replace(trusted=pki.ca(extensions=own).cert)
    chain_case("a CA's own: another issue is trusted", reissued, "another issue")
    case("self-signed and trusted, CA:FALSE", lambda pki: pki.ca(extensions=["basicConstraints=CA:FALSE", HOSTS]))


def tools():
    for key in [("rsa", 2048), ("rsa", 3072), ("rsa", 4096), ("ecdsa", 256), ("ecdsa", 384)]:
        case(f"cfssl: {key[0]} {key[1]}", lambda pki, key=key: pki.cfssl(*key), user="app")
    case("cfssl: ecdsa 521", lambda pki: pki.cfssl("ecdsa", 521), ALL, NONE, "unsupported key (P-521)")
    client = lambda pki: pki.cfssl("rsa", 2048, ["client auth"], [""])
    case("cfssl: client with an empty host", client, roles=CLIENT, user="app")
    server = lambda pki: pki.cfssl("rsa", 2048, ["server auth"])
    case("cfssl: server", server, ["server", "remote"], says="lacks the usage")
    for algorithm in ["RSA-2048", "RSA-3072", "RSA-4096", "ECDSA-P256", "ECDSA-P384"]:
        for name, roles, user in [
            ("etcd/server", ["client", "server", "remote"], None),
            ("etcd/peer", ["peer"], None),
            ("etcd/healthcheck-client", ["client"], None),
            ("apiserver-etcd-client", CLIENT, "kube-apiserver-etcd-client"),
        ]:
            make = lambda pki, algorithm=algorithm, name=name: pki.kubeadm(algorithm, name)
            case(f"kubeadm: {algorithm} {name}", make, roles=roles, user=user)


def revocation_lists():
    def crl_case(name, make, says=None, roles=(*CLIENT, "peer")):
        """`make` gets the root CA, an intermediate CA and a leaf below both, and returns the list."""
        def files(pki):
            root = pki.ca()
            ca = pki.intermediate(root)
            leaf = pki.leaf(issuer=ca)
            crl = make(pki, root, ca, leaf)
            return leaf._replace(client_flags=[f"--client-crl-file={crl}"], peer_flags=[f"--peer-crl-file={crl}"])
        case(f"CRL: {name}", files, NONE if says else None, says=says or (), roles=list(roles))

    der = lambda pki, crl: pki.file(pki.run("openssl", "crl", "-in", crl, "-outform", "der"))
    expired = "-crl_lastupdate 20010101000000Z -crl_nextupdate 20020101000000Z"
    formats = {
        "PEM": lambda pki, ca, revoked: pki.crl(ca, revoked),
        "DER": lambda pki, ca, revoked: der(pki, pki.crl(ca, revoked)),
        "version 1": lambda pki, ca, revoked: pki.crl(ca, revoked, version=1),
        "expired": lambda pki, ca, revoked: pki.crl(ca, revoked, options=expired),
        "of another CA": lambda pki, _ca, revoked: pki.crl(pki.ca(name="other"), revoked),
    }
    for name, make in formats.items():
        another = lambda pki, _root, ca, _leaf, make=make: make(pki, ca, [pki.leaf(issuer=ca).cert])
        crl_case(f"{name}, revokes another", another)
        itself = lambda pki, _root, ca, leaf, make=make: make(pki, ca, [leaf.cert])
        crl_case(f"{name}, revokes it", itself, "is revoked")
    crl_case("without entries", lambda pki, _root, ca, _leaf: pki.crl(ca, []))
    crl_case("version 1 without entries", lambda pki, _root, ca, _leaf: pki.crl(ca, [], version=1))
    crl_case("revokes the intermediate CA", lambda pki, root, ca, _leaf: pki.crl(root, [ca.cert]), "is revoked")
    crl_case("empty file", lambda pki, *_: pki.file(), "is not a certificate revocation list", CLIENT)
    crl_case("missing file", lambda pki, *_: pki.folder / "missing", "cannot be read", CLIENT)


def allowed_names():
    says = ["is not allowed", "it rejected the certificate"]
    for names, is_allowed in [("app", True), ("other,app", True), ("other, app", False), ("App", False)]:
        make = lambda pki, names=names: pki.leaf()._replace(peer_flags=[f"--peer-cert-allowed-cn={names}"])
        case(f"allowed CN: {names}", make, None if is_allowed else NONE, says=says, roles=["peer"])
    for hosts, is_allowed in [("LOCALHOST", True), ("other,127.0.0.1", True), ("app", False)]:
        flags = {f"{side}_flags": [f"--{side}-cert-allowed-hostname={hosts}"] for side in ["client", "peer"]}
        make = lambda pki, flags=flags: pki.leaf()._replace(**flags)
        case(f"allowed host: {hosts}", make, None if is_allowed else NONE, says=says, roles=["client", "peer"])


def peer_client_certificates():
    def make(pki, extensions):
        ca = pki.ca()
        client = pki.leaf(issuer=ca, extensions=["extendedKeyUsage=clientAuth", *extensions], subject="/CN=dialler")
        flags = [f"--peer-client-cert-file={client.cert}", f"--peer-client-key-file={client.key}"]
        return pki.leaf(issuer=ca, extensions=[HOSTS, "extendedKeyUsage=serverAuth"])._replace(peer_flags=flags)

    case("peer client certificate with hosts", lambda pki: make(pki, [HOSTS]), roles=["peer"])
    case("peer client certificate without hosts", lambda pki: make(pki, []), roles=["peer"])


for group in [key_types, key_encodings, signatures, versions, leaves, subjects, chains, certificates_of_cas, tools,
              revocation_lists, allowed_names, peer_client_certificates]:
    group()
