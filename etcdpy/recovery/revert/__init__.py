"""Makes a prefix as it once was, by ordinary writes to a running cluster. DESIGN.md describes it."""
