/**
 * What a node says of itself, `GET /api/v1/status`, as far as the page shows it.
 *
 * @module
 */

/**
 * @typedef {object} Stage What waits in front of a stage of the pipeline.
 * @property {number} depth
 * @property {number} bytes
 * @property {number} oldest_ms
 * @property {number} passed
 *
 * @typedef {object} Member
 * @property {number} node_id
 * @property {string} role
 * @property {string} http_addr
 * @property {string} raft_addr
 * @property {boolean | null} healthy
 * @property {number | null} [last_contact_ms]
 * @property {number | null} lag
 * @property {number | null} [lag_ms]
 * @property {{ segments: number, of: number, bytes: number } | null} catching_up
 * @property {number | null} clock_ahead_ms
 * @property {number | null} [disk_free_bytes]
 * @property {string | null} [version]
 * @property {number | null} [feature_level_max]
 *
 * @typedef {object} Status
 * @property {number} node_id
 * @property {string | null} cluster_id
 * @property {string} role
 * @property {number | null} leader_id
 * @property {number} term
 * @property {{ proposed: number | null, committed: number | null, applied: number | null }} log
 * @property {{ applied: number, proven: number, sealed: number, archived: number }} records
 * @property {{ accepted: boolean, reason: string | null, detail: string | null }} writes
 * @property {{ [name: string]: Stage }} stages
 * @property {{ place: string | null, state: string, error: string | null, local_bytes: number, cold_segments: number,
 *   cache_bytes: number, unarchived_records: number | null, unarchived_ms: number | null, damaged_segments: number[],
 *   eviction_error: string | null, busy_ms: number, differing_members?: number[], warning?: string | null }} archive
 * @property {{ state: string, summary: string, local: { verified_records: number, unverified_records: number } | null }} [integrity]
 * @property {{ warning: string | null }} clock
 * @property {{ error: string | null }} index
 * @property {{ authentication: boolean, warning: string | null }} security
 * @property {Member[]} members
 * @property {{ name: string, state: string, error: string | null }[]} [witnesses]
 * @property {string} version
 * @property {number | null} [feature_level]
 * @property {string} profile
 * @property {number} uptime_ms
 *
 * @typedef {object} Look One answer, and when it came.
 * @property {number} at By the clock of `performance.now()`.
 * @property {Status} status
 */

export {};
