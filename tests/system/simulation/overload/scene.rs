//! What a seed draws: a node's capacity, senders that offer less, and a trouble that passes.

use std::time::Duration;

use scribe_ledger::sim::SimRng;

use super::requests::Format;

/// What the log takes, unless the archive is the limit.
const DISK_BYTES_PER_SEC: u64 = 500_000;

/// A tiered node's segments, and its disk without the stubs.
pub const SEGMENT_BYTES: u64 = 64 << 10;
pub const SMALL_DISK_BYTES: u64 = 2 << 20;

/// The archive takes a waiting segment in three round trips.
const ROUND_TRIPS_PER_SEGMENT: f64 = 3.0;

/// For so long a tenant's impatient senders stay.
pub const VISIT: Duration = Duration::from_secs(25);

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Trouble {
    /// Patient senders begin at once, with more than the pipeline's budget.
    Burst,
    /// The same with senders that time out and send again, after the log has hung for a while.
    Herd,
    /// Patient senders keep the disk busy. Another tenant's senders time out, and then leave.
    Visitors,
    /// The bucket is away until the disk is full.
    FullDisk,
}

#[derive(Clone, Debug)]
pub struct Scene {
    pub trouble: Trouble,
    /// With three, the senders send to a follower.
    pub members: u64,
    /// How many API keys the senders have.
    pub tenants: usize,
    pub senders: usize,
    pub request_bytes: usize,
    pub format: Format,
    pub timeout: Duration,
    /// Whether a sender that times out takes its write back, as in HTTP/2.
    pub cancels: bool,
    /// The offer, as a part of the capacity.
    pub load: f64,
    /// Whether all senders stay in step after their first request.
    pub has_waves: bool,
    pub budget_bytes: usize,
    pub sync: Duration,
    /// Far more than the capacity where syncs are the limit, and 0 for no limit where the archive is.
    pub disk_bytes_per_sec: u64,
    /// How long the log hangs or the bucket is away.
    pub outage: Duration,
    pub bucket_round_trip: Duration,
}

impl Scene {
    pub fn draw(trouble: Trouble, seed: u64) -> Self {
        let rng = SimRng::new(seed);
        let pick = |among: &[u64]| among[rng.below(among.len() as u64) as usize];
        let between = |least: u64, most: u64| least + rng.below(most - least + 1);
        let request_bytes = between(40, 200) as usize * 1_000;
        // So many senders have this many seconds of the disk's work.
        let senders_for = |secs: u64| (secs * DISK_BYTES_PER_SEC) as usize / request_bytes;
        let usual = Self {
            trouble,
            members: pick(&[1, 1, 3]),
            tenants: pick(&[1, 1, 2, 3]) as usize,
            senders: senders_for(between(15, 40)),
            request_bytes,
            format: Format::ALL[rng.below(4) as usize],
            timeout: Duration::from_secs(pick(&[30, 60])),
            cancels: rng.one_in(2),
            load: between(40, 70) as f64 / 100.0,
            has_waves: false,
            budget_bytes: (pick(&[2, 4]) as usize) << 20,
            sync: Duration::from_millis(pick(&[0, 2, 20])),
            disk_bytes_per_sec: DISK_BYTES_PER_SEC,
            outage: Duration::ZERO,
            bucket_round_trip: Duration::from_millis(between(100, 150)),
        };
        match trouble {
            Trouble::Burst => usual,
            Trouble::Herd => Self {
                senders: senders_for(between(10, 20)),
                timeout: Duration::from_secs(between(5, 8)),
                load: between(30, 60) as f64 / 100.0,
                budget_bytes: (pick(&[4, 16, 256]) as usize) << 20,
                outage: Duration::from_secs(pick(&[0, 3, 7])),
                ..usual
            },
            Trouble::Visitors => {
                let sync = Duration::from_millis(pick(&[2, 20, 1_000, 2_500]));
                // A member with slow syncs would hand the lead over.
                let is_slow = sync >= Duration::from_secs(1);
                let (members, load) = if is_slow { (1, 0.25) } else { (usual.members, 0.7) };
                let senders = senders_for(if is_slow { 3 } else { 6 });
                let disk_bytes_per_sec = DISK_BYTES_PER_SEC * if is_slow { 16 } else { 1 };
                Self {
                    members,
                    load,
                    has_waves: !is_slow,
                    senders,
                    sync,
                    disk_bytes_per_sec,
                    budget_bytes: 256 << 20,
                    ..usual
                }
            }
            Trouble::FullDisk => Self {
                members: 1,
                disk_bytes_per_sec: 0,
                senders: between(4, 40) as usize,
                request_bytes: pick(&[4_000, 8_000, 16_000]) as usize,
                // Segments of repetitive events would not fill the disk.
                format: [Format::Plain, Format::Chunked, Format::Grpc][rng.below(3) as usize],
                load: between(66, 72) as f64 / 100.0,
                outage: Duration::from_secs(between(45, 55)),
                ..usual
            },
        }
    }

    /// The bytes a second that the healthy node takes.
    fn capacity(&self) -> f64 {
        match self.trouble {
            Trouble::FullDisk => {
                SEGMENT_BYTES as f64 / (ROUND_TRIPS_PER_SEGMENT * self.bucket_round_trip.as_secs_f64())
            }
            _ => DISK_BYTES_PER_SEC as f64,
        }
    }

    /// How long the node needs for one request of each sender.
    fn round(&self) -> Duration {
        Duration::from_secs_f64((self.senders * self.request_bytes) as f64 / self.capacity())
    }

    /// The time between two requests of a sender.
    pub fn period(&self) -> Duration {
        self.round().div_f64(self.load)
    }

    /// When the node has to be well again: half a minute after the trouble, and after the time that its backlog takes.
    pub fn recovered_after(&self) -> Duration {
        let trouble = if self.trouble == Trouble::Visitors { VISIT + self.period() } else { self.outage };
        let backlog = self.round() + trouble.mul_f64(self.load);
        // Retries, and the events' keys, take some of the capacity.
        let draining = match self.trouble {
            Trouble::Visitors => self.period(),
            Trouble::Burst | Trouble::FullDisk => backlog.div_f64(0.9 - self.load),
            Trouble::Herd => (backlog + Duration::from_secs(10)).div_f64(0.8 - self.load),
        };
        trouble + draining + Duration::from_secs(30)
    }
}
