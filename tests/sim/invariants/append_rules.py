"""Followers handle entries and snapshots by the rules (Raft paper, figure 2, AppendEntries RPC, "Receiver
implementation", and section 7): acknowledged entries are in the log unchanged, entries without a conflict stay, and a
follower commits and acknowledges nothing beyond the entries of the message and its own committed ones."""

from __future__ import annotations

from typing import Any

from raft.messages import COMMIT_ONLY, Message, MessageType

APP, SNAP, APP_RESP = MessageType.APP, MessageType.SNAP, MessageType.APP_RESP


class AppendRules:
    """`_before` has the follower's term, last index and commit index, and whether an entry of the message conflicts."""

    def __init__(self, watch: Any) -> None:
        self._world = watch.world
        self._before = (0, 0, 0, False)
        self._answers_before = 0

    def stepping(self, member: Any, raft: Any, message: Message) -> None:
        self._answers_before = len(raft.persisted_messages)
        if message.type == APP:
            log = raft.log
            held = [(log.term(entry.index), entry.term) for entry in message.entries if entry.index > log.commit]
            conflicts = any(term not in (None, sent) for term, sent in held)
            self._before = raft.term, log.last_index, log.commit, conflicts
        elif message.type == SNAP:
            self._before = raft.term, raft.log.last_index, raft.log.commit, True

    def stepped(self, member: Any, raft: Any, message: Message) -> None:
        if message.type not in (APP, SNAP) or message.term != raft.term:
            return
        _, last_index, commit, conflicts = self._before
        end = self._end(message)
        log = raft.log
        answer = raft.persisted_messages[-1] if len(raft.persisted_messages) > self._answers_before else None
        if log.commit > max(commit, end):
            self._fail(member, message, f"commits {log.commit}, but had committed {commit} and got entries up to {end}")
        if log.last_index < last_index and not conflicts:
            self._fail(member, message, f"cuts its log from {last_index} to {log.last_index} without a conflict")
        if answer is None and message.context == COMMIT_ONLY and not message.entries:
            self._check_taken(member, raft, message, end, max(commit, end))
        elif answer is None or answer.type != APP_RESP or answer.to != message.sender:
            self._fail(member, message, "gives no answer")
        elif answer.reject:
            self._check_hint(member, raft, message, answer.reject_hint)
        else:
            self._check_taken(member, raft, message, answer.index, max(commit, end))

    @staticmethod
    def _end(message: Message) -> int:
        if message.type == SNAP:
            return message.snapshot.index if message.snapshot is not None else 0
        return message.index + len(message.entries)

    def _check_hint(self, member: Any, raft: Any, message: Message, hint: int) -> None:
        """The hint must skip all entries of later terms than the leader's at once, and no others."""
        log = raft.log
        index = min(message.index, log.last_index)
        while index >= log.first_index and (log.term(index) or 0) > message.log_term:
            index -= 1
        if hint < min(index, log.last_index) and index >= log.first_index:
            self._fail(member, message, f"sends the leader back to {hint}, but may agree at {index}")

    def _check_taken(self, member: Any, raft: Any, message: Message, acknowledged: int, most: int) -> None:
        if acknowledged > most:
            self._fail(
                member, message, f"acknowledges {acknowledged}, but knows the leader's entries only up to {most}"
            )
        for entry in message.entries:
            held = raft.log.term(entry.index)
            if entry.index <= acknowledged and held != entry.term and entry.index >= raft.log.first_index:
                self._fail(
                    member, message, f"has entry {entry.index} of term {held}, but was sent one of term {entry.term}"
                )

    def _fail(self, member: Any, message: Message, text: str) -> None:
        what = f"{MessageType(message.type).name} {message.index} +{len(message.entries)}"
        self._world.fail("append rules", f"{member} takes {what} and {text}")
