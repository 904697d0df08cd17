"""Not compiled, because a compiled class can't inherit from ConnectionError."""


class WorkEnded(ConnectionError):
    """The result of steps whose call has ended."""
