//! Certificates that etcd accepts although the Web PKI does not, and the reverse.
//!
//! `tests/compat/certificates` compares many more with a real etcd.

use std::fs;
use std::sync::Arc;

use quorate::inside::tls::{Certificate, ClientCerts, ClientTls, ServerTls, check, server_name};
use quorate::{NodeConfig, TlsFiles};
use rcgen::ExtendedKeyUsagePurpose::{Any, ClientAuth, CodeSigning};
use rcgen::{
    BasicConstraints, CertificateParams, CustomExtension, DnType, DnValue, GeneralSubtree, IsCa, KeyUsagePurpose,
    NameConstraints, SanType, date_time_ymd,
};
use rustls::SupportedProtocolVersion;
use rustls::pki_types::pem::PemObject;
use rustls::pki_types::{CertificateDer, PrivateKeyDer};
use rustls::sign::{CertifiedKey, SingleCertAndKey};
use rustls::version::{TLS12, TLS13};
use tempfile::TempDir;
use tokio_rustls::{TlsAcceptor, TlsConnector};

use super::files::{has_openssl, openssl, verify_both_ways};
use super::pki::{Ca, bundle, to_version_1, write_certificate};
use super::{cluster, fails_with, stop};
use crate::common::run;

type Change = fn(&mut CertificateParams);

/// The user that a listener sees, if it trusts `own.trusted_ca`. The client checks none of its own files.
async fn present_with(own: &TlsFiles, version: &'static SupportedProtocolVersion) -> Result<Option<String>, String> {
    let listener_ca = Ca::new(own.cert.parent().unwrap(), "listener");
    let files = listener_ca.node("listener").trust(own.trusted_ca.as_ref().unwrap());
    let listener = ServerTls::load(&files, ClientCerts::Required, &[]).unwrap();
    let provider = listener.config().crypto_provider().clone();
    let chain = CertificateDer::pem_file_iter(&own.cert).unwrap().map(Result::unwrap).collect();
    let key = provider.key_provider.load_private_key(PrivateKeyDer::from_pem_file(&own.key).unwrap()).unwrap();
    let mut roots = rustls::RootCertStore::empty();
    roots.add(CertificateDer::from_pem_file(&listener_ca.path).unwrap()).unwrap();
    let config = rustls::ClientConfig::builder_with_provider(provider).with_protocol_versions(&[version]).unwrap();
    let resolver = Arc::new(SingleCertAndKey::from(CertifiedKey::new(chain, key)));
    let client = TlsConnector::from(Arc::new(config.with_root_certificates(roots).with_client_cert_resolver(resolver)));
    let (near, far) = tokio::io::duplex(1 << 16);
    let accepted = TlsAcceptor::from(listener.config()).accept(far);
    let (accepted, _dialled) = tokio::join!(accepted, client.connect(server_name("127.0.0.1").unwrap(), near));
    let stream = accepted.map_err(|error| listener.explain(&error))?;
    Ok(Certificate::parse(&stream.get_ref().1.peer_certificates().unwrap()[0]).unwrap().common_name)
}

/// The same with both versions of TLS, which must agree.
async fn present(own: &TlsFiles) -> Result<Option<String>, String> {
    let result = present_with(own, &TLS13).await;
    // An error can name the current time, which advances between the handshakes.
    let timeless = |error: String| error.split("here it is").next().unwrap().to_owned();
    assert_eq!(present_with(own, &TLS12).await.map_err(timeless), result.clone().map_err(timeless));
    result
}

fn user(name: &str) -> Result<Option<String>, String> {
    Ok(Some(name.to_owned()))
}

/// Appends the certificates of `intermediates`, and trusts `root`.
fn chained(own: TlsFiles, intermediates: &[&Ca], root: &Ca) -> TlsFiles {
    for intermediate in intermediates {
        bundle(&own.cert, &[&own.cert, &intermediate.path]);
    }
    own.trust(&root.path)
}

fn extension(oid: &[u64], content: &[u8], is_critical: bool) -> CustomExtension {
    let mut extension = CustomExtension::from_oid_content(oid, content.to_vec());
    extension.set_criticality(is_critical);
    extension
}

#[test]
fn a_version_1_certificate_authenticates_a_client() {
    let dir = TempDir::new().unwrap();
    let root = Ca::new(dir.path(), "root");
    let intermediate = Ca::with(dir.path(), "intermediate", Some(&root), |_| {});
    let direct = root.sign_again(root.client("app"), to_version_1);
    let indirect = chained(intermediate.sign_again(intermediate.client("far"), to_version_1), &[&intermediate], &root);
    run(async {
        assert_eq!(present(&direct).await, user("app"));
        assert_eq!(present(&indirect).await, user("far"));
        assert_eq!(present(&direct.clone().trust(&direct.cert)).await, user("app"));
        // It loads at both ends, but names no host.
        let [as_client, as_server] = verify_both_ways(&root, &root.path, &direct).await;
        as_client.unwrap();
        fails_with(as_server, &["no host (a CN does not count)"]);
    });
    fails_with(check(&TlsFiles::new(&direct.cert, &indirect.key)), &["the key does not match"]);
}

#[test]
fn a_version_1_certificate_gets_every_check() {
    let dir = TempDir::new().unwrap();
    let elsewhere = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let namesake = Ca::new(elsewhere.path(), "ca");
    let old = |change: Change| ca.sign_again(ca.issue("app", &[], change), to_version_1);
    let stolen = TlsFiles::new(old(|_| {}).cert, ca.client("app").key).trust(&ca.path);
    let expired_ca = ca.reissued(&dir.path().join("expired.pem"), |it| it.not_after = date_time_ymd(2002, 3, 4));
    let signer = Ca::with(dir.path(), "signer", Some(&ca), |_| {});
    ca.sign_again(signer.itself(), to_version_1);
    let cases = [
        (old(|it| it.not_after = date_time_ymd(2002, 3, 4)), "expired on 2002-03-04"),
        (old(|it| it.not_before = date_time_ymd(3001, 1, 2)), "is not valid before 3001"),
        (old(|_| {}).trust(expired_ca), "which expired on 2002-03-04"),
        (namesake.sign_again(ca.client("app"), to_version_1), "another CA"),
        (stolen, "another CA"),
        (chained(signer.client("root"), &[&signer], &ca), "intermediate CA that is not a CA"),
        (signer.client("root"), "which is not a CA"),
        // Go ignores the extensions of such a certificate.
        (ca.sign_again(ca.node("app"), |fields| drop(fields.remove(0))), "wrong X.509 version"),
    ];
    run(async {
        for (own, why) in cases {
            fails_with(present(&own).await, &[why]);
        }
    });
}

/// The verifier parses a normalized copy of a leaf. What that copy omits must still be covered by the signature.
#[test]
fn no_byte_of_a_certificate_can_be_changed() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let with_ca_flag = ca.issue("app", &["a.example"], |it| it.is_ca = IsCa::Ca(BasicConstraints::Constrained(1)));
    for own in [ca.sign_again(ca.client("app"), to_version_1), with_ca_flag] {
        let original = CertificateDer::from_pem_file(&own.cert).unwrap().to_vec();
        check(&own).unwrap();
        for (at, bit) in (0..original.len()).flat_map(|at| [(at, 0x01), (at, 0x80)]) {
            let mut changed = original.clone();
            changed[at] ^= bit;
            write_certificate(&own.cert, &changed);
            assert!(check(&own).is_err(), "byte {at}, bit {bit:#x}");
        }
        write_certificate(&own.cert, &[&original[..], &[5, 0]].concat());
        fails_with(check(&own), &["malformed"]);
    }
}

#[test]
fn a_certificate_of_a_ca_authenticates_its_holder() {
    let dir = TempDir::new().unwrap();
    let with_host: Change = |it| it.subject_alt_names = vec![SanType::IpAddress([127, 0, 0, 1].into())];
    let root = Ca::with(dir.path(), "root", None, with_host);
    let other = Ca::with(dir.path(), "other", None, with_host);
    let intermediate = Ca::with(dir.path(), "intermediate", Some(&root), with_host);
    let limited = Ca::with(dir.path(), "limited", None, |it| it.extended_key_usages = vec![CodeSigning]);
    let reissued = TlsFiles::new(root.reissued(&dir.path().join("reissued.pem"), with_host), root.itself().key);
    run(async {
        for ca in [&root, &intermediate] {
            assert_eq!(verify_both_ways(&root, &root.path, &ca.itself()).await, [Ok(()), Ok(())]);
        }
        assert_eq!(present(&intermediate.itself().trust(&root.path)).await, user("intermediate"));
        for (own, why) in [
            // Every client has the CA's certificate, but not its key.
            (TlsFiles::new(&root.path, other.itself().key).trust(&root.path), "another CA"),
            (other.itself().trust(&root.path), "another CA"),
            (root.itself().trust(&intermediate.path), "another CA"),
            (limited.itself().trust(&limited.path), "lacks the usage"),
            (reissued.trust(&root.path), "another issue of the same certificate"),
        ] {
            fails_with(present(&own).await, &[why]);
        }
        // `openssl req -x509` makes such a certificate, and small clusters share it.
        let shared = |config: NodeConfig| config.peer_tls(root.itself().trust(&root.path));
        stop(cluster(NodeConfig::local_cluster(2).unwrap().into_iter().map(shared)).await).await;
    });
}

#[test]
fn an_intermediate_ca_must_be_allowed_to_sign() {
    let dir = TempDir::new().unwrap();
    let root = Ca::new(dir.path(), "root");
    let cases: [(Change, Option<&str>); 9] = [
        (|it| it.extended_key_usages = vec![Any], None),
        (|it| it.extended_key_usages = vec![ClientAuth], None),
        (|it| it.extended_key_usages = vec![CodeSigning], Some("CN=middle, which does not allow the usage clientAuth")),
        (|it| it.key_usages = vec![KeyUsagePurpose::DigitalSignature], Some("CN=middle, which lacks the key usage")),
        (|it| it.is_ca = IsCa::ExplicitNoCa, Some("intermediate CA that is not a CA")),
        (|it| it.not_after = date_time_ymd(2002, 3, 4), Some("intermediate CA that expired on 2002-03-04")),
        (|it| it.custom_extensions = vec![extension(&[1, 2, 3], &[5, 0], true)], Some("critical extension")),
        (|it| it.custom_extensions = vec![extension(&[2, 5, 29, 36], &[0x30, 3, 0x80, 1, 0], false)], Some("policy")),
        (
            |it| {
                let excluded_subtrees = vec![GeneralSubtree::DnsName("example".to_owned())];
                it.name_constraints = Some(NameConstraints { permitted_subtrees: Vec::new(), excluded_subtrees });
            },
            Some("name constraints"),
        ),
    ];
    run(async {
        for (change, fault) in cases {
            let middle = Ca::with(dir.path(), "middle", Some(&root), change);
            for is_ca in [IsCa::NoCa, IsCa::Ca(BasicConstraints::Unconstrained)] {
                let own = chained(middle.issue("app", &["a.example"], |it| it.is_ca = is_ca), &[&middle], &root);
                match fault {
                    Some(fault) => fails_with(present(&own).await, &[fault]),
                    None => assert_eq!(present(&own).await, user("app")),
                }
            }
        }
        let odd =
            Ca::with(dir.path(), "odd", None, |it| it.custom_extensions = vec![extension(&[1, 2, 3], &[5, 0], true)]);
        fails_with(present(&odd.client("app")).await, &["CN=odd", "critical extension"]);
    });
}

#[test]
fn a_leaf_is_read_as_go_reads_it() {
    let dir = TempDir::new().unwrap();
    let ca = Ca::new(dir.path(), "ca");
    let cases: [(Change, Result<&str, &str>); 9] = [
        (|it| it.extended_key_usages = vec![Any], Ok("app")),
        (|it| it.distinguished_name.push(DnType::CommonName, DnValue::BmpString("é".try_into().unwrap())), Ok("é")),
        (
            |it| it.distinguished_name.push(DnType::CommonName, DnValue::TeletexString("a_b".try_into().unwrap())),
            Ok("a_b"),
        ),
        (|it| it.custom_extensions = vec![extension(&[2, 5, 29, 32], &[0x30, 5, 0x30, 3, 6, 1, 42], true)], Ok("app")),
        (|it| it.extended_key_usages = vec![CodeSigning], Err("lacks the usage")),
        (|it| it.custom_extensions = vec![extension(&[1, 2, 3], &[5, 0], true)], Err("critical extension")),
        (|it| it.custom_extensions = vec![extension(&[1, 2, 3], &[5, 0], false); 2], Err("duplicate extension")),
        (|it| it.custom_extensions = vec![extension(&[2, 5, 29, 19], &[5, 0], false)], Err("invalid extension")),
        (|it| it.distinguished_name.push(DnType::CustomDnType(vec![1; 200]), "long"), Err("invalid subject")),
    ];
    run(async {
        for (change, expected) in cases {
            let result = present(&ca.issue("app", &[], change)).await;
            match expected {
                Ok(name) => assert_eq!(result, user(name)),
                Err(why) => fails_with(result, &[why]),
            }
        }
    });
    let as_text = |it: &mut CertificateParams| {
        it.subject_alt_names = vec![SanType::DnsName("127.0.0.1".try_into().unwrap())];
    };
    assert!(!check(&ca.issue("n1", &[], as_text)).unwrap().is_valid_for("127.0.0.1"));
}

#[test]
fn the_label_of_a_key_does_not_matter() {
    let dir = TempDir::new().unwrap();
    let own = Ca::new(dir.path(), "ca").client("app");
    let key = fs::read_to_string(&own.key).unwrap();
    for label in ["EC PRIVATE KEY", "ED25519 PRIVATE KEY"] {
        fs::write(&own.key, key.replace("PRIVATE KEY", label)).unwrap();
        check(&own).unwrap();
    }
}

#[test]
fn unsupported_keys_and_signatures_are_named() {
    let dir = TempDir::new().unwrap();
    if !has_openssl() {
        return;
    }
    let make = |name: &str, flags: &str| {
        openssl(dir.path(), &format!("req -x509 -noenc -subj /CN={name} -keyout {name}.key -out {name}.pem {flags}"));
        TlsFiles::new(dir.path().join(format!("{name}.pem")), dir.path().join(format!("{name}.key")))
    };
    let p256 = "-newkey ec -pkeyopt ec_paramgen_curve:P-256";
    run(async {
        for (key, why) in [
            ("-newkey rsa:1024", "weak RSA key (1024 bits)"),
            ("-newkey ec -pkeyopt ec_paramgen_curve:P-521", "unsupported key (P-521)"),
        ] {
            let ca = make("ca", key);
            fails_with(ClientTls::load(Some(&ca.cert), Some((&ca.cert, &ca.key)), &[]), &["ca.pem: ", why]);
            let own = make("app", &format!("{p256} -CA ca.pem -CAkey ca.key")).trust(&ca.cert);
            fails_with(present(&own).await, &["is signed by CN=ca in ", why]);
        }
        let ca = make("ca", p256);
        for (digest, why) in [("sha1", "(SHA-1)"), ("sha512", "(ECDSA with SHA-512)")] {
            let own = make("app", &format!("{p256} -{digest} -CA ca.pem -CAkey ca.key")).trust(&ca.cert);
            fails_with(present(&own).await, &["unsupported signature", why]);
        }
    });
}
