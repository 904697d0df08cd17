"""Entries as v3 keys, for CoreDNS and for gRPC's resolver."""
