//! See [`quorate_fuzz::etcd_json`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| quorate_fuzz::etcd_json(data));
