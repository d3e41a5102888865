"""Each module has a workload, which records a history, and the checker of that history."""
