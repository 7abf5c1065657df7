//! The types that describe a member, such as its id, generation, state and record, and the rule
//! which record supersedes which.
//!
//! All higher layers use these types. This module sends, stores and verifies nothing.

pub mod contact_point;
mod generation;
mod id;
mod metadata;
mod origin;
mod record;
mod state;

pub use contact_point::{ContactPoint, ContactPointError, HostError};
pub use generation::{Generation, Incarnation};
pub use id::{MEMBER_ID_LEN_MAX, MemberId, MemberIdError};
pub use metadata::{
    METADATA_ENTRIES_MAX, METADATA_KEY_LEN_MAX, METADATA_LEN_MAX, Metadata, MetadataError,
};
pub use origin::{ClusterInfo, ClusterOrigin};
pub use record::{
    IdentityDigest, Lifecycle, MemberRecord, MetadataDigest, MetadataVersion, ProtocolRange, Role,
};
pub use state::{MemberState, MemberVersion};
