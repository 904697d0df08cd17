"""`run --backup-dir`: a continuous backup that also holds the CA and the roster."""
