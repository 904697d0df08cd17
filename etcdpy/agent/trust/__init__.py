"""Who belongs to the cluster: certificates, join tokens, and the roster of hosts and grants."""
