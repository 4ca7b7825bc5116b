//! One zstd frame with the parameters of the seal's blocks of events, for packed entries of the log.

use zstd::zstd_safe::{compress_bound, find_frame_compressed_size, get_frame_content_size};

use super::codec::{
    COMPRESSOR, DECOMPRESSOR, FAST_EVENTS_HASH_LOG, FAST_EVENTS_LEVEL, ZSTD_RATIO_MAX, configure, is_noise,
    stored_bytes_max,
};

/// The frame of these bytes; none if it saves too little to be worth decoding.
pub fn compress(bytes: &[u8]) -> Option<Vec<u8>> {
    if is_noise(bytes) {
        return None;
    }
    let mut frame = Vec::with_capacity(compress_bound(bytes.len()));
    let compressed = COMPRESSOR.with_borrow_mut(|compressor| {
        configure(compressor, FAST_EVENTS_LEVEL, FAST_EVENTS_HASH_LOG)?;
        compressor.compress_to_buffer(bytes, &mut frame)
    });
    compressed.is_ok_and(|length| length <= stored_bytes_max(bytes.len())).then_some(frame)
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

#[cfg(test)]
mod tests {
    use super::*;

    /// After one picture, the thread's compressor stayed in mid-frame, and every later entry was stored plain.
    #[test]
    fn bytes_that_do_not_shrink_leave_the_compressor_usable() {
        let text = br#"{"verb":"get","user":"ann"}"#.repeat(4_000);
        let before = compress(&text).unwrap();
        // Short repeats pass the test for noise, and are too short for zstd.
        let mut picture = vec![0; 256 << 10];
        blake3::Hasher::new().finalize_xof().fill(&mut picture);
        for at in super::super::codec::probe_places(picture.len()) {
            picture.copy_within(at - 100..at - 94, at);
        }
        assert!(!is_noise(&picture) && compress(&picture).is_none());
        assert_eq!(compress(&text), Some(before.clone()));

        // Any other error, such as a lack of memory, may end a frame early as well.
        let failed = COMPRESSOR.with_borrow_mut(|zstd| zstd.compress_to_buffer(&picture, &mut [0; 64][..]));
        assert!(failed.is_err());
        assert_eq!(compress(&text), Some(before));
    }
}
