"""`make soak`: finds what grows in a cluster that runs for long. CONTRIBUTING.md describes it."""
