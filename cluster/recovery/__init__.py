"""Gets a state, or a new cluster, out of the files of a stopped member."""
