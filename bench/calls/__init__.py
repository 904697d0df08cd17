"""Counts the Python calls for each kind of request: `python -m bench.calls`.

Rates vary by more than most changes cost. These counts don't depend on the machine, so a loss shows at once.
"""
