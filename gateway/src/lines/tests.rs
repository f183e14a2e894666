//! Pushes through the router, over partitions in memory.
