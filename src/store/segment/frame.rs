//! One zstd frame with the parameters of the seal's blocks of events, for packed entries of the log.

use zstd::zstd_safe::{find_frame_compressed_size, get_frame_content_size};

use super::codec::{
    COMPRESSOR, DECOMPRESSOR, FAST_EVENTS_HASH_LOG, FAST_EVENTS_LEVEL, ZSTD_RATIO_MAX, configure, is_noise,
    stored_bytes_max,
};

/// The frame of these bytes; none if it saves too little to be worth decoding.
pub fn compress(bytes: &[u8]) -> Option<Vec<u8>> {
    if is_noise(bytes) {
        return None;
    }
    // A frame that does not fit is an error.
    let mut frame = Vec::with_capacity(stored_bytes_max(bytes.len()));
    let compressed = COMPRESSOR.with_borrow_mut(|compressor| {
        configure(compressor, FAST_EVENTS_LEVEL, FAST_EVENTS_HASH_LOG)?;
        compressor.compress_to_buffer(bytes, &mut frame)
    });
    compressed.ok().map(|_| frame)
}

/// The `bytes` of exactly one frame, with capacity for `spare` more. Nothing is allocated for a length that the frame
/// cannot have.
pub fn decompress(frame: &[u8], bytes: usize, spare: usize) -> Option<Vec<u8>> {
    let is_plausible = find_frame_compressed_size(frame) == Ok(frame.len())
        && get_frame_content_size(frame).is_ok_and(|stated| stated == Some(bytes as u64))
        && bytes as u64 <= frame.len() as u64 * ZSTD_RATIO_MAX;
    let mut plain = is_plausible.then(|| Vec::with_capacity(bytes + spare))?;
    let decoded = DECOMPRESSOR.with_borrow_mut(|context| context.decompress(&mut plain, frame));
    (decoded == Ok(bytes)).then_some(plain)
}
