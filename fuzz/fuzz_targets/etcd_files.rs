//! See [`quorate_fuzz::etcd_files`].
#![no_main]

libfuzzer_sys::fuzz_target!(|data: &[u8]| quorate_fuzz::etcd_files(data));
