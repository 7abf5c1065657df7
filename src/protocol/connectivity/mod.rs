//! Asks members whether they can reach and trust each other, or would trust a new certificate.
//!
//! | module | responsibility |
//! |---|---|
//! | `poll` | sending one request to many members, and collecting their replies |
//! | `doctor` | the checks that an operator runs, and the dials that they ask of each member |
//! | `report` | turning a check's replies into one result for each pair of members |
//! | `renewal` | asking members about our next certificate, and answering when they ask about theirs |

mod doctor;
mod poll;
mod renewal;
mod report;

pub(crate) use doctor::ConnectivityCheck;
pub use doctor::ConnectivityCheckError;
pub(crate) use renewal::RenewalPolls;
