"""A replicated job queue: SQLite for the state, an ASGI application for the API, and a task that only the leader runs.

docs/use/raft.md says how to run it. `jobs.py` is the state machine, `api.py` the HTTP API, and
`app.py` runs the member.
"""
