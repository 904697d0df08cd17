"""The services of the v3 API, independent of the transport."""
