//! Tests of the library's public API, with the nodes in the process of the test.

#[cfg(feature = "simulation")]
mod cache_example;
mod cluster;
#[cfg(feature = "testing")]
mod embedded;
mod messaging;
#[cfg(feature = "testing")]
mod serialization;
