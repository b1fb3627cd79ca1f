//! Tests that only a keyring's recovery keys unwrap it, and that each wrap is bound to its context.

mod epochs;

use super::*;
use crate::entropy::testing::Seeded;
use crate::seal::{HostKey, SigningKey};

/// A key service backed by a host key, which is enough to test the keyring's rules.
struct TestService(&'static str, HostKey);

impl TestService {
    fn new(id: &'static str, byte: u8) -> Self {
        Self(id, HostKey::new(CipherSuite::Blake3, [byte; 32]))
    }

    fn error(&self) -> KeyServiceError {
        KeyServiceError::Damaged { kind: self.kind(), id: self.id() }
    }
}

impl KeyService for TestService {
    fn kind(&self) -> ServiceKind {
        ServiceKind("test".into())
    }

    fn id(&self) -> String {
        self.0.into()
    }

    fn wrap(&self, context: &[u8], secret: &[u8]) -> Result<Vec<u8>, KeyServiceError> {
        self.1.wrap(context, secret, &Seeded::new(5)).map_err(|_| self.error())
    }

    fn unwrap(&self, context: &[u8], wrapped: &[u8]) -> Result<Zeroizing<Vec<u8>>, KeyServiceError> {
        self.1.unwrap(context, wrapped).map_err(|_| self.error())
    }
}

fn keyring(profile: CipherSuite, services: &[&TestService]) -> Keyring {
    let recoveries: Vec<Recovery<'_>> =
        services.iter().map(|service| Recovery { jurisdiction: "DE", service: *service }).collect();
    Keyring::create(profile, DomainId([1; 16]), &recoveries, &Seeded::new(1)).unwrap()
}

#[test]
fn only_the_recovery_keys_decrypt_the_id_key() {
    for profile in [CipherSuite::Blake3, CipherSuite::Fips] {
        let (here, there, unlisted) = (TestService::new("de", 1), TestService::new("fr", 2), TestService::new("us", 3));
        let mut ring = keyring(profile, &[&here, &there]);
        let source = SourceId([4; 16]);
        let signer = SigningKey::from_seed(profile, &[5; 32]).unwrap();
        ring.register_source(source, &IdKey::from_bytes([6; 32]), signer.verifying_key(), &Seeded::new(2)).unwrap();
        let ring = Keyring::from_json(&ring.to_json().unwrap()).unwrap();
        for service in [&here, &there] {
            let opened = ring.open(service).unwrap();
            assert_eq!(ring.id_key(source, &opened).unwrap().expose(), &[6; 32]);
        }
        assert!(matches!(ring.open(&unlisted), Err(KeyringError::WrongKey { .. })));
        let impostor = TestService::new("de", 9);
        assert!(matches!(ring.open(&impostor), Err(KeyringError::Service(KeyServiceError::Damaged { .. }))));
        assert_eq!(ring.signers(source), [signer.verifying_key().clone()]);
    }
}

#[test]
fn a_rotation_keeps_old_epochs_readable() {
    let service = TestService::new("de", 1);
    let mut ring = keyring(CipherSuite::Blake3, &[&service]);
    let old = ring.newest_epoch().unwrap().clone();
    let new = ring.rotate(&[Recovery { jurisdiction: "DE", service: &service }], &Seeded::new(7)).unwrap();
    assert_ne!(old.id(), new.id());
    let opened = ring.open(&service).unwrap();
    for epoch in [&old, &new] {
        let wrapped = crate::seal::Recipient::Epoch(epoch).wrap(b"context", &[8; 32], &Seeded::new(8)).unwrap();
        assert_eq!(opened.open_data_key(&wrapped, b"context").unwrap().expose(), &[8; 32]);
        assert!(matches!(opened.open_data_key(&wrapped, b"other"), Err(SealError::Damaged { .. })));
    }
}

#[test]
fn forged_wraps_and_epochs_do_not_lock_out_the_real_key() {
    let (service, thief) = (TestService::new("de", 1), TestService::new("de", 9));
    let honest = keyring(CipherSuite::Blake3, &[&service]);
    let mut grown = honest.clone();
    grown.rotate(&[Recovery { jurisdiction: "DE", service: &thief }], &Seeded::new(7)).unwrap();
    let false_wrap = grown.epochs[1].wraps[0].clone();
    grown.epochs[0].wraps.insert(0, false_wrap);
    assert!(honest.grows_into(&grown), "a depot would accept the forged keyring");
    assert!(grown.open(&service).unwrap().epochs.into_keys().eq([honest.newest_epoch().unwrap().id()]));
}

#[test]
fn a_wrap_is_bound_to_its_jurisdiction_and_epoch() {
    let service = TestService::new("de", 1);
    let ring = keyring(CipherSuite::Blake3, &[&service]);
    let moved = String::from_utf8(ring.to_json().unwrap()).unwrap().replace("\"DE\"", "\"US\"");
    assert!(Keyring::from_json(moved.as_bytes()).unwrap().open(&service).is_err());
    let moved = String::from_utf8(ring.to_json().unwrap()).unwrap().replace("\"epoch\": 1", "\"epoch\": 2");
    assert!(Keyring::from_json(moved.as_bytes()).unwrap().open(&service).is_err());
}

#[test]
fn distinguishes_other_documents_unknown_versions_and_corruption() {
    let ring = keyring(CipherSuite::Blake3, &[&TestService::new("de", 1)]);
    let json = String::from_utf8(ring.to_json().unwrap()).unwrap();
    assert!(matches!(Keyring::from_json(b"PK\x03\x04"), Err(KeyringError::NotAKeyring)));
    assert!(matches!(Keyring::from_json(b"{\"a\":1}"), Err(KeyringError::NotAKeyring)));
    let later = json.replace("\"version\": 1", "\"version\": 5");
    assert!(matches!(Keyring::from_json(later.as_bytes()), Err(KeyringError::UnknownVersion { found: 5 })));
    let broken = json.replace("\"domain\"", "\"demesne\"");
    assert!(matches!(Keyring::from_json(broken.as_bytes()), Err(KeyringError::Damaged { .. })));
}

#[test]
fn a_source_is_registered_once() {
    let mut ring = keyring(CipherSuite::Blake3, &[&TestService::new("de", 1)]);
    let signer = SigningKey::from_seed(CipherSuite::Blake3, &[5; 32]).unwrap();
    let register = |ring: &mut Keyring| {
        ring.register_source(SourceId([4; 16]), &IdKey::from_bytes([6; 32]), signer.verifying_key(), &Seeded::new(2))
    };
    register(&mut ring).unwrap();
    assert!(matches!(register(&mut ring), Err(KeyringError::SourceExists { .. })));
    assert!(matches!(
        ring.add_signer(SourceId([9; 16]), signer.verifying_key()),
        Err(KeyringError::UnknownSource { .. })
    ));
}

#[test]
fn merging_keeps_everything_of_both_and_refuses_contradictions() {
    let service = TestService::new("de", 1);
    let base = keyring(CipherSuite::Blake3, &[&service]);
    let signer = |byte| SigningKey::from_seed(CipherSuite::Blake3, &[byte; 32]).unwrap().verifying_key().clone();
    let with_source = |source: u8, id_key: u8| {
        base.for_source(SourceId([source; 16]), &IdKey::from_bytes([id_key; 32]), &signer(1), &Seeded::new(2)).unwrap()
    };
    let rotated = |mut ring: Keyring, seed| {
        ring.rotate(&[Recovery { jurisdiction: "DE", service: &service }], &Seeded::new(seed)).unwrap();
        ring
    };
    let (first, mut second) = (rotated(with_source(5, 1), 3), with_source(4, 2));
    let merged = first.merged_with(&second).unwrap();
    second.add_signer(SourceId([4; 16]), &signer(2)).unwrap();
    let merged = merged.merged_with(&second).unwrap();
    assert!(first.grows_into(&merged) && second.grows_into(&merged));
    assert_eq!(Keyring::from_json(&merged.to_json().unwrap()).unwrap(), merged);
    assert_eq!(merged.merged_with(&first).as_ref(), Some(&merged));

    assert_eq!(merged.merged_with(&with_source(5, 9)), None, "another id key");
    assert_eq!(merged.merged_with(&rotated(base.clone(), 9)), None, "another key for the second epoch");
}

const SOURCE: SourceId = SourceId([4; 16]);

fn signer(byte: u8) -> VerifyingKey {
    SigningKey::from_seed(CipherSuite::Blake3, &[byte; 32]).unwrap().verifying_key().clone()
}

/// Returns two versions of a keyring with one source. The first is unsigned and has the recovery key `old`. The second
/// is signed, and only `new` unwraps it.
fn replaced(old: &TestService, new: &TestService) -> (Keyring, Keyring) {
    let mut unsigned = keyring(CipherSuite::Blake3, &[old]);
    unsigned.register_source(SOURCE, &IdKey::from_bytes([6; 32]), &signer(5), &Seeded::new(2)).unwrap();
    let (opened, mut next) = (unsigned.open(old).unwrap(), unsigned.clone());
    next.put_key(&opened, &Recovery { jurisdiction: "FR", service: new }, Some("paris")).unwrap();
    next.remove_key(opened.key());
    next.sign(&opened).unwrap();
    next.add_endorsements(SOURCE, &next.endorse(&opened, SOURCE, &[signer(5)]).unwrap());
    (unsigned, Keyring::from_json(&next.to_json().unwrap()).unwrap())
}

#[test]
fn an_older_keyring_does_not_bring_a_revoked_key_back() {
    let (old, new) = (TestService::new("old", 1), TestService::new("new", 2));
    let (unsigned, first) = replaced(&old, &new);
    let (opened, mut second) = (first.open(&new).unwrap(), first.clone());
    assert_eq!(first.authenticity(&opened), Authenticity::Valid);
    assert_eq!(first.id_key(SOURCE, &opened).unwrap().expose(), &[6; 32]);
    second.sign(&opened).unwrap();
    for (older, newer) in [(&unsigned, &first), (&first, &second)] {
        assert!(older.grows_into(newer) && !newer.grows_into(older));
        assert!(newer.with_keys_of(older).is_none());
        let merged = newer.merged_with(older).unwrap();
        assert_eq!(merged.revision(), newer.revision());
        assert!(matches!(merged.open(&old), Err(KeyringError::WrongKey { .. })));
    }
    assert_eq!(first.merged_with(&second).unwrap().revision(), 2);
}

#[test]
fn a_key_holder_detects_every_change_of_the_signed_keys() {
    let new = TestService::new("new", 2);
    let (unsigned, signed) = replaced(&TestService::new("old", 1), &new);
    let forged = replaced(&TestService::new("a", 7), &TestService::new("b", 8)).1.signature;
    let edits: [&dyn Fn(&mut Keyring); 5] = [
        &|ring| ring.epochs[0].wraps.push(unsigned.epochs[0].wraps[0].clone()),
        &|ring| ring.epochs[0].wraps[0].region = None,
        &|ring| ring.signature = None,
        &|ring| ring.signature.as_mut().unwrap().revision = 9,
        &|ring| ring.signature = forged.clone().map(|it| Signature { authority: signer(9), ..it }),
    ];
    for (number, edit) in edits.iter().enumerate() {
        let mut edited = signed.clone();
        edit(&mut edited);
        assert!(matches!(edited.authenticity(&edited.open(&new).unwrap()), Authenticity::Modified(_)), "{number}");
        assert!(!signed.grows_into(&edited), "{number}");
    }
}

#[test]
fn a_signing_key_that_is_added_without_a_key_is_not_endorsed() {
    let new = TestService::new("new", 2);
    let mut signed = replaced(&TestService::new("old", 1), &new).1;
    signed.add_signer(SOURCE, &signer(9)).unwrap();
    let stolen = signed.sources[0].listed_endorsements().remove(0).signature;
    signed.sources[0].endorsements.insert(signer(9).as_bytes().to_vec(), stolen.0);
    assert_eq!(signed.endorsed_signers(SOURCE, &signed.open(&new).unwrap()), [signer(5)]);
}
