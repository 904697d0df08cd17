"""The exceptions of raft and its storage."""

from __future__ import annotations


class RaftError(Exception):
    """The base class of this package's exceptions."""


class ProposalDropped(RaftError):
    """The proposal was not added to the log. The caller may propose it again."""


class ConfChangeRefused(ProposalDropped):
    """The membership change is invalid, or must wait for an earlier one (thesis, section 4.1)."""


class InvalidMessage(RaftError):
    """A message arrived that a correct member would never send. It was ignored; log the error and continue."""


StepRefused = InvalidMessage
"""The name in version 0.1."""


class ReadyOutstanding(RaftError):
    """`ready()` was called before `advance()` for the last Ready, or `advance()` with another Ready."""


class StorageError(RaftError):
    """The storage lacks the requested data, or its data is inconsistent."""


class Compacted(StorageError):
    """The entry was deleted from the log, because a snapshot contains it."""


class Unavailable(StorageError):
    """The index is after the last entry of the log."""
