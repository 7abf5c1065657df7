//! X.509 building blocks: PEM and DER parsing, certificates, names, fingerprints and signatures.

pub(crate) mod certificate;
pub(crate) mod der;
pub(crate) mod distinguished_name;
pub(crate) mod fingerprint;
pub(crate) mod name_constraints;
pub(crate) mod names;
pub(crate) mod peer_role;
pub(crate) mod pem;
pub(crate) mod signature;
pub(crate) mod trust_settings;
