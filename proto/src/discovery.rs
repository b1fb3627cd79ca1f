//! The service from which hosts learn the addresses of coordinator members.

/// The first version, and the only one.
pub mod v1 {
    #![expect(
        missing_docs,
        unused_qualifications,
        clippy::pedantic,
        reason = "generated from the definitions, which say what each field means"
    )]

    tonic::include_proto!("strongroom.discovery.v1");
}
