"""The calls between agents, and from a command to its agent."""
