//! A C interface to BLAKE3, for `../content_hash.cc`.

use blake3::{Hasher, OUT_LEN};

#[unsafe(no_mangle)]
pub extern "C" fn queen_blake3_new() -> Box<Hasher> {
    Box::default()
}

/// # Safety
/// `data` points to `size` bytes, unless `size` is 0.
#[unsafe(no_mangle)]
pub unsafe extern "C" fn queen_blake3_update(hasher: &mut Hasher, data: *const u8, size: usize) {
    if size > 0 {
        // SAFETY: the caller guarantees it.
        hasher.update(unsafe { std::slice::from_raw_parts(data, size) });
    }
}

#[unsafe(no_mangle)]
pub extern "C" fn queen_blake3_digest(hasher: &Hasher, digest: &mut [u8; OUT_LEN]) {
    *digest = hasher.finalize().into();
}

#[unsafe(no_mangle)]
pub extern "C" fn queen_blake3_free(hasher: Box<Hasher>) {
    drop(hasher);
}
