"""What the web UI shows of v3. Keys are in hexadecimal, which keeps their order and their prefixes."""
