//! Tests that the cipher suite of a depot's receipt key is independent of the cipher suites of its sources.

use super::object_store::{Daemon, settings};
use super::*;

#[tokio::test(flavor = "multi_thread")]
async fn a_depot_of_either_profile_accepts_a_source_of_either_profile() {
    for (source, depot) in [
        (CipherSuite::Fips, CipherSuite::Fips),
        (CipherSuite::Fips, CipherSuite::Blake3),
        (CipherSuite::Blake3, CipherSuite::Fips),
    ] {
        let mut world = World::of_profile(source, 1, 1_000);
        world.receipt_profile = depot;
        let daemon = Daemon::open(&settings(None));
        let shipping = world.shipping(1, false);
        shipping.add(UploadItem::Manifest(1), world.manifest.bytes.len() as u64);
        shipping.close();
        carry(&shipping, dial(&daemon.serve(&world), 1)).await.0.unwrap();
        world.assert_intact_at(&daemon.repositories.find(SOURCE, Domain::id(), source).unwrap().unwrap());
        let receipt = world.cluster.receipts.lock().unwrap().remove(0);
        let key = SigningKey::from_seed(depot, &[9; 32]).unwrap();
        assert!(
            Receipt::over(depot, DEPOT, SOURCE, 1, &receipt.packs)
                .is_signed_by(key.verifying_key(), &receipt.signature)
        );
    }
}
