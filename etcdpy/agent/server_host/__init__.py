"""What only a server host does: it holds the CA key, runs a member, and serves other agents."""
