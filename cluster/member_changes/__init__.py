"""The changes that a replica makes by itself: promoting a learner, leaving, and raising the cluster's version."""
