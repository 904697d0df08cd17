"""What a replica adds to Raft's elections: when they begin, and who must not vote or lead."""
