//! Revocations that start a new epoch.

use super::*;
use crate::seal::encrypt_message;

fn services() -> [TestService; 4] {
    [("own", 1), ("safe", 2), ("first", 3), ("second", 4)].map(|(id, byte)| TestService::new(id, byte))
}

/// Returns an unsigned keyring that each of `services` can unwrap, and the same keyring after it was certified and
/// signed.
fn certified(profile: CipherSuite, services: &[TestService; 4]) -> (Keyring, Keyring) {
    let (unsigned, entropy) = (keyring(profile, &services.each_ref()), Seeded::new(2));
    let list = unsigned.export_recipients(&services.each_ref().map(|it| it as &dyn KeyService), &entropy).unwrap();
    let (opened, mut next) = (unsigned.open(&services[0]).unwrap(), unsigned.clone());
    let modified = String::from_utf8(list.clone()).unwrap().replace("first", "safe");
    assert!(next.import_recipients(&opened, modified.as_bytes(), &entropy).is_err());
    next.import_recipients(&opened, &list, &entropy).unwrap();
    next.sign(&opened).unwrap();
    (unsigned, next)
}

fn revoke(ring: &Keyring, holder: &TestService, id: &str, seed: u8) -> Keyring {
    let (mut opened, mut next) = (ring.open(holder).unwrap(), ring.clone());
    next.remove_key(&ring.keys().into_iter().find(|it| it.id == id).unwrap());
    assert!(next.needs_new_epoch());
    next.start_epoch(&mut opened, &Seeded::new(seed.into())).unwrap();
    next.sign(&opened).unwrap();
    Keyring::from_json(&next.to_json().unwrap()).unwrap()
}

#[test]
fn an_offline_key_reads_all_epochs_and_a_revoked_key_reads_no_later_epoch() {
    for profile in [CipherSuite::Blake3, CipherSuite::Fips] {
        let all = services();
        let ([own, safe, first, second], (unsigned, one)) = (&all, certified(profile, &all));
        let two = revoke(&one, own, "first", 3);
        let three = revoke(&two, own, "second", 4);
        let readable = |ring: &Keyring, key: &TestService| {
            [&one, &two, &three].map(|at| {
                let message = encrypt_message(at.newest_epoch().unwrap(), b"c", b"m", &Seeded::new(9)).unwrap();
                three.decrypt_message(&ring.open(key).unwrap(), b"c", &message).is_ok()
            })
        };
        assert_eq!(readable(&three, safe), [true; 3]);
        assert_eq!(readable(&two, second), [true, true, false]);
        assert_eq!(readable(&one, first), [true, false, false]);
        assert_eq!(three.authenticity(&three.open(safe).unwrap()), Authenticity::Valid);
        assert!(!three.needs_new_epoch() && three.continues(unsigned.newest_epoch().unwrap()));
        for older in [&unsigned, &one, &two] {
            assert!(older.grows_into(&three) && !three.grows_into(older));
            assert_eq!(
                (older.merged_with(&three).as_ref(), three.merged_with(older).as_ref()),
                (Some(&three), Some(&three))
            );
        }
    }
}

#[test]
fn the_new_authority_rejects_what_a_revoked_key_signs() {
    let all = services();
    let ([own, _, first, _], (_, one)) = (&all, certified(CipherSuite::Blake3, &all));
    let (two, mut resigned) = (revoke(&one, own, "first", 3), one.clone());
    for _ in 0..5 {
        resigned.sign(&one.open(first).unwrap()).unwrap();
    }
    let forked = revoke(&revoke(&resigned, first, "second", 5), first, "safe", 6);
    let fingerprint = two.fingerprint().unwrap();
    for other in [&resigned, &forked] {
        assert!(
            other.has_valid_signature() && two.with_keys_of(other).is_none() && !other.is_signed_under(&fingerprint)
        );
    }
    assert!(resigned.grows_into(&two) && revoke(&two, own, "second", 4).is_signed_under(&fingerprint));
}

#[test]
fn an_epoch_that_no_key_holder_has_certified_is_refused_even_by_an_unsigned_keyring() {
    for profile in [CipherSuite::Blake3, CipherSuite::Fips] {
        let all = services();
        let (unsigned, entropy) = (certified(profile, &all).0, Seeded::new(8));
        let mut other =
            Keyring::create(profile, unsigned.domain, &[Recovery { jurisdiction: "DE", service: &all[0] }], &entropy)
                .unwrap();
        let mut opened = other.open(&all[0]).unwrap();
        // The forged keyring names the genuine first epoch, but has a different private key for it.
        let private = opened.epochs.values().next().unwrap().clone();
        opened.epochs.insert(unsigned.epochs[0].public.id(), private);
        other.epochs[0].public = unsigned.epochs[0].public.clone();
        other.add_recipient(&opened, &all[0], &entropy).unwrap();
        other.start_epoch(&mut opened, &entropy).unwrap();
        other.sign(&opened).unwrap();
        assert!(unsigned.with_keys_of(&other).is_none() && !other.continues(unsigned.newest_epoch().unwrap()));
    }
}
