"""Why the agent can't do something. Each text is one line for the user, with the cure."""


class AgentError(Exception):
    pass


class Unreachable(AgentError):
    """Another agent has not responded."""


class Removed(AgentError):
    """The cluster has removed this host, and has revoked its key."""
