"""`etcdpyctl bench`: measures the write throughput and latency of a running cluster."""
