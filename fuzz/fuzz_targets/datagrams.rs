#![no_main]
libfuzzer_sys::fuzz_target!(|bytes: &[u8]| phalanx_fuzz::wire::datagram(bytes));
