//! The types that describe a member, such as its id, generation, state and record, and the rule
//! which record supersedes which.
//!
//! All higher floors use these types. This module sends, stores and verifies nothing.

pub mod contact;
mod generation;
mod id;
mod lineage;
mod metadata;
mod record;
mod state;

pub use contact::{ContactPoint, ContactPointError, HostError};
pub use generation::{Generation, Incarnation};
pub use id::{MEMBER_ID_LEN_MAX, MemberId, MemberIdError};
pub use lineage::{ClusterInfo, ClusterOrigin};
pub use metadata::{
    METADATA_ENTRIES_MAX, METADATA_KEY_LEN_MAX, METADATA_LEN_MAX, Metadata, MetadataError,
};
pub use record::{
    IdentityDigest, Lifecycle, MemberRecord, MetadataDigest, MetadataVersion, ProtocolRange, Role,
};
pub use state::{MemberState, MemberVersion};
