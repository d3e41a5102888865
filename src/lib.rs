//! Links the bridges into one static library, which exports their C functions.

pub use queen_avro_bridge;
pub use queen_blake3_bridge;
pub use queen_cron_bridge;
pub use queen_raft_bridge;
