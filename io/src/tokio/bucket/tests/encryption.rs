use std::fs;
use std::io::{self, ErrorKind, Read};

use age::secrecy::ExposeSecret;

use super::{Keys, body_of, content, open_directory, read};
use crate::tokio::bucket::encryption::Encryption;

/// The size of a chunk of an age file.
const CHUNK: usize = 64 << 10;

#[allow(deprecated, reason = "age-keygen creates X25519 keys by default")]
fn new_keys() -> Keys {
    let identity = age::x25519::Identity::generate();
    let recipient = identity.to_public().to_string();
    let file = format!("# public key: {recipient}\n{}\n", identity.to_string().expose_secret());
    Keys { recipients: vec![recipient], identities: vec![file] }
}

fn new_post_quantum_keys() -> Keys {
    let identity = age::pq::Identity::generate();
    let file = identity.to_string().expose_secret().to_owned();
    Keys { recipients: vec![identity.to_public().to_string()], identities: vec![file] }
}

#[tokio::test]
async fn objects_of_any_size_are_age_files() {
    let root = tempfile::tempdir().unwrap();
    for keys in [new_keys(), new_post_quantum_keys()] {
        let bucket = open_directory(root.path(), &keys);
        for length in [0, 1, CHUNK, 5 * CHUNK + 1] {
            bucket.put("a", body_of(&content(length))).await.unwrap();
            assert!(fs::read(root.path().join("a")).unwrap().starts_with(b"age-encryption.org/v1\n"));
            assert!(read(&bucket, "a").await.unwrap() == content(length), "{length}");
        }
        fs::write(root.path().join("plain"), "age").unwrap();
        assert_eq!(read(&bucket, "plain").await.unwrap(), b"age");
    }
}

#[tokio::test]
async fn only_the_identity_of_a_recipient_opens_an_object() {
    let root = tempfile::tempdir().unwrap();
    let [first, second, other] = [new_keys(), new_keys(), new_keys()];
    let public = Keys { recipients: [first.recipients, second.recipients].concat(), identities: Vec::new() };
    open_directory(root.path(), &public).put("a", body_of(b"text")).await.unwrap();
    for (keys, expected) in [(&public, "no identity was given"), (&other, "none of the identities opens it")] {
        let error = read(&open_directory(root.path(), keys), "a").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::PermissionDenied);
        assert!(error.to_string().contains(expected), "{error}");
    }
    let file_with_two_keys = [other.identities, second.identities].concat().concat();
    let keys = Keys { recipients: Vec::new(), identities: vec![file_with_two_keys] };
    assert_eq!(read(&open_directory(root.path(), &keys), "a").await.unwrap(), b"text");
}

#[tokio::test]
async fn truncated_or_altered_object_is_invalid_data() {
    let root = tempfile::tempdir().unwrap();
    let bucket = open_directory(root.path(), &new_keys());
    bucket.put("a", body_of(&content(2 * CHUNK))).await.unwrap();
    let whole = fs::read(root.path().join("a")).unwrap();
    // Each chunk has a tag of 16 bytes, and a nonce of 16 bytes precedes the first.
    let second_chunk = whole.len() - (CHUNK + 16);
    let first_chunk = second_chunk - (CHUNK + 16);
    let mut cases = vec![[&whole[..], b"x"].concat(), [&whole[..30], &vec![b'A'; 1 << 20]].concat()];
    for offset in [20, first_chunk - 20, first_chunk - 1, first_chunk, second_chunk, whole.len() - 1] {
        cases.push(whole[..offset].to_vec());
        let mut altered = whole.clone();
        altered[offset] ^= 1;
        cases.push(altered);
    }
    for (index, case) in cases.iter().enumerate() {
        fs::write(root.path().join("a"), case).unwrap();
        let error = read(&bucket, "a").await.unwrap_err();
        assert_eq!(error.kind(), ErrorKind::InvalidData, "{index}: {error}");
    }
}

#[test]
fn failure_of_the_storage_is_not_corruption() {
    struct Broken;
    impl Read for Broken {
        fn read(&mut self, _: &mut [u8]) -> io::Result<usize> {
            Err(ErrorKind::TimedOut.into())
        }
    }
    let encryption = Encryption::new(&new_keys()).unwrap();
    let mut file = Vec::new();
    encryption.encrypt(&mut file, |writer| writer.write_all(&content(4 * CHUNK))).unwrap();
    let mut reader = encryption.decrypt(Box::new(file[..3 * CHUNK].chain(Broken))).unwrap();
    assert_eq!(reader.read_to_end(&mut Vec::new()).unwrap_err().kind(), ErrorKind::TimedOut);
}

#[test]
fn invalid_keys_are_refused_and_not_repeated() {
    let keys = new_keys();
    let secret = keys.identities[0].lines().last().unwrap();
    let recipients =
        |texts: &[&str]| Keys { recipients: texts.iter().map(|it| it.to_string()).collect(), ..keys.clone() };
    let identity = |text: &str| Keys { identities: vec![text.to_owned()], ..keys.clone() };
    // Its point is zero, so anybody could decrypt.
    let low_order = "age1qqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqqq5cu47z";
    let cases = [
        (recipients(&[&keys.recipients[0], secret]), "recipient 2 is a secret key"),
        (recipients(&[&secret[5..]]), "not an age public key"),
        (recipients(&[low_order]), "not a usable key"),
        (recipients(&[&keys.recipients[0], &new_post_quantum_keys().recipients[0]]), "only post-quantum keys"),
        (identity(&secret[..60]), "neither a comment nor"),
        (identity("# nothing\n"), "no secret key"),
    ];
    for (keys, expected) in cases {
        let error = Encryption::new(&keys).err().expect(expected);
        assert!(error.contains(expected), "{error}");
        assert!(!format!("{error} {keys:?}").contains(&secret[20..40]));
    }
}
