//! The machine's bare work: hashing, zstd, syncs and a loopback round trip, by code that is not the node's.
//!
//! A build is slow if it is slower than this work explains. A machine is slow if this work is.

use std::{
    hint::black_box,
    io::{self, Read, Write},
    net::{TcpListener, TcpStream},
    os::unix::fs::FileExt,
    thread,
    time::{Duration, Instant},
};

use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

use crate::{
    engine::workload::events::{self, Shape},
    measure::scratch,
    report::units,
};

/// How long each kind of work is repeated, and how often at least.
const SAMPLE_TIME: Duration = Duration::from_millis(100);
const SAMPLES_MIN: usize = 3;

const BLOCK_BYTES: usize = 256 << 10;
const SMALL_BYTES: usize = 4 << 10;
const BULK_BYTES: usize = 1 << 20;

/// Hashing is about this share of a node's CPU time for writes. zstd stands for the rest.
const HASH_SHARE: f64 = 0.2;
/// No target keeps the reference machine's disk busier than this, so a disk that is a little slower explains nothing.
const DISK_SHARE: f64 = 0.75;

/// Median times, in microseconds.
#[derive(Clone, Copy, Debug, Deserialize, Serialize, PartialEq)]
#[serde(deny_unknown_fields)]
pub struct Bare {
    /// SHA-256 of 256 KiB, on two threads at once.
    pub hash_us: f64,
    /// zstd of 256 KiB of events, on two threads at once.
    pub zstd_us: f64,
    /// Overwriting and syncing 4 KiB.
    pub sync_us: f64,
    /// The same for 1 MiB.
    pub bulk_sync_us: f64,
    /// A small message to and fro over loopback.
    pub round_trip_us: f64,
    /// Whether a node hashes with AVX-512 here. `hash_us` is then of scalar code, which is about nine times slower.
    #[serde(skip)]
    pub hashes_with_avx512: bool,
}

/// What a figure depends on besides the processor's general speed.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct Uses {
    pub hashes: bool,
    pub round_trips: bool,
    pub syncs: bool,
    pub bulk_syncs: bool,
}

impl Bare {
    /// Measures for half a second. Syncs go to the directory for temporary files, where the nodes are.
    ///
    /// # Errors
    /// That directory or loopback cannot be used.
    pub fn measure() -> Result<Self, String> {
        let mut text = Vec::new();
        for number in 0.. {
            events::event(Shape::default(), 1, number, &mut text);
            if text.len() >= BULK_BYTES {
                break;
            }
        }
        let block = &text[..BLOCK_BYTES];
        let hash = || {
            median_us(|| {
                black_box(Sha256::digest(black_box(block)));
                Ok(())
            })
        };
        let compress = || {
            let mut compressor = zstd::bulk::Compressor::new(1)?;
            let mut out = vec![0; 2 * BLOCK_BYTES];
            median_us(|| compressor.compress_to_buffer(block, &mut out[..]).map(drop))
        };
        let all = || {
            Ok(Self {
                hash_us: on_two_threads(hash)?,
                zstd_us: on_two_threads(compress)?,
                sync_us: sync_us(&text[..SMALL_BYTES])?,
                bulk_sync_us: sync_us(&text[..BULK_BYTES])?,
                round_trip_us: round_trip_us()?,
                hashes_with_avx512: hashes_with_avx512(),
            })
        };
        all().map_err(|error: io::Error| {
            format!("measuring the machine in {} failed: {error}", scratch::dir().display())
        })
    }

    /// How many times longer than on the reference machine such work takes here. Its slowest part decides.
    pub fn slowdown(&self, reference: &Self, uses: Uses) -> f64 {
        self.slowest_part(reference, uses).1
    }

    /// That part's name for people, and its slowdown.
    pub fn slowest_part(&self, reference: &Self, uses: Uses) -> (&'static str, f64) {
        let of = |time: fn(&Self) -> f64| time(self) / time(reference);
        let hash_share = if uses.hashes && !self.hashes_with_avx512 { HASH_SHARE } else { 0.0 };
        let cpu = hash_share * of(|bare| bare.hash_us) + (1.0 - hash_share) * of(|bare| bare.zstd_us);
        let others = [
            (uses.round_trips, ("round trips", of(|bare| bare.round_trip_us))),
            (uses.syncs, ("syncs", DISK_SHARE * of(|bare| bare.sync_us))),
            (uses.bulk_syncs, ("1 MiB syncs", DISK_SHARE * of(|bare| bare.bulk_sync_us))),
        ];
        let used = others.into_iter().filter_map(|(is_used, part)| is_used.then_some(part));
        used.fold(("CPU", cpu), |slowest, part| if part.1 > slowest.1 { part } else { slowest })
    }

    /// Each time under its name for people.
    pub const fn times(&self) -> [(&'static str, f64); 5] {
        [
            ("SHA-256", self.hash_us),
            ("zstd", self.zstd_us),
            ("sync", self.sync_us),
            ("sync of 1 MiB", self.bulk_sync_us),
            ("round trip", self.round_trip_us),
        ]
    }

    pub fn text(&self) -> String {
        self.times().map(|(name, us)| format!("{name} {}", units::seconds(us / 1e6))).join(", ")
    }
}

/// Asks the processor and not the node's code, so that a build that has lost its AVX-512 path fails the check.
fn hashes_with_avx512() -> bool {
    #[cfg(target_arch = "x86_64")]
    if !is_x86_feature_detected!("sha") && is_x86_feature_detected!("avx512bw") {
        return true;
    }
    false
}

fn median_us(mut work: impl FnMut() -> io::Result<()>) -> io::Result<f64> {
    let (began, mut times) = (Instant::now(), Vec::new());
    while times.len() < SAMPLES_MIN || began.elapsed() < SAMPLE_TIME {
        let at = Instant::now();
        work()?;
        times.push(at.elapsed());
    }
    times.sort();
    Ok(times[times.len() / 2].as_secs_f64() * 1e6)
}

/// The targets keep two cores busy, which may be two halves of one. A machine with one core takes turns.
fn on_two_threads(measure: impl Fn() -> io::Result<f64> + Sync) -> io::Result<f64> {
    if thread::available_parallelism().is_ok_and(|cores| cores.get() == 1) {
        return Ok(2.0 * measure()?);
    }
    thread::scope(|scope| {
        let other = scope.spawn(&measure);
        let own = measure()?;
        Ok(own.midpoint(other.join().unwrap_or_else(|panic| std::panic::resume_unwind(panic))?))
    })
}

fn sync_us(bytes: &[u8]) -> io::Result<f64> {
    let file = tempfile::tempfile_in(scratch::dir())?;
    let write = || file.write_all_at(bytes, 0).and_then(|()| file.sync_data());
    // The first write also allocates.
    write()?;
    median_us(write)
}

/// Both ends are on one thread. Between two threads the time depends on whether they happen to share a core.
fn round_trip_us() -> io::Result<f64> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let near = TcpStream::connect(listener.local_addr()?)?;
    let (far, _) = listener.accept()?;
    near.set_nodelay(true).and(far.set_nodelay(true))?;
    let mut message = [0; 128];
    median_us(|| {
        [(&near, &far), (&far, &near)].into_iter().try_for_each(|(mut from, mut to)| {
            from.write_all(&message)?;
            to.read_exact(&mut message)
        })
    })
}

#[cfg(test)]
pub mod tests {
    use super::*;

    pub const REFERENCE: Bare = Bare {
        hash_us: 100.0,
        zstd_us: 500.0,
        sync_us: 200.0,
        bulk_sync_us: 2_000.0,
        round_trip_us: 10.0,
        hashes_with_avx512: false,
    };

    #[test]
    fn a_slow_part_excuses_only_the_figures_that_use_it() {
        let slow_disk = Bare { sync_us: 2_000.0, ..REFERENCE };
        let (reads, writes) =
            (Uses { round_trips: true, ..Uses::default() }, Uses { syncs: true, ..Uses::default() });
        assert_eq!([reads, writes].map(|uses| slow_disk.slowdown(&REFERENCE, uses)), [1.0, 7.5]);
    }

    #[test]
    fn slow_scalar_hashes_excuse_only_writes_on_a_processor_without_avx512() {
        for (hashes, hashes_with_avx512, expected) in
            [(true, true, 2.0), (false, false, 2.0), (true, false, 3.8)]
        {
            let without_sha = Bare { hash_us: 1_100.0, zstd_us: 1_000.0, hashes_with_avx512, ..REFERENCE };
            let slowdown = without_sha.slowdown(&REFERENCE, Uses { hashes, ..Uses::default() });
            assert!((slowdown - expected).abs() < 1e-9, "{slowdown} instead of {expected}");
        }
    }

    #[test]
    fn every_part_of_this_machine_takes_time() {
        let bare = Bare::measure().unwrap();
        assert!(bare.times().iter().all(|(_, us)| us.is_finite() && *us > 0.0), "{bare:?}");
    }
}
