//! The key map at the size of the published test vector, which takes the optimized library.

use std::{path::Path, sync::Arc};

use scribe_ledger::{env::Io, key_map::KeyMap, proof::Hash, sim::SimIo};

#[test]
fn the_map_of_the_published_vector_has_its_digest() {
    let io = SimIo::new(1);
    let (dir, size) = (Path::new("/keymap"), 2_999_808);
    let mut map = KeyMap::open(Arc::new(io.clone()), dir, 0, 0).unwrap();
    for start in (0..size).step_by(2_048) {
        let keys = (start..size.min(start + 2_048)).map(|key| Hash::of(format!("key-{key:012}").as_bytes()));
        map.extend(&keys.collect::<Vec<_>>());
        while map.merge().unwrap() {}
        map.release(map.size());
    }
    let head = map.snapshot(size).unwrap().head();
    assert_eq!(head.map.to_string(), "31f4edc9dd86c0c5e8f3b07a4268ddc794bf1cffa91f7e34feaa3094771a5bf5");
    assert_eq!(io.list(dir).unwrap().len(), 4, "one run of 2^21 and three of 2^18: the inputs are gone");
}
