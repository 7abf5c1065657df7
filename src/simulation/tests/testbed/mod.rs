//! Tests of the testbed itself, including its chaos tests and failure reports.

mod chaos;
mod failures;
mod runtime;
